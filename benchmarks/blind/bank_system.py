"""The sharded bank as a newcomer describes it: a client, a daemon, and the workload's name."""

import json
import sys
from pathlib import Path

from splitbrain import DaemonSpec, Ok

sys.path.append(str(Path(__file__).parent))
import system as raft_store  # connections and errors are the same in both stores

PROGRAM = Path(__file__).parents[2] / "build/blind/bank-server"
PEER_PORT = 8001


class Client(raft_store.Client):
    """POST /read returns all balances, POST /transfer whether the money was moved."""

    def read(self, connection, key, argument):
        return Ok(self.ask(connection, "POST", "/read", "null"))

    def transfer(self, connection, key, argument):
        return Ok(applied=self.ask(connection, "POST", "/transfer", json.dumps(argument)))


class BlindBank:
    name = "blind-bank"
    functions = frozenset({"read", "transfer"})
    facts = {"recovery_bound_s": 10.0}
    default_workload = "bank"

    def __init__(self, mistake="correct"):
        self.mistake = mistake

    def install(self, host, topology):
        host.put(PROGRAM.read_bytes(), "/opt/blind/server", mode=0o755)

    def daemons(self, node, topology):
        nodes = ",".join(f"{topology.addresses[peer]}:{PEER_PORT}" for peer in topology.nodes)
        argv = (
            "/opt/blind/server",
            f"-id={topology.nodes.index(node)}",
            f"-nodes={nodes}",
            f"-listen=:{raft_store.PORT}",
            "-data=/var/lib/blind",
            f"-mistake={self.mistake}",
        )
        return [DaemonSpec(name="bank", argv=argv, ready_port=raft_store.PORT)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses)
