"""Tests that bring their own driver: no workload, recorded operations, and waits despite errors."""

import asyncio
import itertools

import pytest

from splitbrain import WaitTimeoutError
from splitbrain.core.errors import UsageError


@pytest.fixture
def start_judged(start):
    return start(workload="none", checkers=["linearizable"])


def test_a_run_without_a_workload_is_valid_and_says_that_it_checked_no_history(start):
    with start(workload="none") as cluster:
        old = cluster.leader()
        with cluster.partition(old):
            cluster.wait_for_leader(other_than=old)
    assert "no history was checked" in cluster.result.explanation
    assert not cluster.result.history


def test_without_a_workload_a_fault_that_tested_nothing_is_still_unknown(start):
    with (
        pytest.raises(AssertionError, match="nothing was tried"),
        start(workload="none") as cluster,
    ):
        cluster.partition("n1").heal()


def test_without_a_workload_no_step_speaks_of_a_load(start):
    with start(workload="none") as cluster:
        cluster.resume_load()  # as before each test of a shared cluster
    assert "the load went on" not in (cluster.result.result.path / "report.html").read_text()


def test_without_a_workload_there_are_no_clients(start):
    with start(workload="none") as cluster:
        for step in (lambda: cluster.client().read("k"), cluster.wait_for_operations):
            with pytest.raises(UsageError, match="has no clients"):
                step()


def test_a_hunt_without_a_workload_is_refused(runner):
    with pytest.raises(pytest.fail.Exception, match="a hunt needs operations"):
        runner.hunt(system="raft", workload="none", duration=1)


def test_a_wait_ignores_the_named_errors_and_shows_the_last(start):
    attempts = itertools.count(1)

    def connect():
        attempt = next(attempts)
        if attempt != 3:
            raise ConnectionError(f"attempt {attempt}")
        return attempt

    with start(workload="none") as cluster:
        assert cluster.wait_until(connect, ignoring=OSError) == 3
        with pytest.raises(WaitTimeoutError, match="raised ConnectionError: attempt") as raised:
            cluster.wait_until(connect, ignoring=(KeyError, OSError), timeout_s=1)
        assert isinstance(raised.value.__cause__, ConnectionError)
        with pytest.raises(ConnectionError):
            cluster.wait_until(connect, ignoring=KeyError)
        with pytest.raises(UsageError, match="there is no node"):
            cluster.wait_until(lambda: cluster.others("n9"), ignoring=Exception)
        with pytest.raises(UsageError, match="classes of exceptions"):
            cluster.wait_until(connect, ignoring=OSError())


def write(cluster, value, error=None, **options):
    with cluster.record("write", "k", value, **options):
        if error is not None:
            raise error


def read(cluster, result):
    with cluster.record("read", "k") as operation:
        operation.result = result


def test_recorded_operations_are_judged(start, start_judged):
    with start_judged as cluster:
        write(cluster, 1)
        read(cluster, 1)
        with cluster.record("cas", "k", [5, 6]) as operation:
            operation.applied = False
    assert [operation.f for operation in cluster.result.history] == ["write", "read", "cas"]

    with start(workload="none", checkers=["linearizable"], expect="stale-read") as cluster:
        write(cluster, 1)
        write(cluster, 2)
        read(cluster, 1)
    assert "test_own_driver.py" in cluster.result.explanation


@pytest.mark.thorough
def test_an_exception_leaves_the_outcome_unknown_unless_it_is_a_refusal(start, start_judged):
    with start_judged as cluster:
        write(cluster, 1)
        with pytest.raises(TimeoutError):
            write(cluster, 2, TimeoutError(), refused_by=PermissionError)
        read(cluster, 1)
        read(cluster, 2)

    def read_refused_write(cluster):
        write(cluster, 1)
        with pytest.raises(PermissionError):
            write(cluster, 2, PermissionError(), refused_by=PermissionError)
        read(cluster, 2)

    with (
        pytest.raises(AssertionError, match="invalid"),
        start(workload="none", checkers=["linearizable"]) as cluster,
    ):
        read_refused_write(cluster)


def test_a_mistake_of_the_test_is_no_refusal_however_broad_refused_by_is(start_judged):
    with start_judged as cluster:
        write(cluster, 1)
        with pytest.raises(UsageError):
            write(cluster, 2, UsageError("after the write was sent"), refused_by=Exception)
        read(cluster, 2)
    assert [operation.result for operation in cluster.result.history][-1] == 2


def test_overlapping_operations_of_tasks_are_concurrent(start_judged):
    async def overlap(cluster):
        async with cluster.record("write", "k", 1), cluster.record("read", "k") as operation:
            operation.result = None

    with start_judged as cluster:
        asyncio.run(overlap(cluster.aio))
        with cluster.record("write", "k", 2):
            read(cluster, 1)
        read(cluster, 2)


def forget_result(cluster):
    with cluster.record("read", "k"):
        pass


def forget_applied(cluster):
    with cluster.record("cas", "k", [7, 8]):
        pass


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda cluster: read(cluster, b"1"), "no JSON value"),
        (lambda cluster: read(cluster, "1"), "a number was written"),
        (forget_result, "has no result"),
        (forget_applied, "may be refused"),
    ],
)
def test_a_mistake_in_recording_raises_and_accuses_nobody(start_judged, mistake, message):
    with start_judged as cluster:
        write(cluster, 1)
        with pytest.raises(UsageError, match=message):
            mistake(cluster)
        read(cluster, 1)


@pytest.mark.thorough
def test_recording_is_refused_where_nothing_would_judge_it_rightly(start):
    with start(workload="none") as cluster, pytest.raises(UsageError, match="no checker"):
        write(cluster, 1)
    with start() as cluster, pytest.raises(UsageError, match="in their own way"):
        write(cluster, 1)


def test_a_checker_without_operations_and_a_record_without_with_are_unknown(start, start_judged):
    with pytest.raises(AssertionError, match="unknown"), start_judged:
        pass
    with (
        pytest.raises(AssertionError, match="never taken"),
        start(workload="none", checkers=["linearizable"]) as cluster,
    ):
        cluster.record("write", "k", 2)
