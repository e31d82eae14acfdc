"""Runs the coroutines of a client, whose own thread waits for one operation at a time.

Each client has its own event loop, so that one that blocks delays no other, and so that closing it
ends everything that the client began. The loop has a thread and also runs between operations:
libraries send heartbeats and receive pushed messages in background tasks.
"""

import asyncio
import logging
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from inspect import isawaitable
from typing import Any

from splitbrain.core.client import CancelledOperationError, OperationTimeoutError
from splitbrain.user_code.abandoned_tasks import abandon
from splitbrain.user_code.client_exceptions import BACKGROUND, CURRENT
from splitbrain.user_code.debug_clock import DEBUG_CLOCK

logger = logging.getLogger(__name__)


CLOSE_S = 0.5
"""How long a client gets to close its connections."""
CLEAN_UP_S = 0.2
"""How long a coroutine that has timed out gets for its `finally` blocks."""
CANCELLATIONS = 10
"""How often a closing loop cancels its tasks: some ignore that, or start other tasks."""
CANCEL_S = 0.02
"""How long tasks get to end after each cancellation."""


class _DebuggedLoop(asyncio.SelectorEventLoop):
    """A loop whose timeouts, also those of libraries, do not count the time in a debugger."""

    def time(self) -> float:
        return DEBUG_CLOCK.now_s()


class EventLoop:
    """An event loop in a new thread, which has the network namespace of its creator."""

    def __init__(self) -> None:
        self._loop = _DebuggedLoop() if DEBUG_CLOCK.is_debugging else asyncio.new_event_loop()
        # The collector for the exceptions of the creating thread's client, if there is one.
        self._exceptions = CURRENT.get()
        self._loop.set_exception_handler(self._keep_error)
        self._tasks: set[asyncio.Task[Any]] = set()
        # The task that `wait` has cancelled at its timeout, until `finish_cancellation` takes it.
        self._cancelled: asyncio.Future[Any] | None = None
        self._loop.set_task_factory(self._create_referenced_task)
        self._closing: asyncio.Future[None] = self._loop.create_future()
        name = f"{threading.current_thread().name}-loop"
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def wait[T](self, work: Awaitable[T], limit_s: float | None) -> T:
        """Return the result of a coroutine, which is cancelled when the time is up.

        Raises: OperationTimeoutError if time runs out, even if the coroutine ignores being
        cancelled; CancelledOperationError if something else cancelled it.
        """
        finishing = asyncio.run_coroutine_threadsafe(_run_with_timeout(work, limit_s), self._loop)
        task, is_in_time = finishing.result()
        if not is_in_time:
            self._cancelled = task
            raise OperationTimeoutError("no reply in time")
        if task.cancelled():
            raise CancelledOperationError("its task was cancelled")
        return task.result()

    def finish_cancellation(self) -> bool:
        """Wait briefly for the coroutine that timed out to clean up; return whether it has."""
        task = self._cancelled
        self._cancelled = None
        if task is not None:
            self.wait(asyncio.wait([task], timeout=CLEAN_UP_S), None)
        return task is None or task.done()

    def call(self, function: Callable[[], Any], limit_s: float | None) -> Any:  # noqa: ANN401
        """Like `wait`, for a function that may or may not be `async`."""

        async def called() -> object:
            result = function()
            return await result if isawaitable(result) else result

        return self.wait(called(), limit_s)

    def close(self, disconnect: Callable[[], object]) -> None:
        """Call a function that closes the connections, and end the loop; never raises."""
        with suppress(Exception):
            self.call(disconnect, CLOSE_S)
        self._loop.call_soon_threadsafe(self._closing.set_result, None)
        self._thread.join()
        # Tasks that have ignored every cancellation must never run again; close their sockets.
        abandon(asyncio.all_tasks(self._loop))

    def _create_referenced_task(
        self,
        loop: asyncio.AbstractEventLoop,
        work: Any,  # noqa: ANN401 - these two differ between releases of Python
        /,
        **options: Any,  # noqa: ANN401
    ) -> asyncio.Task[Any]:
        """Return a new task that is not freed before it is done; `abandoned_tasks.py` says why."""
        task: asyncio.Task[Any] = asyncio.Task(work, loop=loop, **options)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _keep_error(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Store the error of a callback or a task that nobody awaits; asyncio would print it."""
        error = context.get("exception")
        if error is not None and self._exceptions is not None:
            self._exceptions.add(error, BACKGROUND)
        else:
            logger.info("in a client's event loop: %s", context["message"], exc_info=error)

    def _run(self) -> None:
        while not self._closing.done():
            # asyncio lets these two exceptions of a task end the loop. Go on, since the task has
            # stored the exception, and `wait` raises it in the client's thread.
            with suppress(SystemExit, KeyboardInterrupt):
                self._loop.run_until_complete(self._closing)
        self._end_tasks()
        self._loop.close()

    def _end_tasks(self) -> None:
        """End the library's tasks, which would keep their sockets and print tracebacks later."""
        self._loop.set_exception_handler(lambda _loop, _context: None)
        for _ in range(CANCELLATIONS):
            if not (tasks := asyncio.all_tasks(self._loop)):
                break
            for task in tasks:
                task.cancel()
            self._loop.run_until_complete(asyncio.wait(tasks, timeout=CANCEL_S))


async def _run_with_timeout[T](
    work: Awaitable[T], limit_s: float | None
) -> tuple[asyncio.Future[T], bool]:
    """Return the task of a coroutine, and whether it was done in time; if not, cancel it."""
    task = asyncio.ensure_future(work)
    await asyncio.wait([task], timeout=limit_s)
    if task.done():
        return task, True

    # Fetch any later exception of the task, or asyncio would log that it was never retrieved.
    task.add_done_callback(lambda done: done.cancelled() or done.exception())
    task.cancel()
    return task, False
