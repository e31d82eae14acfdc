"""The workloads that a system supports on a cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain import catalog
from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implemented, unwrapped
from splitbrain.core.roles import node_count
from splitbrain.core.simulated import Simulated, require_simulated
from splitbrain.core.value import Value
from splitbrain.runs.preparation.prepare import cluster_for_systems
from splitbrain.runs.preparation.vocabulary import vocabulary_of

NODES = 5


def is_simulated(system: str) -> bool:
    """Return whether a system can run in the simulator."""
    return isinstance(unwrapped(catalog.system(system, {}, seed=0)), Simulated)


def supports(
    system: str, workload: str, cluster: str, options: Mapping[str, Value] | None = None
) -> bool:
    """Return whether a system with these options supports the operations that a workload requires.

    Raises: UsageError for an unknown system, or one that does not run on this cluster.
    """
    tested = catalog.system(system, options or {}, seed=0)
    count = node_count(tested.roles) or catalog.node_count_of(cluster) or NODES
    built = cluster_for_systems(cluster, count, {}, tested)
    if built.cluster_kind.is_simulated:
        require_simulated(tested)
    load = catalog.workload(workload)
    if implemented(load.clients):  # it is no workload of a system
        return False
    try:
        vocabulary_of(load, tested, built)
    except UsageError:
        return False
    return True


def supported_workloads(
    system: str, cluster: str, options: Mapping[str, Value] | None = None
) -> Sequence[str]:
    """Return the names of the built-in workloads that a system supports, after its own one.

    Its `default_workload` says what its operations mean. A workload that has an operation of the
    same name with other arguments is left out, as `accounts` is for a `bank`.
    """
    names = [name for name in catalog.WORKLOADS if supports(system, name, cluster, options)]
    default = str(catalog.system(system, options or {}, seed=0).default_workload)
    if default not in (*catalog.WORKLOADS, *MAELSTROM_WORKLOADS):
        return [default, *names]
    if default not in names:
        return names
    meant = catalog.workload(default).vocabulary
    return [name for name in names if _agree(meant, catalog.workload(name).vocabulary)]


def _agree(first: Vocabulary, second: Vocabulary) -> bool:
    return all(second.functions.get(function.name, function) == function for function in first)
