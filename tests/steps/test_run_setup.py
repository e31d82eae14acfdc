"""What a run makes of its test before the first step: changed daemons, leaders, the channel."""

import socket
from dataclasses import dataclass
from unittest.mock import Mock

import pytest
from made_hosts import SPEC, Clock, make_cluster

from splitbrain import Role, System, UsageError
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.host import Topology
from splitbrain.core.operating import SpecChange
from splitbrain.core.run import Plan
from splitbrain.core.script import AwaitLeader, Script
from splitbrain.engine.controller.script.channel import Channel
from splitbrain.engine.controller.script.leaders import Leaders
from splitbrain.engine.controller.script.live_test import LiveTest
from splitbrain.engine.controller.script.node_setup import NodeSetup
from splitbrain.engine.controller.script.scripted_run import apply_test_setup, lend_sockets

CHANGES = {"n1": (SpecChange("db", ("db",), ("db", "--fast")),)}


@dataclass
class Experiment:
    plan: Plan
    script: Mock


def make_run(answer=CHANGES, **fields):
    plan = Plan(system="raft", workload="register", script=Script(test="it", **fields))
    setting = Mock(**{"source.configure.side_effect": [answer]})
    run = Mock(cluster=make_cluster(2, Clock()), node_setup=NodeSetup(), plan=plan)
    run.experiment, run.cluster.daemons.withhold = Experiment(plan, setting), Mock()
    return run


@pytest.mark.parametrize(
    ("has_test", "is_live", "is_simulated", "lends"),
    [
        (True, True, False, True),
        (True, True, True, False),
        (True, False, False, False),
        (False, False, False, False),
    ],
)
def test_sockets_are_lent_only_to_a_live_test_on_hosts(
    monkeypatch, has_test, is_live, is_simulated, lends
):
    lender = Mock()
    monkeypatch.setattr("splitbrain.engine.controller.script.scripted_run.SocketLender", lender)
    run = make_run()
    run.cluster.cluster_kind.is_simulated = is_simulated
    run.experiment.script.source.folder = "/folder" if is_live else None
    if not has_test:
        run.experiment.script = None
    assert (lend_sockets(run) is lender.return_value.serving.return_value) is lends


@pytest.mark.parametrize("stored", [CHANGES, None])
def test_changes_are_asked_of_a_live_test_and_stored_for_its_replay(stored):
    run = make_run(changes=stored)
    specs = apply_test_setup(run, run.cluster.daemons.specs)
    assert [specs[node][0].argv for node in ("n1", "n2")] == [("db", "--fast"), ("db",)]
    assert run.cluster.daemons.adjust_specs("n1", [SPEC]) == specs["n1"]
    assert (run.experiment.plan.script.changes, run.node_setup.edits) == (CHANGES, 1)
    assert run.experiment.script.source.configure.called is (stored is None)


@pytest.mark.parametrize("stopped", [(), ("n2",)])
def test_stopped_nodes_make_the_hosts_unlike_those_of_a_plain_run(stopped):
    run = make_run(stopped=stopped)
    apply_test_setup(run, run.cluster.daemons.specs)
    assert (run.node_setup.stopped, run.node_setup.edits) == ({*stopped}, len(stopped))


def test_a_test_that_ends_before_its_changes_interrupts_the_run():
    run = make_run(EOFError, changes=None)
    with pytest.raises(InterruptedRunError):
        apply_test_setup(run, run.cluster.daemons.specs)


def test_the_leader_of_a_role_is_among_its_nodes_if_one_system_has_all_roles():
    class Sharded(System):
        def primaries(self, topology):
            return ("n1", "n2")

    roles = {"a": Role(nodes=("n1",)), "b": Role(nodes=("n2",))}
    topology = Topology(addresses={"n1": "127.0.0.1", "n2": "127.0.0.2"}, roles=roles)
    assert Leaders(Sharded(), topology, lambda it: it).choose_query(AwaitLeader(1, role="b"))() == (
        "n2",
    )
    for role in ("a", None):
        with pytest.raises(UsageError, match="cannot tell who leads"):
            Leaders(System(), topology, lambda it: it).choose_query(AwaitLeader(1, role=role))


def test_a_channel_keeps_messages_apart_and_is_abandoned_only_after_the_last():
    test, run = map(Channel, socket.socketpair())
    assert (run.receive(0), run.is_abandoned()) == (None, False)
    test.send("one")
    test.send("two")
    test.close()
    assert not run.is_abandoned()
    assert [run.receive(0), run.receive(0), run.is_abandoned()] == [b'"one"', b'"two"', True]
    for use in (run.receive, run.send):
        with pytest.raises(EOFError):
            use(0)
    run.close()


def test_a_test_without_its_socket_is_gone(tmp_path):
    test = LiveTest(tmp_path)
    assert test.is_gone()
    with pytest.raises(EOFError):
        test.next_call(1)
    assert not test.is_awaiting_call
