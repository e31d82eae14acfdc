"""Chains of failovers: which runs get them, what they consist of, and how they play."""

from dataclasses import replace
from itertools import count, pairwise

import pytest

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import (
    AwaitFailover,
    CheckService,
    CompareReplicas,
    Heal,
    Inject,
    Played,
)
from splitbrain.core.verdict import Status
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.chain_writer import ChainWriter
from splitbrain.search.planner.fault_kinds import LEADER, list_fault_kinds, prepare_without_faults
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.situations import Situation, State
from splitbrain.search.planner.times import Times

TIMES = Times(failover_s=1.0, failover_limit_s=4.0, recovery_bound_s=10.0, restart_s=0.5)
SILENCING = ("partition", "pause", "kill")
ALL_KINDS = (*SILENCING, "packets", "membership", "thread-pause")


def plans(nemeses=SILENCING, nodes=3, cluster="embedded"):
    options = PlanOptions(cluster=cluster, system="raft", seed=0, nemeses=nemeses, node_count=nodes)
    return make_base_plans(options, ("register",))


def chains(nodes=3, load_s=60.0):
    kinds = list_fault_kinds(prepare_without_faults(plans(ALL_KINDS, nodes)[0]), TIMES.failover_s)
    for seed in range(40):
        yield ChainWriter(
            situation=Situation(kinds[0].effect, LEADER, State.CHAIN),
            kind=kinds[0],
            all_kinds=kinds,
            times=TIMES,
            is_heavy=False,
            rng=Keyed.of(seed),
            fault_numbers=count(1),
            earlier_tries=seed,
        ).write(load_s)


def failovers_of(chain):
    return [step for step in chain.steps if isinstance(step, AwaitFailover)]


def has_chains(plan):
    return any("chain of failovers" in scenario.situation for scenario in plan.scenarios)


def test_every_second_run_has_chains_and_some_of_those_have_no_crash(tmp_path):
    planner = Planner(plans(), tmp_path)
    runs = [planner.choose_plan(seed) for seed in range(4)]
    assert [*map(has_chains, runs)] == [True, False, True, False]
    assert ["kill" in plan.nemeses for plan in runs[::2]] == [True, False]


def test_every_third_run_has_chains_if_the_leader_is_guessed(tmp_path, repository):
    newcomer = f"{repository / 'harness/cli/templates/system.py'}:Example"
    options = PlanOptions(cluster="embedded", system=newcomer, seed=0, nemeses=SILENCING)
    planner = Planner(make_base_plans(options, ("register",)), tmp_path)
    assert [seed for seed in range(7) if has_chains(planner.choose_plan(seed))] == [0, 3, 6]


@pytest.mark.parametrize(("nemeses", "nodes"), [(SILENCING, 1), (SILENCING, 2), (("clock",), 3)])
def test_no_run_has_chains_if_no_failover_is_possible(tmp_path, nemeses, nodes):
    plan = Planner(plans(nemeses, nodes), tmp_path).choose_plan(0)
    assert plan.scenarios
    assert not has_chains(plan)


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_failover_is_awaited_only_while_a_majority_is_there(nodes):
    absent_counts, most_absent = set(), 0
    for chain in chains(nodes):
        leaders, away = {step.fault for step in failovers_of(chain)}, set()
        for step in chain.steps:
            if isinstance(step, Inject) and step.kind in SILENCING:
                away.add(step.id)
                most_absent = max(most_absent, len(away & leaders))
            elif isinstance(step, Heal):
                away.discard(step.fault)
            elif isinstance(step, AwaitFailover):
                absent_counts.add(len(away))
        assert chain.steps[-1] == CompareReplicas()
        assert not any(step.is_timed for step in failovers_of(chain)[1:])
    assert max(absent_counts) == nodes // 2
    assert most_absent == nodes // 2 + 1  # a leader fails before the earlier ones have returned


def test_chains_mix_in_the_other_faults():
    faults = [step for chain in chains() for step in chain.injects]
    assert {step.kind for step in faults} == {*ALL_KINDS}
    for params in (
        {"reject": "if-supported"},
        {"wish": "transfer", "wait": False},
        {"wish": "remove"},
    ):
        assert params in [step.params for step in faults]
    assert any(step.kind == "kill" and "others" in step.target for step in faults)


def test_a_short_load_gets_short_chains():
    assert {len(failovers_of(chain)) for chain in chains(load_s=2.0)} == {2}


def test_service_is_checked_before_the_last_crash(tmp_path):
    planner = Planner(plans(("kill",)), tmp_path)
    endings = [planner.choose_plan(seed).scenarios[-1] for seed in range(4)]
    crashes = [it for it in endings if it.when == "last" and it.injects[0].target == "all"]
    assert {scenario.steps[0] for scenario in crashes} == {CheckService()}


@pytest.mark.thorough
def test_each_link_deposes_a_different_leader_and_correct_raft_survives(tmp_path):
    plan = Planner(plans(cluster="sim"), tmp_path).choose_plan(1)
    run = simulate(replace(plan, scenarios=plan.scenarios[:1], time_limit_s=5.0))
    played = Played.of(run.evidence.facts)
    assert (run.status, played.took_hold) == (Status.VALID, {0: True})
    links = failovers_of(plan.scenarios[0])
    assert len(played.failovers_s) == 1
    assert played.untimed_failovers == len(links) - 1
    nodes = {life.id: life.nodes for life in fault_lives(run.evidence.faults)}
    assert all(nodes[first.fault] != nodes[second.fault] for first, second in pairwise(links))


def test_chains_without_crashes_pause_threads_and_some_only_write(tmp_path):
    options = PlanOptions(cluster="embedded", system="raft", seed=0, nemeses=ALL_KINDS)
    planner = Planner(make_base_plans(options, ("register", "set")), tmp_path)
    runs = [*filter(has_chains, map(planner.choose_plan, range(8)))]
    reading, writing = (plan for plan in runs if "kill" not in plan.nemeses)
    assert "thread-pause" in reading.nemeses  # although no run has ended yet
    assert (writing.workload, writing.parameters["reads"], writing.options) == ("set", 0, {})


def test_all_chains_crash_leaders_if_no_other_fault_can_depose_them(tmp_path):
    planner = Planner(plans(("kill", "packets")), tmp_path)
    assert [has_chains(planner.choose_plan(seed)) for seed in range(4)] == [
        True,
        False,
        True,
        False,
    ]
