"""Tells whether a run may have had an outage that no checker could count."""

from __future__ import annotations

from dataclasses import dataclass

from splitbrain.checking.client_fit import unfit_reason
from splitbrain.checking.overload import WITHDRAWN
from splitbrain.core.controller_pause import NS
from splitbrain.core.effects import MILD
from splitbrain.core.evidence import OWN_CLIENTS, Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import OK_CODE
from splitbrain.core.run import RunResult
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Status

SUSPICIOUS_SHARE = 1 / 3
"""Failures for this share of the recovery bound, at the end of a run, are no usual failover."""


@dataclass(frozen=True, slots=True)
class UndecidedOutage:
    """What a run saw of an outage."""

    reason: str
    is_over: bool
    """Whether the system served again before the run ended."""


def undecided_outage(result: RunResult) -> UndecidedOutage | None:
    """Return the outage that overload withdrew, or that the run ended too early to judge."""
    for verdict in result.verdicts.values():
        if WITHDRAWN in verdict.stats:
            is_over = verdict.stats.get("recovery_s", 0) is not None
            return UndecidedOutage(f"{verdict.reasons[0]}; {verdict.reasons[1]}", is_over)
    recovery, evidence = result.verdicts.get("recovery"), result.evidence
    if recovery is None or recovery.status is not Status.UNKNOWN or unfit_reason(result.verdicts):
        return None
    if (failing_s := _failing_s(evidence)) is None or evidence.facts.get(OWN_CLIENTS):
        return None
    if failing_s >= SUSPICIOUS_SHARE * recovery_bound_s(evidence.facts):
        why = "it was stopped then" if result.interrupted else recovery.reasons[0]
        return UndecidedOutage(f"nothing succeeded in its last {failing_s:.1f} s; {why}", False)
    is_whole = not result.interrupted and result.failure is None
    if is_whole and recovery.stats.get("recovery_s", 0) is None:
        return UndecidedOutage(recovery.reasons[0], is_over=False)
    return None


def _failing_s(evidence: Evidence) -> float | None:
    """Return for how long all operations failed at the end; None if none ever succeeded.

    Time under a fault does not count, unless the fault only slowed the system down.
    """
    history = evidence.history
    if not history or not (is_ok := history.outcome == OK_CODE).any():
        return None
    grave = [life for life in fault_lives(evidence.faults) if not {*life.effects} <= MILD]
    worked_ns = int(history.end_ns.items[is_ok].max())
    from_ns = max([worked_ns, *(life.healed_ns or 0 for life in grave)])
    until_ns = int(history.start_ns.max())
    served_ns = int(history.start_ns[is_ok].max())
    if any(life.took_hold and life.at_ns > served_ns for life in grave):
        until_ns = max(until_ns, _waited_until_ns(evidence))
    return (until_ns - from_ns) / NS


def _waited_until_ns(evidence: Evidence) -> int:
    """Return when the run gave up on its system, which it may have awaited without operations."""
    has_settle_phase = evidence.phase_start_ns("settle") is not None
    return evidence.phase_start_ns("collect" if has_settle_phase else "heal") or 0
