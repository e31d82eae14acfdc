"""The addresses at which a test's own drivers reach the nodes.

The problem: the nodes know each other by their *peer addresses*, which may exist only in a private
network. And a driver should see what it would on a real network: a `connect` that times out,
keepalive, and the addresses that nodes advertise.

The method: if the test is in the network of the run's clients, it gets the peer addresses, and the
cluster is *direct*. Otherwise it gets a loopback address for each node, which leads nowhere else.
For a test in the machine's network, embedded hosts have these as their peer addresses (`sites.py`).
Other nodes get them as *aliases*, which they learn too (`cluster/agent/faults/aliases.py`).

- A Python socket that connects to either address passes `socket_hooks.py`. It is redirected to the
  peer address, and moved into the nodes' network (`handover.py`). If that fails it is stopped, and
  the run is unknown, since the test may take the error for one of the system.
- Drivers in C and other programs meet a `Relay` at the loopback address. Their connection is a
  *stray* if it goes to a peer address at which the relay cannot listen. That too makes the run
  unknown.

A driver may outlive its cluster. So addresses that a test has learned refuse it from then on.
"""

import errno
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from splitbrain.cluster.embedded.network_namespace import is_program_private
from splitbrain.cluster.embedded.subnet import Subnet
from splitbrain.core import script
from splitbrain.core.errors import UsageError
from splitbrain.core.scenario import Inject
from splitbrain.core.script import ClusterDescription, Remark, ScriptStep, UseAddress
from splitbrain.engine.controller.background import repeating
from splitbrain.pytest_plugin.steps import handover, socket_hooks
from splitbrain.pytest_plugin.steps.relay import Relay
from splitbrain.pytest_plugin.steps.sites import Site, reserving_subnet
from splitbrain.pytest_plugin.steps.socket_hooks import (
    LOCALHOST,
    get_subnet,
    host_owners,
    port_owners,
)
from splitbrain.util.linux import identify_network, list_tcp_sockets

__tracebackhide__ = True

POLL_S = 0.5
_MOST_NODES = 254
_KEEP_PORTS = (
    *(script.Send, script.AwaitReply, script.TryCondition, script.Remark, script.UseAddress),
    *(script.WatchLog, script.BeginObjectives, script.EndObjectives, script.PauseLoad),
    *(script.BeginOperation, script.EndOperation, Inject),
)
"""The steps that neither start nor end a server, nor wait for that.

`Inject` only schedules a fault, for which the next step waits.
"""


class Addresses:
    """The addresses of one cluster, from the beginning of its block until `close`.

    folder: the one that the test shares with its run.
    warn: raises a guard for the test's current line.
    """

    def __init__(
        self, folder: Path, description: ClusterDescription, site: Site, warn: Callable[[str], None]
    ) -> None:
        self.used_nodes: dict[str, None] = {}
        """The nodes that the test's drivers have reached, or can reach."""
        self._folder = folder
        self._site = site
        self._warn = warn
        self._peer_addresses = description.peer_addresses
        self._node_by_peer_address = {at: node for node, at in self._peer_addresses.items()}
        self._network = identify_network()
        self._is_direct = description.network in (None, self._network)
        self._thread = threading.current_thread()
        self._process = os.getpid()
        self._lock = threading.RLock()
        self._cleanup = ExitStack()
        self._is_polling = False
        self._is_closed = False
        self._aliases: dict[str, str] = {}
        """The alias of each node, once the test has asked for one."""
        self._node_by_alias: dict[str, str] = {}
        self._forwards: dict[int, tuple[str, int]] = {}
        """By a port of localhost, the node and the port to which it leads."""
        self._announced_nodes: set[str] = set()
        self._remarks: dict[Remark, None] = {}
        self._relay = Relay(folder, self._peer_addresses)
        sockets = () if self._is_direct else list_tcp_sockets()
        self._earlier_connections = {(it.port, it.peer_host, it.peer_port) for it in sockets}
        """The kernel lists a closed one for a minute, also one to an earlier cluster."""

        # Embedded hosts have a subnet to themselves, so a floating address in it is theirs too.
        # Other nodes may share theirs with machines that other tests need.
        subnet = Subnet(site.subnet)
        own_subnet = subnet.prefix
        self._owned_hosts = {
            own_subnet if get_subnet(host) == own_subnet else host
            for host in self._node_by_peer_address.keys() - {LOCALHOST}
        }
        self._is_on_loopback = subnet.is_loopback and self._owned_hosts == {own_subnet}
        self._relays_peers = False
        if not self._is_direct:
            socket_hooks.install_audit_hook()
            host_owners.update(dict.fromkeys(self._owned_hosts, self))
        # In `driver.connect((cluster.address(node), port))`, Python looks `connect` up first.
        if description.network is not None:
            socket_hooks.install_redirection()
        if site.is_known:  # drivers of the replaced cluster go on
            self._expect_drivers()

    def prepare_use(self, node: str, *, by_alias: bool) -> UseAddress | None:
        """Return the step that tells the run of a driver for a node, unless it knows everything."""
        with self._lock:
            # A direct cluster keeps the loopback addresses of the one that it replaces.
            needs_aliases = by_alias and (not self._is_direct or bool(self._site.relayed_nodes))
            is_first = needs_aliases and not (self._aliases or self._is_on_loopback)
            if is_first:
                self._claim_aliases()
            self.used_nodes[node] = None
            if node in self._announced_nodes and not is_first:
                return None
            self._announced_nodes.add(node)
            return UseAddress(node, aliases=self._aliases if is_first else {})

    def take_unannounced(self) -> list[UseAddress]:
        """Return the steps for nodes that a driver has found by itself."""
        with self._lock:
            nodes = [node for node in self.used_nodes.copy() if node not in self._announced_nodes]
            self._announced_nodes.update(nodes)
        return [*map(UseAddress, nodes)]

    def open(self, node: str) -> str:
        """Return a host at which a node can be reached, after `prepare_use`. Raises: UsageError."""
        host = self._aliases.get(node) or self._peer_addresses[node]
        self._expect_drivers()
        if self._aliases or self._relays_peers:
            self._begin_polling()
            for guard in self._relay.open(node, host):
                self._warn(guard)
            self._site.relayed_nodes.add(node)
        return host

    def forward(self, node: str, port: int, local_port: int) -> None:
        """Let a port of localhost lead to a port of a node. Raises: UsageError."""
        self._expect_drivers()
        with self._lock:
            if self._forwards.get(local_port) == (node, port):
                return
            if local_port in port_owners:
                message = f"the local port {local_port} already leads to another node or port"
                raise UsageError(message, advice="choose another with to=")
            self._relay.forward(node, port, local_port)
            self._forwards[local_port] = (node, port)
            port_owners[local_port] = self
        socket_hooks.install_audit_hook()
        self._begin_polling()

    def reveal_peer_address(self, node: str) -> str:
        """Return the address by which the nodes know a node."""
        self._expect_drivers()
        return self._peer_addresses[node]

    def follow_step(self, step: ScriptStep) -> None:
        """Catch up with the servers that a step may have started or ended."""
        if not isinstance(step, _KEEP_PORTS):
            self._relay.refresh()

    def collect_remarks(self) -> list[Remark]:
        """Return what the run must report about the test's drivers."""
        self._follow_connections()
        # A driver that the hooks do not see may have talked to another program.
        problems = [Remark(problem, spoils_test=True) for problem in self._relay.problems]
        return [*problems, *self._remarks.copy()]

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
        self._cleanup.close()
        self._relay.close()
        for local_port in self._forwards:
            del port_owners[local_port]
        # Nothing can leave a private network, and its next run may need the peer addresses.
        if not self._site.is_known or is_program_private():
            for host in self._owned_hosts:
                if host_owners.get(host) is self:
                    del host_owners[host]

    # The next three methods are those of `socket_hooks.Owner`. Threads in other networks belong to
    # runs, for which the addresses mean something else.

    def redirect(self, driver: socket.socket, host: str, port: int) -> tuple[str, int]:
        if self._is_closed or identify_network() != self._network:
            return host, port
        if host == LOCALHOST:
            node, port = self._forwards[port]
        elif host in self._node_by_alias:
            node = self._node_by_alias[host]
        else:
            return host, port
        if not self._is_direct:
            self._hand_over(driver, self._peer_addresses[node])
        return self._peer_addresses[node], port

    def admit(self, driver: socket.socket, host: str, port: int) -> None:
        if identify_network() != self._network or handover.is_moved(driver):
            return
        if self._is_closed:
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"the cluster at {host} has ended")
        if host in self._node_by_alias:  # the call has passed no wrapper
            self._prepare_relay(driver, self._node_by_alias[host], port)
        elif get_subnet(host) not in map(get_subnet, self._node_by_alias):
            self._hand_over(driver, host)

    def expect_program(self) -> None:
        is_test = threading.current_thread() is self._thread and os.getpid() == self._process
        if is_test and not self._is_closed:
            self._relay.refresh()

    def _expect_drivers(self) -> None:
        """Prepare for a driver that knows one node, and may learn from it of all the others."""
        self._site.is_known = True
        if self._is_direct or os.getpid() != self._process:
            return
        with self._lock:
            if self._is_on_loopback and not (self._relays_peers or self._is_closed):
                self._relays_peers = True
                self._relay.open_peer_addresses()
        self._begin_polling()

    def _claim_aliases(self) -> None:
        if len(self._peer_addresses) > _MOST_NODES:
            message = f"at most {_MOST_NODES} nodes can be reached from outside of their network"
            raise UsageError(message, advice="use pytest --cluster embedded")
        site = self._site.aliases = self._site.aliases or Site()
        self._cleanup.enter_context(reserving_subnet(site, is_loopback=True))
        self._site.is_known = site.is_known = True
        subnet = Subnet(site.subnet).prefix
        self._aliases = {node: f"{subnet}.{at}" for at, node in enumerate(self._peer_addresses, 1)}
        self._node_by_alias = {alias: node for node, alias in self._aliases.items()}
        host_owners[subnet] = self
        socket_hooks.install_audit_hook()

    def _hand_over(self, driver: socket.socket, host: str) -> None:
        """Move a socket to the network of a host, which may also be a node's floating address."""
        self._site.is_known = True
        node = self._node_by_peer_address.get(host)
        if node is not None:
            self.used_nodes[node] = None
        if not handover.is_moved(driver):
            with self._reporting_stop(node or host):
                handover.move(driver, self._folder)

    def _prepare_relay(self, driver: socket.socket, node: str, port: int) -> None:
        with self._reporting_stop(node):
            if driver.type != socket.SOCK_STREAM:
                raise OSError("only TCP is relayed; send to cluster.peer_address(node)")
            if os.getpid() == self._process and port > 0:  # a fork must not change the listeners
                self._relay.prepare_port(node, port)

    @contextmanager
    def _reporting_stop(self, node: str) -> Iterator[None]:
        """Make the run unknown if an error of this context keeps a driver from its node."""
        try:
            yield
        except OSError as error:
            text = f"splitbrain has stopped a connection to {node}: {error.strerror or error}"
            self._remarks[Remark(text, spoils_test=True)] = None
            raise OSError(errno.ENETUNREACH, text) from None

    def _begin_polling(self) -> None:
        def poll() -> None:
            self._relay.poll()
            self._follow_connections()

        with self._lock:
            if not (self._is_polling or self._is_closed):
                self._is_polling = True
                self._cleanup.enter_context(repeating(poll, POLL_S, name="ports of nodes"))

    def _follow_connections(self) -> None:
        """Note the connections to peer addresses in the test's own network, also closed ones."""
        if self._is_direct:
            return
        sockets = list_tcp_sockets()
        taken_ports = {it.port for it in sockets if it.is_wildcard}
        for it in sockets:
            node = self._node_by_peer_address.get(it.peer_host)
            if node is None or (it.port, it.peer_host, it.peer_port) in self._earlier_connections:
                continue
            if not self._is_on_loopback:
                text = (
                    f"a driver in C or another program cannot reach {node} at {it.peer_host}, "
                    "which here may be somebody else's; give it cluster.address(node), and let it "
                    "follow no address that nodes advertise"
                )
                # From a private network it has reached nobody.
                self._remarks[Remark(text, spoils_test=not is_program_private())] = None
            elif (it.peer_host, it.peer_port) in self._relay.served:
                self.used_nodes[node] = None
            elif it.peer_port in taken_ports:
                text = (
                    f"a driver in C or another program has not reached port {it.peer_port} of "
                    f"{node}, but a program of this machine that listens on it at all addresses; "
                    "stop that, or use pytest --cluster embedded"
                )
                self._remarks[Remark(text, spoils_test=True)] = None
