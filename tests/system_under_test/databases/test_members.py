"""Members of databases leave, return, and lose their disks."""

from unittest.mock import MagicMock

import pytest
from one_node import require_packages

from splitbrain import catalog
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.host import Topology
from splitbrain.core.run import Plan
from splitbrain.engine.controller.faults.testbed import make_testbed
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.system_under_test.databases.mongodb import members as mongodb
from splitbrain.system_under_test.databases.nats import members as nats

THREE = Topology(addresses={f"n{number}": f"127.0.0.{number}" for number in (1, 2, 3)})
NEW, OLD = (2, 15), (2, 14)


def stream(leader, *followers, replicas=None, **cluster):
    return {
        "config": {"name": "splitbrain", "num_replicas": replicas or 1 + len(followers)},
        "cluster": {"leader": leader, "replicas": [{"name": n} for n in followers], **cluster},
    }


@pytest.mark.parametrize(
    ("information", "version", "request_"),
    [
        (stream("n1", "n2", "n3"), NEW, ("UPDATE", {"name": "splitbrain", "num_replicas": 2})),
        (stream("n1", "n3"), NEW, ("PEER.EVACUATE", {"peer": "n3"})),
        (stream("n3", "n1"), OLD, ("PEER.REMOVE", {"peer": "n3"})),
        (stream("n2", "n1"), NEW, None),
    ],
)
def test_a_stream_is_scaled_and_then_moved(information, version, request_):
    assert nats.next_request(information, {"n1", "n2"}, version) == request_


@pytest.mark.parametrize(
    "information",
    [
        stream(None, "n2", "n3"),
        stream("n1", "n2", "n3", replicas=2),
        stream("n1", "n2", desired={"replicas": []}),
    ],
)
def test_a_stream_is_not_changed_during_another_change(information):
    assert not nats.members_of(information)
    with pytest.raises(nats.RefusedError):
        nats.next_request(information, {"n1"}, NEW)


@pytest.mark.parametrize(("replicas", "can"), [(0, True), (5, True), (3, False)])
def test_members_of_a_stream_change_only_if_each_node_has_a_replica(replicas, can):
    system = catalog.system("nats", {"replicas": replicas}, seed=1)
    testbed = make_testbed(system, catalog.cluster("embedded", node_count=5))
    assert (testbed.members is not None) == can


@pytest.mark.parametrize(("release", "can"), [("3.4.10", False), ("3.5.5", True), ("3.10.0", True)])
def test_members_of_an_ensemble_change_only_in_releases_with_reconfig(release, can, tmp_path):
    (tmp_path / "lib").mkdir()
    (tmp_path / f"lib/zookeeper-{release}.jar").touch()
    system = catalog.system("zookeeper", {}, seed=1)
    system.home = str(tmp_path)
    testbed = make_testbed(system, catalog.cluster("embedded", node_count=3))
    assert (testbed.members is not None) == can


def replica_set(*nodes, committed=True):
    connection = MagicMock()
    connection.admin.command.return_value = {
        "config": {"version": 4, "members": [mongodb.member(THREE, node) for node in nodes]},
        "commitmentStatus": committed,
    }
    return {"n1": connection}


@pytest.mark.parametrize(
    ("before", "wish", "after"),
    [(("n1", "n2", "n3"), "remove", [0, 2]), (("n1", "n3"), "add", [0, 2, 1])],
)
def test_a_replica_set_gets_a_new_configuration(before, wish, after):
    connections = replica_set(*before)
    assert mongodb.change(THREE, connections, "n1", wish, "n2") is None
    name, configuration = connections["n1"].admin.command.call_args.args
    assert (name, configuration["version"]) == ("replSetReconfig", 5)
    assert [member["_id"] for member in configuration["members"]] == after


def test_a_primary_steps_down_before_it_is_removed():
    connections = replica_set("n1", "n2", "n3")
    mongodb.change(THREE, connections, "n1", "remove", "n1")
    assert connections["n1"].admin.command.call_args.args[0] == "replSetStepDown"


def test_members_count_once_their_configuration_is_committed():
    assert mongodb.members(THREE, replica_set("n3", "n1"), "n1") == ("n1", "n3")
    assert mongodb.members(THREE, replica_set("n3", "n1", committed=False), "n1") == ()


@pytest.mark.embedded
@pytest.mark.slow("CI changes the members of other systems, and checks these commands on stand-ins")
@pytest.mark.parametrize("system", ["zookeeper", "nats", "mongodb"])
def test_a_member_leaves_and_returns(system, tmp_path):
    require_packages(catalog.system(system, {}, seed=1))
    leave = Fault(id="leave", kind="membership", start=At(1.0), duration_s=2.0, target=["n3"])
    plan = Plan(
        system=system,
        workload="set",
        node_count=3,
        schedule=Schedule((leave,)),
        time_limit_s=25.0,
        rate_hz=20.0,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    (life,) = fault_lives(result.evidence.faults)
    (proof,) = (event.proof for _, event in result.evidence.faults if event.proof)
    assert proof["after"] == ["n1", "n2"]
    assert life.is_healed
    assert result.valid


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_member_catches_up_with_an_empty_disk(tmp_path):
    require_packages(catalog.system("zookeeper", {}, seed=1))
    wipe = Fault(id="wipe", kind="wipe", start=At(1.0), duration_s=5.0, target="one-follower")
    plan = Plan(
        system="zookeeper",
        workload="set",
        node_count=3,
        schedule=Schedule((wipe,)),
        time_limit_s=20.0,
        rate_hz=20.0,
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    (life,) = fault_lives(result.evidence.faults)
    (proof,) = (event.proof for _, event in result.evidence.faults if event.proof)
    assert proof[life.nodes[0]]["deleted_files"] > 0
    assert proof["unsettled"] is None
    assert result.verdicts["set"].valid
    assert result.verdicts["convergence"].valid
