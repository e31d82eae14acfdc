"""Notices steps that have raised in a thread or a task, where the test never learned of it.

The problem: `pool.submit(cluster.kill, "node2")` raises only into a future that nobody reads. The
test goes on without its fault, and passes. But a thread may also expect the error, and catch it.

The method: each method that takes steps keeps the errors that it raises in a thread or a task. When
the test ends, one that it has not seen (`lost_errors.py`) fails it.
"""

import inspect
import threading
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial, wraps
from typing import TYPE_CHECKING, Any

from splitbrain.pytest_plugin.guards import defer_check
from splitbrain.pytest_plugin.lost_errors import FollowedRaise, find_current_task
from splitbrain.pytest_plugin.steps.connection import describe_call
from splitbrain.user_code.tracebacks import brief_error_text

if TYPE_CHECKING:
    from asyncio import Task

__tracebackhide__ = True

CALLING_TASK: ContextVar[Task[Any] | None] = ContextVar("task", default=None)
"""The task that awaits the step which a thread takes for `cluster.aio`."""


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
                followed, described = FollowedRaise(error, task), describe_call(method.__name__)
                defer_check(id(error), partial(_describe_if_lost, followed, described))
            raise

    return call


def _describe_if_lost(followed: FollowedRaise, call: str) -> str | None:
    if followed.explain_loss() is None:
        return None
    return (
        f"{call} failed in a thread or task, and the test never saw that: catch the "
        f"error there, or ask its future for the result ({brief_error_text(followed.error)})"
    )
