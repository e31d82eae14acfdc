"""etcd's maintenance, for the fault `admin`: https://etcd.io/docs/v3.5/op-guide/maintenance/."""

from contextlib import closing

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.etcd.client import Gateway, revision
from splitbrain.system_under_test.databases.shared.admin import LIMIT_S


def _gateway(topology: Topology, node: str) -> closing[Gateway]:
    return closing(Gateway(topology.addresses[node], LIMIT_S * topology.pace))


def defragment(topology: Topology, node: str) -> object:
    """Copy the node's database into a new file."""
    with _gateway(topology, node) as gateway:
        return gateway.post("/v3/maintenance/defragment", {})


def compact(topology: Topology, node: str) -> object:
    """Drop all revisions before the newest one that the node has."""
    with _gateway(topology, node) as gateway:
        newest = revision(gateway.post("/v3/maintenance/status", {}))
        return gateway.post("/v3/kv/compaction", {"revision": newest, "physical": True})


def snapshot(topology: Topology, node: str) -> object:
    """Fetch a backup, and discard it."""
    with _gateway(topology, node) as gateway:
        return f"{sum(map(len, gateway.stream('/v3/maintenance/snapshot', {})))} bytes"


COMMANDS = {"defragment": defragment, "compact": compact, "snapshot": snapshot}
