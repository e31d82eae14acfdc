"""Draws the mild faults that last for a whole load: a slowdown, and short pauses of threads.

Both widen the windows of races while the other scenarios play. Neither is added at random to a run
with a kind of fault that must not overlap others (`runs_alone`).
"""

from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.drafter import Drafter
from splitbrain.search.planner.run_context import RunContext


def write_background_faults(
    run: RunContext, drafter: Drafter, *, has_opening: bool
) -> list[Scenario]:
    """Draw which background faults an ordinary run has, and return their scenarios.

    run: what a hunt has decided about the run so far. Its `kinds` are the nemeses that it may use,
        and its `profile` says what the clients do.
    drafter: turns a kind and its parameters into a scenario.
    has_opening: whether the run begins by trying some kinds of fault for the first time.
    """
    is_slow = _draws_slowdown(run, has_opening=has_opening)
    slowdown = _write_slowdown(run, drafter) if is_slow else []
    pauses = write_thread_pauses(run, drafter) if _draws_thread_pauses(run) else []
    return pauses + slowdown


def _draws_slowdown(run: RunContext, *, has_opening: bool) -> bool:
    """Decide whether this run has slow links or disks throughout."""
    if any(kind.runs_alone for kind in run.kinds):
        return False

    # A run gets a verdict only if some operations succeed during a fault. The other faults may not
    # allow that if they hit the only node, or if the clients are cut off for long (`idles`).
    if run.profile.uses_one_node or run.profile.idles:
        return True
    # A slowdown would throttle a heavy load, and distort the times that the opening measures.
    if run.profile.is_heavy or has_opening:
        return False
    return run.rng.child("is slow").uniform(0, 1) < run.weights.slow_share


def _write_slowdown(run: RunContext, drafter: Drafter) -> list[Scenario]:
    """Return one scenario of a random kind that can merely slow the system down, if any can."""
    rng = run.rng.child("slow")

    # The numbers 2 and 1 only label the two draws, so that they are independent.
    slowing_kinds = [
        (kind, params) for kind in run.kinds if (params := kind.draw_mild_parameters(rng.child(2)))
    ]
    if not slowing_kinds:
        return []
    kind, params = rng.choice(slowing_kinds, number=1)
    return [drafter.write_background_fault(kind, params)]


def _draws_thread_pauses(run: RunContext) -> bool:
    """Decide whether this run has short pauses of threads throughout."""
    if any(kind.runs_alone for kind in run.kinds) or run.profile.leaves_follower_far_behind:
        return False

    # Pauses would disturb what a run is to learn about the system. A survey takes each node down in
    # turn to see whether one leads, and tracing the daemons finds their data directories.
    has_survey = run.survey_kind is not None
    must_trace_daemons = not run.knows_files
    if has_survey or must_trace_daemons:
        return False
    return run.rng.child("is paused").uniform(0, 1) < run.weights.paused_share


def write_thread_pauses(run: RunContext, drafter: Drafter, alone_s: float = 0.0) -> list[Scenario]:
    """Return a scenario for each role that pauses threads briefly throughout the load.

    alone_s: for how long these pauses run before any other fault begins. Only the last scenario
    waits for that time, so that the pauses of all roles have begun.
    """
    rng = run.rng.child("pauses")

    # Only the kinds that pause threads return parameters. Each role has its own such kind.
    pausing = [
        (kind, params) for kind in run.kinds if (params := kind.draw_repeated_parameters(rng))
    ]
    scenarios = []
    for number, (kind, params) in enumerate(pausing, 1):
        wait_s = alone_s if number == len(pausing) else 0.0
        scenarios.append(drafter.write_background_fault(kind, params, wait_s))
    return scenarios
