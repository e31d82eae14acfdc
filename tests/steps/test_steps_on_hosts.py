"""Blocks on embedded hosts, and in a separate pytest that is debugged, interrupted or killed."""

import re
import signal
import subprocess
import sys
import time

import pytest

from splitbrain import Status, StepError, UsageError, WaitTimeoutError, fault_lives
from splitbrain.formats.checking.check import show_path

PYTEST = (sys.executable, "-m", "pytest", "-q", "--assert=plain", "--splitbrain-store=store")
DEADLINE_S = 120


def wait_for_file(folder, pattern):
    deadline_s = time.monotonic() + DEADLINE_S
    while not list(folder.glob(pattern)):
        assert time.monotonic() < deadline_s, f"there is no {pattern}"
        time.sleep(0.05)


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_commands_logs_and_clients_in_other_processes(splitbrain):
    with splitbrain.start(system="raft", nodes=3, rate=50, client_processes=2) as cluster:
        assert cluster.run("n2", "hostname").stdout == "n2\n"
        assert cluster.run("n2", ["echo", "$HOME; x"]).stdout == "$HOME; x\n"
        failed = cluster.run("n2", "exit 3", check=False)
        assert failed.exit_status == failed.returncode == 3
        with pytest.raises(StepError, match="No such file"):
            cluster.run("n2", "ls /nowhere")

        assert cluster.wait_for_log("ready", node="n1") == "n1"
        restarted = cluster.watch_log("ready")
        with pytest.raises(WaitTimeoutError):
            restarted.wait(timeout_s=0.3)
        cluster.kill("n3").heal()
        assert restarted.wait() == "n3"

        cluster.wait_until(lambda: cluster.client("n3").write("k", 1))
        assert cluster.wait_until(lambda: cluster.client("n1").read("k")).result == 1


@pytest.mark.embedded
def test_a_text_is_refused_where_it_would_come_back_as_corrupt(splitbrain):
    with splitbrain.start(system="redis", nodes=1, load=False) as cluster:
        with pytest.raises(UsageError, match="use integers"):
            cluster.client().write("k", "text")
        assert cluster.client().write("k", 7)
        assert cluster.client().read("k").result == 7


STUCK = """
from pathlib import Path

def test_it(splitbrain):
    with splitbrain.start(system="raft", nodes=3, rate=20) as cluster:
        cluster.partition("n1")
        Path("injected").touch()
        cluster.sleep(1000)
"""


@pytest.mark.slow("other cases in CI take all its branches", but=["9-options0"])
@pytest.mark.embedded
@pytest.mark.parametrize(
    ("number", "options"), [(signal.SIGKILL, ()), (signal.SIGINT, ("--cluster=embedded",))]
)
def test_the_run_heals_when_pytest_gets_a_signal(tmp_path, number, options):
    (tmp_path / "test_it.py").write_text(STUCK)
    command = ("env", "--default-signal", *PYTEST, *options)
    with subprocess.Popen(command, cwd=tmp_path) as session:
        try:
            wait_for_file(tmp_path, "injected")
            session.send_signal(number)
            session.wait(DEADLINE_S)
        finally:
            session.kill()
    wait_for_file(tmp_path, "store/latest/coverage.json")

    run = show_path(tmp_path / "store" / "latest")
    assert run.status is Status.UNKNOWN
    assert [life.is_healed for life in fault_lives(run.evidence.faults)] == [True]


DEBUGGED = """
def test_debugged(splitbrain):
    with splitbrain.start(system="raft", nodes=3) as cluster:
        breakpoint()
        assert cluster.client().read("k").result == 41
"""


@pytest.mark.thorough
def test_the_guide_passes_and_a_debugger_can_take_steps(tmp_path, repository):
    guide = (repository / "docs/guides/writing-tests.md").read_text()
    examples = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    (tmp_path / "test_it.py").write_text("\n".join([*examples, DEBUGGED]))
    session = subprocess.run(
        (*PYTEST, "--cluster=sim"),
        cwd=tmp_path,
        input='p cluster.client().write("k", 41)\ncontinue\n',
        capture_output=True,
        text=True,
        check=False,
    )
    assert f"{len(examples) + 1} passed" in session.stdout, session.stdout
