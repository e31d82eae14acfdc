"""Membership: whether members detect failures, and follow the protocol's rules.

Rules that depend only on the order of one node's records are checked whatever fails
(members/rules). Comparisons of clocks use bounds that the run itself measured, and an anomaly is
reported only if it holds for every time the clocks allow (members/outages). No protocol guarantees
that a live member is never suspected: such cases are counted, not judged.

A member's *view* lists the status of all members. A member's *life* is one run of its process, and
a `Reading` is a node's parsed trace. An `Observed` is what one life believed about one other
member.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.checkers.protocols.members.detection import NS, Observed, Quality, by_threshold
from splitbrain.checkers.protocols.members.life import Reading
from splitbrain.checkers.protocols.members.outages import Outages, clocks_of
from splitbrain.checkers.protocols.members.rules import broken_rules
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultState, Phase
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict, unknown


@dataclass(frozen=True)
class Membership(DataclassChecker):
    """Checker for members, based on their traces, their views and the faults of the run."""

    detection_bound_s: float | None = None
    """How long a silent member may be listed as alive. None takes the system's own bound."""

    name = "membership"
    needs = frozenset({Need.TRACES, Need.HISTORY, Need.FAULTS, Need.PHASES})

    def check(self, evidence: Evidence) -> Verdict:
        """Check the members. A broken rule is reported even if other evidence is missing."""
        readings = [Reading.of(trace) for _, trace in sorted((evidence.traces or {}).items())]
        if not readings:
            return unknown("no node left a trace")

        findings = AnomalyCollector()
        findings.reasons += [
            f"the trace of {reading.node}: {gap}" for reading in readings for gap in reading.gaps
        ]
        anomalies = list(broken_rules(readings))

        observed = _collect_observations(readings, evidence)
        if observed:
            anomalies += self._check_detection_times(observed, evidence.facts)
            # These figures are only reported: detection times and false suspicions as measured, and
            # as estimated for several thresholds of the failure detector.
            quality = Quality()
            for observation in observed:
                quality.add(observation)
            findings.stats = {**quality.figures(), "thresholds": by_threshold(observed)}
        else:
            findings.reasons.append("no member is known to have watched another one")
        findings.extend(anomalies)

        _check_convergence(evidence, findings)
        return findings.verdict()

    def _check_detection_times(
        self, observed: Iterable[Observed], facts: Mapping[str, Value]
    ) -> Iterator[Anomaly]:
        """Compare detection times with the bound, scaled by the cluster's pace if it is slow."""
        bound = self.detection_bound_s or Facts(facts).detection_bound_s
        pace = Facts(facts).pace
        if isinstance(bound, int | float) and pace is not None:
            for observation in observed:
                yield from observation.find_undetected(round(bound * pace * NS))


def _collect_observations(readings: Sequence[Reading], evidence: Evidence) -> Sequence[Observed]:
    """Return what each life with a known clock believed about the others.

    This is empty if a fault expired, which means that its node healed it without the controller.
    It is then unknown which faults were active when.
    """
    events = evidence.faults or ()
    phases = evidence.phases or ()
    healed_itself = any(event.state == FaultState.EXPIRED for _, event in events)
    if healed_itself or not phases or evidence.history is None:
        return []

    _, last_phase = phases[-1]
    outages = Outages.of(events, end_ns=last_phase.time_ns)
    clocks = clocks_of(evidence.history)
    observed: list[Observed] = []
    for reading in readings:
        for life in reading.lives:
            clock = clocks.get((life.node, life.start_ns))
            if clock is not None:
                observed += Observed.of(life, clock, outages)
    return observed


def _check_convergence(evidence: Evidence, findings: AnomalyCollector) -> None:
    """If the system did not settle, report views that differ, or else make the verdict unknown."""
    finals = [phase for _, phase in evidence.phases or () if phase.name == "final"]
    if not finals:
        findings.reasons.append("the run has no final phase: whether the views converge is unknown")
        return
    final = finals[-1]
    # None means that it is unknown whether the system settled, which is no failure.
    failed_to_settle = final.settled is False
    if not failed_to_settle:
        return

    controller_healed_all = all(
        fault.state != FaultState.EXPIRED and fault.is_healed
        for fault in fault_lives(evidence.faults)
    )
    divergence = _find_divergence(evidence, final) if controller_healed_all else None
    if divergence is None:
        findings.reasons.append(f"did-not-settle: {final.reason or 'no reason given'}")
    else:
        findings.extend([divergence])


def _find_divergence(evidence: Evidence, final: Phase) -> Anomaly | None:
    """Return the first case in which a node does not list a member as that member lists itself."""
    views = _collect_last_views(evidence, final.time_ns)
    for node, view in views.items():
        for member, member_view in views.items():
            listed = _describe_status(view.get(member))
            claimed = _describe_status(member_view.get(member))
            if listed != claimed:
                return Anomaly(
                    name="diverged-views",
                    explanation=f"{member} reports itself as {claimed}, and {node} lists it as "
                    f"{listed or 'unknown'}, long after every fault was healed "
                    f"({final.reason}): by then all views must be equal",
                    evidence=(
                        {"node": node, "view": dict(view)},
                        {"node": member, "view": dict(member_view)},
                    ),
                )
    return None


def _collect_last_views(evidence: Evidence, since_ns: int) -> Mapping[str, Mapping[str, Value]]:
    """Return the last view of each node that was read at or after a time."""
    views: dict[str, Mapping[str, Value]] = {}
    assert evidence.history is not None
    for operation in evidence.history.take(evidence.history.is_f("view")):
        result = operation.result
        if operation.outcome is Outcome.OK and operation.node and operation.start_ns >= since_ns:
            members = result.get("members") if isinstance(result, dict) else None
            views[operation.node] = members if isinstance(members, dict) else {}
    return views


def _describe_status(member: Value) -> str | None:
    if not isinstance(member, dict):
        return None
    return f"{member.get('status')} as of incarnation {member.get('incarnation')}"
