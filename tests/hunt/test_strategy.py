"""Test which runs a hunt on real nodes chooses; no hosts are started."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from itertools import groupby
from pathlib import Path

import pytest
from empty_releases import use_empty_releases

import splitbrain.hunt
from splitbrain import catalog
from splitbrain.cluster.embedded import disk
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure, Status
from splitbrain.hunt.plans import plans_of
from splitbrain.hunt.strategy import Strategy
from splitbrain.hunt.styles import HARMLESS
from splitbrain.hunt.trial import TrialResult, prepare_for_hosts
from splitbrain.runs.plan import PlanOptions

WORKLOADS = ("register", "sessions", "set", "list-append")


@cache
def planned(nemeses: tuple[str, ...] | None = None) -> list[Plan]:
    options = PlanOptions(cluster="embedded", system="redis", nemeses=nemeses, seed=0)
    return [*plans_of(options, WORKLOADS)]


def kinds_of(plan: Plan) -> set[str]:
    return {*catalog.expanded(plan.nemeses)[0]}


def hunted(
    strategy: Strategy, runs: int, set_up_s: float = 1.0, new: Callable[[Plan], int] = lambda _: 5
) -> list[Plan]:
    """Return the plans after the first short runs, each of which was valid."""
    plans = []
    for seed in range(len(WORKLOADS) + runs):
        plans.append(plan := strategy.plan_of(seed))
        result = TrialResult(
            plan=plan,
            status=Status.VALID,
            faults=dict.fromkeys(kinds_of(plan), 1),
            real_s=set_up_s + plan.time_limit_s,
            set_up_s=set_up_s,
        )
        assert strategy.counts(result)
        strategy.learn(result, new(plan))
    return plans[len(WORKLOADS) :]


def test_every_workload_first_has_a_short_run_without_faults():
    strategy = Strategy(planned(), limit_s=200.0)
    first = [strategy.plan_of(seed) for seed in range(len(WORKLOADS))]
    assert sorted(plan.workload for plan in first) == sorted(WORKLOADS)
    assert {(plan.nemeses, plan.time_limit_s) for plan in first} == {((), 5.0)}
    assert strategy.plan_of(0) is first[0]
    assert strategy.plan_of(len(WORKLOADS)).nemeses


def test_a_few_dozen_runs_have_single_nodes_long_runs_and_power_cuts(monkeypatch):
    monkeypatch.setattr(disk, "disk_reason", lambda: None)
    plans = hunted(Strategy(planned()), 60)
    assert {plan.node_count for plan in plans} == {1, 3, 5}
    assert max(plan.time_limit_s for plan in plans) >= 3 * planned()[0].time_limit_s
    cut = [plan for plan in plans if "power" in kinds_of(plan)]
    assert {plan.cluster_options.get("disk") for plan in cut} == {"ext4"}
    for plan in plans:
        is_calm = plan.workload == "list-append" and not plan.nemeses
        assert is_calm or 1 <= len(kinds_of(plan)) <= 3
        assert plan.node_count > 1 or "partition" not in kinds_of(plan)
        assert prepare_for_hosts(plan).experiment.optional == kinds_of(plan)


def test_a_single_node_always_crashes_while_writes_accumulate():
    singles = [plan for plan in hunted(Strategy(planned()), 60) if plan.node_count == 1]
    assert {plan.workload for plan in singles} == {"set", "list-append"}
    assert all(kinds_of(plan) < {"kill", "file-crash", "file-power", "power"} for plan in singles)
    assert {(len(plan.nemeses), plan.drawing) for plan in singles} == {(1, "crash-loop")}


def test_transactions_get_broken_requests_within_a_dozen_runs():
    plans = hunted(Strategy(planned()), 12)
    assert "list-append" in {one.workload for one in plans if kinds_of(one) == {"cancel", "reset"}}


def test_corruption_is_drawn_only_for_a_system_that_survives_it_and_only_on_one_node():
    assert not any("corruption" in kinds_of(plan) for plan in hunted(Strategy(planned()), 60))
    options = PlanOptions(cluster="embedded", system="nats", seed=0)
    plans = hunted(Strategy([*plans_of(options, ("set", "log", "register", "queue"))]), 60)
    damaged = [plan for plan in plans if "corruption" in kinds_of(plan)]
    assert {(plan.drawing, plan.node_count) for plan in damaged} == {("damage", 3)}
    assert {plan.nemeses for plan in damaged} == {("corruption?", "stop?", "membership?")}


def test_a_lagging_node_misses_most_of_a_heavier_load():
    usual = planned()[0]
    lagging = [plan for plan in hunted(Strategy(planned()), 40) if plan.drawing == "catch-up"]
    assert {plan.workload for plan in lagging} == {"set", "list-append"}
    for plan in lagging:
        assert plan.rate_hz > usual.rate_hz
        assert "membership" not in kinds_of(plan)  # Redis cannot change its members
        longest = max(fault.duration_s for fault in prepare_for_hosts(plan).experiment.schedule)
        assert longest >= plan.time_limit_s / 2 > usual.time_limit_s / 2


def test_some_long_runs_of_transactions_have_no_faults_and_default_options():
    calm = [plan for plan in hunted(Strategy(planned()), 40) if not plan.nemeses]
    assert 3 <= len(calm) <= 10
    for plan in calm:
        assert (plan.workload, plan.options, plan.parameters) == ("list-append", {}, {})
        assert plan.time_limit_s == 2 * planned()[0].time_limit_s
    assert all(plan.nemeses for plan in hunted(Strategy(planned()[:3]), 40))


def test_each_style_has_runs_with_and_without_the_drawable_options():
    plans = hunted(Strategy(planned()), 60)
    for style in ({"crash-loop"}, {"catch-up"}, {"mixed", "episodes", "events"}):
        options = [plan.options for plan in plans if plan.drawing in style]
        assert {"waitaof": True} in options
        assert {} in options
    assert next(plan for plan in plans if plan.node_count == 1).options == {"waitaof": True}


def test_a_driver_that_may_crash_is_kept_out_of_the_hunts_process(monkeypatch, tmp_path):
    use_empty_releases(monkeypatch.setattr, tmp_path)
    options = PlanOptions(cluster="embedded", system="kafka", seed=0)
    found = {plan.workload: plan.client_processes for plan in plans_of(options, ("log", "queue"))}
    assert found == {"log": 2, "queue": 1}  # clients of queues share memory
    assert plans_of(replace(options, client_processes=1), ("log",))[0].client_processes == 1
    assert {plan.client_processes for plan in planned()} == {1}


def test_no_disks_are_asked_for_where_the_machine_has_none(monkeypatch):
    monkeypatch.setattr(disk, "disk_reason", lambda: "no root")
    assert not any(plan.cluster_options for plan in hunted(Strategy(planned()), 40))


def test_what_the_user_set_stays():
    named = [replace(plan, time_limit_s=7.0) for plan in planned(("pause",))]
    plans = hunted(Strategy(named, fixed=("node_count", "time_limit_s")), 20)
    assert {(plan.nemeses, plan.node_count, plan.time_limit_s) for plan in plans} == {
        (("pause",), 3, 7.0)
    }


def test_a_system_that_starts_slowly_keeps_its_daemons_until_damage_may_be_done():
    plans = hunted(Strategy(planned()), 40, set_up_s=30.0)
    alike = [[*row] for _, row in groupby(plans, lambda plan: (plan.node_count, plan.options))]
    assert len(alike) <= len(plans) / 4
    assert 0 < sum(not kinds_of(plan) <= HARMLESS for plan in plans) <= len(plans) / 4


def test_time_goes_where_new_behaviours_appear():
    def runs_of_sessions(new: Callable[[Plan], int]) -> int:
        plans = hunted(Strategy(planned(("pause",)), ("time_limit_s",)), 60, new=new)
        return Counter(plan.workload for plan in plans)["sessions"]

    usual = runs_of_sessions(lambda _: 10)
    assert runs_of_sessions(lambda plan: 60 if plan.workload == "sessions" else 10) > 1.5 * usual
    assert 0 < runs_of_sessions(lambda plan: 0 if plan.workload == "sessions" else 10) < usual


def test_the_last_run_is_shortened_to_fit():
    strategy = Strategy(planned()[:1])
    strategy.left_s = lambda: 5.0
    assert strategy.plan_of(1).time_limit_s == 5.0


@pytest.mark.parametrize("failure", [Failure("", "not run: no peers"), Failure("logs", "crash")])
def test_a_system_that_needs_several_nodes_is_not_accused_of_that(failure):
    strategy = Strategy(planned())
    single = next(plan for plan in map(strategy.plan_of, range(20)) if plan.node_count == 1)
    assert not strategy.counts(TrialResult(plan=single, status=Status.INVALID, failures=(failure,)))
    assert all(strategy.plan_of(seed).node_count > 1 for seed in range(20, 40))


def test_nothing_in_a_hunt_reads_the_list_of_released_bugs():
    sources = Path(splitbrain.hunt.__file__).parents[1].rglob("*.py")
    readers = [path.name for path in sources if "released_bugs" in path.read_text("utf-8")]
    assert readers == ["recall.py"]
