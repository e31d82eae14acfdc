"""A replacement for `http.client.HTTPConnection` that needs far less processor time.

The standard class parses headers as an e-mail, and sends a body in a packet of its own. That costs
more than the rest of an operation, and on embedded hosts it takes processor time from the tested
servers. This class sends headers and body together, and leaves the response to a parser in C.
"""

import re
import socket
from collections.abc import Mapping
from http import HTTPStatus
from http.client import (
    CannotSendRequest,
    HTTPException,
    IncompleteRead,
    InvalidURL,
    RemoteDisconnected,
    ResponseNotReady,
)

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

_RECEIVED_BYTES = 65536
_FIRST_FINAL_STATUS = int(HTTPStatus.OK)
_METHODS_WITH_BODY = ("PATCH", "POST", "PUT")
# Printable ASCII without spaces.
_WORD = re.compile(r"[!-~]+")


class Response:
    """A complete response."""

    def __init__(self, status: int, reason: str, headers: Mapping[bytes, bytes]) -> None:
        self.status = status
        self.reason = reason
        self.body = b""
        self._headers = headers

    def read(self) -> bytes:
        """Return the whole body."""
        return self.body

    def getheader(self, name: str, default: str | None = None) -> str | None:
        """Return the value of a header; of one that is repeated, only one value."""
        wanted = name.lower().encode("latin-1")
        for header, value in self._headers.items():
            if header.lower() == wanted:
                return value.decode("latin-1")
        return default


class ResponseReader:
    """Reads the responses of one socket. The parser calls the attributes named `on_...`."""

    def __init__(self) -> None:
        self.keeps_alive = False
        self.is_complete = False
        self._reason = bytearray()
        self._body = bytearray()
        self._headers: dict[bytes, bytes] = {}
        self._response: Response | None = None
        self.on_status = self._reason.extend
        self.on_body = self._body.extend
        self.on_header = self._headers.__setitem__
        self._parser = HttpResponseParser(self)
        self._parser.set_dangerous_leniencies(lenient_optional_cr_before_lf=True)

    def on_headers_complete(self) -> None:
        if self._response is not None:
            raise HTTPException("a second response to one request")
        status = self._parser.get_status_code()
        # Skip interim responses, such as 100 Continue.
        if status >= _FIRST_FINAL_STATUS:
            self._response = Response(status, self._reason.decode("latin-1"), self._headers.copy())
            self.keeps_alive = self._parser.should_keep_alive()
        self._reason.clear()
        self._headers.clear()

    def on_message_complete(self) -> None:
        self.is_complete = self._response is not None

    def read(self, source: socket.socket, method: str) -> Response:
        """Read the next response. After an error this reader is of no more use."""
        while not self.is_complete:
            if not self.receive(source):
                self._require_open_ended()
                break
            # A response to HEAD has no body, but the parser expects one. It would misread the next
            # response, so the connection is not used again.
            if method == "HEAD" and self._response is not None:
                self.keeps_alive = False
                break
        response = self._response
        self._response = None
        self.is_complete = False
        assert response is not None
        response.body = bytes(self._body)
        self._body.clear()
        return response

    def receive(self, source: socket.socket) -> bool:
        """Parse what one read from the socket returns; return False if the server has closed it."""
        received = source.recv(_RECEIVED_BYTES)
        if not received:
            return False
        try:
            self._parser.feed_data(received)
        except (HttpParserError, HttpParserUpgrade) as error:
            reason = error.__context__ or error
            raise HTTPException(f"the response is not HTTP: {reason}") from error
        return True

    def take_lines(self) -> list[bytes]:
        """Remove the complete lines from the body so far, and return them."""
        *lines, rest = bytes(self._body).split(b"\n")
        self._body[:] = rest
        return lines

    def _require_open_ended(self) -> None:
        """Raise if the server has closed the connection before the response was complete.

        Only a response that declares neither a length nor a transfer encoding may end this way.
        """
        response = self._response
        if response is None:
            raise RemoteDisconnected("the server closed the connection without a response")
        if response.getheader("Content-Length") or response.getheader("Transfer-Encoding"):
            raise IncompleteRead(bytes(self._body))


class HTTPConnection:
    """`request`, `getresponse`, `close`, `sock` and `timeout` of `http.client`, with its errors.

    It connects when a request needs that, and never sends a request twice. It has no TLS.
    """

    def __init__(self, host: str, port: int, timeout: float | None = None) -> None:
        self.timeout = timeout
        self.sock: socket.socket | None = None
        self._address = host, port
        self._host = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self._reader: ResponseReader | None = None
        self._unanswered_method: str | None = None

    def connect(self) -> None:
        """Open the socket, unless it is open."""
        if self.sock is None:
            self.sock = socket.create_connection(self._address, self.timeout)
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._reader = ResponseReader()

    def request(
        self,
        method: str,
        url: str,
        body: str | bytes | None = None,
        headers: Mapping[str, object] | None = None,
    ) -> None:
        """Send a request; a body that is text is sent as UTF-8."""
        if self._unanswered_method is not None:
            raise CannotSendRequest("the response to the last request was not read")
        data = body.encode() if isinstance(body, str) else body or b""
        head = self._head(method, url, len(data), headers or {})
        self.connect()
        assert self.sock is not None
        self._unanswered_method = method
        self.sock.sendall(head + data)

    def getresponse(self) -> Response:
        """Wait for the whole response: its `status`, `reason`, `read()` and `getheader(name)`."""
        if self.sock is None or self._reader is None or self._unanswered_method is None:
            raise ResponseNotReady("no request was sent")
        try:
            response = self._reader.read(self.sock, self._unanswered_method)
        except BaseException:
            self.close()  # a late response would be taken for that of the next request
            raise
        self._unanswered_method = None
        if not self._reader.keeps_alive:
            self.close()
        return response

    def close(self) -> None:
        """Close the socket; the next request opens another."""
        if self.sock is not None:
            self.sock.close()
        self.sock = self._unanswered_method = None

    def _head(self, method: str, url: str, length: int, headers: Mapping[str, object]) -> bytes:
        if not _WORD.fullmatch(method + url):
            raise InvalidURL(f"{url!r} has characters that need urllib.parse.quote")
        # Keyed by the name in lower case, so that the caller's headers replace the defaults.
        lines = {"host": f"Host: {self._host}\r\n"}
        if (length or method in _METHODS_WITH_BODY) and "Transfer-Encoding" not in headers:
            lines["content-length"] = f"Content-Length: {length}\r\n"
        for name, value in headers.items():
            text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
            if not _WORD.fullmatch(name) or "\r" in text or "\n" in text:
                raise ValueError(f"the header {name!r} has an invalid name or a line break")
            lines[name.lower()] = f"{name}: {text}\r\n"
        return f"{method} {url} HTTP/1.1\r\n{''.join(lines.values())}\r\n".encode("latin-1")
