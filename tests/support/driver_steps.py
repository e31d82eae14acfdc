"""A test that uses two clusters at once with its own drivers, for any kind of pytest session."""

ISOLATED = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
"""Goes before the command, so that a driver which is not stopped still reaches nobody."""

TESTS = """
import asyncio
import json
import socket
import subprocess

import pytest

import splitbrain as sb


class Client:
    def open(self, node, session):
        self.node = node

    def invoke(self, f, key, argument, timeout_s):
        if f == "write":
            assert ask(self.addresses[self.node], 6379, "set", str(key), str(argument)) == "OK"
            return sb.Ok()
        return sb.Ok(json.loads(ask(self.addresses[self.node], 6379, "get", str(key)) or "null"))

    def close(self):
        pass


class One(sb.System):
    client_class = Client
    functions = ("read", "write")
    usual_nodes = 1

    def daemons(self, node, topology):
        argv = ("/usr/bin/redis-server", "--protected-mode", "no", "--save", "")
        return [sb.DaemonSpec(name="redis", argv=argv, ready_port=6379)]


def ask(host, port, *words):
    command = ("redis-cli", "-h", host, "-p", str(port), *words)
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()


def ask_who(host):
    with socket.create_connection((host, 6379), 60) as driver, driver.makefile() as reply:
        driver.sendall(b"get who\\n")
        reply.readline()  # the length
        return reply.readline().strip()


def test_two_clusters(splitbrain):
    start = lambda: splitbrain.start(system=One, load=False)
    with start() as first, start() as second:
        with pytest.raises(OSError, match="cluster.address"):
            socket.create_connection((second.peer_address("n1"), 6379))

        for name, cluster in (("first", first), ("second", second)):
            cluster.run("n1", f"redis-cli set who {name}")
        assert ask_who(first.address("n1")) == "first"
        host = asyncio.run(second.aio.address("n1"))
        assert ask_who(host) == "second"

        with second.kill("n1"), pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, 6379))
        assert ask(host, 6379, "ping") == "PONG"
        second.run("n1", "redis-cli config set port 6380")
        assert ask(host, 6380, "config", "set", "port", "6379") == "OK"

        with first.clock("n1", offset_s=1):  # the driver's call counts as trying something
            assert ask_who(first.address("n1")) == "first"
        for cluster in (first, second):
            cluster.wait_until(lambda: cluster.client().read("k"))
            assert cluster.client().write("k", 1)

    assert ask(host, 6379, "ping") == ""
    with pytest.raises(sb.UsageError, match="takes no more steps"):
        second.address("n1")
"""
