"""Shows how long a former stream leader of NATS takes to rejoin.

Usage: repeat.py SERVER [MESSAGES]

SERVER: the program nats-server. Three of them run on 127.0.0.1, with default settings.
MESSAGES: how many messages the leader gets while it is alone, by default 200; 0 is the control.
With DEBUG=1 the script also prints what the former leader logs about the stream's Raft group.
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

NAMES = ("n1", "n2", "n3")
LIMIT_S = 400.0
BEGAN_S = time.monotonic()
T = TypeVar("T")


def say(text: str) -> None:
    """Print a step with its time."""
    print(f"{time.monotonic() - BEGAN_S:6.1f} s  {text}", flush=True)


def wait_for(find: Callable[[], T]) -> T:
    """Return the first result of `find` that is true."""
    deadline_s = time.monotonic() + LIMIT_S
    while not (found := find()):
        if time.monotonic() > deadline_s:
            sys.exit(f"gave up after {LIMIT_S:g} s")
        time.sleep(0.02)
    return found


def free_ports(count: int) -> list[int]:
    """Return ports on which nobody listens."""
    with ExitStack() as stack:
        listeners = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [listener.getsockname()[1] for listener in listeners]


class Cluster:
    """Three servers, and requests to them."""

    def __init__(self, program: str, folder: Path) -> None:
        self.program, self.folder = program, folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        ports = free_ports(6)
        self.ports = dict(zip(NAMES, ports[:3], strict=True))
        self.routes = {
            name: f"nats://127.0.0.1:{port}" for name, port in zip(NAMES, ports[3:], strict=True)
        }

    def start(self, name: str) -> None:
        command = [self.program, "-js", "-n", name, "-sd", self.folder / name]
        command += ["-a", "127.0.0.1", "-p", str(self.ports[name]), "-l", self.log(name)]
        command += ["--cluster_name", "c", "--cluster", self.routes[name]]
        command += ["--routes", ",".join(self.routes[other] for other in NAMES if other != name)]
        self.running[name] = subprocess.Popen(command + ["-D"] * ("DEBUG" in os.environ))

    def kill(self, *names: str) -> None:
        for name in names:
            self.running[name].kill()
        for name in names:
            self.running.pop(name).wait()

    def log(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def request(
        self, name: str, subject: str, body: str = "", timeout_s: float = 1.0
    ) -> dict[str, Any]:
        """Return the answer of a server; it is empty if there is none in time."""
        sent = f"PUB {subject} answer.{os.urandom(8).hex()} {len(body)}\r\n{body}\r\n"
        inbox = sent.split()[2]
        try:
            with socket.create_connection(("127.0.0.1", self.ports[name]), 5) as connection:
                lines = connection.makefile("rb")
                lines.readline()
                connection.sendall(f"CONNECT {{}}\r\nSUB {inbox} 1\r\n{sent}".encode())
                connection.settimeout(timeout_s)
                for line in lines:
                    if line.startswith(b"MSG"):
                        return json.loads(lines.readline())
        except OSError:
            pass
        return {}

    def publish(self, name: str, timeout_s: float = 1.0) -> bool:
        """Return whether a message was acknowledged."""
        answer = self.request(name, "s", "x", timeout_s)
        return bool(answer) and "error" not in answer

    def leader(self, name: str) -> str:
        return self.request(name, "$JS.API.STREAM.INFO.s").get("cluster", {}).get("leader", "")


def show(cluster: Cluster, messages: int) -> None:
    """Give the leader messages that it cannot commit, replace it, and then depend on it."""
    for name in NAMES:
        cluster.start(name)
    stream = json.dumps({"name": "s", "subjects": ["s"], "num_replicas": 3})
    wait_for(lambda: "config" in cluster.request("n1", "$JS.API.STREAM.CREATE.s", stream, 5))
    for _ in range(10):
        wait_for(lambda: cluster.publish("n1"))
    old = wait_for(lambda: cluster.leader("n1"))
    others = [name for name in NAMES if name != old]
    say(f"{old} leads a stream with three replicas; killing {' and '.join(others)}")
    cluster.kill(*others)
    acknowledged = sum(cluster.publish(old, 0.03) for _ in range(messages))
    say(f"{old} got {messages} messages and acknowledged {acknowledged}; killing it")
    cluster.kill(old)

    for name in others:
        cluster.start(name)
    for _ in range(messages + 100):
        wait_for(lambda: cluster.publish(others[0]))
    new = wait_for(lambda: cluster.leader(others[0]))
    (third,) = {*others} - {new}
    say(f"{new} leads, and acknowledged {messages + 100} messages; starting {old}")
    cluster.log(old).write_text("")
    cluster.start(old)
    wait_for(lambda: "new metadata leader" in cluster.log(old).read_text())
    say(f"{old} is connected; killing {third}, so that {new} and {old} are the majority")
    cluster.kill(third)
    killed_s = time.monotonic()
    wait_for(lambda: cluster.publish(old, 0.1))
    say(f"result: a message is acknowledged after {time.monotonic() - killed_s:.1f} s")
    print(f"\nlog of {old}:")
    for line in cluster.log(old).read_text().splitlines():
        if "S-R3F" in line or "Version:" in line:
            print(line)


def main(program: str, messages: str = "200") -> None:
    """Run the servers in a temporary directory, and end them whatever happens."""
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(program, Path(folder))
        try:
            show(cluster, int(messages))
        finally:
            cluster.kill(*cluster.running)


if __name__ == "__main__":
    main(*sys.argv[1:])
