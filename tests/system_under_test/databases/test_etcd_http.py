"""The HTTP connection of etcd's clients, against a socket that sends given bytes."""

import socket
from http.client import CannotSendRequest, HTTPException, IncompleteRead, RemoteDisconnected

import pytest

from splitbrain.system_under_test.client import http_connection
from splitbrain.system_under_test.databases.etcd.http_connection import GatewayConnection

WHOLE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
CHUNKED = b"HTTP/1.1 503 Unavailable\r\nTransfer-Encoding: chunked\r\n\r\n"
WITH_TRAILER = CHUNKED + b"1\r\n{\r\n1\r\n}\r\n0\r\nGrpc-Trailer-Content-Type: grpc\r\n\r\n"


@pytest.fixture(params=[1, 65536], ids=["byte by byte", "at once"])
def ends(request, monkeypatch):
    """A connection, and the server's socket."""
    monkeypatch.setattr(http_connection, "_RECEIVED_BYTES", request.param)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connection = GatewayConnection(*listener.getsockname(), 10.0)
        with connection.socket, listener.accept()[0] as server:
            yield connection, server


def test_responses_with_a_length_and_in_chunks_follow_each_other(ends):
    connection, server = ends
    for response, status in ((WHOLE, 200), (WITH_TRAILER, 503), (WHOLE, 200)):
        server.sendall(response)
        assert connection.post("/put", b"[]") == (status, b"{}")


def test_a_late_response_does_not_answer_the_next_request(ends):
    connection, server = ends
    connection.socket.settimeout(0.01)
    with pytest.raises(TimeoutError):
        connection.post("/put", b"[]")
    server.sendall(WHOLE)
    with pytest.raises(CannotSendRequest):
        connection.post("/range", b"[]")


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (b"", RemoteDisconnected),
        (WHOLE[:-1], IncompleteRead),
        (WITH_TRAILER[:-2], IncompleteRead),
        (b"-ERR unknown command\r\n", HTTPException),
    ],
)
def test_broken_responses_raise(ends, response, error):
    connection, server = ends
    server.sendall(response)
    server.shutdown(socket.SHUT_WR)
    with pytest.raises(error):
        connection.post("/put", b"[]")


def test_lines_are_read_as_they_arrive(ends):
    connection, server = ends
    lines = connection.lines("/watch", b"[]")
    server.sendall(CHUNKED + b"5\r\na\nb\nc\r\n")
    assert [next(lines), next(lines)] == [b"a", b"b"]
    server.sendall(b"3\r\nd\ne\r\n0\r\n\r\n")
    assert [*lines] == [b"cd", b"e"]


def test_a_conversation_returns_what_has_arrived_and_outlasts_silence(ends):
    connection, server = ends
    connection.socket.settimeout(0.01)
    batches = connection.converse("/watch")
    connection.say(b"{}")
    sent = b""
    while not sent.endswith(b"\r\n\r\n2\r\n{}\r\n"):
        sent += server.recv(1000)
    assert b"Content-Length" not in sent
    assert next(batches) is None
    connection.socket.settimeout(10)
    server.sendall(CHUNKED + b"3\r\na\nb\r\n")
    assert next(filter(None, batches)) == [b"a"]
    server.sendall(b"1\r\n\n\r\n0\r\n\r\n")
    assert next(filter(None, batches)) == [b"b"]
    with pytest.raises(RemoteDisconnected):
        list(batches)
