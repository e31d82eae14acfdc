"""Decides whether a finished run shows a finding.

An attempt is one run that tries to reproduce a finding. It has one of three outcomes: it shows the
finding, it does not, or it is not counted. A run is not counted if it was no fair test, for example
because a fault was missed or the checker reached no verdict.

A finding is recognised by its `Symptom`: a checker, the name of an anomaly, and perhaps a
*signature*, such as the message and innermost frames of a crash. One bug can cause anomalies of
several names, so a *similar* symptom counts too.

An *incident* is a group of a run's anomalies that seem to have one cause.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from splitbrain.analysis.coverage.unusual_lines import log_forms
from splitbrain.core.clues import LogForms
from splitbrain.core.findings import Symptom, Tally, Trigger, list_signatures
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.findings.incidents import Incident, split_into_incidents
from splitbrain.engine.findings.matching import find_recurring_symptom, similar_symptoms
from splitbrain.runs.hosts.attached_service import UnfitService, detect_unfit_service
from splitbrain.shrinking.possible_causes import places_in, suspects_in
from splitbrain.shrinking.uncounted_runs import explain_uncounted_run


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """What one run says about a finding."""

    path: Path | None = None
    """None if the run could not start."""
    shown: Symptom | None = None
    """The symptom with which the finding showed in this run; None if it did not occur."""
    anomalies: int = 0
    """The number of anomalies that the checker of `shown` found; 0 without `shown`."""
    suspects: Sequence[str] = ()
    """The ids of the faults before the anomaly, the likeliest cause first."""
    places: Sequence[str] = ()
    """Where threads were paused, the likeliest cause first."""
    others: tuple[Incident, ...] = ()
    """The failures that belong to other findings."""
    why_not_counted: str | None = None
    """Set if a fault did not take hold, or the run has no verdict."""
    overhead_s: float = 0.0
    """How much longer the whole run took than the time limit of its load."""
    interrupted: bool = False
    log_forms: LogForms = field(default_factory=LogForms)
    """The kinds of line that the daemons logged."""
    unfit_service: UnfitService | None = None
    """Set if the run used `--attach`, and left the service unfit for further runs."""

    def text(self, symptom: Symptom) -> str:
        """Return the outcome in a few words. symptom: the one that was looked for."""
        if self.shown is not None:
            return self.shown.anomaly
        if self.others:
            other = self.others[0]
            return f"fails in another way: {other.symptoms[0]} ({other.triggers[0]})"
        if self.why_not_counted is not None:
            return f"not counted: {self.why_not_counted}"
        return f"no {symptom.anomaly}"


def tally_of(attempts: Sequence[Attempt]) -> Tally:
    """Count the runs that have a verdict, and whose faults took hold."""
    counted = [attempt for attempt in attempts if attempt.why_not_counted is None]
    return Tally(sum(attempt.shown is not None for attempt in counted), len(counted))


def attempt_of(symptom: Symptom, run: RunResult, triggers: Sequence[Trigger] = ()) -> Attempt:
    """Return what a run says about the finding with this symptom and, if known, these triggers."""
    if run.interrupted or run.failure is not None:
        why = "it was stopped" if run.interrupted else f"the run failed: {run.failure}"
        return Attempt(
            path=run.path,
            why_not_counted=why,
            interrupted=run.interrupted,
            unfit_service=detect_unfit_service(run),
        )
    assert run.plan is not None
    symptom = _update_signature(run, symptom)

    shown, other_incidents = _match_incidents(run, symptom, triggers)

    why_not_counted = explain_uncounted_run(run.plan, run, symptom, shows_finding=shown is not None)
    return Attempt(
        path=run.path,
        shown=shown,
        anomalies=len(run.verdicts[shown.checker].anomalies) if shown else 0,
        suspects=suspects_in(run, shown or symptom),
        places=places_in(run, shown or symptom),
        others=other_incidents,
        why_not_counted=why_not_counted,
        unfit_service=detect_unfit_service(run),
        overhead_s=max(0.0, _measure_duration_s(run) - run.plan.time_limit_s),
        log_forms=log_forms(run.evidence),
    )


def _match_incidents(
    run: RunResult, symptom: Symptom, triggers: Sequence[Trigger]
) -> tuple[Symptom | None, tuple[Incident, ...]]:
    """Return the symptom with which the finding showed, and the incidents of other findings."""
    matching_symptoms = []
    other_incidents = []
    for incident in split_into_incidents(run):
        matching_symptom = find_recurring_symptom(symptom, triggers, incident)
        if matching_symptom is None:
            other_incidents.append(incident)
        else:
            matching_symptoms.append(matching_symptom)

    # Of several matches, prefer one with the finding's own checker and anomaly.
    closest_first = similar_symptoms(symptom, matching_symptoms)
    shown = closest_first[0] if closest_first else None
    return shown, tuple(other_incidents)


def _update_signature(run: RunResult, symptom: Symptom) -> Symptom:
    """Return the symptom with the signature that this run's matching anomaly has.

    The symptom may have been stored by an earlier release, which computed signatures differently.
    """
    for _, anomaly in found_anomalies(run.verdicts):
        if symptom.signature in list_signatures(anomaly):  # these include the former ones
            return Symptom(symptom.checker, symptom.anomaly, anomaly.signature)
    return symptom


def _measure_duration_s(run: RunResult) -> float:
    times_ns = [phase.time_ns for _, phase in run.evidence.phases or ()]
    return (times_ns[-1] - times_ns[0]) / 1e9 if times_ns else 0.0
