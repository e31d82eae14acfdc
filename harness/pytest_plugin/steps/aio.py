"""The steps of a test as coroutines: `await cluster.aio.kill(node)`.

The problem: a step blocks its thread, and so would stop an event loop with all its tasks. And an
`await` that is forgotten must not let the test pass without the step.

The method: `Async` mirrors an object of the blocking interface. Each of its methods returns an
`AsyncStep`, which calls the original in a thread of its own once it is awaited. What that returns
is mirrored again if it has steps of its own. The connection knows the steps that were never
awaited, and reports them at the end of the block.
"""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import partial
from typing import Any

from splitbrain.core.errors import UsageError
from splitbrain.core.script import Remark
from splitbrain.engine.controller.background import in_background
from splitbrain.pytest_plugin.steps.client import BackgroundClient, LiveClient
from splitbrain.pytest_plugin.steps.conditions import require_function
from splitbrain.pytest_plugin.steps.connection import CALLING_LINE, Connection, find_calling_line
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.outcomes import CommandResult, LiveCompleted, LiveCompletion
from splitbrain.pytest_plugin.steps.thread_errors import CALLING_TASK

__tracebackhide__ = True


_TAKE_NO_STEP = frozenset({"attempt", "client", "host", "others", "peer_address", "record"})
"""The methods that return at once, and so need no `await`."""
_UNAWAITED = Remark("this step was never taken; write `await` before it", spoils_test=True)


class Async:
    """An object of the blocking interface, with methods that must be awaited."""

    def __init__(self, original: Any, connection: Connection) -> None:  # noqa: ANN401
        self._original = original
        self._connection = connection

    def __repr__(self) -> str:
        return f"<async {self._original!r}>"

    def __bool__(self) -> bool:
        return bool(self._original)

    def __eq__(self, other: object) -> bool:
        return bool(self._original == (other._original if isinstance(other, Async) else other))

    def __hash__(self) -> int:
        return hash(self._original)

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        member = getattr(self._original, name)
        if not inspect.ismethod(member):
            return _mirror(member, self._connection)

        def call(*arguments: Any, **keywords: Any) -> Any:  # noqa: ANN401
            if name in _TAKE_NO_STEP:
                return _mirror(member(*arguments, **keywords), self._connection)
            if name == "wait_until":
                return self._wait_until(*arguments, **keywords)
            return self._make_step(partial(member, *arguments, **keywords))

        return call

    def __setattr__(self, name: str, value: object) -> None:
        if name.startswith("_"):
            super().__setattr__(name, value)
        else:  # such as the `result` of a recorded operation
            setattr(self._original, name, value)

    async def __aenter__(self) -> object:
        if not hasattr(self._original, "__enter__"):
            raise UsageError(f"`async with` does not apply to {self._original!r}")
        return await self._make_step(self._original.__enter__)

    async def __aexit__(self, *error: object) -> object:
        return await self._make_step(partial(self._original.__exit__, *error))

    def _make_step(self, take: Callable[[], object]) -> AsyncStep:
        return AsyncStep(partial(_call_in_thread, take), self._connection)

    def _wait_until(self, condition: Callable[[], object], **keywords: object) -> AsyncStep:
        require_function(condition)

        async def wait() -> object:
            loop = asyncio.get_running_loop()
            is_over = threading.Event()

            def try_condition() -> object:
                if is_over.is_set():  # the task was cancelled, so end the wait
                    return True
                value = condition()
                if inspect.isawaitable(value):
                    return asyncio.run_coroutine_threadsafe(_await(value), loop).result()
                return value

            try:
                take = partial(self._original.wait_until, try_condition, **keywords)
                return await _call_in_thread(take)
            finally:
                is_over.set()

        return AsyncStep(wait, self._connection)


class AsyncStep(Handle, Coroutine[Any, Any, Any]):
    """A step that is taken when it is awaited. A fault or a pause also works with `async with`."""

    _noun = "a step that was not awaited"
    _advice = "write `await` before it"

    def __init__(self, take: Callable[[], Awaitable[object]], connection: Connection) -> None:
        self._take = take
        self._connection = connection
        self._line = find_calling_line()
        self._id = next(connection.ids)
        self._coroutine: Coroutine[Any, Any, object] | None = None
        connection.pending_remarks[self._id] = _UNAWAITED, self._line

    def __repr__(self) -> str:
        return f"<step at {self._line}>"

    def __bool__(self) -> bool:
        raise UsageError(f"{self._noun} is neither true nor false", advice=self._advice)

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        raise AttributeError(f"{self._noun} has no .{name}; {self._advice}")

    def __enter__(self) -> None:
        raise UsageError("`with` does not take a step of cluster.aio", advice="write `async with`")

    def __exit__(self, *_error: object) -> None:
        pass

    async def __aenter__(self) -> object:
        entered = await self
        if not isinstance(entered, Async):
            raise UsageError(f"`async with` does not apply to {entered!r}", advice="write `await`")
        self._entered = entered
        return await entered.__aenter__()

    async def __aexit__(self, *error: object) -> None:
        await self._entered.__aexit__(*error)

    # With these, asyncio accepts it wherever it expects a coroutine.

    def __await__(self) -> Generator[Any, None, Any]:
        return self._begin().__await__()

    def send(self, value: object) -> object:
        return self._begin().send(value)

    def throw(self, *error: Any) -> object:  # noqa: ANN401
        return self._begin().throw(*error)

    def close(self) -> None:
        self._begin().close()

    def _begin(self) -> Coroutine[Any, Any, object]:
        if self._coroutine is None:
            del self._connection.pending_remarks[self._id]
            self._coroutine = self._run()
        return self._coroutine

    async def _run(self) -> object:
        CALLING_LINE.set(self._line)
        CALLING_TASK.set(asyncio.current_task())
        return _mirror(await self._take(), self._connection)


def _mirror(value: object, connection: Connection) -> object:
    """Return a value with async methods if it has steps of its own, and otherwise unchanged."""
    has_steps = isinstance(value, LiveClient | BackgroundClient | Handle)
    is_over = isinstance(value, LiveCompletion | CommandResult | LiveCompleted)
    return Async(value, connection) if has_steps and not is_over else value


async def _call_in_thread[T](call: Callable[[], T]) -> T:
    """Use a new thread, since in a pool a few waits could keep all other steps from beginning."""
    # A step that has begun cannot be taken back. So cancelling ends only the wait for it.
    return await asyncio.shield(asyncio.wrap_future(in_background(call, "step of a test")))


async def _await[T](awaitable: Awaitable[T]) -> T:
    return await awaitable
