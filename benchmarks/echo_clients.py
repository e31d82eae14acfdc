"""Client processes that need no system: a loopback socket echoes, or operations succeed at once."""

import socket
import sys
import time

import msgspec

from splitbrain.core.client import Ok, Reply
from splitbrain.core.journal import Complete, encode
from splitbrain.core.value import Value
from splitbrain.engine.controller.clients.client_process import (
    RECEIVE_BYTES,
    Assignment,
    Ready,
    end_process,
    ignore_signals,
    serve_clients,
    split_tasks,
)


class SocketClient:
    """Sends each operation over a loopback socket and waits for the echo."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._socket: socket.socket | None = None

    def open(self, node: str, session: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", self._port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        """Send a line of about the size of a request, and read it back."""
        assert self._socket is not None
        self._socket.sendall(f'{{"f":"{f}","key":{key},"argument":1234}}\n'.encode())
        self._socket.recv(4096)
        return Ok(1)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()


def succeed_at_once(connection: socket.socket) -> None:
    """Complete each operation on receipt, so that the process that journals them is never idle."""
    connection.sendall(encode(Ready()))
    data = b""
    while more := connection.recv(RECEIVE_BYTES):
        tasks, data = split_tasks(data + more)
        done = (
            Complete(invoke=index, outcome="ok", time_ns=time.monotonic_ns(), result=1)
            for index, *_ in tasks
        )
        connection.sendall(b"".join(map(encode, done)))


def main() -> None:
    """Run a client process; the option "port" is that of the echo server, 0 for none."""
    ignore_signals()
    assignment = msgspec.json.decode(sys.stdin.buffer.read(), type=Assignment)
    connection = socket.socket(fileno=int(sys.argv[1]))
    port = assignment.options["port"]
    if port:
        serve_clients(connection, lambda: SocketClient(port), assignment)
    else:
        succeed_at_once(connection)
    end_process()
