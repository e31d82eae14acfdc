"""A tolerated fault stays until every shard has failed over, in simulated runs."""

from dataclasses import replace

import pytest
from analysis.recovery import sharded_store, shops
from analysis.recovery.defective_store import BOUND_S

from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Inject, Scenario, Sleep
from splitbrain.engine.verdicts.undecided import undecided_outage
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.schedules import fault, schedule

pytestmark = pytest.mark.thorough

SHOP = f"{shops.__file__}:DeclaredShop"
PARAMETERS = {"register": {"ops_per_key": 30}, "list-append": {}, SHOP: {"new_keys": False}}
STEPS = (Sleep(1), Inject("down", "kill", ["n3"]), AwaitFault("down", 3), AwaitQuorum())
AS_IN_HUNTS = {"scenarios": (Scenario("needed", STEPS),), "overtime": True, "time_limit_s": 3}
LONG_KILL = {"schedule": schedule(fault("down", "kill", 2, 6, ["n3"])), "time_limit_s": 8.5}


def run_store(behaviour, symptom, workload, faults):
    plan = Plan(
        system=f"{sharded_store.__file__}:ShardedStore",
        options={"behaviour": behaviour, "symptom": symptom},
        workload=workload,
        parameters=PARAMETERS[workload],
        cluster="sim",
        nemeses=("kill",),
        node_count=3,
        concurrency=6,
        rate_hz=150,
        operation_timeout_s=0.25,
        seed=1,
    )
    return simulate(replace(plan, **faults))


@pytest.mark.parametrize(
    ("behaviour", "symptom", "workload", "faults"),
    [
        ("dead_shard", "refusal", "register", AS_IN_HUNTS),
        ("dead_shard", "timeout", "register", AS_IN_HUNTS),
        ("dead_shard", "error", "register", LONG_KILL),
        pytest.param("read_only_shard", "error", SHOP, AS_IN_HUNTS, id="shop"),
    ],
)
def test_a_shard_without_failover_is_invalid(behaviour, symptom, workload, faults):
    verdict = run_store(behaviour, symptom, workload, faults).verdicts["recovery"]
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "no-failover"
    assert {sharded_store.find_shard(operation.key) for operation in anomaly.operations} == {2}
    assert "slowest_failover_s" not in verdict.stats


def test_a_hunt_repeats_a_run_whose_load_left_each_failing_key():
    run = run_store("read_only_shard", "timeout", "register", LONG_KILL)
    assert run.status == "unknown"
    assert "a shard may not have failed over" in undecided_outage(run).reason


@pytest.mark.parametrize("workload", ["register", "list-append"])
def test_the_slowest_shard_is_awaited_and_timed(workload):
    run = run_store("slow_shard", "refusal", workload, AS_IN_HUNTS)
    verdict = run.verdicts["recovery"]
    assert (run.valid, verdict.warnings) == (True, ())

    expected_s = sharded_store.SLOW_FAILOVER_S
    assert verdict.stats["slowest_failover_s"] == pytest.approx(expected_s, abs=0.4)
    assert all(expected_s <= kill.duration_s < expected_s + BOUND_S for kill in run.schedule)


@pytest.mark.parametrize(
    ("behaviour", "symptom", "workload"),
    [
        ("lazy_keys", "timeout", "register"),
        ("only_owners", "refusal", "register"),
        ("hot_keys", "refusal", "list-append"),
        ("load_balancer", "error", "register"),
    ],
)
def test_the_failures_of_a_healthy_store_are_no_outage(behaviour, symptom, workload):
    verdict = run_store(behaviour, symptom, workload, LONG_KILL).verdicts["recovery"]
    assert (verdict.valid, verdict.warnings) == (True, ())
    slowest_s = verdict.stats["slowest_failover_s"]
    if behaviour == "lazy_keys":  # an old key fails over only once the load returns to it
        assert 0.5 <= slowest_s < 2 * BOUND_S
    else:
        assert slowest_s < BOUND_S
