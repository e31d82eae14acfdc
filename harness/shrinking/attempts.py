"""Runs plans on all workers until a deadline, and says of each run whether it shows a finding.

An attempt is one run that tries to reproduce a finding. It has one of three outcomes: it shows the
finding, it does not, or it is not counted. A run is not counted if it was no fair test, for example
because a fault was missed or the checker reached no verdict.

A finding is recognised by its `Symptom`: a checker, the name of an anomaly, and perhaps a
*signature*, such as the message and innermost frames of a crash. One bug can cause anomalies of
several names, so a *similar* symptom counts too.

`attempt_of` classifies a finished run. `Attempts` starts runs and collects their outcomes, for both
`fault_search.py` and `recheck.py`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from splitbrain import catalog
from splitbrain.analysis.suspects import described, earliest, suspects_of
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.controller.control import Control
from splitbrain.core.clues import LogForms
from splitbrain.core.errors import HarnessError
from splitbrain.core.fault_history import fault_lives, sort_by_beginning
from splitbrain.core.findings import (
    NeededFault,
    Symptom,
    Tally,
    Trigger,
    group_by_symptom,
    list_signatures,
)
from splitbrain.core.observed import read_observed
from splitbrain.core.places import read_thread_pauses
from splitbrain.core.plugin import unwrapped
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.core.scenario import AwaitFault, Played, Scenario
from splitbrain.core.script import read_transcript
from splitbrain.core.verdict import Anomaly, Status, found_anomalies
from splitbrain.coverage.unusual_lines import log_forms
from splitbrain.findings.incidents import Incident, split_into_incidents
from splitbrain.findings.matching import find_recurring_symptom, similar_symptoms
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.pool import Pool, Run
from splitbrain.report.explanation.account import Account
from splitbrain.report.null_monitor import NullMonitor
from splitbrain.runs.deadline import stopping_runs_when, time_is_up
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.attached_service import UnfitService, detect_unfit_service
from splitbrain.runs.hosts.kept_hosts import keeping_hosts
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.shrinking.excerpts import MOST_COMPANIONS, id_in_first_round
from splitbrain.util.signals import collected_interrupts

STOPPING_S = 3.0
"""Runs are stopped this long before the deadline, since healing and tearing down take time."""
STOPPING_SHARE = 0.1
"""The largest share of a short time limit that is reserved for stopping."""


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

    # An incident is a group of the run's anomalies that seem to have one cause. Each incident
    # either has a symptom by which the finding recurs, considering the triggers too, or gets None
    # because it belongs to another finding.
    incidents = split_into_incidents(run)
    matches = [
        (incident, find_recurring_symptom(symptom, triggers, incident)) for incident in incidents
    ]
    recurring = [matched for _, matched in matches if matched is not None]
    # These are all similar already. The call puts those with the same checker and anomaly first.
    closest_first = similar_symptoms(symptom, recurring)
    shown = closest_first[0] if closest_first else None
    other_incidents = tuple(incident for incident, matched in matches if matched is None)

    why_not_counted = _explain_unfair_run(run.plan, run, symptom, shows_finding=shown is not None)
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


def _explain_unfair_run(
    plan: Plan, run: RunResult, symptom: Symptom, *, shows_finding: bool
) -> str | None:
    """Return why a run is not counted; None if it counts."""
    if missed_fault := _describe_missed_fault(plan, run):
        return missed_fault
    if shows_finding:
        return None  # the remaining reasons only cast doubt on a pass
    return (
        _describe_missed_situation(plan, run)
        or _find_failed_step(run)
        or _describe_missing_verdict(symptom, run)
    )


def _measure_duration_s(run: RunResult) -> float:
    times_ns = [phase.time_ns for _, phase in run.evidence.phases or ()]
    return (times_ns[-1] - times_ns[0]) / 1e9 if times_ns else 0.0


def _update_signature(run: RunResult, symptom: Symptom) -> Symptom:
    """Return the symptom with the signature that this run's matching anomaly has.

    The symptom may have been stored by an earlier release, which computed signatures differently.
    """
    for _, anomaly in found_anomalies(run.verdicts):
        if symptom.signature in list_signatures(anomaly):  # these include the former ones
            return Symptom(symptom.checker, symptom.anomaly, anomaly.signature)
    return symptom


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
    knows_leader = read_observed(run.evidence).knows_leader
    return tuple(
        described(life, run.plan.node_count, knows_leader=knows_leader)
        for life in lives
        if life.begun_ns is not None
    )


def _describe_missed_fault(plan: Plan, run: RunResult) -> str | None:
    """Return a sentence about a required fault that never took hold; None if all did.

    A fault that the plan repeats in several rounds needs to take hold in only one of them.
    """
    # `plan.kinds()` is empty unless the plan lists particular faults.
    has_explicit_faults = plan.kinds() or plan.plays_scenarios or plan.script
    if not has_explicit_faults:
        return None  # the checker `faults` judges whether enough random faults took hold
    lives = {life.id: life for life in fault_lives(run.evidence.faults)}
    took_hold_ids = {id_in_first_round(life.id) for life in lives.values() if life.took_hold}
    for fault in _list_required_faults(plan, run):
        if id_in_first_round(fault) not in took_hold_ids:
            reason = lives[fault].reason if fault in lives else None
            return f"{fault} did not take hold: {reason or 'the run did not get that far'}"
    return None


def _list_required_faults(plan: Plan, run: RunResult) -> list[str]:
    """Return the ids of the faults that must take hold."""
    fault_ids = [fault.id for fault in run.schedule or ()]
    if not plan.plays_scenarios:
        return fault_ids

    optional_ids: set[str] = set()
    for scenario in plan.scenarios:
        # "in-turn" scenarios are played only while there is time, and a hunt plans more than fit.
        if scenario.when != "in-turn":
            fault_ids += [step.id for step in scenario.injects]
        optional_ids |= _find_optional_faults(scenario)
    return [fault_id for fault_id in fault_ids if fault_id not in optional_ids]


def _find_optional_faults(scenario: Scenario) -> set[str]:
    """Return the ids of the scenario's faults that may be missed in a run that still counts.

    In a burst of many faults, some always find no node to hit. So a scenario with more faults
    than one situation can have (`MOST_COMPANIONS`) requires only those that it waits for.
    """
    if len(scenario.injects) <= MOST_COMPANIONS:
        return set()
    awaited = {step.fault for step in scenario.steps if isinstance(step, AwaitFault)}
    return {step.id for step in scenario.injects} - awaited


def _describe_missed_situation(plan: Plan, run: RunResult) -> str | None:
    """Return a sentence about a situation that scenarios aimed at but never reached, or None."""
    # This has a flag for each scenario that began, by its index in the plan.
    came_about = Played.of(run.evidence.facts).took_hold
    reached = {plan.scenarios[index].situation for index in came_about if came_about[index]}
    missed = {plan.scenarios[index].situation for index in came_about} - reached
    return f"the situation {min(missed)!r} did not come about" if missed else None


def _find_failed_step(run: RunResult) -> str | None:
    transcript = read_transcript(run.evidence.facts)
    return None if transcript is None else transcript.problem


def _describe_missing_verdict(symptom: Symptom, run: RunResult) -> str | None:
    """Return why the verdicts of a run cannot rule the finding out; None if they can."""
    target_verdict = run.verdicts.get(symptom.checker)
    if target_verdict is None:
        return f"the checker {symptom.checker} did not judge it"
    if target_verdict.status is Status.INVALID:
        return f"another anomaly of {symptom.checker} may hide it"

    # A plan with a few recorded operations gives the other checkers too little to judge. That was
    # so in the failing run too, so only the finding's own checker needs a verdict.
    is_recorded = run.plan is not None and run.plan.operations is not None
    verdicts = {symptom.checker: target_verdict} if is_recorded else run.verdicts
    for checker, verdict in verdicts.items():
        # `judges` is false for checkers that only gather statistics.
        if verdict.status is Status.UNKNOWN and (verdict.judges or verdict is target_verdict):
            return ": ".join((f"{checker} is unknown", *verdict.reasons[:1]))
    return None


class _AbandonedWhenLate(Control):
    """Ends a stopped run without collecting its logs, since it will not count."""

    def look(self) -> None:
        """Check the deadline. `execute` calls this hook while the run goes on."""
        if time_is_up():
            self.abandon()


def _execute(plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
    """Execute a plan, without the usual minimum of operations that succeed during faults.

    One short fault, such as a power cut, leaves no time for them, so no run would have a verdict.
    """
    prepared = prepare(plan)
    checkers = list(prepared.checkers)
    recipes = list(prepared.recipes)
    for index, checker in enumerate(checkers):
        if isinstance(checker, Stats):
            # `floor_during` is that minimum. The recipe is changed too, since it is stored for
            # later checks of the run.
            checkers[index] = stats = replace(unwrapped(checker), floor_during=0)
            recipes[index] = {"name": stats.name, "parameters": dict(stats.parameters())}
    prepared = replace(prepared, checkers=tuple(checkers), recipes=tuple(recipes))
    return execute(
        plan, store=store, monitor=monitor, prepared=prepared, control=_AbandonedWhenLate()
    )


@dataclass(kw_only=True)
class Attempts:
    """The runs that look for one finding: on a pool, or else one by one in this process.

    Callers `start` runs while `has_room`, and call `wait` until `is_over`. Without a pool, `start`
    only queues the run, and `wait` performs it.
    """

    symptom: Symptom
    triggers: Sequence[Trigger] = ()
    store: Path
    pool: Pool | None
    left_s: Callable[[], float]
    """Returns for how long runs may still go on."""
    pressed: Sequence[int] = ()
    """Has one entry for each time that the user has pressed Ctrl-C."""
    under_way: list[Run] = field(default_factory=list)
    unfit_service: UnfitService | None = None
    _was_interrupted: bool = False

    @property
    def width(self) -> int:
        """How many runs can be under way at a time."""
        return 1 if self.pool is None else max(1, self.pool.width)

    @property
    def has_room(self) -> bool:
        return len(self.under_way) < self.width

    @property
    def interrupted(self) -> bool:
        return self._was_interrupted or bool(self.pressed)

    def is_over(self) -> bool:
        return self.interrupted or self.unfit_service is not None or self.left_s() <= 0

    def start(self, plan: Plan) -> Run:
        """Begin a run. Setting its `is_stopped` ends it early."""
        judge = partial(attempt_of, self.symptom, triggers=self.triggers)
        call = Call(_execute, plan, self.store, judge)
        run = Run(call) if self.pool is None else self.pool.submit(call)
        self.under_way.append(run)
        return run

    def wait(self) -> Sequence[tuple[Run, Attempt]]:
        """Let the runs go on for a moment, and return those that have ended."""
        if self.pool is None:
            self._perform_here(self.under_way[0])
        else:
            self.pool.poll()
        ended = [run for run in self.under_way if run.outcome is not None]
        self.under_way = [run for run in self.under_way if run.outcome is None]
        for run in ended:
            if isinstance(run.outcome, HarnessError):
                run.outcome = Attempt(why_not_counted=str(run.outcome), interrupted=run.is_stopped)
            self.unfit_service = self.unfit_service or run.outcome.unfit_service
        return [(run, run.outcome) for run in ended]

    def _perform_here(self, run: Run) -> None:
        try:
            with stopping_runs_when(self.is_over):
                result = _execute(run.call.plan, store=self.store, monitor=NullMonitor())
        except HarnessError as error:
            run.outcome = error
        else:
            # If we did not stop the run ourselves, the user did.
            self._was_interrupted |= result.interrupted and not self.is_over()
            run.outcome = attempt_of(self.symptom, result, self.triggers)

    def stop(self) -> None:
        """Stop the runs under way, and wait until they have healed, or for a second Ctrl-C."""
        for run in self.under_way:
            run.is_stopped = True
        while self.pool is not None and self.under_way and len(self.pressed) <= 1:
            self.wait()


@contextmanager
def attempting(
    plan: Plan,
    symptom: Symptom,
    *,
    store: Path,
    time_limit_s: float,
    pool: Pool | None,
    workers: int | None,
    triggers: Sequence[Trigger] = (),
) -> Iterator[Attempts]:
    """Provide runs on the cluster of a plan; those that are under way at the end are stopped.

    pool: a running pool to use. Without one, a new pool is started if the cluster allows that.
    workers: the number of clusters in such a new pool; None for as many as fit.
    """
    stop_s = time.monotonic() + time_limit_s - min(STOPPING_S, STOPPING_SHARE * time_limit_s)
    callers_context = copy_context()  # it may have a deadline of its own, as a hunt does

    def left_s() -> float:
        return 0.0 if callers_context.run(time_is_up) else stop_s - time.monotonic()

    kind = catalog.cluster_kind(plan.cluster)
    with keeping_hosts(), collected_interrupts() as pressed, ExitStack() as stack:
        # Runs are performed one by one in this process if concurrent runs would share their nodes
        # (`exists_once`), or if the cluster repeats a run exactly from its seed (`reproducible`).
        if pool is None and workers != 1 and not (kind.exists_once or kind.reproducible):
            pool = stack.enter_context(Pool([plan], store, workers))
        attempts = Attempts(
            symptom=symptom,
            triggers=triggers,
            store=store,
            pool=pool,
            left_s=left_s,
            pressed=pressed,
        )
        stack.callback(attempts.stop)
        yield attempts
