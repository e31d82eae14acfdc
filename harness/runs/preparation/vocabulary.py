"""Decides which operations a run has: those of its workload that the system supports.

A workload lists its operations in its `vocabulary`, and may mark some as `optional`. A system can
reject operations in two ways: by leaving them out of its `functions` (None means that it declares
nothing), or by raising UsageError when it is asked for a client. Both are checked here, before any
host starts. `implemented(method)` tests whether a plug-in defines that optional method.
"""

import logging
from collections.abc import Collection, Mapping

from splitbrain import catalog
from splitbrain.catalog.contracts import plugin_code
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import ERRORS_AND_EXITS, ContractError, PluginError, UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.operation import DELETE, Function, Vocabulary
from splitbrain.core.plugin import implemented, implements, is_harness_module
from splitbrain.core.run import Plan
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.core.system import System
from splitbrain.core.workload import Load
from splitbrain.user_code.calls import is_users
from splitbrain.user_code.simulated_clients import client_cores
from splitbrain.workloads.shared.workload import Workload

logger = logging.getLogger(__name__)


def select_supported_operations(workload: Workload, system: System, cluster: Cluster) -> Vocabulary:
    """Return the operations of a workload that a system supports.

    Optional operations are dropped if the system's `functions` lack them. If the system refuses to
    create a client for the rest, it is asked again with only the required operations.

    Raises: UsageError if the workload requires more than the system supports.
    """
    vocabulary = workload.vocabulary
    optional = frozenset(workload.optional)
    functions = system.functions
    # A workload that is written as a `process` method need not declare its operations.
    if implemented(workload.process) and not vocabulary.functions:
        return _use_system_operations(workload, system, cluster)
    if functions is not None:
        lacking = set(vocabulary.functions) - set(functions)
        needed = sorted(lacking - optional)
        if needed:
            raise UsageError(
                f"the workload {workload.name!r} needs the operation {needed[0]!r}, and the system "
                f"{system.name!r} has {', '.join(sorted(functions)) or 'none'}",
                advice=_suggest_workload(functions),
            )
        vocabulary = vocabulary.without(lacking)

    required_only = vocabulary.without(optional)
    try:
        _require_client(system, cluster, vocabulary)
    except UsageError as error:
        # Give up if there is nothing to drop, or if the system's code failed rather than refused.
        if required_only == vocabulary or isinstance(error, PluginError):
            raise
        _require_client(system, cluster, required_only)
        return required_only
    return vocabulary


def added_operations(
    plan: Plan, system: System, workload: Workload, load: Load, cluster: Cluster, *, to: Vocabulary
) -> Mapping[str, Function]:
    """Return the operations that a run gets besides those that its workload declares.

    The only such operation is `delete`, for the workload `register`.

    to: the vocabulary that the operations would be added to.
    """
    deletes = _deletes_registers(plan, system, workload, load) and _can_delete(to, system, cluster)
    return {DELETE.name: DELETE} if deletes else {}


def _deletes_registers(plan: Plan, system: System, workload: Workload, load: Load) -> bool:
    """Return whether the workload `register` should also delete keys in this run.

    The system must list `delete` explicitly. That is why `delete` is not simply an optional
    operation of the workload: those are also sent to systems that declare no `functions`.

    With deletes, a read of null may have seen the initial state or any of the deletes. Only the
    checker `linearizable` can search among these, so the user must not have added other checkers or
    chosen another consistency level.
    """
    if plan.workload != "register":
        return False
    if DELETE.name not in (system.functions or ()):
        return False
    # A deleted key must read as null. That cannot be expected of a system which declares another
    # `initial` value, such as 0, for keys that were never written.
    if Facts(system.facts).initial is not None:
        return False

    has_added_checkers = plan.checkers or (is_users(system) and system.checkers)
    return not has_added_checkers and workload.level(load) == "linearizable"


def _can_delete(vocabulary: Vocabulary, system: System, cluster: Cluster) -> bool:
    """Return whether the system has a `delete` that removes what this vocabulary's writes store."""
    with_delete = vocabulary.with_functions({DELETE.name: DELETE})
    try:
        factory = _require_client(system, cluster, with_delete)
    except UsageError:
        return False
    # A user's own `write` may store values where an inherited built-in `delete` does not look.
    may_miss_values = not _is_built_in(factory, "write") and _is_built_in(factory, DELETE.name)
    return not may_miss_values


def _is_built_in(factory: object, f: str) -> bool:
    """Return whether the clients of a factory have a built-in method for an operation."""
    # The factory may be a `functools.partial`, whose `func` is the client class.
    method = getattr(getattr(factory, "func", factory), f, None)
    return is_harness_module(getattr(method, "__module__", None) or "")


def _use_system_operations(workload: Workload, system: System, cluster: Cluster) -> Vocabulary:
    """Return all operations of the system, for a workload that declares no vocabulary.

    Raises: UsageError if the system needs a declared vocabulary. Built-in systems do, because they
    choose their data type by it.
    """
    advice = 'name the operations in the workload: `vocabulary = Vocabulary.of("read", "write")`'
    if not is_users(system):
        raise UsageError(f"the workload {workload.name!r} has no vocabulary", advice=advice)
    vocabulary = Vocabulary.of(*sorted(system.functions or ()))
    try:
        _require_client(system, cluster, vocabulary)
    except ContractError, PluginError:
        raise
    except UsageError as error:
        raise UsageError(str(error), advice=advice) from error
    return vocabulary


def require_final_read(workload: Workload, vocabulary: Vocabulary) -> None:
    """Raises: UsageError if the run lacks the operation for its final reads."""
    if implemented(workload.final) or not vocabulary.functions:
        return
    if (f := workload.final_read) not in vocabulary:
        raise UsageError(
            f"the workload {workload.name!r} has no operation {f!r} for its final reads",
            advice=f"set `final_read` to one of {', '.join(vocabulary.functions)}",
        )


def _suggest_workload(functions: Collection[str]) -> str:
    """Return how to choose a workload that needs only these operations."""
    fitting = []
    for name in catalog.WORKLOADS:
        workload = catalog.workload(name)
        optional = frozenset(workload.optional)
        if name != "none" and set(workload.vocabulary.functions) - optional <= set(functions):
            fitting.append(name)

    if not fitting:
        return "no built-in workload fits: name your own with --workload or `default_workload`"

    advice = (
        f'use --workload {fitting[0]}, or set `default_workload = "{fitting[0]}"` in the system'
    )
    if len(fitting) > 1:
        advice += f" (it also has the operations of {', '.join(fitting[1:])})"
    return advice


def _require_client(system: System, cluster: Cluster, vocabulary: Vocabulary) -> object:
    """Ask the system for a client factory now, so that a refusal is reported early.

    A refusal is a UsageError. On real nodes other errors are ignored, since the system may need
    running hosts. Return the factory, or None after such an error and in the simulator.
    """
    if implements(cluster, SimulatedCluster):
        with plugin_code(system.name):
            client_cores(system, vocabulary, cluster.topology)
        return None
    try:
        return system.client(vocabulary, cluster.topology)
    except UsageError:
        raise
    except ERRORS_AND_EXITS:
        logger.debug("no clients before there are hosts", exc_info=True)
        return None
