"""Lets a caller stop the runs that are performed below it, such as those that shrink a failure.

The caller sets a predicate for its thread, and each run polls it. That way the layers in between
need not pass a deadline on.

There are three predicates, one for each reason to stop:

    reason                       set by                  polled by
    the time is used up          stopping_runs_when      time_is_up
    the result is not needed     cancelling_runs_when    is_cancelled
    Ctrl-C was pressed           interrupting_runs_when  is_interrupted

When the time is up, a run of a hunt first waits for the system to recover. A cancelled run does
not. After Ctrl-C, the user's own code for healing faults gets less time too.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar

_IS_LATE: ContextVar[Callable[[], bool]] = ContextVar("is_late", default=lambda: False)
_IS_CANCELLED: ContextVar[Callable[[], bool]] = ContextVar("is_cancelled", default=lambda: False)
_IS_INTERRUPTED: ContextVar[Callable[[], bool]] = ContextVar(
    "is_interrupted", default=lambda: False
)


def stopping_runs_when(is_late: Callable[[], bool]) -> AbstractContextManager[object]:
    """Stop the runs of this thread early, once `is_late` returns True."""
    return _IS_LATE.set(is_late)


def cancelling_runs_when(is_needless: Callable[[], bool]) -> AbstractContextManager[object]:
    """Stop the runs of this thread without any wait, once `is_needless` returns True."""
    return _IS_CANCELLED.set(is_needless)


def interrupting_runs_when(is_pressed: Callable[[], bool]) -> AbstractContextManager[object]:
    """Pass a Ctrl-C that the caller has caught on to this thread's runs, once `is_pressed`."""
    return _IS_INTERRUPTED.set(is_pressed)


def is_cancelled() -> bool:
    """Return whether the caller no longer needs the results of its runs."""
    return _IS_CANCELLED.get()()


def is_interrupted() -> bool:
    """Return whether a caller has got a Ctrl-C."""
    return _IS_INTERRUPTED.get()()


def time_is_up() -> bool:
    """Return whether the caller's time for runs is used up."""
    return _IS_LATE.get()()


def get_deadline_check() -> Callable[[], bool]:
    """Return `time_is_up` of this thread, as a function that any thread may call."""
    return _IS_LATE.get()
