"""The system: how to start the store, and how clients talk to it."""

import json
import socket
from pathlib import Path

from splitbrain import ConnectedClient, DaemonSpec, Info, Ok, System

SERVER = Path(__file__).with_name("server.py")
DATA = "/data/kv"


class Client(ConnectedClient):
    def __init__(self, port):
        self.port = port

    def connect(self, timeout_s):
        return socket.create_connection((self.address, self.port), timeout_s)

    def limit(self, connection, timeout_s):
        connection.settimeout(timeout_s)

    def read(self, connection, key, argument):
        return self.ask(connection, "read", key)

    def write(self, connection, key, value):
        return self.ask(connection, "write", key, value)

    def ask(self, connection, *request):
        connection.sendall(f"{json.dumps(request)}\n".encode())
        line = connection.makefile().readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        answer = json.loads(line)
        # After an error, a write may still have reached some nodes.
        return Info(answer["error"]) if "error" in answer else Ok(answer["value"])


class Kv(System):
    functions = frozenset({"read", "write"})
    recovery_bound_s = 20.0
    failover_s = 1.0

    def __init__(self, *, fallback=False, port=7001):
        self.fallback, self.port = fallback, port

    def install(self, host, topology):
        host.put(SERVER.read_bytes(), "/opt/kv/server", mode=0o755)

    def daemons(self, node, topology):
        argv = ["/opt/kv/server", f"--port={self.port}", f"--data={DATA}"]
        argv.append(f"--timeout={0.3 * topology.pace}")  # emulated machines have a pace of 5
        if self.fallback:
            argv.append("--fallback")
        daemon = DaemonSpec(
            name="kv",
            argv=(*argv, *topology.addresses.values()),
            data_dirs=(DATA,),
            ready_port=self.port,
            ready_timeout_s=30 * topology.pace,
        )
        return [daemon]

    def client(self, vocabulary, topology):
        return lambda: Client(self.port)
