"""Test the scenario steps that find what a later restart would cure."""

from dataclasses import replace

import pytest
from sickly_store import BOUND_S, sickly_plan

from splitbrain.analysis.controller_pause import NS, overload_note
from splitbrain.core.scenario import (
    AwaitFault,
    AwaitQuorum,
    CheckService,
    CompareReplicas,
    Inject,
    Played,
    Scenario,
    Sleep,
)
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.overload import withdraw_overload_anomalies
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.runs.execute import execute
from splitbrain.runs.replay import load_replay
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.excerpts import Candidate, excerpts_of

SERVICE, REPLICAS = CheckService(), CompareReplicas()


def crash(name):
    return Inject(name, "kill", ["n1"]), AwaitFault(name, 1.0), Sleep(0.3)


def plan_with(step, illness, for_s=1000.0, **options):
    """Return a run with a crash that brings an illness, the step, and a crash that cures it."""
    first = Scenario("first", (*crash("first"), step))
    plan = sickly_plan(schedule=None, overtime=True, nemeses=("kill", "partition"))
    return replace(
        plan,
        system=plan.system.replace("SicklyStore", "DriftingStore" if options else "SicklyStore"),
        options={"illness": illness, "for_s": for_s, **options},
        scenarios=(first, Scenario("cure", crash("cure"), "last")),
    )


def names(run):
    assert run.failure is None
    return {anomaly.name for _, anomaly in found_anomalies(run.verdicts)}


def has_cure(run):
    return "cure" in {fault.id for fault in run.schedule}


def took_s(run):
    return Played.of(run.evidence.facts).took_s[0]


DRIFTS = {"admits": False}
ILLNESSES = [
    (SERVICE, "one-down", {}, "no-recovery"),
    (SERVICE, "one-read-only", {}, "no-recovery"),
    (REPLICAS, "diverged", DRIFTS, "diverged-replicas"),
    (REPLICAS, "stuck-if-idle", DRIFTS, "stuck-replica"),
    (REPLICAS, "deaf", DRIFTS, "stuck-replica"),
]


@pytest.mark.thorough
@pytest.mark.parametrize(("step", "illness", "options", "anomaly"), ILLNESSES)
def test_a_check_finds_what_the_next_crash_would_cure(step, illness, options, anomaly, tmp_path):
    assert not names(simulate(plan_with(Sleep(0), illness, **options)))
    run = execute(plan_with(step, illness, **options), store=tmp_path, monitor=NullMonitor())
    assert names(run) == {anomaly}
    assert not has_cure(run)
    assert names(check_path(run.path, CheckOptions())) == {anomaly}
    assert names(simulate(load_replay(run.path).plan)) == {anomaly}


@pytest.mark.thorough
@pytest.mark.parametrize(("step", "illness", "options", "anomaly"), ILLNESSES[1::2])
def test_the_time_limit_does_not_cut_a_check_short(step, illness, options, anomaly):
    plan = replace(plan_with(step, illness, **options), overtime=False)
    assert plan.time_limit_s < BOUND_S
    assert names(simulate(plan)) == {anomaly}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "illness", "options"),
    [
        (SERVICE, "none", {}),
        (SERVICE, "failover", {}),
        (REPLICAS, "none", {}),
        (REPLICAS, "none", DRIFTS),
    ],
)
def test_a_correct_system_pays_a_fraction_of_a_second(step, illness, options):
    plans = (replace(plan_with(it, illness, **options), seed=1) for it in (step, Sleep(0)))
    run, unchecked = map(simulate, plans)
    assert run.valid, run.verdicts
    assert has_cure(run)
    assert took_s(run) - took_s(unchecked) < 0.6


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "illness", "options"),
    [
        (SERVICE, "one-down", {}),
        (REPLICAS, "stuck", DRIFTS),
        (REPLICAS, "diverged", {"admits": True}),
    ],
)
def test_a_node_that_recovers_within_the_bound_is_waited_for(step, illness, options):
    run = simulate(plan_with(step, illness, BOUND_S / 2, **options))
    assert run.valid, run.verdicts
    assert has_cure(run)
    assert took_s(run) > BOUND_S / 2


def test_a_replica_gets_as_long_as_the_system_may_take_to_settle():
    run = simulate(plan_with(REPLICAS, "stuck", 2 * BOUND_S, settle_limit_s=3 * BOUND_S))
    assert run.valid, run.verdicts
    assert has_cure(run)


def test_the_time_for_which_clients_were_held_is_no_outage():
    options = {"settle_limit_s": 3 * BOUND_S, "stale_connections": 60}
    run = simulate(plan_with(REPLICAS, "stuck", 2 * BOUND_S, **options))
    assert run.valid, run.verdicts


def test_replicas_are_also_compared_if_the_scenario_ends_early():
    plan = plan_with(REPLICAS, "stuck-if-idle", **DRIFTS)
    first = Scenario("first", (*crash("first"), AwaitQuorum(), REPLICAS))  # none is declared
    run = simulate(replace(plan, scenarios=(first, plan.scenarios[1])))
    assert not Played.of(run.evidence.facts).took_hold[0]
    assert names(run) == {"stuck-replica"}


def test_replicas_are_not_compared_under_a_lasting_fault():
    plan = plan_with(REPLICAS, "diverged", **DRIFTS)
    lasting = Scenario("cut", (Inject("cut", "partition", "one"),), "throughout")
    run = simulate(replace(plan, scenarios=(lasting, *plan.scenarios)))
    assert not names(run)
    assert has_cure(run)


def test_overload_excuses_a_replica_that_was_stuck_during_the_load():
    run = simulate(plan_with(REPLICAS, "stuck-if-idle", **DRIFTS))
    read_ns, verdict = run.evidence.facts["compared_in_load_ns"], run.verdicts["convergence"]
    starved = replace(run.evidence, notes=((0, overload_note(read_ns - 2 * NS, read_ns)),))
    assert verdict.anomalies
    assert not withdraw_overload_anomalies(verdict, starved).anomalies


@pytest.mark.thorough
def test_shrinking_keeps_the_check_of_a_scenario_whose_faults_it_drops():
    plan = plan_with(Sleep(0), "stuck", **DRIFTS)
    last = Scenario("cure", (REPLICAS, *crash("cure")), "last")
    plan = replace(plan, scenarios=(plan.scenarios[0], last))
    excerpt = excerpts_of(plan, simulate(plan)).plan_of(Candidate(frozenset({"first"})))
    run = simulate(excerpt)
    assert names(run) == {"stuck-replica"}
    assert "compared_in_load_ns" in run.evidence.facts
