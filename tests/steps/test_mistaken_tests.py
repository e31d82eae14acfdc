"""A test with an ordinary mistake fails or warns, with a message that names the mistake."""

import asyncio
import re
import time
from contextlib import suppress

import pytest

from splitbrain import GuardWarning, Objectives, StepError, UsageError
from splitbrain.pytest_plugin.guards import raise_deferred_guards

pytestmark = pytest.mark.thorough


def read_while_all_are_down(cluster, client):
    with cluster.kill("all"):
        return client.read("k")


def write_while_all_are_paused(cluster, client):
    with cluster.pause("all"):
        return client.write("k", 2)


async def never():
    return False


def enter(manager):
    with manager:
        pass


def enter_twice(manager):
    enter(manager)
    enter(manager)


def sleep_in_real_time(cluster, client):
    with cluster.partition(client.node):
        time.sleep(0.01)


async def forget_await(cluster):
    cluster.aio.kill("n1")


async def assert_without_await(cluster):
    step = cluster.aio.client().write("k", 2)
    try:
        assert step
    finally:
        step.close()


# Each is an assertion, and gets a cluster and a client at the leader. The key "k" has the value 1.
RAISING = {
    "cannot be compared with 1; use its .result": lambda _, client: client.read("k") != 1,
    "cannot be compared with None": lambda _, client: client.read("k") != None,  # noqa: E711
    "`in` cannot look into the outcome": lambda _, client: 7 not in client.read("k"),
    "in the background cannot be compared": lambda _, client: client.background.read("k") != 1,
    "has no .result; it has no outcome yet": lambda _, client: client.background.read("k").result,
    "a fault cannot be compared.*.nodes": lambda cluster, _: cluster.kill("n1") != "n2",
    "the condition is async.*aio.wait_until": lambda cluster, _: cluster.wait_until(never),
    "needs a function, not <Completion.*lambda": lambda cluster, client: cluster.wait_until(
        client.read("k")
    ),
    "still got no answer.*refused": lambda cluster, client: (
        cluster.kill("all")
        and cluster.wait_until(lambda: client.read("k").result > 0, timeout_s=0.3)
    ),
    "the list of nodes is empty": lambda cluster, _: cluster.kill([]),
    "a function is not a node; call it": lambda cluster, _: cluster.kill(cluster.leader),
    "not awaited is neither true": lambda cluster, _: asyncio.run(assert_without_await(cluster)),
    "write `async with`": lambda cluster, _: enter(cluster.aio.kill("n1")),
    "returned a generator.*all": lambda cluster, client: cluster.wait_until(
        lambda: (client.read(key).result == 2 for key in "kl")
    ),
    "returned the method leader": lambda cluster, _: cluster.wait_until(lambda: cluster.leader),
    "fault was over before.*anew": lambda cluster, _: enter_twice(cluster.kill("n1")),
    "load ended before this block": lambda cluster, _: enter_twice(cluster.pause_load()),
    "took this watch for true.*wait": lambda cluster, _: cluster.watch_log("never"),
    "in the background is always true": lambda _, client: client.background.read("k"),
}
# Each could be part of a right test, and is true.
GUARDED = {
    ".result says nothing, since the read at n. was refused": lambda cluster, client: (
        read_while_all_are_down(cluster, client).result is None
    ),
    ".served_by says nothing": lambda cluster, client: (
        read_while_all_are_down(cluster, client).served_by is None
    ),
    ".applied says nothing.*unknown outcome": lambda cluster, client: (
        write_while_all_are_paused(cluster, client).applied is False
    ),
    "says nothing, since the read": lambda cluster, client: (
        client.read("k") != read_while_all_are_down(cluster, client)
    ),
    "used in a set": lambda _, client: len({client.read("k"), client.read("k")}) == 1,
    "in the background is always true": lambda _, client: bool(client.background.read("k")),
    "p99_ms was met in the block at test_mistaken.*needs 300": lambda cluster, client: (
        cluster.require(p99_ms=1000) is not None and client.read("k")
    ),
    "returned the function enter": lambda cluster, _: cluster.wait_until(lambda: enter),
    "fault was over.*leave out `with`": lambda cluster, _: not enter(cluster.rolling_restart()),
    "no time passed under partition-1": lambda cluster, client: (
        enter(cluster.kill(client.node)) or cluster.partition("n1")
    ),
}
SPOILING = {
    r"no time passed under partition-1 \(test_mistaken_tests.py": lambda cluster, client: enter(
        cluster.partition(client.node)
    ),
    r"partition-1.*call cluster.sleep\(\)": sleep_in_real_time,
    "nothing was tried.*pause-1": lambda cluster, _: cluster.pause("n1").heal(),
    "nothing was tried.*packets-1": lambda cluster, _: cluster.packets("n1", delay_ms=50),
    "never taken; write `await`": lambda cluster, _: asyncio.run(forget_await(cluster)),
}


def write_first_value(cluster):
    client = cluster.client(cluster.leader())
    assert client.write("k", 1)
    return client


@pytest.mark.parametrize("message", RAISING)
def test_a_mistaken_assertion_raises(start, message):
    errors = (UsageError, StepError, AttributeError)
    with pytest.raises(errors, match=message) as raised, start(load=False) as cluster:
        assert RAISING[message](cluster, write_first_value(cluster))
    assert "\n" not in str(raised.value)


@pytest.mark.parametrize("message", SPOILING)
def test_a_situation_that_never_happened_is_unknown(start, message):
    with pytest.raises(AssertionError, match=r"^unknown"), start(load=False) as cluster:
        SPOILING[message](cluster, write_first_value(cluster))
    (rule,) = [rule for rule in cluster.result.result.rules if rule.rule == "too-little-load"]
    assert re.search(message, rule.text)


@pytest.mark.parametrize("message", GUARDED)
def test_what_a_right_test_may_do_only_meets_a_guard(start, message):
    with pytest.warns(GuardWarning, match=message), start(load=False) as cluster:
        assert GUARDED[message](cluster, write_first_value(cluster))


@pytest.mark.filterwarnings("error::splitbrain.GuardWarning")
def test_a_mistake_meets_no_guard_as_well(start):
    with pytest.raises(UsageError, match="took this watch for true"), start(load=False) as cluster:
        assert cluster.watch_log("never") and write_first_value(cluster)  # noqa: PT018
    raise_deferred_guards()


def test_a_condition_that_is_true_without_any_answer_is_tried_until_time_is_up(start):
    with start(load=False) as cluster:
        client = write_first_value(cluster)
        cluster.kill("all").heal(wait=False)
        results = []
        cluster.wait_until(lambda: results.append(client.read("k").result) or results[-1] != 2)
        assert (results[0], results[-1]) == (None, 1)

        clients = [cluster.client(node) for node in cluster.others(client.node)]
        with cluster.kill(clients[0].node):
            with pytest.warns(GuardWarning, match="one of its operations got no answer"):
                cluster.wait_until(lambda: any(one.read("k").result == 1 for one in clients))
            with pytest.warns(GuardWarning, match="one of its operations got no answer"):
                cluster.wait_until(lambda: clients[0].read("k").result is None, timeout_s=0.2)


@pytest.mark.filterwarnings("ignore::splitbrain.GuardWarning")
def test_what_may_be_meant_gets_one_warning_for_each_line(start):
    with start(load=False) as cluster:
        client = write_first_value(cluster)
        cluster.watch_log("never")
        assert not write_while_all_are_paused(cluster, client)
        failed = read_while_all_are_down(cluster, client)
        for _ in range(2):
            assert failed.result is None
        cluster.wait_until(lambda: [failed])
        with pytest.warns(UserWarning, match="kill got no nodes"):
            down = cluster.kill(*cluster.others(*cluster.nodes))
        down.heal()

    expected = (
        "unknown outcome counted as false",
        ".result says nothing",
        "a step in its list failed",
        "kill got no nodes",
        "nobody waited for this watch",
    )
    for text, warning in zip(expected, cluster.result.result.warnings, strict=True):
        assert re.match(rf"test_mistaken_tests.py:\d+: .*{text}", warning)


@pytest.mark.filterwarnings("error::splitbrain.GuardWarning")
def test_a_right_test_gets_no_warning(start):
    with start(load=False) as cluster:
        client = write_first_value(cluster)
        assert client.read("k") == cluster.client(cluster.others(client.node)[0]).read("k")
        assert not client.cas("k", 5, 6).applied
        assert write_while_all_are_paused(cluster, client).is_unknown
        refused = read_while_all_are_down(cluster, client)
        assert not refused.applied
        assert not refused
        assert refused.result is None

        cluster.kill("all").heal(wait=False)
        cluster.wait_until(lambda: client.read("k").result in (1, 2))
        with cluster.pause("all"), suppress(StepError):
            cluster.wait_until(lambda: client.write("other", 1), timeout_s=0)
        with cluster.partition(shape="one"):
            cluster.sleep(0.01)
        with cluster.partition("n1"):
            cluster.kill("n2").heal()
            client.read("k")
        if watch := cluster.watch_log("never"):
            with suppress(StepError):
                watch.wait(timeout_s=0)
        cluster.start("n1")
        client = cluster.client(cluster.leader())
        with cluster.require(Objectives(max_failed=1), max_failed=0):
            pending = client.background.read("k")
            assert pending.wait()
            assert pending

    assert not cluster.result.result.warnings
