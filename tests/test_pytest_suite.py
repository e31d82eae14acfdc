"""A pytest session ends with its warnings, a table of its tests, and an index of their runs."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

import pytest

from splitbrain.cli.web.listing import Listing
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.report.suite import SuiteTest
from splitbrain.engine.store.seal import is_sealed
from splitbrain.pytest_plugin import Runner
from splitbrain.pytest_plugin.recording import Recording
from splitbrain.pytest_plugin.suite_page import write_suite_page

SUITE = """
from splitbrain import At, Condition, Fault, Schedule, When

STOP = Fault(id="first", kind="stop", start=At(0.5), duration_s=1, target=["n1"])
MISSED = Fault(id="second", kind="stop", start=When(Condition("log", "never logged"), 1))

def test_partial(splitbrain):
    assert splitbrain.run(schedule=Schedule((STOP, MISSED)), nodes=3, time_limit=2)

def test_steps(splitbrain):
    with splitbrain.start(nodes=3, options={"heartbeat_ms": 40}) as cluster:
        with cluster.kill("leader"):
            cluster.wait_for_operations(30)
    assert False, "too few <apples>"

def test_typo(splitbrain):
    splitbrain.run(nodse=3)

def test_unrelated():
    pass
"""

UNUSED = """
import atexit, sys

def test_it():
    heavy = {"jinja2", "msgspec", "numpy", "rich"}
    atexit.register(lambda: print("loaded:", heavy & {*sys.modules}))
"""


def run_pytest(folder: Path, source: str, *options: str) -> subprocess.CompletedProcess[str]:
    (folder / "test_suite.py").write_text(source)
    (folder / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    usual = ["-q", "--color=no", "-p", "splitbrain.pytest_plugin", "--basetemp=tmp"]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *usual, *options],
        cwd=folder,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "COLUMNS": "120"},
        capture_output=True,
        text=True,
        check=False,
    )


def follow_links(page: Path) -> list[Path]:
    addresses = re.findall(r'<a href="([^"#]+)"', page.read_text())
    return [(page.parent / unquote(address)).resolve(strict=True) for address in addresses]


@pytest.mark.slow(
    "other cases in CI take all its branches", but=["-n0 --splitbrain-store=kept-kept"]
)
@pytest.mark.parametrize(
    ("options", "store"), [("-n0 --splitbrain-store=kept", "kept"), ("-n2", "tmp/splitbrain")]
)
def test_a_session_ends_with_one_report(tmp_path, options, store):
    options = f"-p xdist.plugin --splitbrain-cluster=sim {options}"
    session = run_pytest(tmp_path, SUITE, *options.split())

    assert "2 failed, 2 passed" in session.stdout, session.stdout + session.stderr
    warnings, table = session.stdout.partition("splitbrain warnings")[2].split("= splitbrain =")
    assert "test_suite.py::test_partial\n" in warnings
    assert warnings.count("warning: second was missed: its condition did not hold") == 1
    assert re.findall(r"^([✓✗]) (\w+) +(no run|\w+)", table, re.MULTILINE) == [
        ("✗", "test_steps", "FAILED"),
        ("✗", "test_typo", "FAILED"),
        ("✓", "test_partial", "VALID"),
    ]
    assert re.search(r"test_partial +VALID +linearizable.* stop +\d\.\d s +\d\n", table)
    assert f"page  {store}/index.html\n" in table
    assert all(is_sealed(plan.parent) for plan in tmp_path.rglob("plan.json"))

    moved = (tmp_path / store).rename(tmp_path / "moved")
    shutil.rmtree(tmp_path / "tmp", ignore_errors=True)
    pages = follow_links(moved / "index.html")
    tests = [json.loads(page.with_name("plan.json").read_text())["test"] for page in pages]
    assert tests == ["test_suite.py::test_steps", "test_suite.py::test_partial"]
    assert tests[1] in pages[1].read_text()
    assert "too few &lt;apples&gt;" in (moved / "index.html").read_text()
    assert {(row["test"], row["options"], row["faults"]) for row in Listing(moved).rows()} == {
        (tests[0], "heartbeat_ms=40", "kill"),
        (tests[1], "", "stop"),
    }


@pytest.mark.thorough
def test_a_session_without_runs_prints_and_loads_nothing(tmp_path):
    session = run_pytest(tmp_path, UNUSED, "--splitbrain-store=kept")
    assert "splitbrain" not in session.stdout
    assert "loaded: set()" in session.stdout
    assert not (tmp_path / "kept").exists()


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_series_and_a_hunt_bring_their_pages_and_runs(tmp_path):
    recording = Recording()
    runner = Runner("sim", tmp_path / "store", seed=1, recording=recording, test="t.py::test_it")
    runner.run(bug="stale-read", test_count=2, workers=1)
    runner.hunt(
        duration="5m",
        workload="register",
        nemesis="kill",
        checker="raft",
        nodes=3,
        time_limit=4,
        rate=40,
        options={"bugs": ["early-apply"]},
        workers=1,
        fail_fast=True,
        no_shrink=True,
    )
    series, hunt = recording.entries
    assert series.counts == {Status.INVALID: 2}
    assert series.faults["partition"] >= 2
    assert hunt.status is Status.INVALID

    test = SuiteTest(id=runner.test, outcome="passed", entries=recording.entries)
    index = write_suite_page(tmp_path / "report", "shop", [test])
    shutil.rmtree(runner.store)

    assert "Passed, although a run was not valid" in index.read_text()
    assert {row["test"] for row in Listing(index.parent).rows()} == {runner.test}
    series_page, hunt_page = follow_links(index)
    assert '<p class="badge">invalid</p>' in series_page.read_text()
    assert 'class="bars"' in series_page.read_text()
    assert follow_links(series_page)
    assert follow_links(hunt_page)


@pytest.mark.thorough
def test_the_runs_of_a_recheck_are_recorded_with_their_test(tmp_path):
    recording = Recording()
    runner = Runner("sim", tmp_path, seed=1, recording=recording, test="t.py::test_it")
    plan = Plan(system="raft", workload="register", cluster="sim", time_limit_s=2, rate_hz=30)

    assert runner.recheck(plan, Symptom("linearizable", "stale-read"))

    (entry,) = recording.entries
    assert json.loads(Path(entry.path, "plan.json").read_text())["test"] == runner.test
