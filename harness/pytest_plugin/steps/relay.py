"""Lets drivers in C and other programs reach nodes in a private network, at loopback addresses.

The problem: nothing within Python can redirect such a driver. It wants a host, and chooses the port
itself.

The method: at a node's loopback address, the relay listens on the ports on which the node listens,
so a dead server refuses connections. A forwarded port of localhost follows its node's port in the
same way. A process of its own accepts the connections and copies their bytes
(`controller/script/relay_process.py`).

No kernel reports that a port has opened, and only root can listen on all ports at once. So
`refresh` must be called whenever the node's ports may have changed.

A program of this machine that listens on all addresses also gets the connections to 127.x.y.z. The
relay cannot bind such a port, and that is how it finds out. That is an error only for an address
that the test has asked for: a Python socket reaches the node all the same.
"""

import errno
import json
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Collection, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.script import relay_process
from splitbrain.engine.controller.script.borrowing import asking_run
from splitbrain.engine.controller.script.sockets import AskPorts, Ports, read_to_end
from splitbrain.pytest_plugin.steps.socket_hooks import LOCALHOST
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.linux import list_tcp_sockets

_REST_FACTOR = 4
"""How many times as long as a poll has taken the nodes are then left alone."""
_ALTERNATIVES = "give a Python driver cluster.peer_address(node), or use pytest --cluster embedded"

Endpoint = tuple[str, int]


@dataclass(slots=True)
class _Node:
    name: str
    alias: str | None = None
    """Its loopback address, once a driver may know it."""
    is_promised: bool = False
    """Whether the test has got that address as one at which any driver reaches the node."""
    forwards: dict[int, int] = field(default_factory=dict)
    """By a port of localhost, the node's port to which it leads."""
    listeners: dict[int, dict[Endpoint, socket.socket]] = field(default_factory=dict)
    """By the node's port."""
    privileged_ports: set[int] = field(default_factory=set)
    """Those of the node's ports that are not relayed, since only root may listen on them."""
    lock: threading.RLock = field(default_factory=threading.RLock)
    """Held during a refresh, so that an older answer cannot undo a newer one."""

    def list_endpoints(self, port: int) -> list[Endpoint]:
        """Return the local endpoints that lead to one of its ports."""
        forwarded = [(LOCALHOST, local) for local, to in self.forwards.items() if to == port]
        return forwarded if self.alias is None else [(self.alias, port), *forwarded]


class Relay:
    """The listeners of one cluster. folder: the one that the test shares with its run."""

    def __init__(self, folder: Path, peer_addresses: Mapping[str, str]) -> None:
        self.problems: dict[str, None] = {}
        """In order, why ports could not be relayed after the test had got their address."""
        self.served: set[Endpoint] = set()
        """Where it has ever listened."""
        self._folder = folder
        self._peer_addresses = peer_addresses
        self._nodes = {name: _Node(name) for name in peer_addresses}
        self._is_closed = False
        self._next_poll_s = 0.0
        self._lock = threading.Lock()
        self._to_process: socket.socket | None = None
        self._cleanup = ExitStack()

    def open(self, name: str, alias: str) -> list[str]:
        """Listen at a node's loopback address; return guards. Raises: UsageError."""
        node = self._nodes[name]
        self._start_process()
        with node.lock:
            earlier, node.alias = node.alias, alias
            for problem in self._refresh_node(node).values():
                if earlier is None:
                    node.alias = None
                    self._close_listeners(node)
                raise UsageError(problem)
            node.is_promised = True
            return [
                f"drivers in C and other programs cannot reach port {port} of {name}, since only "
                f"root may listen on it here; use cluster.forward, {_ALTERNATIVES}"
                for port in sorted(node.privileged_ports)
            ]

    def open_peer_addresses(self) -> None:
        """Listen at the address of each node, as far as possible. They must be on loopback."""
        self._start_process()
        for node in self._nodes.values():
            node.alias = self._peer_addresses[node.name]
        self.refresh()

    def forward(self, name: str, port: int, local_port: int) -> None:
        """Listen on a port of localhost for a port of a node. Raises: UsageError."""
        node = self._nodes[name]
        # Drivers that are given "localhost" try IPv6 first.
        for family, host in ((socket.AF_INET, LOCALHOST), (socket.AF_INET6, "::1")):
            try:
                _bind((host, local_port), family).close()
            except OSError as error:
                if host == LOCALHOST or error.errno == errno.EADDRINUSE:
                    raise UsageError(_explain_failed_forward(local_port, error)) from None
        self._start_process()
        with node.lock:
            node.forwards[local_port] = port
            self._note_problems(node, self._refresh_node(node))

    def prepare_port(self, name: str, port: int) -> None:
        """Catch up with a port to which a driver is about to connect. Raises: OSError."""
        node = self._nodes[name]
        if problem := self._refresh_node(node, [port]).get((node.alias or "", port)):
            raise OSError(problem)
        if port in node.privileged_ports:
            raise OSError(f"only root can relay port {port}; {_ALTERNATIVES}")

    def refresh(self) -> None:
        """Follow the ports of the nodes that the test uses."""
        used = [node for node in self._nodes.values() if node.alias or node.forwards]
        tasks = [in_background(partial(self._refresh_node, node), "ports") for node in used]
        for node, task in zip(used, tasks, strict=True):
            self._note_problems(node, task.result())

    def poll(self) -> None:
        """Refresh, unless the nodes need a rest: the commands would keep a slow machine busy."""
        began_s = time.monotonic()
        if began_s >= self._next_poll_s:
            self.refresh()
            ended_s = time.monotonic()
            self._next_poll_s = ended_s + _REST_FACTOR * (ended_s - began_s)

    def close(self) -> None:
        """Refuse new connections, and reset the open ones."""
        self._is_closed = True
        for node in self._nodes.values():
            self._close_listeners(node)
        self._cleanup.close()

    def _note_problems(self, node: _Node, problems: Mapping[Endpoint, str]) -> None:
        for (host, _), problem in problems.items():
            if node.is_promised or host == LOCALHOST:
                self.problems[problem] = None

    def _refresh_node(self, node: _Node, further: Collection[int] = ()) -> dict[Endpoint, str]:
        """Listen where a node does. Return a line for each endpoint that cannot be relayed."""
        with node.lock:
            if self._is_closed:
                return {}
            wanted = frozenset({*node.listeners, *node.forwards.values(), *further})
            request = msgspec.json.encode(AskPorts(node.name, wanted))
            try:
                with asking_run(self._folder, request) as run:
                    ports = msgspec.json.decode(read_to_end(run), type=Ports)
            except OSError, msgspec.DecodeError:  # the run is over, so nothing is known
                ports = Ports(open=wanted)

            for port in ports.refusing:
                for listener in node.listeners.pop(port, {}).values():
                    _stop_listening(listener)

            problems = {}
            for port in sorted(ports.open | ports.refusing):
                for endpoint in node.list_endpoints(port):
                    try:
                        self._listen(node, port, endpoint, is_open=port in ports.open)
                    except OSError as error:
                        # Being denied a port does not tell whether another program has it.
                        if error.errno == errno.EACCES and not _is_taken(endpoint[1]):
                            node.privileged_ports.add(port)
                        else:
                            problems[endpoint] = _explain_failed_bind(node, endpoint, error)
            return problems

    def _listen(self, node: _Node, port: int, endpoint: Endpoint, *, is_open: bool) -> None:
        """Listen for an open port, or only make sure that nobody else does. Raises: OSError."""
        if endpoint in node.listeners.get(port, ()):
            return
        with ExitStack() as undo:
            listener = undo.enter_context(_bind(endpoint))
            if is_open:
                self.served.add(endpoint)
                listener.listen(socket.SOMAXCONN)
                target = relay_process.Target(node.name, self._peer_addresses[node.name], port)
                message = json.dumps(target).encode()
                assert self._to_process is not None
                socket.send_fds(self._to_process, [message], [listener.fileno()])
                node.listeners.setdefault(port, {})[endpoint] = listener
                undo.pop_all()

    def _start_process(self) -> None:
        """Start the relay's process, unless it runs. Hold no node's lock: hooks may refresh."""
        with self._lock:
            if self._to_process is not None:
                return
            ours, theirs = socket.socketpair()
            theirs.settimeout(None)  # whatever default the test has set
            code = (
                f"import sys; sys.path += {copy_import_path()!r}; "
                f"from {relay_process.__name__} import main; main({str(self._folder)!r})"
            )
            with theirs:
                # In a session of its own, it does not get the terminal's Ctrl-C.
                argv = (sys.executable, "-P", "-c", code)
                process = subprocess.Popen(argv, stdin=theirs.fileno(), start_new_session=True)
            self._cleanup.callback(process.wait)
            self._cleanup.callback(_stop_listening, ours)
            self._to_process = ours

    def _close_listeners(self, node: _Node) -> None:
        with node.lock:
            while node.listeners:
                for listener in node.listeners.popitem()[1].values():
                    _stop_listening(listener)


def _bind(endpoint: Endpoint, family: int = socket.AF_INET) -> socket.socket:
    with ExitStack() as undo:
        bound = undo.enter_context(socket.socket(family))
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.settimeout(None)  # whatever default the test has set
        bound.bind(endpoint)
        undo.pop_all()
    return bound


def _is_taken(port: int) -> bool:
    return any(it.port == port and it.is_wildcard for it in list_tcp_sockets())


def _stop_listening(listener: socket.socket) -> None:
    # Unlike `close`, this also holds for its copies in the relay's process and in forks.
    with listener, suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)


def _explain_failed_forward(local_port: int, error: OSError) -> str:
    return (
        f"cannot listen on the local port {local_port}: {error.strerror}; choose another with to="
    )


def _explain_failed_bind(node: _Node, endpoint: Endpoint, error: OSError) -> str:
    host, port = endpoint
    if host == LOCALHOST:
        return _explain_failed_forward(port, error)
    if error.errno in (errno.EADDRINUSE, errno.EACCES):
        reason = "a program of this machine listens on it at all addresses; stop that"
    else:
        reason = f"cannot listen on {host}: {error.strerror}; repair that"
    return f"port {port} of {node.name} is out of reach: {reason}, {_ALTERNATIVES}"
