"""The system of `durable_server.py`. Only n1 serves; other nodes are peers for network faults."""

import json
import socket
from pathlib import Path

from splitbrain import ConnectedClient, DaemonSpec, Ok


class Client(ConnectedClient):
    def __init__(self, address):
        self.server = (address, 8000)

    def connect(self, timeout_s):
        return socket.create_connection(self.server, timeout_s)

    def disconnect(self, connection):
        connection.close()

    def limit(self, connection, timeout_s):
        connection.settimeout(timeout_s)

    def read(self, connection, key, argument):
        return Ok(self.ask(connection, "read", key, None))

    def write(self, connection, key, value):
        self.ask(connection, "write", key, value)
        return Ok()

    def cas(self, connection, key, argument):
        return Ok(applied=self.ask(connection, "cas", key, argument) == argument[0])

    def ask(self, connection, f, key, argument):
        connection.sendall(json.dumps([f, str(key), argument]).encode() + b"\n")
        if not (line := connection.recv(4096)).endswith(b"\n"):
            raise ConnectionError("closed")
        return json.loads(line)


class Durable:
    name = "durable"
    functions = frozenset({"read", "write", "cas"})
    facts = {"recovery_bound_s": 10.0}  # noqa: RUF012
    admin_commands = {"list": "ls /var/lib/durable"}  # noqa: RUF012
    failpoint_port = 8001

    def install(self, host, topology):
        host.put(Path(__file__).with_name("durable_server.py").read_bytes(), "/opt/durable.py")

    def daemons(self, node, topology):
        argv, folders = ("/usr/bin/python3", "-IS", "/opt/durable.py"), ("/var/lib/durable",)
        return [DaemonSpec(name="durable", argv=argv, data_dirs=folders, ready_port=8000)]

    def client(self, vocabulary, topology):
        return lambda: Client(topology.addresses["n1"])
