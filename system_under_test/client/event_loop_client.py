"""The base of the clients of databases with libraries that need an event loop."""

from collections.abc import Awaitable

from splitbrain.system_under_test.client.database_client import DatabaseClient


class EventLoopClient[C](DatabaseClient[C]):
    """A client whose operations await requests that may change data through `change`."""

    async def change[T](self, work: Awaitable[T]) -> T:
        """Await a request that may change data, even if no response arrives."""
        self.has_changed = True
        return await work
