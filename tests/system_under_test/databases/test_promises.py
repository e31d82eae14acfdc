"""Which level of consistency the databases are checked for, by workload and setting."""

import pytest

from splitbrain import catalog
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT, CheckedLevel
from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.workloads.mutex import Mutexes

pytestmark = pytest.mark.usefixtures("empty_releases")

SERIALIZABLE = {"serializable": True}
ONE_OF_ALL = {"read": "ONE", "write": "ALL"}
PAXOS = {"lightweight_transactions": True}


def level(system, workload, nodes=3, **options):
    plan = Plan(system=system, workload=workload, node_count=nodes, options=options)
    checked = CheckedLevel.from_facts(prepare(plan).experiment.facts)
    return None if checked is None else checked.level


@pytest.mark.thorough(after=12)
@pytest.mark.parametrize(
    ("system", "workload", "nodes", "options", "expected"),
    [
        ("nats", "set", 3, {}, "eventual"),
        ("nats", "register", 3, {}, "linearizable-writes"),
        ("nats", "set", 1, {}, "linearizable"),
        ("nats", "register", 3, {"replicas": 1}, "linearizable"),
        ("zookeeper", "register", 3, {}, "ordered-sequential"),
        ("zookeeper", "register", 1, {}, "linearizable"),
        ("zookeeper", "set", 3, {"sync": False}, "eventual"),
        ("zookeeper", "list-append", 3, {}, "strict-serializable"),
        ("kafka", "queue", 3, {}, "total-queue"),
        ("cassandra", "register", 3, {}, "linearizable"),
        ("cassandra", "register", 3, {"read": "ONE", "write": "ALL"}, "regular"),
        ("cassandra", "counter", 3, ONE_OF_ALL, "eventual"),
        ("cassandra", "register", 3, {**ONE_OF_ALL, **PAXOS}, "linearizable"),
        ("cassandra", "register", 3, {"read": "ALL", "write": "ONE"}, "linearizable"),
        ("cassandra", "register", 3, {"read": "ONE"}, "eventual"),
        ("cassandra", "register", 3, {"read": "ONE", **PAXOS}, "linearizable"),
        ("cassandra", "register", 1, {"read": "ONE"}, "linearizable"),
        ("cassandra", "set", 3, {}, "eventual"),
        ("etcd", "register", 3, {}, "linearizable"),
        ("etcd", "register", 3, SERIALIZABLE, "linearizable-writes"),
        ("etcd", "counter", 3, SERIALIZABLE, "eventual"),
        ("etcd", "list-append", 3, SERIALIZABLE, "serializable"),
        ("etcd", "bank", 3, SERIALIZABLE, "snapshot-isolation"),
        ("mongodb", "register", 3, {"w": 1}, "linearizable"),
        ("mongodb", "register", 3, {"read": "majority"}, "linearizable-writes"),
        ("mongodb", "register", 3, {"read": "majority", "w": 1}, "eventual"),
        ("mongodb", "set", 3, {"read": "majority"}, "eventual"),
        ("mongodb", "register", 1, {"read": "local"}, "linearizable"),
        ("mongodb", "list-append", 3, {}, "strong-snapshot-isolation"),
    ],
)
def test_the_checked_level_is_what_the_database_guarantees(
    system, workload, nodes, options, expected
):
    assert level(system, workload, nodes, **options) == expected


@pytest.mark.parametrize(
    ("system", "workload", "options"),
    [
        ("nats", "sessions", {}),
        ("nats", "causal-chains", {}),
        ("etcd", "monotonic", SERIALIZABLE),
        ("mongodb", "deletions", {"read": "majority"}),
        ("mongodb", "deletions", {"read": "local"}),
        ("mongodb", "set", {"read": "local"}),
        ("mongodb", "log", {"read": "local"}),
        ("cassandra", "monotonic", {"write": "ONE"}),
        *(("cassandra", name, ONE_OF_ALL) for name in ("sessions", "causal-chains", "monotonic")),
    ],
)
def test_workloads_without_a_guarantee_run_with_a_warning(system, workload, options):
    ready = prepare(Plan(system=system, workload=workload, node_count=3, options=options))
    assert f"does not promise what the workload {workload!r} checks" in ready.warnings[0]
    assert ready.checkers[0].name in ready.experiment.facts[UNPROMISED_CHECKERS_FACT]


@pytest.mark.parametrize(("release", "is_promised"), [("4.1.1", False), ("4.2.0", True)])
def test_queues_of_kafka_need_share_groups(release, is_promised, tmp_path):
    (tmp_path / "libs").mkdir()
    (tmp_path / "libs" / f"kafka-clients-{release}.jar").touch()
    plan = Plan(system="kafka", workload="queue", node_count=3, home=str(tmp_path))
    warnings = prepare(plan).warnings
    assert ["need --release 4.2 or later" in line for line in warnings] == [True] * (
        not is_promised
    )


def test_cassandra_keeps_acknowledged_writes():
    assert catalog.system("cassandra", {}, seed=0).commitlog_sync == "batch"


@pytest.mark.parametrize(
    ("system", "workload", "nodes", "options", "most"),
    [
        ("galera", "register", 5, {}, 2),
        ("mysql", "register", 3, {}, 1),
        ("nats", "set", 7, {}, 2),
        ("nats", "set", 5, {"replicas": 2}, 0),
        ("rabbitmq", "queue", 3, {}, 1),
        ("rabbitmq", "queue", 3, {"queue": "mirrored"}, 0),
        ("redis", "register", 3, {"min_replicas": 1}, 1),
        ("redis", "register", 3, {"min_replicas": 2}, 0),
        ("redis", "register", 5, {}, 2),
        ("redis", "register", 5, {"min_replicas": 3}, 1),
        ("redis", "register", 2, {}, 0),
        ("kafka", "log", 5, {}, 1),
        ("kafka", "log", 3, {"min_insync_replicas": 3}, 0),
        ("kafka", "queue", 3, {}, 1),
        ("hazelcast", "register", 9, {"cp": True}, 3),
        ("hazelcast", "register", 5, {}, 1),
        ("hazelcast", "register", 5, {"cp": True}, 2),
    ],
)
def test_how_many_nodes_may_fail_in_a_cluster_without_earlier_faults(
    system, workload, nodes, options, most
):
    plan = Plan(system=system, workload=workload, node_count=nodes, options=options)
    quorum = Quorum.of(prepare(plan).experiment.facts)
    assert [(limit.most, limit.is_declared) for limit in quorum.limits] == [(most, True)]
    assert not quorum.holds_after_faults


class OwnLocks(Mutexes):
    name = "own-locks"


@pytest.mark.parametrize("system", ["rabbitmq", "hazelcast"])
@pytest.mark.parametrize("workload", ["mutex", f"{__file__}:OwnLocks"], ids=["built-in", "own"])
def test_locks_need_not_fail_over_whatever_their_workload_is_called(system, workload):
    plan = Plan(system=system, workload=workload, node_count=3)
    assert not Quorum.of(prepare(plan).experiment.facts).has_promise


@pytest.mark.parametrize(("tick_ms", "has_promise"), [(2000, True), (3000, False)])
def test_the_bound_of_zookeeper_leaves_time_for_elections(tick_ms, has_promise):
    plan = Plan(system="zookeeper", workload="register", options={"tick_ms": tick_ms})
    experiment = prepare(plan).experiment
    assert experiment.system.recovery_bound_s == 45
    assert Quorum.of(experiment.facts).has_promise == has_promise
