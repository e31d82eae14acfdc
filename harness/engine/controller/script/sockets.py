"""Hands a test sockets that reach the nodes, for the test's own drivers.

The problem: the nodes may be in a private network, which the test's process cannot enter.

The method: a socket stays in the network in which it was created, whichever process uses it. So the
run creates it, and passes its descriptor over a Unix socket in the test's folder. That needs no
privilege, and no data passes through the run.

Each request has a connection of its own: the test sends a `Request` as JSON and ends its side. The
run answers `Borrow` with a descriptor, and `AskPorts` with `Ports`.
"""

import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.core.system import DaemonSpec
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.script.borrowing import SOCKETS
from splitbrain.util.linux import parse_tcp_table

_LIST_LISTENERS = ("grep", "-hs", " 0A ", "/proc/net/tcp", "/proc/net/tcp6")
"""0A is the state of a socket that listens."""
_LIST_WAIT_S = 1.0
_LIST_LIMIT_S = 30.0
"""The command gets longer than a test waits for it, since a timeout ends the SSH connection."""
_PROBE_LIMIT_S = 0.1
_MACHINE_PORTS = frozenset({22, 111, 5355})
"""SSH, rpcbind and LLMNR belong to a node's operating system, and often to the test's as well."""


class Borrow(msgspec.Struct, frozen=True, tag=True):
    """Asks for a new socket, with the arguments of `socket.socket`."""

    family: int
    kind: int


class AskPorts(msgspec.Struct, frozen=True, tag=True):
    """Asks for the state of a node's ports: those that it declares or listens on, and `further`."""

    node: str
    further: frozenset[int]


Request = Borrow | AskPorts


class Ports(msgspec.Struct, frozen=True):
    """The TCP ports of a node."""

    open: frozenset[int] = frozenset()
    """Those that listen, or do not answer at all."""
    refusing: frozenset[int] = frozenset()


def read_to_end(connection: socket.socket) -> bytes:
    """Return all that the other side sends."""
    return b"".join(iter(partial(connection.recv, 1 << 16), b""))


@dataclass(frozen=True, slots=True)
class SocketLender:
    """The run's side. get_specs: returns the daemons of each node."""

    folder: Path
    cluster: Cluster
    get_specs: Callable[[], Mapping[str, Sequence[DaemonSpec]]]
    _listings: dict[str, Future[set[int]]] = field(default_factory=dict)
    """By node, the latest command that lists its ports."""

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Answer requests while the context is open. Enter it in the network of the clients."""
        path = self.folder / SOCKETS
        with socket.socket(socket.AF_UNIX) as listener:
            # The folder is gone if the test is, which the player notices by itself.
            with suppress(FileNotFoundError):
                path.unlink(missing_ok=True)  # that of an earlier run
                listener.bind(str(path))
                path.chmod(0o666)  # the run may be another user's; the folder keeps others out
                listener.listen(socket.SOMAXCONN)
                in_background(partial(self._accept, listener), "sockets for a test")
            try:
                yield
            finally:
                with suppress(OSError):
                    listener.shutdown(socket.SHUT_RDWR)  # wakes the thread

    def _accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                in_background(partial(self._answer, listener.accept()[0]), "socket for a test")

    def _answer(self, test: socket.socket) -> None:
        """Answer one request. After an error the test gets nothing, and stops its driver."""
        with test, suppress(OSError):
            match msgspec.json.decode(read_to_end(test), type=Request):
                case Borrow(family, kind) if kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                    with socket.socket(family, kind) as lent:
                        socket.send_fds(test, [b"."], [lent.fileno()])
                case AskPorts(node, further):
                    test.sendall(msgspec.json.encode(self._examine_ports(node, further)))

    def _examine_ports(self, node: str, further: frozenset[int]) -> Ports:
        specs = self.get_specs().get(node, ())
        declared = {port for spec in specs for port in (*spec.ports, spec.ready_port) if port}
        wanted = declared | further
        listening = self._await_listing(node) - (_MACHINE_PORTS - wanted)
        # A port that is not listed may still be forwarded, or the list may be unavailable. Only
        # these are probed, so that servers do not see connections that no test has made.
        refusing = frozenset(port for port in wanted - listening if self._refuses(node, port))
        return Ports(frozenset(listening | wanted) - refusing, refusing)

    def _await_listing(self, node: str) -> set[int]:
        """Return the ports on which a node listens; none if it is slow to tell."""
        if node in self._listings and not self._listings[node].done():
            return set()
        listing = in_background(partial(self._list_listening_ports, node), "ports of a node")
        self._listings[node] = listing
        try:
            return listing.result(_LIST_WAIT_S * self.cluster.topology.pace)
        except TimeoutError:
            return set()

    def _list_listening_ports(self, node: str) -> set[int]:
        limit_s = _LIST_LIMIT_S * self.cluster.topology.pace
        try:
            listed = self.cluster.host(node).run(_LIST_LISTENERS, timeout_s=limit_s, check=False)
        except HarnessError:  # the node is down
            return set()
        sockets = parse_tcp_table(listed.stdout.decode(errors="replace"))
        own = self.cluster.topology.addresses[node]  # which may be a loopback address
        return {it.port for it in sockets if it.is_exposed or it.host == own}

    def _refuses(self, node: str, port: int) -> bool:
        with socket.socket() as probe:
            probe.settimeout(_PROBE_LIMIT_S)
            try:
                probe.connect((self.cluster.topology.addresses[node], port))
            except OSError as error:
                return isinstance(error, ConnectionRefusedError)
        return False
