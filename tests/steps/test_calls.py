"""Which steps the calls of a test send, for those that the simulator cannot take."""

import asyncio
import itertools
import signal
from dataclasses import replace
from unittest.mock import Mock

import msgspec
import pytest
from made_hosts import SPEC

from splitbrain import StepError, UsageError
from splitbrain.core.facets import SignalOutcome
from splitbrain.core.operating import AwaitArmed, ListDaemons, Output, Parcel, StartNodes
from splitbrain.core.scenario import AwaitFault, Heal, Inject
from splitbrain.core.script import Answer, ClusterDescription, UseAddress
from splitbrain.core.spec_changes import encode_spec
from splitbrain.pytest_plugin.steps.cluster import LiveCluster

NODES = ("n1", "n2", "n3")
ROLES = {"store": ("n1", "n2"), "gate": ("n3",)}


class Connection(Mock):
    """Notes the steps. `values` has the value of the answers to each class of them."""

    def take(self, step, unrepeatable=None):
        self.steps.append(step)
        self.unrepeatable += [unrepeatable] if unrepeatable else []
        value = self.values.get(type(step), self.values[None])
        if isinstance(value, Exception):
            raise value
        return Answer(nodes=("n1",), value=value)


@pytest.fixture
def run(tmp_path):
    values = {None: {"n1": "a proof"}, ListDaemons: [encode_spec(SPEC)]}
    return Connection(
        steps=[], unrepeatable=[], values=values, ids=itertools.count(1), folder=tmp_path,
        ended_with=None, pending_remarks={}, missing_waits={},
    )  # fmt: skip


@pytest.fixture
def cluster(run):
    description = ClusterDescription(
        nodes=NODES, client_nodes=NODES, roles=ROLES, recovery_bound_s=50, pace=1, network=1
    )
    return LiveCluster(run, description, str)


def list_classes(run):
    return [type(step) for step in run.steps]


@pytest.mark.parametrize("method", ["file_crash", "file_power", "thread_pause", "failpoint"])
def test_a_fault_with_a_trigger_is_awaited_unless_the_test_only_arms_it(cluster, run, method):
    assert getattr(cluster, method)("n1").proof == {"n1": "a proof"}
    armed = getattr(cluster, method)("n1", wait=False)
    assert list_classes(run) == [Inject, AwaitFault, Inject, AwaitArmed]
    assert (armed.nodes, armed.proof) == (("n1",), None)
    assert armed.wait().proof == armed.proof == {"n1": "a proof"}


@pytest.mark.parametrize(("network", "steps"), [(None, [UseAddress("n1")]), (1, [])])
def test_a_run_without_a_network_is_asked_for_each_address_so_that_it_can_refuse(
    run, network, steps
):
    run.addresses.prepare_use.return_value = None
    description = ClusterDescription(
        nodes=NODES, client_nodes=NODES, roles={}, recovery_bound_s=50, pace=1, network=network
    )
    LiveCluster(run, description, str).address("n1")
    assert run.steps == steps


def test_wait_is_a_parameter_like_any_other_for_a_users_nemesis(cluster, run):
    cluster.inject("file-crash", "n1", wait=False)
    cluster.inject("faults.py:Flood", "n1", wait=False)
    assert list_classes(run) == [Inject, AwaitArmed, Inject, AwaitFault]
    assert [(it.id, it.params) for it in run.steps[::2]] == [
        ("file-crash-1", {}),
        ("Flood-1", {"wait": False}),
    ]


@pytest.mark.parametrize("waits_itself", [True, False])
def test_the_block_of_an_armed_fault_waits_once_for_it_and_then_heals(cluster, run, waits_itself):
    with cluster.file_crash("n1", wait=False) as armed:
        if waits_itself:
            armed.wait()
    assert list_classes(run) == [Inject, AwaitArmed, AwaitFault, Heal]
    assert run.steps[-1].within_s == 50


def test_a_fault_that_has_not_fired_is_neither_awaited_again_nor_healed(cluster, run):
    run.values[AwaitFault] = StepError("it did not take hold")
    with cluster.file_crash("n1", wait=False) as armed, pytest.raises(StepError):
        armed.wait()
    assert list_classes(run) == [Inject, AwaitArmed, AwaitFault]


@pytest.mark.parametrize(("error", "last"), [(KeyError, Heal), (KeyboardInterrupt, AwaitArmed)])
def test_an_error_in_the_block_of_a_fault_is_not_hidden_by_its_healing(cluster, run, error, last):
    run.values[Heal] = StepError("it was not healed")
    with pytest.raises(error), cluster.file_crash("n1", wait=False):
        raise error
    assert list_classes(run)[-1] is last
    assert AwaitFault not in list_classes(run)


@pytest.mark.parametrize("outcome", SignalOutcome)
def test_a_signal_that_leaves_its_daemon_running_needs_no_healing(cluster, run, outcome):
    run.values[AwaitFault] = {"n1": {"outcome": outcome.value}}
    cluster.signal("n1", "SIGUSR1")
    is_running = outcome in (SignalOutcome.WENT_ON, SignalOutcome.CHILD_ENDED)
    assert (Heal in list_classes(run)) is is_running


def test_a_signal_has_many_names_and_one_to_a_process_id_cannot_be_replayed(cluster, run):
    run.values[AwaitFault] = {"n1": {"outcome": SignalOutcome.STOPPED}}
    for name, process in (("hup", "worker"), ("SIGHUP", None), (1, None), (signal.SIGHUP, 7)):
        cluster.signal("n1", name, process=process)
    assert {step.params["signal"] for step in run.steps[::2]} == {"SIGHUP"}
    assert run.unrepeatable == ["it names a process by its id"]
    with pytest.raises(UsageError, match="999 is no signal"):
        cluster.signal("n1", 999)


@pytest.mark.parametrize(
    ("method", "nodes", "target", "params"),
    [
        ("upgrade", (), "all", {"spared": True}),
        ("upgrade", ("n2",), ["n2"], {}),
        ("rollback", (), "all", {"spared": True, "rollback": True}),
        ("rollback", ("store",), "store", {"rollback": True}),
        ("rolling_restart", (), "all", {}),
    ],
)
def test_a_rolling_fault_has_all_nodes_by_default_and_is_over_when_it_returns(
    cluster, run, method, nodes, target, params
):
    getattr(cluster, method)(*nodes)
    assert list_classes(run) == [Inject, AwaitFault, Heal]
    assert (run.steps[0].target, run.steps[0].params) == (target, params)


def test_the_home_of_an_upgrade_is_relative_to_the_test(cluster, run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    cluster.upgrade("n1", home="new")
    assert run.steps[0].params == {"home": str(tmp_path.resolve() / "new")}


@pytest.mark.parametrize(
    ("names", "nodes"),
    [(["all"], NODES), (["store"], ("n1", "n2")), (["n2"], ("n2",)), (["n3", "n1"], ("n3", "n1"))],
)
def test_start_takes_nodes_a_role_or_all_and_waits(cluster, run, names, nodes):
    cluster.start(*names)
    assert run.steps == [StartNodes(dict.fromkeys(nodes, ()), waits=True)]
    run.warn.assert_not_called()


@pytest.mark.parametrize("names", [["store", "n3"], ["n3", "store"], ["n4"]])
def test_a_role_cannot_be_mixed_with_nodes(cluster, names):
    for call in (cluster.start, cluster.kill):
        with pytest.raises(UsageError, match="there is no node"):
            call(*names)


def test_of_the_starts_that_do_nothing_only_one_with_configure_meets_a_guard(cluster, run):
    cluster.start("n1", configure=lambda _node, spec: replace(spec, env={"MODE": "fast"}))
    assert run.steps[-1].nodes["n1"][0].env == {"MODE": "fast"}
    run.values[StartNodes] = False
    cluster.start("n1", configure=lambda _node, spec: spec)
    cluster.start("n1")
    (guard,) = (call.args[0] for call in run.warn.call_args_list)
    assert guard.startswith("`configure` changed nothing")
    with pytest.raises(UsageError, match="configure= takes a function"):
        cluster.start("n1", configure={"MODE": "fast"})


@pytest.mark.parametrize("status", [0, 1, -9])
def test_the_result_of_a_command_is_true_only_if_it_has_succeeded(cluster, run, status):
    parcel = Parcel.pack(b"done", run.folder)
    output = Output(exit_status=status, stdout=parcel, stderr=parcel, duration_s=0)
    run.values[None] = msgspec.to_builtins(output)
    text, binary = cluster.run("n1", "true"), cluster.host("n1").run(["true"])
    assert (text.stdout, text.exit_status, binary.stdout) == ("done", status, b"done")
    assert bool(text) is bool(binary) is (status == 0)


def test_a_command_is_checked_and_has_an_hour_only_in_the_background(cluster, run):
    parcel = Parcel.pack(b"", run.folder)
    run.values[None] = msgspec.to_builtins(
        Output(exit_status=0, stdout=parcel, stderr=parcel, duration_s=0)
    )
    for arguments in ({}, {"wait": False}, {"timeout_s": 5, "check": False}):
        cluster.run("n1", "true", **arguments)
    assert [(it.timeout_s, it.check) for it in run.steps] == [(30, True), (3600, True), (5, False)]


def test_a_role_has_an_address_only_if_it_has_one_node(cluster, run):
    cluster.address("gate")
    run.addresses.open.assert_called_once_with("n3")
    with pytest.raises(UsageError, match="the role 'store' has 2 nodes"):
        cluster.address("store")


def test_a_forwarded_port_keeps_its_number_unless_another_is_given(cluster):
    assert [cluster.forward("n1", 1), cluster.forward("n1", 80, to=65535)] == [1, 65535]
    for port, local_port in ((0, 80), (80, 65536), (-1, 80), ("80", None)):
        with pytest.raises(UsageError, match="a port is a number from 1 to 65535"):
            cluster.forward("n1", port, to=local_port)


def test_without_a_sweep_an_attempt_catches_nothing(cluster):
    with cluster.attempt() as passed, pytest.raises(UsageError, match="has not ended"):
        bool(passed)
    with pytest.raises(ConnectionError), cluster.attempt(ignoring=ConnectionError) as failed:
        raise ConnectionError
    assert (passed.ok, bool(failed)) == (True, False)


def test_under_a_sweep_an_attempt_may_give_up(cluster):
    witness = cluster._witness = Mock(**{"end_attempt.return_value": True})
    with cluster.attempt(ignoring=KeyError) as attempt:
        witness.begin_attempt.assert_called_once()
        raise ConnectionError
    witness.end_attempt.assert_called_once_with(attempt.error, (KeyError,))
    assert not attempt.ok


def test_an_async_step_is_taken_only_when_it_is_awaited_and_says_so(cluster, run):
    step = cluster.aio.sleep(1)
    with pytest.raises(UsageError, match="neither true nor false"):
        bool(step)
    with pytest.raises(AttributeError, match="write `await` before it"):
        step.heal()
    with pytest.raises(UsageError, match="write `async with`"), step:
        pass
    assert (run.steps, len(run.pending_remarks)) == ([], 1)
    asyncio.run(step)
    assert (len(run.steps), run.pending_remarks) == (1, {})


def test_the_async_form_of_a_fault_is_true_and_equal_only_to_itself(cluster):
    async def inject():
        return await cluster.aio.kill("n1"), await cluster.aio.kill("n2")

    first, second = asyncio.run(inject())
    assert first
    assert [first == other for other in (first, second, None)] == [True, False, False]
    assert len({first, second, first}) == 2


def test_async_with_is_refused_for_what_has_no_end(cluster):
    async def enter(value):
        async with value:
            pass

    for value in (cluster.aio.sleep(1), cluster.aio.client()):
        with pytest.raises(UsageError, match="`async with` does not apply"):
            asyncio.run(enter(value))


@pytest.mark.parametrize(
    ("name", "params", "warns"),
    [
        ("partition", {}, True),
        ("partition", {"peers": ["n1"]}, True),
        ("partition", {"shape": "halves"}, False),
        ("partition", {"grudge": {"n1": ["n2"]}}, False),
        ("packets", {"shape": "one"}, True),
        ("reset", {"shape": "one"}, True),
    ],
)
def test_only_a_partition_with_a_shape_needs_no_nodes(cluster, run, name, params, warns):
    cluster.inject(name, **params)
    assert run.warn.called is warns
