"""The quorum store as a newcomer describes it: equal nodes, which read and write."""

import sys
from pathlib import Path

from splitbrain import DaemonSpec

sys.path.append(str(Path(__file__).parent))
import system as raft_store  # clients speak the same protocol to both stores

PROGRAM = Path(__file__).parents[2] / "build/blind/quorum-server"
PEER_PORT = 8001


class BlindQuorum:
    name = "blind-quorum"
    functions = frozenset({"read", "write"})
    facts = {"recovery_bound_s": 10.0}

    def __init__(self, mistake="correct"):
        self.mistake = mistake

    def install(self, host, topology):
        host.put(PROGRAM.read_bytes(), "/opt/blind/server", mode=0o755)

    def daemons(self, node, topology):
        nodes = ",".join(f"{topology.addresses[peer]}:{PEER_PORT}" for peer in topology.nodes)
        argv = (
            "/opt/blind/server",
            f"-self={topology.addresses[node]}:{PEER_PORT}",
            f"-nodes={nodes}",
            f"-listen=:{raft_store.PORT}",
            "-data=/var/lib/blind",
            f"-mistake={self.mistake}",
        )
        return [DaemonSpec(name="blind", argv=argv, ready_port=raft_store.PORT)]

    def client(self, vocabulary, topology):
        return lambda: raft_store.Client(topology.addresses)
