"""Prints the seconds that it takes to start three etcd servers, write a key, and kill them.

The servers listen on the loopback device of a private network, and keep their data in memory.
"""

import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection

from splitbrain.cluster.embedded.network_namespace import is_program_private
from splitbrain.cluster.embedded.user_namespace import enter_as_root

REPEATS = 9
"""Elections take a random time."""
HOSTS = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}
LIMIT_S = 30


def build_command(name: str, folder: str) -> list[str]:
    """Return the command line of one server."""
    members = ",".join(f"{member}=http://{host}:2380" for member, host in HOSTS.items())
    peer_url, client_url = (f"http://{HOSTS[name]}:{port}" for port in (2380, 2379))
    return [
        *("etcd", "--name", name, "--data-dir", f"{folder}/{name}", "--initial-cluster", members),
        *("--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url),
        *("--listen-client-urls", client_url, "--advertise-client-urls", client_url),
    ]


def try_to_write() -> bool:
    """Return whether the first server has acknowledged a write."""
    with closing(HTTPConnection(HOSTS["n1"], 2379, timeout=LIMIT_S)) as connection:
        try:
            connection.request("POST", "/v3/kv/put", '{"key": "aw==", "value": "MQ=="}')
            return connection.getresponse().status == 200
        except OSError:
            return False


def time_one_cluster() -> float:
    """Return the seconds from starting the servers until they are gone again."""
    began_s = time.monotonic()
    with ExitStack() as cleanup:
        folder = cleanup.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
        for name in HOSTS:
            server = subprocess.Popen(build_command(name, folder), stderr=subprocess.DEVNULL)
            cleanup.enter_context(server)
            cleanup.callback(server.kill)
        while not try_to_write():
            if time.monotonic() > began_s + LIMIT_S:
                sys.exit("etcd did not start")
            time.sleep(0.01)
    return time.monotonic() - began_s


if __name__ == "__main__":
    enter_as_root()
    if not is_program_private():
        sys.exit("there is no private network for etcd; see `splitbrain doctor`")
    print(statistics.median(time_one_cluster() for _ in range(REPEATS)))
