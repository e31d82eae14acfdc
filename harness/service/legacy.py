"""Everything about recovery that exists only to replay older plans.

A stored plan must replay as it ran, so it says which mechanisms its release had:

- Without `Plan.awaits_recovery`, the run reads all keys and ends.
- Without `Plan.retries` (up to 0.7.0), the final phase only reads. The load goes on instead while a
  kind of operation fails, and the run is judged by what the load happened to try.

A plan with fixed operations, such as one that shrinking produces, cannot add retries to them. It is
judged like a plan without `Plan.retries`.

No other module looks at these switches. Each function here and in `legacy_outages` names one
difference. None applies to a new plan, so a reader of today's rules can skip every branch that asks
these two modules.
"""

from typing import TYPE_CHECKING

from splitbrain.core.evidence import LEAVE_OPERATION
from splitbrain.core.facts import Facts

if TYPE_CHECKING:
    from collections.abc import Mapping

    from splitbrain.core.evidence import Evidence
    from splitbrain.core.run import Plan
    from splitbrain.core.value import Value


_EDITION_WITH_WIDER_RETRIES = 4
"""The first edition of the load that reads every server behind a load balancer, waits for starting
daemons, and retries keys during faults."""
_EDITION_WITH_LONGER_LOAD = 6


# How an older plan runs.


def skips_recovery(plan: Plan) -> bool:
    """Return whether the run ends without waiting for missing data or failing operations."""
    return not plan.awaits_recovery


def skips_retries(plan: Plan) -> bool:
    """Return whether the final phase chooses no retries. Such a run lacks the fact `retries`."""
    return not plan.retries or not plan.awaits_recovery or plan.operations is not None


def prolongs_load(plan: Plan) -> bool:
    """Return whether the load goes on while a kind of operation fails."""
    return not plan.retries


def ignores_tolerates(plan: Plan) -> bool:
    """Return whether the run ignores `tolerates`, and so tests no failover.

    With `tolerates`, a system declares the failures of nodes under which it keeps serving.
    """
    return not plan.retries


def ignores_backlogs(plan: Plan) -> bool:
    """Return whether a backlog that is still draining gets no more time."""
    return not plan.retries


def skips_keys_in_arguments(plan: Plan) -> bool:
    """Return whether the final reads are not told the keys that transactions have used."""
    return not plan.retries


def ignores_balancers(plan: Plan) -> bool:
    """Return whether the final reads take whichever servers a load balancer gives them."""
    return plan.load_edition < _EDITION_WITH_WIDER_RETRIES or skips_retries(plan)


def ignores_starting_daemons(plan: Plan) -> bool:
    """Return whether a simulated run may end before its restarted daemons run."""
    return plan.load_edition < _EDITION_WITH_WIDER_RETRIES or skips_retries(plan)


def skips_key_retries(plan: Plan) -> bool:
    """Return whether a key that fails during a tolerated fault gets no extra attempts.

    The key is then tried again only if the ordinary load happens to choose it.
    """
    return plan.load_edition < _EDITION_WITH_WIDER_RETRIES or skips_retries(plan)


def reads_before_sample(plan: Plan) -> bool:
    """Return whether the final reads always follow the load at once, and it goes on after them."""
    return plan.load_edition < _EDITION_WITH_LONGER_LOAD


def judges_all_rounds(plan: Plan) -> bool:
    """Return whether users' checkers also see the final reads that a later round has repeated."""
    return not plan.retries


def retries_only_reads(evidence: Evidence) -> bool:
    """Return whether the final phase retries only reads, at the nodes where they fail."""
    return lacks_retries(evidence)


def skips_users_checkers(evidence: Evidence) -> bool:
    """Return whether users' checkers are ignored in deciding to repeat the final reads."""
    return lacks_retries(evidence)


# How its run is judged.


def keeps_stored_verdict(plan: Plan, evidence: Evidence, checker: str) -> bool:
    """Return whether `check` keeps a stored verdict, because today's rules need more operations.

    They need the retries, and a load that goes on, which runs up to 0.10.0 did not have.
    """
    if checker == "recovery":
        return not Facts(evidence.facts).samples_load
    return not plan.retries and checker == "stats"


def accepts_refusals(evidence: Evidence) -> bool:
    """Return whether every refusal counts as the answer of a healthy system.

    That includes refusing a lock that nobody has ever acquired, which newer runs count as a
    failure.
    """
    return lacks_retries(evidence)


def complete_facts(plan: Plan | None, facts: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return a stored run's facts, with what its workload did not yet declare up to 0.8.0."""
    if plan is not None and plan.workload == "membership":
        return {LEAVE_OPERATION: "leave", **facts}
    return facts


def lacks_retries(evidence: Evidence) -> bool:
    """Return whether the final phase of a run chose no retries."""
    return not Facts(evidence.facts).has_retries
