"""Keeps the hosts of an invalid run up, so that the user can inspect them.

The process that performed the run is the *holder*. It listens on a Unix socket, in a directory that
only this user can enter, and greets each caller with a `Held` message. The caller replies either
with a `Request` to open a shell (`splitbrain shell`), or with `_END` to have the hosts taken down
(`splitbrain cleanup`). The holder confirms `_END` once the hosts are gone.
"""

import contextlib
import hashlib
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import platformdirs

from splitbrain.cluster.shell import LocalSession, Request, Session, ShellAccess, serve
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import CLIENTS
from splitbrain.core.optional_members import with_defaults

if TYPE_CHECKING:
    from splitbrain.core.cluster import Cluster
    from splitbrain.runs.hosts.lingering import LingeringHosts

_END = b"end"
_POLL_S = 0.2
_SHELL_EXIT_LIMIT_S = 5.0


class Held(msgspec.Struct, frozen=True):
    """The holder's first message on each connection: its run, and that run's `--cluster`."""

    run: str
    cluster: str


def hold_hosts(
    hosts: LingeringHosts, held: Held, limit_s: float, ready: Callable[[], None]
) -> None:
    """Serve shells until time is up, `end_held_hosts` asks, or Ctrl-C; then take the hosts down.

    ready: called once the hosts can be entered.
    """
    path = _get_socket_path(Path(held.run))
    ended = threading.Event()
    handlers: dict[socket.socket, Future[None]] = {}
    end_requests: list[Connection] = []

    def answer(caller: socket.socket) -> None:
        """Greet a caller, and then either serve its shell or note its request to end."""
        connection = Connection(os.dup(caller.fileno()))
        connection.send_bytes(msgspec.msgpack.encode(held))
        if (message := connection.recv_bytes()) == _END:
            end_requests.append(connection)
            ended.set()
            return
        request = msgspec.msgpack.decode(message, type=Request)
        with connection, caller:
            serve(connection, partial(_open_session, hosts.cluster, request))

    with socket.socket(socket.AF_UNIX) as listener, contextlib.suppress(KeyboardInterrupt):
        with contextlib.chdir(path.parent):  # the path of a socket must be short
            listener.bind(path.name)
        path.chmod(0o600)  # whatever the folder and the umask allow: callers get a root shell
        listener.listen()
        listener.settimeout(_POLL_S)
        ready()
        deadline_s = time.monotonic() + limit_s
        while not ended.is_set() and time.monotonic() < deadline_s:
            with contextlib.suppress(TimeoutError):
                caller, _ = listener.accept()
                handlers[caller] = hosts.call_in_network(partial(answer, caller))

    path.unlink(missing_ok=True)
    _end_shells(handlers)

    problems: list[str] = []
    hosts.close(problems.append)
    confirmation = "; ".join([f"ended the held hosts of {held.run}", *problems])
    for connection in end_requests:
        with contextlib.suppress(OSError):
            connection.send_bytes(confirmation.encode())


def _end_shells(handlers: dict[socket.socket, Future[None]]) -> None:
    """End the shells that are still open, and give their threads a moment to finish."""
    for caller in handlers:
        with contextlib.suppress(OSError):
            caller.shutdown(socket.SHUT_RD)  # end of input makes `serve` end the shell
    wait(handlers.values(), _SHELL_EXIT_LIMIT_S)


def _open_session(cluster: Cluster, request: Request) -> AbstractContextManager[Session]:
    """Open a shell on a node, or on this machine if the request is for the clients."""
    if request.node not in cluster.topology.nodes:
        # The only valid name that is not a node is `CLIENTS`; `require_node` rejects all others.
        # The clients run on this machine, so their shell is a local one.
        require_node(request.node, cluster.topology.nodes)
        argv = request.on_terminal(request.argv)
        return contextlib.nullcontext(LocalSession(argv, request.folder, request.environment))

    # A host may offer a session of its own, or a local command that enters it. `with_defaults`
    # supplies None for the one that it lacks.
    host: ShellAccess = with_defaults(cluster.host(request.node), ShellAccess)
    if host.session is not None:
        # If the caller wants a terminal, `on_terminal` wraps the command in a Python script that
        # opens one. Here that script runs on the node, so it uses the "python3" of the node.
        return host.session(request.on_terminal(request.argv, "python3"))
    if host.entry_command is not None:
        entry = host.entry_command(request.argv, is_terminal=request.terminal is not None)
        return contextlib.nullcontext(LocalSession(request.on_terminal(entry)))

    message = f"the hosts of the cluster {cluster.name} cannot be entered"
    advice = "give them a method `entry_command` (`splitbrain manual extend/cluster`)"
    raise UsageError(message, advice=advice)


def require_node(node: str, nodes: tuple[str, ...]) -> None:
    """Check that a name is that of a node or of the clients. Raises: UsageError if not."""
    if node not in (*nodes, CLIENTS):
        raise UsageError(f"there is no node {node!r}; there are {', '.join(nodes)} and {CLIENTS}")


def connect_to_holders(run: Path | None = None) -> Iterator[tuple[Connection, Held]]:
    """Yield a connection to each process that holds hosts, newest first, or only for `run`."""
    paths = (
        sorted(_ensure_folder().glob("*"), reverse=True) if run is None else [_get_socket_path(run)]
    )
    for path in paths:
        with socket.socket(socket.AF_UNIX) as caller:
            try:
                with contextlib.chdir(path.parent):
                    caller.connect(path.name)
                connection = Connection(caller.detach())
                held = msgspec.msgpack.decode(connection.recv_bytes(), type=Held)
            except OSError, EOFError:  # the holder has ended, or was killed
                path.unlink(missing_ok=True)
                continue
        yield connection, held


def end_held_hosts(cluster: str | None, run: Path | None = None) -> Iterator[str]:
    """End all held hosts, or only those of a cluster or a run. Yield a line for each run."""
    for connection, held in connect_to_holders(run):
        with connection, contextlib.suppress(OSError, EOFError):
            if cluster is None or resolve_cluster_name(cluster) == held.cluster:
                connection.send_bytes(_END)
                yield connection.recv_bytes().decode()


def resolve_cluster_name(cluster: str) -> str:
    """Return a value of `--cluster` that means the same in every working directory."""
    return os.path.realpath(cluster) if os.path.isfile(cluster) else cluster  # noqa: PTH113


def _get_socket_path(run: Path) -> Path:
    """Return the path of a run's socket.

    Its name begins with the timestamp from the run's name, so that sockets sort by age.
    """
    return _ensure_folder() / f"{run.name[:20]}-{hashlib.sha256(os.fsencode(run)).hexdigest()[:16]}"


def _ensure_folder() -> Path:
    folder = platformdirs.user_state_path("splitbrain") / "held"
    with contextlib.suppress(OSError):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder
