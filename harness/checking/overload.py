"""Withdraws anomalies that only say "too late", if the machine was overloaded at the time."""

from __future__ import annotations

from dataclasses import replace

from splitbrain.checkers.every_run.refusals import PROMPT_REFUSALS
from splitbrain.core.controller_pause import NS, starved_s
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Verdict, unknown

NOT_SERVED = {"no-recovery", "no-leader", "unavailable-key"}
AFTER_HEALING = NOT_SERVED | {"diverged-views", "outlived-lease"}
UNLESS_SETTLED = {"diverged-replicas", "missing-replica", "undelivered-hint"}
SHARE = 0.25
"""Overload explains these if it took this share of the recovery bound."""
AT_ANY_TIME = {"undetected-crash", "unanswered-ask", "staleness-exceeded", "low-availability"}
"""Their limits are short, so any overload since the load began may explain them."""
WITHDRAWN = "withdrawn"
"""In the stats of an unknown verdict, the anomaly that it would have had."""


def unless_overloaded(verdict: Verdict, evidence: Evidence) -> Verdict:
    """Return a verdict without the anomalies that overload may explain; unknown if none is left."""
    began_ns = evidence.phase_start_ns("main")
    if not verdict.anomalies or began_ns is None or not (lost_s := starved_s(evidence, began_ns)):
        return verdict
    healed_ns = max([began_ns, *(life.healed_ns or 0 for life in fault_lives(evidence.faults))])
    own = verdict.stats.get("bound_s")
    bound_s = own if isinstance(own, float) else recovery_bound_s(evidence.facts)
    excused = set(AT_ANY_TIME)
    if starved_s(evidence, healed_ns, healed_ns + bound_s * NS) >= SHARE * bound_s:
        has_settled = any(phase.settled for _, phase in evidence.phases or ())
        excused |= AFTER_HEALING if has_settled else AFTER_HEALING | UNLESS_SETTLED
    for anomaly in verdict.anomalies:
        if anomaly.name == "no-recovery" and anomaly.operations:  # it may precede the last fault
            from_ns = anomaly.operations[0].start_ns
            until_ns = min(anomaly.operations[-1].start_ns, from_ns + bound_s * NS)
            if starved_s(evidence, from_ns, until_ns) >= SHARE * bound_s:
                excused.add(anomaly.name)
    if any(recorded_gaps(evidence.notes, GapKind.DOWN_DAEMON)):
        excused.discard("no-recovery")  # a daemon that has exited is not just late
    if PROMPT_REFUSALS in verdict.stats:
        excused -= NOT_SERVED  # nor is a system that answers at once, with errors
    if left := tuple(one for one in verdict.anomalies if one.name not in excused):
        return replace(verdict, anomalies=left)
    first = verdict.anomalies[0]
    reason = (
        f"{first.name} does not count, since this machine was overloaded for {lost_s:.1f} s: "
        "run less on it, or lower --workers"
    )
    return unknown(reason, first.explanation, **{**verdict.stats, WITHDRAWN: first.name})
