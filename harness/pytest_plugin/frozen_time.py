"""Keeps splitbrain's clocks running in a test that has frozen time with freezegun.

The problem: freezegun also stops `time.monotonic`. Then no deadline passes and no load ends, and
the times of a test's operations do not fit those of the run.

The method: freezegun asks one function whether a caller gets the real time, and we extend that. Its
public list of ignored modules would not do. A decorator copies that list when the test's file is
imported. And it looks five calls up the stack, so it would also thaw the test's own functions that
splitbrain calls, such as the condition of `wait_until`.
"""

import inspect
import sys
import threading
from traceback import walk_stack
from typing import Any

_OUTSIDE_OF_CALLERS = sys.stdlib_module_names | {"freezegun"}


def exempt_from_freezing() -> None:
    """Give splitbrain the real time from now on, if freezegun is loaded; idempotent."""
    api: Any = sys.modules.get("freezegun.api")
    is_ignored = getattr(api, "_should_use_real_time", None)
    if is_ignored is None or is_ignored.__module__ == __name__:
        return

    def should_use_real_time() -> bool:
        return is_ignored() or _is_own_call()

    api._should_use_real_time = should_use_real_time  # noqa: SLF001
    if api.call_stack_inspection_limit:
        api.call_stack_inspection_limit += 1  # for the function above


def _is_own_call() -> bool:
    """Return whether splitbrain asks for the time, or any code in a thread that it has started.

    The latter covers a system's clients, which also see the real time if a run has its own process.
    """
    modules = (it.f_globals.get("__name__", "") for it, _ in walk_stack(inspect.currentframe()))
    packages = (name.partition(".")[0] for name in modules if name != __name__)
    callers = [name for name in packages if name not in _OUTSIDE_OF_CALLERS]
    if callers[:1] == ["splitbrain"]:
        return True
    return callers[-1:] == ["splitbrain"] and threading.current_thread() != threading.main_thread()
