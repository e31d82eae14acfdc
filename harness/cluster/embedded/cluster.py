"""Hosts made of Linux namespaces on this machine, each with a root, a network and an sshd.

All hosts of a run are connected to a bridge in a network namespace that only the run's threads are
in, so no packet leaves it and runs cannot reach each other. The kernel ends every host with the
controller.

`up` creates the bridge, prepares a folder for each host, boots the hosts and installs the agent on
them. All that exists until `down` is kept in `_Running`. A reboot or a power cut kills the host's
init process and boots a new one from the same folder. A background thread does so for hosts that
reboot by themselves. Each node has a lock that keeps reboots, `renew` and `down` apart.

The kernel kills a host when the thread that launched it ends. So all hosts are launched by
`_Running.parent`, an executor whose one thread lasts until `down`.

The controller has two addresses on the bridge. Clients use one that network faults can hit. SSH
uses the other, which is never cut off. `CLIENTS` is the name under which network faults treat all
clients as one more node.

`PrivateNetwork.entered` and `visited` both move the calling thread into the network for the length
of a `with` block. `visited` requires that the network exists, and so works only while some thread
is within `entered`.
"""

import contextlib
import logging
import os
import shutil
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import override

from splitbrain.cluster.agent_bytecode import agent_bytecode
from splitbrain.cluster.agent_client import AgentChannel, put_agent
from splitbrain.cluster.clock_libraries import clock_libraries
from splitbrain.cluster.embedded.clients import ClientsNetwork
from splitbrain.cluster.embedded.disk import disk_reason
from splitbrain.cluster.embedded.host import (
    BOOT_LIMIT_S,
    REBOOT_STATUS,
    VETH,
    HostPlan,
    HostProcess,
    boot_script,
    last_lines,
    prepare_folder,
    require_tools,
)
from splitbrain.cluster.embedded.inbox import as_file
from splitbrain.cluster.embedded.kind import KIND
from splitbrain.cluster.embedded.network_namespace import PrivateNetwork, is_program_private
from splitbrain.cluster.embedded.preflight import preflight, status
from splitbrain.cluster.embedded.reply_watch import watching_replies
from splitbrain.cluster.embedded.setgroups import ignore_setgroups
from splitbrain.cluster.embedded.state import RunState, sweep
from splitbrain.cluster.embedded.subnet import (
    ALLOW_LOOPBACK,
    HALVE_LOOPBACK,
    WHOLE_LOOPBACK,
    Subnet,
)
from splitbrain.cluster.embedded.user_namespace import has_one_id, is_inside
from splitbrain.cluster.network import AgentNetwork
from splitbrain.cluster.packages import finish_installation, install_here, missing_here
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import first_error, run_tool
from splitbrain.cluster.ssh.connection import Endpoint, connect_directly
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.login import Login
from splitbrain.cluster.ssh_cluster import Running, SshCluster
from splitbrain.core.errors import RemoteError, SetupError, UsageError
from splitbrain.core.facets import CLIENTS, Branches
from splitbrain.core.host import Topology
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

__all__ = ["Embedded", "preflight", "status", "sweep"]

logger = logging.getLogger(__name__)

NODE_LIMIT = 200
DISKS = ("memory", "ext4")
_TOOLS = ("unshare", "setpriv", "ip", "sshd")
_SSH_LIMIT_S = 20.0
_WRITTEN_PATHS = tuple(
    Path("/", name)
    for name in (
        *("home", "root", "run", "tmp", "usr/local", "var/lib"),
        *("etc/hostname", "etc/hosts", "etc/passwd", "etc/shadow"),
    )
)
"""Files and directories that hosts or their daemons write to."""
_KERNEL_FOLDERS = ("dev", "proc", "sys")
_WATCH_S = 0.2


@dataclass(slots=True, kw_only=True)
class _Running(Running):
    """What exists between `up` and `down`."""

    state: RunState
    """The run's folder on this machine, which holds the folders of the hosts."""
    client_key: KeyPair
    host_keys: Mapping[str, KeyPair]
    plans: Mapping[str, HostPlan]
    processes: dict[str, HostProcess]
    boots: dict[str, int]
    """How often each host was launched."""
    clients: ClientsNetwork
    """The agent through which network faults act on the clients."""


class Embedded(SshCluster[_Running]):
    """The `Cluster` of embedded hosts; needs root, of the machine or of a user namespace.

    disk: where the hosts' files are: "memory", or "ext4" for a separate disk for each host, which
        loses unsynced data when its power is cut.
    clocks_reason, network_reason: why this facet is missing, or None.
    """

    name = "embedded"
    cluster_kind = KIND
    outlives_run = False
    _has_taps = True
    hidden_dirs = ("/home", "/root", "/tmp", "/mnt", "/media")
    """Hosts share this machine's files, but see these directories only after `mount`."""

    def __init__(self, node_count: int = 5, disk: str = "memory") -> None:
        if disk not in DISKS:
            message = f"the disk of an embedded host is one of {', '.join(DISKS)}, not {disk!r}"
            raise UsageError(message)
        if not 1 <= node_count <= NODE_LIMIT:
            raise UsageError(f"an embedded cluster has 1 to {NODE_LIMIT} nodes, not {node_count}")
        self._subnet = Subnet()
        addresses = self._subnet.list_nodes(node_count)
        self._own_disks = disk == "ext4"
        self._withholds_addresses = False
        self.branches: Branches | None = None
        """Saves the state of the whole cluster. Only a run in an emulated machine sets it."""
        self._private_network = PrivateNetwork()
        self._reboot_locks = {node: threading.RLock() for node in addresses}
        self._down = threading.Event()
        self._interrupted = threading.Event()
        self._create_facets(Topology(addresses=addresses), real_clock=False)

    @property
    def topology(self) -> Topology:  # type: ignore[override]
        is_private = self._private_network.exists or is_program_private()
        if is_private or self._subnet.is_loopback or not self._withholds_addresses:
            return self._topology
        # Outside the private network, 10.77.x.x may belong to somebody else. Return 127.77.x.x
        # instead, so that a client that connects now sends nothing off this machine.
        loopback = {
            node: "127" + ip.removeprefix("10") for node, ip in self._topology.addresses.items()
        }
        return replace(self._topology, addresses=loopback)

    def withhold_addresses(self) -> None:
        """Make `topology` hide the real addresses while there is no private network."""
        self._withholds_addresses = True

    def choose_subnet(self, number: int) -> None:
        self._subnet = Subnet(number)
        addresses = self._subnet.list_nodes(len(self._topology.nodes))
        self._create_facets(replace(self._topology, addresses=addresses), real_clock=False)

    def dispense_with_leases(self) -> None:
        """Start no process, and no second connection to each host, to renew the leases."""
        self.needs_lease = False

    def entered(self) -> contextlib.AbstractContextManager[None]:
        """Enter the private network, for this thread and its children."""
        return self._private_network.entered()

    def require_packages(self, packages: Sequence[str]) -> None:
        """Install missing packages on this machine, whose programs the hosts use."""
        finish_installation()
        missing = missing_here(packages)
        # `is_inside` means inside a user namespace, whose root cannot install packages.
        if missing and is_inside():
            message = f"this machine lacks the packages {', '.join(missing)}"
            advice = "`splitbrain doctor --fix --system NAME` installs what a system needs"
            raise SetupError(message, advice=advice)
        if missing:
            install_here(missing)

    def mount(self, paths: Sequence[str]) -> None:
        """Set the paths of this machine that hosts will mount read-only.

        Raises: UsageError for a path that hosts write to, or that the kernel provides.
        """
        for path in map(Path, paths):
            hidden_path = _find_hidden_host_path(path)
            if hidden_path is not None:
                reason = f"they need a {hidden_path} of their own"
                message = f"hosts cannot have {path} of this machine: {reason}"
                raise UsageError(message, advice="name a directory inside it, or a copy elsewhere")
        self._mounts = paths

    def up(self) -> None:
        """Bring the hosts up.

        Raises: SetupError naming the host and the reason; `down` removes what was started.
        """
        self._require_down()
        require_root()
        if self._own_disks and (reason := disk_reason()) is not None:
            raise SetupError(f"the hosts cannot have separate disks: {reason}")
        require_tools(_TOOLS)
        for line in sweep():  # removes what dead runs have left on this machine
            logger.info("%s", line)

        self._down.clear()
        self._interrupted.clear()
        self._create_facets(self._topology, real_clock=False)
        with self._private_network.visited():
            self._create_bridge()
            self._drop_unsupported_facets()
            self._running = running = self._prepare_state_or_remove(RunState.create())
            self._boot(self._topology.nodes)
            on_nodes(self._topology.nodes, self._install_agent)
            if self.needs_lease:
                self._renew_leases(running)
        threading.Thread(target=self._watch, name="embedded-hosts", daemon=True).start()

    def _renew_leases(self, running: _Running) -> None:
        """Keep telling the agents that the controller lives, or they would heal their faults."""
        key = str(running.state.path / "client_key")
        logins = [
            Login(
                name=node,
                address=address,
                host_keys=(running.host_keys[node].public,),
                key_files=(key,),
                source=self._subnet.control,
            )
            for node, address in self._topology.addresses.items()
        ]
        running.renew_leases([(login, None) for login in logins], running.state.path / "lease.log")

    @property
    def shape(self) -> Value:
        """The settings in which two clusters must agree to be interchangeable."""
        return [len(self._topology.nodes), self._subnet.number, self._own_disks, *self._mounts]

    def renew(self) -> None:
        """Restart all hosts with empty disks, so that nothing of earlier runs is left on them.

        Raises: SetupError naming the host and the reason; `down` removes what is left.
        """
        running = self._require_running()
        with contextlib.ExitStack() as stack, self._private_network.visited():
            for lock in self._reboot_locks.values():
                stack.enter_context(lock)
            running.clients.end()
            for process in running.processes.values():
                process.kill()
            for node, process in running.processes.items():
                process.await_death()
                running.hosts[node].close()
            for node, plan in running.plans.items():
                shutil.rmtree(plan.folder)
                self._prepare_folder(plan, running.host_keys[node], running.client_key)
            self._create_facets(self._topology, real_clock=False)
            self._drop_unsupported_facets()
            self._boot(self._topology.nodes)
            on_nodes(self._topology.nodes, self._install_agent)

    def interrupt(self) -> None:
        self._interrupted.set()
        super().interrupt()

    def down(self) -> None:
        """Undo every fault by removing the hosts, with everything on them; idempotent.

        Raises: SetupError when something cannot be removed; the rest is removed all the same.
        """
        running = self._running
        self._running = None
        self._down.set()
        if running is None:
            return
        # The hosts are killed at once. The callbacks then run from the last to the first, each even
        # if another has failed.
        with contextlib.ExitStack() as stack:
            if is_program_private():  # any other network ends as a whole, which is far quicker
                stack.callback(self._remove_bridge)
            stack.callback(running.state.remove)
            stack.callback(running.parent.shutdown)
            for process in running.processes.values():
                process.kill()  # a reboot that waits for this host then ends, and frees its lock
            for lock in self._reboot_locks.values():
                stack.enter_context(lock)
            for process in running.processes.values():
                # Kill again: a reboot may have launched a new process before its lock was taken.
                stack.callback(process.await_death)
                process.kill()
            stack.callback(running.disconnect)
            stack.callback(running.clients.end)

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes, and wait until each is ready.

        What has been installed is synced first, since the power may be cut from now on.
        """
        for process in self._require_running().processes.values():
            process.sync()
        return super().start(specs)

    def _reboot(self, node: str) -> Mapping[str, Value]:
        """Cut a node's power, and start it again.

        The base class calls this method and `_cut_and_start` with the nodes' locks held. It
        restores the active faults and the daemons afterwards. The result is the fault's *proof*,
        the evidence that it took hold.
        """
        processes = self._require_running().processes
        before = processes[node]
        before.kill()
        before.await_death()
        self._boot_again([node])
        return _make_reboot_proof(before, processes[node])

    def cannot_cut_power(self) -> str | None:
        if self._own_disks:
            return None
        return "the hosts' disks are in memory and lose nothing; use --disk ext4"

    def _cut_and_start(self, nodes: Sequence[str]) -> Mapping[str, Mapping[str, Value]]:
        """Cut the power of nodes together and boot them again; return the proof for each."""
        running = self._require_running()
        began_s = time.monotonic()
        before = {node: running.processes[node] for node in nodes}
        # The kernel closes the connections of killed processes, but a machine without power sends
        # nothing. So the hosts leave the bridge first. One that has just died has left it already.
        with self._private_network.visited():
            unplug = "".join(f"link set {host.interface} nomaster\n" for host in before.values())
            run_tool(("ip", "-force", "-batch", "-"), stdin=unplug)
        for process in before.values():
            process.kill()
        on_nodes(nodes, lambda node: before[node].await_death(lose_unsynced=True))
        cut_s = round(time.monotonic() - began_s, 3)
        self._boot_again(nodes)
        return {
            node: {**_make_reboot_proof(before[node], running.processes[node]), "cut_s": cut_s}
            for node in nodes
        }

    def _remove_bridge(self) -> None:
        """Remove the bridge and all veth pairs: the next cluster may use the same network.

        A veth pair may outlive its host and disappear at any moment.
        """
        with contextlib.suppress(SetupError), self._private_network.visited():
            for _, name in socket.if_nameindex():
                if name == "br0" or VETH.match(name):
                    with contextlib.suppress(SetupError):
                        _ip(f"link delete {name}")
            if self._subnet.is_loopback:
                _ip(WHOLE_LOOPBACK)

    def _create_bridge(self) -> None:
        self._remove_bridge()
        _ip(
            "link set lo up",
            # Without a MAC address the bridge takes that of a port, which changes at a reboot.
            "link add br0 address 02:01:00:00:00:01 type bridge forward_delay 0",
            f"addr add {self._subnet.clients}/{self._subnet.mask_length} dev br0 scope global",
            f"addr add {self._subnet.control}/{self._subnet.mask_length} dev br0 scope global",
            "link set br0 up",
        )
        if self._subnet.is_loopback:
            _route_loopback()

    def _create_facets(self, topology: Topology, *, real_clock: bool) -> None:
        """Create all facets anew, without any active fault.

        real_clock: whether faults set the hosts' own clocks. These hosts share the clock of this
        machine, so faults skew only the time that daemons see.
        """
        super()._create_facets(topology, real_clock=real_clock)
        self.stress.confined = True

    def _drop_unsupported_facets(self) -> None:
        """Remove the network or clock facet if this machine cannot support it, and note why."""
        self.network_reason = nft_reason()
        if self.network_reason is not None:
            self.network = None
        try:
            self._libraries = clock_libraries()
            self.clocks_reason = None
        except SetupError as error:
            self._libraries = {}
            self.clocks_reason = str(error)
            self._lose_clocks()

    def _prepare_state_or_remove(self, state: RunState) -> _Running:
        try:
            return self._prepare_state(state)
        except BaseException:
            state.remove()
            raise

    def _prepare_state(self, state: RunState) -> _Running:
        """Create the keys, folders and SSH clients of all hosts, without launching any."""
        client_key = KeyPair.generate()
        key_file = state.path / "client_key"
        key_file.touch(mode=0o600)
        key_file.write_text(client_key.private, encoding="utf-8")
        boot_script(state.path)
        addresses = self._topology.addresses
        host_keys = {node: KeyPair.generate() for node in addresses}
        plans = {
            node: HostPlan(
                node=node,
                address=address,
                mask_length=self._subnet.mask_length,
                number=number,
                folder=state.path / node,
                as_root=not is_inside(),
                own_disk=self._own_disks,
                mounts=self._mounts,
            )
            for number, (node, address) in enumerate(addresses.items(), start=1)
        }
        for node, plan in plans.items():
            self._prepare_folder(plan, host_keys[node], client_key)
        hosts = {
            node: self._ssh_host(plans[node], client_key, host_keys[node]) for node in addresses
        }
        running = _Running(
            state=state,
            client_key=client_key,
            host_keys=host_keys,
            plans=plans,
            processes={},
            hosts=hosts,
            boots=dict.fromkeys(addresses, 0),
            clients=ClientsNetwork(self._private_network, state.path / CLIENTS, self._subnet),
        )
        if has_one_id():
            # With root as the only user, setgroups(2) fails, and sshd with it. Hosts inherit the
            # workaround from the thread that launches them.
            running.parent.submit(ignore_setgroups).result()
        return running

    def _prepare_folder(self, plan: HostPlan, host_key: KeyPair, client_key: KeyPair) -> None:
        names = _hosts_file(self._topology.addresses, self._subnet.clients)
        prepare_folder(plan, host_key=host_key, client_key=client_key, hosts=names)

    def _ssh_host(self, plan: HostPlan, client_key: KeyPair, host_key: KeyPair) -> SshHost:
        node = plan.node
        endpoint = Endpoint(
            node=node,
            address=self._topology.addresses[node],
            host_keys=(host_key.for_paramiko(),),
            client_keys=(client_key.for_paramiko(),),
            source=self._subnet.control,
        )

        def why_unreachable() -> str | None:
            running = self._running
            process = None if running is None else running.processes.get(node)
            is_down = process is None or process.exit_status() is not None
            return "the host is down" if is_down else None

        pass_input_as_file = partial(as_file, plan.folder)
        return SshHost(
            endpoint, connect=self._connect, obstacle=why_unreachable, as_file=pass_input_as_file
        )

    def _connect(self, endpoint: Endpoint, timeout_s: float) -> socket.socket:
        """Connect from inside the private network, whichever thread calls."""
        with self._private_network.visited():
            return connect_directly(endpoint, timeout_s)

    def _boot(self, nodes: Sequence[str]) -> None:
        """Launch hosts, connect them to the bridge, and wait until their sshd answers."""
        running = self._require_running()
        deadline_s = time.monotonic() + BOOT_LIMIT_S
        self._remove_veths([running.processes[node] for node in nodes if node in running.processes])
        running.parent.submit(self._launch, running, nodes).result()
        launched = [running.processes[node] for node in nodes]
        self._plug_in(running, launched, deadline_s)
        for process in launched:
            process.await_up(deadline_s)
        on_nodes(nodes, self._await_ssh)

    def _plug_in(
        self, running: _Running, launched: Sequence[HostProcess], deadline_s: float
    ) -> None:
        """Connect booting hosts to the bridge, each by a veth pair (a virtual cable).

        Each host interrupts its boot to ask for the cable, and waits until `resume`.
        """
        for process in launched:
            process.await_network_request(deadline_s)
            assert process.pid is not None
            running.state.note_host(process.plan.node, process.pid)
        with self._private_network.visited():
            _ip(*(line for process in launched for line in process.veth_commands()))
        for process in launched:
            process.resume()

    def _remove_veths(self, dead_hosts: Sequence[HostProcess]) -> None:
        """Remove the veth pairs of dead hosts.

        A connection that had unsent data when its daemon died keeps the host's network namespace
        alive for minutes; it would go on to refuse, in the host's name, everything that is sent
        there.
        """
        with self._private_network.visited():
            for process in dead_hosts:
                with contextlib.suppress(SetupError):  # it has just disappeared by itself
                    if process.interface in {name for _, name in socket.if_nameindex()}:
                        _ip(f"link delete {process.interface}")

    def _launch(self, running: _Running, nodes: Sequence[str]) -> None:
        script = running.state.path / "embedded_boot.sh"
        for node in nodes:
            running.boots[node] += 1
            plan = running.plans[node]
            running.processes[node] = HostProcess.launch(plan, running.boots[node], script)

    def _await_ssh(self, node: str) -> None:
        running = self._require_running()
        deadline_s = time.monotonic() + _SSH_LIMIT_S
        while True:
            try:
                running.hosts[node].run(("true",), timeout_s=5.0)
            except RemoteError as error:
                if self._interrupted.is_set() or time.monotonic() > deadline_s:
                    log = running.plans[node].folder / "sshd.log"
                    tail = "; ".join(last_lines(log)) or "its sshd log is empty"
                    message = f"the host {node} cannot be reached by SSH: {error}: {tail}"
                    raise SetupError(message) from error
                self._down.wait(0.01)
            else:
                return

    @override
    def watch_replies(self, until: contextlib.ExitStack) -> Callable[[], Mapping[str, bool]]:
        """Return a function that reports which nodes have sent packets to clients since this call.

        The watching ends when `until` is closed. Raises: OSError.
        """
        with self._private_network.visited():
            return until.enter_context(
                watching_replies(self._subnet.clients, self._topology.addresses)
            )

    def _make_network(self, addresses: Mapping[str, str]) -> AgentNetwork:
        # `watches` makes the facet check that no packets leak through a partition.
        network = AgentNetwork(
            self._get_agent, addresses, clients=self._subnet.clients, watches=True
        )
        network.spare([self._subnet.control])
        return network

    def _get_agent(self, node: str) -> AgentChannel:
        """Return the agent of a node, or that in the clients' network."""
        return self._require_running().clients if node == CLIENTS else self.host(node)

    def _install_agent(self, node: str) -> None:
        put_agent(self.host(node), {**self._libraries, **agent_bytecode()})
        self._prepare(node)  # starts the watchdog, which heals the node if the controller is gone

    def _bring_back(self, node: str) -> None:
        """Reboot a node, and inject its active faults again."""
        self._reboot(node)
        self._restore_layers(node)

    def _boot_again(self, nodes: Sequence[str]) -> None:
        for node in nodes:
            self.host(node).close()
        self._boot(nodes)

    def _watch(self) -> None:
        """Restart hosts that rebooted by themselves."""
        while not self._down.wait(_WATCH_S):
            for node in self._topology.nodes:
                with self._reboot_locks[node]:
                    self._restart_if_rebooted(node)

    def _restart_if_rebooted(self, node: str) -> None:
        running = self._running
        if running is None or running.processes[node].exit_status() != REBOOT_STATUS:
            return
        logger.info("%s reboots by itself", node)
        try:
            self._bring_back(node)
        except Exception as error:  # noqa: BLE001 - this thread watches the other hosts as well
            logger.warning("%s did not come back: %s", node, error)


def require_root() -> None:
    """Raise SetupError unless this process is root, of the machine or of a user namespace."""
    if os.geteuid() != 0:
        message = "embedded hosts need root, or a user namespace, and this process has neither"
        raise SetupError(message, advice="run it as root, or see `splitbrain doctor`")


def nft_reason() -> str | None:
    """Return why nftables cannot be used in the calling thread's network, or None when it can."""
    script = "add table inet splitbrain\ndelete table inet splitbrain\n"
    try:
        done = run_tool(("nft", "-f", "-"), stdin=script)
    except OSError:
        return "there is no program nft; apt-get install nftables"
    if done.returncode != 0:
        return f"the kernel has no nftables: {first_error(done)}"
    return None


def _find_hidden_host_path(mount: Path) -> Path | None:
    """Return a path that a host needs for itself and that this mount would cover, if any."""
    for written_path in _WRITTEN_PATHS:
        if written_path.is_relative_to(mount):
            return written_path
    root, top_folder = mount.parts[:2]
    return Path(root, top_folder) if top_folder in _KERNEL_FOLDERS else None


def _make_reboot_proof(before: HostProcess, after: HostProcess) -> Mapping[str, Value]:
    """Return the proof of a reboot: the ids of the host's old and new init process."""
    return {"first_process_before": before.pid, "first_process_after": after.pid}


def _hosts_file(addresses: Mapping[str, str], clients: str) -> str:
    lines = ["127.0.0.1 localhost", "::1 localhost", f"{clients} controller"]
    lines += [f"{address} {node}" for node, address in addresses.items()]
    return "\n".join(lines) + "\n"


def _route_loopback() -> None:
    """Let loopback subnets leave the calling thread's network by its bridge. Raises: SetupError."""
    # It mounts /proc anew, since a container may have /proc/sys read-only.
    done = run_tool(("unshare", "--pid", "--fork", "--mount-proc", "sh", "-c", ALLOW_LOOPBACK))
    if done.returncode != 0:
        message = f"the hosts cannot have loopback addresses: {first_error(done)}"
        raise SetupError(message, advice="use pytest --cluster embedded")
    _ip(*HALVE_LOOPBACK)


def _ip(*lines: str) -> None:
    """Run lines of `ip`. Raises: SetupError with the first error."""
    done = run_tool(("ip", "-batch", "-"), stdin="\n".join(lines) + "\n")
    if done.returncode != 0:
        raise SetupError(f"the network of the hosts cannot be created: ip: {first_error(done)}")
