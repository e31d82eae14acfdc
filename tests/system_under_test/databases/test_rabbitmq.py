"""RabbitMQ has settled when its brokers report that all queues are complete."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.core.client import Ok
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.operation import LOCKS
from splitbrain.system_under_test.client.names import name_of
from splitbrain.system_under_test.databases.rabbitmq import system
from splitbrain.system_under_test.databases.rabbitmq.client import (
    QUORUM,
    Queues,
    adapt_queue_arguments,
)
from splitbrain.system_under_test.databases.rabbitmq.system import RabbitMQ

QUEUE = {"name": "tasks", "type": "quorum", "leader": "rabbit@n1", "online": ["rabbit@n1"]}
OWN_STATE = {"state": "running", "messages": 2, "messages_ready": 2, "messages_unacknowledged": 0}


@pytest.fixture
def broker(monkeypatch, json_server):
    """A broker whose statistics are missing: only the queue itself knows its state."""
    monkeypatch.setattr(system, "MANAGEMENT", json_server.server_port)
    state = {**QUEUE, **OWN_STATE}

    def answer(path, _):
        path, _, query = path.partition("?")
        asks_queue = {"disable_stats=true", "enable_queue_totals=true"} <= {*query.split("&")}
        answers = {
            "/api/nodes": [{"name": "rabbit@n1", "running": True, "partitions": []}],
            system.LEADERLESS: {"queues": state.get("leaderless", [])},
            "/api/overview": {"rabbitmq_version": "4.1.2"},
        }
        return answers.get(path, [state if asks_queue else QUEUE])

    json_server.answer = answer
    return state


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({}, None),
        ({"state": "minority"}, "the queue tasks is minority"),
        ({"leaderless": [{"name": name_of("q/1")}]}, 'the queue "q/1" has no leader'),
        ({"online": []}, "the queue tasks has 0 replicas"),
        (
            {"messages_unacknowledged": 1},
            "the queue tasks waits for acknowledgements of clients that are gone",
        ),
    ],
)
def test_queues_report_their_state_without_statistics(broker, change, reason):
    broker.update(change)
    assert RabbitMQ().unsettled(Topology(addresses={"n1": "127.0.0.1"})) == reason


def test_the_system_can_settle_while_a_lock_is_held(broker):
    broker.update({"messages_unacknowledged": 1})
    topology = Topology(addresses={"n1": "127.0.0.1"})
    system = RabbitMQ()
    system.client(LOCKS, topology)
    assert system.unsettled(topology) is None


@pytest.mark.usefixtures("broker")
def test_the_primary_leads_most_queues():
    assert RabbitMQ().primaries(Topology(addresses={"n1": "127.0.0.1"})) == ("n1",)


@pytest.mark.usefixtures("broker")
def test_mirrored_queues_need_a_version_that_has_them():
    with pytest.raises(UsageError, match=r"RabbitMQ 4\.1\.2 has no mirrored queues"):
        RabbitMQ(queue="mirrored").after_start(Topology(addresses={"n1": "127.0.0.1"}))


@pytest.mark.usefixtures("broker")
def test_mirrored_queues_wait_for_a_broker_that_does_not_answer_yet(monkeypatch):
    errors, ask = [ValueError("GET /api/overview: 500 b''")], system._ask

    def starting(*arguments):
        if errors:
            raise errors.pop()
        return ask(*arguments)

    monkeypatch.setattr(system, "_ask", starting)
    with pytest.raises(UsageError, match="no mirrored queues"):
        RabbitMQ(queue="mirrored").after_start(Topology(addresses={"n1": "127.0.0.1"}))


@pytest.mark.parametrize(
    ("version", "arguments", "limit"),
    [("3.10.8", QUORUM, None), ("4.0.1", QUORUM, -1), ("10.0.0", QUORUM, -1), ("4.0.1", {}, None)],
)
def test_messages_can_be_returned_to_a_quorum_queue_without_limit(version, arguments, limit):
    """RabbitMQ 3 reads -1 as 0, and would drop a lock at its first release."""
    assert adapt_queue_arguments(arguments, version).get("x-delivery-limit") == limit


class SlowQueue:
    """A queue whose broker answers at once, but delivers to consumers later."""

    def __init__(self, bodies):
        self.ready, self.consumer, self.deliveries = [*bodies], None, []

    def next(self, **delivery):
        return SimpleNamespace(body=self.ready.pop(0), ack=AsyncMock(), **delivery)

    async def get(self, *, fail):
        assert not fail
        return self.next(message_count=len(self.ready) - 1) if self.ready else None

    async def consume(self, callback):
        self.consumer = callback
        messages = [self.next() for _ in [*self.ready]]
        self.deliveries.append(asyncio.create_task(self.deliver(messages)))

    async def deliver(self, messages):
        await asyncio.sleep(0.2)
        for message in messages:
            if self.consumer is not None:
                await self.consumer(message)

    async def cancel(self, _):
        self.consumer = None


def test_a_drain_waits_for_messages_that_are_delivered_late():
    client = Queues({"n1": "127.0.0.1"}, QUORUM, {})
    client.queue = AsyncMock(return_value=SlowQueue([b"1", b"2", b"3"]))
    assert asyncio.run(client.drain(AsyncMock(), "tasks", None)) == Ok([1, 2, 3])


@pytest.mark.parametrize(
    ("answer", "restarted"),
    [
        ([{"members": ["rabbit@n1", "rabbit@n2"], "online": ["rabbit@n1"]}], ()),
        ([{"members": ["rabbit@n2"], "online": ["rabbit@n2"]}, {"node": "rabbit@n2"}], ()),
        ([{"members": ["rabbit@n1", "rabbit@n2"], "online": ["rabbit@n2"]}], ("rabbitmq",)),
        (ValueError("GET /api/queues: 401"), ("rabbitmq",)),
    ],
)
def test_a_broker_that_a_disk_fault_disabled_is_restarted(monkeypatch, answer, restarted):
    monkeypatch.setattr(system, "_ask", Mock(side_effect=[answer]))
    topology = Topology(addresses={"n1": "127.0.0.1", "n2": "127.0.0.2"})
    assert RabbitMQ().to_restart(topology, "n1") == restarted
