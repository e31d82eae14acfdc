"""Copies bytes between two TCP sockets, so that their peers seem to be connected directly.

Each direction ends by itself, so a peer that has finished sending still gets its answer. If either
connection breaks, the other is reset: an orderly end would pass a cut reply off as a whole one.
"""

import select
import socket
import struct
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass

_CHUNK_BYTES = 1 << 18


@dataclass(slots=True)
class _Direction:
    source: socket.socket
    target: socket.socket
    unsent: bytes = b""
    is_over: bool = False
    is_broken: bool = False

    @property
    def awaited_event(self) -> tuple[int, int]:
        """The descriptor and the event of `poll` after which it can go on."""
        if self.unsent:
            return self.target.fileno(), select.POLLOUT
        return self.source.fileno(), select.POLLIN

    def advance(self) -> None:
        """Copy what can be copied without waiting. Raises: OSError if the source is broken."""
        if not self.unsent:
            try:
                self.unsent = self.source.recv(_CHUNK_BYTES)
            except BlockingIOError:
                return
        try:
            if self.unsent:
                self.unsent = self.unsent[self.target.send(self.unsent) :]
            else:
                self.is_over = True
                self.target.shutdown(socket.SHUT_WR)
        except BlockingIOError:
            pass
        except OSError:
            # The other direction still delivers the target's last words, such as an error message.
            self.is_over = self.is_broken = True


def pump(driver: socket.socket, node: socket.socket, stop: socket.socket) -> bool:
    """Copy until both directions are over, or `stop` is readable; return whether all went well.

    node: may still be connecting.
    """
    directions = (_Direction(driver, node), _Direction(node, driver))
    try:
        for end in (driver, node):
            end.setblocking(False)
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not _wait([(node.fileno(), select.POLLOUT)], stop):
            return False
        if node.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            return False

        while active := [direction for direction in directions if not direction.is_over]:
            if not _wait([direction.awaited_event for direction in active], stop):
                return False
            for direction in active:
                direction.advance()
    except OSError:
        return False
    return not any(direction.is_broken for direction in directions)


def reset_at_close(connection: socket.socket) -> None:
    """Make `close` send a reset."""
    with suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def _wait(events: list[tuple[int, int]], stop: socket.socket) -> bool:
    """Wait for one of some events; return False if `stop` is readable."""
    masks = defaultdict(int, {stop.fileno(): select.POLLIN})
    for descriptor, event in events:
        masks[descriptor] |= event
    poll = select.poll()
    for descriptor, mask in masks.items():
        poll.register(descriptor, mask)
    return stop.fileno() not in dict(poll.poll())
