"""Creates the checkers that judge a run.

They come from four sources, in this order: the workload, the standard checkers of every run, the
system, and `--checker`. The workload supplies objects. The others supply names, and a name is
skipped if the run has that checker already. So a workload can replace a standard checker.

A workload's *floor* is the number of operations that must succeed during faults, and after them.
The checker `stats` enforces it, since a run in which hardly anything succeeded proves little.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from splitbrain import catalog
from splitbrain.catalog.contracts import plugin_code
from splitbrain.checkers.shared.adapter import CheckerAdapter, adapt_checker
from splitbrain.core.cluster import Cluster, collect_daemon_specs
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.operation import Vocabulary
from splitbrain.core.run import Plan
from splitbrain.core.system import System, compares_replicas
from splitbrain.core.value import Value, require_value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.runs.preparation.parameters import select_checker_parameters
from splitbrain.workloads.workload import Workload

EVERY_RUN_CHECKERS = ("stats", "faults", "recovery", "logs")
"""The checkers that judge every run, whatever its workload and system."""


def create_checkers(
    plan: Plan,
    system: System,
    workload: Workload,
    load: Load,
    *,
    always: Sequence[str],
    required_faults: Mapping[str, Value],
) -> tuple[Checker, ...]:
    """Return the checkers of the workload, of every run, of the system, and the requested ones.

    always: those of every run. required_faults: the parameters of the checker `faults`.
    Raises: UsageError or ContractError for one that cannot be used, or a name that is taken.
    """
    checkers: dict[str, Checker] = {}
    parameters_by_checker = {"faults": required_faults, "logs": _get_log_patterns(system)}
    parameters_by_checker["stats"] = {
        "floor_during": workload.floor.during,
        "floor_after": workload.floor.after,
    }
    parameters_by_checker |= select_checker_parameters(plan)
    with plugin_code(f"{plan.workload}: checkers"):
        for declared in workload.checkers(load):
            checker = CheckerAdapter.of(declared, plan.workload)
            if checker.name in checkers:
                raise ContractError(f"{plan.workload}: two checkers are named {checker.name!r}")
            checkers[checker.name] = checker

    system_checkers = [
        *map(str, system.checkers),
        *system.judged_by(plan.workload, plan.parameters),
    ]
    # Objectives are limits that the checker `availability` enforces. A script always gets that
    # checker, because its test may declare objectives while it runs.
    if system.availability is not None or system.objectives or plan.objectives or plan.script:
        system_checkers.append("availability")

    for name in dict.fromkeys((*always, *system_checkers, *plan.checkers)):
        if name in checkers:
            continue
        built = catalog.checker(name, parameters_by_checker.get(name, {}))
        if built.name in checkers:
            message = f"{name}: there is another checker named {built.name!r}"
            raise UsageError(message, advice="leave one out, or give it a different `name`")
        checkers[built.name] = built

    if plan.script is not None:
        checkers["stats"] = _drop_floor_during_faults(checkers["stats"])
    return tuple(checkers.values())


def list_standard_checkers(
    system: System, cluster: Cluster, vocabulary: Vocabulary
) -> Sequence[str]:
    """Return the names of the checkers that this run gets whatever its workload asks for."""
    applies = {
        "values": vocabulary.has_texts,
        "logs": _has_logs(system, cluster),
        "convergence": compares_replicas(system, cluster.topology),
    }
    return [
        name for name in (*EVERY_RUN_CHECKERS, "convergence", "values") if applies.get(name, True)
    ]


def list_workload_checkers(plan: Plan, workload: Workload, load: Load) -> Sequence[str]:
    """Return the names of the checkers that only the workload asks for."""
    names = {adapt_checker(checker).name for checker in workload.checkers(load)}
    return sorted(names - {*EVERY_RUN_CHECKERS, *plan.checkers})


def make_recipe(checker: Checker) -> Value:
    """Return the name and the parameters from which a checker can be created again."""
    with plugin_code(f"the checker {checker.name!r}: parameters"):
        parameters = checker.parameters()
        return {"name": checker.name, "parameters": require_value(dict(parameters))}


def _drop_floor_during_faults(stats: Checker) -> Checker:
    """Return the checker `stats` without its minimum of successful operations during faults.

    This is for scripts, whose tests assert for themselves what must work during a fault.
    """
    from splitbrain.checkers.every_run.stats import Stats  # noqa: PLC0415 - slow

    return replace(stats, floor_during=0) if isinstance(stats, Stats) else stats


def _get_log_patterns(system: System) -> Mapping[str, Value]:
    """Return the parameters of the checker `logs`: the patterns that the system declares."""
    lines = system.log_lines
    if lines is None:
        return {}
    return {"alarming": list(lines.alarming), "ordinary": list(lines.ordinary)}


def _has_logs(system: System, cluster: Cluster) -> bool:
    """Return whether there are logs to collect: an attached system may declare none."""
    if not cluster.is_attached:
        return True
    with plugin_code(f"{system.name}: daemons"):
        specs = collect_daemon_specs(system, cluster)
    return any(cluster.log_paths(node, spec) for node in specs for spec in specs[node])
