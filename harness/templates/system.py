"""The system example: how to install and start it, and how clients use it.

Search for its bugs: splitbrain hunt --system example.py --for 3m --fail-fast
"""

import json
from http.client import HTTPException
from pathlib import Path

from splitbrain import ConnectedClient, DaemonSpec, HTTPConnection, Meaning, Ok

PROGRAM = Path(__file__).with_name("example_server.py")
PORT = 8000
DATA_DIRS = ("/var/lib/example",)  # faults damage what is in them, and each run empties them
EVERY_NODE_SERVES = False  # True for a replicated system: each client then talks to its own node


class Client(ConnectedClient):
    """GET /KEY reads, PUT /KEY writes, POST /KEY compares and sets."""

    errors = {ConnectionRefusedError: Meaning.MOVED}  # certainly not executed

    def __init__(self, addresses):
        self.addresses = addresses

    def connect(self, timeout_s):
        node = self.node if EVERY_NODE_SERVES else next(iter(self.addresses))
        return HTTPConnection(self.addresses[node], PORT, timeout=timeout_s)

    def disconnect(self, connection):
        connection.close()

    def limit(self, connection, timeout_s):
        """Set the time limit of the next operation, which hunts and faults vary."""
        connection.timeout = timeout_s
        if connection.sock:
            connection.sock.settimeout(timeout_s)

    def read(self, connection, key, argument):
        found = self.ask(connection, "GET", f"/{key}")
        return Ok(None if found is None else json.loads(found))

    def write(self, connection, key, value):
        self.ask(connection, "PUT", f"/{key}", json.dumps(value))
        return Ok()

    def cas(self, connection, key, argument):
        """Write `new` only if the key holds `old`. If it does not, the result is still `Ok`."""
        old, new = argument
        matched = json.loads(self.ask(connection, "POST", f"/{key}", json.dumps([old, new])))
        return Ok(applied=matched)

    def ask(self, connection, method, *rest):
        connection.request(method, *rest)
        response = connection.getresponse()
        body = response.read()
        if method == "GET" and response.status == 404:
            return None  # the key was never written
        if response.status >= 300:
            raise HTTPException(f"{response.status} {response.reason}")
        return body


class Example:
    name = "example"
    functions = frozenset({"read", "write", "cas"})  # each is a method of the client
    facts = {"recovery_bound_s": 10.0}  # time limit for recovery after faults

    def install(self, host, topology):
        host.put(PROGRAM.read_bytes(), "/opt/example/server", mode=0o755)

    def daemons(self, node, topology):
        argv = ("/opt/example/server", str(PORT))
        return [DaemonSpec(name="example", argv=argv, data_dirs=DATA_DIRS, ready_port=PORT)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses)
