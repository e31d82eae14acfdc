"""Common base of the clusters whose nodes have the agent, which injects and heals their faults.

`ask(host, command, request)` sends one command to a node's agent, and returns the answer.

A reboot makes a node forget its faults, and ends its *observer*, the process that watches its
packets and data files. So the controller remembers both. A subclass that reboots a node may call
`_keep_found_data` before, and calls `_inject_again` afterwards.
"""

import functools
import logging
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import override

from splitbrain.cluster.agent_client import AgentHost, ask
from splitbrain.cluster.clocks import ENVIRONMENT, LayeredClocks, PreloadClocks, RealClocks
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.cluster.host_facets import (
    AgentAliases,
    AgentDataFiles,
    AgentDisks,
    AgentDns,
    AgentResets,
    AgentStress,
)
from splitbrain.cluster.network import AgentNetwork
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import interrupt_programs
from splitbrain.cluster.taps import AgentTaps
from splitbrain.cluster.threads import AgentThreads
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError, RemoteError, SetupError
from splitbrain.core.host import Topology
from splitbrain.core.roles import Roles
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)


class AgentCluster[H: AgentHost](Cluster):
    """A cluster whose facets inject faults by sending commands to each node's agent.

    Subclasses create the hosts, connect to them and remove them.
    """

    _has_taps = False
    """Whether the nodes' routing may be changed, as faults at single messages need."""

    def _get_hosts(self) -> Mapping[str, H]:
        """Return the hosts by node; none while the cluster is down."""
        raise NotImplementedError

    def _create_facets(self, topology: Topology, *, real_clock: bool) -> None:
        """Create every facet anew, without any layer.

        real_clock: faults skew the machines' own clocks instead of only what daemons see.
        """
        addresses = topology.addresses
        self._topology = replace(topology, control=self.host)
        self.network: AgentNetwork | None = self._make_network(addresses)
        clocks = RealClocks if real_clock else PreloadClocks
        self.clocks: LayeredClocks | None = clocks(self.host, addresses)
        self.stress: AgentStress = AgentStress(self.host, addresses)
        self.disks: AgentDisks | None = AgentDisks(self.host, addresses)
        self.dns: AgentDns = AgentDns(self.host, addresses)
        self.data_files: AgentDataFiles | None = AgentDataFiles(self.host, addresses)
        self.resets: AgentResets | None = AgentResets(self.host, addresses)
        self.threads: AgentThreads | None = AgentThreads(self.host, addresses)
        self.taps: AgentTaps | None = AgentTaps(self.host, addresses) if self._has_taps else None
        self._aliases = AgentAliases(self.host, addresses)
        self._observing: dict[str, Mapping[str, Value]] = {}
        """The last request to each node's observer, which is repeated after a reboot."""
        self._found_data: dict[str, Value] = {}
        """The data directories that each node had inferred, kept while it reboots."""
        # Unless the real clock is skewed, daemons also need the variables for `PreloadClocks`.
        environment = ChainMap(self._variables, {} if real_clock else {**ENVIRONMENT})
        self.daemons: AgentDaemons = AgentDaemons(self.host, addresses, environment)

    @functools.cached_property
    def _variables(self) -> dict[str, str]:
        """The environment variables for all daemons, which outlast `_create_facets`."""
        return {}

    def set_environment(self, variables: Mapping[str, str]) -> bool:
        """Add variables for all daemons, and return whether the daemons will get them.

        They will not if the cluster is *attached*: its daemons were not started by the harness.
        """
        self._variables.update(variables)
        return not self.is_attached

    def _make_network(self, addresses: Mapping[str, str]) -> AgentNetwork:
        # `watches` makes the facet watch each partition for traffic that still gets through.
        return AgentNetwork(self.host, addresses, watches=True)

    @property
    def topology(self) -> Topology:  # type: ignore[override]
        return self._topology

    def assign_roles(self, roles: Roles) -> None:
        self._topology = replace(self._topology, roles=roles)

    def host(self, node: str) -> H:
        """Return a node's host.

        Raises: SetupError when the cluster is not up, HarnessError for an unknown node.
        """
        hosts = self._get_hosts()
        if not hosts:
            raise SetupError("the cluster is not up")
        if node not in hosts:
            raise HarnessError(f"there is no node {node!r}; there are {', '.join(hosts)}")
        return hosts[node]

    def interrupt(self) -> None:
        interrupt_programs()
        for host in self._get_hosts().values():
            host.interrupt()

    def stop(self) -> None:
        self.daemons.stop()

    @override
    def find_refused_call(self) -> str | None:
        return None if self.disks is None else self.disks.find_refused_call()

    def expired(self) -> Mapping[str, Value]:
        """Return the faults that each node healed by itself because its lease had run out.

        The lease is a deadline that is renewed from the controller's side, so that no fault
        outlasts a controller that has died.
        """

        def events(node: str) -> Value:
            try:
                return ask(self.host(node), "expired", {}).get("events")
            except RemoteError as error:
                logger.warning("%s does not report whether its lease expired: %s", node, error)
                return []

        events_by_node = on_nodes(self._get_hosts(), events)
        return {node: undone for node, undone in events_by_node.items() if undone}

    @override
    def observe(self, node: str, request: Mapping[str, Value]) -> Value:
        """Return the report of a node's observer; see `agent/observer.py`."""
        self._observing[node] = request
        return ask(self.host(node), "observe", request)

    @override
    def follow_logs(self, node: str, patterns: Sequence[str]) -> None:
        """Have a node copy what is written to log files; see `agent/log_follower.py`."""
        ask(self.host(node), "follow-logs", {"patterns": [*patterns]})

    @override
    def followed_logs(self, node: str) -> Mapping[str, Value]:
        return ask(self.host(node), "followed-logs", {})

    def _keep_found_data(self, node: str) -> None:
        """Fetch the data directories that a node has inferred, before a boot makes it forget."""
        request = self._observing.get(node, {})
        if request.get("watches"):  # the last request told the observer to run
            try:
                self._found_data[node] = ask(self.host(node), "observe", request)["data_dirs"]
            except RemoteError as error:
                logger.warning("%s does not report where its data is: %s", node, error)

    def _inject_again(self, node: str) -> None:
        """Restore the observer and the faults of a node that has booted."""
        if node in self._observing:
            request = {**self._observing[node], "found": self._found_data.pop(node, {})}
            ask(self.host(node), "observe", request)
        self._aliases.apply_again(node)
        facets = (self.network, self.clocks, self.stress, self.disks, self.dns, self.threads)
        for facet in (*facets, self.taps):
            if facet is not None:
                facet.apply_again(node)
