"""Shows that an upgraded follower of NATS stores messages that its old leader refuses.

As root: unshare --net python3 repeat.py OLD-NATS-SERVER NEW-NATS-SERVER

It needs nats-py. The exit code is 1 if the replicas differ in the end.
"""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import nats
from nats.js.errors import APIError

NODES = (1, 2, 3)
KEYS = 20


def start(program: str, folder: str, node: int) -> subprocess.Popen[bytes]:
    """Start one server of the cluster, on its own ports of the loopback address."""
    routes = [f"nats://127.0.0.1:622{other}" for other in NODES if other != node]
    settings = Path(folder, f"n{node}.conf")
    lines = (
        f"server_name: n{node}, listen: 127.0.0.1:422{node}, http: 127.0.0.1:822{node}",
        f'jetstream {{ store_dir: "{folder}/n{node}" }}',
        f"cluster {{ name: test, listen: 127.0.0.1:622{node}, routes: {json.dumps(routes)} }}",
    )
    settings.write_text("\n".join(lines), encoding="utf-8")
    return subprocess.Popen((program, "-c", settings), stderr=subprocess.DEVNULL)


def ask(node: int) -> dict[str, Any]:
    """Return what a server says about its own replica of the stream."""
    url = f"http://127.0.0.1:822{node}/jsz?streams=true"
    with build_opener(ProxyHandler({})).open(url, timeout=2) as answer:
        return json.load(answer)["account_details"][0]["stream_detail"][0]


async def retry(step: Callable[[], Awaitable[Any]]) -> Any:  # noqa: ANN401
    """Repeat a step for up to a minute, while the cluster is not ready for it."""
    deadline_s = time.monotonic() + 60
    while True:
        try:
            return await step()
        except (OSError, LookupError, nats.errors.Error):
            if time.monotonic() > deadline_s:
                raise
            await asyncio.sleep(0.2)


async def create_stream() -> None:
    """Create a stream with a replica on each server."""
    for node in NODES:
        socket.create_connection(("127.0.0.1", 4220 + node)).close()  # nats-py would log a refusal
    async with await nats.connect("127.0.0.1:4221") as connection:
        await connection.jetstream(timeout=1).add_stream(name="s", subjects=["*"], num_replicas=3)


async def find_leader() -> int:
    """Return the stream's leader. Raises: LookupError unless all servers follow it."""
    leaders = {ask(node)["cluster"]["leader"] for node in NODES}
    if len(leaders) != 1:
        raise LookupError(leaders)
    return int(leaders.pop().removeprefix("n"))


async def create_each_key_twice(leader: int) -> int:
    """Send pairs of messages that both expect an empty subject; return how many were refused."""
    headers = {"Nats-Expected-Last-Subject-Sequence": "0"}
    async with await nats.connect(f"127.0.0.1:422{leader}") as connection:
        stream = connection.jetstream()
        sent = [stream.publish(f"k{n // 2}", b"-", headers=headers) for n in range(2 * KEYS)]
        answers = await asyncio.gather(*sent, return_exceptions=True)
    return sum(isinstance(answer, APIError) for answer in answers)


async def main(old: str, new: str, folder: str) -> int:
    """Upgrade one follower, write, and compare the replicas."""
    servers = {node: start(old, folder, node) for node in NODES}
    try:
        await retry(create_stream)
        follower = 1 + await retry(find_leader) % len(NODES)
        servers[follower].terminate()
        servers[follower].wait()
        servers[follower] = start(new, folder, follower)
        leader = await retry(find_leader)
        await asyncio.sleep(2)
        refused = await create_each_key_twice(leader)
        await asyncio.sleep(5)
        counts = {f"n{node}": ask(node)["state"]["messages"] for node in NODES}
    finally:
        for server in servers.values():
            server.kill()
            server.wait()
    print(f"n{leader} leads, n{follower} is new; {refused} of {2 * KEYS} refused; stored: {counts}")
    return int(len({*counts.values()}) > 1)


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory() as data:
        sys.exit(asyncio.run(main(sys.argv[1], sys.argv[2], data)))
