"""The user's own hosts, reached over SSH: they are not created, and are restored afterwards.

An inventory lists the hosts. A run claims each of them with a lease, which the controller keeps
renewing, so that two runs never share a host. It then installs the agent, the helper program that
runs daemons and injects faults. A facet is an optional ability of the cluster, such as `network` or
`clocks`, and is dropped if some host cannot support it.

Everything that the harness installs is recorded and removed in the end. If the controller dies, the
lease expires and the host heals itself. The next run or `splitbrain cleanup` removes the rest.

Clocks are skewed in one of two ways. With `real_clock = true`, faults set the machine's own clock.
Otherwise a library, compiled on the controller, is preloaded into the daemons and changes only the
time that they see. A `Condition` holds what the checks before a run found on one host.
"""

import contextlib
import logging
import os
import secrets
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

import platformdirs

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.agent_bytecode import agent_bytecode
from splitbrain.cluster.agent_client import PRELOAD, put_agent
from splitbrain.cluster.clock_libraries import clock_libraries
from splitbrain.cluster.clocks import ENVIRONMENT
from splitbrain.cluster.inventory.claims import (
    InventoryHost,
    check_not_in_use,
    claim_host,
    clean_unless_in_use,
)
from splitbrain.cluster.inventory.hosts_file import HostList, NodeEntry, read_hosts
from splitbrain.cluster.inventory.kind import KIND
from splitbrain.cluster.inventory.preflight import (
    Condition,
    HostNeeds,
    Problem,
    check_hosts,
    require_logins,
    require_ready,
    summarize_problems,
)
from splitbrain.cluster.lasting_cluster import LastingCluster
from splitbrain.cluster.network import AgentNetwork
from splitbrain.cluster.packages import install_on, missing_on
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import SshConnections
from splitbrain.cluster.ssh_cluster import Running, withdraw
from splitbrain.core.cluster_kind import Examined
from splitbrain.core.errors import HarnessError, SetupError, UsageError
from splitbrain.core.facets import Hosts
from splitbrain.core.host import Topology
from splitbrain.core.value import Value

logger = logging.getLogger(__name__)

REBOOT_LIMIT_S = 300.0
_BOOT_MARKER = "/run/splitbrain/alive"
"""A file that is created before a reboot. A boot empties /run, so its absence proves the reboot."""

# The reboot is delayed and runs in the background, so that the SSH command can return first.
_REBOOT = """touch "$1" && setsid sh -c 'sleep 0.3; reboot' >/dev/null 2>&1 </dev/null &"""


class _CleanupOutcome(NamedTuple):
    """What `cleanup` reports about one host."""

    line: str
    has_failed: bool = False


@dataclass(slots=True, kw_only=True)
class InventoryRunning(Running):
    """What exists between `up` and `down`."""

    hosts: Mapping[str, InventoryHost]
    claimed: set[str] = field(default_factory=set)
    """Hosts that this run has claimed."""
    with_agent: set[str] = field(default_factory=set)
    """Hosts on which the agent is installed."""


class Inventory(LastingCluster[InventoryRunning]):
    """The `Cluster` of hosts that are listed in a TOML file, or as `ssh:HOST,HOST`.

    The cluster starts with the facets that the inventory allows. `up` checks the hosts, and takes
    away what they cannot support:

        if a host                    then
        shares its kernel            the real clock is not changed, and the library is used instead
        would not reboot alone       that host is not rebooted; if none is left, `hosts` is None
        has no nftables              `network` is None
        cannot load the library      `clocks` is None, unless the real clock is used

    Users are told why through `hosts_reason`, `network_reason` and `clocks_reason`.

    The base classes hold what the system needs, such as `_packages`, `_mounts` and `_memory_mb`.
    Their method `_show` tells the user what we are waiting for.
    """

    name = "inventory"

    _packages_advice = "or set `install_packages = true` in the inventory"

    _controller_addresses: Sequence[str] = ()
    """The controller's addresses, as the hosts see them."""

    def __init__(self, source: str | HostList = "", node_count: int | None = None) -> None:
        if isinstance(source, str) and not KIND.matches(source):
            message = "hosts of your own are listed in a file"
            raise UsageError(message, advice="name it as in --cluster HOSTS.toml, or ssh:HOST,HOST")
        self._connections = SshConnections()
        self._token: str = secrets.token_hex(8)
        """Identifies this controller as the owner of the hosts that it claims."""
        self._use_hosts(read_hosts(source, limit=node_count) if isinstance(source, str) else source)

    def _use_hosts(self, hosts: HostList) -> None:
        """Take a list of hosts, and reset everything that depends on it."""
        self._host_list = hosts
        self._entries: Mapping[str, NodeEntry] = {entry.name: entry for entry in hosts.nodes}
        self._real_clock = all(entry.real_clock for entry in hosts.nodes)
        self._shared_clock_reason: str | None = None
        """Why the real clocks must not be changed, whatever the inventory allows."""
        self._no_reboot_reasons: dict[str, str] = {}
        """By node, why it must not be rebooted although the inventory allows it."""
        self._reboot_locks = {node: threading.RLock() for node in self._entries}
        self.hosts_reason = None if self.hosts else "no host of the inventory has `reboot = true`"
        self._rebuild_facets({node: entry.peer_address for node, entry in self._entries.items()})

    @property
    def hosts(self) -> Hosts | None:  # type: ignore[override]
        """The facet that reboots hosts, which is this cluster; None if no host allows reboots."""
        return self if any(entry.reboot for entry in self._entries.values()) else None

    @property
    def shape(self) -> object:
        """What two clusters must have in common for one to reuse the hosts of the other."""
        return self._host_list, tuple(self._mounts)

    def _rebuild_facets(self, addresses: Mapping[str, str | None]) -> None:
        """Build all facets anew for these addresses; None means the address for logging in."""
        resolved = {
            node: address or self._entries[node].login.address
            for node, address in addresses.items()
        }
        topology = Topology(addresses=resolved, pace=self._host_list.pace)
        self._create_facets(topology, real_clock=self._real_clock)

    def _make_network(self, addresses: Mapping[str, str]) -> AgentNetwork:
        network = super()._make_network(addresses)
        # Network faults must not cut the controller off.
        network.spare(self._controller_addresses)
        return network

    def precheck(self) -> None:
        """Check the hosts' settings without connecting.

        Raises: UsageError where a host's key is not known, or there is no key to log in with.
        """
        require_logins(self._host_list)

    def preflight(self) -> Mapping[str, Condition]:
        """Check all hosts, and whether other runs hold them; changes nothing."""
        conditions = check_hosts(self._host_list, self._connections, self._get_needs())
        usable = [node for node, condition in conditions.items() if condition.is_usable]
        for node, problem in on_nodes(usable, self._check_not_in_use).items():
            if problem is not None:
                conditions[node].problems.append(problem)
        return conditions

    def examine(self) -> Iterator[Examined]:
        """Yield the line of `doctor` for each host."""
        for node, condition in self.preflight().items():
            missing = [(problem.what, problem.advice) for problem in condition.problems]
            if not missing:
                status = "OK"
            elif condition.is_usable:
                status = "DEGRADED"
            else:
                status = "MISSING"
            yield node, status, missing

    def _check_hosts(self) -> Mapping[str, Condition]:
        """Check the hosts for `up`. A subclass overrides this to reuse earlier results."""
        return self.preflight()

    def _get_needs(self) -> HostNeeds:
        # An attached system is already running on the hosts, so it needs no further memory.
        return HostNeeds(memory_mb=0 if self.is_attached else self._memory_mb)

    def _check_not_in_use(self, node: str) -> Problem | None:
        with contextlib.closing(self._open(node)) as host:
            return check_not_in_use(host)

    def up(self) -> None:
        """Claim the hosts, and install what faults and daemons need.

        Raises: SetupError naming everything that is missing, by host; `down` removes what was
        started.
        """
        self._require_down()
        self._forget_earlier_runs()

        self._show("the checks of the hosts")
        conditions = self._check_hosts()
        require_ready(conditions.values(), self._host_list.source)
        _warn_of_problems(conditions)
        self._adapt_to_hosts(conditions)

        hosts = {node: self._open(node) for node in self._entries}
        for node, host in hosts.items():
            host.chosen_python = conditions[node].python
            host.python_version = conditions[node].python_version
        running = InventoryRunning(hosts=hosts)
        self._running = running

        self._show("the reservation of the hosts")
        on_nodes(self._entries, self._claim_host)
        logins = [(entry.login, entry.sudo) for entry in self._host_list.nodes]
        running.renew_leases(logins, _ensure_state_folder() / "lease.log")

        self._show("the installation of the agent")
        on_nodes(self._entries, self._install_agent)
        self._try_preload()
        self._provide()  # installs the system's packages, and copies the mounted files

    def _adapt_to_hosts(self, conditions: Mapping[str, Condition]) -> None:
        """Build the facets for the addresses and abilities that the checks have found."""
        self._spare_shared_kernels(conditions)
        self._controller_addresses = [condition.came_from for condition in conditions.values()]
        self._rebuild_facets({node: condition.address for node, condition in conditions.items()})
        self._drop_unsupported_facets(conditions)

    def _spare_shared_kernels(self, conditions: Mapping[str, Condition]) -> None:
        """Forbid clock changes and reboots that would affect more than the host itself.

        A container shares its kernel with its machine, and a host may even be the controller's
        machine. This overrides what the inventory allows.
        """
        # Each description reads like "n1 is a container".
        shared_kernels = {
            node: f"{node} {condition.shares_kernel}"
            for node, condition in conditions.items()
            if condition.shares_kernel
        }
        self._shared_clock_reason = None
        if shared_kernels:
            self._forbid_real_clock(next(iter(shared_kernels.values())))
        for node, description in shared_kernels.items():
            if self._entries[node].reboot and not self._may_reboot(conditions[node]):
                self._forbid_reboot(node, description)

    def _forbid_real_clock(self, why: str) -> None:
        self._shared_clock_reason = f"{why}, so its clock is not its own"
        if self._real_clock:
            logger.warning("%s: only what daemons see is changed", self._shared_clock_reason)
        self._real_clock = False

    def _forbid_reboot(self, node: str, why: str) -> None:
        self._entries = {**self._entries, node: replace(self._entries[node], reboot=False)}
        self._no_reboot_reasons[node] = f"{why}, and is not rebooted: use `kill`"
        self.hosts_reason = None if self.hosts else self._no_reboot_reasons[node]

    def _may_reboot(self, container: Condition) -> bool:
        """Return whether to honour `reboot = true` for a host that shares its kernel.

        That is safe only if the command `reboot` there ends nothing but the host itself.
        """
        return container.reboots_alone

    def _provide_packages(self, hosts: Mapping[str, SshHost]) -> None:
        """Install missing packages with the hosts' own apt-get, if the inventory allows it.

        Raises: SetupError naming them where it does not.
        """
        missing = missing_on(hosts, self._packages)
        if missing and not self._host_list.install_packages:
            problems = [
                Problem(
                    node=node,
                    what=f"the packages {', '.join(names)}",
                    advice=f"there: apt-get install {' '.join(names)}",
                )
                for node, names in missing.items()
            ]
            raise SetupError(summarize_problems(problems), advice=self._packages_advice)
        if missing:
            install_on(hosts, self._packages, download=False)

    def down(self) -> None:
        """Undo every fault, and remove everything that was installed; idempotent.

        Raises: SetupError naming a host that could not be restored.
        """
        running = self._running
        self._running = None
        if running is None:
            return

        for host in running.hosts.values():
            host.resume()  # an interrupted run has made all calls to the host fail
        with contextlib.ExitStack() as stack:  # in reverse order, even after errors
            stack.callback(self._connections.close)
            stack.callback(running.parent.shutdown)
            stack.callback(running.disconnect)
            on_nodes(sorted(running.claimed), lambda node: self._withdraw(running, node))

    def cleanup(self) -> Iterator[str]:
        """Restore hosts whose controller has died; yield a line for each host.

        Hosts that a live run holds are reported and left alone. Raises: SetupError in the end when
        some host could not be checked.
        """
        outcomes = on_nodes(self._entries, self._clean)
        yield from (outcome.line for outcome in outcomes.values())
        failed = [node for node, outcome in outcomes.items() if outcome.has_failed]
        if failed:
            raise SetupError(f"some hosts could not be cleaned up: {', '.join(failed)}")

    def forbidden(self, kind: str) -> str | None:
        """Return why the inventory forbids this kind of fault, or None if it is allowed."""
        allowed = self._host_list.faults
        if allowed is None or kind in allowed:
            return None
        return f"{self._host_list.source} allows {', '.join(allowed) or 'none'}: add it to `faults`"

    def reboot(self, node: str) -> Value:
        if node in self._no_reboot_reasons:
            raise HarnessError(self._no_reboot_reasons[node])
        return super().reboot(node)

    def _reboot(self, node: str) -> Mapping[str, Value]:
        """Restart a host by its own command."""
        if not self._entries[node].reboot:
            message = f"{node} may not be restarted: its entry does not have `reboot = true`"
            raise HarnessError(message)

        def has_rebooted(host: SshHost) -> bool | None:
            """Return True once the marker is gone, which takes a reboot; None to keep waiting."""
            completed = host.run(("test", "-e", _BOOT_MARKER), timeout_s=5.0, check=False)
            return True if completed.exit_status == 1 else None

        self.host(node).run(("sh", "-c", _REBOOT, "reboot", _BOOT_MARKER))
        self._await_boot(node, REBOOT_LIMIT_S, has_rebooted)
        self._claim_host(node, after_reboot=True)
        return {}

    def cannot_cut_power(self) -> str | None:
        return "the power of your own machines cannot be cut over SSH"

    def _open(self, node: str) -> InventoryHost:
        entry = self._entries[node]
        host = self._connections.host(entry.login, sudo=entry.sudo, kind=InventoryHost)
        host.chosen_python = entry.python
        return host

    def _drop_unsupported_facets(self, conditions: Mapping[str, Condition]) -> None:
        without_nft = [node for node, condition in conditions.items() if not condition.nft]
        self.network_reason = None
        if without_nft:
            self.network_reason = f"{', '.join(without_nft)}: there is no nftables"
            self.network = None

        # The clock library is needless with real clocks, and cannot be preloaded into daemons that
        # are running already.
        if not (self._real_clock or self.is_attached):
            self._prepare_clock_library(conditions)

    def _prepare_clock_library(self, conditions: Mapping[str, Condition]) -> None:
        """Get the library that skews clocks, or disable clock faults if it cannot work."""
        obstacle = _find_clock_obstacle(conditions)
        if obstacle is not None:
            self._disable_clocks(obstacle)
            return

        try:
            self._libraries = clock_libraries()
        except SetupError as error:
            self._disable_clocks(str(error))
        else:
            self.clocks_reason = None

    def _disable_clocks(self, reason: str) -> None:
        logger.warning("clocks cannot be skewed: %s", reason)
        self._libraries = {}
        self.clocks_reason = reason
        self._lose_clocks()

    def _try_preload(self) -> None:
        """Run `date` with the clock library on each host, and disable clock faults if it fails."""
        if self.clocks is None or self._real_clock:
            return
        assignments = [f"{name}={value}" for name, value in ENVIRONMENT.items()]

        def read_loader_error(node: str) -> str:
            completed = self.host(node).run(("env", *assignments, "date"), check=False)
            lines = completed.stderr.decode(errors="replace").splitlines()
            return next((line for line in lines if PRELOAD in line), "")

        for node, text in on_nodes(self._entries, read_loader_error).items():
            if text:
                self._disable_clocks(f"{node}: {text}")
                return

    def _claim_host(self, node: str, *, after_reboot: bool = False) -> None:
        """Claim a host; if a dead controller left anything there, remove that first."""
        host = self._require_running().hosts[node]
        claim_host(host, self._token, self._entries[node].directory, after_reboot=after_reboot)
        self._require_running().claimed.add(node)

    def _withdraw(self, running: InventoryRunning, node: str) -> None:
        """Restore a host and release it.

        The agent does the restoring, so it is installed first if `up` failed before that step.
        """
        host = running.hosts[node]
        if node not in running.with_agent:
            put_agent(host, {})
        withdraw(host, self._token)

    def _install_agent(self, node: str) -> None:
        running = self._require_running()
        host = running.hosts[node]
        put_agent(host, {**self._libraries, **agent_bytecode(host.python_version)})
        running.with_agent.add(node)
        self._prepare(node)

    def _clean(self, node: str) -> _CleanupOutcome:
        """Remove what a dead run has left on one host."""
        try:
            with contextlib.closing(self._open(node)) as host:
                return _CleanupOutcome(clean_unless_in_use(host))
        except HarnessError as error:
            text = str(error)
            line = text if text.startswith(node) else f"{node}: {text}"
            return _CleanupOutcome(line, has_failed=True)


def examine(source: str) -> Iterator[Examined]:
    """Check each host of an inventory. Raises: UsageError for one that cannot be used."""
    return Inventory(source).examine()


def _warn_of_problems(conditions: Mapping[str, Condition]) -> None:
    problems = [problem for condition in conditions.values() for problem in condition.problems]
    if problems:
        logger.warning("%s", summarize_problems(problems))


def _find_clock_obstacle(conditions: Mapping[str, Condition]) -> str | None:
    """Return why the clock library cannot work on some host, or None."""
    if sys.platform != "linux":
        return "the clock library can only be compiled on Linux"
    machine = os.uname().machine
    mismatched = [node for node, condition in conditions.items() if condition.machine != machine]
    if mismatched:
        other_machine = conditions[mismatched[0]].machine
        return f"{', '.join(mismatched)}: the clock library is for {machine}, not {other_machine}"

    with_musl = [node for node, condition in conditions.items() if condition.musl]
    if with_musl:
        return f"{', '.join(with_musl)}: daemons use musl, and the clock library needs glibc"
    return None


def _ensure_state_folder() -> Path:
    folder = platformdirs.user_state_path("splitbrain")
    with errors_as(SetupError, f"the directory {folder} cannot be created"):
        folder.mkdir(parents=True, exist_ok=True)
    return folder
