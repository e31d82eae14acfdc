"""The two servers with races as a newcomer describes them: one node, and the switch."""

import sys
from pathlib import Path

from splitbrain import DaemonSpec

sys.path.append(str(Path(__file__).parent))
import system as raft_store  # clients speak the same protocol to all stores

BUILD = Path(__file__).parents[2] / "build/blind"
SERVER, DATA = "/opt/blind/server", "/var/lib/blind"


class BlindRaces:
    name = "blind-races"
    functions = frozenset({"read", "write", "cas"})
    facts = {"recovery_bound_s": 10.0}
    usual_nodes = 1

    def __init__(self, mistake="engine-correct"):
        self.server = mistake.partition("-")[0]
        self.mistake = "correct" if mistake.endswith("-correct") else mistake

    def install(self, host, topology):
        host.put((BUILD / f"{self.server}-server").read_bytes(), SERVER, mode=0o755)

    def daemons(self, node, topology):
        port = raft_store.PORT
        argv = (SERVER, f"-listen=:{port}", f"-data={DATA}", f"-mistake={self.mistake}")
        if self.server == "table":
            argv = (SERVER, str(port), DATA, self.mistake)
        return [DaemonSpec(name="blind", argv=argv, ready_port=port)]

    def client(self, vocabulary, topology):
        return lambda: raft_store.Client(topology.addresses)
