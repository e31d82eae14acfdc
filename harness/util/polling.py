"""Waiting for a condition that takes time to come true."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_PAUSE_PER_CHECK_TIME = 5
_LONGEST_PAUSE_S = 1.0
_SHORTEST_PAUSE_S = 0.01
_PAUSE_PER_WAITED_TIME = 0.1
_ON_OBSTACLE: ContextVar[Callable[[str], None] | None] = ContextVar("on_obstacle", default=None)


@contextmanager
def watching_obstacles(on_obstacle: Callable[[str], None]) -> Iterator[None]:
    """Tell a function what the waits in this block are waiting for. It can end them by raising."""
    token = _ON_OBSTACLE.set(on_obstacle)
    try:
        yield
    finally:
        _ON_OBSTACLE.reset(token)


def report_obstacle(text: str) -> None:
    """Report why a wait goes on, if anybody is watching."""
    if (on_obstacle := _ON_OBSTACLE.get()) is not None:
        on_obstacle(text)


def pause_after(check_s: float, usual_s: float) -> float:
    """Return how long to wait before the next check, so that checks do not occupy a slow machine.

    check_s: how long the last check took. usual_s: the pause on a fast machine.
    """
    return max(usual_s, min(check_s * _PAUSE_PER_CHECK_TIME, _LONGEST_PAUSE_S))


def shorten_early_pause(pause_s: float, waited_s: float) -> float:
    """Return a pause that is cut to a tenth of the time waited so far.

    A short wait thus ends soon after its condition holds, and a long one has few checks.
    """
    return min(pause_s, max(_SHORTEST_PAUSE_S, waited_s * _PAUSE_PER_WAITED_TIME))


def tries(limit_s: float, pause_s: float = 0.1) -> Iterator[None]:
    """Yield at once, and again after each pause, until a try ends after the time limit."""
    deadline_s = time.monotonic() + limit_s
    while True:
        began_s = time.monotonic()
        yield
        if time.monotonic() > deadline_s:
            return
        time.sleep(pause_after(time.monotonic() - began_s, pause_s))


def wait_until(lack: Callable[[], str | None], limit_s: float, pause_s: float = 0.1) -> str | None:
    """Wait until `lack` returns None; return its last answer when the time is up.

    lack: returns what is still missing, in words, or None once the condition holds.
    """
    last = None
    for _ in tries(limit_s, pause_s):
        if (last := lack()) is None:
            break
        report_obstacle(last)
    return last
