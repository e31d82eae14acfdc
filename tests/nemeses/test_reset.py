"""The fault `reset`: the request is carried out, and its sender gets a reset."""

import contextlib
import socket
import threading

import pytest
from one_daemon import output, running, under

ECHO = """
import socket
server = socket.create_server(("0.0.0.0", 7000))
print("ready", flush=True)
while True:
    with server.accept()[0] as peer, open("/var/lib/own/requests", "ab", 0) as log:
        log.write(request := peer.recv(100))
        peer.sendall(request)
"""


def answer(address: str, request: bytes) -> bytes | None:
    with socket.create_connection((address, 7000), 20) as server:
        server.sendall(request)
        with contextlib.suppress(ConnectionResetError):
            return server.recv(100)
    return None


@pytest.mark.embedded
@pytest.mark.node_python
def test_every_second_reply_is_a_reset_until_it_is_healed() -> None:
    with running(ECHO) as cluster:
        if reason := cluster.resets.cannot_reset():
            pytest.skip(reason)
        address = cluster.topology.addresses["n1"]

        def ask_until_reset() -> None:
            while answer(address, b"-"):
                pass

        client = threading.Thread(target=ask_until_reset, daemon=True)
        client.start()
        with under(cluster, "reset", every=2, peers="clients") as proof:
            client.join(20)
            assert proof == {"n1": {"ports": [7000], "resets": 1}}
            assert answer(address, b"a") == b"a"
            assert answer(address, b"b") is None
        assert [answer(address, b"c") for _ in range(3)] == [b"c"] * 3
        assert output(cluster, "cat /var/lib/own/requests").lstrip("-") == "abccc"
        assert "reset" not in output(cluster, "nft list tables")


@pytest.mark.embedded
@pytest.mark.node_python
def test_a_server_without_tcp_escapes_so_the_fault_never_takes_hold() -> None:
    program = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM); server.bind(("0.0.0.0", 7000))
print("ready", flush=True)
while True: server.sendto(*server.recvfrom(100))
"""
    with running(program) as cluster:
        if reason := cluster.resets.cannot_reset():
            pytest.skip(reason)
        with under(cluster, "reset", limit_s=0.1) as proof:
            assert proof == "no daemon of n1 has sent a reply by TCP"
