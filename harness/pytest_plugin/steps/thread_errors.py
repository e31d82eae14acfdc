"""Notices steps that have raised in a thread or a task, where the test never learned of it.

The problem: `pool.submit(cluster.kill, "node2")` raises only into a future that nobody reads. The
test goes on without its fault, and passes. But a thread may also expect the error, and catch it.

The method: each method that takes steps keeps the errors that it raises in a thread or a task.
An error's traceback grows until some code catches it, and grows again when `future.result()` raises
it. So if at the end of the test it still begins in the code that runs threads, the test
has not caught it. Of a step in a task of asyncio, that task is asked instead.
"""

import inspect
import threading
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial, wraps
from typing import TYPE_CHECKING, Any

from splitbrain.core.script import SourceLine
from splitbrain.pytest_plugin.guards import defer_check
from splitbrain.pytest_plugin.steps.connection import NO_LINE, find_calling_line
from splitbrain.pytest_plugin.steps.driver_errors import describe_error
from splitbrain.pytest_plugin.tasks import find_current_task, is_unretrieved

if TYPE_CHECKING:
    from asyncio import Task

__tracebackhide__ = True

CALLING_TASK: ContextVar[Task[Any] | None] = ContextVar("task", default=None)
"""The task that awaits the step which a thread takes for `cluster.aio`."""
_RUN_THREADS = frozenset(
    {"threading", "concurrent.futures.thread", "multiprocessing.pool", "asyncio.threads"}
)


class TakesSteps:
    """The base of the classes whose public methods take steps through their `_connection`."""

    __slots__ = ()

    def __init_subclass__(cls, **keywords: object) -> None:
        super().__init_subclass__(**keywords)
        for name, member in [*vars(cls).items()]:
            # A dataclass with slots is created twice.
            is_new = inspect.isfunction(member) and not hasattr(member, "__wrapped__")
            if is_new and not name.startswith("_"):
                setattr(cls, name, _keep_errors(member))


def _keep_errors(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(self: Any, /, *arguments: object, **keywords: object) -> object:  # noqa: ANN401
        task = find_current_task() or CALLING_TASK.get()
        is_concurrent = task or threading.current_thread() is not threading.main_thread()
        # A thread that has outlived its block must not be blamed on a later test.
        is_watched = is_concurrent and self._connection.is_usable
        try:
            return method(self, *arguments, **keywords)
        except Exception as error:
            if is_watched:
                # An error may pass through several methods. The last is the one that the test used.
                line = find_calling_line()
                check = partial(_describe_if_uncaught, error, task, method.__name__, line)
                defer_check(id(error), check)
            raise

    return call


def _describe_if_uncaught(
    error: Exception, task: Task[Any] | None, method: str, line: SourceLine
) -> str | None:
    traceback = error.__traceback__
    catcher = traceback and traceback.tb_frame.f_globals.get("__name__")
    if catcher not in _RUN_THREADS and not is_unretrieved(error, task):
        return None
    place = "" if line == NO_LINE else f"{line}: "
    return (
        f"{place}{method}() failed in a thread or task, and the test never saw that: catch the "
        f"error there, or ask its future for the result ({describe_error(error)})"
    )
