"""What etcd's gateway needs beyond `HTTPConnection`: TLS, and responses that are streams.

`post` can be repeated. `lines` and `converse` start a stream, which is the connection's last
request.
"""

import socket
import ssl
from collections.abc import Iterator
from http.client import CannotSendRequest, RemoteDisconnected
from typing import override

from splitbrain.system_under_test.client.http_connection import HTTPConnection, ResponseReader
from splitbrain.util.linux import TCP_KEEP_IDLE

_KEEPALIVE_S = 1
_OPEN_ENDED = {"Transfer-Encoding": "chunked", "Connection": "close"}
"""The headers of a request whose body is sent piece by piece. Without "Connection: close", Go's
server would read the whole request before it answers."""


class GatewayConnection(HTTPConnection):
    """Sends one POST at a time, and never reconnects. Raises: OSError when it cannot connect."""

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        super().__init__(address, port, timeout_s)
        super().connect()
        assert self.sock is not None
        self.socket = self.sock
        """Unlike `sock`, it stays when it is closed."""
        self.headers: dict[str, str] = {}
        """Further headers of each request."""

    @override
    def connect(self) -> None:
        if self.sock is None:
            raise CannotSendRequest("the connection has ended with an earlier request")

    def encrypt(self) -> None:
        """Begin TLS, without verifying the server's certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        self.sock = self.socket = context.wrap_socket(self.socket)

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        """Send a request; return the status and the body of its response.

        Raises: OSError or HTTPException when the connection breaks or the response is incomplete.
        """
        self.request("POST", path, body, self.headers)
        response = self.getresponse()
        return response.status, response.body

    def lines(self, path: str, body: bytes) -> Iterator[bytes]:
        """Send the connection's last request, and yield the response's lines as they arrive."""
        self.request("POST", path, body, self.headers)
        return self._lines(ResponseReader())

    def _lines(self, reader: ResponseReader) -> Iterator[bytes]:
        while not reader.is_complete:
            yield from self._receive_lines(reader)
        if last_line := reader.read(self.socket, "POST").body:  # it has no newline
            yield last_line

    def converse(self, path: str) -> Iterator[list[bytes] | None]:
        """Begin the connection's last request, whose body `say` sends while the response arrives.

        The iterator yields one item for each read from the socket: the list of the lines that this
        read has completed, or None if the read timed out.
        """
        # A reader sends nothing, so only keepalive tells it that the server's machine is gone.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (TCP_KEEP_IDLE, socket.TCP_KEEPINTVL):
            self.socket.setsockopt(socket.IPPROTO_TCP, option, _KEEPALIVE_S)
        self.request("POST", path, headers=self.headers | _OPEN_ENDED)
        return self._batches(ResponseReader())

    def say(self, text: bytes) -> None:
        """Send one more chunk of the request that `converse` began."""
        self.socket.sendall(b"%x\r\n%b\r\n" % (len(text), text))

    def _batches(self, reader: ResponseReader) -> Iterator[list[bytes] | None]:
        while not reader.is_complete:
            try:
                yield self._receive_lines(reader)
            except TimeoutError:
                yield None
        raise RemoteDisconnected("the response has ended")

    def _receive_lines(self, reader: ResponseReader) -> list[bytes]:
        if not reader.receive(self.socket):
            raise RemoteDisconnected("the server closed the connection")
        return reader.take_lines()
