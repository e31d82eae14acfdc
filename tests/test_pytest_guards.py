"""A guard warns once, and fails its test under strictness. A step's lost error always does."""

import re

import pytest
from forked_python import run_pytest_in

pytestmark = pytest.mark.thorough

SUITE = """
import asyncio, concurrent.futures, contextlib, pytest
from splitbrain import Checker, StepError, UsageError, Verdict
from splitbrain.core.rules import Rule

RAFT = {"system": "raft", "nodes": 3, "parameters": {"cas": 0}}  # fewer kinds to sample

class Doubts(Checker):
    def check(self, evidence):
        return Rule.PROBABLE_MISTAKE.apply(Verdict.of([]), "the checker has a doubt")

@pytest.fixture(scope="module")
def shared(splitbrain_module):
    with splitbrain_module.start(**RAFT) as cluster:
        yield cluster

def kill_any(cluster):
    with cluster.kill():
        cluster.wait_for_operations(20)

def test_call(shared):
    kill_any(shared)

def test_same_line(shared):
    kill_any(shared)

@pytest.mark.filterwarnings("ignore:kill got no nodes")
def test_filtered(shared):
    kill_any(shared)

def test_run(shared):
    shared.watch_log("never")
    shared.wait_for_operations(20)

def test_innocent(shared):
    shared.wait_for_operations(20)

def test_pool(shared):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(shared.kill, "node2")

def test_task(shared):
    async def forget():
        await asyncio.wait([asyncio.create_task(shared.aio.wait_for_log("never", timeout_s=0.2))])
    asyncio.run(forget())

def forget(coroutine):
    async def main():
        await asyncio.wait([asyncio.create_task(coroutine)])
    asyncio.run(main())

def test_worker(shared):
    async def work():
        await shared.aio.kill("node2")
    forget(work())

def test_blocking_worker(shared):
    async def work():
        shared.kill("node2")
    forget(work())

def test_to_thread(shared):
    forget(asyncio.to_thread(shared.kill, "node2"))

def test_gathered(shared):
    async def gather():
        return await asyncio.gather(shared.aio.kill("node2"), return_exceptions=True)
    assert isinstance(asyncio.run(gather())[0], UsageError)

def test_caught(shared):
    def catch():
        with contextlib.suppress(UsageError):
            shared.kill("node2")
    async def wait():
        await asyncio.create_task(shared.aio.wait_for_log("never", timeout_s=0.2))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(catch)
        with pytest.raises(UsageError):
            pool.submit(shared.kill, "node2").result()
    with pytest.raises(StepError):
        asyncio.run(wait())

def test_asked(shared):
    async def gather():
        kills = [asyncio.to_thread(shared.kill, "node2")]
        kills.append(asyncio.get_running_loop().run_in_executor(None, shared.kill, "node2"))
        return await asyncio.gather(*kills, return_exceptions=True)
    assert all(asyncio.run(gather()))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert pool.submit(shared.kill, "node2").exception()

def test_executor(shared):
    async def work():
        await asyncio.wait([asyncio.get_running_loop().run_in_executor(None, shared.kill, "node2")])
    asyncio.run(work())

def test_only_waited(shared):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        kill = pool.submit(shared.kill, "node2")
    concurrent.futures.wait([kill], return_when="FIRST_EXCEPTION")

def test_watch(shared):
    assert shared.watch_log("never")
    shared.wait_for_operations(20)

def test_checker(splitbrain):
    assert splitbrain.run(**RAFT, time_limit=2, nemesis="none", checker=Doubts)
"""
GUARDED = {
    "test_call": "test_suite.py:18: kill got no nodes",
    "test_same_line": "test_suite.py:18: kill got no nodes",
    "test_run": "test_suite.py:32: ",
    "test_checker": "the checker has a doubt",
}
MISTAKEN = {
    "test_pool": "kill() failed in a thread",
    "test_task": "test_suite.py:44: wait_for_log() failed in a thread or task",
    "test_worker": "test_suite.py:54: kill() failed in a thread or task",
    "test_blocking_worker": "test_suite.py:59: kill() failed in a thread or task",
    "test_to_thread": "kill() failed in a thread or task",
    "test_executor": "kill() failed in a thread or task",
    "test_only_waited": "kill() failed in a thread or task",
    "test_watch": "the test took this watch for true",
}


def run_pytest(folder, *options):
    (folder / "test_suite.py").write_text(SUITE)
    usual = ("-q", "--splitbrain-cluster=sim", "--basetemp=tmp")
    return run_pytest_in(folder, *usual, *options, COLUMNS="120").stdout


def list_failed(output):
    return set(re.findall(r"^(?:FAILED|ERROR) test_suite.py::(\w+)", output, re.MULTILINE))


def test_a_guard_only_warns_in_its_row_even_if_other_warnings_are_errors(tmp_path):
    output = run_pytest(tmp_path, "-W", "error")

    assert "8 failed, 9 passed" in output, output
    for name, text in MISTAKEN.items():
        assert text in re.split(r"\n[_=]{3}", output.partition(f"_ {name} _")[2])[0], output
    assert output.count("kill got no nodes") == 2, "once for each of two tests"
    section = output.partition("splitbrain warnings")[2].partition("= splitbrain =")[0]
    section = re.sub(r"  warning: the cluster of `shared` is new.*\n", "", section)
    warned = re.findall(r"^test_suite.py::(\w+)\n  warning: (.*)", section, re.MULTILINE)
    assert {name for name, _ in warned} == {*GUARDED}
    assert all(text.startswith(GUARDED[name]) for name, text in warned)
    # A test's few operations may also get the warning that some kind never succeeded.
    assert section.count("warning:") - section.count("ever succeeded") == len(GUARDED)


def test_the_setting_fails_each_guarded_test_even_if_other_warnings_are_ignored(tmp_path):
    (tmp_path / "splitbrain.toml").write_text("strict = true\n")
    output = run_pytest(tmp_path, "-W", "ignore")
    assert list_failed(output) == {*GUARDED, *MISTAKEN}, output


@pytest.mark.slow("the option only sets this filter", but=["--splitbrain-strict"])
@pytest.mark.parametrize("option", ["--splitbrain-strict", "-Werror::splitbrain.GuardWarning"])
def test_an_option_fails_a_guarded_test(tmp_path, option):
    output = run_pytest(tmp_path, option, "-k", "test_call")
    assert list_failed(output) == {"test_call"}, output
    assert "GuardWarning: kill got no nodes" in output
    assert "warning: test_suite.py:18" not in output


def test_a_guard_is_printed_once_under_xdist(tmp_path):
    output = run_pytest(tmp_path, "-p", "xdist.plugin", "-n1", "-k", "test_call")
    assert output.count("kill got no nodes") == 1, output
