"""Decides what it means for a run if none of its operations overlap."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.core.workload import CONTENTION, CONTENTION_EXPECTED, CONTENTION_REQUIRED
from splitbrain.generators.bursts import OPENING_WORKERS
from splitbrain.runs.preparation.parameters import select_workload_parameters
from splitbrain.workloads.workload import Workload


def contention_facts(plan: Plan, workload: Workload, *, writers: int) -> Mapping[str, Value]:
    """Return the fact `CONTENTION` for the checker `stats`, if the run is meant to find races.

    writers: the workers that perform the workload's operations.
    """
    declared = workload.needs_contention
    is_directed = plan.operations is not None or plan.script is not None
    if not plan.contended or is_directed or declared is False:
        return {}
    level = workload.level_parameter
    is_own = declared is None  # a workload that the user wrote
    parameters = select_workload_parameters(plan, workload)
    is_chosen = is_own or writers < OPENING_WORKERS or bool(parameters.keys() - {level})
    return {CONTENTION: CONTENTION_EXPECTED if is_chosen else CONTENTION_REQUIRED}
