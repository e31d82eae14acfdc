"""Decides whether a run that tried to reproduce a finding counts.

A run does not count if a required fault was missed. If it did not show the finding, it must also
have reached its situations, completed its steps and got a verdict.
"""

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import AwaitFault, Played, Scenario
from splitbrain.core.script import read_transcript
from splitbrain.core.verdict import Status
from splitbrain.shrinking.excerpts import MOST_COMPANIONS, id_in_first_round


def explain_uncounted_run(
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
