"""The primary-backup store as a newcomer describes it: two roles, and no `primaries`."""

import sys
from pathlib import Path

from splitbrain import DaemonSpec, Role

sys.path.append(str(Path(__file__).parent))
import system as raft_store  # clients speak the same protocol to both stores

PROGRAM = Path(__file__).parents[2] / "build/blind/roles-server"
PEER_PORT = 8001


class BlindRoles:
    name = "blind-roles"
    functions = frozenset({"read", "write", "cas"})
    facts = {"recovery_bound_s": 10.0}
    roles = {"coordinator": Role(1), "data": Role(3, clients=True, leader=True)}

    def __init__(self, mistake="correct"):
        self.mistake = mistake

    def install(self, host, topology):
        host.put(PROGRAM.read_bytes(), "/opt/blind/server", mode=0o755)

    def daemons(self, node, topology):
        (coordinator,) = topology.addresses_of("coordinator")
        nodes = ",".join(f"{address}:{PEER_PORT}" for address in topology.addresses_of("data"))
        argv = (
            "/opt/blind/server",
            f"-self={topology.addresses[node]}:{PEER_PORT}",
            f"-coordinator={coordinator}:{PEER_PORT}",
            f"-nodes={nodes}",
            f"-listen=:{raft_store.PORT}",
            "-data=/var/lib/blind",
            f"-mistake={self.mistake}",
        )
        return [DaemonSpec(name=topology.role_of(node), argv=argv, ready_port=PEER_PORT)]

    def client(self, vocabulary, topology):
        return lambda: raft_store.Client(topology.addresses)
