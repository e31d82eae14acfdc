"""How many tries run side by side, on a machine whose load and clock the test decides."""

from concurrent.futures import Future
from dataclasses import replace
from types import SimpleNamespace

import pytest

from splitbrain.search.sweep import lanes
from splitbrain.util.machine_load import Sample


class Machine:
    """Has two cores. Its tries never end, and each look at it takes 50 ms."""

    def __init__(self):
        self.now = Sample(at_s=1000.0, processors=2, cores=2)
        self.free_bytes = 8 << 30
        self.stalled_share = 0.0

    def sample(self):
        stalled_s = self.now.stalled_s + 0.05 * self.stalled_share
        is_busy = self.now.runnable >= self.now.cores or self.stalled_share > 0
        used_s = self.now.used_s + 0.05 * self.now.cores * is_busy
        self.now = replace(self.now, at_s=self.now.at_s + 0.05, stalled_s=stalled_s, used_s=used_s)
        return self.now


@pytest.fixture
def machine(monkeypatch):
    machine = Machine()
    monkeypatch.setattr(lanes, "IS_LINUX", True)
    monkeypatch.setattr(lanes, "sample", machine.sample)
    monkeypatch.setattr(lanes, "free_memory", lambda: machine.free_bytes)
    monkeypatch.setattr(lanes, "in_background", lambda *_: Future())
    monkeypatch.setattr(lanes, "wait", lambda *_: SimpleNamespace(done=()))
    return machine


def count_tries(looks, fixed_count=None):
    """Return how many tries have begun after so many looks at the machine."""
    running = lanes.Lanes(fixed_count)
    for _ in range(looks):
        assert not [*running.collect()]
        while running.has_room():
            running.start(int)
    return running.running_count


@pytest.mark.usefixtures("machine")
def test_one_calm_moment_does_not_start_all_lanes_at_once():
    assert count_tries(1) == 2


@pytest.mark.usefixtures("machine")
def test_beyond_one_try_a_core_they_begin_singly_and_up_to_a_limit():
    assert 3 < count_tries(20) < 10
    assert count_tries(500) == 24


def test_a_long_queue_leaves_one_try_for_each_core(machine):
    machine.now = replace(machine.now, runnable=4)
    assert count_tries(50) == 2


def test_a_throttled_machine_gets_one_try_for_each_core(machine):
    machine.stalled_share = 0.5
    assert count_tries(50) == 2


def test_with_little_memory_one_try_begins_unless_the_user_chooses(machine):
    machine.free_bytes = 900 << 20
    assert count_tries(1) == 1
    assert count_tries(50, fixed_count=5) == 5


@pytest.mark.parametrize(
    ("runnable", "free_bytes", "width"), [(5, 8 << 30, 2), (0, 1 << 30, 1)], ids=["queue", "memory"]
)
def test_a_shortage_takes_lanes_away(machine, runnable, free_bytes, width):
    running = lanes.Lanes(None)

    def look(times):
        for _ in range(times):
            running._running.clear()  # all tries have ended
            while running.has_room():
                running.start(int)
            assert not [*running.collect()]
        return running.running_count

    assert look(50) > 6
    machine.now = replace(machine.now, runnable=runnable)
    machine.free_bytes = free_bytes
    assert look(100) == width


def test_the_limits_follow_the_number_of_processors(machine):
    machine.now = replace(machine.now, processors=2.5, cores=4)
    assert count_tries(1) == 3
    assert count_tries(500) == 30


def test_busy_processors_with_a_short_queue_still_leave_room(machine):
    machine.now = replace(machine.now, runnable=2)
    machine.stalled_share = 0.05
    assert count_tries(20) > 3


def test_without_the_counters_of_linux_each_core_gets_one_try(machine, monkeypatch):
    monkeypatch.setattr(lanes, "IS_LINUX", False)
    machine.free_bytes = 0
    assert count_tries(50) == 2


def test_a_result_is_overloaded_only_if_the_machine_was_while_it_ran(machine, monkeypatch):
    def run_try(stalled_share):
        future = Future()
        monkeypatch.setattr(lanes, "in_background", lambda *_: future)
        monkeypatch.setattr(lanes, "wait", lambda *_: SimpleNamespace(done=[future]))
        machine.stalled_share = stalled_share
        running.start(int)
        future.set_result("it")
        return [*running.collect()]

    running = lanes.Lanes(1)
    results = [run_try(share) for share in (0, 1, 1, 0)]
    assert results == [[("it", is_overloaded)] for is_overloaded in (False, True, True, False)]
