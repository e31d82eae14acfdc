"""A workload whose clients are ordinary functions, without a cluster."""

import asyncio
import gc
from collections import Counter
from dataclasses import replace

import pytest

from splitbrain import Fail, Load, Ok, Outcome, Process, Workload
from splitbrain.core.errors import PluginError
from splitbrain.core.randomness import Keyed
from splitbrain.generators import mix, mixed, once, quick, repeat, simulate
from splitbrain.workloads.shared.derived import KeyRenaming, NewKeys

LOAD = Load(
    seed=1,
    nodes=("n1", "n2"),
    concurrency=6,
    time_limit_s=3,
    functions=frozenset({"order", "read"}),
)


def workload_of(function):
    return type("Own", (Workload,), {"process": staticmethod(function)})()


def history_of(function, load=LOAD, **more):
    return simulate(workload_of(function).main(load), workers=load.concurrency, **more).operations


async def retries(client):
    key, token = client.rng.choice("abcd"), client.unique()
    while (await client.call("order", key, token)).is_unknown:
        pass


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("rate_hz", [50.0, 1e6])
@pytest.mark.parametrize("seed", range(3))
def test_each_client_does_what_a_plain_loop_would(seed, rate_hz):
    load = replace(LOAD, seed=seed, rate_hz=rate_hz)
    history = history_of(retries, load, answer=mixed, seed=seed)
    assert {item.outcome for item in history} == {*Outcome}
    for number in range(load.concurrency):
        twin, expected = Process(number, load), None
        for item in (item for item in history if item.process % load.concurrency == number):
            expected = expected or (twin.rng.choice("abcd"), twin.unique())
            assert (item.key, item.argument) == expected
            if item.outcome is not Outcome.INFO:
                expected = None


def test_draws_are_independent_and_follow_the_seed():
    async def draws_twice(client):
        await client.call(client.rng.choice(["order", "read"]), client.rng.choice("abcd"))

    history = history_of(draws_twice)
    assert len({(item.f, item.key) for item in history}) == 8
    assert history == history_of(draws_twice)
    loads = (LOAD, replace(LOAD, seed=2))
    assert len({Process(number, load).rng.random() for load in loads for number in (0, 1)}) == 4


def test_the_load_has_its_rate_and_length_and_contends():
    history = history_of(retries, answer=quick)
    assert len(history) == pytest.approx(Workload.rate_hz * LOAD.time_limit_s, rel=0.1)
    assert len({item.start_ns for item in history}) < 0.8 * len(history)


def test_values_are_unique_also_across_runs_on_the_same_data():
    later = NewKeys(workload_of(retries), KeyRenaming(10**9)).main(LOAD)
    both = [*history_of(retries), *simulate(later, workers=6).operations]
    assert len({item.argument for item in both}) == len(both) > 1000


def test_a_client_sees_only_its_own_results_beside_another_generator():
    async def echoes(client):
        token = client.unique()
        assert (await client.call("order", "a", token)).result == token

    both = mix(workload_of(echoes).main(LOAD), repeat(once("read", "a"), 200), rng=Keyed.of(1))
    assert {item.f for item in simulate(both, workers=6).operations} == {"order", "read"}


def test_clients_may_sleep_or_do_nothing():
    async def one_works(client):
        if client.number == 1:
            await client.call("read", client.node)
            await client.sleep(1)

    assert [item.key for item in history_of(one_works)] == ["n2"] * 3


# The collection also finds files that earlier tests have left open.
@pytest.mark.thorough
@pytest.mark.filterwarnings("error", "ignore::ResourceWarning")
def test_the_load_may_end_within_a_try():
    async def cleans_up(client):
        try:
            await client.call("order")
            await client.sleep(60)
        finally:
            await client.call("read")

    assert {item.f for item in history_of(cleans_up)} == {"order"}
    gc.collect()


@pytest.mark.parametrize(("keys", "read"), [("ab", {"a": 1, "b": 1}), ((), {None: 1})])
def test_final_reads_are_repeated_until_they_succeed(keys, read):
    failures = iter([Fail("down")] * 3)
    final = Workload().final(LOAD, keys)
    history = simulate(final, answer=lambda *_: (next(failures, Ok()), 1)).operations
    assert Counter(item.key for item in history if item.took_effect) == read
    assert len(history) == len(read) + 3


async def forgets_await(client):
    client.call("order")
    await client.call("read")


async def forgets_last_await(client):
    client.call("order")


async def uses_asyncio(_):
    await asyncio.sleep(1)


async def yields_to_asyncio(_):
    await asyncio.sleep(0)


async def misspells(client):
    await client.call("ordr")


async def sends_a_set(client):
    await client.call("order", "a", {1})


def yields(client):
    yield client.call("order")


@pytest.mark.parametrize(
    ("function", "text"),
    [
        (forgets_await, "need `await`"),
        (forgets_last_await, "need `await`"),
        (uses_asyncio, "await only client.call"),
        (yields_to_asyncio, "await only client.call"),
        (misspells, "did you mean .?order"),
        (sends_a_set, "set"),
        (yields, "must be an `async def`"),
    ],
)
def test_a_mistake_is_reported_with_its_line(function, text):
    with pytest.raises(PluginError, match=text) as raised:
        history_of(function)
    assert "test_process_functions.py, line" in str(raised.value)


async def drops_a_helper(client):
    retries(client)
    await client.call("read")


async def keeps_a_helper(client):
    done = retries(client)
    await client.call("read", bool(done))


async def returns_a_helper(client):
    return retries(client)


@pytest.mark.parametrize("function", [forgets_await, forgets_last_await, drops_a_helper])
def test_a_forgotten_await_is_reported_at_its_own_line(function):
    line = function.__code__.co_firstlineno + 1
    with pytest.raises(PluginError, match=rf"`await`.*functions.py, line {line}\)$"):
        history_of(function)


@pytest.mark.parametrize("function", [keeps_a_helper, returns_a_helper])
def test_a_helper_that_never_runs_is_named(function):
    with pytest.raises(PluginError, match="retries needs `await`"):
        history_of(function, replace(LOAD, concurrency=1))


def test_a_contended_lock_of_asyncio_gets_the_advice():
    lock = asyncio.Lock()

    async def locks(client):
        async with lock:
            await client.call("read", 1)

    with pytest.raises(PluginError, match=r"await only client\.call"):
        history_of(locks)
