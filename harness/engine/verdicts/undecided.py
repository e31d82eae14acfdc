"""Tells whether a run may have had an outage that no checker could count.

A checker may have found the outage, but its anomaly was withdrawn because the machine was
overloaded. Or the run may have ended before the recovery bound had passed.

For example, with a bound of 30 s, a run ends after 12 s in which every write failed. That proves no
outage, but is too long to ignore. A hunt repeats such a run in order to decide.

Outages are judged by the checker `recovery`. Its `reasons` say why its verdict is unknown.
"""

from dataclasses import dataclass

from splitbrain.analysis.recovery.model import Service
from splitbrain.checkers.every_run.failover import UNDECIDED_FAILOVER, read_failover_problem
from splitbrain.core.facts import Facts
from splitbrain.core.rules import Rule
from splitbrain.core.run import RunResult
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Verdict
from splitbrain.engine.verdicts.client_fit import explain_unfit_client
from splitbrain.engine.verdicts.overload import describe_withdrawn_outage

SUSPICIOUS_SHARE = Rule.OPEN_OUTAGE["share"]
"""If a run ends with failures that have lasted this fraction of the recovery bound, they are too
long for a normal failover, and may be an outage."""


@dataclass(frozen=True, slots=True)
class UndecidedOutage:
    """What a run saw of an outage."""

    reason: str
    is_over: bool
    """Whether the system served again before the run ended."""


def undecided_outage(result: RunResult) -> UndecidedOutage | None:
    """Return the outage that was withdrawn due to overload, or that the run could not prove."""
    for verdict in result.verdicts.values():
        if (reason := describe_withdrawn_outage(verdict)) is not None:
            return UndecidedOutage(reason, is_over=not _saw_no_recovery(verdict))

    recovery = result.verdicts.get("recovery")
    # Nothing is undecided if the outage is proved, or if the client did not fit the workload.
    if recovery is None or recovery.anomalies or explain_unfit_client(result.verdicts):
        return None
    if reason := read_failover_problem(recovery).get(UNDECIDED_FAILOVER):
        return UndecidedOutage(reason, is_over=False)
    return _find_outage_at_end(result, recovery)


def _find_outage_at_end(result: RunResult, recovery: Verdict) -> UndecidedOutage | None:
    """Return the failures with which a run ended, if they may be the beginning of an outage."""
    evidence = result.evidence
    # An interrupted run is undecided even if `recovery` is valid: one read can satisfy that
    # checker.
    is_undecided = result.interrupted or not recovery.valid
    # With `has_own_clients`, operations such as a test's commands may succeed without the system,
    # so the history does not show whether it served.
    if not is_undecided or not evidence.history or Facts(evidence.facts).has_own_clients:
        return None

    service = Service(evidence.history, evidence, recovery_bound_s(evidence.facts))
    # For how many seconds each kind of operation had only failed. The key None stands for all
    # kinds.
    failing = service.measure_failing_at_end_s()
    for kind, failing_s in failing.items():
        if failing_s >= SUSPICIOUS_SHARE * service.bound_s:
            what = f"no {kind}" if kind else "nothing"
            why = "it was stopped then" if result.interrupted else recovery.reasons[0]
            return UndecidedOutage(
                f"{what} succeeded in its last {failing_s:.1f} s; {why}", is_over=False
            )

    # A crash counts as a fault until its daemons are ready, so `failing` leaves that wait out.
    waited_s = _measure_outage_while_healing_s(service)
    if result.interrupted and waited_s >= service.bound_s:
        reason = f"nothing succeeded in the {waited_s:.1f} s after its last fault began to heal"
        return UndecidedOutage(f"{reason}; it was stopped then", is_over=False)

    # Shorter failures count only if a complete run never saw the system serve again.
    ran_to_end = not result.interrupted and result.failure is None
    if failing and ran_to_end and _saw_no_recovery(recovery):
        return UndecidedOutage(recovery.reasons[0], is_over=False)
    return None


def _measure_outage_while_healing_s(service: Service) -> float:
    """Return how long the last healing of severe faults took; 0 if anything has succeeded since."""
    severe = service.severe_faults
    healing_ns = max((life.healing_ns or life.healed_ns or 0 for life in severe), default=0)
    healed_ns = max((life.healed_ns or 0 for life in severe), default=0)
    if (service.is_ok & (service.ended_ns > healing_ns)).any():
        return 0.0
    return (healed_ns - healing_ns) / 1e9


def _saw_no_recovery(verdict: Verdict) -> bool:
    """Return whether a checker has measured the recovery, and service never came back."""
    return "recovery_s" in verdict.stats and verdict.stats["recovery_s"] is None
