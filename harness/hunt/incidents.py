"""Divides the anomalies of one run into incidents: a first anomaly, and what followed from it.

Once a system has lost a write, later reads are stale, replicas differ, and a node may crash at the
contradiction. All of that is one incident. A later anomaly begins another one only on evidence:

- It is a crash with another signature.
- It is a crash, or follows a crash, and the two have no trigger in common.
- It comes with damage, such as a power cut, that cannot have led to the earlier anomaly.
- A known or accepted finding explains only one of the two.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from splitbrain.checking.explained import accepted_as
from splitbrain.checking.triggers import DAMAGE, triggers_of
from splitbrain.core.bug import KnownFinding
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.findings import NeededFault, Symptom, Trigger, symptoms_of
from splitbrain.core.run import RunResult
from splitbrain.core.suspects import described, earliest, likeliest, period_of
from splitbrain.core.verdict import Anomaly
from splitbrain.runs.failures import failures_of


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """The anomalies of one run that seem to have one cause."""

    symptoms: tuple[Symptom, ...]
    """The worst first."""
    explanation: str = ""
    """What proves the worst symptom."""
    triggers: tuple[Trigger, ...] = (Trigger.ANY,)
    suspects: tuple[NeededFault, ...] = ()
    """The triggers and suspects of its first anomaly, the likeliest first."""
    known_as: str | None = None
    """The name of the known or accepted finding that explains it."""
    accepted: str | None = None
    """The user's reason, if that finding is an accepted one."""

    @property
    def signature(self) -> str | None:
        return next((symptom.signature for symptom in self.symptoms if symptom.signature), None)


def incidents_of(run: RunResult, accepted: Sequence[KnownFinding] = ()) -> tuple[Incident, ...]:
    """Return the incidents of a run. Each of its anomalies belongs to one."""
    if run.failure is not None:
        return tuple(Incident(symptoms=(Symptom(*failure),)) for failure in failures_of(run))
    incidents: list[Incident] = []
    for _, later in sorted(_one_per_symptom(run, accepted), key=lambda pair: pair[0]):
        origins = [index for index, first in enumerate(incidents) if _follows(later, first)]
        if origins:
            index = max(origins, key=lambda index: _closeness(later, incidents[index]))
            incidents[index] = _joined(incidents[index], later)
        else:
            incidents.append(later)
    return tuple(incidents)


def _one_per_symptom(
    run: RunResult, accepted: Sequence[KnownFinding]
) -> Iterator[tuple[tuple[bool, float], Incident]]:
    """Yield an incident for each symptom, with a key that sorts causes before consequences."""
    assert run.plan is not None
    faults, node_count = fault_lives(run.evidence.faults), run.plan.node_count
    known = {failure: item.name for item in run.known_findings for failure in item.failures}
    reasons: dict[str | None, str] = {finding.name: finding.claim for finding in accepted}
    for symptom, anomalies in symptoms_of(run.verdicts).items():
        by_finding: dict[str | None, list[Anomaly]] = {}
        for anomaly in anomalies:
            name = accepted_as(accepted, symptom.failure, anomaly, run)
            by_finding.setdefault(name, []).append(anomaly)
        for name, own in by_finding.items():
            first = earliest(own)
            incident = Incident(
                symptoms=(symptom,),
                explanation=first.explanation,
                triggers=triggers_of(first, faults),
                suspects=tuple(described(fault, node_count) for fault in likeliest(first, faults)),
                known_as=name or known.get(str(symptom.failure)),
                accepted=reasons.get(name),
            )
            yield (symptom.is_outage and not symptom.signature, period_of(first)[1]), incident


def _follows(later: Incident, first: Incident) -> bool:
    """Return whether a single later symptom may be a consequence of an incident."""
    if later.known_as or first.known_as:
        return later.known_as == first.known_as
    if later.signature and first.signature:
        return later.signature == first.signature
    if first.signature and later.symptoms[0].is_outage:
        return True
    if later.signature or all(symptom.signature for symptom in first.symptoms):
        return bool(shared_triggers(first.triggers, later.triggers))
    has_proof_of_damage = DAMAGE.issuperset(later.triggers)
    return not has_proof_of_damage or bool(shared_triggers(first.triggers, later.triggers))


def _closeness(later: Incident, first: Incident) -> tuple[bool, bool]:
    is_same_crash = bool(first.signature) and later.symptoms[0].is_outage
    return is_same_crash, bool(shared_triggers(first.triggers, later.triggers))


def shared_triggers(left: Sequence[Trigger], right: Sequence[Trigger]) -> tuple[Trigger, ...]:
    """Return the triggers that two anomalies have in common, if one is the likeliest of either.

    Without that condition a delay that lasts throughout both runs would join any two anomalies.
    """
    shared = tuple(trigger for trigger in left if trigger in right)
    return shared if left[0] in shared or right[0] in shared else ()


def _joined(first: Incident, later: Incident) -> Incident:
    symptoms = sorted((*first.symptoms, *later.symptoms), key=lambda symptom: symptom.rank)
    worst = first if symptoms[0] in first.symptoms else later
    return replace(first, symptoms=tuple(symptoms), explanation=worst.explanation)
