"""Lets a client thread use a client whose `open`, `invoke`, `listen` or `close` is `async`."""

from functools import partial
from inspect import iscoroutinefunction
from typing import cast

from splitbrain.core.client import AsyncClient, Client, Reply, Sink, Streaming
from splitbrain.core.plugin import implements
from splitbrain.core.value import Value


def make_blocking(client: Client | AsyncClient) -> Client:
    """Return the client itself, or a blocking wrapper if any of its methods is `async`."""
    methods = (getattr(client, name, None) for name in ("open", "invoke", "listen", "close"))
    is_async = any(map(iscoroutinefunction, methods))
    return AwaitedClient(client) if is_async else cast("Client", client)


class AwaitedClient:
    """Calls all methods of a client in one event loop, and cancels operations at their timeout."""

    def __init__(self, client: Client | AsyncClient) -> None:
        from splitbrain.user_code.event_loop import EventLoop  # noqa: PLC0415 - asyncio is slow to import

        self.__wrapped__ = client
        self._loop = EventLoop()

    def open(self, node: str, session: int) -> None:
        self._loop.call(partial(self.__wrapped__.open, node, session), None)

    def listen(self, sink: Sink) -> None:
        if implements(self.__wrapped__, Streaming):
            self._loop.call(partial(self.__wrapped__.listen, sink), None)

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        invoke = partial(self.__wrapped__.invoke, f, key, argument, timeout_s)
        reply: Reply = self._loop.call(invoke, timeout_s)
        return reply

    def close(self) -> None:
        self._loop.close(lambda: self.__wrapped__.close())  # noqa: PLW0108 - `close` may be missing
