"""Members of a ZooKeeper ensemble, and their dynamic reconfiguration."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.retry import KazooRetry

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.zookeeper.client import PORT

FOLLOW = 2888
ELECT = 3888
ANSWER_LIMIT_S = 5.0
REQUEST_ERRORS = (KazooException, KazooTimeoutError)
_SERVER = re.compile(r"^server\.(\d+)=", re.MULTILINE)


def server_line(node: str, topology: Topology) -> str:
    """Return the configuration line of a server."""
    number = topology.nodes.index(node) + 1
    address = topology.addresses[node]
    return f"server.{number}={address}:{FOLLOW}:{ELECT}:participant;{address}:{PORT}"


def members_of(topology: Topology) -> tuple[str, ...]:
    """Return the voting servers; empty when no server answers."""
    try:
        with _connected(topology) as zookeeper:
            zookeeper.sync("/")
            data, _ = zookeeper.get("/zookeeper/config")
    except REQUEST_ERRORS:
        return ()
    numbers = {int(number) for number in _SERVER.findall(data.decode())}
    return tuple(node for number, node in enumerate(topology.nodes, 1) if number in numbers)


def change(topology: Topology, action: str, node: str) -> str | None:
    """Add or remove a server; return why it was refused, or None."""
    if action == "transfer":
        return "ZooKeeper cannot transfer leadership"
    joining = server_line(node, topology) if action == "add" else None
    leaving = str(topology.nodes.index(node) + 1) if action == "remove" else None
    try:
        with _connected(topology) as zookeeper:
            zookeeper.reconfig(joining=joining, leaving=leaving, new_members=None)
    except REQUEST_ERRORS as error:
        return f"{type(error).__name__} {error}".strip()
    return None


@contextmanager
def _connected(topology: Topology) -> Iterator[KazooClient]:
    """Connect to any server that is serving requests."""
    zookeeper = KazooClient(
        hosts=",".join(f"{address}:{PORT}" for address in topology.addresses.values()),
        timeout=ANSWER_LIMIT_S,
        command_retry=KazooRetry(max_tries=0),
    )
    zookeeper.start(timeout=ANSWER_LIMIT_S)
    try:
        yield zookeeper
    finally:
        zookeeper.stop()
        zookeeper.close()
