"""Outcomes of clients whose library needs an event loop."""

import asyncio

import pytest

from splitbrain.core.client import Fail, Info, Ok
from splitbrain.system_under_test.client.event_loop_client import EventLoopClient


class Connection:
    """A connection that answers once `arrives` is set."""

    def __init__(self):
        self.is_open = True


class Client(EventLoopClient[Connection]):
    can_connect = True
    made: Connection

    async def connect(self, timeout_s):
        if not self.can_connect:
            raise ConnectionRefusedError
        self.made = Connection()
        return self.made

    async def disconnect(self, connection):
        connection.is_open = False

    async def read(self, connection, key, argument):
        return Ok(key)

    async def look_first(self, connection, key, argument):
        await asyncio.sleep(60)
        return Ok(await self.change(asyncio.sleep(0)))

    async def write(self, connection, key, argument):
        await self.change(asyncio.sleep(60))
        return Ok()


@pytest.fixture
def client():
    client = Client()
    client.open("n1", 0)
    yield client
    client.close()


def test_an_operation_is_awaited(client):
    assert client.invoke("read", 7, None, 5.0) == Ok(7)


def test_timeout_before_a_change_is_definite(client):
    assert isinstance(client.invoke("look_first", 7, None, 0.05), Fail)


def test_timeout_during_a_change_has_unknown_outcome(client):
    assert isinstance(client.invoke("write", 7, None, 0.05), Info)
    assert not client.made.is_open
    assert isinstance(client.invoke("look_first", 7, None, 0.05), Fail)


def test_client_reconnects(client):
    client.can_connect = False
    assert isinstance(client.invoke("write", 7, None, 5.0), Fail)
    client.can_connect = True
    assert client.invoke("read", 7, None, 5.0) == Ok(7)


class Stubborn(EventLoopClient):
    """Its library has a task that starts another one when it is cancelled, as aiormq does."""

    def __init__(self, connects):
        super().__init__()
        self.connects, self.tasks = connects, []

    async def connect(self, timeout_s):
        self.tasks.append(asyncio.create_task(self._reader()))
        await asyncio.sleep(0 if self.connects else 60)
        return self

    async def _reader(self):
        try:
            await asyncio.sleep(60)
        finally:
            self.tasks.append(asyncio.create_task(asyncio.sleep(60)))
            await asyncio.sleep(60)

    async def disconnect(self, connection):
        pass

    async def read(self, connection, key, argument):
        await asyncio.sleep(60)


@pytest.mark.parametrize("connects", [True, False])
def test_no_task_outlives_a_connection(connects):
    client = Stubborn(connects)
    assert "TimeoutError" in client.invoke("read", None, None, 0.05).error
    assert [task.done() for task in client.tasks] == [True, True]


def test_a_connection_that_is_awaitable_is_not_opened_twice():
    class Channel(Connection):
        def __await__(self):  # as in aio-pika
            raise RuntimeError("Already initialized")

    class WithChannel(Client):
        async def connect(self, timeout_s):
            return Channel()

    client = WithChannel({"n1": "127.0.0.1"})
    client.open("n1", 0)
    reply = client.invoke("read", 7, None, 30.0)
    client.close()
    assert reply == Ok(7)
