"""The clients' side of the network of embedded hosts, on which an agent injects faults.

Clients are programs in the run's private network, outside of all hosts. The controller's own
connections to the hosts come from an address of their own there, and have routes of their own, so
that faults of clients spare them.
"""

import json
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from splitbrain.cluster import agent
from splitbrain.cluster.embedded.network_namespace import PrivateNetwork
from splitbrain.cluster.embedded.subnet import Subnet
from splitbrain.cluster.local_agent import LocalAgent
from splitbrain.core.facets import CLIENTS

_PREPARE = {"command": "prepare", "request": {"lease_s": 1e9}}
"""The agent needs no lease, as it ends with the controller."""
# This script gives packets from the address $1 a route of their own to $2, and runs the agent.
# All processes of the agent are in a PID namespace, which ends with this shell. It reaps orphans,
# and ends with the agent, whose input ends with the controller.
_START = """
ip rule del table 77 2>/dev/null
ip rule add from "$1" table 77 || exit
ip route replace "$2" dev br0 table 77 || exit
shift 2
"$@"
exit
"""
_CONTAINED = ("unshare", "--pid", "--fork", "--kill-child=KILL", "--mount-proc")
_PROGRAM = (*_CONTAINED, "sh", "-c", _START, "clients")


class ClientsNetwork:
    """The network that the clients are in, with an agent that the first call starts.

    folder: the agent's directory.
    """

    node = CLIENTS
    python = sys.executable
    agent = str(Path(agent.__path__[0]).parent)

    def __init__(self, network: PrivateNetwork, folder: Path, subnet: Subnet) -> None:
        self._subnet = subnet
        self._network = network
        self._agent = LocalAgent(CLIENTS, folder)
        self._lock = threading.Lock()
        self._is_prepared = False

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        """Send a line to the agent, and return the line that it answers. Raises: RemoteError."""
        program = (*_PROGRAM, self._subnet.control, self._subnet.network, *argv)
        with self._lock, self._network.visited():
            if not self._is_prepared:
                self._agent.exchange(program, json.dumps(_PREPARE).encode(), timeout_s=timeout_s)
                self._is_prepared = True
            return self._agent.exchange(program, line, timeout_s=timeout_s)

    def end(self) -> None:
        """End the agent, and with it every fault of packets that clients send.

        The next call starts another, which heals what else is left.
        """
        self._agent.interrupt()
        with self._lock:
            self._agent.end()
            self._is_prepared = False
