"""Decides whether a run writes texts, and how many bytes they may take.

Workloads generate integers. If the system can store texts, and the workload's `opaque_values` say
which integers may be replaced, the run sends texts of varying sizes instead. The *budget* limits
the total size of the large ones. A plan with `fill_bytes` sets its own budget, in order to fill the
system's storage. An *attached* system is one that was running before the run.
"""

from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.value_sizes.sizes import MIB, ValueSettings
from splitbrain.core.workload import merge_facts
from splitbrain.workloads.shared.workload import Workload

BUDGET_BYTES = 32 * MIB
"""The most bytes of large values in a run that does not fill the store."""
LEAST_BUDGET_BYTES = MIB
"""The smallest budget. An attached system gets no more, since nobody removes a run's data."""
LONGEST_VALUES = 64
"""How many values of the system's maximum size fit the budget. A system with a low maximum is not
made for many bytes."""
USUAL_RUN_S = 30.0
"""A longer run has large values less often, so that they last until its end."""


def choose_value_settings(
    plan: Plan, system: System, workload: Workload, *, is_attached: bool
) -> ValueSettings | None:
    """Return the settings of a run; None if it writes integers."""
    if plan.integer_values or system.max_value_bytes is None or not workload.opaque_values:
        return None
    # The system's size limit says nothing about clients that the workload brings itself.
    if implemented(workload.clients):
        return None
    if not system.stores_texts(workload.vocabulary):
        return None

    most_bytes = LEAST_BUDGET_BYTES if is_attached else BUDGET_BYTES
    usual_bytes = min(most_bytes, max(LEAST_BUDGET_BYTES, LONGEST_VALUES * system.max_value_bytes))
    return ValueSettings(
        opaque={f: {**parts} for f, parts in workload.opaque_values.items()},
        seed=plan.seed,
        # One value may take at most a quarter of the usual budget, or of a larger `fill_bytes`.
        max_bytes=min(system.max_value_bytes, max(usual_bytes, plan.fill_bytes) // 4),
        budget_bytes=max(0, plan.fill_bytes) or usual_bytes,
        share=min(1.0, USUAL_RUN_S / plan.time_limit_s),
        fills=plan.fill_bytes > 0,
        initial=merge_facts(system.facts, workload.facts).get("initial"),
    )
