"""Attaches to a system that is already running on the user's own hosts (`--attach`).

The harness neither installs nor starts the system. If the inventory (the file that lists the hosts)
allows no faults, it does not even log in: see `UntouchedHosts`. Otherwise it installs its agent,
the helper program that injects faults. The agent finds each daemon by its port, and restarts killed
daemons with the owner's command.
"""

import logging
import socket
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NoReturn, override

from splitbrain.cluster.agent_client import AgentHost, ask
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.cluster.inventory.hosts_file import HostList, read_hosts
from splitbrain.cluster.layers import Hold
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError, RemoteError, SetupError, UsageError
from splitbrain.core.host import Topology
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.util.polling import wait_until

logger = logging.getLogger(__name__)

_CONNECT_LIMIT_S = 2.0
_POLL_S = 0.1
_AGENT_LIMIT_S = 90.0
_ADVICE = "start it there, or leave out --attach, and it is installed and started"


def create_cluster(
    source: str = "", node_count: int | None = None, *, attach: bool = False
) -> Inventory | UntouchedHosts:
    """Return the cluster of an inventory. attach: the system runs there already."""
    if not attach:
        return Inventory(source, node_count)
    hosts = read_hosts(source, limit=node_count)
    return AttachedInventory(source, node_count) if hosts.faults else UntouchedHosts(hosts)


class AttachedInventory(Inventory):
    """Hosts that faults may hit, with a system that was started by its owner."""

    is_attached = True
    asks_managers = False
    """Whether to ask each node's service manager, such as systemd, how to restart a daemon. The
    inventory then needs no `start` command."""

    def _create_facets(self, topology: Topology, *, real_clock: bool) -> None:
        super()._create_facets(topology, real_clock=real_clock)
        starts = {node: entry.start for node, entry in self._entries.items()}
        self.daemons = AttachedDaemons(
            self.host, topology.addresses, starts, asks_managers=self.asks_managers
        )
        self.disks = None
        self.disks_reason = "the system had its disks before the harness came"
        if not real_clock:
            self.clocks = None
            self.clocks_reason = (
                "the system is already running, so only the machine's own clock can be changed: "
                + (self._shared_clock_reason or "`real_clock = true` allows that")
            )

    @override
    def cannot_end_daemons(self) -> str | None:
        """Return why faults must not stop daemons here, or None if they can be restarted."""
        without_start = [node for node, entry in self._entries.items() if entry.start is None]
        if without_start and not self.asks_managers:
            return (
                f"{', '.join(without_start)}: the inventory does not say how to start the system: "
                'add `start = "systemctl start NAME"` to [defaults]'
            )
        return None

    def require_packages(self, packages: Sequence[str]) -> None:
        """Install nothing: the system is there."""

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Check that the daemons of all nodes are already running."""
        return self.daemons.start(specs)

    def stop(self) -> None:
        """Leave the daemons running."""

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        """Return the log files that a daemon names; where its output goes is not known."""
        del node
        return spec.logs


class AttachedDaemons(AgentDaemons):
    """Daemons that run before and after the run, each identified by the port on which it listens.

    starts: by node, the owner's command that starts stopped daemons, or None.
    asks_managers: whether the node's service manager, such as systemd, supplies that command for
        daemons without their own `start`.
    """

    starts_specs = False
    marks_exits = False
    """The harness does not write the exits of these daemons into their logs."""

    def __init__(
        self,
        host: Callable[[str], AgentHost],
        addresses: Mapping[str, str],
        starts: Mapping[str, str | None],
        *,
        asks_managers: bool = False,
    ) -> None:
        super().__init__(host, addresses, {})
        self._starts = dict(starts)
        self._declared_specs: Mapping[str, Sequence[DaemonSpec]] = {}
        self._asks_managers = asks_managers
        self._restart_commands: dict[str, Mapping[str, str | None]] = {}
        """The command that restarts each daemon, by node and name; None if it is unknown."""

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Find the running daemons, and wait until they are ready.

        Finding a daemon already shows that it listens, and its output is not available. So the
        checks `ready_port` and `ready_line` are dropped, which leaves only the system's own
        condition.

        Raises: SetupError naming a port on which no process listens.
        """
        self._declared_specs = specs
        on_nodes(specs, lambda node: self._adopt(node, specs[node]))

        adopted_specs = {}
        for node, node_specs in specs.items():
            adopted_specs[node] = [
                replace(spec, ready_port=None, ready_line=None) for spec in node_specs
            ]
        super().start(adopted_specs)

    def restart(self, node: str) -> None:
        """Find the daemons of a node that has booted, and start those that do not run."""
        self._register(node, self._declared_specs.get(node, ()), may_be_down=True)
        try:
            super().restart(node)
        except SetupError as error:
            # The node itself is back. A daemon that fails to start is for the checkers to judge.
            logger.warning("%s", error)

    def _adopt(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Hand a node's running daemons to its agent."""
        if self._asks_managers:  # the machine may have just booted, so wait for its services
            for spec in specs:
                _await_listener((self._addresses[node], require_port(spec)), spec.ready_timeout_s)
        self._register(node, specs)

    def _register(
        self, node: str, specs: Sequence[DaemonSpec], *, may_be_down: bool = False
    ) -> None:
        """Send the agent the daemons' ports and start commands.

        may_be_down: whether to accept a daemon that is not running, as after a reboot.
        """
        address = self._addresses[node]
        limit_s = _AGENT_LIMIT_S * max(1, len(specs))
        daemons: list[Value] = [
            {"name": spec.name, "port": require_port(spec), "address": address, "start": spec.start}
            for spec in specs
        ]
        request: dict[str, Value] = {
            "daemons": daemons,
            "start": self._starts[node],
            "asks_managers": self._asks_managers,
            "may_be_down": may_be_down,
        }
        try:
            self._restart_commands[node] = ask(
                self._host(node), "adopt", request, timeout_s=limit_s
            )
        except RemoteError as error:
            raise SetupError(str(error), advice=_ADVICE) from error

    def _start(self, node: str, specs: Mapping[str, DaemonSpec]) -> Collection[str]:
        """Restart killed daemons with the owner's command; return the names of those started."""
        try:
            answer = ask(self._host(node), "restart", {"names": [*specs]}, timeout_s=_AGENT_LIMIT_S)
        except RemoteError as error:
            raise SetupError(str(error)) from error
        return list(answer["started"])

    def _hold(
        self, layer: str, hold: Hold, command: str, nodes: Sequence[str], daemon: str | None
    ) -> Value:
        """Apply a fault that keeps daemons in a state, such as down, until its layer is healed."""
        if hold is Hold.DOWN:  # never stop a daemon that we could not start again
            for node in nodes:
                for name in self._names(node, daemon):
                    if self._restart_commands[node][name] is None:
                        raise self._make_restart_error(node, name)
        return super()._hold(layer, hold, command, nodes, daemon)

    def _make_restart_error(self, node: str, name: str) -> HarnessError:
        if not self._asks_managers:
            return HarnessError(f"{node}: the inventory does not say how to start the system")
        message = f"{node}: no service manager would start {name} again"
        return HarnessError(message, advice='add start="COMMAND" to its DaemonSpec')


class UntouchedHosts(Cluster):
    """Hosts to which the harness does not log in. It only connects to the ports of the system."""

    name = "inventory"
    is_attached = True

    def __init__(self, hosts: HostList) -> None:
        self._source = hosts.source
        addresses = {entry.name: entry.peer_address or entry.login.address for entry in hosts.nodes}
        self.topology = Topology(addresses=addresses, pace=hosts.pace, control=self.host)
        self.daemons = AgentDaemons(self.host, addresses, {})  # stays empty: no daemon is managed

    def forbidden(self, kind: str) -> str | None:
        """Return why a kind of fault is forbidden, as all are here, and how to allow it."""
        return f'{self._source} allows no faults: add `faults = ["{kind}"]` if it may have them'

    def host(self, node: str) -> NoReturn:
        raise UsageError(f"{node} is not entered, since {self._source} allows no faults")

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        on_nodes(specs, lambda node: self._await_ports(node, specs[node]))

    def _await_ports(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        for spec in specs:
            address = (self.topology.addresses[node], require_port(spec))
            if reason := _await_listener(address, _CONNECT_LIMIT_S):
                target = f"{address[0]}:{address[1]}"
                message = f"{node}: {spec.name} does not answer at {target}: {reason}"
                raise SetupError(message, advice=_ADVICE)


def require_port(spec: DaemonSpec) -> int:
    """Return the port that identifies a running daemon. Raises: UsageError without one."""
    port = spec.ready_port or next(iter(spec.ports), None)
    if port is None:
        message = f"the daemon {spec.name} names no port, by which one that runs already is found"
        raise UsageError(message, advice="give its DaemonSpec a ready_port")
    return port


def _await_listener(address: tuple[str, int], limit_s: float) -> str | None:
    """Wait until a port accepts connections. Return None once it does, or else the last error."""
    return wait_until(partial(_find_connection_error, address), limit_s, _POLL_S)


def _find_connection_error(address: tuple[str, int]) -> str | None:
    """Try to connect. Return the reason for a failure, or None on success."""
    try:
        socket.create_connection(address, timeout=_CONNECT_LIMIT_S).close()
    except OSError as error:
        return error.strerror or str(error)
    return None
