"""Kafka's clients on a broker that the client library simulates, and its releases."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer

from splitbrain import Fail, Ok
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.kafka import client
from splitbrain.system_under_test.databases.kafka.client import Logs, Queues, queue_topic
from splitbrain.system_under_test.databases.kafka.system import Kafka

LIMIT_S = 20.0
ONE = Topology(addresses={"n1": "127.0.0.1"})


@pytest.fixture
def addresses(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, str]]:
    """The address of a simulated broker, whose topics have a partition or more."""
    broker = Producer({"test.mock.num.brokers": 1})
    (found,) = broker.list_topics(timeout=LIMIT_S).brokers.values()
    monkeypatch.setattr(client, "PORT", found.port)
    monkeypatch.setattr(client, "PARTITIONS", 1)
    yield {"n1": found.host}
    del broker


def opened(logs: Logs) -> Logs:
    logs.open("n1", 7)
    return logs


@pytest.fixture
def workers(addresses: dict[str, str]) -> Iterator[list[Queues]]:
    """Three clients of a queue. Its group starts after the first element, which counts as taken."""
    shared: dict[str, Any] = {"received": {queue_topic(0): {"0 at 0"}}, "topics": {'"q"': 0}}
    system = Kafka().client_options(Queues, ONE)
    found = [Queues(addresses, **{**system, **shared}) for _ in range(3)]
    for session, queues in enumerate(found):
        queues.open("n1", session)
    assert found[0].invoke("enqueue", "q", 0, LIMIT_S) == Ok()
    yield found
    for queues in found:
        queues.close()


@pytest.mark.parametrize("acks", ["all", 1])
def test_sent_records_are_polled_by_key(addresses: dict[str, str], acks: str | int) -> None:
    logs = opened(Logs(addresses, {}, acks))
    offsets = []
    for key, value in (("a", 1), ("b", 2), ("a", 3)):
        reply = logs.invoke("send", key, value, LIMIT_S)
        assert isinstance(reply, Ok), reply
        offsets.append(reply.value)
    expected = [[offsets[0], 1], [offsets[2], 3]]
    assert logs.invoke("poll", "a", None, LIMIT_S) == Ok(expected)
    assert logs.invoke("poll", "a", None, LIMIT_S) == Ok([])
    assert logs.invoke("poll", "a", offsets[1], LIMIT_S) == Ok(expected[1:])
    logs.close()


@pytest.mark.thorough
def test_an_idle_client_holds_no_element_of_a_queue(workers: list[Queues]) -> None:
    idle, producer, busy = workers
    for element in (1, 2, 3):
        found = (idle.invoke("dequeue", "q", None, LIMIT_S) for _ in range(5))
        assert Ok(applied=False) in found  # before, an element may be delivered again
        assert producer.invoke("enqueue", "q", element, LIMIT_S) == Ok()
        assert busy.invoke("dequeue", "q", None, 2.0) == Ok(element)


def test_a_queue_is_not_empty_while_it_has_a_value_again(
    workers: list[Queues], monkeypatch: pytest.MonkeyPatch
) -> None:
    queues = workers[0]
    assert queues.invoke("enqueue", "q", 0, LIMIT_S) == Ok()
    monkeypatch.setattr(queues, "_left_s", lambda: LIMIT_S)
    assert not queues._is_empty(queues._connection.consumer, queue_topic(0))


@pytest.mark.thorough
def test_an_aborted_transaction_certainly_did_not_happen(addresses: dict[str, str]) -> None:
    logs = opened(Logs(addresses, {}, transactional=True))
    assert isinstance(logs.invoke("send", "a", 4, LIMIT_S), Fail)
    assert isinstance(logs.invoke("send", "a", 5, LIMIT_S), Ok)
    logs.close()


def test_nothing_happens_at_a_broker_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setattr(client, "PORT", silent.getsockname()[1])
        logs = opened(Logs({"n1": "127.0.0.1"}, {}))
        reply = logs.invoke("send", "a", 1, 0.2)
    assert isinstance(reply, Fail)
    assert reply.error.startswith("no connection")


@pytest.mark.parametrize(
    ("folder", "version", "has_queues"), [("lib", "4.4.0", True), ("libs", "3.9.1", False)]
)
def test_the_version_is_that_of_the_jar(
    tmp_path: Path, folder: str, version: str, has_queues: bool
) -> None:
    (tmp_path / folder).mkdir()
    (tmp_path / folder / f"kafka-clients-{version}.jar").touch()
    system = Kafka()
    system.home = str(tmp_path)
    assert system.version(ONE) == f"Kafka {version}"
    assert system._has_share_groups() is has_queues


def test_transactions_need_all_replicas() -> None:
    with pytest.raises(UsageError, match="transactions need acks=all"):
        Kafka(transactions=True, acks=1)


def test_a_home_without_kafka_is_refused(tmp_path: Path) -> None:
    system = Kafka()
    system.home = str(tmp_path)
    with pytest.raises(UsageError, match="has no libs/kafka-clients-VERSION"):
        system.daemons("n1", ONE)


def test_failed_requests_leave_no_threads(monkeypatch):
    """Each handle has threads, and one of the 1,024 thread-local keys of the process."""

    def threads():
        names = []
        for path in Path("/proc/self/task").glob("*/comm"):
            with contextlib.suppress(OSError):
                names.append(path.read_text())
        return names.count("rdk:main\n")

    closed = socket.socket()
    closed.bind(("127.0.0.1", 0))
    monkeypatch.setattr(client, "PORT", closed.getsockname()[1])
    before, errors = threads(), []
    for request in (
        lambda: Kafka().create_topics(1, 1, "127.0.0.1", "topic", limit_s=0.01),
        lambda: opened(Logs(ONE.addresses, {}))._producer(0.01),
    ):
        with pytest.raises(KafkaException) as raised:
            request()
        errors.append(raised)  # keeps the frames, as a cycle of references does
    closed.close()
    assert threads() <= before


@pytest.mark.thorough
def test_members_of_queues_that_are_no_longer_used_leave_the_group(addresses, monkeypatch):
    """A group has at most 200 members, and a run may have more queues."""
    monkeypatch.setattr(client, "MOST_MEMBERS", 2)
    options = Kafka().client_options(Queues, ONE)
    queues = Queues(addresses, **options)
    queues.open("n1", 0)
    options["connected"].add(1)  # or all members leave when a timeout disconnects the only client
    for key in "abcbd":
        assert queues.invoke("enqueue", key, 1, LIMIT_S) == Ok()
        queues.invoke("dequeue", key, None, 0.3)
    joined = {topic for (_, topic), member in options["members"].items() if member.consumer}
    queues.close()
    for member in options["members"].values():
        member.close()
    assert joined == {queue_topic(1), queue_topic(3)}
