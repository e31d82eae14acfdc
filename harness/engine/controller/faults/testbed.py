"""Builds the testbed of a run, and finds the nemeses that cannot work on it.

A *testbed* has a *facet* for each thing that faults can affect, such as the network, the clocks or
the disks. A facet is None where the cluster or the system does not support it.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, fields
from functools import partial
from types import MappingProxyType

from splitbrain.core.cluster import Cluster, can_mount
from splitbrain.core.effects import Effect, declared_effects
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import CallLater, Cancels, Facets, Testbed
from splitbrain.core.host import Topology
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implemented
from splitbrain.core.system import AdminCommand, System
from splitbrain.engine.controller.clients.cancellations import Cancellations
from splitbrain.engine.controller.faults.upgrade import Upgrades
from splitbrain.engine.controller.hosts import Specs

_FACETS = tuple(facet.name for facet in fields(Facets))


def make_testbed(
    system: System,
    cluster: Cluster,
    later: CallLater | None = None,
    specs: Specs = MappingProxyType({}),
    cancels: Cancels | None = None,
) -> Testbed:
    """Return the facets of a running cluster, and the optional abilities of the system on it.

    later: schedules a call in virtual time; None on real hosts.
    cancels: the facet that cancels the clients' requests, once there are clients.
    """
    # `implemented` returns None for an optional method that the system does not override.
    primaries = implemented(system.primaries)
    to_restart = implemented(system.to_restart)
    topology = cluster.topology
    has_hosts = not cluster.cluster_kind.is_simulated
    all_rejoined = implemented(system.all_rejoined) if has_hosts else None
    admin = {
        name: partial(_run_admin_command, command, topology)
        for name, command in system.admin_commands.items()
    }
    failpoints = None
    if has_hosts and (port := system.failpoint_port):
        failpoints = {node: (address, port) for node, address in topology.addresses.items()}
    may_wipe = has_hosts and not cluster.is_attached and system.survives_wipe(topology)

    return Testbed(
        nodes=cluster.topology.nodes,
        addresses=topology.addresses,
        host=cluster.host,
        daemons=cluster.daemons,
        # A user's cluster class may define a facet as a property that raises AttributeError until
        # the hosts are up. Such a facet counts as missing.
        **{name: getattr(cluster, name, None) for name in _FACETS},
        primaries=None if primaries is None else lambda: primaries(cluster.topology),
        members=_make_members_facet(system, cluster.topology),
        can_transfer_leadership=system.can_transfer_leadership,
        facts=system.facts,
        roles=cluster.topology.roles,
        daemon_names={node: [spec.name for spec in specs[node]] for node in specs},
        later=later,
        to_restart=None if to_restart is None else partial(to_restart, cluster.topology),
        # An upgrade needs hosts that can run programs from this machine.
        upgrade=Upgrades(cluster) if can_mount(cluster) else None,
        admin=admin if admin and has_hosts else None,
        kept_by_wipe=system.kept_by_wipe if may_wipe else None,
        unsettled=partial(system.unsettled, topology),
        settle_limit_s=system.settle_limit_s,
        all_rejoined=None if all_rejoined is None else partial(all_rejoined, topology),
        failpoints=failpoints,
        cancels=(cancels or Cancellations()) if has_hosts else None,
        pace=topology.pace,
    )


def _run_admin_command(command: AdminCommand, topology: Topology, node: str) -> object:
    if callable(command):
        return command(topology, node)
    return topology.host(node).run(("sh", "-c", command)).stdout.decode(errors="replace").strip()


def why_not(nemesis: Nemesis, testbed: Testbed, cluster: Cluster) -> str | None:
    """Return why a kind of fault does not work here, or None if it works."""
    return explain_forbidden(nemesis.kind, nemesis, cluster) or nemesis.unavailable(testbed)


def explain_forbidden(kind: str, nemesis: Nemesis, cluster: Cluster) -> str | None:
    """Return why the cluster does not permit a kind of fault, or None if it does.

    Unlike `why_not`, this needs no testbed, so it can be called before the hosts are up.
    """
    reason = cluster.forbidden(kind)
    effects = declared_effects(nemesis)
    if reason is None and Effect.ENDS_PROCESS in effects and Effect.REBOOTS not in effects:
        reason = cluster.cannot_end_daemons()
    return reason


def find_unusable_kinds(
    nemeses: Mapping[str, Nemesis], optional: Collection[str], testbed: Testbed, cluster: Cluster
) -> Mapping[str, str]:
    """Return the kinds of fault that cannot work here, each with its reason.

    optional: the kinds that the run may skip.

    Raises: UsageError if any other kind cannot work, or if no kind at all can work.
    """
    reasons = {
        kind: reason
        for kind, nemesis in nemeses.items()
        if (reason := why_not(nemesis, testbed, cluster)) is not None
    }
    # Groups such as `all` have never had partitions for one node, and a seed keeps its faults.
    if len(testbed.nodes) == 1 and "partition" in optional and "partition" in nemeses:
        reasons.setdefault("partition", "one node is cut off from its clients only if you name it")
    for kind, reason in reasons.items():
        if kind not in optional:
            details = _explain_missing_facets(testbed, cluster)
            raise UsageError(f"the nemesis {kind!r} cannot work here: {reason}{details}")
    if reasons and len(reasons) == len(nemeses):
        raise UsageError(f"none of the nemeses can work here: {next(iter(reasons.values()))}")
    return reasons


def require_allowed(
    nemeses: Mapping[str, Nemesis], optional: Collection[str], cluster: Cluster
) -> None:
    """Reject kinds of fault that the hosts' owner does not allow, before connecting to them.

    Raises: UsageError for the first forbidden kind that is not optional. It says how to allow it.
    """
    for kind, nemesis in nemeses.items():
        if kind not in optional and (reason := explain_forbidden(kind, nemesis, cluster)):
            raise UsageError(f"the fault {kind!r} may not hit these hosts: {reason}")


def _explain_missing_facets(testbed: Testbed, cluster: Cluster) -> str:
    """Return why facets are missing, where the cluster knows."""
    absent = [name for name in _FACETS if getattr(testbed, name) is None]
    explanations = [getattr(cluster, f"{name}_reason") for name in absent]
    reasons = [reason for reason in explanations if reason]
    return f" ({'; '.join(reasons)})" if reasons else ""


def _make_members_facet(system: System, topology: Topology) -> _Members | None:
    if implemented(system.change_members) is None:
        return None
    if not system.can_change_members(topology):
        return None
    return _Members(system.members, system.change_members, topology)


@dataclass(frozen=True, slots=True)
class _Members:
    """The members of a system on a cluster."""

    members: Callable[[Topology], tuple[str, ...]]
    change_members: Callable[[Topology, str, str], str | None]
    topology: Topology

    def current(self) -> tuple[str, ...]:
        return self.members(self.topology)

    def change(self, wish: str, node: str) -> str | None:
        """Ask to "add" or "remove" a node, or to "transfer" leadership to it.

        Return why the system refuses, or None.
        """
        return self.change_members(self.topology, wish, node)
