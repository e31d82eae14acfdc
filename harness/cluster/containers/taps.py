"""The `taps` facet for containers.

The problem: unlike a host, a container may be in several networks, and shares them with services
that are no nodes. It gets a new network at each start, and perhaps new addresses.

The method: each tap is told all addresses of all nodes, and those from which this machine reaches
it. It leaves the connections of other services alone. A recording says what that leaves out.
"""

import re
import socket
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import override

from msgspec import structs

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.containers.compose_file import ComposeFile
from splitbrain.cluster.containers.host import ContainerHost
from splitbrain.cluster.containers.services import is_job
from splitbrain.cluster.taps import AgentTaps
from splitbrain.core.errors import RemoteError
from splitbrain.core.tcp_messages import Recording
from splitbrain.core.value import Value


class ContainerTaps(AgentTaps):
    """The taps run beside the containers, like the agent."""

    _after_reboot = "its container was started again are lost: pause it instead"

    def __init__(
        self, host: Callable[[str], ContainerHost], addresses: Mapping[str, str], file: ComposeFile
    ) -> None:
        super().__init__(host, addresses)
        self._container_host = host
        self._file = file

    @override
    def apply_again(self, node: str) -> None:
        """Also tell the other taps the addresses with which the node has come back."""
        with self._lock:
            super().apply_again(node)
            request: dict[str, Value] = {
                "action": "rename",
                "layer": "",
                "wanted": self._name_all(),
            }
            for other in self._addresses:
                if self._layers.on(other):
                    with suppress(RemoteError):  # it is restarting too, and gets them then
                        ask(self._host(other), "tap", request)

    @override
    def mark_command(self, argv: Sequence[str], parent: Sequence[str]) -> Sequence[str]:
        """Return it as it is: it dies with its container, whose image may have no shell."""
        return argv

    @override
    def list_recorded(self, layer: str) -> Recording:
        recording = super().list_recorded(layer)
        gaps, notes = {**recording.gaps}, []
        for node in self._addresses:
            if any(it.ipv6 for it in self._container_host(node).container.networks.values()):
                gaps["ipv6"] = "messages over IPv6 were not seen: remove `enable_ipv6`"

        services = self._file.content["services"]
        others = ", ".join(
            it for it in services if it not in self._addresses and not is_job(it, services)
        )
        if others and self._file.names_nodes:
            notes.append(f"the messages of services that are no nodes: {others}")
        elif others:  # a guess excuses nothing
            gaps["services"] = (
                f"the nodes were guessed, and so the messages of {others} were not seen: "
                f"add `x-splitbrain: {{nodes: [{', '.join(self._addresses)}, {others}]}}`"
            )

        # Services such as db1 and db2 may swap their parts from run to run, and others do not.
        stems = {node: re.sub(r"\d+", "", node) for node in self._addresses}
        counts = Counter(stems.values())
        parties = {node: node for node, stem in stems.items() if counts[stem] == 1}
        return structs.replace(recording, parties=parties, gaps=gaps, notes=tuple(notes))

    @override
    def _list_addresses(self) -> Sequence[tuple[str, str]]:
        # A node that is down comes first, since another one may have its address by now.
        hosts = sorted(map(self._container_host, self._addresses), key=ContainerHost.is_up)
        ends = ((end, host.node) for host in hosts for end in host.container.networks.values())
        return [(end.ipv4, node) for end, node in ends if end.ipv4]

    @override
    def _list_client_addresses(self) -> list[Value]:
        found: list[Value] = []
        for address, _ in self._list_addresses():
            # Connecting a UDP socket sends nothing, but chooses the address to send from.
            with suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as probe:
                probe.connect((address, 1))
                found.append(probe.getsockname()[0])
        return found
