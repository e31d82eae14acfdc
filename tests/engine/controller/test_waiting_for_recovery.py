"""Test that runs wait for each kind of operation and for missing data, and only when they must."""

from dataclasses import replace

import pytest
from sickly_store import BOUND_S, sickly_plan, without_retries

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.scenario import AwaitFault, AwaitRecovery, Heal, Inject, Scenario, Sleep
from splitbrain.core.verdict import found_anomalies
from splitbrain.runs.simulate import simulate


@pytest.fixture(autouse=True)
def scheduler_that_looks_as_often_as_on_real_nodes(monkeypatch):
    monkeypatch.setattr("splitbrain.engine.controller.faults.scheduler.VIRTUAL_MAX_PAUSE_S", 0.05)


def names(run) -> set[str]:
    assert run.failure is None
    return {anomaly.name for _, anomaly in found_anomalies(run.verdicts)}


def test_a_system_that_only_reads_has_not_recovered():
    run = simulate(sickly_plan("read-only", time_limit_s=6.0))
    assert names(run) == {"no-recovery"}
    assert run.verdicts["recovery"].stats["recovery_s"] is None
    assert "ended with: database is locked" in run.verdicts["recovery"].anomalies[0].explanation


@pytest.mark.thorough
@pytest.mark.parametrize("changes", [{}, {"overtime": True}, {"overtime": True, "retries": False}])
def test_writes_are_tried_until_they_are_back_or_the_bound_has_passed(changes):
    assert names(simulate(sickly_plan("read-only", **changes))) == {"no-recovery"}
    slow = simulate(sickly_plan("read-only", 2.0, **changes))
    assert slow.valid, slow.verdicts
    assert 1.6 < slow.verdicts["recovery"].stats["recovery_s"] < BOUND_S


def test_a_fault_that_is_active_at_the_end_is_healed_for_that_wait():
    plan = sickly_plan("read-only", overtime=True)
    lasting = Inject("cut", "partition", "one").fault(1.6)
    run = simulate(replace(plan, schedule=Schedule((*plan.schedule, lasting))))
    assert names(run) == {"no-recovery"}


def test_a_short_load_without_retries_says_what_it_could_not_judge():
    run = simulate(without_retries(sickly_plan("read-only")))
    assert not names(run)
    assert any("no write succeeded" in warning for warning in run.warnings)


def crash(name: str):
    return Inject(name, "kill", ["n1"]), AwaitFault(name, 1.0), Sleep(0.5), Heal(name, 1.0)


FIRST, CURE = Scenario("first", crash("first")), Scenario("cure", crash("cure"), "last")
BACKGROUND = Scenario("cut", (Inject("cut", "partition", "one"),), "throughout")
HUNTS = {
    "the last crash": (FIRST, CURE),
    "one scenario": (
        Scenario("both", (*crash("first"), Sleep(0.5), AwaitRecovery(), *crash("cure"))),
    ),
    "a background fault": (BACKGROUND, FIRST, CURE),
}


@pytest.mark.thorough
@pytest.mark.parametrize("illness", ["read-only", "down"])
@pytest.mark.parametrize("hunt", HUNTS)
def test_a_hunt_does_not_cure_an_outage(hunt, illness):
    def played(for_s):
        plan = sickly_plan(illness, for_s, schedule=None, overtime=True)
        return simulate(replace(plan, scenarios=HUNTS[hunt], nemeses=("kill", "partition")))

    stuck, slow = played(1000.0), played(BOUND_S - 1)
    assert names(stuck) == {"no-recovery"}
    assert "cure" not in {fault.id for fault in stuck.schedule}
    assert slow.valid, slow.verdicts
    assert "cure" in {fault.id for fault in slow.schedule}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("workload", "loss"), [("register", "lost-write"), ("set", "lost-element")]
)
def test_missing_data_is_read_again_until_the_bound(workload, loss):
    plan = sickly_plan("amnesia", 2.0, workload=workload)
    late = names(simulate(plan))
    assert "stale-read" in late
    assert loss not in late

    gone = simulate(sickly_plan("amnesia", workload=workload))
    assert loss in names(gone)
    waited_ns = gone.evidence.history.start_ns[-1] - gone.evidence.phase_start_ns("final")
    assert BOUND_S <= waited_ns / 1e9 < BOUND_S + 1


@pytest.mark.thorough
@pytest.mark.parametrize("workload", ["register", "set"])
def test_a_valid_run_is_not_made_to_wait(workload):
    plan = sickly_plan(workload=workload, overtime=True)
    run = simulate(plan)
    assert run.valid, run.verdicts
    assert run.evidence.history.start_ns[-1] - run.evidence.phase_start_ns("final") < BOUND_S * 1e9


@pytest.mark.thorough
def test_keys_that_fail_are_read_again_until_the_bound():
    plan = sickly_plan("bad-pages", parameters={"ops_per_key": 10})
    (anomaly,) = simulate(plan).verdicts["recovery"].anomalies
    assert anomaly.name == "unavailable-key"
    assert "ended with: bad page" in anomaly.explanation

    slow = simulate(replace(plan, options={"illness": "bad-pages", "for_s": BOUND_S - 0.5}))
    assert (slow.status, slow.warnings) == ("valid", ())

    not_asked = simulate(without_retries(plan))
    assert not names(not_asked)
    assert any("could not be read" in warning for warning in not_asked.warnings)


@pytest.mark.thorough
@pytest.mark.parametrize("for_s", [1.5, BOUND_S - 0.3, BOUND_S + 2])
def test_a_system_that_warms_up_after_the_load_is_asked_until_it_answers(for_s):
    kill = Fault(id="last", kind="kill", start=At(2.0), target="all")
    run = simulate(sickly_plan("down", for_s, schedule=Schedule((kill,)), node_count=1))
    recovery = run.verdicts["recovery"]
    if for_s < BOUND_S:
        assert recovery.valid, recovery
        assert recovery.stats["recovery_s"] == pytest.approx(for_s, abs=0.6)
    else:
        assert names(run) == {"no-recovery"}


@pytest.mark.thorough
@pytest.mark.parametrize(("for_s", "status"), [(7.0, "valid"), (1000.0, "unknown")])
def test_final_reads_that_all_fail_long_after_healing_get_their_own_bound(for_s, status):
    run = simulate(sickly_plan("relapse", for_s, time_limit_s=7.0))
    assert run.status == status
    final_ns = run.evidence.phase_start_ns("final")
    keys = {op.key for op in run.evidence.history if op.start_ns < final_ns and op.f == "write"}
    final_reads = run.verdicts["stats"].stats["final"]["ok"]
    assert not run.valid or final_reads >= len(keys) * 2  # each key at both nodes


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("replica", "for_s", "expected"),
    [
        ("catching-up", 2.5 * BOUND_S, set()),
        ("level", 2.5 * BOUND_S, {"lost-element"}),
        ("level", BOUND_S - 0.5, set()),
        ("stuck", 2.5 * BOUND_S, {"lost-element", "stuck-replica"}),
    ],
)
def test_missing_data_gets_more_time_while_a_replica_catches_up(replica, for_s, expected):
    options = {"illness": "amnesia", "for_s": for_s, "replica": replica}
    plan = sickly_plan(workload="set", options=options)
    run = simulate(replace(plan, system=plan.system.replace("SicklyStore", "ReplicatedStore")))
    assert names(run) - {"stale-read"} == expected
