"""`splitbrain.HTTPConnection` gives the same answers and errors as that of `http.client`."""

import http.client
import io
import socket
from contextlib import closing

import pytest

from splitbrain import HTTPConnection

SIZED = b"HTTP/1.1 200 OK\r\nETag: 7\r\ncontent-length: 3\r\n\r\n123"
CHUNKED = (
    b"HTTP/1.1 503 Not Now\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n"
)
RESPONSES = [
    SIZED,
    CHUNKED,
    SIZED.replace(b"1.1", b"1.0"),
    SIZED.replace(b"\r", b""),
    SIZED.replace(b"ETag: 7", b"Connection: close"),
    b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED,
    b"HTTP/1.1 204 No Content\r\n\r\n",
    b"HTTP/1.1 200 OK\r\n\r\nuntil the end",
]


class ScriptedSocket:
    """Receives a text in pieces of `step` bytes."""

    def __init__(self, text: bytes, step: int) -> None:
        self.sent = b""
        self._text, self._step = io.BytesIO(text), step

    def recv(self, _limit):
        return self._text.read(self._step)

    def makefile(self, _mode):
        return self._text

    def sendall(self, data):
        self.sent += data

    def setsockopt(self, *_): ...

    def close(self): ...


@pytest.fixture
def scripted(monkeypatch):
    def connection_to(text, step=1, kind=HTTPConnection):
        monkeypatch.setattr(socket, "create_connection", lambda *_: ScriptedSocket(text, step))
        return kind("127.0.0.1", 8000)

    return connection_to


def exchange(connection, method="GET"):
    connection.request(method, "/key")
    response = connection.getresponse()
    is_kept = connection.sock is not None
    return response.status, response.reason, response.read(), response.getheader("etag"), is_kept


@pytest.mark.parametrize("step", [1, 1000])
@pytest.mark.parametrize("text", RESPONSES)
def test_responses_are_read_as_the_standard_library_does(scripted, text, step):
    expected = exchange(scripted(text, kind=http.client.HTTPConnection))
    assert exchange(scripted(text, step)) == expected


def test_nothing_of_one_response_shows_in_the_next(scripted):
    connection = scripted(SIZED + CHUNKED)
    assert exchange(connection) == (200, "OK", b"123", "7", True)
    assert exchange(connection) == (503, "Not Now", b"abc", None, True)


def test_head_has_no_body(scripted):
    assert exchange(scripted(SIZED[:-3]), "HEAD")[:3] == (200, "OK", b"")


def test_truncated_doubled_and_foreign_responses_are_errors(scripted):
    truncated = [text[:end] for text in (SIZED, CHUNKED) for end in range(len(text))]
    for text in (*truncated, SIZED + SIZED, b"-ERR unknown command\r\n"):
        with pytest.raises(http.client.HTTPException):
            exchange(scripted(text, 1000))


def test_request_is_sent_whole_and_cannot_smuggle_another(scripted):
    connection = scripted(SIZED)
    with pytest.raises(http.client.InvalidURL):
        connection.request("GET", "/a b")
    with pytest.raises(ValueError, match="line break"):
        connection.request("GET", "/", headers={"A": "b\r\nC: d"})
    connection.request("PUT", "/k", "ü", {"HOST": "db"})
    assert (
        connection.sock.sent.decode() == "PUT /k HTTP/1.1\r\nHOST: db\r\nContent-Length: 2\r\n\r\nü"
    )
    with pytest.raises(http.client.CannotSendRequest):
        connection.request("GET", "/")


def test_late_response_is_not_taken_for_the_next():
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        closing(HTTPConnection(*server.getsockname(), timeout=30)) as connection,
    ):
        server.settimeout(30)
        connection.request("GET", "/first")
        connection.sock.settimeout(0.01)
        with pytest.raises(TimeoutError):
            connection.getresponse()
        connection.request("GET", "/second")
        with server.accept()[0] as first, server.accept()[0] as second:
            first.sendall(SIZED)
            second.sendall(CHUNKED)
            assert connection.getresponse().read() == b"abc"
