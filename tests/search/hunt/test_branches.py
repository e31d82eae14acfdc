"""Test how hunts in emulated machines choose a rare state, and how long they continue from it."""

from dataclasses import replace

import pytest

from splitbrain.core.fault import BRANCH, Schedule, When
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.branches import LEARNING_RUNS, Branches
from splitbrain.search.hunt.plans import FIXED, SET_UP_RUNS, choose_plan_for_seed
from splitbrain.search.hunt.trial import TrialResult

PLAN = Plan(
    system="redis", workload="register", nemeses=("kill",), cluster="embedded", time_limit_s=5.0
)


COMMON, RARE = ("ok", "served_by", "n1"), ("ok", "served_by", "n2")


def hunting(most: int, runs: int = LEARNING_RUNS) -> Branches:
    """Return the branches of a hunt after some runs, the first of which showed something rare."""
    branches = Branches(lambda seed: replace(PLAN, seed=seed), most)
    for seed in range(runs):
        result = ended(replace(PLAN, seed=seed), branched=False)
        shown = {COMMON, RARE} if seed == 0 else {COMMON}
        branches.learn(replace(result, endings=frozenset(shown)), 1)
    return branches


def ended(plan: Plan, *, branched: bool = True) -> TrialResult:
    return TrialResult(plan=plan, status=Status.VALID, branched=branched)


def seeds_before(plans: list[Plan]) -> list[int | None]:
    """Return the seed that leads to the branch of each plan."""
    return [next(iter(plan.schedule)).params["seed"] if plan.schedule else None for plan in plans]


@pytest.mark.parametrize(("most", "runs"), [(0, LEARNING_RUNS), (2, LEARNING_RUNS - 1)])
def test_runs_start_from_scratch_without_branches_and_while_little_is_known(most: int, runs: int):
    assert hunting(most, runs).choose_plan(7) == replace(PLAN, seed=7)


def test_some_runs_continue_from_each_branch():
    branches, plans = hunting(2), []
    for seed in range(10, 16):
        plans.append(branches.choose_plan(seed))
        branches.learn(ended(plans[-1]), 1)
    assert [plan.seed for plan in plans] == [*range(10, 16)]
    assert seeds_before(plans) == [10, 10, 10, 13, 13, 13]


def test_a_branch_is_left_once_it_shows_nothing_new_or_was_not_reached():
    branches, plans = hunting(9), []
    for seed, new, branched in ((1, 5, True), (2, 0, True), (3, 5, False), (4, 5, True)):
        plans.append(branches.choose_plan(seed))
        branches.learn(ended(plans[-1], branched=branched), new)
    assert seeds_before(plans) == [1, 1, 3, 4]


def test_the_faults_before_a_branch_follow_from_its_seed():
    branches = hunting(1)
    first = branches.choose_plan(5)
    assert isinstance(next(iter(first.schedule or ())).start, When)
    one, other = (prepare(replace(first, seed=seed)).experiment.schedule for seed in (5, 6))
    assert one == other
    assert one.kinds == (BRANCH, "kill")
    drawn = prepare(replace(PLAN, seed=5)).experiment.schedule
    assert Schedule(one.faults[1:]) == drawn


def test_runs_stop_where_an_operation_ends_as_in_few_runs():
    for seed in range(20):
        [branch] = hunting(1).choose_plan(seed).schedule or ()
        assert isinstance(branch.start, When)
        assert branch.start.condition.match == {
            "type": "complete",
            "outcome": "ok",
            "served_by": "n2",
        }


def test_emulated_systems_are_set_up_once_for_many_runs():
    plans = [replace(PLAN, cluster="replay", workload=name) for name in ("register", "set")]
    drawn = [choose_plan_for_seed(plans, seed) for seed in range(2 * SET_UP_RUNS)]
    assert [plan.workload for plan in drawn[:SET_UP_RUNS]] == ["register"] * SET_UP_RUNS
    assert {plan.workload for plan in drawn[SET_UP_RUNS:]} == {"set"}
    assert {repr([getattr(plan, name) for name in FIXED]) for plan in drawn} == {
        repr([getattr(PLAN, name) for name in FIXED])
    }
    assert len({plan.time_limit_s for plan in drawn}) > SET_UP_RUNS
