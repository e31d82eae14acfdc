"""Behind a load balancer, keys are read until each server has answered."""

import pytest
from analysis.recovery.late_stores import make_plan
from msgspec.structs import replace

from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.runs.simulate import simulate

KILL = Fault(id="kill", kind="kill", start=At(1.5), duration_s=0.5, target=["n1"])
RARELY_N3 = "12" * 6 + "3"


def run_store(store="BalancedStore", faults=(KILL,), **options):
    run = simulate(make_plan(store, "register", options, schedule=Schedule(faults)))
    assert run.failure is None
    return run


@pytest.mark.thorough
@pytest.mark.parametrize("routes", [RARELY_N3, "123", "111111222222333333"])
def test_a_server_that_stays_behind_is_found(routes):
    run = run_store(routes=routes, stale_s=1000.0)
    assert [anomaly.name for anomaly in run.verdicts["eventual"].anomalies] == ["diverged-replicas"]


@pytest.mark.thorough
def test_a_server_that_catches_up_is_asked_again():
    assert run_store(routes=RARELY_N3, stale_s=2.0).valid


@pytest.mark.thorough
def test_a_server_that_cannot_be_reached_makes_the_run_unknown():
    run = run_store(routes="12")
    assert run.status == "unknown"
    assert "could not reach n3 through" in run.verdicts["recovery"].reasons[0]


@pytest.mark.thorough
def test_servers_are_known_even_if_the_whole_load_ran_under_a_fault():
    cut = Fault(id="cut", kind="partition", start=At(0), target="one")
    plan = make_plan(
        "BalancedStore",
        "register",
        {"before": "23232", "routes": "2"},
        schedule=Schedule((cut, KILL)),
        rate_hz=400.0,
    )
    assert simulate(plan).evidence.facts["unread_servers"] == ["n3"]


@pytest.mark.thorough
@pytest.mark.parametrize("duration_s", [None, 0.5])
@pytest.mark.parametrize(("before", "routes"), [("1", "2"), ("23", "13")])
def test_a_failover_may_change_who_answers(before, routes, duration_s):
    run = run_store(faults=(replace(KILL, duration_s=duration_s),), before=before, routes=routes)
    assert run.verdicts["recovery"].valid
    assert run.verdicts["eventual"].valid


@pytest.mark.thorough
def test_a_server_need_not_answer_for_another_shard():
    assert run_store("ShardedStore").valid
