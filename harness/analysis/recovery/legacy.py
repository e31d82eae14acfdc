"""How recovery is judged in runs whose final phase chose no retries.

Up to 0.7.0 the final phase only read, so such a stored run is judged by what the load happened to
try. A plan with fixed operations, such as one that shrinking produces, cannot add retries to them,
and its run is judged in the same way.

Nothing here or in `legacy_outages` applies to an ordinary new run, so a reader of today's rules can
skip every branch that asks these two modules.
"""

from typing import TYPE_CHECKING

from splitbrain.core.evidence import LEAVE_OPERATION
from splitbrain.core.facts import Facts

if TYPE_CHECKING:
    from collections.abc import Mapping

    from splitbrain.core.evidence import Evidence
    from splitbrain.core.plan_migration import StoredSwitches
    from splitbrain.core.run import Plan
    from splitbrain.core.value import Value


def keeps_stored_verdict(switches: StoredSwitches, evidence: Evidence, checker: str) -> bool:
    """Return whether `check` keeps a stored verdict, because today's rules need more operations.

    They need the retries, and a load that goes on, which runs up to 0.10.0 did not have.
    """
    if checker == "recovery":
        return not Facts(evidence.facts).samples_load
    return switches.lacked_retries and checker == "stats"


def complete_facts(plan: Plan | None, facts: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return a stored run's facts, with what its workload did not yet declare up to 0.8.0."""
    if plan is not None and plan.workload == "membership":
        return {LEAVE_OPERATION: "leave", **facts}
    return facts


def lacks_retries(evidence: Evidence) -> bool:
    """Return whether the final phase of a run chose no retries."""
    return not Facts(evidence.facts).has_retries
