"""Lists what may have caused a finding in one run: faults, paused threads and triggers."""

from collections.abc import Sequence

from splitbrain.analysis.suspects import described, earliest, suspects_of
from splitbrain.core.fault_history import fault_lives, sort_by_beginning
from splitbrain.core.findings import NeededFault, Symptom, Trigger, group_by_symptom
from splitbrain.core.observed import read_observed
from splitbrain.core.places import read_thread_pauses
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.findings.incidents import split_into_incidents
from splitbrain.engine.findings.matching import similar_symptoms
from splitbrain.engine.report.explanation.account import Account


def suspects_in(run: RunResult, symptom: Symptom) -> Sequence[str]:
    """Return the ids of the faults before a finding first showed in a run, the likeliest first."""
    if (anomaly := _first_anomaly(run, symptom)) is None:
        return ()
    faults = fault_lives(run.evidence.faults)
    # Keep only the part of the proof that points to the cause. The whole proof may end with a final
    # read, which would make every fault before that read a suspect.
    narrowed = Account(run.evidence, faults).narrowed(anomaly)
    return [suspect.fault.id for suspect in suspects_of(narrowed, faults)]


def places_in(run: RunResult, symptom: Symptom) -> Sequence[str]:
    """Return the places at which threads were paused, the likeliest cause of a finding first."""
    if (anomaly := _first_anomaly(run, symptom)) is None:
        return ()
    pauses = (
        *Account.of(run.evidence).suspect_pauses(anomaly),
        *read_thread_pauses(run.evidence.facts),
    )
    return [*dict.fromkeys(pause.place for pause in pauses)]


def _first_anomaly(run: RunResult, symptom: Symptom) -> Anomaly | None:
    """Return the earliest anomaly with this symptom or a similar one; None if there is none."""
    symptoms = group_by_symptom(run.verdicts)
    similar = similar_symptoms(symptom, symptoms)
    return earliest(symptoms[similar[0]]) if similar else None


def triggers_in(run: RunResult, symptom: Symptom) -> Sequence[Trigger]:
    """Return the triggers of the incident with a symptom; none if the run has no such symptom."""
    return next(
        (item.triggers for item in split_into_incidents(run) if symptom in item.symptoms), ()
    )


def faults_of(run: RunResult) -> tuple[NeededFault, ...]:
    """Describe the faults that began in a run."""
    assert run.plan is not None
    lives = sort_by_beginning(fault_lives(run.evidence.faults))
    observed = read_observed(run.evidence)
    return tuple(
        described(life, run.plan.node_count, observed)
        for life in lives
        if life.begun_ns is not None
    )
