"""The database of compose.yaml: how clients read and write a key."""

import socket

from splitbrain import ConnectedClient, Meaning, Ok, System, Value, override

PORT = 6379


class Client(ConnectedClient[socket.SocketIO]):
    """GET KEY reads, SET KEY VALUE writes."""

    errors = {ValueError: Meaning.REFUSED}  # Redis refused the command: it had no effect

    @override
    def connect(self, timeout_s: float) -> socket.SocketIO:
        primary = self.addresses["db1"]  # reads of a copy may return old values
        return socket.create_connection((primary, PORT), timeout_s).makefile("rwb", 0)

    def read(self, connection: socket.SocketIO, key: Value, argument: None) -> Ok:
        size = self.ask(connection, f"GET {key}")
        return Ok(None if size == "$-1" else int(connection.readline()))

    def write(self, connection: socket.SocketIO, key: Value, value: int) -> Ok:
        self.ask(connection, f"SET {key} {value}")
        return Ok()

    def ask(self, connection: socket.SocketIO, command: str) -> str:
        connection.write(f"{command}\r\n".encode())
        answer = connection.readline().decode().strip()
        if answer.startswith("-"):
            raise ValueError(answer)
        if not answer:
            raise ConnectionError("no answer")  # a write may have happened
        return answer


class Example(System):
    name = "example"
    client_class = Client
    recovery_bound_s = 15.0  # time limit for recovery after faults
