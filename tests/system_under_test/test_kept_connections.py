"""Clients whose connection outlives a cancelled request, or every error."""

import asyncio
import threading
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from splitbrain import ConnectedClient, Ok
from splitbrain.core.client import Directions
from splitbrain.engine.controller.clients.client_thread import ClientThreads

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


class Lasting(Ordinary):
    keep_connection = True

    def block(self, connection, key, event):
        connection.append("blocked")
        event.wait(20)
        return Ok()


class Worker:
    """One worker, whose processes a test numbers itself."""

    def __init__(self, kind, timeout_s=60):
        self.records, self.closed = SimpleQueue(), SimpleQueue()
        events = SimpleNamespace(
            exceptions=None,
            on_open=lambda *_: None,
            on_push=lambda *_: None,
            on_completion=lambda it, _: self.records.put(it),
        )
        self.threads = ClientThreads(lambda: kind(self.closed), 1, timeout_s, events, None)

    def begin(self, process, f, argument=None, timeout_s=0, directions=0):
        task = (process, f, 0, argument, None, NEVER_NS, timeout_s, directions)
        self.threads.enqueue(process, "n1", task)
        self.threads.start_new_threads()

    def perform(self, *operation, **options):
        self.begin(*operation, **options)
        return self.records.get(timeout=20)


@pytest.mark.parametrize(
    ("kind", "write", "reader", "seen"),
    [
        (Library, "hang", 1, ["hang by 0", "cleaned up"]),
        (Library, "break", 1, []),
        (Library, "linger", 1, []),
        (Library, "hang", 2, []),  # the run has renewed its clients
        (Ordinary, "hang", 1, []),
        (Lasting, "hang", 1, ["hang by 0", "cleaned up"]),
        (Lasting, "break", 1, ["break by 0"]),
        (Lasting, "break", 2, ["break by 0"]),
    ],
)
def test_the_next_process_gets_the_connection_only_as_declared(kind, write, reader, seen):
    worker = Worker(kind)
    assert worker.perform(0, "write", write, 0 if write == "break" else 0.01).outcome == "info"
    assert worker.perform(reader, "read").result == [*seen, f"read by {reader}"]
    worker.threads.close()
    for _ in range(1 if seen else 2):
        worker.closed.get(timeout=20)
    assert worker.closed.empty()


def test_a_lasting_client_survives_renewals_and_a_tests_restarts():
    worker = Worker(Lasting)
    worker.perform(0, "write", "break")
    for process, directions in ((1, 0), (2, 0), (4, 0), (4, Directions.RECONNECT)):
        read = worker.perform(process, "read", directions=directions)
        assert read.result == ["break by 0", f"read by {process}"]

    to_stay = Directions.RECONNECT | Directions.STAY
    assert worker.perform(4, "read", directions=to_stay).result == ["read by 4"]
    worker.threads.close()


def test_a_lasting_client_that_hangs_is_neither_replaced_nor_used_twice_at_once():
    worker, may_return = Worker(Lasting, timeout_s=0.01), threading.Event()
    worker.perform(0, "read")
    worker.begin(0, "block", may_return)
    for process in (1, 2):
        assert "has not returned" in worker.perform(process, "read").error

    may_return.set()
    worker.records.get(timeout=20)
    reads = (worker.perform(2, "read") for _ in range(2000))
    assert next(it.result for it in reads if it.outcome == "ok") == ["blocked", "read by 2"]
    worker.threads.close()


def test_inherited_async_operations_can_be_cancelled():
    class Blocking(Library):
        write = Library.read

        async def connect(self, timeout_s):
            return []

    assert Ordinary.cannot_cancel() is None
    assert "ignores the timeout" in Blocking.cannot_cancel()
