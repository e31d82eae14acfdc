"""How long the waits for leaders, logs and settling last on a slow cluster, and what they say."""

import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from made_hosts import Clock, finish, make_cluster

from splitbrain import System, UsageError
from splitbrain.core.errors import PluginError
from splitbrain.core.script import (
    AwaitLeader,
    AwaitLog,
    AwaitSettled,
    SourceLine,
    StepStatus,
    WatchLog,
)
from splitbrain.engine.controller.optional_probes import GaveUpError
from splitbrain.engine.controller.script.node_steps import NodeSteps

LINE = SourceLine("test_it.py", 1, "")


def make_steps(ask):
    """ask: stands for the system's `primaries` and `unsettled`. The pace is 3."""

    class Asked(System):
        def unsettled(self, topology):
            return ask(topology.nodes)

    clock = Clock(pace=3.0)
    cluster = make_cluster(2, clock)
    cluster.cluster_kind.is_simulated = True
    return NodeSteps(
        pacer=clock,
        experiment=SimpleNamespace(system=Asked(), cluster=cluster),
        leaders=Mock(choose_query=lambda _step: ask),
        probes=Mock(watch=getattr, has_given_up=False),
        stopped=["n2"],
    )


def time_out(steps, waiting):
    answer = finish(waiting)
    assert answer.status is StepStatus.TIMED_OUT
    assert steps.pacer.at_s - 100 == pytest.approx(6, abs=0.2)
    return answer.text


@pytest.mark.parametrize(
    ("ask", "seen"),
    [
        (Mock(return_value=("n1",)), "n1 claimed to lead"),
        (Mock(return_value=()), "no node claimed to lead"),
        (Mock(side_effect=OSError("down")), "`primaries` raised OSError: down"),
    ],
)
def test_a_wait_for_a_leader_says_what_it_has_seen_last(ask, seen):
    steps = make_steps(ask)
    text = time_out(steps, steps.await_leader(AwaitLeader(2, ("n1",), "store")))
    assert text == f"there was no leader of store other than n1 within 6 s; at the end, {seen}"


def test_a_system_that_cannot_be_asked_has_not_settled_and_stopped_nodes_are_not_asked():
    ask = Mock(side_effect=OSError("down"))
    steps = make_steps(ask)
    text = time_out(steps, steps.await_settled(AwaitSettled(2)))
    assert text == "the system did not settle within 6 s: OSError: down"
    ask.assert_called_with(("n1",))


@pytest.mark.parametrize("is_simulated", [True, False])
def test_a_real_system_is_asked_in_another_thread_so_that_healing_goes_on(is_simulated):
    threads = []
    steps = make_steps(lambda _nodes: threads.append(threading.current_thread()))
    steps.experiment.cluster.cluster_kind.is_simulated = is_simulated
    steps.pacer.advance = lambda _seconds: None  # however long the thread takes to begin
    assert finish(steps.await_settled(AwaitSettled(2))).status is StepStatus.DONE
    assert (threads[0] is threading.current_thread()) is is_simulated


def test_a_broken_plugin_ends_a_wait_at_once():
    steps = make_steps(Mock(side_effect=PluginError("it returns text", role="system")))
    for waiting in (steps.await_leader(AwaitLeader(2)), steps.await_settled(AwaitSettled(2))):
        with pytest.raises(PluginError):
            next(waiting)


@pytest.mark.parametrize("had_given_up", [True, False])
def test_only_the_test_in_which_a_probe_stops_working_is_suspected(had_given_up):
    steps = make_steps(Mock(side_effect=GaveUpError("no answer")))
    steps.probes.has_given_up = had_given_up
    answer = finish(steps.await_settled_between_tests(2))
    assert (answer.status is StepStatus.DONE) is had_given_up


@pytest.mark.parametrize(
    ("is_optional", "faults", "waited_s"), [(True, [], 6), (True, ["kill"], 0), (False, [], 0)]
)
def test_a_fixture_without_faults_gets_the_recovery_bound_to_settle(is_optional, faults, waited_s):
    steps = make_steps(lambda _nodes: "n1 lags")
    steps.pacer.recovery_bound_s = 6
    steps.probes.is_optional.return_value = is_optional
    steps.pacer.scheduler.describe_active_faults.return_value = faults
    finish(steps.examine_fixture())
    assert steps.pacer.at_s - 100 == pytest.approx(waited_s, abs=0.2)


def test_a_wait_for_a_log_names_the_node_and_the_text():
    steps = make_steps(None)
    watch = Mock(poll=bool, describe=lambda: "0 lines")
    steps.pacer.scheduler.make_watch.return_value = watch
    finish(steps.watch_log(WatchLog(1, "elected", "n1"), LINE))
    text = time_out(steps, steps.await_log(AwaitLog(1, 2)))
    assert text == "n1 did not log 'elected' within 6 s; 0 lines"
    with pytest.raises(UsageError, match="the text to look for is empty"):
        finish(steps.watch_log(WatchLog(2, " "), LINE))
