"""Waiting for a condition."""

import pytest

from splitbrain.util import polling


class Clock:
    """Stands in for the module `time`."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    monkeypatch.setattr(polling, "time", Clock())
    return polling.time


def test_the_wait_ends_as_soon_as_nothing_lacks(clock: Clock):
    assert polling.wait_until(lambda: "no leader" if clock.now_s < 3 else None, 60, 1) is None
    assert clock.now_s == 3


def test_the_last_answer_is_from_after_the_limit(clock: Clock):
    assert polling.wait_until(lambda: f"asked at {clock.now_s:g}", 2.5, 1) == "asked at 3"


@pytest.mark.parametrize(("check_s", "most"), [(0.0, 102), (0.1, 18), (3.0, 3)])
def test_slow_checks_are_rare(clock: Clock, check_s: float, most: int):
    checks = [clock.sleep(check_s) for _ in polling.tries(10, 0.1)]
    assert most - 1 <= len(checks) <= most
