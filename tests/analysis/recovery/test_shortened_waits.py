"""No system is accused before the time is over that it may take to settle."""

from dataclasses import replace

import pytest
from analysis.recovery import late_stores
from analysis.recovery.late_stores import make_plan
from sickly_store import BOUND_S, sickly_plan

from splitbrain.analysis.recovery.model import Service
from splitbrain.core.scenario import AwaitFault, CompareReplicas, Inject, Scenario, Sleep
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.evidence.replica_reader import ReplicaReader
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.simulate import simulate

LIMIT_S = 6 * BOUND_S
CRASH_AND_COMPARE = Scenario(
    "first", (Inject("it", "kill", ["n1"]), AwaitFault("it", 1.0), Sleep(0.3), CompareReplicas())
)
IN_LOAD = {"schedule": None, "nemeses": ("kill",), "scenarios": (CRASH_AND_COMPARE,)}


def run_as_in_hunt(plan):
    prepared = prepare(plan)
    experiment = replace(prepared.experiment, patience_s=1.0)
    run = simulate(plan, prepared=replace(prepared, experiment=experiment))
    assert run.failure is None
    return run


def make_standby_plan(store, illness, for_s, *, admits=True, **changes):
    options = {"illness": illness, "for_s": for_s, "admits": admits, "settle_limit_s": LIMIT_S}
    return sickly_plan(system=f"{late_stores.__file__}:{store}", options=options, **changes)


def list_anomalies(run):
    return [anomaly.name for _, anomaly in found_anomalies(run.verdicts)]


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{}, IN_LOAD], ids=["at the end", "in the load"])
@pytest.mark.parametrize(
    ("store", "anomaly"),
    [
        ("DriftingStore", "stuck-replica"),
        ("QuietStandby", "stuck-replica"),
        ("QuietStandbyWithoutPositions", "diverged-replicas"),
    ],
)
def test_a_replica_may_stand_still_for_the_declared_limit(store, anomaly, changes):
    late = run_as_in_hunt(make_standby_plan(store, "stuck", LIMIT_S - 2, **changes))
    assert list_anomalies(late) == []

    stuck = run_as_in_hunt(make_standby_plan(store, "stuck", 1000.0, **changes))
    assert list_anomalies(stuck) == [anomaly]


@pytest.mark.thorough
def test_a_system_that_says_it_has_settled_gets_only_the_recovery_bound():
    plan = make_standby_plan("DriftingStore", "stuck", LIMIT_S - 2, admits=False)
    assert list_anomalies(simulate(plan)) == ["stuck-replica"]


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{}, IN_LOAD], ids=["at the end", "in the load"])
def test_a_replica_may_roll_back_for_the_declared_limit(changes):
    plan = make_standby_plan("DriftingStore", "diverged", LIMIT_S - 2, **changes)
    assert list_anomalies(run_as_in_hunt(plan)) == []


@pytest.mark.thorough
def test_a_divergence_that_outlasted_the_limit_in_the_load_stays():
    plan = make_standby_plan("DriftingStore", "diverged", 1000.0, **IN_LOAD)
    assert list_anomalies(run_as_in_hunt(plan)) == ["diverged-replicas"]


def test_a_run_that_is_stopped_while_its_clients_are_held_saw_no_outage(monkeypatch):
    control = Control()
    ask_system = ReplicaReader.has_settled

    def stop_and_ask(reader):
        control.stop("time is up")
        return ask_system(reader)

    monkeypatch.setattr(ReplicaReader, "has_settled", stop_and_ask)
    run = simulate(make_standby_plan("DriftingStore", "stuck", 1000.0, **IN_LOAD), control=control)
    assert run.interrupted

    history = run.evidence.history
    before_kill = history.take(history.start_ns < run.evidence.faults[0][1].time_ns)
    assert Service(before_kill, run.evidence, BOUND_S).measure_failing_at_end_s()[None] <= 1


def test_work_that_a_hunt_did_not_wait_for_is_not_lost():
    plan = make_plan("NightlyBatch", "Orders", {"amount": 20.0})
    assert simulate(plan).verdicts["audited"].valid

    verdict = run_as_in_hunt(plan).verdicts["audited"]
    assert verdict.status == "unknown"
    assert "may take 30 s to settle, and the hunt waited only 3 s" in verdict.reasons[0]
