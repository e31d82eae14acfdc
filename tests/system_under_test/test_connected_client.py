"""Outcomes of failed operations, and whether the connection is kept."""

import time
from typing import ClassVar

import pytest

from splitbrain import ConnectedClient, Fail, Info, Meaning, Ok


class RefusedError(Exception):
    pass


class NotLeaderError(RefusedError):
    pass


class Connection:
    """A connection that records its time limit."""

    def __init__(self):
        self.open, self.limit_s = True, None


class Client(ConnectedClient[Connection]):
    errors: ClassVar = {NotLeaderError: Meaning.MOVED, RefusedError: Meaning.REFUSED}

    def __init__(self, *, reachable=True):
        self.reachable, self.connections, self.error = reachable, [], None

    def connect(self, timeout_s):
        if not self.reachable:
            raise TimeoutError("no route")
        self.connections.append(Connection())
        return self.connections[-1]

    def disconnect(self, connection):
        connection.open = False
        raise OSError("it was broken already")

    def limit(self, connection, timeout_s):
        connection.limit_s = timeout_s

    def write(self, connection, key, argument):
        if self.error is not None:
            raise self.error
        return Ok(argument)

    read = write


def open_connections(client):
    return [line.open for line in client.connections]


def test_connection_is_reused_with_the_remaining_time_limit():
    client = Client()
    client.open("n1", 7)
    assert client.connections == []
    assert client.invoke("write", 1, 5, 2.0) == client.invoke("write", 1, 5, 2.0) == Ok(5)
    assert open_connections(client) == [True]
    assert 0 < client.connections[0].limit_s <= 2.0
    client.close()
    client.close()
    assert open_connections(client) == [False]


@pytest.mark.parametrize(
    ("error", "reply", "kept"),
    [
        (RefusedError("full"), Fail("RefusedError: full"), True),
        (NotLeaderError("ask n2"), Fail("NotLeaderError: ask n2"), False),
        (TimeoutError("late"), Info("TimeoutError: late"), False),
        (ValueError("what is this"), Info("ValueError: what is this"), False),
    ],
)
def test_only_listed_errors_are_definite(error, reply, kept):
    client = Client()
    client.open("n1", 1)
    client.error = error
    assert client.invoke("write", 1, 5, 1.0) == reply
    assert open_connections(client) == [kept]


def test_failed_read_is_definite():
    client = Client()
    client.open("n1", 1)
    client.error = TimeoutError("late")
    assert client.invoke("read", 1, None, 1.0) == Fail("TimeoutError: late")


def test_failed_connection_is_definite():
    client = Client(reachable=False)
    client.open("n1", 1)
    reply = client.invoke("write", 1, 5, 1.0)
    assert reply == Fail("no connection: TimeoutError: no route")


def test_keyboard_interrupt_is_raised():
    client = Client()
    client.open("n1", 1)
    client.error = KeyboardInterrupt()
    with pytest.raises(KeyboardInterrupt):
        client.invoke("write", 1, 5, 1.0)


def test_time_limit_is_positive():
    client = Client()
    connect = client.connect

    def slow(timeout_s):
        time.sleep(0.01)
        return connect(timeout_s)

    client.connect = slow
    client.open("n1", 1)
    assert client.invoke("write", 1, 5, 0.001) == Ok(5)
    assert client.connections[0].limit_s > 0


def test_error_in_client_code_names_file_and_line():
    client = Client()
    client.open("n1", 1)
    client.error = NameError("name 'boddy' is not defined")
    reply = client.invoke("write", 1, 5, 1.0)
    assert reply.error.startswith(
        "NameError: name 'boddy' is not defined (test_connected_client.py"
    )
    assert client.invoke("cas", 1, [1, 2], 1.0) == Fail("Client has no method 'cas'")
