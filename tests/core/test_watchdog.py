"""A call that does not return is given up, in the main thread and in others; one at work is not."""

import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest

from splitbrain.core import system
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.plugin import members_of
from splitbrain.engine.controller.background import in_background
from splitbrain.user_code.calls import LONG_S, USUAL_S, Supervision, guard, supervised
from splitbrain.user_code.watchdog import OverdueError, Step, TimeLimits, watched

MEMBERS = members_of(system.System)

DEADLINE_S = 120.0
SHORT = TimeLimits(idle_s=0.2, total_s=DEADLINE_S)


@pytest.fixture(params=["main thread", "other thread"])
def call(request: pytest.FixtureRequest) -> Callable[..., Any]:
    if request.param == "main thread":
        return watched
    return lambda *given: in_background(lambda: watched(*given), "test").result(DEADLINE_S)


@pytest.mark.thorough
def test_a_blocked_call_is_given_up_at_its_line(call: Callable[..., Any]) -> None:
    release = threading.Event()

    def block() -> None:
        release.wait(DEADLINE_S)

    with pytest.raises(OverdueError) as raised:
        call(block, SHORT)
    release.set()
    assert raised.value.location == f"test_watchdog.py, line {block.__code__.co_firstlineno + 1}"


@pytest.mark.thorough
def test_a_loop_that_catches_everything_is_given_up(call: Callable[..., Any]) -> None:
    release, before = threading.Event(), sys.gettrace()

    def retry() -> None:
        while not release.is_set():
            try:  # noqa: SIM105
                release.wait(DEADLINE_S)
            except:  # noqa: E722
                pass

    with pytest.raises(OverdueError):
        call(retry, SHORT)
    release.set()
    assert sys.gettrace() is before


@pytest.mark.thorough
def test_a_busy_loop_is_ended(call: Callable[..., Any]) -> None:
    ended = threading.Event()

    def spin() -> None:
        try:
            while True:
                pass
        finally:
            ended.set()

    with pytest.raises(OverdueError):
        call(spin, SHORT)
    assert ended.wait(DEADLINE_S)


@pytest.mark.thorough
def test_a_long_command_is_work(call: Callable[..., Any]) -> None:
    limits = TimeLimits(idle_s=0.5, total_s=DEADLINE_S)
    assert call(lambda: subprocess.run(["sleep", "1"], check=False).returncode, limits) == 0


@pytest.mark.thorough
def test_work_has_a_limit_too(call: Callable[..., Any]) -> None:
    with pytest.raises(OverdueError):
        call(lambda: subprocess.run(["sleep", "5"], check=False), TimeLimits(idle_s=9, total_s=0.3))


@pytest.mark.thorough
def test_computing_is_work_where_it_is_expected() -> None:
    def compute() -> int:
        until_s = time.monotonic() + 1.5
        while time.monotonic() < until_s:
            pass
        return 7

    assert watched(compute, TimeLimits(idle_s=1.0, total_s=DEADLINE_S, may_compute=True)) == 7


@pytest.mark.thorough
def test_the_limit_applies_to_each_step(call: Callable[..., Any]) -> None:
    asked = threading.Semaphore(0)

    def step() -> Step:
        asked.release()
        return Step(object())

    assert call(lambda: all(asked.acquire(timeout=DEADLINE_S) for _ in range(12)), SHORT, step)


def test_limits_scale_with_the_pace_and_can_be_raised() -> None:
    install, unsettled = MEMBERS["install"].spec, MEMBERS["unsettled"].spec
    assert Supervision().limits(install).idle_s == LONG_S
    assert Supervision(pace=lambda: 4.0).limits(unsettled).idle_s == 4 * USUAL_S
    assert Supervision().limits(unsettled, least_s=200.0).idle_s == 200.0
    assert Supervision(timeout_s=120.0).limits(unsettled).idle_s == 120.0
    assert Supervision(timeout_s=120.0).limits(install).idle_s == LONG_S
    assert Supervision(timeout_s=2 * LONG_S).limits(install).idle_s == 2 * LONG_S


def test_a_stop_ends_a_call_without_blaming_it(monkeypatch: pytest.MonkeyPatch) -> None:
    class System:
        def install(self) -> None:
            threading.Event().wait(DEADLINE_S)

    monkeypatch.setattr("splitbrain.user_code.calls.STOP_GRACE_S", 0.1)
    blamed: list[object] = []
    stopped = Supervision(is_stopped=lambda: True, report=blamed.append)
    with supervised(stopped), pytest.raises(InterruptedRunError, match=r"System\.install had not"):
        guard("system", System(), MEMBERS["install"], System().install)()
    assert not blamed


def test_a_slow_call_is_shown_once_with_its_line() -> None:
    shown: list[str | None] = []
    noticed = threading.Event()

    def notice(location: str | None) -> None:
        shown.append(location)
        noticed.set()

    limits = TimeLimits(idle_s=DEADLINE_S, total_s=DEADLINE_S, notice_s=0.1, notice=notice)
    assert watched(lambda: noticed.wait(DEADLINE_S), limits)
    assert [str(location).partition(",")[0] for location in shown] == ["test_watchdog.py"]
