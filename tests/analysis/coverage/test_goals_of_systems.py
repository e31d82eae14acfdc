"""The goals that systems declare, in runs that must reach them and in one that cannot."""

from dataclasses import replace

import pytest

from splitbrain import catalog
from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.analysis.coverage.goals import goals_of
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.run import Plan
from splitbrain.runs.simulate import simulate

QUIET = Plan(system="raft", workload="register", cluster="sim", rate_hz=60, time_limit_s=6, seed=1)
LEADER_CUT_OFF = Schedule(
    (
        Fault(
            id="cut",
            kind="partition",
            start=At(1.0),
            duration_s=3.0,
            target="leader",
        ),
    )
)


def coverage_of(plan):
    goals = goals_of(catalog.system(plan.system, plan.options, seed=plan.seed))
    result = simulate(plan)
    assert result.valid, result.failure
    return RunCoverage.of(result.evidence, goals)


@pytest.mark.thorough
def test_without_faults_nobody_replaces_the_leader():
    run = coverage_of(QUIET)
    assert run.reached == ()
    assert {faults for _, faults in run} == {"no fault"}
    assert ("trace lead", "no fault") in set(run)


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_leader_that_is_cut_off_is_replaced_and_gets_a_snapshot():
    options = {"snapshot_entries": 20}
    run = coverage_of(replace(QUIET, schedule=LEADER_CUT_OFF, options=options))
    assert set(run.reached) >= {
        "leader changed",
        "leader without a quorum stepped down",
        "snapshot taken",
        "snapshot installed",
    }
    assert ("trace step-down reason quorum-lost", "partition here") in set(run)
    assert ("trace lead", "partition elsewhere") in set(run)


@pytest.mark.thorough(after=6)
@pytest.mark.parametrize("name", sorted(catalog.names("system")))
def test_every_goal_can_be_read(name):
    system = catalog.system(name, {}, seed=0)
    assert len(goals_of(system)) == len(getattr(system, "goals", {}))
