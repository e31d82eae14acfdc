"""Clients with `async` methods, as a run opens and calls them."""

import asyncio
import gc
import sys
import threading
from contextlib import closing

import pytest

from splitbrain import ConnectedClient, Fail, Info, Meaning, Ok, Topology
from splitbrain.core.client import with_addresses
from splitbrain.engine.controller.clients.client_thread import call_client, open_client
from splitbrain.user_code.tracebacks import is_programming_error

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2"}


class Session:
    def __init__(self):
        self.loop, self.is_closed = asyncio.get_running_loop(), False

    async def close(self):
        self.is_closed = asyncio.get_running_loop() is self.loop


class Connected(ConnectedClient[Session]):
    errors = {OSError: Meaning.REFUSED}  # noqa: RUF012

    async def connect(self, timeout_s):
        return Session()

    async def write(self, session, key, act):
        return await act(session)


class Plain:
    def open(self, node, session):
        self.session = Session()

    async def invoke(self, f, key, act, timeout_s):
        return await act(self.session)

    async def close(self):
        await self.session.close()


def opened(kind, sink=None):
    return closing(open_client(with_addresses(kind, Topology(addresses=ADDRESSES)), "n2", 0, sink))


async def its_session(session):
    return Ok(session)


async def hangs(_):
    await asyncio.Event().wait()


async def denies(_):
    try:
        await hangs(_)
    except asyncio.CancelledError:
        return Fail("nothing happened")


async def goes_on(_):
    await denies(_)
    await hangs(_)


async def is_cancelled(_):
    raise asyncio.CancelledError


async def exits(_):
    sys.exit(1)


@pytest.mark.parametrize("kind", [Connected, Plain])
@pytest.mark.parametrize("act", [hangs, denies, goes_on, is_cancelled, exits])
def test_an_unfinished_operation_is_unknown_and_leaves_nothing_running(kind, act):
    with opened(kind) as client:
        session = call_client(client, "write", 1, its_session, 30).value
        assert isinstance(call_client(client, "write", 1, act, 0.02), Info)
    assert session.is_closed
    assert session.loop.is_closed()
    assert not asyncio.all_tasks(session.loop)


def test_a_refusal_keeps_the_connection():
    async def refused(_):
        raise OSError

    with opened(Connected) as client:
        first = client.invoke("write", 1, its_session, 30)
        assert isinstance(client.invoke("write", 1, refused, 30), Fail)
        assert client.invoke("write", 1, its_session, 30) == first


def test_nothing_is_sent_if_connecting_times_out():
    class Slow(Connected):
        async def connect(self, timeout_s):
            await hangs(None)

    before = {*threading.enumerate()}
    with opened(Slow) as client:
        assert isinstance(client.invoke("write", 1, its_session, 0.02), Fail)
        assert {*threading.enumerate()} <= before


def test_messages_arrive_between_operations():
    class Listening(Plain):
        async def listen(self, sink):
            self.session.loop.call_later(0.02, sink, "message", 1, 2)

    arrived = threading.Event()
    with opened(Listening, lambda *_: arrived.set()):
        assert arrived.wait(30)


def test_the_fault_cancel_needs_no_limit():
    assert Connected.cannot_cancel() is None


def test_a_client_knows_its_address_unless_it_sets_one():
    class Own(Connected):
        def __init__(self):
            self.address, self.addresses = "here", ["there"]

    with opened(Connected) as client, opened(Own) as own:
        assert client.address == "127.0.0.2"
        assert (own.address, own.addresses) == ("here", ["there"])


class Mistaken(Connected):
    async def drops(self, session, key, argument):
        asyncio.sleep(0)
        return Ok()

    async def wraps(self, session, key, argument):
        return Ok(applied=its_session(session))

    async def returns_nothing(self, session, key, argument):
        pass

    async def lacks_argument(self, session, key):
        return Ok()


@pytest.mark.parametrize(
    ("f", "text", "below"),
    [
        ("drops", "sleep needs `await`", 1),
        ("wraps", "its_session needs `await`", 0),
        ("returns_nothing", "NoneType is not Ok", 0),
        ("lacks_argument", "takes 3 positional", 0),
    ],
)
def test_a_mistake_names_the_users_line_each_time(f, text, below):
    line = getattr(Mistaken, f).__code__.co_firstlineno + below
    with opened(Mistaken) as client:
        (reply,) = {call_client(client, f, 1, 1, 30) for _ in range(2)}
        assert isinstance(call_client(client, "write", 1, its_session, 30), Ok)
    assert isinstance(reply, Info)
    assert text in reply.error
    assert reply.error.endswith(f"(test_async_clients.py, line {line})")
    assert is_programming_error(reply.error)


def test_an_operation_is_not_blamed_for_the_garbage_of_others():
    async def abandoned():
        later = its_session(None)
        await asyncio.sleep(0)
        await later

    held = [[abandoned()]]
    held[0][0].send(None)
    held[0].append(held[0])

    async def collects(_):
        held.clear()
        gc.collect()
        return Ok()

    with opened(Connected) as client, pytest.warns(RuntimeWarning, match="never awaited"):
        assert call_client(client, "write", 1, collects, 30) == Ok()


class Call:
    """Awaitable, and no coroutine, like a call of grpc.aio."""

    def __init__(self, make):
        self.make = make

    def __await__(self):
        yield
        return self.make()


@pytest.mark.parametrize("make", [Session, lambda: Call(Session)])
def test_a_plain_connect_may_need_the_loop(make):
    class Client(Connected):
        def connect(self, timeout_s):
            return make()

        def read(self, session, key, argument):
            return Call(lambda: Ok(session.loop is asyncio.get_running_loop()))

    with opened(Client) as client:
        assert isinstance(call_client(client, "write", 1, its_session, 30).value, Session)
        assert call_client(client, "read", 1, None, 30) == Ok(True)


def test_a_connect_with_other_parameters_is_located():
    class Client(Connected):
        def connect(self): ...

    with opened(Client) as client:
        assert "(test_async_clients.py, line" in call_client(client, "write", 1, 1, 30).error
