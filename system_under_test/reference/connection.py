"""A client's connection to a reference node: JSON frames, one request at a time."""

import contextlib
import socket
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import cast

from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.node.wire import FrameDecoder, encode_frame
from splitbrain.util.linux import TCP_KEEP_IDLE

Body = Mapping[str, Value]

# Probe after 1 s of silence and then once a second, and give up after 3 unanswered probes.
_KEEPALIVE = ((TCP_KEEP_IDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 3))


@dataclass(slots=True)
class Connection:
    """A client's connection to a node."""

    socket: socket.socket
    number: int = 0
    """The id of the latest request. Answers carry the id of their request."""
    decoder: FrameDecoder = field(default_factory=FrameDecoder)
    frames: deque[Body] = field(default_factory=deque)
    """Frames that were received, but not read yet."""

    @classmethod
    def to(cls, address: str, port: int, deadline_s: float) -> Connection:
        """Connect. Raises: OSError, also on a timeout."""
        tcp_socket = socket.create_connection(
            (address, port), timeout=_require_time_left(deadline_s)
        )
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = cls(tcp_socket)
        try:
            tcp_socket.sendall(encode_frame({"hello": "client"}))
        except OSError:
            connection.close()
            raise
        return connection

    def ask(self, request: Body, deadline_s: float) -> Body:
        """Send a request and wait for its answer.

        Raises: OSError (also on a timeout), ValueError for an invalid answer.
        """
        self.send(request, deadline_s)
        return self._receive_answer(self.number, deadline_s)

    def send(self, request: Body, deadline_s: float) -> None:
        """Send a request without waiting for an answer. Raises: OSError, also on a timeout."""
        self.number += 1
        self.socket.settimeout(_require_time_left(deadline_s))
        self.socket.sendall(encode_frame({"id": self.number, **request}))

    def listen(self, request: Body, deadline_s: float, on_push: Callable[[Body], None]) -> Body:
        """Send a request that stays open; pass on what is pushed, and return the final answer.

        deadline_s: for sending it; answers have no time limit. TCP keepalive detects a host that is
            gone within seconds, but if the host is up and its daemon hangs, this waits forever.
        Raises: see `ask`.
        """
        for option, value in _KEEPALIVE:
            self.socket.setsockopt(socket.IPPROTO_TCP, option, value)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self.send(request, deadline_s)

        request_id = self.number
        while True:
            body = self._receive_answer(request_id, None)
            pushed = body.get("push")
            if not isinstance(pushed, dict):
                return body
            on_push(pushed)

    def shut_down(self) -> None:
        """Shut the socket down, which wakes a thread that reads from it."""
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.socket.close()

    def _receive_answer(self, request_id: int, deadline_s: float | None) -> Body:
        """Return the next frame that belongs to a request, skipping others."""
        while True:
            while not self.frames:
                self.socket.settimeout(
                    None if deadline_s is None else _require_time_left(deadline_s)
                )
                data = self.socket.recv(65536)
                if not data:
                    raise ConnectionError("the connection was closed")
                self.frames.extend(cast("Iterator[Body]", self.decoder.feed(data)))
            answer = self.frames.popleft()
            if answer.get("id") == request_id:
                return answer


def _require_time_left(deadline_s: float) -> float:
    """Return the seconds until a deadline. Raises: TimeoutError if it has passed."""
    remaining_s = deadline_s - time.monotonic()
    if remaining_s <= 0:
        raise TimeoutError("timed out")
    return remaining_s


def describe_error(error: Exception) -> str:
    """Return the message of an error, in one line."""
    text = getattr(error, "strerror", None) or str(error) or type(error).__name__
    return str(text).splitlines()[0]
