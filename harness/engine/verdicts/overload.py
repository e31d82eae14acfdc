"""Withdraws anomalies that only say "too late", if the machine was overloaded at the time.

A starved controller or node makes a correct system miss its deadlines. Each kind of anomaly names
the rule that can excuse it, and the periods that matter to it, such as the time after healing.
The rules differ in when the overload must have occurred:

- `OVERLOAD`: at any time since the load began.
- `OVERLOAD_IN_TIMING`: during the interval that the anomaly itself has measured.
- `OVERLOAD_IN_RECOVERY` and `OVERLOAD_IN_SETTLING`: during one of the anomaly's periods, for at
  least a certain share of the recovery bound.

For example, let the recovery bound be 20 s, and the share a quarter. An anomaly whose period is
`AFTER_HEALING` is withdrawn if 5 of the 20 s after the last healing were *starved*: the machine was
overloaded, or the controller was paused. The same 5 s before that healing do not excuse it.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from splitbrain.analysis.controller_pause import NS, starved_s, was_in_debugger
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.anomalies import Period, anomaly_kind
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Anomaly, Status, Verdict

RULES = (
    Rule.OVERLOAD_IN_TIMING,
    Rule.OVERLOAD,
    Rule.OVERLOAD_IN_RECOVERY,
    Rule.OVERLOAD_IN_SETTLING,
)
_Spans = Mapping[Period, tuple[int, int]]
"""The start and the end of each period, in nanoseconds."""


def withdraw_overload_anomalies(
    verdict: Verdict, evidence: Evidence, rules: Sequence[Rule] = RULES
) -> Verdict:
    """Return a verdict without the anomalies that overload may explain; unknown if none is left."""
    began_ns = evidence.phase_start_ns("main")
    if not verdict.anomalies or began_ns is None:
        return verdict
    lost_s = starved_s(evidence, began_ns)
    if not lost_s:
        return verdict

    cause = f"this machine was overloaded for {lost_s:.1f} s: run less on it"
    if was_in_debugger(evidence):
        cause = "the run waited for a debugger: repeat it without breakpoints"

    for rule in rules:
        if excused := _find_excused(rule, verdict, evidence, began_ns):
            first = excused[0]
            reason = f"{first.name} does not count, since {cause}"
            # Keep the explanation among the reasons, so that the user still sees what was found.
            verdict = replace(verdict, reasons=(first.explanation, *verdict.reasons))
            verdict = rule.withdraw(verdict, reason, excused)
            if not verdict.anomalies:
                verdict = replace(verdict, stats={**verdict.stats, "withdrawn": first.name})
    return verdict


def describe_withdrawn_outage(verdict: Verdict) -> str | None:
    """Return why a verdict is unknown and what it had found, if overload is the reason."""
    is_withdrawn = any(record.rule in map(str, RULES) for record in verdict.rules)
    if not is_withdrawn or verdict.status is not Status.UNKNOWN:
        return None
    # Withdrawing has put these reasons first: the cause, and the anomaly's explanation.
    return "; ".join(verdict.reasons[:2])


def _find_excused(rule: Rule, verdict: Verdict, evidence: Evidence, began_ns: int) -> list[Anomaly]:
    """Return the anomalies that one rule excuses. began_ns: when the load began.

    `OVERLOAD_IN_TIMING` looks at the time that each anomaly has measured. The other rules excuse
    all anomalies of a name together.
    """
    if rule is not Rule.OVERLOAD_IN_TIMING:
        names = _find_excused_names(rule, verdict, evidence, began_ns)
        return [anomaly for anomaly in verdict.anomalies if anomaly.name in names]

    excused = []
    for anomaly in verdict.anomalies:
        timing = anomaly.timing
        if timing and starved_s(evidence, timing.start_ns or began_ns, timing.end_ns or math.inf):
            excused.append(anomaly)
    return excused


def _find_excused_names(
    rule: Rule, verdict: Verdict, evidence: Evidence, began_ns: int
) -> set[str]:
    """Return the names of the anomalies that a rule excuses, in a run that had some overload.

    Except for `OVERLOAD`, the machine must have been starved for the rule's share of the recovery
    bound, within one of the periods that matter to the anomaly.
    """
    candidates = [
        anomaly for anomaly in verdict.anomalies if anomaly_kind(anomaly.name).excused_by is rule
    ]
    if not candidates or rule is Rule.OVERLOAD:
        return {anomaly.name for anomaly in candidates}

    bound_s = _get_recovery_bound_s(verdict, evidence)
    bound_ns = round(bound_s * NS)
    run_spans = _find_run_periods(rule, evidence, began_ns, bound_ns)
    is_daemon_down = any(recorded_rules(evidence.notes, Rule.DOWN_DAEMON))
    has_prompt_errors = any(anomaly.prompt_refusals for anomaly in verdict.anomalies)

    excused = set()
    for anomaly in candidates:
        kind = anomaly_kind(anomaly.name)
        # Overload explains only lateness. It does not excuse an anomaly that a dead daemon causes
        # (`from_exits`) if a daemon stayed down, or an outage in which errors came back at once.
        if (kind.from_exits and is_daemon_down) or (kind.is_outage and has_prompt_errors):
            continue
        spans_by_period = {**run_spans, **_find_anomaly_periods(anomaly, bound_ns)}
        spans = [spans_by_period[period] for period in kind.periods if period in spans_by_period]
        if any(starved_s(evidence, *span) >= rule["share"] * bound_s for span in spans):
            excused.add(anomaly.name)
    return excused


def _get_recovery_bound_s(verdict: Verdict, evidence: Evidence) -> float:
    """Return the bound that the checker has used, or else the system's."""
    bound_s = verdict.stats.get("bound_s")
    return bound_s if isinstance(bound_s, float) else recovery_bound_s(evidence.facts)


def _find_run_periods(rule: Rule, evidence: Evidence, began_ns: int, bound_ns: int) -> _Spans:
    """Return the periods that are the same for all anomalies of a run."""
    spans = {}
    # If the system reported that it had settled, overload after healing evidently did not keep it
    # from settling. The rule for settling then gets no such period as an excuse.
    has_settled = any(phase.settled for _, phase in evidence.phases or ())
    if not (rule is Rule.OVERLOAD_IN_SETTLING and has_settled):
        healed_ns = max([began_ns, *(life.healed_ns or 0 for life in fault_lives(evidence.faults))])
        spans[Period.AFTER_HEALING] = (healed_ns, healed_ns + bound_ns)

    # If replicas were compared during the load, overload just before that comparison may explain a
    # lagging replica. This holds even if the system settled at the end of the run.
    compared_ns = FinalRecord.from_facts(evidence.facts).compared_in_load_ns
    if compared_ns is not None:
        spans[Period.BEFORE_COMPARISON] = (compared_ns - bound_ns, compared_ns)
    return spans


def _find_anomaly_periods(anomaly: Anomaly, bound_ns: int) -> _Spans:
    """Return the periods that follow from the operations of an anomaly, if it has any.

    These are the *attempts* in which the system did not do what it should. With attempts from 10 s
    to 60 s and a bound of 20 s, the three periods are 10 to 60, 10 to 30, and 40 to 60.
    """
    if not anomaly.operations:
        return {}
    first_ns = anomaly.operations[0].start_ns
    last_ns = anomaly.operations[-1].start_ns
    return {
        Period.ALL_ATTEMPTS: (first_ns, last_ns),
        Period.FIRST_ATTEMPTS: (first_ns, min(last_ns, first_ns + bound_ns)),
        Period.BEFORE_LAST_ATTEMPT: (last_ns - bound_ns, last_ns),
    }
