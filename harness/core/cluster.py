"""The cluster interface: the hosts of a run, their daemons, and the facets that faults act on.

A facet is the interface to one thing that can fail, such as the network or the clocks; see
`core/facets.py`. A cluster sets the facets that it supports, and leaves the others None.

A cluster is used in this order: `precheck`, `entered`, `up`, `start`, the load with its faults,
`stop` and `down`. A subclass must define `host` and `start`. The other methods have defaults for a
cluster that lacks the feature.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import replace
from types import MappingProxyType
from typing import Any

from splitbrain.core import facets
from splitbrain.core.cluster_kind import ClusterKind
from splitbrain.core.facets import Clocks, Daemons, DaemonsDefaults
from splitbrain.core.host import Completed, Container, Host, Topology
from splitbrain.core.optional_members import with_defaults
from splitbrain.core.roles import Roles
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value


class Cluster:
    """The base class of a set of hosts that the harness controls.

    Everything between `up` and `down` happens within `entered`, in the thread that entered and in
    the threads that it starts. Facets are attributes named as in `Facets`; a facet that is None is
    not supported, and `NAME_reason` may say why.
    """

    name: str
    """What messages call its hosts: embedded, vagrant, ..."""
    topology: Topology
    """The nodes, known from the start, and their addresses, known once the cluster is up."""
    daemons: Daemons
    """Read its optional members through `daemons_facet`."""

    network: facets.Network | None = None
    clocks: Clocks | None = None
    hosts: facets.Hosts | None = None
    stress: facets.HostStress | None = None
    disks: facets.Disks | None = None
    dns: facets.Dns | None = None
    branches: facets.Branches | None = None
    data_files: facets.DataFiles | None = None
    resets: facets.Resets | None = None
    pods: facets.Pods | None = None
    threads: facets.Threads | None = None
    taps: facets.Taps | None = None

    # For each facet that is None, an optional explanation of why the cluster lacks it.
    network_reason: str | None = None
    clocks_reason: str | None = None
    hosts_reason: str | None = None
    stress_reason: str | None = None
    disks_reason: str | None = None
    dns_reason: str | None = None
    branches_reason: str | None = None
    data_files_reason: str | None = None
    resets_reason: str | None = None
    pods_reason: str | None = None
    threads_reason: str | None = None
    taps_reason: str | None = None

    cluster_kind = ClusterKind()
    is_attached = False
    """Whether the nodes have the system already: it is not installed, and may have old data."""
    outlives_run = False
    """Whether the hosts keep their files after the run, among them those of other programs."""
    uses_data_dirs = False
    """Whether faults of files act on the `data_dirs` of daemons, rather than on volumes."""
    mount: Callable[[Sequence[str]], None] | None = None
    """Optional method that makes files of this machine visible on the hosts. It is called with
    their paths before `up`."""
    hidden_dirs: Sequence[str] = ()
    """For hosts that share this machine's file system: the directories that they see only after
    `mount`."""
    interrupt: Callable[[], None] | None = None
    """A method that makes pending waits for hosts fail soon; another thread calls it."""
    observe: Callable[[str, Mapping[str, Any]], Any] | None = None
    """Optional method that sends a request to a node's observer of traffic and data folders."""
    watch_replies: Callable[[ExitStack], Callable[[], Mapping[str, bool]]] | None = None
    """Optional method that watches the packets to clients until the stack is closed. It returns a
    function that reports which nodes have sent any."""
    follow_logs: Callable[[str, Sequence[str]], None] | None = None
    """Optional method that starts to copy a node's log files while they are written. It takes the
    node and file patterns, and begins at the current end of each matching file."""
    # A role is a named group of nodes. Usually the system declares the roles, not the cluster.
    roles: Roles = MappingProxyType({})
    """The roles that its nodes have whatever the system is, each with its `nodes`."""

    def assign_roles(self, roles: Roles) -> None:
        """Store the roles of a run in `topology`. This is called again once the hosts are up."""
        self.topology = replace(self.topology, roles=roles)

    def dispense_with_leases(self) -> None:
        """Save the work of renewing leases, if the hosts die with the controller anyway."""

    def run_for_test(
        self,
        node: str,
        argv: Sequence[str],
        *,
        timeout_s: float,
        check: bool,
        stdin: bytes = b"",
        is_background: bool = False,
    ) -> Completed:
        """Run a test's own command like `Host.run`, but so that no later run finds its effects."""
        del is_background
        return self.host(node).run(argv, stdin=stdin, timeout_s=timeout_s, check=check)

    def put_for_test(self, node: str, data: bytes, path: str, *, mode: int) -> None:
        """Write a test's own file like `Host.put`, but so that no later run finds it."""
        self.host(node).put(data, path, mode=mode)

    def precheck(self) -> None:
        """Check the settings without reaching the hosts. Raises: UsageError."""

    # The addresses of the nodes may be private to the cluster's own network. Outside of that
    # network, the same addresses may belong to unrelated machines.
    def withhold_addresses(self) -> None:
        """Put loopback addresses in `topology` while the real ones would reach other machines."""

    def choose_subnet(self, number: int) -> None:
        """Move the nodes to a subnet before `up`, if the cluster chooses their addresses."""

    def add_aliases(self, aliases: Mapping[str, str]) -> None:
        """Let the nodes reach each other at a loopback address of each as well, if they can."""

    def forbidden(self, kind: str) -> str | None:
        """Return why a kind of fault is refused, as far as that is known by now; None if not."""
        return self.cluster_kind.lacks.get(kind)

    def cannot_end_daemons(self) -> str | None:
        """Return why faults may not kill or stop daemons here, or None if they may."""
        return None

    def daemons_of(self, node: str) -> Sequence[DaemonSpec]:
        """Return the daemons of a node, if they are known without the system."""
        return ()

    def set_environment(self, variables: Mapping[str, str]) -> bool:
        """Set further variables for all daemons, before `up`; return whether that is possible."""
        return False

    def containers(self) -> Mapping[str, Container]:
        """Return the cluster's containers by name once it is up, also those that are no nodes."""
        return {}

    def entered(self) -> AbstractContextManager[None]:
        """Make the nodes reachable for this thread and the threads that it starts."""
        return nullcontext()

    def require_packages(self, packages: Sequence[str]) -> None:
        """Ensure that the hosts have these Debian packages once they are up, if it can install any.

        Called before `up`, within `entered`. Missing packages are installed after a message with
        their names and size; none of their services is enabled or started. Raises: SetupError that
        says what the user has to do.
        """

    def require_memory(self, megabytes: int) -> None:
        """Let `up` refuse hosts that lack this much memory for the system, if it can tell."""

    def up(self) -> None:
        """Bring the hosts up.

        Raises: SetupError naming the host and the reason; `down` then removes what was started.
        """

    def current_step(self) -> str:
        """Return in a few words what `up` is waiting for; another thread calls it."""
        return ""

    def down(self) -> None:
        """Heal every fault and take the hosts down; idempotent; leaves everything else alone."""

    def host(self, node: str) -> Host:
        """Return the interface that controls a node."""
        raise NotImplementedError

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> Mapping[str, float] | None:
        """Start the daemons of all nodes and wait until each is ready.

        Return how many seconds each node took, or None if that is not measured.
        Raises: SetupError naming the daemon, with the last lines of its log.
        """
        raise NotImplementedError

    def stop(self) -> None:
        """Stop all daemons for good."""

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        """Return the paths of a daemon's logs on the node: its output first, then its `logs`."""
        return ()

    def followed_logs(self, node: str) -> Mapping[str, Value]:
        """End `follow_logs` on a node, and return a `FollowedLog` as JSON for each pattern."""
        return {}

    def data_paths(self, node: str) -> Sequence[str]:
        """Return directories of a node that an invalid run keeps, beside those of its daemons."""
        return ()

    def leftover(self) -> str | None:
        """Describe the data from before the run that the daemons have used; None if none."""
        return None

    def find_refused_call(self) -> str | None:
        """Describe a daemon's call that failed only because its disk was prepared for faults."""
        return None

    def expired(self) -> Mapping[str, Value]:
        """Return, by node, the faults that the node healed by itself; empty if there are none.

        A watchdog on the node does that when the controller fails to renew its lease in time.
        """
        return {}

    def fingerprint(self, journal: bytes) -> str | None:
        """Return the hash that identifies a run, if equal seeds give equal runs."""
        return None


def can_mount(cluster: Cluster) -> bool:
    """Return whether the hosts can run programs of this machine, and read its files."""
    return cluster.mount is not None and not cluster.is_attached


def daemons_facet(cluster: Cluster) -> Daemons:
    """Return the facet `daemons`, with defaults for the optional members that it lacks."""
    daemons: Daemons = with_defaults(cluster.daemons, DaemonsDefaults)
    return daemons


def collect_daemon_specs(system: System, cluster: Cluster) -> Mapping[str, Sequence[DaemonSpec]]:
    """Return the daemons of each node. In an attached system, those that run once have ended."""
    topology = cluster.topology
    specs = {
        node: cluster.daemons_of(node) or system.daemons(node, topology) for node in topology.nodes
    }
    if cluster.is_attached:
        return {node: [spec for spec in specs[node] if not spec.runs_once] for node in specs}
    return specs
