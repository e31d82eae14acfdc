"""The system example: how to install and start it, and how clients use it.

Search for its bugs: splitbrain hunt --system example.py --for 3m --fail-fast
"""

import json
from http.client import HTTPException
from pathlib import Path

from splitbrain import (
    ConnectedClient,
    DaemonSpec,
    Host,
    HTTPConnection,
    Meaning,
    Ok,
    System,
    Topology,
    Value,
    override,
)

PROGRAM = Path(__file__).with_name("example_server.py")
PORT = 8000
DATA_DIRS = ("/var/lib/example",)  # faults damage what is in them, and each run empties them
EVERY_NODE_SERVES = False  # True for a replicated system: each client then talks to its own node


class Client(ConnectedClient[HTTPConnection]):
    """GET /KEY reads, PUT writes, POST compares and sets, DELETE deletes."""

    errors = {ConnectionRefusedError: Meaning.MOVED}  # certainly not executed

    @property
    def server(self) -> str | None:
        """The node that answers all clients; None if each talks to its own."""
        return None if EVERY_NODE_SERVES else next(iter(self.addresses))

    @override
    def connect(self, timeout_s: float) -> HTTPConnection:
        return HTTPConnection(self.addresses[self.server or self.node], PORT, timeout=timeout_s)

    @override
    def limit(self, connection: HTTPConnection, timeout_s: float) -> None:
        """Set the time limit of the next operation, which hunts and faults vary."""
        connection.timeout = timeout_s
        if connection.sock:
            connection.sock.settimeout(timeout_s)

    def read(self, connection: HTTPConnection, key: Value, argument: None) -> Ok:
        return Ok(json.loads(self.ask(connection, "GET", f"/{key}")), served_by=self.server)

    def write(self, connection: HTTPConnection, key: Value, value: Value) -> Ok:
        self.ask(connection, "PUT", f"/{key}", json.dumps(value))
        return Ok(served_by=self.server)

    def cas(self, connection: HTTPConnection, key: Value, argument: list[Value]) -> Ok:
        """Write `new` only if the key holds `old`. If it does not, the result is still `Ok`."""
        old, new = argument
        matched = json.loads(self.ask(connection, "POST", f"/{key}", json.dumps([old, new])))
        return Ok(applied=matched, served_by=self.server)

    def delete(self, connection: HTTPConnection, key: Value, argument: None) -> Ok:
        self.ask(connection, "DELETE", f"/{key}")
        return Ok(served_by=self.server)

    def ask(self, connection: HTTPConnection, method: str, path: str, body: str = "") -> bytes:
        connection.request(method, path, body or None)
        response = connection.getresponse()
        answer = response.read()
        if method in ("GET", "DELETE") and response.status == 404:
            return b"null"  # the key was never written
        if response.status >= 300:
            raise HTTPException(f"{response.status} {response.reason}")
        return answer


class Example(System):
    name = "example"
    client_class = Client
    functions = frozenset({"read", "write", "cas", "delete"})  # each is a method of the client
    max_value_bytes = 100_000  # values are strings up to this length; without it, integers
    recovery_bound_s = 10.0  # time limit for recovery after faults
    tolerates = "minority" if EVERY_NODE_SERVES else 0  # nodes that may fail while the rest serves

    @override
    def install(self, host: Host, topology: Topology) -> None:
        host.put(PROGRAM.read_bytes(), "/opt/example/server", mode=0o755)

    @override
    def daemons(self, node: str, topology: Topology) -> list[DaemonSpec]:
        argv = ("/opt/example/server", str(PORT))
        return [DaemonSpec(name="example", argv=argv, data_dirs=DATA_DIRS, ready_port=PORT)]
