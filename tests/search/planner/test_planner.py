"""Test which runs a hunt on real nodes chooses; no hosts are started."""

from collections import Counter
from dataclasses import replace
from functools import cache
from pathlib import Path

import msgspec
import pytest
from empty_releases import use_empty_releases

import splitbrain
from splitbrain.cluster.embedded import disk
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import Schedule
from splitbrain.core.observed import Observed
from splitbrain.core.randomness import Keyed
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitRecovery,
    AwaitWrites,
    Heal,
    Inject,
    Played,
)
from splitbrain.core.verdict import Failure, Status, unknown
from splitbrain.engine.store.run_directory import plan_from_value, plan_to_value
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.trial import SEARCH_S, TrialResult, prepare_for_hosts
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.repeats import Repeats
from splitbrain.search.planner.times import SHORTEST_LOAD_S
from splitbrain.search.planner.weights import USUAL_WEIGHTS, Weights

TEMPLATES = Path(splitbrain.__file__).parent / "cli/templates"
PLAYED = 8
"""So many scenarios of each run have time."""
LOST = Failure("set", "lost-element")


@pytest.fixture(autouse=True)
def with_disks(monkeypatch):
    monkeypatch.setattr(disk, "disk_reason", lambda: None)


@cache
def planned(system="redis", workloads=("register", "set"), cluster="embedded", **given):
    return [
        *make_base_plans(PlanOptions(cluster=cluster, system=system, seed=0, **given), workloads)
    ]


def without_chains(*arguments, weights=USUAL_WEIGHTS, **named) -> Planner:
    """These tests count the other runs; those with chains are in test_chains.py."""
    return Planner(*arguments, weights=weights.without("chains"), **named)


def faults_of(scenarios):
    return [step for scenario in scenarios for step in scenario.injects]


def result_of(plan: Plan, never: str = "", **given) -> TrialResult:
    """Return a valid run in which everything took hold but the kind `never`."""
    began = dict(enumerate(plan.scenarios[:PLAYED]))
    held = {at: all(one.kind != never for one in began[at].injects) for at in began}
    result = TrialResult(
        plan=plan,
        status=Status.VALID,
        faults=Counter(one.kind for one in faults_of(began.values()) if one.kind != never),
        played=Played(took_hold=held, took_s=dict.fromkeys(held, 2.0), failovers_s=[0.7]),
        observed=Observed(declared=(plan.system,)),
        took_s=2 + plan.time_limit_s,
        load_s=plan.time_limit_s,
    )
    return replace(result, **given)


def hunted(planner: Planner, runs: int, result=result_of) -> list[Plan]:
    plans = []
    for seed in range(runs):
        plans.append(plan := planner.choose_plan(seed))
        assert planner.admit_result(result(plan))
        planner.learn(result(plan), 0)
    return plans


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("cluster", ["embedded", "vagrant"])
def test_the_first_run_begins_with_the_effects_that_find_most(tmp_path, cluster):
    plan = without_chains(planned("raft", cluster=cluster, node_count=3), tmp_path).choose_plan(0)
    kinds = [scenario.injects[0].kind for scenario in plan.scenarios]
    assert {"partition", "kill", "pause", "clock", "power"} < {*kinds}
    effects = [scenario.situation.partition(":")[0] for scenario in plan.scenarios]
    assert {*effects[:4]} == {"crash", "pause", "partition", "power cut"}
    is_sequence = [len(scenario.injects) > 1 for scenario in plan.scenarios]
    assert any(is_sequence[: kinds.index("stress")])
    assert any(isinstance(step, AwaitFailover) for step in plan.scenarios[0].steps)


@pytest.mark.thorough
def test_virtual_machines_get_the_loads_and_node_counts_of_embedded_hosts(tmp_path):
    def loads(cluster):
        plans = hunted(without_chains(planned(cluster=cluster), tmp_path / cluster), 6)
        return [(plan.node_count, plan.rate_hz, plan.concurrency) for plan in plans]

    on_machines = loads("vagrant")
    assert on_machines == loads("embedded")
    assert {nodes for nodes, _, _ in on_machines} == {1, 3}


@pytest.mark.thorough
def test_twelve_runs_have_every_kind_and_sixty_nearly_every_situation(tmp_path):
    planner = without_chains(planned(), tmp_path, ("node_count",))
    plans = hunted(planner, 60)
    first = {fault.kind for plan in plans[:12] for fault in faults_of(plan.scenarios[:PLAYED])}
    assert first == planner.experience.kinds.keys() > {"disk", "file-power", "clock"}
    tested = planner.summarize_tested()
    assert sum(one.count == 0 for one in tested.situations) < len(tested.situations) / 10
    assert {"just elected", "throughout"} < {one.state for one in tested.situations if one.count}
    assert 30 < sum(plan.scenarios[-1].when == "last" for plan in plans) < 55


@pytest.mark.slow("other cases in CI take all its branches", but=["redis", "nats"])
@pytest.mark.parametrize("system", ["redis", "etcd", "nats", "patroni"])
def test_every_fault_is_one_that_a_schedule_could_have(tmp_path, system):
    for plan in hunted(Planner(planned(system), tmp_path), 8):
        schedule = Schedule(tuple(step.fault() for step in faults_of(plan.scenarios)))
        assert {*schedule.kinds} == prepare(plan).experiment.nemeses.keys()
        prepare(replace(plan, schedule=schedule))
        assert (
            plan_from_value(msgspec.json.decode(msgspec.json.encode(plan_to_value(plan)))) == plan
        )


@pytest.mark.thorough
def test_only_what_took_hold_in_a_run_with_a_verdict_counts(tmp_path):
    planner = without_chains(planned(), tmp_path, ("node_count",))
    hunted(planner, 2, lambda plan: result_of(plan, status=Status.UNKNOWN))
    assert not any(one.count for one in planner.summarize_tested().situations)
    plans = hunted(planner, 12, lambda plan: result_of(plan, never="pause"))
    assert not any(
        one.count for one in planner.summarize_tested().situations if one.effect == "pause"
    )
    assert any("pause" in names for names in planner.summarize_tested().untested)
    kinds = [fault.kind for plan in plans for fault in faults_of(plan.scenarios[:PLAYED])]
    assert 0 < kinds.count("pause") < len(kinds) / 3


@pytest.mark.thorough
def test_a_later_hunt_goes_on_with_what_was_covered_and_observed(tmp_path):
    (first,) = hunted(without_chains(planned(), tmp_path), 1)
    later = without_chains(planned(), tmp_path)
    assert later.summarize_tested().observed["failover"] == "0.7 s"
    assert later.choose_plan(0).scenarios[0].injects[0].kind not in result_of(first).faults
    (file,) = tmp_path.glob("*/situations-*.json")
    file.write_text('{"kinds": 3')
    assert without_chains(planned(), tmp_path).choose_plan(0) == first


@pytest.mark.thorough
def test_short_hunts_in_a_row_reach_the_loads_of_a_long_one(tmp_path):
    plans = [plan for _ in range(6) for plan in hunted(without_chains(planned(), tmp_path), 2)]
    assert {plan.node_count for plan in plans} == {1, 3}
    (far,) = (plan for plan in plans if "far behind" in str(plan.scenarios))
    assert far.workload == "set"


def test_runs_side_by_side_get_different_situations(tmp_path):
    planner = without_chains(planned(), tmp_path)
    one, other = (
        {s.injects[0].kind for s in planner.choose_plan(seed).scenarios[:2]} for seed in (0, 1)
    )
    assert one.isdisjoint(other)


@pytest.mark.thorough
def test_a_declared_failover_wins_over_the_observed_one(tmp_path):
    def usual_s(system):
        plan = hunted(without_chains(planned(system), tmp_path), 2)[1]
        steps = [step for scenario in plan.scenarios for step in scenario.steps]
        return {step.usual_s for step in steps if isinstance(step, AwaitFailover)}

    assert (usual_s("etcd"), usual_s("nats")) == ({0.7}, {9.0})


@pytest.mark.thorough
def test_heavy_runs_mostly_write_and_get_what_needs_many_writes(tmp_path):
    def result(plan):
        valid, writes = result_of(plan), round(plan.rate_hz * plan.time_limit_s / 2)
        valid.played.writes = writes
        return valid

    def waits(plans):
        steps = [step for plan in plans for one in plan.scenarios[:PLAYED] for step in one.steps]
        return [step.count for step in steps if isinstance(step, AwaitWrites) and step.count > 99]

    registers, weights = planned(workloads=("register",)), Weights(race_runs=0)
    planner = without_chains(registers, tmp_path, ("node_count",), weights=weights)
    planner.experience.snapshot_periods = [3000]
    plans = hunted(planner, 17, result)
    plans = [plan for plan in plans if not plan.fill_bytes]
    heavy = [plan for plan in plans if plan.rate_hz > 1000]
    assert [plan.parameters["reads"] for plan in heavy] == [1] * 5
    assert len(waits(heavy)) > len(heavy)
    assert min(waits(heavy[1:])) >= 3000  # the first does not know how fast writes succeed
    assert not waits(plan for plan in plans if plan not in heavy)


def pauses_of(plan):
    return [fault for fault in faults_of(plan.scenarios) if fault.kind == "thread-pause"]


@pytest.mark.thorough
def test_some_runs_look_for_races_and_have_other_faults_only_at_a_paused_thread(tmp_path):
    plans = hunted(without_chains(planned(), tmp_path), 30)
    racing = [plan for plan in plans if any(it.params.get("once") for it in pauses_of(plan))]
    assert (len(racing), pauses_of(plans[0])) == (6, [])
    for plan in racing:
        first, *others, _ = plan.scenarios
        assert (first.when, first.injects[0].target) == ("throughout", "all")
        assert first.steps[-1].s == pytest.approx(0.6 * plan.time_limit_s, abs=0.01)
        assert plan.rate_hz > 1000
        assert all(scenario.injects[0].params["once"] for scenario in others)
    later = {it.kind for plan in racing for one in plan.scenarios[1:-1] for it in one.injects[1:]}
    assert {"kill", "power", "partition"} <= later
    assert Counter(plan.parameters["concurrent_keys"] for plan in racing) == {1: 3, 5: 3}
    assert min(plan.concurrency for plan in racing) >= 12
    assert 0 < sum(bool(pauses_of(plan)) for plan in plans if plan not in racing) < 10


@pytest.mark.thorough
def test_a_single_node_has_more_runs_for_races_and_a_hunt_may_have_only_those(tmp_path):
    single = hunted(without_chains(planned(node_count=1), tmp_path, ("node_count",)), 16)
    single = [plan for plan in single[1:] if not plan.fill_bytes]  # the first only finds the files
    assert len(single) == 12
    assert sum(len(pauses_of(plan)) > 1 for plan in single) >= 5
    for plan in hunted(without_chains(planned(nemeses=("thread-pause",)), tmp_path), 4):
        assert plan.scenarios[0].when == "throughout"
        assert faults_of(plan.scenarios) == pauses_of(plan)


@pytest.mark.thorough
def test_workloads_that_a_register_implies_get_few_runs(tmp_path):
    planner = without_chains(planned(workloads=("register", "sessions", "causal-chains")), tmp_path)
    runs = Counter(planner.choose_plan(seed).workload for seed in range(20))
    assert runs["register"] > 15
    assert len(runs) == 3


@pytest.mark.thorough
def test_a_users_nemesis_is_aimed_at_single_nodes_beside_the_others(tmp_path):
    own = f"{TEMPLATES / 'nemesis.py'}:Example"
    plans = hunted(without_chains(planned(nemeses=(own, "kill")), tmp_path), 4)
    assert {one.kind for one in faults_of(plans[0].scenarios[:2])} == {"example", "kill"}
    assert {*plans[0].nemeses} == {own, "kill"}
    targets = [
        one.target for plan in plans for one in faults_of(plan.scenarios) if one.kind == "example"
    ]
    assert "leader" in targets
    assert "all" not in targets


def is_short(plan: Plan) -> bool:
    return plan.time_limit_s == SHORTEST_LOAD_S


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("system", "cluster", "nodes", "begins_short"),
    [
        ("raft", "embedded", 3, True),
        ("raft", "vagrant", 3, False),  # no other cluster tests meanwhile
        ("raft", "vagrant", 1, True),
        ("patroni", "embedded", 3, False),  # one failover outlasts a short load
    ],
)
def test_a_short_first_run_finds_the_data_files(tmp_path, system, cluster, nodes, begins_short):
    planner = Planner(planned(system, ("register",), cluster, node_count=nodes), tmp_path)
    side_by_side = [planner.choose_plan(seed) for seed in range(3)]
    assert [*map(is_short, side_by_side)] == [begins_short, False, False]


@pytest.mark.thorough
def test_a_short_run_for_chains_leaves_the_other_runs_in_their_order(tmp_path):
    def list_loads(cluster):
        plans = planned("raft", ("register",), cluster, node_count=3)
        return [plan.rate_hz for plan in hunted(Planner(plans, tmp_path / cluster), 8)]

    assert list_loads("embedded") == list_loads("vagrant")


@pytest.mark.thorough
def test_a_newcomer_is_told_what_to_add(tmp_path):
    planner = without_chains(planned(f"{TEMPLATES / 'system.py'}:Example", ("register",)), tmp_path)
    hunted(planner, 3, lambda plan: result_of(plan, observed=Observed(guesses={"turn": 5})))
    advice = " ".join(planner.summarize_tested().untested.values())
    assert all(name in advice for name in ("def primaries(", "data_dirs=", "def read_replica("))


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_single_node_crashes_while_writes_accumulate(tmp_path):
    plans = hunted(
        without_chains(planned(), tmp_path), 48
    )  # few runs after the 16th get more nodes
    assert {plan.node_count for plan in plans} == {1, 3, 5}
    singles = [plan for plan in plans if plan.node_count == 1]
    assert {plan.workload for plan in singles} == {"set"}
    assert all("kill?" in plan.nemeses and "partition?" not in plan.nemeses for plan in singles)
    assert {plan.cluster_options["disk"] for plan in plans if "power?" in plan.nemeses} == {"ext4"}
    assert {str(plan.options) for plan in plans} == {"{}", "{'waitaof': True}"}


@pytest.mark.thorough
def test_corruption_is_drawn_only_for_a_system_that_survives_it_and_only_on_one_node(tmp_path):
    assert not any(
        "corruption?" in plan.nemeses for plan in hunted(without_chains(planned(), tmp_path), 8)
    )
    plans = hunted(without_chains(planned("nats"), tmp_path), 12)
    damaged = [plan for plan in plans if "corruption?" in plan.nemeses]
    assert damaged
    for plan in damaged:
        faults = faults_of(plan.scenarios)
        assert len({str(one.target) for one in faults if one.kind == "corruption"}) == 1
        assert {one.kind for one in faults} <= {"corruption", "stop", "pause"}
        assert all(one.target != "all" for one in faults)


@pytest.mark.thorough
def test_little_time_goes_to_a_failure_that_was_seen(tmp_path):
    def result(plan):
        valid = result_of(plan)
        has_cut = {"power", "file-power"} & valid.faults.keys()
        return (
            replace(valid, status=Status.INVALID, failures=(LOST,), has_served=True)
            if has_cut
            else valid
        )

    def cuts(name, result):
        plans = hunted(without_chains(planned(), tmp_path / name), 40, result)
        return sum("power?" in plan.nemeses for plan in plans[10:])

    assert cuts("fails", result) < cuts("holds", result_of) / 2


@pytest.mark.thorough
def test_a_single_node_gets_no_command_that_needs_a_cluster(tmp_path):
    def result(plan):
        if plan.node_count > 1:
            return result_of(plan)
        played = Played(took_hold=dict.fromkeys(range(len(plan.scenarios)), False))
        return result_of(plan, never="admin", played=played)

    named = planned(nemeses=("kill", "admin", "file-crash"), time_limit_s=60.0)
    plans = hunted(without_chains(named, tmp_path), 9, result)
    first, *_, last = (str(plan.scenarios) for plan in plans if plan.node_count == 1)
    assert ("admin" in first, "admin" in last) == (True, False)


@pytest.mark.thorough
def test_no_early_light_run_lacks_compare_and_set(tmp_path):
    planner = without_chains(planned(workloads=("register",)), tmp_path)
    lacking = [seed for seed in range(24) if planner.choose_plan(seed).parameters.get("cas") == 0]
    assert min(seed for seed in lacking if planner.choose_plan(seed).rate_hz < 1000) >= 16


def test_a_workload_with_several_known_failures_still_has_runs():
    repeats = Repeats()
    for _ in range(2):
        repeats.add({"watch"}, ["early", "lost", "twice", "backwards"])
    assert 10 < sum(not repeats.draw_avoided_traits(Keyed.of(seed)) for seed in range(100)) < 30


def test_a_fault_is_no_longer_avoided_once_most_of_its_runs_lack_the_failure():
    repeats = Repeats(share=1.0)
    for workload in ("set", "log"):
        repeats.add({workload, "partition"}, ["diverged"])
    assert repeats.draw_avoided_traits(Keyed.of(0)) == {"partition"}
    for _ in range(5):
        repeats.add({"set", "partition"}, [])
    assert repeats.draw_avoided_traits(Keyed.of(0)) == set()


@pytest.mark.thorough
def test_files_are_damaged_where_a_loss_shows_and_their_node_comes_to_lead(tmp_path):
    plans = hunted(without_chains(planned("nats"), tmp_path), 40)
    damaged = [plan for plan in plans if "corruption?" in plan.nemeses]
    assert {plan.workload for plan in damaged} == {"set"}
    later = {scenario.situation for plan in damaged for scenario in plan.scenarios[1:]}
    assert later == {"crash: follower, serving", "pause: follower, serving"}
    first, *_, last = damaged[0].scenarios[0].injects
    assert (last.kind, last.target) == ("stop", {"others": first.id, "size": 1})


@pytest.mark.thorough
def test_files_are_damaged_under_registers_if_there_is_no_other_workload(tmp_path):
    plans = hunted(without_chains(planned("nats", ("register",)), tmp_path), 12)
    assert any("corruption?" in plan.nemeses for plan in plans)


def test_a_driver_that_may_crash_is_kept_out_of_the_hunts_process(monkeypatch, tmp_path):
    use_empty_releases(monkeypatch.setattr, tmp_path)
    options = PlanOptions(cluster="embedded", system="kafka", seed=0)
    found = {
        plan.workload: plan.client_processes for plan in make_base_plans(options, ("log", "queue"))
    }
    assert found == {"log": 2, "queue": 1}  # clients of queues share memory
    assert make_base_plans(replace(options, client_processes=1), ("log",))[0].client_processes == 1
    assert {plan.client_processes for plan in planned()} == {1}


@pytest.mark.thorough
def test_no_disks_are_asked_for_where_the_machine_has_none(monkeypatch, tmp_path):
    monkeypatch.setattr(disk, "disk_reason", lambda: "no root")
    assert not any(plan.cluster_options for plan in hunted(without_chains(planned(), tmp_path), 5))


@pytest.mark.thorough
@pytest.mark.parametrize("nemeses", [("pause",), ("disk",), ("corruption",), ()])
def test_what_the_user_set_stays(tmp_path, nemeses):
    named = planned(nemeses=nemeses, time_limit_s=7.0, rate_hz=90.0)
    plans = hunted(without_chains(named, tmp_path, ("node_count", "time_limit_s", "rate_hz")), 10)
    found = {(plan.nemeses, plan.node_count, plan.time_limit_s, plan.rate_hz) for plan in plans}
    assert found == {(nemeses, 3, 7.0, 90.0)}


@pytest.mark.thorough
def test_a_system_that_starts_slowly_gets_longer_loads_and_the_last_one_fits(tmp_path):
    planner = without_chains(planned(), tmp_path)
    plans = hunted(planner, 2, lambda plan: result_of(plan, took_s=plan.time_limit_s + 30))
    assert plans[0].time_limit_s < 30 < 60 < plans[1].time_limit_s
    assert planner.choose_plan(2, left_s=50).time_limit_s < 20


def test_a_search_for_a_linearization_does_not_hold_the_hunt_up(tmp_path):
    ready = prepare_for_hosts(
        without_chains(planned("etcd", ("register",)), tmp_path).choose_plan(0)
    )
    assert ready.checkers[0].parameters()["time_limit_s"] == SEARCH_S
    assert ready.recipes[0]["parameters"]["time_limit_s"] > SEARCH_S
    assert {one.name: one for one in ready.checkers}["faults"].enough == 3


@pytest.mark.thorough
@pytest.mark.parametrize("failure", [Failure("", "not run: no peers"), Failure("logs", "crash")])
def test_a_system_that_needs_several_nodes_is_not_accused_of_that(tmp_path, failure):
    planner = without_chains(planned(), tmp_path)
    single = next(plan for plan in map(planner.choose_plan, range(10)) if plan.node_count == 1)
    assert not planner.admit_result(
        TrialResult(plan=single, status=Status.INVALID, failures=(failure,))
    )
    assert all(planner.choose_plan(seed).node_count > 1 for seed in range(10, 20))


def test_nothing_in_a_hunt_reads_the_list_of_released_bugs():
    sources = Path(splitbrain.__file__).parent.rglob("*.py")
    readers = [path.name for path in sources if "released_bugs" in path.read_text("utf-8")]
    assert readers == ["recall.py"]


@pytest.mark.thorough
def test_a_workload_that_the_client_does_not_fit_gets_one_run(tmp_path):
    gap = Rule.UNFIT_CLIENT.record("the client does not fit this workload: TypeError")
    verdicts = {"set": unknown(gap.text).with_rules([gap])}
    run = RunResult(
        label="set", path=tmp_path, status=Status.UNKNOWN, verdicts=verdicts, evidence=Evidence()
    )

    def result(plan):
        if plan.workload == "set":
            return result_of(plan, status=run.status, run=run)
        return result_of(plan)

    planner = without_chains(planned(), tmp_path)
    assert [plan.workload for plan in hunted(planner, 8, result)].count("set") == 1
    untested = planner.summarize_tested().untested
    assert untested["workload set"] == gap.text
    assert "workloads set" not in untested


def test_a_disk_fault_is_followed_twice_by_writes_recovery_and_a_crash(tmp_path):
    plan = hunted(without_chains(planned(nemeses=("disk", "kill")), tmp_path), 2)[-1]
    scenario = next(one for one in plan.scenarios if one.situation == "disk fault: all, serving")
    assert [step.kind for step in scenario.injects] == ["disk", "kill", "kill"]
    restart = [Heal, AwaitWrites, AwaitRecovery, Inject, AwaitFault]
    assert [*map(type, scenario.steps[-10:])] == 2 * restart
    healed = [step.fault for step in scenario.steps if isinstance(step, Heal)]
    assert healed == [step.id for step in scenario.injects[:2]]


def test_without_peers_a_disk_error_also_meets_a_start(tmp_path):
    plan = hunted(without_chains(planned(nemeses=("disk", "kill"), node_count=1), tmp_path), 2)[-1]
    scenario = next(
        one for one in plan.scenarios if one.situation.endswith("fault: single node, serving")
    )
    first, *_, crash, again = scenario.injects
    assert (crash.kind, again.kind, again.params) == ("kill", "disk", first.params)
    assert (type(scenario.steps[-1]), scenario.steps[-1].fault) == (Heal, crash.id)


@pytest.mark.thorough
def test_one_run_of_a_system_without_peers_lets_it_idle(tmp_path):
    plans = hunted(without_chains(planned(nemeses=("kill", "packets"), node_count=1), tmp_path), 8)
    (idle,) = [one for plan in plans for one in plan.scenarios if one.situation.endswith("idle")]
    assert [step.kind for step in idle.injects] == ["packets", "kill", "kill"]
    assert idle.injects[0].params["loss"] == 1


@pytest.mark.thorough
def test_an_idle_run_has_a_fault_under_which_it_answers(tmp_path):
    planner = without_chains(planned(nemeses=("kill", "packets", "disk"), node_count=1), tmp_path)
    plans = hunted(planner, 8)
    (plan,) = [it for it in plans if any(one.situation.endswith("idle") for one in it.scenarios)]
    assert plan.scenarios[0].when == "throughout"


@pytest.mark.thorough
def test_no_run_idles_if_the_hunt_would_end_meanwhile(tmp_path):
    planner = without_chains(
        planned(nemeses=("kill", "packets"), node_count=1), tmp_path, limit_s=40
    )
    plans = hunted(planner, 14)
    assert not [one for plan in plans for one in plan.scenarios if one.situation.endswith("idle")]


@pytest.mark.thorough
def test_one_node_gets_mostly_disks_crashes_and_threads_with_few_and_many_clients(tmp_path):
    plans = hunted(without_chains(planned(node_count=1), tmp_path), 12)
    faults = [fault for plan in plans for fault in faults_of(plan.scenarios[:PLAYED])]
    assert plans[0].time_limit_s < plans[1].time_limit_s / 2
    assert "disk" in {fault.kind for fault in faults_of(plans[1].scenarios[:4])}
    others = {"pause", "clock", "stress", "dns", "packets", "partition"}
    assert 0 < sum(fault.kind in others for fault in faults) < len(faults) / 10
    errors = [
        it.params["shape"] for it in faults if it.kind == "disk" and "slow_ms" not in it.params
    ]
    assert errors[:4] == ["full", "full", "error", "error"]  # under load, then at a start
    assert len(errors) >= 8
    for is_racing in (False, True):
        clients = [it.concurrency for it in plans if (len(pauses_of(it)) > 1) == is_racing]
        assert min(clients) == 4
        assert max(clients) >= 12
    fixed = without_chains(planned(node_count=1), tmp_path, ("concurrency",))
    assert min(plan.concurrency for plan in hunted(fixed, 3)) >= 12


@pytest.mark.parametrize("seed", range(4))
def test_the_first_disk_fault_is_an_error_that_no_replica_hides(tmp_path, seed):
    plan = without_chains(planned(nemeses=("disk",)), tmp_path).choose_plan(seed)
    first = plan.scenarios[0].injects[0]
    assert first.target == "all"
    assert first.params["shape"] != "slow"


def test_an_effect_that_came_only_on_a_single_node_is_new_to_a_cluster(tmp_path):
    hunted(without_chains(planned(nemeses=("disk",), node_count=1), tmp_path, ("node_count",)), 1)
    later = without_chains(planned(nemeses=("disk", "pause")), tmp_path)
    assert later.choose_plan(1).scenarios[1].situation == "disk fault: all, serving"


@pytest.mark.parametrize("reads_replicas", [False, True])
def test_unsettled_is_advised_only_without_read_replica(tmp_path, reads_replicas):
    source = (TEMPLATES / "system.py").read_text() + "\n\nclass Mine(Example):\n    name = 'mine'\n"
    if reads_replicas:
        source += "    def read_replica(self, topology, node): ...\n"
    (file := tmp_path / "mine.py").write_text(source)
    planner = Planner(planned(f"{file}:Mine", ("register",), node_count=3), tmp_path)
    hunted(planner, 1)
    advice = " ".join(planner.summarize_tested().untested.values())
    assert ("def unsettled(" in advice) != reads_replicas


@pytest.mark.thorough
@pytest.mark.parametrize(("fixed", "expected"), [((), 1), (("concurrency",), 0)])
def test_an_early_run_has_enough_clients_for_a_retry_storm(tmp_path, fixed, expected):
    plans = hunted(without_chains(planned("raft"), tmp_path, fixed), 12)
    crowded = [plan for plan in plans if plan.concurrency >= 60]
    assert len(crowded) == expected
    for plan in crowded:
        assert plan.rate_hz <= 300
        assert "concurrent_keys" not in plan.parameters
        assert plan.scenarios
