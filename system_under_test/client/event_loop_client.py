"""The base of the clients of databases with libraries that need an event loop."""

from abc import abstractmethod
from collections.abc import Awaitable, Coroutine
from typing import Any, cast

from splitbrain.system_under_test.client.database_client import DatabaseClient


class EventLoopClient[C](DatabaseClient[C]):
    """A client whose operations await requests that may change data through `change`."""

    _awaits_in_connect = True

    @abstractmethod
    async def connected(self) -> C:
        """Return a new connection."""

    @abstractmethod
    async def disconnected(self, connection: C) -> None:
        """Close a connection, which may be broken."""

    def connect(self, timeout_s: float) -> C:
        return self.wait(self.connected())

    async def disconnect(self, connection: C) -> None:
        await self.disconnected(connection)

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Return the result of a coroutine. Raises: TimeoutError when the time is up."""
        return cast("T", self._await_if_needed(cast("Any", work)))

    async def change[T](self, work: Awaitable[T]) -> T:
        """Await a request that may change data, even if no response arrives."""
        self.has_changed = True
        return await work
