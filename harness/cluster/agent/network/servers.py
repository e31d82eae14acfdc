"""Finds the processes that answer the clients of a port, which are those that faults must hit.

The holder of a listening socket need not be one of them. A service manager keeps a copy of each
socket that it hands to a service, and killing it would end unrelated services. A helper holds the
published port of a container, and a relay only passes connections on: the server survives both.

So `examine` connects once, as a client would, and looks who accepts the connection and what it does
with it. From those results, `find` returns the current servers, however often they restart.

A *holder* is any process that has a socket open. A `record` is what the agent has saved about a
daemon, such as its port and address.

    the port is held by                 the record gets    `find` returns
    the server and its workers          nothing            the server
    a manager, and the server           "managers"         the server
    a helper for a container            "is_forwarded"     the server in the container
    a relay to an undeclared server     "obstacle"         nothing
"""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from .. import processes
from ..paths import read_text
from ..processes import Process
from ..tool import wait_until
from . import forwarded_ports, listener
from .listener import Endpoint, Socket

_MANAGERS = frozenset(
    {"systemd", "systemd-socket-", "init", "inetd", "xinetd", "supervisord", "circusd"}
)
"""The process names of service managers. The kernel cuts such names to 15 characters."""
# The process names of helpers that forward a port, for example into a container.
_FORWARDERS = frozenset(
    {"docker-proxy", "dockerd", "conmon", "rootlessport", "rootlesskit", "slirp4netns"}
    | {"pasta", "pasta.avx2", "kube-proxy", "kubectl", "ssh"}
)
_ACCEPT_LIMIT_S = 2.0
_RELAY_LIMIT_S = 0.3
_RELAY_ROUNDS = 3
"""How many test connections it takes to recognise a relay. A real server may happen to open an
outgoing connection during one of them, but a relay does so every time."""


def find(record: Mapping[str, Any]) -> list[Process]:
    """Return the servers of a daemon, without their workers.

    record: its "port" and "address", and the results of `examine` and `managers`.
    """
    if record.get("obstacle"):
        return []
    if record.get("is_forwarded"):
        return listener.roots(listener.holders(forwarded_ports.behind(_front(record))))
    manager_ids = [tuple(manager) for manager in record.get("managers", ())]
    holders = [
        item
        for item in listener.holders(_list_listening_sockets(record))
        if _id(item) not in manager_ids
    ]
    return listener.roots([item for item in holders if not _is_manager_or_forwarder(item)])


def is_open(record: Mapping[str, Any]) -> bool:
    """Return whether anything listens on a daemon's port, here or in a container."""
    return bool(listener.listening(record["port"]) or forwarded_ports.behind(_front(record)))


def examine(record: Mapping[str, Any], daemon_ports: Collection[int]) -> dict[str, Any]:
    """Probe a running daemon; return fields for its record that stay valid after a reboot.

    "is_forwarded" is set if the port leads into a container, "address" if the port is bound at
    another address than the recorded one, and "obstacle" says why the servers cannot be found.

    daemon_ports: those of all daemons of this node; one of them may be a proxy for another.
    """
    if forwarded_ports.behind(_front(record)):
        return {"is_forwarded": True}
    details: dict[str, Any] = {}

    # Behind NAT, clients use an address that the node does not have. Then take one at which the
    # port is bound, if possible not loopback.
    bound = [item.local for item in listener.listening(record["port"])]
    if bound and not _list_listening_sockets(record):
        details["address"] = min(bound, key=lambda endpoint: endpoint.is_loopback).address

    if obstacle := _find_obstacle({**record, **details}, daemon_ports):
        details["obstacle"] = obstacle
    return details


def _find_obstacle(record: Mapping[str, Any], daemon_ports: Collection[int]) -> str | None:
    """Return why the holders of a daemon's port are not its real servers; None if they are."""
    known_managers = managers(record)
    holders = listener.holders(_list_listening_sockets(record))
    servers = find({**record, **known_managers})
    if holders and not servers:
        return f"{_name(holders[0])} holds its port {record['port']} for another program"
    if servers and (target := _relay_target(record, servers, daemon_ports)):
        return (
            f"{_name(servers[0])} only passes connections from port {record['port']} on to "
            f"{target.address}:{target.port}; add that server as a daemon"
        )
    return None


def managers(record: Mapping[str, Any]) -> dict[str, Any]:
    """Return the "managers" for `find`: the holders of a port that have handed it to its server."""
    # Connecting also wakes a service that starts on demand.
    with _open_test_connection(record) as acceptor:
        holders = listener.holders(_list_listening_sockets(record))
        possible_servers = [acceptor] if acceptor else holders
        manager_ids = [
            _id(holder)
            for holder in holders
            if any(_hands_over(holder, server) for server in possible_servers)
        ]
        return {"managers": manager_ids}


def stranger(front: Endpoint, own: Collection[int]) -> str | None:
    """Describe a process that serves a port and is none of `own`; None if there is none."""
    sockets = listener.listening_at(front) or forwarded_ports.behind(front)
    held = listener.held_by(own) if sockets else set()
    for process in listener.holders(item for item in sockets if item.inode not in held):
        if process.pid not in own:
            return f"process {process.pid} ({_name(process)}) serves its port {front.port}"
    return None


def _front(record: Mapping[str, Any]) -> Endpoint:
    """Return the address and port to which a daemon's clients connect."""
    return Endpoint(record.get("address", "127.0.0.1"), record["port"])


def _list_listening_sockets(record: Mapping[str, Any]) -> Sequence[Socket]:
    """Return the sockets at a daemon's address and port; `listener.listening` ignores addresses."""
    return listener.listening_at(_front(record))


@contextlib.contextmanager
def _open_test_connection(record: Mapping[str, Any]) -> Iterator[Process | None]:
    """Connect to a port; yield the process that has accepted the connection, if one does soon."""
    with contextlib.ExitStack() as stack:
        acceptors: list[Process] = []
        with contextlib.suppress(OSError, IndexError):  # the IndexError means that nothing listens
            bound = _list_listening_sockets(record)[0].local
            address = "localhost" if bound.address in listener.ANY else bound.address
            client = socket.create_connection((address, bound.port), _ACCEPT_LIMIT_S)
            client_end = Endpoint(*stack.enter_context(client).getsockname()[:2])

            def is_accepted() -> bool:
                ends = (item for item in listener.connections() if item.remote == client_end)
                acceptors[:] = listener.holders(ends)
                return bool(acceptors)

            wait_until(is_accepted, _ACCEPT_LIMIT_S, 0.05)

        # Take the youngest holder: a server may fork a worker for the connection.
        yield acceptors[-1] if acceptors else None


def _hands_over(holder: Process, server: Process) -> bool:
    """Return whether a holder has started a server as a service, not as one of its own workers."""
    if holder.pid not in _ancestors(server):
        return False

    # The auxiliary vector (auxv) contains memory addresses that change with each exec. So equal
    # vectors mean that the server is a plain fork of the holder, and thus one of its workers.
    if read_text(f"/proc/{holder.pid}/auxv") == read_text(f"/proc/{server.pid}/auxv"):
        return False  # forked without exec
    # A holder that runs its own program again, in the same session, has also started a worker.
    return holder.session != server.session or _program(holder) != _program(server)


def _program(process: Process) -> tuple[str, bool]:
    """Return the executable of a process, and whether it got sockets by systemd's protocol."""
    environment = "\0" + read_text(f"/proc/{process.pid}/environ")
    return os.path.realpath(f"/proc/{process.pid}/exe"), "\0LISTEN_FDS=" in environment


def _ancestors(process: Process) -> Iterator[int]:
    parent = processes.look(process.parent)
    while parent is not None:
        yield parent.pid
        parent = processes.look(parent.parent)


def _relay_target(
    record: Mapping[str, Any], servers: Sequence[Process], daemon_ports: Collection[int]
) -> Endpoint | None:
    """Return the server on this node to which a port's holders pass each connection on, if any.

    A relay opens a new connection to the same target for each of our test connections. A target
    does not count if it is a declared daemon, or belongs to the holders' own processes.
    """
    # This nameless daemon only serves to ask `of_daemon` for all processes of these servers.
    family = processes.Daemon("", servers=tuple(process.pid for process in servers))

    def list_outgoing() -> set[Socket]:
        held = listener.held_by(process.pid for process in processes.of_daemon(family))
        connections = (item for item in listener.connections() if item.inode in held)
        return {item for item in connections if item.local.port != record["port"]}

    def connect_and_list_new_targets() -> set[Endpoint]:
        before = list_outgoing()
        with _open_test_connection(record):
            wait_until(lambda: bool(list_outgoing() - before), _RELAY_LIMIT_S, 0.1)
            return {item.remote for item in list_outgoing() - before}

    targets = connect_and_list_new_targets()
    for _ in range(_RELAY_ROUNDS - 1):
        if not targets:
            break
        targets &= connect_and_list_new_targets()

    family_pids = {process.pid for process in processes.of_daemon(family)}
    for target in sorted(targets):
        behind = listener.holders(forwarded_ports.listening_anywhere(target))
        if target.port not in daemon_ports and any(item.pid not in family_pids for item in behind):
            return target
    return None


def _is_manager_or_forwarder(process: Process) -> bool:
    return process.pid == 1 or _name(process) in _MANAGERS | _FORWARDERS


def _name(process: Process) -> str:
    return read_text(Path(f"/proc/{process.pid}/comm")).strip()


def _id(process: Process) -> processes.ProcessId:
    return processes.ProcessId(process.pid, process.start_ticks)
