"""Creates the checkers that judge a run.

They come from four sources, in this order: the workload, the standard checkers of every run, the
system, and `--checker`. The workload supplies objects. The others supply names, and a name is
skipped if the run has that checker already. So a workload can replace a standard checker, with an
instance or a subclass of it. Any other checker of the user's that has a built-in name runs beside
the built-in one. It comes first, so the other's verdict gets a suffix, as in "final-state#2".

A workload's *floor* is the number of operations that must succeed during faults, and after them.
The checker `stats` enforces it, since a run in which hardly anything succeeded proves little.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from splitbrain import catalog
from splitbrain.catalog.contracts import plugin_code
from splitbrain.checkers.shared.adapter import CheckerAdapter, adapt_checker
from splitbrain.checkers.shared.compose import name_verdicts
from splitbrain.core.cluster import Cluster, collect_daemon_specs
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import inherits_name
from splitbrain.core.run import Plan
from splitbrain.core.system import System, compares_replicas
from splitbrain.core.value import Value, require_value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.runs.preparation.parameters import select_checker_parameters
from splitbrain.user_code.calls import is_users
from splitbrain.workloads.shared.workload import Workload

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
    checkers: list[Checker] = []
    parameters_by_checker = {"faults": required_faults, "logs": _get_log_patterns(system)}
    parameters_by_checker["stats"] = {
        "floor_during": workload.floor.during,
        "floor_after": workload.floor.after,
    }
    parameters_by_checker |= select_checker_parameters(plan)
    with plugin_code(f"{plan.workload}: checkers"):
        for declared in workload.checkers(load):
            checker = CheckerAdapter.of(declared, plan.workload)
            if not _add_checker(checker, checkers):
                raise ContractError(f"{plan.workload}: two checkers are named {checker.name!r}")

    declared_names = [*map(str, system.checkers), *system.judged_by(plan.workload, plan.parameters)]
    # The user's code means an installed plug-in of such a name, and a built-in system does not.
    system_checkers = [
        catalog.resolve_checker(name) if is_users(system) else name for name in declared_names
    ]
    # Objectives are limits that the checker `availability` enforces. A script always gets that
    # checker, because its test may declare objectives while it runs.
    may_have_objectives = system.availability is not None or system.objectives or plan.script
    if plan.objectives or (may_have_objectives and Facts(workload.facts).has_workload):
        system_checkers.append("availability")

    requested = map(catalog.resolve_checker, plan.checkers)
    for name in dict.fromkeys((*always, *system_checkers, *requested)):
        if any(checker.name == name and not takes_builtin_name(checker) for checker in checkers):
            continue
        built = catalog.checker(name, parameters_by_checker.get(name, {}))
        if not _add_checker(built, checkers):
            message = f"{name}: there is another checker named {built.name!r}"
            raise UsageError(message, advice="leave one out, or give it a different `name`")

    return tuple(checkers if plan.script is None else map(_drop_floor_during_faults, checkers))


def _add_checker(checker: Checker, checkers: list[Checker]) -> bool:
    """Add a checker, unless its name is taken. One user's and one built-in checker may share it."""
    namesakes = [index for index, other in enumerate(checkers) if other.name == checker.name]
    if any(is_users(checkers[index]) == is_users(checker) for index in namesakes):
        return False
    checkers.insert(namesakes[0] if namesakes and is_users(checker) else len(checkers), checker)
    return True


def takes_builtin_name(checker: Checker) -> bool:
    """Return whether a checker has the name of a built-in one, without being of its class."""
    has_builtin_name = is_users(checker) and catalog.is_builtin("checker", checker.name)
    return has_builtin_name and not inherits_name(checker, "name")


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


def list_workload_checkers(
    plan: Plan, workload: Workload, load: Load, checkers: Sequence[Checker]
) -> Sequence[str]:
    """Return the verdicts' names of those of a run's checkers that only the workload asks for."""
    declared = {(item.name, is_users(item)) for item in map(adapt_checker, workload.checkers(load))}
    requested = {*EVERY_RUN_CHECKERS, *map(catalog.resolve_checker, plan.checkers)}
    return sorted(
        verdict_name
        for verdict_name, checker in name_verdicts(checkers).items()
        if (checker.name, is_users(checker)) in declared and checker.name not in requested
    )


def make_recipe(checker: Checker, checkers: Sequence[Checker]) -> Value:
    """Return the name and the parameters from which one of a run's checkers is created again."""
    with plugin_code(f"the checker {checker.name!r}: parameters"):
        parameters = checker.parameters()
        recipe = {"name": checker.name, "parameters": require_value(dict(parameters))}

    # Without this mark, a later check would take the name for that of the built-in checker.
    shares_name = sum(other.name == checker.name for other in checkers) > 1
    needs_mark = takes_builtin_name(checker) or (shares_name and is_users(checker))
    return {**recipe, "is_users": True} if needs_mark else recipe


def _drop_floor_during_faults(checker: Checker) -> Checker:
    """Return a checker; if it is `stats`, without its minimum of successes during faults.

    This is for scripts, whose tests assert for themselves what must work during a fault.
    """
    from splitbrain.checkers.every_run.stats import Stats  # noqa: PLC0415 - slow

    return replace(checker, floor_during=0) if isinstance(checker, Stats) else checker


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
