"""Draws the mild faults that last for a whole load: a slowdown, and short pauses of threads.

Both widen the windows of races while the other scenarios play. Neither is added at random to a run
with a kind of fault that must not overlap others (`runs_alone`).

A run's *opening* tries kinds of fault for the first time. It may include a *survey*, which takes
each node down in turn to learn whether one leads.
"""

from __future__ import annotations

from splitbrain.core.scenario import Scenario
from splitbrain.planner.drafter import Drafter
from splitbrain.planner.run_context import RunContext


def write_background_faults(
    run: RunContext, drafter: Drafter, *, has_opening: bool
) -> list[Scenario]:
    """Draw which background faults an ordinary run has, and return their scenarios."""
    is_slow = _draws_slowdown(run, has_opening=has_opening)
    slowdown = _write_slowdown(run, drafter) if is_slow else []
    pauses = write_thread_pauses(run, drafter) if _draws_thread_pauses(run) else []
    return pauses + slowdown


def _draws_slowdown(run: RunContext, *, has_opening: bool) -> bool:
    """Decide whether this run has slow links or disks throughout."""
    if any(kind.runs_alone for kind in run.kinds):
        return False
    if run.profile.uses_one_node or run.profile.idles:
        # A verdict needs answers during a fault, and a lone node gives none under other faults.
        return True
    # A slowdown would throttle a heavy load, and distort the times that the opening measures.
    if run.profile.is_heavy or has_opening:
        return False
    return run.rng.child("is slow").uniform(0, 1) < run.weights.slow_share


def _write_slowdown(run: RunContext, drafter: Drafter) -> list[Scenario]:
    rng = run.rng.child("slow")
    mild = [
        (kind, params) for kind in run.kinds if (params := kind.draw_mild_parameters(rng.child(2)))
    ]
    if not mild:
        return []
    kind, params = rng.choice(mild, number=1)
    return [drafter.write_background_fault(kind, params)]


def _draws_thread_pauses(run: RunContext) -> bool:
    """Decide whether this run has short pauses of threads throughout."""
    if any(kind.runs_alone for kind in run.kinds) or run.profile.leaves_follower_far_behind:
        return False
    # Pauses would disturb a survey, or the tracing that finds the data directories.
    if run.survey_kind is not None or not run.knows_files:
        return False
    return run.rng.child("is paused").uniform(0, 1) < run.weights.paused_share


def write_thread_pauses(run: RunContext, drafter: Drafter, alone_s: float = 0.0) -> list[Scenario]:
    """Return a scenario for each role that pauses threads briefly throughout the load.

    alone_s: for how long these pauses run before any other fault begins. Only the last scenario
    waits for that time, so that the pauses of all roles have begun.
    """
    rng = run.rng.child("pauses")
    pausing = [
        (kind, params) for kind in run.kinds if (params := kind.draw_repeated_parameters(rng))
    ]
    scenarios = []
    for number, (kind, params) in enumerate(pausing, 1):
        wait_s = alone_s if number == len(pausing) else 0.0
        scenarios.append(drafter.write_background_fault(kind, params, wait_s))
    return scenarios
