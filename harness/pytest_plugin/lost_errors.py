"""Tells whether the test has seen an exception, or a thread, pool or task has swallowed it.

The problem: `pool.submit(cluster.kill, "node2")` raises only into a future, and the test passes
unless it reads that. But a test may also expect the error, and there are many ways to get at it.

The method: a traceback begins at the frame that has caught its exception last. So if it begins in
the code that runs threads, the test has neither caught the error nor called `future.result()`. Two
things leave no trace in it:

- `Future.exception()` only returns the error. That method is wrapped, and notes the call.
- The traceback of a task begins in its coroutine, whether that has caught the error or was ended by
  it. But the task knows, since it logs "exception was never retrieved" in the end.
"""

import sys
from dataclasses import dataclass, field
from functools import cache, wraps
from types import FrameType
from typing import TYPE_CHECKING, Any
from weakref import ref

if TYPE_CHECKING:
    from asyncio import Task

_RUN_POOLS = ("concurrent.futures.thread", "multiprocessing.pool")


def find_current_task() -> Task[Any] | None:
    """Return the task that this thread is running, if any."""
    asyncio = sys.modules.get("asyncio")  # most sessions need not import it
    try:
        return None if asyncio is None else asyncio.current_task()
    except RuntimeError:  # no event loop runs
        return None


@dataclass(eq=False)
class FollowedRaise:
    """An exception that is being raised. Later it tells where that has ended."""

    error: BaseException
    task: Task[Any] | None = field(default_factory=find_current_task)
    _is_fetched: bool = False
    """Whether the test or asyncio has taken it from the future of a pool."""
    _heirs: list[object] = field(default_factory=list)
    """The futures and tasks that it may have reached, if asyncio has taken it."""

    def __post_init__(self) -> None:
        _followed.append(ref(self, _followed.remove))

    @property
    def catcher(self) -> str:
        """The name of the module that has caught it last."""
        traceback = self.error.__traceback__  # `assertRaises` removes it
        return "" if traceback is None else str(traceback.tb_frame.f_globals.get("__name__"))

    def explain_loss(self) -> str | None:
        """Return what has swallowed it, and the remedy; None if the test may have seen it."""
        if any(self._is_unretrieved(future) for future in (self.task, *self._heirs)):
            return "a task of the test has raised this, and was never awaited: await it"
        if self.catcher == "threading":
            return "a thread of the test has raised this: catch it there, or use a pool's future"
        if self.catcher in _RUN_POOLS and not self._is_fetched:
            return "a thread pool has swallowed this: ask its future for the result"
        return None

    def note_fetch(self, caller: FrameType) -> None:
        """Take note that the code of a frame has got this error from `Future.exception`."""
        module = str(caller.f_globals.get("__name__"))
        if module == "asyncio.futures":  # as for `to_thread`: it only moves to another future
            self._heirs += [caller.f_locals.get("dest"), *sys.modules["asyncio"].all_tasks()]
        self._is_fetched |= not module.startswith("concurrent.")  # `wait` shows it to nobody

    def _is_unretrieved(self, future: object) -> bool:
        # asyncio has no public way to ask this, and `exception()` would count as retrieving it.
        is_unread = getattr(future, "_log_traceback", False)
        return is_unread and getattr(future, "_exception", None) is self.error


_followed: list[ref[FollowedRaise]] = []


@cache
def follow_futures() -> None:
    """Wrap `Future.exception` from now on. A test may be waiting in it before there is an error."""
    from concurrent.futures import Future  # noqa: PLC0415 - keeps pytest quick

    fetch = Future.exception

    @wraps(fetch)
    def exception(self: Future[Any], timeout: float | None = None) -> BaseException | None:
        error = fetch(self, timeout)
        for reference in _followed.copy():
            if (followed := reference()) is not None and followed.error is error:
                followed.note_fetch(sys._getframe(1))  # noqa: SLF001 - it is documented
        return error

    setattr(Future, "exception", exception)  # noqa: B010 - type checkers refuse an assignment
