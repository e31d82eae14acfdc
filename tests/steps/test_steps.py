"""The calls of a `splitbrain.start` block do what they say, in the simulator."""

import time
import typing

import pytest

from splitbrain import (
    LiveCluster,
    Nemesis,
    Outcome,
    Skew,
    StepError,
    UsageError,
    WaitTimeoutError,
    catalog,
    fault_lives,
)
from splitbrain.catalog.builtins import NEMESES
from splitbrain.core.errors import HarnessError, NotHealedYetError
from splitbrain.core.scenario import Heal, Inject
from splitbrain.core.script import read_transcript
from splitbrain.shrinking.excerpts import Candidate, excerpts_of

pytestmark = pytest.mark.thorough


class Ahead(Nemesis):
    def inject(self, testbed, resolved):
        skew = Skew(offset_ns=resolved.fault.params["hours"] * 3600 * 10**9)
        return testbed.clocks.skew(resolved.fault.id, dict.fromkeys(resolved.nodes, skew))


class Unproved(Nemesis):
    def inject(self, testbed, resolved):
        return None


class Failing(Nemesis):
    def inject(self, testbed, resolved):
        raise HarnessError("the lever is stuck")


def list_faults(cluster):
    return {life.id: life for life in fault_lives(cluster.result.result.evidence.faults)}


def list_steps(cluster):
    return read_transcript(cluster.result.result.evidence.facts).steps


def test_the_load_lasts_as_long_as_the_block(start):
    with start(time_limit=1, rate=50) as cluster:
        cluster.sleep(3)

    (sleep,) = list_steps(cluster)
    healed_ns = cluster.result.result.evidence.phase_start_ns("heal")
    last_second = range(sleep.end_ns - 10**9, sleep.end_ns)
    assert sum(operation.start_ns in last_second for operation in cluster.result.history) > 20
    assert 0 <= healed_ns - sleep.end_ns < 10**9


def test_a_paused_load_has_no_operation_in_flight(start):
    with start() as cluster:
        with cluster.packets("all", delay_ms=50):
            cluster.sleep(0.5)
            with cluster.pause_load():
                cluster.sleep(1)  # the pause
        cluster.wait_for_operations(5)

    (pause,) = [step for step in list_steps(cluster) if "the pause" in step.line.code]
    for operation in cluster.result.history:
        assert operation.end_ns <= pause.begin_ns or operation.start_ns >= pause.end_ns


def test_without_a_load_only_the_tests_keys_are_used(start):
    with start(load=False) as cluster:
        client = cluster.client(cluster.leader())
        assert client.write("k", 1)
        assert not client.cas("k", 5, 6)
        assert client.read("k").result == 1
        with pytest.raises(UsageError, match="needs the load"):
            cluster.wait_for_operations()

    assert {operation.key for operation in cluster.result.history} == {"k"}


def test_only_a_pause_within_the_recovery_bound_starts_it_anew(start):
    with start(rate=10) as cluster:
        with cluster.pause_load():
            cluster.kill("n1").heal()
            cluster.sleep(12)
        with cluster.pause_load():
            cluster.sleep(1)

    first_resumption = next(step for step in list_steps(cluster) if "went on" in step.text)
    facts = cluster.result.result.evidence.facts
    assert facts["clients_held_until_ns"] == [first_resumption.end_ns]


def test_a_block_that_could_not_fail_does_not_pass(start):
    with pytest.raises(AssertionError, match="unknown"), start(load=False):
        pass


def test_an_operation_may_be_meant_to_fail(start):
    with start(load=False) as cluster:
        leader = cluster.leader()
        assert cluster.client(cluster.others(leader)[0]).write("k", 1).served_by == leader
        with cluster.partition(leader):
            assert not cluster.client(leader).cas("k", 1, 2)


def test_a_block_in_which_nothing_succeeds_does_not_pass(start):
    with pytest.raises(AssertionError, match="unknown"), start(load=False) as cluster:  # noqa: PT012
        cluster.kill("all")
        cluster.client().read("k")


def test_the_keys_of_a_tests_transactions_are_read_at_the_end(start):
    with start(workload="list-append", load=False) as cluster:
        assert cluster.client().call("txn", None, [["append", "x", 1]])
        cluster.kill("n1").heal()

    assert [["r", "x", [1]]] in [operation.result for operation in cluster.result.history]


def test_healing_waits_until_the_daemon_is_back(start):
    with start() as cluster:
        follower = cluster.others(cluster.leader())[0]
        for session, fault in enumerate((cluster.kill, cluster.power, cluster.reboot)):
            fault(follower).heal()
            assert "cannot connect" not in str(cluster.client(follower, session).read("k").error)


def test_sessions_overlap_and_one_session_does_not(start):
    with start(load=False) as cluster:
        leader = cluster.leader()
        cluster.client(leader, session=0).background.write("k", 1)
        cluster.client(leader, session=1).background.write("k", 2)
        assert cluster.client(leader, session=0).background.write("k", 3).wait()

    first, second, third = list(cluster.result.history)[:3]
    assert second.invoke_index < first.complete_index < third.invoke_index
    assert first.process == third.process != second.process


def test_a_client_goes_on_after_an_unknown_outcome(start):
    with start() as cluster:
        leader = cluster.leader()
        with cluster.pause(leader):
            lost = cluster.client(leader).write("k", 1)
        cluster.wait_until(lambda: cluster.client(leader).read("k"))

    assert lost.outcome is Outcome.INFO
    assert lost.error


def test_faults_overlap_and_heal_in_any_order(start):
    with start() as cluster:
        cut = cluster.partition("n1")
        down = cluster.kill("n1", "n2")
        cluster.inject(Ahead, "all", hours=2)
        cluster.sleep(0.1)
        cut.heal()
        cluster.sleep(0.1)
        down.heal()
        cluster.wait_for_operations(5, "write")

    faults = list_faults(cluster)
    assert down.nodes == ("n1", "n2")
    assert faults["Ahead-1"].nodes == cluster.nodes
    assert faults[cut.id].healed_ns < faults[down.id].healed_ns < faults["Ahead-1"].healed_ns


def test_a_healing_that_another_fault_blocks_is_completed_later(start):
    is_blocked = True

    class Blocked(Ahead):
        def heal(self, testbed, injection):
            if is_blocked:
                raise NotHealedYetError("the partition is in the way")
            super().heal(testbed, injection)

    with start() as cluster:
        with cluster.partition("n1"):
            with cluster.inject(Blocked, "n1", hours=1):
                cluster.sleep(0.1)
            is_blocked = False
        cluster.sleep(1)

    assert list_faults(cluster)["Blocked-1"].healed_ns <= list_steps(cluster)[-1].begin_ns


def test_a_fault_that_does_not_take_hold_raises(start):
    reason = "Failing-1 did not take hold: the lever is stuck"
    with pytest.raises(StepError, match=reason), start() as cluster:
        cluster.inject(Failing, "one")


def test_a_fault_without_a_proof_raises_unless_the_test_accepts_that(start):
    with start() as cluster:
        with pytest.raises(StepError, match="Unproved-1 was not proved"):
            cluster.inject(Unproved, "n1")
        assert cluster.inject(Unproved, "n1", require_proof=False).nodes == ("n1",)


def test_timeouts_say_what_they_last_saw(start):
    with start() as cluster:
        leader = cluster.leader()
        with pytest.raises(WaitTimeoutError, match=f"within 1 s; at the end, {leader} claimed"):
            cluster.wait_for_leader(other_than=leader, timeout_s=1)
        with pytest.raises(WaitTimeoutError, match=r"gave False after 1 s.*returned null"):
            cluster.wait_until(lambda: cluster.client().read("k").result == 1, timeout_s=1)
        with pytest.raises(WaitTimeoutError, match="n1 did not log 'never'"):
            cluster.wait_for_log("never", node="n1", timeout_s=1)
        with cluster.kill("all"):
            with pytest.raises(WaitTimeoutError, match=r"only 0 of 3 write operations.*refused"):
                cluster.wait_for_operations(3, "write")
            with pytest.raises(WaitTimeoutError, match=r"did not settle within 1 s: ."):
                cluster.wait_until_settled(timeout_s=1)


def test_a_wait_counts_only_new_operations_of_its_kind(start):
    with start() as cluster:
        cluster.wait_for_operations(20, "write")

    (wait,) = list_steps(cluster)
    writes = [
        operation
        for operation in cluster.result.history
        if operation.f == "write"
        and wait.begin_ns <= operation.start_ns
        and operation.end_ns <= wait.end_ns
    ]
    assert 20 <= len(writes) < 30


def test_a_wait_for_failover_lasts_until_the_checker_has_its_proof(start):
    with start(rate=30) as correct, correct.kill("leader"):
        correct.wait_for_failover()

    bug = {"bugs": ["unanimous-election"]}
    with start(rate=30, options=bug, expect="no-failover") as broken, broken.kill("leader"):
        broken.wait_for_failover()
        pytest.fail("the wait should have timed out")


def test_mistakes_are_refused_in_one_line_and_the_run_goes_on(start):
    with start() as cluster:
        mistakes = {
            "there is no node 'n9'; there are n1, n2, n3": lambda: cluster.kill("n9"),
            "there is no node 'n8'": lambda: cluster.client("n8").read("k"),
            r"write \*nodes": lambda: cluster.kill(["n1"]),
            "there is no 'signal' of kill": lambda: cluster.kill("n1", signal=9),
            r'add nemeses=\["disk"\]': lambda: cluster.disk("n1"),
            "'dns' cannot work here": lambda: cluster.dns("n1"),
            "no operation 'wirte'.*write": lambda: cluster.client().call("wirte"),
            "must be JSON": lambda: cluster.client().write("k", object()),
            "session must be from 0 to 3": lambda: cluster.client(session=4),
            ">= 0.0 for `timeout_s`": lambda: cluster.wait_for_leader(timeout_s=-1),
            "run no commands": lambda: cluster.run("n1", "true"),
            "does not promise to fail over": cluster.wait_for_failover,
            "did you mean leader": lambda: cluster.kill("leeder"),
            "write needs an argument": lambda: cluster.client().call("write", 5),
            "no result yet": lambda: cluster.result,
        }
        for message, mistake in mistakes.items():
            with pytest.raises(UsageError, match=message) as raised:
                mistake()
            assert "\n" not in str(raised.value)

    assert not list_faults(cluster)
    with pytest.raises(UsageError, match="inside of its `with` block"):
        cluster.leader()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"test_count": 2}, r"use run\(\) for test_count="),
        ({"expected": "x"}, "no argument 'expected'.*expect"),
        ({"system": "rafd"}, "raft"),
    ],
)
def test_wrong_arguments_fail_before_the_block(start, arguments, message):
    with pytest.raises(pytest.fail.Exception, match=message), start(**arguments):
        raise AssertionError("the block was entered")


def test_virtual_time_stands_still_between_calls(runner):
    def run_test(thinking_s):
        # With users' code, the simulator is watched for hangs. A slow test is not one.
        with runner.start(system="raft", nodes=3, nemeses=[Ahead], plugin_timeout=1) as cluster:
            time.sleep(thinking_s)
            with cluster.inject(Ahead, cluster.leader(), hours=1):
                cluster.client().write("k", 1)
        return cluster.result.result.trace_hash

    assert run_test(0) == run_test(1.5)


@pytest.mark.parametrize(
    "kind", [kind for kind in sorted(NEMESES) if hasattr(LiveCluster, kind.replace("-", "_"))]
)
def test_the_method_of_a_fault_has_its_parameters(kind):
    method = getattr(LiveCluster, kind.replace("-", "_"))
    unpacked = typing.get_args(typing.get_type_hints(method).get("params"))
    names = set(unpacked[0].__annotations__) if unpacked else set()
    positional = {"signal": "signal", "message": "at"}.get(kind)
    assert names == set(catalog.nemesis(kind).params) - {positional}


def test_a_silent_kill_lets_clients_time_out_until_the_node_is_started(start):
    with start(load=False) as cluster:
        node = cluster.leader()
        client = cluster.client(node, stay=True)
        with cluster.kill(node):
            assert "refused" in client.read("k").error
        assert cluster.kill(node, silent=True).proof["silent"]
        assert "timed out" in client.read("k").error
        cluster.start(node)
        assert cluster.wait_until(lambda: cluster.client(node).write("k", 1).is_ok)

        with pytest.raises(UsageError, match="leave out for_good"):
            cluster.kill(node, silent=True, for_good=True)


def test_a_client_that_stays_is_served_by_no_other_node(start):
    with start(load=False) as cluster:
        leader = cluster.leader()
        follower = cluster.others(leader)[0]
        assert cluster.client(leader, stay=True).write("k", 1)
        assert f"stays at {follower}" in cluster.client(follower, stay=True).read("k").error
        assert cluster.client(follower).read("k").served_by == leader


@pytest.mark.parametrize("stays_off", [False, True])
def test_a_node_is_back_within_a_power_cut_unless_it_stays_off(start, stays_off):
    def is_up():
        return "cannot connect" not in str(cluster.client("n1").read("k").error)

    with start(rate=30) as cluster:
        with cluster.power("n1", stay_off=stays_off):
            cluster.sleep(1)
            assert is_up() != stays_off
        assert is_up()

    result = cluster.result.result
    as_kill = Candidate(frozenset({"power-1"}), only_kills=True)
    steps = [call.step for call in excerpts_of(result.plan, result).plan_of(as_kill).script.calls]
    assert steps[0] == Inject("power-1", "kill", ["n1"])
    assert isinstance(steps[2], Heal) != stays_off


def test_a_failed_healing_is_tried_again_at_once(start):
    is_stuck = True

    class Stuck(Ahead):
        def heal(self, testbed, injection):
            if is_stuck:
                raise HarnessError("the lever is stuck")
            super().heal(testbed, injection)

    with start(rate=30) as cluster, cluster.inject(Stuck, "n1", hours=1) as fault:
        cluster.sleep(0.1)
        with pytest.raises(StepError, match="the lever is stuck"):
            fault.heal()
        is_stuck = False


def test_a_helper_that_hides_from_tracebacks_leaves_the_step_to_its_caller(start):
    def shown(cluster):
        cluster.sleep(1)

    def hidden(cluster):
        __tracebackhide__ = True
        cluster.sleep(2)

    with start() as cluster:
        shown(cluster)
        hidden(cluster)
    first, second, *_ = cluster.result.result.plan.script.calls
    assert [first.line.code, second.line.code] == ["cluster.sleep(1)", "hidden(cluster)"]
