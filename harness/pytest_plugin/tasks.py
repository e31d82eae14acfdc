"""Tells whether an exception has ended a task of asyncio, where nobody has asked for it.

A traceback does not tell: it begins in the task's coroutine, whether that has caught the exception
or was ended by it. But the task knows, since it logs "exception was never retrieved" in the end.
"""

import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from asyncio import Task


def find_current_task() -> Task[Any] | None:
    """Return the task that this thread is running, if any."""
    asyncio = sys.modules.get("asyncio")  # most sessions need not import it
    try:
        return None if asyncio is None else asyncio.current_task()
    except RuntimeError:  # no event loop runs
        return None


def is_unretrieved(error: BaseException, task: Task[Any] | None) -> bool:
    """Return whether an error has ended a task, and nobody has awaited that or asked for it."""
    # asyncio has no public way to ask this, and `exception()` would count as retrieving it.
    return getattr(task, "_log_traceback", False) and getattr(task, "_exception", None) is error
