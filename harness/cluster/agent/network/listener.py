"""The TCP sockets of this node, and the processes that hold them."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from .. import processes
from ..paths import read_text
from .loopback import stays_on_node

OWN_NETWORK = Path("/proc/net")
# The state TCP_LISTEN, as /proc/net/tcp prints it.
_LISTENING = "0A"
# The wildcard addresses: a socket that is bound to one listens on all addresses of the node.
ANY = ("0.0.0.0", "::")


class Endpoint(NamedTuple):
    """One end of a connection."""

    address: str
    port: int

    @property
    def is_loopback(self) -> bool:
        return stays_on_node(self.address)


class Socket(NamedTuple):
    """A socket; its inode is "0" until a process has accepted it."""

    local: Endpoint
    remote: Endpoint
    inode: str


def listening(port: int | None, network: Path = OWN_NETWORK) -> list[Socket]:
    """Return the sockets that listen on a port, or on any.

    network: the folder /proc/PID/net of a process in a network namespace.
    """
    sockets = (_socket(row) for row in _rows(network) if row[3] == _LISTENING)
    return [item for item in sockets if port in (None, item.local.port)]


def listening_at(endpoint: Endpoint, network: Path = OWN_NETWORK) -> list[Socket]:
    """Return the sockets that get the connections to an address and port."""
    sockets = listening(endpoint.port, network)
    return [item for item in sockets if item.local.address in (endpoint.address, *ANY)]


def connections() -> list[Socket]:
    """Return the sockets that do not listen."""
    return [_socket(row) for row in _rows(OWN_NETWORK) if row[3] != _LISTENING]


def holders(sockets: Iterable[Socket]) -> list[processes.Process]:
    """Return the processes that have any of these sockets open, the oldest first."""
    inodes = {item.inode for item in sockets}
    if not inodes:
        return []
    # `running` omits the init process, so add it.
    everyone = filter(None, (processes.look(1), *processes.running()))
    holding = [process for process in everyone if inodes & held_by([process.pid])]
    return sorted(holding, key=lambda process: process.start_ticks)


def roots(family: Collection[processes.Process]) -> list[processes.Process]:
    """Return the processes whose parent is not in `family`.

    For a server and the workers that it has forked, that is only the server.
    """
    pids = {process.pid for process in family}
    return [process for process in family if process.parent not in pids]


def held_by(pids: Iterable[int]) -> set[str]:
    """Return the inodes of the sockets that these processes have open."""
    inodes = set()
    for pid in pids:
        with contextlib.suppress(OSError), os.scandir(f"/proc/{pid}/fd") as descriptors:
            for descriptor in descriptors:
                with contextlib.suppress(OSError):
                    kind, _, inode = os.readlink(descriptor).partition(":")  # noqa: PTH115 - faster
                    if kind == "socket":
                        inodes.add(inode.strip("[]"))
    return inodes


def ports(pids: list[int]) -> list[int]:
    """Return the ports on which any of these processes listens."""
    inodes = held_by(pids)
    return sorted({item.local.port for item in listening(None) if item.inode in inodes})


def is_local(port: int) -> bool:
    """Return whether only programs of this node can connect to a port: by 127.0.0.1 or ::1."""
    sockets = listening(port)
    return bool(sockets) and all(item.local.is_loopback for item in sockets)


def has_backlog(port: int) -> bool:
    """Return whether connections to a port wait for their server to accept them."""
    rows = (row for row in _rows(OWN_NETWORK) if row[3] == _LISTENING)
    return any(int(row[4].partition(":")[2], 16) for row in rows if _socket(row).local.port == port)


def is_listening(tables: Path) -> bool:
    """Return whether a program listens on a TCP port that other hosts can reach.

    Loopback ports, such as that of Docker's name server in each container, do not count.

    tables: the folder /proc/PID/net of a process in the network.
    """
    return not all(item.local.is_loopback for item in listening(None, tables))


def _rows(network: Path) -> list[list[str]]:
    """Return the kernel's rows of TCP sockets.

    Column 1 is the local end, 2 the remote end, 3 the state, 4 the queues and 9 the inode.
    """
    tables = (read_text(network / table) for table in ("tcp", "tcp6"))
    return [line.split() for table in tables for line in table.splitlines()[1:]]


def _socket(row: list[str]) -> Socket:
    return Socket(_endpoint(row[1]), _endpoint(row[2]), row[9])


def _endpoint(text: str) -> Endpoint:
    """Parse the kernel's hexadecimal form, which has words of 32 bits in the machine's order."""
    digits, _, port = text.partition(":")
    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
    packed = b"".join(struct.pack("=I", word) for word in words)
    address = socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)
    return Endpoint(address.removeprefix("::ffff:"), int(port, 16))
