"""The cluster `vagrant:DIR`: the machines of the user's own Vagrantfile.

The machines are treated as an inventory (a list of the user's own hosts) whose entries come from
Vagrant. Each is checked, claimed for the run, and restored afterwards. Being virtual machines, they
also allow power cuts, reboots and changes to their clocks.

A *project* is the folder with the Vagrantfile, and a *source* is the value of `--cluster`. A
*private* libvirt is one that the harness starts itself, in a network namespace of its own.
"""

import contextlib
import errno
import socket
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from splitbrain.cluster.inventory.attached import AttachedInventory
from splitbrain.cluster.inventory.claims import HostInUseError, InventoryHost
from splitbrain.cluster.inventory.cluster import Inventory, InventoryRunning
from splitbrain.cluster.inventory.hosts_file import HostList, NodeEntry
from splitbrain.cluster.inventory.preflight import (
    Condition,
    HostNeeds,
    check_hosts,
    suggest_memory_mb,
)
from splitbrain.cluster.lease import LEASE_S
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.login import Login
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.cluster.vagrant.acceleration import EMULATED_PACE
from splitbrain.cluster.vagrant.local_network import require_local_network
from splitbrain.cluster.vagrant.machines import Machines
from splitbrain.cluster.vagrant.project import Project, select_machines
from splitbrain.cluster.vagrant.vagrant_command import RUNNING
from splitbrain.cluster.vagrant.virtual_cluster import VirtualCluster
from splitbrain.core.cluster_kind import Examined
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Topology
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.util.polling import tries

_CONNECT_LIMIT_S = 5.0
_POLL_S = 1.0

_passed_checks: dict[tuple[HostList, HostNeeds], Mapping[str, Condition]] = {}
"""The results of host checks that found no problem, which later runs of this process reuse."""


class ProjectCluster(VirtualCluster[InventoryRunning], Inventory):
    """The `Cluster` of some machines of a Vagrantfile, which stay up after the run.

    Most methods here adjust one step of a base class:

    - `Inventory.up` calls `_check_hosts` (with `_get_needs`), `_may_reboot` and `_create_facets`.
      Then it calls `_open` and `_claim_host` for each machine. A claim is a lock on the machine,
      which expires after `LEASE_S` unless the controller renews it.
    - `VirtualCluster` cuts the power through `_power`, and calls `_await_reboot` after each boot.

    Unlike an ordinary inventory, this one has only the machines' names until `reach` has run.
    """

    _packages_advice = "add that to the provisioner, and run `vagrant provision`"

    def __init__(self, source: str, project: Project, names: Sequence[str]) -> None:
        self._project = project
        self._names = names
        self._machines: Machines | None = None
        """Controls the machines' power. None before `reach`, and for unsupported providers."""
        self._off = set()
        """The machines that are without power right now."""
        self._checked_ports: set[tuple[str, int]] = set()
        # Until the machines are up, their addresses are unknown.
        entries = (_make_entry(Login(name=name, address=""), peer_address=None) for name in names)
        super().__init__(HostList(source=source, nodes=tuple(entries)))
        self._connections = project.connections()

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Enter the machines' network, if they are in a private libvirt."""
        self._project.vagrant()  # called only to start the private libvirt, if there is one
        with self._project.libvirt_host.inside():
            yield

    @property
    def shape(self) -> object:
        """What two clusters must have in common for one to reuse the machines of the other."""
        return self._project.folder, tuple(self._names), tuple(self._mounts)

    def precheck(self) -> None:
        """Skip the early check, because SSH keys exist only once Vagrant has made the machines."""

    def reach(self) -> None:
        """Start the machines that are down, and complete the inventory. Raises: SetupError."""
        peer_addresses = self._project.reach(self._names, self._show)
        self._machines = self._project.power(self._names)
        is_emulated = self._machines is not None and self._machines.is_emulated(self._names[0])
        entries = tuple(
            _make_entry(self._project.logins[name], peer_addresses[name]) for name in self._names
        )
        pace = EMULATED_PACE if is_emulated else 1.0
        self._use_hosts(replace(self._host_list, nodes=entries, pace=pace))

    def up(self) -> None:
        """Start the machines that are down, check all, and claim them."""
        self._require_down()
        self.reach()
        require_local_network(self.topology.addresses.values())
        self._checked_ports.clear()
        super().up()

    def renew(self) -> None:
        """Prepare machines that were kept from one run for the next."""
        self._checked_ports.clear()
        super().renew()

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes, once it is clear that clients would reach them."""
        on_nodes(specs, lambda node: self._check_ports(node, specs[node]))
        return super().start(specs)

    def cannot_cut_power(self) -> str | None:
        # Before the cluster is up, `_machines` may be None just because `reach` has not run yet.
        if self._running is not None and self._machines is None:
            return "power cuts need machines of VirtualBox, or of a libvirt on this computer"
        return None

    def _check_ports(self, node: str, specs: Sequence[DaemonSpec]) -> None:
        """Check the daemons' ports once in each run, before the daemons start.

        A refused connection is the good case: the port is reachable, and still free.

        Raises: SetupError for a port behind a firewall, or one that a service has taken.
        """
        for spec in specs:
            port = spec.ready_port
            if port is None or (node, port) in self._checked_ports:
                continue
            self._checked_ports.add((node, port))

            address = (self.topology.addresses[node], port)
            try:
                with self._project.libvirt_host.inside():
                    socket.create_connection(address, _CONNECT_LIMIT_S * self.topology.pace).close()
            except OSError as error:
                if error.errno == errno.ECONNREFUSED:
                    continue
                message = f"{node}: clients cannot reach {address[0]}:{port}: {error}"
                advice = "let the provisioner open that port, or stop firewalld or ufw"
                raise SetupError(message, advice=advice) from error

            # Something accepted the connection. That is expected only with --attach, which tests a
            # system that is already running.
            if not self.is_attached:
                message = f"{node}: a service already listens on port {port} of {spec.name}"
                raise SetupError(message, advice="test that service with --attach, or stop it")

    def _check_hosts(self) -> Mapping[str, Condition]:
        """Check the machines, unless they have passed in an earlier run of this process."""
        key = (self._host_list, self._get_needs())
        if key in _passed_checks:
            return _passed_checks[key]
        conditions = check_hosts(self._host_list, self._connections, self._get_needs())
        if not any(condition.problems for condition in conditions.values()):
            _passed_checks[key] = conditions
        return conditions

    def _claim_host(self, node: str, *, after_reboot: bool = False) -> None:
        """Claim a machine. If a crashed run still holds it, wait until its lease expires."""
        for _ in tries(LEASE_S, _POLL_S):
            with contextlib.suppress(HostInUseError):
                super()._claim_host(node, after_reboot=after_reboot)
                return

        # This last attempt raises HostInUseError if the machine is still held.
        super()._claim_host(node, after_reboot=after_reboot)

    def _get_needs(self) -> HostNeeds:
        megabytes = suggest_memory_mb(self._memory_mb)
        return replace(
            super()._get_needs(),
            memory_advice=f"set the provider's `memory = {megabytes}`, and run `vagrant reload`",
            right_clock=False,  # the run sets the clocks itself
        )

    def _create_facets(self, topology: Topology, *, real_clock: bool) -> None:
        # A power cut loses whatever a virtual machine has not synced to its disk.
        super()._create_facets(replace(topology, loses_unsynced=True), real_clock=real_clock)

    def _open(self, node: str) -> InventoryHost:
        entry = self._entries[node]
        # This callback makes SSH calls fail at once while the machine is off.
        obstacle = partial(self._obstacle, node)
        return self._connections.host(
            entry.login, kind=InventoryHost, sudo=entry.sudo, obstacle=obstacle
        )

    def _may_reboot(self, container: Condition) -> bool:
        """Forbid reboots of machines that are containers, which share a kernel with their host.

        The command `reboot` would stop such a container, and nothing would start it again.
        """
        del container
        return False

    def _power(self) -> Machines:
        assert self._machines is not None
        return self._machines

    def _await_reboot(self, node: str, before: str) -> Mapping[str, Value]:
        """Wait for a boot id other than `before`, and restore the claim that the boot erased."""
        proof = super()._await_reboot(node, before)
        self._claim_host(node, after_reboot=True)
        return proof


class AttachedProjectCluster(ProjectCluster, AttachedInventory):
    """Machines whose provisioner has installed and started the system."""

    # Ask each machine's service manager, such as systemd, how to restart a daemon.
    asks_managers = True


def create(
    source: str = "", node_count: int | None = None, *, attach: bool = False
) -> ProjectCluster:
    """Return the cluster of the first `node_count` machines that a source selects."""
    project, names = select_machines(source)
    if node_count is not None and node_count > len(names):
        message = f"{node_count} nodes are requested, and {source} has {len(names)}"
        raise UsageError(message, advice=f"use --nodes {len(names)}, or define more machines")
    cluster_class = AttachedProjectCluster if attach else ProjectCluster
    return cluster_class(source, project, names[:node_count])


def examine(source: str) -> Iterator[Examined]:
    """Check each machine that runs; none is started."""
    with _enter_running_machines(source) as (cluster, down):
        if cluster is not None:
            yield from cluster.examine()
    for name, state in down.items():
        yield (
            name,
            "DEGRADED",
            [(f"it is {state}, so it was not checked", "the next run starts it")],
        )


def cleanup(source: str) -> Iterator[str]:
    """Restore the running machines after a controller has died; yield a line for each machine."""
    with _enter_running_machines(source) as (cluster, down):
        for name, state in down.items():
            yield f"{name}: it is {state}; the next run starts and cleans it"
        if cluster is not None:
            yield from cluster.cleanup()


@contextlib.contextmanager
def _enter_running_machines(
    source: str,
) -> Iterator[tuple[ProjectCluster | None, Mapping[str, str]]]:
    """Yield the cluster of the selected machines that run, and the states of the others."""
    project, names = select_machines(source)
    states = {name: project.status()[name].state.replace("_", " ") for name in names}
    running = [name for name in names if states[name] == RUNNING]
    down = {name: states[name] for name in names if name not in running}
    if not running:
        yield None, down
        return

    cluster = ProjectCluster(source, project, running)
    with cluster.entered():
        cluster.reach()
        yield cluster, down


def _make_entry(login: Login, peer_address: str | None) -> NodeEntry:
    return NodeEntry(
        name=login.name,
        login=login,
        peer_address=peer_address,
        sudo=None if login.user == "root" else Sudo(),
        reboot=True,
        real_clock=True,
    )
