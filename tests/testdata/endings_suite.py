"""A suite whose tests end in every way. `tests/endings/test_endings.py` runs it in a new pytest.

A test is `test_NAME`, or `test_NAME[clean]` and `test_NAME[anomaly]` if it can have an anomaly.
Its run would last for hours unless the ending stops it.
"""

import os
import signal
import sys
import threading
import unittest
from pathlib import Path

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from splitbrain import Anomaly, At, Checker, Fault, Need, Nemesis, Schedule, Verdict
from splitbrain.pytest_plugin.hypothesis import SETTINGS
from splitbrain.util.polling import wait_until

HOURS_S = 10_000
DEADLINE_S = 100
RAFT = {"system": "raft", "nodes": 3, "rate": 20, "parameters": {"cas": 0}}
"""Most of a run is its final phase, which samples each kind of operation at each node."""


class Objection(Checker):
    needs = (Need.HISTORY,)

    def check(self, evidence):
        return Verdict.of([Anomaly(name="objection", explanation="it always objects")])


class Alarm(Nemesis):
    """Sends pytest a signal at a known point of a run, in whichever process that is."""

    def inject(self, testbed, resolved):
        if numbers := os.environ.pop("ALARM", None):
            Path("injected").write_text(str(os.getpid()))
            process, number = map(int, numbers.split())
            os.kill(process, number)
        return "the signal was sent"

    def heal(self, testbed, injection):
        pass


@pytest.fixture(autouse=True)
def _require_that_nothing_is_left(monkeypatch):
    if os.environ.get("SIMULATE_SEPARATELY"):
        monkeypatch.setattr("splitbrain.cli.from_python.needs_own_program", lambda _: True)
    yield
    for thread in threading.enumerate():
        if thread.name in ("run", "test"):
            thread.join(DEADLINE_S)
            assert not thread.is_alive()


@pytest.fixture(params=["clean", "anomaly"])
def checkers(request):
    return [Objection] if request.param == "anomaly" else None


@pytest.fixture
def start(splitbrain, checkers):
    return lambda: splitbrain.start(**RAFT, checkers=checkers)


@pytest.fixture
def arm(monkeypatch):
    return lambda number: monkeypatch.setenv("ALARM", f"{os.getpid()} {number:d}")


def partition(cluster):
    cluster.partition(cluster.others(cluster.leader())[0])
    cluster.wait_for_operations(10)


def await_alarm_in_step(start):
    with start() as cluster:
        partition(cluster)
        cluster.inject(Alarm, "n1")
        cluster.sleep(HOURS_S)


def await_alarm_in_run(splitbrain, checkers=None):
    alarm = Fault(id="alarm", kind=f"{__file__}:Alarm", start=At(1), target=["n1"])
    options = {"time_limit": HOURS_S, "schedule": Schedule((alarm,)), "checkers": checkers}
    splitbrain.run(**RAFT, **options)


def test_normally(start):
    with start() as cluster:
        partition(cluster)


def test_assert(start):
    with start() as cluster:
        partition(cluster)
        assert "<b>n9</b>" in cluster.nodes


def test_exception(start):
    with start() as cluster:
        partition(cluster)
        raise KeyError("apples")


def test_system_exit(start):
    with start() as cluster:
        partition(cluster)
        sys.exit(3)


def test_skip(start):
    with start() as cluster:
        partition(cluster)
        pytest.skip("no apples")


@pytest.mark.skip(reason="no pears")
def test_skip_mark(splitbrain):
    pass


def test_xfail(start):
    with start() as cluster:
        partition(cluster)
        pytest.xfail("no apples yet")


def test_skiptest(start):
    with start() as cluster:
        partition(cluster)
        unittest.TestCase().skipTest("no apples")


@settings(SETTINGS, database=None, derandomize=True)
@given(is_wanted=st.booleans())
def test_assume(splitbrain, checkers, is_wanted):
    chosen = None if is_wanted else checkers  # only the discarded example has the anomaly
    with splitbrain.start(**RAFT, checkers=chosen) as cluster:
        partition(cluster)
        assume(is_wanted)


@pytest.mark.timeout(HOURS_S)
def test_timeout_in_step(start, arm):
    arm(signal.SIGALRM)
    await_alarm_in_step(start)


@pytest.mark.timeout(HOURS_S)
def test_timeout_between_steps(start):
    with start() as cluster:
        partition(cluster)
        signal.raise_signal(signal.SIGALRM)


@pytest.mark.timeout(HOURS_S)
def test_timeout_in_run(splitbrain, checkers, arm):
    arm(signal.SIGALRM)
    await_alarm_in_run(splitbrain, checkers)


def test_never_entered(splitbrain):
    splitbrain.start(system="raft")


def test_never_left(start):
    partition(start().__enter__())


def test_thread_left(splitbrain, arm):
    def run_until_stopped():
        with pytest.raises(KeyboardInterrupt):
            await_alarm_in_run(splitbrain)

    Path("injected").unlink(missing_ok=True)
    arm(0)
    threading.Thread(target=run_until_stopped, daemon=True).start()
    assert not wait_until(lambda: None if Path("injected").exists() else "no fault", DEADLINE_S)


def test_ctrl_c_in_step(start, arm):
    arm(signal.SIGINT)
    await_alarm_in_step(start)


def test_ctrl_c_in_run(splitbrain, checkers, monkeypatch):
    # A terminal signals the whole group of processes.
    monkeypatch.setenv("ALARM", f"{-os.getpgrp()} {signal.SIGINT:d}")
    await_alarm_in_run(splitbrain, checkers)


def test_sigkill_in_step(splitbrain, arm):
    arm(signal.SIGKILL)
    await_alarm_in_step(lambda: splitbrain.start(**RAFT))


def test_sigkill_in_run(splitbrain, arm):
    arm(signal.SIGKILL)
    await_alarm_in_run(splitbrain)
