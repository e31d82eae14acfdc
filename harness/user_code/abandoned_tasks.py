"""Puts aside the asyncio tasks of a client that go on however often they are cancelled.

When Python frees a suspended coroutine, it raises GeneratorExit in it. A retry loop that catches
everything takes that for one more failed attempt. Without an event loop each further attempt fails
at once, so it spins forever, in whichever thread collected the garbage, and swallows Ctrl-C too.
Therefore such a task is never freed, not even at exit. Only its sockets are closed.
"""

import ctypes
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from contextvars import ContextVar
from types import FrameType
from typing import TYPE_CHECKING, Any

from splitbrain.user_code.tracebacks import stack_location

if TYPE_CHECKING:
    from asyncio import Task

_WARNING = "a task of the client ignored its cancellation and was abandoned"
WARN: ContextVar[Callable[[str], None] | None] = ContextVar("abandoned_tasks", default=None)
"""Receives the warnings about the client of the current thread."""


def abandon(tasks: Collection[Task[Any]]) -> None:
    """Make sure that unfinished tasks of a closed event loop never run again, and warn of them."""
    for task in tasks:
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(task))  # a global list is cleared at exit
        for connection in _sockets(task):
            with suppress(OSError):
                connection.close()
    if warn := WARN.get():
        for task in tasks:
            at = stack_location([*_frames(task)]) or task.get_name()
            warn(f"{_WARNING} ({at}): let it raise asyncio.CancelledError")


def _frames(task: Task[Any]) -> Iterator[FrameType]:
    """Yield the frames of the coroutines that wait for each other, the outermost first."""
    awaited: Any = task.get_coro()
    while frame := getattr(awaited, "cr_frame", None):
        yield frame
        awaited = awaited.cr_await


def _sockets(task: Task[Any]) -> list[socket.socket]:
    """Return the connections of a task's loop, and the one that the task is still making.

    asyncio has no public list of them, so other kinds of loop may show none.
    """
    transports = getattr(task.get_loop(), "_transports", {}).values()
    candidates = [getattr(transport, "_sock", None) for transport in transports]
    for frame in _frames(task):
        if frame.f_code.co_name == "sock_connect":
            candidates += frame.f_locals.values()
    return [candidate for candidate in candidates if isinstance(candidate, socket.socket)]
