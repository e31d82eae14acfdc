"""Clients with `keep_after_timeout`, whose connection outlives a cancelled request."""

import asyncio
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from splitbrain import ConnectedClient, Ok
from splitbrain.controller.clients.client_thread import ClientThreads

NEVER_NS = 2**62


class Library(ConnectedClient):
    """Its connection is the list of what happened on it."""

    keep_after_timeout = True

    def __init__(self, closed):
        self._closed = closed

    def connect(self, timeout_s):
        return []

    def disconnect(self, connection):
        self._closed.put(connection)

    async def write(self, connection, key, argument):
        connection.append(f"{argument} by {self.session}")
        if argument == "break":
            raise ConnectionResetError
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(1000 if argument == "linger" else 0.001)
            connection.append("cleaned up")

    def read(self, connection, key, argument):
        return Ok([*connection, f"read by {self.session}"])


class Ordinary(Library):
    keep_after_timeout = False


@pytest.mark.parametrize(
    ("kind", "write", "reader", "seen"),
    [
        (Library, "hang", 1, ["hang by 0", "cleaned up"]),
        (Library, "break", 1, []),
        (Library, "linger", 1, []),
        (Library, "hang", 2, []),  # the run has renewed its clients
        (Ordinary, "hang", 1, []),
    ],
)
def test_the_next_process_gets_the_connection_only_after_a_timeout(kind, write, reader, seen):
    records, closed = SimpleQueue(), SimpleQueue()
    events = SimpleNamespace(
        exceptions=None,
        on_open=lambda *_: None,
        on_push=lambda *_: None,
        on_completion=lambda it, _: records.put(it),
    )
    threads = ClientThreads(lambda: kind(closed), 1, 60, events, None)

    def perform(process, f, argument, timeout_s):
        threads.enqueue(process, "n1", (process, f, 0, argument, None, NEVER_NS, timeout_s, 0))
        threads.start_new_threads()
        return records.get(timeout=20)

    assert perform(0, "write", write, 0 if write == "break" else 0.01).outcome == "info"
    assert perform(reader, "read", None, 0).result == [*seen, f"read by {reader}"]
    threads.close()
    for _ in range(1 if seen else 2):
        closed.get(timeout=20)
    assert closed.empty()


def test_inherited_async_operations_can_be_cancelled():
    class Blocking(Library):
        write = Library.read

        async def connect(self, timeout_s):
            return []

    assert Ordinary.cannot_cancel() is None
    assert "ignores the timeout" in Blocking.cannot_cancel()
