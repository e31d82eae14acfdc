"""Notices a coroutine that users' code has created and dropped without `await`.

Its code never runs, so the test does less than its author thinks, and may pass. Python only warns
of it, once for each line, and subject to filters that pytest and libraries replace. So this module
wraps the function through which the interpreter issues that warning. Outside of `noticing`, and for
the coroutines of libraries, the warning stays as it is.
"""

import gc
import sys
import warnings
from collections.abc import Callable
from contextvars import ContextVar
from types import CoroutineType
from typing import Any

from splitbrain.user_code.tracebacks import own_location

_HOOK = "_warn_unawaited_coroutine"
_warn = getattr(warnings, _HOOK, lambda _: None)
_MISTAKES: ContextVar[list[str] | None] = ContextVar("unawaited", default=None)


def noticing[T](mistakes: list[str], function: Callable[..., T], *arguments: object) -> T:
    """Call a function, and add a line to `mistakes` for each `await` that it or its tasks omit."""
    with _MISTAKES.set(mistakes):
        return function(*arguments)


def needs_await(coroutine: CoroutineType[Any, Any, Any]) -> str:
    """Return the message for a coroutine that was not awaited."""
    return f"the call of {coroutine.__name__} needs `await`"


def _is_collecting() -> bool:
    """Return whether the garbage collector is running now.

    A coroutine that it frees may be left from a cancelled task or an earlier run, so the current
    call is not to blame. A running collector refuses to start again, which its statistics show.
    """
    before = gc.get_stats()
    gc.collect(0)
    return gc.get_stats() == before


def _report_dropped(coroutine: CoroutineType[Any, Any, Any]) -> None:
    """Record a coroutine that users' code never awaited; for any other, warn as Python does."""
    mistakes = _MISTAKES.get()
    if mistakes is not None and not _is_collecting():
        caller = sys._getframe().f_back  # noqa: SLF001 - documented
        # A coroutine that a variable held is dropped when the caller has returned already.
        if location := own_location(caller) or own_location(coroutine.cr_frame):
            mistakes.append(f"{needs_await(coroutine)} ({location})")
            return
    _warn(coroutine)


setattr(warnings, _HOOK, _report_dropped)
