"""Turns the objectives of a system and of a plan into facts of the run.

Objectives are limits that the system must meet under load, which the checker `availability`
enforces. Their field `f` restricts them to one operation, and is None if they apply to all.
"""

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.objectives import (
    OBJECTIVES,
    REQUESTED,
    SMALL_SAMPLES_WARN,
    combine_objectives,
)
from splitbrain.core.operation import BUILT_IN, Vocabulary
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.value import Value


def make_objective_facts(plan: Plan, system: System, vocabulary: Vocabulary) -> dict[str, Value]:
    """Return the facts, if any. Raises: UsageError for an operation that the workload lacks."""
    functions = sorted(vocabulary.functions)
    declared = system.objectives
    # A system's objectives may be for an operation that only other workloads send. They are then
    # ignored, whereas an unknown name is reported below. If `functions` is empty, the run's
    # operations are not declared, and neither check is possible.
    other_functions = {*BUILT_IN, *(system.functions or ())}.difference(functions)
    if functions and declared is not None and declared.f in other_functions:
        declared = None

    combined = combine_objectives(declared, plan.objectives)
    for objectives in combined:
        if objectives.f is not None and functions and objectives.f not in functions:
            message = f"the objectives are for {objectives.f!r}, which {plan.workload} never sends"
            raise UsageError(f"{message}; {did_you_mean(objectives.f, functions)}")
    facts: dict[str, Value] = {OBJECTIVES: msgspec.to_builtins(combined)} if combined else {}
    if plan.objectives is not None:
        facts[REQUESTED] = msgspec.to_builtins([plan.objectives])
        facts[SMALL_SAMPLES_WARN] = True
    return facts
