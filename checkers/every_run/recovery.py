"""Recovery: whether the system works again in time after every fault is healed.

A system that stays down after a partition is as broken as one that returns wrong results. But
"nothing succeeded" proves it only if healing is certain, operations were still tried, and the time
limit has passed. `outages` applies the same to each kind of operation, and to earlier faults,
and `node_outages` to each node.

Operations count as tried if at least three that began after the time limit failed, or if they were
tried throughout it. A run without faults is measured from the start of its load. If nothing ever
succeeded the client may be at fault, so the system is accused only if it declares its bound, and
either a fault was healed or Raft traces prove that there was no leader.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.every_run.down_daemons import with_down_daemons
from splitbrain.checkers.every_run.node_outages import with_node_outages
from splitbrain.checkers.every_run.outages import with_outages
from splitbrain.checkers.every_run.refusals import with_refusals
from splitbrain.checkers.every_run.stats import client_errors, most_frequent_error
from splitbrain.checkers.every_run.total_loss import total_losses
from splitbrain.checkers.every_run.unavailable_keys import ATTEMPTS, unavailable_keys
from splitbrain.checkers.protocols.raft_traces.trace import Reading, records_of, untraced
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import final_phase
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import OWN_CLIENTS, Evidence, Need
from splitbrain.core.fault_history import FaultLife, by_beginning, fault_lives
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.journal import FaultState
from splitbrain.core.system import has_default_recovery_bound, recovery_bound_s
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly, Verdict, figures, invalid, unknown, valid

NS = 1_000_000_000
GAP_SHARE = 1 / 3
"""Attempts within the time limit count only if no gap between them exceeds this part of it."""
SHOWN = 3
DEFAULT_NOTE = " (the default: the system's facts have no recovery_bound_s)"
ELECTIONS = 3
"""Number of terms without a leader after which the system counts as leaderless."""


@dataclass(frozen=True)
class Recovery(HistoryChecker):
    """Checker for recovery."""

    bound_s: float | None = None
    """Time limit; None takes the system's own, or the default."""

    name = "recovery"
    needs: ClassVar = frozenset({Need.HISTORY, Need.FAULTS, Need.PHASES})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        """Check recovery. The module's docstring says when an anomaly is reported."""
        if (reason := _unproved_healing(fault_lives(evidence.faults))) is not None:
            return unknown(reason)
        if evidence.facts.get(OWN_CLIENTS):
            return with_down_daemons(figures(), history, evidence)
        bound_s = recovery_bound_s(evidence.facts) if self.bound_s is None else self.bound_s
        verdict = self._of_operations(history, evidence, bound_s)
        verdict = with_outages(verdict, history, evidence, bound_s)
        verdict = with_down_daemons(verdict, history, evidence)
        return with_node_outages(verdict, history, evidence, bound_s)

    def _of_operations(self, history: History, evidence: Evidence, bound_s: float) -> Verdict:
        by_default = self.bound_s is None and has_default_recovery_bound(evidence.facts)
        lives = fault_lives(evidence.faults)
        healed_ns = max(
            (life.healed_ns for life in lives if life.healed_ns is not None), default=None
        )
        if any(recorded_gaps(evidence.notes, GapKind.RESTARTED_DAEMON)):  # that is part of healing
            healed_ns = evidence.phase_start_ns("settle") or healed_ns
        from_ns = healed_ns if healed_ns is not None else evidence.phase_start_ns("main")
        if from_ns is None:
            return unknown("the main phase never began")
        window = _Window.of(history, from_ns, bound_s)
        verdict = _verdict(history, window, evidence, by_default=by_default)
        late_ns, final = from_ns + round(bound_s * NS), final_phase(evidence)
        sure_ns = min(late_ns, final[1].time_ns) if final and final[1].settled else late_ns
        if losses := [*total_losses(history, sure_ns)]:
            return invalid(losses[:SHOWN], **verdict.stats, found={"total-loss": len(losses)})
        if verdict.anomalies and (slow := _slow_successes(evidence, from_ns, late_ns)):
            reason = (
                f"{slow} operations succeeded after healing, but only after their timeout: the "
                "system or this machine is slow; raise --operation-timeout, or lower the load"
            )
            return unknown(reason, **verdict.stats)
        if verdict.anomalies and window.recovery_s is None:
            failed = np.concatenate([window.within, window.late])
            verdict = with_refusals(verdict, history, evidence, failed)
        if not verdict.anomalies and (keys := _unavailable(history, evidence, from_ns, bound_s)):
            verdict = invalid(keys[:SHOWN], **verdict.stats, found={"unavailable-key": len(keys)})
            key_codes = history.key.codes().items
            is_shown = history.invoke_index == keys[0].operations[0].invoke_index
            refused = window.late[np.isin(key_codes[window.late], key_codes[is_shown])]
            verdict = with_refusals(verdict, history, evidence, refused)
        verdict = _unless_client_failed(verdict, history, from_ns)
        if healed_ns is None and verdict.valid:
            return figures(**verdict.stats)  # there was no fault to recover from
        return verdict


@dataclass(frozen=True, slots=True, kw_only=True)
class _Window:
    """What happened after healing."""

    bound_s: float
    recovery_s: float | None
    """How long the first success took; None if there was none."""
    late: Integers
    """Rows invoked after the time limit that did not succeed."""
    only_late_failures: bool
    """Enough operations were tried after the time limit, and none succeeded."""
    within: Integers
    """Rows invoked within the time limit that did not succeed."""
    did_not_recover: bool
    """Whether enough was tried to say that the system did not recover in time."""

    @classmethod
    def of(cls, history: History, from_ns: int, bound_s: float) -> _Window:
        bound_ns = round(bound_s * NS)
        ended, started = history.end_ns, history.start_ns
        succeeded = (history.outcome == OK_CODE) & ended.present & (ended.items >= from_ns)
        failed = (history.outcome != OK_CODE) & ended.present
        is_late = started >= from_ns + bound_ns
        within = np.flatnonzero((started >= from_ns) & ~is_late & failed)
        edges = np.concatenate([[from_ns], np.sort(started[within]), [from_ns + bound_ns]])
        is_steady = int(np.diff(edges).max()) <= max(1, int(bound_ns * GAP_SHARE))
        late = np.flatnonzero(is_late & failed)
        only_late_failures = len(late) >= ATTEMPTS and not (is_late & succeeded).any()
        first_ns = int(ended.items[succeeded].min()) if succeeded.any() else None
        return cls(
            bound_s=bound_ns / NS,
            recovery_s=None if first_ns is None else (first_ns - from_ns) / NS,
            late=late,
            only_late_failures=only_late_failures,
            within=within,
            did_not_recover=only_late_failures or (len(within) >= ATTEMPTS and is_steady),
        )


def _verdict(history: History, window: _Window, evidence: Evidence, *, by_default: bool) -> Verdict:
    """Return the verdict. by_default: the system declares no time limit."""
    bound_s, recovery_s = window.bound_s, window.recovery_s
    stats: dict[str, Value] = {
        "bound_s": bound_s,
        "recovery_s": None if recovery_s is None else round(recovery_s, 3),
        "failed_within_bound": len(window.within),
        "failed_after_bound": len(window.late),
        **({"bound_set_by": "default"} if by_default else {}),
    }
    if recovery_s is not None and recovery_s <= bound_s:
        if window.only_late_failures:
            reason = (
                f"something succeeded within {bound_s:g} s after healing, but none of the "
                f"{len(window.late)} operations after that"
            )
            return unknown(reason, **stats)
        return valid(**stats)
    is_known = not by_default and (_was_broken(evidence) or _leaderless(evidence))
    if not is_known and not (history.outcome == OK_CODE).any():
        reason = "nothing ever succeeded: the client may be at fault as well as the system"
        return unknown(reason, **stats)
    if window.did_not_recover:
        found = _anomaly(history, window, evidence, by_default=by_default)
        return invalid([found], **stats)
    return unknown(*_too_little(window, evidence), **stats)


def _slow_successes(evidence: Evidence, from_ns: int, until_ns: int) -> int:
    """Return how many operations that had been given up succeeded in this time."""
    return sum(
        from_ns <= note.time_ns <= until_ns
        and isinstance(note.data, dict)
        and note.data.get("outcome") == "ok"
        for _, note in evidence.notes
    )


def _unless_client_failed(verdict: Verdict, history: History, from_ns: int) -> Verdict:
    """Return unknown instead of an anomaly if a programming error in the client ended operations.

    Traces that prove that there was no leader do not depend on clients.
    """
    after = client_errors(history) & (history.start_ns >= from_ns)
    error = most_frequent_error(history, after)
    if error is None or verdict.valid or any(a.name == "no-leader" for a in verdict.anomalies):
        return verdict
    reason = (
        f"{error[0]}: this error in the client ended {int(after.sum())} operations after healing"
    )
    return unknown(reason, *verdict.reasons, **verdict.stats)


def _anomaly(history: History, window: _Window, evidence: Evidence, *, by_default: bool) -> Anomaly:
    rows = window.late if window.only_late_failures else window.within
    text = (
        f"nothing succeeded in {window.bound_s:g} s{DEFAULT_NOTE if by_default else ''} after "
        f"{_since(evidence)}, though {len(window.late) + len(window.within)} operations were tried"
    )
    operations = tuple(history[int(row)] for row in rows[:SHOWN])
    leaderless = _leaderless(evidence)
    if leaderless is not None:
        return Anomaly(
            name="no-leader",
            explanation=f"{leaderless}, and {text}",
            operations=operations,
            evidence=_votes(evidence),
        )
    if window.recovery_s is not None:
        text += f"; the first success came {window.recovery_s:.1f} s after it"
    elif not (history.outcome == OK_CODE).any():
        text += "; nothing had succeeded before that either"
    return Anomaly(name="no-recovery", explanation=text, operations=operations)


def _unavailable(
    history: History, evidence: Evidence, from_ns: int, bound_s: float
) -> Sequence[Anomaly]:
    """Return anomalies for keys that stay unusable, if the system itself reports a problem too."""
    unsettled = _unsettled(evidence)
    late_ns = from_ns + round(bound_s * NS)
    found = unavailable_keys(history, late_ns, unsettled[0]) if unsettled else ()
    return [
        Anomaly(
            name="unavailable-key",
            explanation=(
                f"the key {canonical(refused[0].key)} still failed at every node "
                f"{(refused[-1].start_ns - from_ns) / NS:.0f} s after {_since(evidence)}, while "
                f"other keys worked; the system reports: {unsettled[0]}"
            ),
            operations=tuple({one.node: one for one in refused}.values()),
        )
        for refused in found
    ]


def _unsettled(evidence: Evidence) -> Sequence[str]:
    """Return the system's own message, if it reported that it had not settled."""
    return [
        phase.reason or "no reason given"
        for _, phase in evidence.phases or ()
        if phase.name == "final" and phase.settled is False
    ]


def _since(evidence: Evidence) -> str:
    return "every fault was healed" if _was_broken(evidence) else "the load began"


def _was_broken(evidence: Evidence) -> bool:
    return any(life.healed_ns is not None for life in fault_lives(evidence.faults))


def _leaderless(evidence: Evidence) -> str | None:
    """Return how complete Raft traces of all members prove that there is no leader, else None.

    Terms show this without clocks: there were elections in terms above that of the last leader, and
    every former leader has a later record that ends its leadership.
    """
    readings = [Reading.of(trace) for trace in (evidence.traces or {}).values()]
    if not readings or untraced(readings) or not all(reading.is_whole for reading in readings):
        return None
    led = [record["term"] for _, record in records_of(readings, "lead")]
    if not led:
        return "no node ever became leader"
    if any(_may_lead(reading.trace.records) for reading in readings):
        return None
    tried = {record["term"] for _, record in records_of(readings, "vote")}
    later = sorted(term for term in tried if term > max(led))
    if len(later) < ELECTIONS:
        return None
    return (
        f"no node led after term {max(led)}, though there were votes in {len(later)} later terms, "
        f"up to {later[-1]}"
    )


def _may_lead(records: Iterable[Mapping[str, Value]]) -> bool:
    """Return whether a node became leader and has no later record that ends its leadership."""
    term: int | None = None
    for record in records:
        event = record.get("event")
        if event == "lead":
            term = _term(record)
        elif event in ("boot", "step-down") or (term is not None and _term(record) > term):
            term = None
    return term is not None


def _term(record: Mapping[str, Value]) -> int:
    term = record.get("term")
    return term if type(term) is int else 0


def _votes(evidence: Evidence) -> tuple[Value, ...]:
    """Return the last vote of each node, which shows that elections were tried."""
    last: dict[str, Value] = {}
    for node, trace in sorted((evidence.traces or {}).items()):
        for record in trace.records:
            if record.get("event") == "vote":
                last[node] = dict(record)
    return tuple(last.values())


def _unproved_healing(lives: Sequence[FaultLife]) -> str | None:
    """Return why it is not certain that every fault was healed, else None."""
    for life in lives:
        if life.state == FaultState.EXPIRED:
            return f"{life.id}: a node healed itself because the lease ran out"
    broken = by_beginning(life for life in lives if not life.is_healed)
    return f"{broken[0].id} was never healed" if broken else None


def _too_little(window: _Window, evidence: Evidence) -> Sequence[str]:
    """Return why too little was tried to judge recovery."""
    if window.recovery_s is not None:
        why = (
            f"the first success came {window.recovery_s:.1f} s after healing, and the bound is "
            f"{window.bound_s:g} s, but too few operations were tried before that"
        )
    else:
        why = (
            f"nothing succeeded after healing, but {len(window.within) + len(window.late)} "
            f"operations within and after the bound of {window.bound_s:g} s are too few to judge"
        )
    return [why, *(f"did-not-settle: {reason}" for reason in _unsettled(evidence))]
