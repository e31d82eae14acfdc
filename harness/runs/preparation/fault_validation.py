"""Validates the faults of a plan before the run: their starts, parameters and targets.

Resolving a target has no side effects, so each fault is resolved once as a dry run, against a
made-up view of the cluster in which the first node leads. Only a UsageError rejects the plan. Any
other HarnessError is ignored, because a target that matches no node now may match one during the
run.

A fault whose start is a `When` waits for an event in the journal, or in a node's log or trace.
"""

import contextlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from splitbrain.catalog.contracts import plugin_code
from splitbrain.core.cluster import Cluster, collect_daemon_specs
from splitbrain.core.errors import ContractError, FaultError, HarnessError, UsageError
from splitbrain.core.fault import (
    ClusterView,
    Fault,
    ResolvedFault,
    Schedule,
    Start,
    When,
)
from splitbrain.core.fault_targets import targets_matched_node
from splitbrain.core.host import Topology
from splitbrain.core.names import did_you_mean
from splitbrain.core.nemesis import Nemesis, resolved_by
from splitbrain.core.plugin import implemented, implements
from splitbrain.core.randomness import Keyed
from splitbrain.core.simulated import SimulatedCluster, require_simulated
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.testbed import make_testbed


def validate_faults(
    schedule: Schedule,
    nemeses: Mapping[str, Nemesis],
    system: System,
    cluster: Cluster,
    seed: int,
) -> None:
    """Check that each fault of a schedule can start, and has known parameters and a valid target.

    Raises: UsageError or ContractError for one that cannot be used.
    """
    names_a_daemon = any("daemon" in fault.params for fault in schedule)
    daemons = _list_daemon_names(system, cluster, seed) if names_a_daemon else {}
    for fault in schedule:
        validate_fault(fault, nemeses[fault.kind], system, cluster, seed, daemons)


def validate_fault(  # noqa: PLR0917 - as `validate_faults`
    fault: Fault,
    nemesis: Nemesis,
    system: System,
    cluster: Cluster,
    seed: int,
    daemons: Mapping[str, Sequence[str]],
) -> None:
    """Check one fault, like `validate_faults`.

    daemons: the names of each node's daemons, or an empty mapping if they are not known.
    """
    nodes = cluster.topology.nodes
    view = ClusterView(
        nodes=nodes,
        primaries=nodes[:1] if implemented(system.primaries) else (),
        rng=Keyed.of(seed, fault.id),
        roles=cluster.topology.roles,
        daemons=daemons,
    )
    with plugin_code(f"the fault {fault.id!r}"), naming_fault_in_errors(fault):
        _require_start(fault.start, system, nodes)
        _require_start_for_matched_target(fault)
        if nemesis.params is not None:
            daemon_names = {name for names in daemons.values() for name in names}
            _require_params(nemesis.params, fault, daemon_names)
        try:
            resolved_by(nemesis, fault, view)
        except UsageError:
            raise
        except HarnessError:
            pass  # it can be resolved only during a run
        _require_supported(nemesis, fault, system, cluster)


def validate_resolved_faults(
    resolved: Sequence[ResolvedFault],
    nemeses: Mapping[str, Nemesis],
    system: System,
    cluster: Cluster,
) -> None:
    """Check that the nodes hit by another run's faults exist, and that each fault can start.

    Raises: UsageError for one that cannot be used.
    """
    nodes = cluster.topology.nodes
    _require_nodes(resolved, nodes)
    for stored in resolved:
        with naming_fault_in_errors(stored.fault):
            _require_start(stored.fault.start, system, nodes)
            _require_supported(nemeses[stored.fault.kind], stored.fault, system, cluster)


@contextlib.contextmanager
def naming_fault_in_errors(fault: Fault) -> Iterator[None]:
    """Add the fault's id to an error message that does not contain it."""
    try:
        yield
    except ContractError:
        raise
    except UsageError as error:
        text = str(error)
        message = text if repr(fault.id) in text else f"the fault {fault.id!r}: {text}"
        raise FaultError(message) from error


def _require_supported(nemesis: Nemesis, fault: Fault, system: System, cluster: Cluster) -> None:
    """Refuse a fault if the nemesis's optional method `refused` returns a reason against it."""
    if not implemented(nemesis.refused):
        return
    reason = nemesis.refused(fault, make_testbed(system, cluster))
    if reason is not None:
        raise UsageError(reason)


def _require_start_for_matched_target(fault: Fault) -> None:
    """Check the target "matched", which means the node whose log or trace started the fault."""
    watches_nodes = isinstance(fault.start, When) and fault.start.condition.source != "journal"
    if targets_matched_node(fault.target) and not watches_nodes:
        raise UsageError('the target "matched" needs a start with "when", on a log or a trace')


def _require_start(start: Start, system: System, nodes: Sequence[str]) -> None:
    if not isinstance(start, When):
        return
    condition = start.condition
    if condition.node is not None and condition.node not in nodes:
        message = f"start: there is no node {condition.node!r}; there are {', '.join(nodes)}"
        raise UsageError(message)
    if condition.source == "trace" and implemented(system.trace_path) is None:
        raise UsageError(f"start: the system {system.name!r} writes no traces to wait for")


def _require_params(params: Collection[str], fault: Fault, daemons: set[str]) -> None:
    unknown = sorted(set(fault.params) - set(params))
    if unknown:
        names = ", ".join(sorted(params)) or "none"
        raise UsageError(f"params: there is no {unknown[0]!r} of {fault.kind}; there are {names}")
    daemon = fault.params.get("daemon")
    if not isinstance(daemon, str):
        # Without this parameter the fault hits all daemons. If it has a wrong type, the nemesis
        # itself reports that.
        return
    if daemons and daemon not in daemons:
        message = f"params: there is no daemon {daemon!r}; {did_you_mean(daemon, sorted(daemons))}"
        raise UsageError(message)


def _list_daemon_names(system: System, cluster: Cluster, seed: int) -> Mapping[str, Sequence[str]]:
    """Return the names of each node's daemons; none if they are known only during a run."""
    specs: Mapping[str, Sequence[DaemonSpec]] = {}
    with contextlib.suppress(Exception):  # the system may need to see its hosts first
        if implements(cluster, SimulatedCluster):
            specs = cluster.deploy(require_simulated(system), seed)
        # In a cluster of containers, the cluster itself defines the daemons.
        elif cluster.daemons_of(cluster.topology.nodes[0]):
            specs = collect_daemon_specs(system, cluster)
        else:
            nodes = cluster.topology.nodes
            # There are no hosts yet. Make up distinct addresses, because a system may use them to
            # tell its nodes apart.
            addresses = {node: f"127.0.0.{number}" for number, node in enumerate(nodes, 1)}
            topology = Topology(addresses=addresses, roles=cluster.topology.roles)
            specs = {node: system.daemons(node, topology) for node in nodes}
    return {node: [spec.name for spec in node_specs] for node, node_specs in specs.items()}


def _require_nodes(resolved: Sequence[ResolvedFault], nodes: Sequence[str]) -> None:
    """Refuse stored faults that involve a node which this cluster lacks.

    Nodes may also occur in a fault's `detail`, whose format differs between nemeses. So every
    string in it counts as a node if it looks like a node name of this cluster or of the earlier
    run's.
    """
    this_cluster_pattern = _make_name_pattern(nodes)
    either_cluster_pattern = _make_name_pattern(
        [*nodes, *(node for stored in resolved for node in stored.nodes)]
    )
    for stored in resolved:
        involved = (
            *stored.nodes,
            *filter(either_cluster_pattern.fullmatch, _find_strings(stored.detail)),
        )
        unknown = next((node for node in involved if node not in nodes), None)
        if unknown is None:
            continue
        advice = "set --nodes to the number of nodes of that run"
        # More nodes would not help if the earlier cluster named its nodes differently.
        if not this_cluster_pattern.fullmatch(unknown):
            advice = "use --schedule instead of --resolved, which selects the nodes again"
        raise UsageError(
            f"the fault {stored.fault.id!r} involved {unknown}, and there are only "
            f"{', '.join(nodes)}: {advice}"
        )


def _make_name_pattern(nodes: Iterable[str]) -> re.Pattern[str]:
    """Return a pattern for names that differ from these only in their numbers: n7 matches n1."""
    return re.compile("|".join(re.sub(r"\d+", r"\\d+", re.escape(node)) for node in nodes))


def _find_strings(detail: Value) -> Iterator[str]:
    """Yield all strings in the `detail` of a resolved fault, at any depth, including keys."""
    if isinstance(detail, str):
        yield detail
    elif isinstance(detail, Mapping):
        for name, child in detail.items():
            yield name
            yield from _find_strings(child)
    elif isinstance(detail, (list, tuple)):
        for child in detail:
            yield from _find_strings(child)
