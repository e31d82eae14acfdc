"""Workloads that are written as `async def process`: what the coroutine is told, and when."""

import asyncio
from dataclasses import replace

import pytest

from splitbrain.core.client import Fail, Info, Ok
from splitbrain.core.errors import PluginError
from splitbrain.core.workload import Load
from splitbrain.generators import limit, simulate
from splitbrain.generators.processes import Process, processes

LOAD = Load(
    seed=1, nodes=("n1", "n2"), concurrency=1, time_limit_s=10.0, functions=frozenset({"cas"})
)
LATENCY_NS = 7


def operations_of(process, reply=None, clients=1):
    """Return the first three operations of each client. All of them get the same reply."""
    generator = limit(processes(process, replace(LOAD, concurrency=clients)), 3 * clients)
    answer = (Ok() if reply is None else reply, LATENCY_NS)
    return simulate(generator, workers=clients, answer=lambda *_: answer).operations


@pytest.mark.parametrize(
    ("reply", "is_true", "is_ok", "is_unknown", "result"),
    [
        (Ok(0), True, True, False, 0),
        (Ok(applied=False), False, True, False, None),
        (Fail("no leader"), False, False, False, None),
        (Info("timeout"), False, False, True, None),
    ],
)
def test_a_completion_is_true_only_if_it_took_effect(reply, is_true, is_ok, is_unknown, result):
    seen = set()

    async def process(client):
        done = await client.call("cas", "x", [1, 2])
        seen.add((bool(done), done.is_ok, done.is_unknown, done.result))

    operations_of(process, reply)
    assert seen == {(is_true, is_ok, is_unknown, result)}


@pytest.mark.parametrize(("seconds", "slept_ns"), [(0.25, 250_000_000), (0, 1_000_000)])
def test_a_sleep_begins_at_the_reply_and_lasts_at_least_a_millisecond(seconds, slept_ns):
    async def process(client):
        await client.call("cas")
        await client.sleep(seconds)

    starts = [operation.start_ns for operation in operations_of(process)]
    assert starts == [number * (LATENCY_NS + slept_ns) for number in range(3)]


def test_each_client_goes_on_where_it_was():
    async def process(client):
        for step in range(3):
            await client.call("cas", client.number, step)

    done = sorted((one.process, one.key, one.argument) for one in operations_of(process, clients=3))
    assert done == [(number, number, step) for number in range(3) for step in range(3)]


def test_clients_are_spread_over_the_nodes_and_share_no_unique_value():
    load = replace(LOAD, concurrency=3, first_unique=101)
    clients = [Process(number, load) for number in range(3)]
    assert [client.node for client in clients] == ["n1", "n2", "n1"]
    assert sorted(client.unique() for client in clients * 2) == [*range(101, 107)]


async def misspells(client):
    await client.call("cass")


async def forgets_await(client):
    client.call("cas")


async def uses_asyncio(client):
    await asyncio.sleep(1)


@pytest.mark.parametrize(
    ("process", "message"),
    [
        (misspells, "there is no operation 'cass'"),
        (forgets_await, r"need `await`.*test_coroutines\.py"),
        (uses_asyncio, "await only client.call and client.sleep"),
        (lambda _: None, "must be an `async def`"),
    ],
)
def test_a_mistake_in_the_function_is_explained(process, message):
    with pytest.raises(PluginError, match=message):
        operations_of(process)
