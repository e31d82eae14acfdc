"""Faults that a system tolerates stay until the rest serves, or the bound has passed."""

from dataclasses import replace

import pytest

from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFailover, AwaitFault, AwaitQuorum, Inject, Scenario
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed
from splitbrain.search.planner.planner import Planner
from splitbrain.system_under_test.schedules import fault, schedule

BOUND_S = 10
CORRECT = Plan(
    system="raft",
    workload="register",
    cluster="sim",
    nemeses=("kill",),
    node_count=3,
    drawing="failover",
    overtime=True,
    time_limit_s=7,
    rate_hz=30,
    operation_timeout_s=0.5,
    seed=1,  # its first fault hits the leader
)
BROKEN = replace(CORRECT, options={"bugs": ["unanimous-election"]})


def outcome(run):
    """Return the anomalies, and whether a fault has outlasted the bound."""
    names = [it.name for it in run.verdicts["recovery"].anomalies]
    return names, max(it.duration_s for it in run.schedule) > BOUND_S


@pytest.mark.thorough
def test_a_random_fault_stays_and_is_stored_with_its_real_length():
    run = simulate(BROKEN)
    assert outcome(run) == (["no-failover"], True)
    again = replace(BROKEN, schedule=run.schedule, overtime=False, time_limit_s=18)
    assert outcome(simulate(again)) == (["no-failover"], True)


@pytest.mark.thorough
def test_a_correct_system_has_no_fault_prolonged(monkeypatch):
    run = simulate(CORRECT)
    assert run.valid
    assert 0 < run.verdicts["recovery"].stats["slowest_failover_s"] < BOUND_S
    monkeypatch.setattr(Pacer, "awaits_failover", lambda *_, **__: False)
    assert run.schedule == simulate(CORRECT).schedule


@pytest.mark.thorough
def test_a_given_schedule_keeps_its_times():
    given = schedule(fault("down", "kill", 2, 3, "leader"))
    assert outcome(simulate(replace(BROKEN, schedule=given))) == ([], False)


@pytest.mark.thorough
def test_a_scenario_keeps_a_leader_away_that_nobody_replaces():
    steps = Inject("it", "kill", "leader"), AwaitFault("it", 3), AwaitFailover("it", 2, 1)
    run = simulate(replace(BROKEN, scenarios=(Scenario("leader", steps),)))
    assert outcome(run) == (["no-failover"], True)


def test_some_runs_of_a_simulated_hunt_wait_for_failovers():
    def waiting(fixed=(), **change):
        base = replace(CORRECT, overtime=False, **change)
        return [seed for seed in range(18) if vary_plan_by_seed(base, seed, fixed).overtime]

    assert waiting() == waiting(nemeses=("all",)) == [8, 17]
    assert waiting(["drawing"]) == waiting(system="membership", workload="membership") == []


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["kill", "pause", "partition"])
def test_a_hunt_takes_each_node_away_in_turn(tmp_path, kind):
    options = PlanOptions(cluster="embedded", system="raft", seed=0, nemeses=(kind,), node_count=3)
    planned = Planner(make_base_plans(options, ("register",)), tmp_path).choose_plan(0)
    (scenario,) = (it for it in planned.scenarios if AwaitQuorum() in it.steps)
    assert sorted(step.target for step in scenario.injects) == [["n1"], ["n2"], ["n3"]]
    change = {"scenarios": (scenario,), "nemeses": (kind,)}
    assert outcome(simulate(replace(BROKEN, **change))) == (["no-failover"], True)
    assert outcome(simulate(replace(CORRECT, **change))) == ([], False)


@pytest.mark.parametrize(
    ("system", "nodes", "options", "most"),
    [
        ("raft", 5, {}, 2),
        ("raft", 4, {}, 1),
        ("raft", 5, {"voters": ["n1"]}, 0),
        ("raft", 5, {"nodes": {"n2": {"election_ms": None}}}, 0),
        ("store", 5, {}, 1),
        ("store", 2, {}, 0),
        ("store", 5, {"n": 5, "r": 3, "w": 3}, 2),
        ("store", 4, {"n": 5, "r": 2, "w": 4}, 0),
        ("store", 5, {"replication": "simple"}, 0),
        ("store", 5, {"level": "causal"}, 0),
    ],
)
def test_what_the_reference_systems_declare(system, nodes, options, most):
    plan = replace(CORRECT, system=system, node_count=nodes, options=options)
    (limit,) = Quorum.of(prepare(plan).experiment.facts).limits
    assert (limit.most, limit.is_declared) == (most, True)
