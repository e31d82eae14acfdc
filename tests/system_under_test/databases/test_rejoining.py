"""The databases confirm that a node has rejoined, but not before it could help in a failover."""

from dataclasses import replace

import pytest
from one_node import require_packages

from splitbrain import catalog
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Inject, Scenario, Sleep
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import load_run
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.plan import PlanOptions, make_plan

pytestmark = pytest.mark.embedded


@pytest.mark.slow("CI has a valid run of each database, and failovers of Redis and Raft")
@pytest.mark.parametrize(
    ("system", "workload", "options", "kind", "rejoins"),
    [
        ("redis", "register", {}, "kill", True),
        ("redis", "register", {}, "pause", False),  # its Sentinel is in TILT for 30 s
        ("nats", "queue", {}, "kill", True),
        ("galera", "register", {}, "kill", True),
        ("mysql", "register", {}, "kill", True),
        ("rabbitmq", "queue", {}, "kill", True),
        ("kafka", "queue", {}, "kill", True),
        ("hazelcast", "register", {"cp": True}, "pause", True),
        ("hazelcast", "register", {"cp": True}, "kill", False),  # it is no CP member any more
    ],
)
def test_a_failover_that_needs_a_returned_node(tmp_path, system, workload, options, kind, rejoins):
    require_packages(catalog.system(system, options, seed=0))
    first = (Inject("first", kind, ["n2"]), AwaitFault("first", 30), Sleep(3))
    second = (Inject("second", kind, ["n1"]), AwaitFault("second", 30), Sleep(1), AwaitQuorum())
    scenarios = (Scenario("first", first), Scenario("second", second, when="last"))
    plan_options = PlanOptions(
        cluster="embedded",
        seed=1,
        system=system,
        workload=workload,
        options=options,
        node_count=3,
        nemeses=(kind,),
        time_limit_s=5,
        rate_hz=20,
    )
    plan = replace(make_plan(plan_options), scenarios=scenarios, overtime=True)
    result = execute(plan, store=tmp_path, monitor=NullMonitor())

    faults = fault_lives(load_run(result.path).evidence.faults)
    assert [fault.follows_rejoin for fault in faults] == [False, rejoins]
    recovery = result.verdicts["recovery"]
    assert ("second" in recovery.stats.get("failovers_s", {})) == rejoins
    assert "no-failover" not in [anomaly.name for anomaly in recovery.anomalies]
