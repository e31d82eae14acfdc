"""The connection between a test and its run, which is in another thread or another process.

It is a Unix socket with one JSON value on each line. A socket in the file system also reaches a run
that has entered a private network, or has executed itself again as root. And when pytest is killed,
the kernel closes it, which tells the run to heal its faults and stop.
"""

import selectors
import socket
from contextlib import suppress

import msgspec

_CHUNK_BYTES = 1 << 16


class Channel:
    """One end of the connection."""

    def __init__(self, connected: socket.socket) -> None:
        connected.settimeout(None)
        self._socket = connected
        self._unread = bytearray()

    def send(self, message: object) -> None:
        """Send a message. Raises: EOFError if the other end is gone."""
        try:
            self._socket.sendall(msgspec.json.encode(message) + b"\n")
        except OSError as error:
            raise EOFError from error

    def receive(self, timeout_s: float | None) -> bytes | None:
        """Return the next message, or None after a timeout.

        Raises: EOFError if the other end is gone.
        """
        chunk = bytes(self._unread)
        while b"\n" not in chunk:
            if not self._wait_for_data(timeout_s):
                return None
            chunk = self._read_chunk()
            self._unread += chunk

        message, _, self._unread = self._unread.partition(b"\n")
        return bytes(message)

    def is_abandoned(self) -> bool:
        """Return whether the other end is gone. Any thread may ask."""
        try:
            return not self._socket.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except BlockingIOError:
            return False
        except OSError:
            return True

    def hang_up(self) -> None:
        """End the connection for both sides, and so wake a thread that is in `receive`."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()

    def _wait_for_data(self, timeout_s: float | None) -> bool:
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            return bool(selector.select(timeout_s))

    def _read_chunk(self) -> bytes:
        try:
            chunk = self._socket.recv(_CHUNK_BYTES)
        except OSError as error:
            raise EOFError from error
        if not chunk:
            raise EOFError
        return chunk
