"""Divides the values of `--parameter` between the workload and the user's own checkers."""

from collections.abc import Mapping

from splitbrain import catalog
from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.workloads.shared.derived import WorkloadWrapper
from splitbrain.workloads.shared.workload import Workload


def select_checker_parameters(plan: Plan) -> dict[str, Mapping[str, Value]]:
    """Return for each of the user's checkers the parameters that its constructor takes."""
    by_checker: dict[str, Mapping[str, Value]] = {}
    for checker in map(catalog.resolve_checker, plan.checkers):
        if not catalog.is_builtin("checker", checker):
            names = plan.parameters.keys() & catalog.checker_constructor(checker).parameters
            by_checker[checker] = {name: plan.parameters[name] for name in sorted(names)}
    return by_checker


def select_workload_parameters(plan: Plan, workload: Workload) -> Mapping[str, Value]:
    """Return the plan's parameters, without those that only a checker has."""
    while isinstance(workload, WorkloadWrapper):
        workload = workload.original
    fields = getattr(getattr(workload, "parameters", None), "__struct_fields__", None)
    if fields is None:  # a user's workload need not declare which ones it reads
        return plan.parameters

    checker_parameters = set[str]().union(*select_checker_parameters(plan).values())
    return {
        name: value
        for name, value in plan.parameters.items()
        if name in fields or name not in checker_parameters
    }
