"""What a server of ZooKeeper holds once it has caught up with its leader."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from kazoo.client import KazooClient

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica, build_hashed_replica
from splitbrain.system_under_test.databases.shared.long_values import shorten_value
from splitbrain.system_under_test.databases.zookeeper.client import PORT

LIMIT_S = 5.0
ZNODES_AT_ONCE = 64


def read_replica(topology: Topology, node: str) -> Replica:
    """Return the znodes below the root, with their data, owners and the names of their children.

    Replicas at the same position must be equal. The id of the last transaction (the *zxid*) cannot
    be the position, since opening a session advances it, as this function does. So the position is
    the leader's epoch, which is the upper 32 bits of the zxid.
    """
    limit_s = LIMIT_S * topology.pace
    zookeeper: Any = KazooClient(hosts=f"{topology.addresses[node]}:{PORT}")
    zookeeper.start(timeout=limit_s)
    try:
        zookeeper.sync_async("/").get(timeout=limit_s)
        # The znode "zookeeper" holds the server's own metadata.
        names = {*zookeeper.get_children_async("/").get(timeout=limit_s)} - {"zookeeper"}
        znodes: dict[str, str] = {}
        pending_children = {}
        for path, pending_answer in _request_in_batches(zookeeper.get_async, [*names]):
            data, stat = pending_answer.get(timeout=limit_s)
            owner = f", ephemeral of {stat.ephemeralOwner:#x}" if stat.ephemeralOwner else ""
            znodes[path] = f"{data and shorten_value(data)!r} (zxid {stat.mzxid:#x}{owner})"
            if stat.numChildren:
                pending_children[path] = zookeeper.get_children_async(path)
        for path, children in pending_children.items():
            znodes |= {f"{path}/{child}": "present" for child in children.get(timeout=limit_s)}
        epoch = f"epoch {zookeeper.last_zxid >> 32}"
    finally:
        zookeeper.stop()
        zookeeper.close()
    return build_hashed_replica(znodes, epoch)


def _request_in_batches(
    get: Callable[[str], Any], names: Sequence[str]
) -> Iterator[tuple[str, Any]]:
    """Yield paths with their pending answers. Few are asked at once, since each holds its data."""
    for start in range(0, len(names), ZNODES_AT_ONCE):
        batch = names[start : start + ZNODES_AT_ONCE]
        yield from [(f"/{name}", get(name)) for name in batch]
