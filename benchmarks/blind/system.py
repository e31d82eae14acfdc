"""The store as a newcomer describes it: what `splitbrain new system` writes, and the switch."""

import json
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path

from splitbrain import ConnectedClient, DaemonSpec, Meaning, Ok

try:
    from splitbrain import HTTPConnection
except ImportError:  # an older installation, whose template had this one
    from http.client import HTTPConnection

PROGRAM = Path(__file__).parents[2] / "build/blind/server"
PORT = 8000


class UnavailableError(HTTPException):
    """The node says that it has not executed the request."""


class Client(ConnectedClient):
    """GET /KEY reads, PUT /KEY writes, POST /KEY compares and sets."""

    errors = {ConnectionRefusedError: Meaning.MOVED, UnavailableError: Meaning.REFUSED}

    def __init__(self, addresses):
        self.addresses = addresses

    def connect(self, timeout_s):
        return HTTPConnection(self.addresses[self.node], PORT, timeout=timeout_s)

    def disconnect(self, connection):
        connection.close()

    def limit(self, connection, timeout_s):
        connection.timeout = timeout_s
        if connection.sock:
            connection.sock.settimeout(timeout_s)

    def read(self, connection, key, argument):
        return Ok(self.ask(connection, "GET", f"/{key}"))

    def write(self, connection, key, value):
        self.ask(connection, "PUT", f"/{key}", json.dumps(value))
        return Ok()

    def cas(self, connection, key, argument):
        return Ok(applied=self.ask(connection, "POST", f"/{key}", json.dumps(argument)))

    def ask(self, connection, *request):
        connection.request(*request)
        response = connection.getresponse()
        body = response.read()
        if response.status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise UnavailableError(response.reason)
        if response.status != HTTPStatus.OK:
            raise HTTPException(f"{response.status} {response.reason}")
        return json.loads(body)


class Blind:
    name = "blind"
    functions = frozenset({"read", "write", "cas"})
    facts = {"recovery_bound_s": 10.0}

    def __init__(self, mistake="correct"):
        self.mistake = mistake

    def install(self, host, topology):
        host.put(PROGRAM.read_bytes(), "/opt/blind/server", mode=0o755)

    def daemons(self, node, topology):
        peers = ",".join(f"{topology.addresses[peer]}:{PORT + 1}" for peer in topology.nodes)
        argv = (
            *("/opt/blind/server", f"-id={topology.nodes.index(node) + 1}", f"-peers={peers}"),
            *(f"-listen=:{PORT}", "-data=/var/lib/blind", f"-mistake={self.mistake}"),
        )
        return [DaemonSpec(name="blind", argv=argv, ready_port=PORT)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses)
