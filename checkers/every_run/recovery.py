"""Recovery: whether the system works again within its recovery bound after every fault is healed.

A system that stays down after a partition is as broken as one that returns wrong results. One
outage shows in several ways, so the checker goes from the widest question to the narrowest:

1. Did anything at all succeed in time (`system_recovery.py`)?
2. Does each kind of operation work again, and each key (`outages.py`)?
3. Does each daemon run (`down_daemons.py`)?
4. If there is no anomaly so far, does each node serve (`outages.py`)?
5. If there is still none, does everything succeed as often as before the faults (`outages.py`)?
6. And did the healthy nodes serve during the faults (`failover.py`)?

The statistic `recovery_s` is the time that recovery took. It is None if something never served
again, and absent from a verdict that measured nothing.

`rule.apply(verdict, reason)` adds a rule to a verdict, so `UNCERTAIN_HEALING.apply(valid(), ...)`
returns an unknown verdict.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from splitbrain.analysis.recovery.checklist import Checklist, Item
from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.every_run.compared_service import (
    add_old_clients,
    judge_recorded_calls,
    report_what_was_not_compared,
)
from splitbrain.checkers.every_run.down_daemons import judge_daemons
from splitbrain.checkers.every_run.failover import judge_failovers
from splitbrain.checkers.every_run.outages import judge_checklist_items, report_times_and_omissions
from splitbrain.checkers.every_run.system_recovery import judge_system
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.core.crash_states import read_recoveries
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, sort_by_beginning
from splitbrain.core.history import History
from splitbrain.core.journal import FaultState
from splitbrain.core.rules import Rule
from splitbrain.core.system import has_default_recovery_bound, recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Status, Verdict, find_worst_status, invalid, valid


@dataclass(frozen=True)
class Recovery(HistoryChecker):
    """Checker for recovery."""

    bound_s: float | None = None
    """The recovery bound. None takes the system's own, or the default."""

    name = "recovery"
    judges_retries = True
    needs = frozenset({Need.HISTORY, Need.FAULTS, Need.PHASES})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        """Check recovery. The module's docstring says when an anomaly is reported."""
        if anomalies := _list_outages_on_images(evidence):
            return invalid(anomalies)
        bound_s = recovery_bound_s(evidence.facts) if self.bound_s is None else self.bound_s
        service = Service(history, evidence, bound_s)
        if (reason := _explain_uncertain_healing(service.faults)) is not None:
            return Rule.UNCERTAIN_HEALING.apply(valid(), reason)
        checklist = Checklist(service)
        if Facts(evidence.facts).has_own_clients:
            # Nothing was retried, so there is no checklist. Only the shares can be compared.
            daemon_verdict = judge_daemons(history, evidence)
            verdicts = [daemon_verdict, *judge_recorded_calls(checklist)]
            return _merge_verdicts(verdicts).with_rules(daemon_verdict.rules)

        is_default_bound = self.bound_s is None and has_default_recovery_bound(evidence.facts)
        system_verdict = judge_system(service, is_default_bound=is_default_bound)

        # The checklist has an item for each kind, key or node that has not recovered. It matters
        # only if the system as a whole has answered since healing.
        items = (
            checklist.items
            if service.has_success_since_healing and not system_verdict.anomalies
            else ()
        )
        if any(item.outage.keys for item in items) and checklist.are_failures_scattered:
            items = [item for item in items if not item.outage.keys]
        kind_and_key_items = [item for item in items if item.outage.node is None]
        node_items = _list_node_items(items)

        verdicts = [system_verdict, *judge_checklist_items(service, kind_and_key_items)]
        serves_again = None not in _list_recovery_times(verdicts)
        daemon_verdict = judge_daemons(history, evidence, others_serve=serves_again)
        verdicts.insert(0, daemon_verdict)
        if not _have_anomalies(verdicts):
            verdicts += judge_checklist_items(service, node_items)
            verdicts += report_times_and_omissions(service)
        # A complete outage also raises the share of failures, and has been judged already.
        is_explained = any(not (item.is_excused or item.is_pending) for item in items)
        if not _have_anomalies(verdicts) and not is_explained:
            verdicts += judge_checklist_items(service, checklist.partial_items)
            verdicts += report_what_was_not_compared(checklist)
        if not _have_anomalies(verdicts):
            verdicts += judge_failovers(service)
        # Merging drops the rules of unknown parts if another part is invalid. Add the rules about
        # daemons again, because the report must always name a daemon that is down.
        verdict = _merge_verdicts(verdicts).with_rules(daemon_verdict.rules)
        return add_old_clients(verdict, checklist)


def _list_outages_on_images(evidence: Evidence) -> list[Anomaly]:
    """Return the outage of a run that has started on a crash image. It has had no final phase."""
    troubles = [it.trouble for it in read_recoveries(evidence.facts) if not it.is_screened]
    return [
        Anomaly(name=trouble.symptom, explanation=trouble.text, signature=trouble.signature)
        for trouble in troubles
        if trouble is not None and trouble.is_outage
    ]


def _list_node_items(items: Sequence[Item]) -> list[Item]:
    """Return the items of single nodes, except those that repeat a doubt about all nodes."""
    doubts = {
        (item.outage.kind, item.why)
        for item in items
        if item.rule is Rule.UNPROVED_OUTAGE and not (item.outage.node or item.outage.keys)
    }
    return [it for it in items if it.outage.node and (it.outage.kind, it.why) not in doubts]


def _have_anomalies(verdicts: Sequence[Verdict]) -> bool:
    return any(verdict.anomalies for verdict in verdicts)


def _list_recovery_times(verdicts: Sequence[Verdict]) -> list[Value]:
    return [verdict.stats["recovery_s"] for verdict in verdicts if "recovery_s" in verdict.stats]


def _merge_verdicts(parts: Sequence[Verdict]) -> Verdict:
    """Return the worst of some verdicts, with what all have found, and the slowest recovery."""
    # `judges` is false for a verdict that only carries statistics and does not affect the status.
    judges = any(part.judges for part in parts)
    status = find_worst_status(parts) if judges else Status.VALID
    stats = {name: value for part in parts for name, value in part.stats.items()}
    times_s = _list_recovery_times(parts)
    if times_s:
        known_s = [time_s for time_s in times_s if isinstance(time_s, float)]
        stats["recovery_s"] = None if None in times_s else max(known_s)
    if refusals := sum(anomaly.prompt_refusals for part in parts for anomaly in part.anomalies):
        stats["prompt_refusals"] = refusals

    # If one part has proved an outage, omit the reasons and rules of the parts that are unknown.
    shown = [
        part for part in parts if status is Status.UNKNOWN or part.status is not Status.UNKNOWN
    ]
    return Verdict(
        status=status,
        anomalies=tuple(anomaly for part in parts for anomaly in part.anomalies),
        reasons=tuple(reason for part in shown for reason in part.reasons),
        warnings=tuple(warning for part in parts for warning in part.warnings),
        rules=tuple(rule for part in shown for rule in part.rules),
        stats=stats,
        judges=judges,
    )


def _explain_uncertain_healing(lives: Sequence[FaultLife]) -> str | None:
    """Return why it is not certain that every fault was healed, else None."""
    for life in lives:
        if life.state == FaultState.EXPIRED:
            return f"{life.id}: a node healed itself because the lease ran out"
    unhealed = sort_by_beginning(life for life in lives if not life.is_healed)
    return f"{unhealed[0].id} was never healed" if unhealed else None
