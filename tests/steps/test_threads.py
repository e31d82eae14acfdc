"""Steps from several threads block no other, change no verdict, and can be replayed."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from splitbrain import StepError, UsageError, WaitTimeoutError

pytestmark = pytest.mark.thorough

DEADLINE_S = 60


def write_until(cluster, is_done, has_written):
    for value in itertools.count():
        if is_done.is_set():
            return
        cluster.client("n1", session=1).write("thread", value)
        has_written.set()


@contextmanager
def writing(cluster):
    is_done, has_written = threading.Event(), threading.Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until, cluster, is_done, has_written)
        try:
            assert has_written.wait(DEADLINE_S)
            yield
        finally:
            is_done.set()
        writer.result()


def test_a_wait_blocks_no_step_of_another_thread_also_in_a_replay(start, runner):
    with start(rate=30) as cluster, ThreadPoolExecutor() as pool:
        old = cluster.leader()
        election = pool.submit(lambda: cluster.wait_for_leader(other_than=old))
        counts = [pool.submit(lambda: cluster.wait_for_operations(3)) for _ in range(2)]
        for count in counts:
            count.result()
        with cluster.kill(old):
            assert election.result() != old

    result = cluster.result.result
    assert any(call.beside for call in result.plan.script.calls)
    assert runner.run(replay=result.path).result.trace_hash == result.trace_hash


def test_a_thread_that_keeps_asking_does_not_stop_the_time(start):
    with start(rate=30) as cluster, ThreadPoolExecutor() as pool:
        sleep = pool.submit(cluster.sleep, 0.1)
        while not sleep.done():
            cluster.leader()


def test_objectives_and_pauses_end_beside_a_writer(start):
    with start(rate=50) as cluster:
        with writing(cluster):
            with cluster.require(max_failed=0):
                cluster.wait_for_operations(10)
            with cluster.pause_load():
                pass
        cluster.wait_for_operations(5)
        with cluster.kill("all"):
            cluster.sleep(0.5)


def test_a_thread_that_outlives_the_block_gets_an_error_and_the_run_its_verdict(start):
    has_written = threading.Event()
    with ThreadPoolExecutor() as pool:
        with start(rate=30) as cluster:
            waiter = pool.submit(cluster.sleep, 1000)
            writer = pool.submit(write_until, cluster, threading.Event(), has_written)
            assert has_written.wait(DEADLINE_S)
        for future in (waiter, writer):
            with pytest.raises((StepError, UsageError), match="join threads"):
                future.result(DEADLINE_S)


def test_a_timeout_quotes_the_last_step_of_its_own_thread(start):
    times_out = pytest.raises(WaitTimeoutError, match=r"gave False after 0.2 s$")
    with start(rate=30) as cluster, writing(cluster), times_out:
        cluster.wait_until(lambda: False, timeout_s=0.2)


def test_the_threads_of_another_run_do_not_slow_the_simulator_down(start):
    with start(rate=30) as outer, start(rate=30):
        outer.sleep(0.1)
    assert {call.threads for call in outer.result.result.plan.script.calls} == {1}


def is_load_running(cluster):
    try:
        cluster.wait_for_operations()
    except UsageError:
        return False
    return True


@pytest.mark.parametrize("has_load", [True, False])
def test_leaving_a_pause_restores_the_state_before_it(start, has_load):
    with start(rate=30, load=has_load) as cluster:
        assert cluster.client(cluster.leader()).write("k", 1)
        with cluster.pause_load():
            with cluster.pause_load():
                cluster.resume_load()
                assert is_load_running(cluster)
            assert not is_load_running(cluster)
        assert is_load_running(cluster) == has_load

        # The pauses of two threads need not be nested.
        first, second = cluster.pause_load(), cluster.pause_load()
        with second:
            with first:
                pass
            assert not is_load_running(cluster)
        assert is_load_running(cluster) == has_load
