"""Decides what it means for a run if none of its operations overlap.

Without overlapping operations, a run cannot find a race. A built-in workload with its defaults is
*required* to have some. If the user chose the workload's code, its parameters or very few clients,
overlap is only *expected*.

A run without overlap is unknown if overlap is required, and gets a warning if it is expected.
"""

from collections.abc import Mapping

from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.core.workload import CONTENTION, CONTENTION_EXPECTED, CONTENTION_REQUIRED
from splitbrain.generators.bursts import OPENING_WORKERS
from splitbrain.runs.preparation.parameters import select_workload_parameters
from splitbrain.workloads.shared.workload import Workload


def contention_facts(plan: Plan, workload: Workload, *, writers: int) -> Mapping[str, Value]:
    """Return the fact `CONTENTION` for the checker `stats`, if the run is meant to find races.

    writers: the workers that perform the workload's operations.
    """
    # Built-in workloads declare True or False. A user's workload has None by default.
    needs_contention = workload.needs_contention
    has_fixed_operations = plan.operations is not None or plan.script is not None
    if not plan.contended or has_fixed_operations or needs_contention is False:
        return {}
    level_parameter = workload.level_parameter
    is_users_workload = needs_contention is None  # a workload that the user wrote
    parameters = select_workload_parameters(plan, workload)
    # `OPENING_WORKERS` clients begin the load together, which guarantees an overlap; fewer do not.
    # Choosing a consistency level does not count as changing the parameters.
    is_customized = (
        is_users_workload
        or writers < OPENING_WORKERS
        or bool(parameters.keys() - {level_parameter})
    )
    return {CONTENTION: CONTENTION_EXPECTED if is_customized else CONTENTION_REQUIRED}
