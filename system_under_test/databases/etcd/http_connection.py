"""An HTTP connection for many small requests.

`http.client` spends more time parsing headers than the harness spends on the rest of an operation.
On embedded hosts, clients and database share the processor, so that slows the database down.

`post` can be repeated. `lines` and `converse` start a stream, which is the connection's last
request.
"""

import socket
import ssl
from collections.abc import Iterator
from http.client import CannotSendRequest, HTTPException, RemoteDisconnected

from httptools import HttpParserError, HttpResponseParser

from splitbrain.util.linux import TCP_KEEP_IDLE

_KEEPALIVE_S = 1
_RECEIVED_BYTES = 65536
_OPEN_ENDED = "Transfer-Encoding: chunked\r\nConnection: close"
"""The headers of a request whose body is sent piece by piece. Without "Connection: close", Go's
server would read the whole request before it answers."""


class _Response:
    """Collects one response. The parser calls `on_body` and `on_message_complete` by name."""

    def __init__(self) -> None:
        self.pieces: list[bytes] = []
        self.on_body = self.pieces.append
        self.is_complete = False

    def on_message_complete(self) -> None:
        self.is_complete = True

    def take_lines(self) -> list[bytes]:
        """Remove the complete lines from the pieces, and return them."""
        *lines, rest = b"".join(self.pieces).split(b"\n")
        self.pieces[:] = [rest]
        return lines


class HttpConnection:
    """Sends one POST at a time, and never reconnects. Raises: OSError when it cannot connect."""

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        self.socket = socket.create_connection((address, port), timeout_s)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        self._is_ready = True
        self.headers = ""
        """Further lines for the head of each request."""

    def encrypt(self) -> None:
        """Begin TLS, without verifying the server's certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        self.socket = context.wrap_socket(self.socket)

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        """Send a request; return the status and the body of its response.

        Raises: OSError or HTTPException when the connection breaks or the response is incomplete.
        """
        parser, response = self._send(path, body)
        while not response.is_complete:
            self._receive(parser)
        self._is_ready = True
        return parser.get_status_code(), b"".join(response.pieces)

    def lines(self, path: str, body: bytes) -> Iterator[bytes]:
        """Send the connection's last request, and yield the response's lines as they arrive."""
        return self._lines(*self._send(path, body))

    def _lines(self, parser: HttpResponseParser, response: _Response) -> Iterator[bytes]:
        while not response.is_complete:
            self._receive(parser)
            yield from response.take_lines()
        # What is left is a last line without a newline, or nothing.
        yield from filter(None, response.pieces)

    def converse(self, path: str) -> Iterator[list[bytes] | None]:
        """Begin the connection's last request, whose body `say` sends while the response arrives.

        The iterator yields one item for each read from the socket: the list of the lines that this
        read has completed, or None if the read timed out.
        """
        # A reader sends nothing, so only keepalive tells it that the server's machine is gone.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (TCP_KEEP_IDLE, socket.TCP_KEEPINTVL):
            self.socket.setsockopt(socket.IPPROTO_TCP, option, _KEEPALIVE_S)
        return self._batches(*self._send(path, None))

    def say(self, text: bytes) -> None:
        """Send one more chunk of the request that `converse` began."""
        self.socket.sendall(b"%x\r\n%b\r\n" % (len(text), text))

    def _batches(
        self, parser: HttpResponseParser, response: _Response
    ) -> Iterator[list[bytes] | None]:
        while not response.is_complete:
            try:
                self._receive(parser)
            except TimeoutError:
                yield None
            else:
                yield response.take_lines()
        raise RemoteDisconnected("the response has ended")

    def _send(self, path: str, body: bytes | None) -> tuple[HttpResponseParser, _Response]:
        """Send a request. If `body` is None, send only the headers, and leave the body to `say`."""
        if not self._is_ready:  # a late response would be taken for that of this request
            raise CannotSendRequest("the response to the last request was not read")
        self._is_ready = False
        framing = _OPEN_ENDED if body is None else f"Content-Length: {len(body)}"
        head = f"POST {path} HTTP/1.1\r\nHost: {self._host}\r\n{self.headers}{framing}\r\n\r\n"
        self.socket.sendall(head.encode() + (body or b""))
        response = _Response()
        return HttpResponseParser(response), response

    def _receive(self, parser: HttpResponseParser) -> None:
        received = self.socket.recv(_RECEIVED_BYTES)
        if not received:
            raise RemoteDisconnected("the server closed the connection")
        try:
            parser.feed_data(received)
        except HttpParserError as error:
            raise HTTPException(f"the response is not HTTP: {error}") from error
