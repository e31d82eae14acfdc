"""Virtual machines by Vagrant, with real disks, real clocks and power that can be cut.

Running machines are reused, and stay up after the run: starting them takes seconds or minutes,
cleaning them less than a minute. `splitbrain cluster destroy` removes them.

A machine with internet access installs the packages of databases with its own apt. For the others,
the controller downloads them from the machine's apt sources, and needs no apt itself.

`Fleet` starts the machines from a *box*, Vagrant's disk image. It returns a *roster* with each
machine's SSH login (`entrances`) and its address for the other nodes (`peers`). This module
prepares these machines for a run, and cleans them afterwards.
"""

import contextlib
import logging
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from splitbrain.cluster.agent_bytecode import agent_bytecode
from splitbrain.cluster.agent_client import put_agent
from splitbrain.cluster.inventory.hosts_file import HostList, NodeEntry
from splitbrain.cluster.inventory.preflight import (
    HostNeeds,
    check_hosts,
    suggest_memory_mb,
    summarize_problems,
)
from splitbrain.cluster.packages import install_on
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import SshConnections
from splitbrain.cluster.ssh_cluster import OWN_FOLDERS, Running, clean
from splitbrain.cluster.vagrant.access import Roster
from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.local_network import require_local_network
from splitbrain.cluster.vagrant.machines import Machines
from splitbrain.cluster.vagrant.preflight import Missing, find_missing
from splitbrain.cluster.vagrant.settings import choose, read_settings
from splitbrain.cluster.vagrant.virtual_cluster import VirtualCluster
from splitbrain.core.errors import HarnessError, SetupError
from splitbrain.core.host import Topology

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")

NODE_COUNT = 3
_GUEST_MEMORY_MB = 100
"""What the kernel, the services of a small box and the agent take."""


@dataclass(slots=True, kw_only=True)
class _Running(Running):
    """What exists between `up` and `down`."""

    held: contextlib.ExitStack
    """The lock on the machines."""


class Vagrant(VirtualCluster[_Running]):
    """The `Cluster` of one to nine virtual machines."""

    # Clock faults set the machines' own clocks.
    _real_clock = True

    def __init__(self, node_count: int = NODE_COUNT) -> None:
        self._fleet = Fleet(read_settings(node_count), progress.info, self._show)
        self._reboot_locks = {node: threading.RLock() for node in self._fleet.settings.nodes}
        self._off = set()  # the machines that are without power
        # The addresses are known only once the machines run, so `up` creates the facets again.
        unknown_addresses = dict.fromkeys(self._fleet.settings.nodes, "")
        # `loses_unsynced` declares that a power cut drops what was not synced to disk.
        self._create_facets(
            Topology(addresses=unknown_addresses, loses_unsynced=True), real_clock=True
        )

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Enter the machines' network, which is created on first use.

        If the harness runs its own libvirt, the calling thread moves into its network namespace.

        Raises: SetupError naming what this machine lacks, or the process that uses the machines.
        """
        if self.is_up:  # the cluster and its lock were kept from the previous run
            self._fleet.libvirt_host.ensure()  # starts libvirt unless it is running
        else:
            with self._fleet.held():  # locks the machines against other processes
                self._fleet.prepare()  # checks the installed tools, and starts libvirt
        with self._fleet.libvirt_host.inside():
            yield

    @property
    def shape(self) -> object:
        """What two clusters must have in common for one to reuse the machines of the other."""
        return self._fleet.settings, tuple(self._mounts)

    def up(self) -> None:
        """Start the machines that are not up, clean all of them, and set their clocks."""
        self._require_down()
        self._require_memory()
        self._forget_earlier_runs()
        with contextlib.ExitStack() as stack:
            stack.enter_context(self._fleet.held())
            roster = self._fleet.up()
            require_local_network(roster.peers.values())
            if not self._fleet.choice.builds_box:  # the box is from a third party
                self._check_guests(roster)
            topology = Topology(addresses=roster.peers, pace=roster.pace, loses_unsynced=True)
            self._create_facets(topology, real_clock=True)
            # From here on, `down` is responsible for releasing the lock.
            running = self._make_running_state(roster, stack.pop_all())
            self._running = running

        began_s = time.monotonic()
        self._show("the installation of the agent")
        on_nodes(self._topology.nodes, self._remove_earlier_run)
        logins = [entrance.login(self._fleet.key_file) for entrance in roster.entrances.values()]
        log = self._fleet.settings.folder / "lease.log"
        # A machine heals its own faults if the controller stops renewing its lease. The None means
        # that the login needs no sudo.
        running.renew_leases([(login, None) for login in logins], log)
        on_nodes(self._topology.nodes, self._install_agent)
        progress.info("machines prepared: %.1f s", time.monotonic() - began_s)
        self._provide()  # installs the system's packages, and copies the mounted files

    def _provide_packages(self, hosts: Mapping[str, SshHost]) -> None:
        """Install the system's packages. The inherited `_provide` calls this."""
        install_on(hosts, self._packages, download=True)

    def down(self) -> None:
        """Undo every fault, end every daemon, and leave the machines up and clean; idempotent.

        Raises: SetupError naming a machine that could not be cleaned.
        """
        running = self._running
        self._running = None
        if running is None:
            return

        for host in running.hosts.values():
            host.resume()  # after an interrupt, calls to the host fail until it is resumed
        errors: list[str] = []
        with contextlib.ExitStack() as stack:  # in reverse order, even after errors
            stack.callback(running.held.close)
            stack.callback(running.parent.shutdown)  # the thread that starts child processes
            stack.callback(running.disconnect)
            running.end_leases()  # or renewals would write into folders that are being removed

            def clean_node(node: str) -> None:
                try:
                    clean(running.hosts[node])
                except HarnessError as error:
                    errors.append(str(error))

            on_nodes(running.hosts, clean_node)

        progress.info("the machines stay up; `splitbrain cluster destroy` removes them")
        if errors:
            advice = "start afresh: splitbrain cluster destroy"
            raise SetupError("; ".join(errors), advice=advice)

    def _power(self) -> Machines:
        """Return what switches the machines off and on, for the power cuts of the base class."""
        return self._fleet.power()

    def _require_memory(self) -> None:
        machine_mb = self._fleet.choice.memory_mb
        system_mb = self._memory_mb  # what the system needs on each node; 0 if that is not known
        if system_mb and machine_mb < system_mb + _GUEST_MEMORY_MB:
            message = f"the machines have {machine_mb} MB of memory each, too little for Linux and "
            message += f"the {system_mb} MB that the system needs"
            advice = f"export SPLITBRAIN_MEMORY_MB={suggest_memory_mb(system_mb)}"
            raise SetupError(message, advice=advice)

    def _check_guests(self, roster: Roster) -> None:
        """Check the machines of a third-party box in the same way as a user's own hosts.

        Their clocks may be wrong, since the run sets them. Raises: SetupError.
        """
        entries = tuple(
            NodeEntry(
                name=node,
                login=entrance.login(self._fleet.key_file),
                peer_address=roster.peers[node],
            )
            for node, entrance in roster.entrances.items()
        )
        hosts = HostList(source=self.name, nodes=entries, pace=roster.pace)
        with self._fleet.libvirt_host.inside():
            conditions = check_hosts(hosts, SshConnections(), HostNeeds(right_clock=False))

        problems = [problem for condition in conditions.values() for problem in condition.problems]
        if any(problem.essential for problem in problems):
            advice = "`splitbrain cluster ssh n1` logs in there"
            raise SetupError(summarize_problems(problems), advice=advice)
        if problems:
            logger.warning("%s", summarize_problems(problems))

    def _make_running_state(self, roster: Roster, held: contextlib.ExitStack) -> _Running:
        # `_obstacle` lets SSH calls fail at once while a machine is powered off.
        hosts = {
            node: self._fleet.host(entrance, lambda node=node: self._obstacle(node))  # type: ignore[misc]
            for node, entrance in roster.entrances.items()
        }
        return _Running(hosts=hosts, held=held)

    def _remove_earlier_run(self, node: str) -> None:
        host = self.host(node)
        # Look for the harness's folders on disk. The slice leaves out the one in /run.
        if host.run(("ls", "-d", *OWN_FOLDERS[1:]), check=False).stdout.strip():
            logger.info("%s: removing what an earlier run left", node)
            clean(host)

    def _install_agent(self, node: str) -> None:
        """Install the agent, and set the clock."""
        # Our own box is a Debian, and so likely to have the Python of a Debian that builds it.
        put_agent(self.host(node), agent_bytecode() if self._fleet.choice.builds_box else {})
        self._prepare(node)
        self._sync(node)  # flushes the disk, so that the agent survives a power cut

    def _prepare(self, node: str) -> None:
        """Name a machine, and start its watchdog and lease; also called after each reboot."""
        self.host(node).run(("hostname", node), check=False)  # only libvirt's DHCP names machines
        super()._prepare(node)


def status(node_count: int = NODE_COUNT) -> tuple[str, list[Missing]]:
    """Return OK or MISSING, with what is missing and the command that fixes it."""
    settings = read_settings(node_count)
    missing = find_missing(settings, choose(settings))
    return ("MISSING" if missing else "OK"), missing
