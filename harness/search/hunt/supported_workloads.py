"""The workloads that a system supports on a cluster."""

from collections.abc import Mapping, Sequence

from splitbrain import catalog
from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implemented, implements, unwrapped
from splitbrain.core.roles import node_count
from splitbrain.core.simulated import Simulated, require_simulated
from splitbrain.core.value import Value
from splitbrain.runs.preparation.prepare import create_cluster_with_roles
from splitbrain.runs.preparation.vocabulary import select_supported_operations

NODES = 5
"""The number of nodes to assume if neither the system's roles nor the cluster decide it."""


def is_simulated(system: str) -> bool:
    """Return whether a system can run in the simulator."""
    return implements(unwrapped(catalog.system(system, {}, seed=0)), Simulated)


def supports(
    system: str, workload: str, cluster: str, options: Mapping[str, Value] | None = None
) -> bool:
    """Return whether a system with these options supports the operations that a workload requires.

    Raises: UsageError for an unknown system, or one that does not run on this cluster.
    """
    system_plugin = catalog.system(system, options or {}, seed=0)
    count = node_count(system_plugin.roles) or catalog.node_count_of(cluster) or NODES
    cluster_object = create_cluster_with_roles(cluster, count, {}, system_plugin)
    if cluster_object.cluster_kind.is_simulated:
        require_simulated(system_plugin)

    workload_plugin = catalog.workload(workload)
    if implemented(workload_plugin.clients):  # it would not use the system's client
        return False
    try:
        select_supported_operations(workload_plugin, system_plugin, cluster_object)
    except UsageError:
        return False
    return True


def supported_workloads(
    system: str, cluster: str, options: Mapping[str, Value] | None = None
) -> Sequence[str]:
    """Return a system's own workload, if it has one, and the built-in ones that it supports.

    Two workloads may define an operation of the same name with different arguments. The system is
    assumed to implement the definition in its `default_workload`, so workloads that conflict with
    that one are left out. For example, `accounts` is left out if the default is `bank`.
    """
    names = [name for name in catalog.WORKLOADS if supports(system, name, cluster, options)]
    default = str(catalog.system(system, options or {}, seed=0).default_workload)
    has_own_workload = default not in (*catalog.WORKLOADS, *MAELSTROM_WORKLOADS)
    if has_own_workload:
        return [default, *names]
    if default not in names:
        return names

    default_vocabulary = catalog.workload(default).vocabulary
    return [
        name
        for name in names
        if _are_compatible(default_vocabulary, catalog.workload(name).vocabulary)
    ]


def _are_compatible(first: Vocabulary, second: Vocabulary) -> bool:
    """Return whether two vocabularies define the functions that both have in the same way."""
    return all(second.functions.get(function.name, function) == function for function in first)
