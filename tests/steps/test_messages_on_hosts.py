"""Faults at one message, between a worker and its server, and from the test's own drivers."""

import json
import socket
import subprocess
from functools import partial

import pytest

from splitbrain import DaemonSpec, Role, System, UsageError
from splitbrain.cluster.agent.faults import messages
from splitbrain.cluster.message_points import find_points

PORT = 7000
SERVER = f"""
import socketserver

class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        try:
            for line in self.rfile:
                with open("/var/tmp/log", "ab") as log:
                    log.write(b" ".join(line.split()[:2]) + b"\\n")
                self.wfile.write(b"%s %d\\n" % (self.client_address[0].encode(), len(line)))
        except ConnectionError:
            pass

open("/var/tmp/log", "a").write("started\\n")
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", {PORT}), Handler).serve_forever()
"""
WORKER = f"""
import socket, sys
listener = socket.create_server(("", {PORT}))
log = open("/var/tmp/log", "a", 1)
log.write("started\\n")
while True:
    with listener.accept()[0] as test:
        if not test.recv(100):
            continue
        try:
            with socket.create_connection((sys.argv[1], {PORT})) as server:
                for line in (b"BEGIN work\\n", b"PAY invoice\\n"):
                    server.sendall(line)
                    if not server.recv(100):
                        raise EOFError
            log.write("paid\\n")
        except EOFError:
            log.write("closed\\n")
        except ConnectionResetError:
            log.write("reset\\n")
"""


class Shop(System):
    """The worker pays at the server whenever it gets a line."""

    roles = {"server": Role(1), "worker": Role(1)}  # noqa: RUF012

    def daemons(self, node, topology):
        program = SERVER if node == "n1" else WORKER
        argv = ("/usr/bin/python3", "-ISc", program, topology.addresses["n1"])
        return [DaemonSpec(name="shop", argv=argv, ready_port=PORT)]

    def primaries(self, topology):
        return ("n1",) if ask(topology.addresses["n1"], b"WHO leads") else ()


class Job(Shop):
    """Only the server has a daemon."""

    def daemons(self, node, topology):
        return super().daemons(node, topology) if node == "n1" else []


@pytest.fixture
def start_shop(splitbrain):
    return partial(splitbrain.start, system=Shop, workload="none", nemeses=["message"])


def ask(address: str, line: bytes) -> bytes | None:
    """Return the reply, or None if the connection is reset."""
    with socket.create_connection((address, PORT), 60) as driver:
        try:
            driver.sendall(line + b"\n")
            return driver.recv(100)
        except ConnectionError:
            return None


def take_log(cluster, node: str) -> list[str]:
    lines = cluster.run(node, "cat /var/tmp/log; : > /var/tmp/log").stdout.splitlines()
    return [line for line in lines if line != "WHO leads"]


@pytest.mark.embedded
def test_each_shape_strikes_between_nodes(start_shop):
    expected = {
        "request-lost": (None, ["BEGIN work"], ["reset"]),
        "reply-lost": (None, ["BEGIN work", "PAY invoice"], ["reset"]),
        "killed-before": ("n2", ["BEGIN work"], ["started"]),
        "killed-after": ("n2", ["BEGIN work", "PAY invoice"], ["started"]),
        "server-killed": ("n1", ["BEGIN work", "PAY invoice", "started"], ["closed"]),
    }
    with start_shop() as cluster:
        assert take_log(cluster, "n1") == take_log(cluster, "n2") == ["started"]
        for shape, outcome in expected.items():
            fault = cluster.message("worker/server/PAY", shape=shape, wait=False)
            assert fault.peek() is None
            ask(cluster.address("n2"), b"go")
            hit = fault.disarm()
            assert (hit.killed, take_log(cluster, "n1"), take_log(cluster, "n2")) == outcome
            assert (hit.message.client, hit.message.server) == ("n2", "n1")


@pytest.mark.embedded
def test_a_kill_ends_the_commands_of_its_node_and_no_exit_handler_runs(start_shop):
    with start_shop(system=Job) as cluster:
        pay = f"exec 3<>/dev/tcp/{cluster.peer_address('n1')}/{PORT}; echo PAY it >&3; read -r <&3"
        command = ["bash", "-c", f"trap 'echo handler' EXIT; echo began; ({pay}); echo alive"]
        other = cluster.run("n2", "sleep 600", wait=False, check=False)
        with cluster.message("worker/server/PAY", shape="killed-after", wait=False):
            done = cluster.run("n2", command, check=False)
        assert (done.returncode, done.stdout) == (137, "began\n")
        assert other.wait().returncode == 137
        assert cluster.run("n2", command).stdout == "began\nalive\nhandler\n"


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_recording_sees_an_open_connection_and_leaves_the_routes_as_they_were(splitbrain):
    show_routing = "ip rule; ip -o link | wc -l; cat /proc/sys/net/ipv4/conf/*/forwarding"
    with splitbrain.start(system=Shop, workload="none") as cluster:
        routing = cluster.run("n1", show_routing).stdout
        with socket.create_connection((cluster.address("n1"), PORT), 60) as driver:

            def send(line: bytes) -> bytes:
                driver.sendall(line)
                return driver.recv(100)

            before = send(b"SAY one\n")
            recorder = cluster.record_messages()
            during = send(b"SAY two\n")
            request, reply = recorder.stop().messages
            assert before == during == send(b"SAY six\n")
        assert (request.client, request.text, reply.request) == ("clients", "SAY two", "SAY two")
        assert cluster.run("n1", show_routing).stdout == routing

        # Packets take their usual path once a tap has died, even before any healing.
        recorder = cluster.record_messages()
        tap = json.loads(cluster.run("n1", f"cat {messages.PROGRAM}").stdout)
        cluster.run("n1", f"kill -9 {tap['pid']}")
        assert ask(cluster.address("n1"), b"SAY ten") == before
        with cluster.reboot("n2"):
            pass
        assert sorted(note.partition(":")[0] for note in recorder.stop().gaps.values()) == [
            "the messages that n1 has got are lost",
            "the messages that n2 got before its reboot are lost",
        ]
        assert cluster.run("n1", show_routing).stdout == routing


@pytest.mark.embedded
def test_recorded_names_find_the_messages_of_any_driver(start_shop):
    with start_shop() as cluster:
        address = cluster.address("n1")
        script = f"exec 3<>/dev/tcp/{address}/{PORT}; echo FROM shell >&3; read -r <&3"

        def act() -> tuple[bytes | None, int]:
            reply = ask(address, b"LARGE upload " + b"7" * 300_000)
            return reply, subprocess.run(("bash", "-c", script), check=False).returncode

        untapped = act()
        recordings = []
        for _ in range(2):
            recorder = cluster.record_messages()
            assert act() == untapped  # the server sees the same peer, and all bytes
            cluster.wait_for_leader()
            recorder.spare_clients()
            ask(address, b"SPARED read")
            recordings.append(recorder.stop())

        points = {it.name: it for it in find_points(recordings).points if it.message.is_reply}
        assert [*points] == ["clients/server/LARGE.upload", "clients/server/FROM.shell"]
        assert "subprocess.run" in points["clients/server/FROM.shell"].message.line.code
        for name, outcome in zip(points, [(None, 0), (untapped[0], 1)], strict=True):
            with cluster.message(name, wait=False):
                assert act() == outcome

        fault = cluster.message("clients/server/PAY", wait=False)
        assert ask(address, b"EARLIER read")
        assert ask(address, b"PAY once") is None
        cluster.wait_for_leader()
        assert not fault.peek().has_reply_since
        assert ask(address, b"LATER read")
        assert fault.peek().has_reply_since


@pytest.mark.embedded
def test_a_message_that_never_comes_costs_no_wait_and_is_not_valid(start_shop):
    with (  # noqa: PT012
        pytest.raises(AssertionError, match="unknown"),
        start_shop() as cluster,
    ):
        with pytest.raises(UsageError, match="the test's own process is never killed"):
            cluster.message("clients/server/PAY", shape="killed-after", wait=False)
        with pytest.raises(UsageError, match="there is no node or role 'sever'"):
            cluster.message("clients/sever/PAY", wait=False)
        fault = cluster.message("clients/server/PAY/nth=2", wait=False)
        replies = [ask(cluster.address("n1"), b"PAY once")]
        hit = fault.disarm()
        replies.append(ask(cluster.address("n1"), b"PAY twice"))
    assert hit is None
    assert all(replies)


def test_the_simulator_refuses_in_one_line(start):
    with start() as cluster:
        with pytest.raises(UsageError, match="only embedded hosts, Vagrant and Compose"):
            cluster.record_messages()
        cluster.wait_for_operations(20)
    with pytest.raises(pytest.fail.Exception, match="only embedded hosts, Vagrant and Compose"):
        start(nemeses=["message"]).__enter__()
