"""Clients of Kafka, using confluent-kafka.

All logs share one topic, and a record's key says to which log it belongs. Each queue is a topic of
its own, which is read through a *share group*. Kafka hands each record to one member of such a
group, locks it for a while, and delivers it again unless the member acknowledges it.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or stream) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import contextlib
import json
import logging
import threading
import time
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple

import confluent_kafka
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ClusterMetadata

from splitbrain.core.client import Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.json_text import json_text

PORT = 9092
TOPIC = "log"
PARTITIONS = 6
POLLED = 50
"""Maximum number of records returned by a poll."""
POLL_S = 0.02
IDLE_S = 0.2
"""After this time without an element a client looks whether the queue is empty."""
GROUP = "workers"
MEMBER_SETTINGS: dict[str, Any] = {
    "group.id": GROUP,
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": 1,
    "fetch.wait.max.ms": 10,  # a request may end later than the `poll` that sent it
}
MOST_MEMBERS = 60
"""Idle members leave the share group beyond this number. Kafka's limit is 200, but it also counts
members whose request to leave was lost."""
TRANSACTION_LIMIT_S = 10.0
"""After this time the coordinator aborts a transaction whose producer is gone."""
_DISABLED_LOGGER = logging.getLogger(f"{__name__}.librdkafka")
"""Even at log level 0 a producer prints its fatal errors, which the history has anyway."""
_DISABLED_LOGGER.disabled = True


class NoTopicError(Exception):
    """A broker's metadata say that a topic which is to be read does not exist."""


class AbortedError(Exception):
    """A transaction was aborted on purpose."""


class NotReadyError(Exception):
    """A queue's topic has no leader yet, or a dequeue got no record although some may remain.

    In the second case, other members of the share group may have locked those records.
    """


class Connection(NamedTuple):
    """What a client of either data type needs."""

    producer: Producer
    consumer: Consumer


class KafkaClient(DatabaseClient[Connection]):
    """What the clients of all data types have in common.

    addresses: of the nodes.
    acks: which replicas must have a record before it counts as sent.
    """

    errors: ClassVar = {
        NoTopicError: Meaning.ABSENT,
        AbortedError: Meaning.REFUSED,
        NotReadyError: Meaning.REFUSED,
    }
    codes: ClassVar = dict.fromkeys(
        (KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.INVALID_RECORD), Meaning.REFUSED
    )
    """The errors that prove that a record was not stored, since any attempt to send it gets them.

    librdkafka sends a record again when the leader changes, whatever its settings. So any other
    error may come from a retry, after an earlier attempt has succeeded. See errors.md."""
    _deadline_s = 0.0

    def __init__(self, addresses: Mapping[str, str], acks: str | int = "all") -> None:
        super().__init__(addresses)
        self._acks = acks
        self._existing_topics: set[str] = set()

    def limit(self, connection: Connection, timeout_s: float) -> None:
        self._deadline_s = time.monotonic() + timeout_s

    def code(self, error: Exception) -> int | None:
        return code_of(error)

    def _left_s(self) -> float:
        return max(0.0, self._deadline_s - time.monotonic())

    def _settings(self) -> dict[str, Any]:
        """Return the settings of producers and consumers, which first ask the client's node."""
        return settings(self.address) | {
            "reconnect.backoff.max.ms": 500,
            "topic.metadata.refresh.fast.interval.ms": 50,
        }

    def _producer(self, timeout_s: float, others: Mapping[str, Any] | None = None) -> Producer:
        """Return a connected producer.

        Raises: KafkaException if the client's node does not answer.
        """
        # Brokers recognise a record that is sent again, but only with acks=all.
        retrying = {"enable.idempotence": True} if self._acks == "all" else {"retries": 0}
        producer_settings = {"acks": self._acks, "linger.ms": 0, **retrying, **(others or {})}
        producer = Producer(self._settings() | producer_settings | {"logger": _DISABLED_LOGGER})
        try:
            producer.list_topics(TOPIC, timeout=timeout_s)
        except KafkaException:
            producer.close()
            raise
        return producer

    def _consumer(self) -> Consumer:
        """Return a consumer that reads where it is told to."""
        self._existing_topics = set()
        return Consumer(
            self._settings()
            | {
                "group.id": "none",  # required, though nothing is committed
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                # A broker that was cut off may lack the requested offset. The read must then fail,
                # instead of silently starting at another offset.
                "auto.offset.reset": "error",
                "fetch.wait.max.ms": 10,
            }
        )

    def _send(
        self, producer: Producer, topic: str, value: Value, record_key: str = ""
    ) -> int | None:
        """Send a record, and return its offset if the broker reports it.

        Raises: KafkaException, TimeoutError.
        """
        reports: list[tuple[KafkaError | None, Message]] = []

        def record_delivery(error: KafkaError | None, message: Message) -> None:
            reports.append((error, message))

        # The records of queues have no key, and their topics have only one partition.
        partition = partition_of(record_key) if record_key else 0
        producer.produce(
            topic, json_text(value), record_key, partition, on_delivery=record_delivery
        )
        producer.flush(self._left_s())
        if not reports:
            raise TimeoutError
        error, message = reports[0]
        if error is not None:
            raise KafkaException(error)
        offset = message.offset()
        return None if offset is None or offset < 0 else offset

    def _read_records(
        self, consumer: Consumer, topic: str, start: int = 0, partition: int = 0
    ) -> Iterator[tuple[int, Message]]:
        """Yield the offset and the message of each committed record, from `start` to the end.

        Raises: KafkaException, TimeoutError.
        """
        # Check that the topic exists, since a consumer would wait for a missing one without an
        # error.
        if topic not in self._existing_topics:
            error = consumer.list_topics(topic, timeout=self._left_s()).topics[topic].error
            if error is not None and error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                raise NoTopicError(topic)
            self._existing_topics.add(topic)
        consumer.assign([TopicPartition(topic, partition, start)])
        while (message := consumer.poll(self._left_s())) is not None:
            error = message.error()
            offset = message.offset()
            if error is not None and error.code() == KafkaError._PARTITION_EOF:  # noqa: SLF001
                return
            if error is not None:
                raise KafkaException(error)
            assert offset is not None
            yield offset, message
        raise TimeoutError


class Logs(KafkaClient):
    """Logs, each the records with one key in a partition.

    positions: the next offset to read from a log, by session and key.
    transactional: whether each record is sent in a transaction, of which every fourth is aborted.
        Polls return committed records only, in any case.
    records_per_transaction: how many records each transaction sends.
    """

    def __init__(
        self,
        addresses: Mapping[str, str],
        positions: dict[tuple[int, str], int],
        acks: str | int = "all",
        *,
        transactional: bool = False,
        records_per_transaction: int = 1,
    ) -> None:
        super().__init__(addresses, acks)
        self._positions = positions
        self._is_transactional = transactional
        self._records_per_transaction = records_per_transaction

    def connect(self, timeout_s: float) -> Connection:
        transaction_settings = {
            "transactional.id": f"session-{self.session}",
            "transaction.timeout.ms": int(TRANSACTION_LIMIT_S * 1000),
        }
        producer = self._producer(timeout_s, transaction_settings if self._is_transactional else {})
        if self._is_transactional:
            producer.init_transactions(timeout_s)
        return Connection(producer, self._consumer())

    def disconnect(self, connection: Connection) -> None:
        connection.producer.purge()
        if not self._is_transactional:  # closing would wait until an open transaction is aborted
            connection.producer.close()
        connection.consumer.close()

    def send(self, connection: Connection, key: Value, value: Value) -> Reply:
        """Append a value to a log, and return its offset."""
        producer = connection.producer
        record_key = json_text(key)
        if not self._is_transactional:
            self.has_changed = True
            return Ok(self._send(producer, TOPIC, value, record_key))
        return Ok(self._send_in_transaction(producer, record_key, value))

    def _send_in_transaction(self, producer: Producer, record_key: str, value: Value) -> int | None:
        """Send a record among padding records with other keys, and return its offset.

        A hash of the value decides at which place the real record is sent. If Kafka applies only a
        part of a transaction, polls can therefore miss a committed value, or see an aborted one.

        Raises: AbortedError if the value is a multiple of four: those are aborted on purpose.
        """
        producer.begin_transaction()
        value_position = zlib.crc32(json_text(value).encode()) % self._records_per_transaction
        offset = None
        for position in range(self._records_per_transaction):
            if position == value_position:
                offset = self._send(producer, TOPIC, value, record_key)
            else:
                self._send(producer, TOPIC, value, f"{record_key} with {position}")
        if isinstance(value, int) and value % 4 == 0:
            producer.abort_transaction(self._left_s())
            raise AbortedError
        self.has_changed = True  # nothing happens before the commit is requested
        producer.commit_transaction(self._left_s())
        return offset

    def poll(self, connection: Connection, key: Value, start: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        record_key = json_text(key)
        position_key = (self.session, record_key)
        offset = start if isinstance(start, int) else self._positions.get(position_key, 0)
        records: list[Value] = []
        for record_offset, message in self._read_records(
            connection.consumer, TOPIC, offset, partition_of(record_key)
        ):
            offset = record_offset + 1
            if message.key() == record_key.encode():
                records.append([record_offset, _value(message)])
                if len(records) == POLLED:
                    break
        self._positions[position_key] = offset
        return Ok(records)


@dataclass(eq=False)
class Member:
    """A member of the share group, which receives the records of some queues.

    A record may arrive after the poll that requested it has ended. It then stays locked, and out of
    reach for other members, until this member polls again. The clients of a node therefore share
    one member for each queue, so that any of them can pick the record up.
    """

    topics: Sequence[str]
    turn: threading.Lock = field(default_factory=threading.Lock)
    """Held by the client that uses the member."""
    consumer: confluent_kafka.ShareConsumer | None = None
    """None while the member is not in the group."""
    used_s: float = 0.0
    """When it last asked for a record."""

    def close(self) -> None:
        """Leave the group in the background, since the broker may not answer."""
        consumer = self.consumer
        self.consumer = None
        if consumer is not None:
            threading.Thread(target=consumer.close, name="leave-group", daemon=True).start()


class Queues(KafkaClient):
    """Queues, each a topic whose records are taken by the members of one share group.

    The group delivers a record again if it is not acknowledged. So a record that was received
    counts as dequeued, whatever happened to its acknowledgement.

    All clients share these arguments:

    topics: for each queue's key, the number in the name of its topic.
    unused: yields the numbers for new queues.
    received: for each topic that exists, the records that any client received.
    members: the members of the share group, by node and topic.
    connected: the sessions of all clients that are connected.
    create: creates a topic, given the address of a node, the topic's name and a time limit.
    """

    def __init__(
        self,
        addresses: Mapping[str, str],
        *,
        topics: dict[str, int],
        unused: Iterator[int],
        received: dict[str, set[str]],
        members: dict[tuple[str, str], Member],
        connected: set[int],
        create: Callable[..., None],
        acks: str | int = "all",
    ) -> None:
        super().__init__(addresses, acks)
        self._topic_number_by_key = topics
        self._unused_topic_numbers = unused
        self._received = received
        self._members = members
        self._connected_sessions = connected
        self._create_topic = create

    def connect(self, timeout_s: float) -> Connection:
        connection = Connection(self._producer(timeout_s), self._consumer())
        self._connected_sessions.add(self.session)
        return connection

    def disconnect(self, connection: Connection) -> None:
        self._connected_sessions.discard(self.session)
        # The last client to disconnect closes the shared members.
        while self._members and not self._connected_sessions:
            self._members.popitem()[1].close()
        connection.producer.purge()
        connection.producer.close()
        connection.consumer.close()

    def enqueue(self, connection: Connection, key: Value, value: Value) -> Reply:
        topic = self._get_or_create_topic(connection.producer, key)
        self.has_changed = True
        self._send(connection.producer, topic, value)
        return Ok()

    def dequeue(self, connection: Connection, key: Value, _: Value) -> Reply:
        """Poll the share group until a record arrives or the queue proves to be empty.

        `has_changed` stays False, since a record that was not acknowledged is delivered again.

        Raises: NotReadyError if neither happens in time.
        """
        topic = self._get_or_create_topic(connection.producer, key)
        member = self._members.setdefault((self.node, topic), Member([topic]))
        while True:
            message = self._receive_in_turn(member, topic)
            if message is not None:
                return Ok(_value(message))
            if self._is_empty(connection.consumer, topic):
                return Ok(applied=False)
            if not self._left_s():
                raise NotReadyError

    def _receive_in_turn(self, member: Member, topic: str) -> Message | None:
        """Wait until no other client uses a member, and receive; None if either takes too long."""
        if not member.turn.acquire(timeout=self._left_s()):
            return None
        try:
            return self._receive(member, topic)
        except Exception:
            member.close()
            raise
        finally:
            member.turn.release()

    def _receive(self, member: Member, topic: str) -> Message | None:
        """Return a record and acknowledge it; return None if none arrives for a while.

        Raises: KafkaException.
        """
        member.used_s = time.monotonic()
        if member.consumer is None:
            self._make_room()
            member.consumer = confluent_kafka.ShareConsumer(self._settings() | MEMBER_SETTINGS)
            member.consumer.subscribe([*member.topics])
        messages: list[Message] = [*member.consumer.poll(min(IDLE_S, self._left_s()))]
        # A dequeue takes one record. Any further ones are handed back to the group.
        for message in messages:
            if (error := message.error()) is not None:
                raise KafkaException(error)
            is_first = message is messages[0]
            kinds = confluent_kafka.AcknowledgeType
            kind = kinds.ACCEPT if is_first else kinds.RELEASE
            member.consumer.acknowledge(message, kind)
        if not messages:
            return None
        self._received[topic].add(_identity(messages[0]))
        with contextlib.suppress(KafkaException, RuntimeError):
            member.consumer.commit_sync(self._left_s())
        return messages[0]

    def _make_room(self) -> None:
        """Let the members that have been idle longest leave the group, if it is full."""
        joined = [member for member in self._members.copy().values() if member.consumer is not None]
        joined.sort(key=lambda member: -member.used_s)
        # Keep the most recently used ones, with room for one more. Skip any that is in use.
        for member in joined[MOST_MEMBERS - 1 :]:
            if member.turn.acquire(blocking=False):
                member.close()
                member.turn.release()

    def _get_or_create_topic(self, producer: Producer, key: Value) -> str:
        """Return the topic of a queue, which is created if it does not exist.

        Raises: KafkaException, NotReadyError.
        """
        name = json_text(key)
        if name not in self._topic_number_by_key:
            # Another client's thread may assign a number at the same time; the first one wins.
            self._topic_number_by_key.setdefault(name, next(self._unused_topic_numbers))
        topic = queue_topic(self._topic_number_by_key[name])
        # A topic is in `_received` once it is known to exist and to have a leader.
        if topic not in self._received:
            self._create_topic(self.address, topic, limit_s=self._left_s())
            while not _has_leader(producer.list_topics(topic, timeout=self._left_s())):
                if not self._left_s():
                    raise NotReadyError
                time.sleep(POLL_S)
            self._received.setdefault(topic, set())
        return topic

    def _is_empty(self, consumer: Consumer, topic: str) -> bool:
        """Read the whole topic, and return whether clients have received all its records.

        An empty poll of the share group would not prove that. A poll also returns nothing while
        other members hold the records, and while the group is changing.
        """
        received = self._received[topic]
        records = self._read_records(consumer, topic)
        with contextlib.suppress(TimeoutError):
            return all(_identity(message) in received for _, message in records)
        return False


DATA_TYPES = (Logs, Queues)


def open_admin(config: dict[str, Any]) -> contextlib.AbstractContextManager[AdminClient]:
    """Return an `AdminClient` for a `with` block, also in older versions that a test may pin."""
    admin = AdminClient(config)
    return admin if hasattr(admin, "__enter__") else contextlib.nullcontext(admin)


def settings(address: str) -> dict[str, Any]:
    """Return what librdkafka needs to ask one broker, without a log on standard error."""
    driver_settings = settings_at(address, port=PORT, log_level=0)
    return {"bootstrap.servers": f"{address}:{driver_settings.pop('port')}", **driver_settings}


def code_of(error: Exception) -> int | None:
    """Return the code of a KafkaException, None for other errors."""
    if isinstance(error, KafkaException) and isinstance(error.args[0], KafkaError):
        return error.args[0].code()
    return None


def partition_of(name: str) -> int:
    """Return the partition of a key. Summing its bytes spreads keys such as 1, 2, 3 evenly."""
    return sum(name.encode()) % PARTITIONS


def queue_topic(number: int) -> str:
    """Return the name of a topic for a queue."""
    return f"queue-{number}"


def _has_leader(metadata: ClusterMetadata) -> bool:
    """Return whether the first partition of the only topic has a leader."""
    (topic,) = metadata.topics.values()
    return 0 in topic.partitions and topic.partitions[0].leader >= 0


def _identity(message: Message) -> str:
    """Identify a record by both its value and its offset.

    Neither suffices: values may repeat, and Kafka reuses the offsets of records that it has lost.
    """
    return f"{json_text(_value(message))} at {message.offset()}"


def _value(message: Message) -> Value:
    value: Value = json.loads(message.value() or b"null")
    return value
