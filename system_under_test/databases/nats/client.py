"""Clients of JetStream, using nats-py.

All data is in one *stream*, a replicated log whose messages have sequence numbers. Each message has
a *subject*, which here names the data type and the key. A *consumer* is a cursor on the server that
delivers the messages of a subject, and an *inbox* is a temporary subject on which a client receives
them.

An operation is a method that gets the connection, the key and the argument. It sets `has_changed`,
directly or through a helper, when it sends a request that may change data. An error before that
means that the operation had no effect. After that, `meaning` decides: REFUSED, MOVED (connect
again) and ABSENT (no such table or stream) mean no effect, and UNKNOWN means that the outcome is
unknown.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import ClassVar, cast

import nats
from nats.aio.client import Client as Connection
from nats.aio.msg import Msg
from nats.errors import NoRespondersError
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig, Header
from nats.js.errors import APIError, NoStreamResponseError, NotFoundError

from splitbrain.core.client import Ok, Reply
from splitbrain.core.value import Value, same
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.event_loop_client import EventLoopClient
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.client.names import name_of

PORT = 4222
STREAM = "splitbrain"
WAIT_S = 60.0
"""More than any operation may take; operations have their own time limit."""
POLLED = 16
"""Maximum number of messages that an operation requests one by one."""
ACK_WAIT_S = 4.0
"""Time after which an unacknowledged message is redelivered."""

NOTHING_THERE = "404"
"""The status with which a consumer answers when it has no message to deliver."""
# JetStream's error codes for "no message found" and "stream not found".
NO_MESSAGE = 10037
NO_STREAM = 10059
LOST_RACE = (10071, 10164)
"""The codes for a message whose subject has another last message, or is about to get one."""
CAS_TRIES = 5


async def connect(address: str) -> Connection:
    """Connect to one server, without reconnecting when the connection is lost."""

    async def ignore(_: Exception) -> None:
        """Ignore errors that the waiting operation receives as well."""

    return await nats.connect(f"nats://{address}:{PORT}", allow_reconnect=False, error_cb=ignore)


class JetStreamClient(EventLoopClient[JetStreamContext]):
    """A connection to one server.

    addresses: the address of each node.
    positions: the next offset to read from a log, by session and subject.
    """

    errors: ClassVar = {
        NoRespondersError: Meaning.REFUSED,
        NoStreamResponseError: Meaning.REFUSED,
    }
    codes: ClassVar = dict.fromkeys(
        (10002, 10054, 10060, 10070, 10071, 10097, 10164), Meaning.REFUSED
    ) | {NO_STREAM: Meaning.ABSENT}
    """JetStream error codes after which no server stores the message; the file errors.md
    explains them. 10077 is deliberately missing. It means that the leader could not store a message
    on which the servers had already agreed, so other servers may have stored it.
    """
    server: Connection

    def __init__(self, addresses: Mapping[str, str], positions: dict[tuple[int, str], int]) -> None:
        super().__init__(addresses)
        self._positions = positions

    async def connect(self, timeout_s: float) -> JetStreamContext:
        self.server = await connect(self.address)
        return self.server.jetstream(timeout=WAIT_S)

    async def disconnect(self, connection: JetStreamContext) -> None:
        await self.server.close()

    def code(self, error: Exception) -> int | None:
        return error.err_code if isinstance(error, APIError) else None


class Registers(JetStreamClient):
    """Registers, as in NATS's key-value buckets: the last message of a subject is the value."""

    async def read(self, js: JetStreamContext, key: Value, _: Value) -> Reply:
        value, sequence_number = await _read_register(js, key)
        return Ok(value, version=sequence_number or None)

    async def write(self, js: JetStreamContext, key: Value, value: Value) -> Reply:
        stored = await self.change(js.publish(_subject("register", key), _encode(value)))
        return Ok(version=stored.seq)

    async def cas(self, js: JetStreamContext, key: Value, argument: Value) -> Reply:
        """Read again after a lost race, which is no sign of an outage, and so should not fail."""
        old, new = cast("list[Value]", argument)
        for _ in range(CAS_TRIES - 1):
            try:
                return await self._try_swap(js, key, old, new)
            except APIError as error:
                if error.err_code not in LOST_RACE:
                    raise
        return await self._try_swap(js, key, old, new)

    async def _try_swap(self, js: JetStreamContext, key: Value, old: Value, new: Value) -> Reply:
        value, sequence_number = await _read_register(js, key)
        if not same(value, old):
            return Ok(applied=False)
        expected = {Header.EXPECTED_LAST_SUBJECT_SEQUENCE.value: str(sequence_number)}
        swap = js.publish(_subject("register", key), _encode(new), headers=expected)
        return Ok(version=(await self.change(swap)).seq)


class Sets(JetStreamClient):
    """Sets whose elements are the messages of a subject."""

    async def add(self, js: JetStreamContext, key: Value, element: Value) -> Reply:
        await self.change(js.publish(_subject("set", key), _encode(element)))
        return Ok()

    async def read(self, js: JetStreamContext, key: Value, _: Value) -> Reply:
        """Return the elements: by one request each if they are few, otherwise by a consumer."""
        subject = _subject("set", key)
        elements = []
        counts = (await js.stream_info(STREAM, subjects_filter=subject)).state.subjects or {}
        if counts.get(subject, 0) >= POLLED:
            return Ok(await self._consume(js, subject))
        async for _number, element in _messages(js, subject, 1):
            elements.append(element)
            if len(elements) == POLLED:  # the set has grown since it was counted
                return Ok(await self._consume(js, subject))
        return Ok(elements)

    async def _consume(self, js: JetStreamContext, subject: str) -> list[Value]:
        """Return all messages of one replica, up to the last that the stream's leader has.

        After data was lost, replicas may give the same message different sequence numbers. All
        elements are therefore read from a single replica.

        Raises: TimeoutError when the replica lacks that message, or one is lost on its way.
        """
        leaders_last = await js.get_last_msg(STREAM, subject)
        elements: list[Value] = []
        inbox = await self.server.subscribe(self.server.new_inbox())
        await js.add_consumer(STREAM, _make_set_consumer(subject, inbox.subject))
        # Read until the leader's last message has arrived, which is recognised by its content, and
        # the replica has either reached that message's number or has nothing more.
        has_leaders_last = is_at_end = False
        while not (has_leaders_last and is_at_end):
            message = await inbox.next_msg(timeout=WAIT_S)
            elements.append(json.loads(message.data))
            sequence = message.metadata.sequence
            # A consumer numbers its deliveries from 1, so a gap shows a lost one.
            if sequence.consumer != len(elements):
                reason = "a message of the consumer did not arrive"
                raise TimeoutError(reason)
            has_leaders_last = has_leaders_last or message.data == leaders_last.data
            is_at_end = (
                sequence.stream >= (leaders_last.seq or 0) or not message.metadata.num_pending
            )
        await inbox.unsubscribe()
        return elements


class Logs(JetStreamClient):
    """Logs, each a subject."""

    async def send(self, js: JetStreamContext, key: Value, value: Value) -> Reply:
        stored = await self.change(js.publish(_subject("log", key), _encode(value)))
        return Ok(stored.seq)

    async def poll(self, js: JetStreamContext, key: Value, start: Value) -> Reply:
        """Return `[offset, value]` pairs from an offset on; None continues after the last poll."""
        subject = _subject("log", key)
        position_key = (self.session, subject)
        start_at = start if isinstance(start, int) else self._positions.get(position_key, 1)
        records: list[Value] = []
        async for offset, value in _messages(js, subject, start_at):
            records.append([offset, value])
            start_at = offset + 1
            if len(records) == POLLED:
                break
        self._positions[position_key] = start_at
        return Ok(records)


class Queues(JetStreamClient):
    """Queues, each a subject with a shared consumer; clients acknowledge what they receive.

    Unacknowledged messages are redelivered. So a message that was received counts as dequeued,
    whatever happened to its acknowledgement, and when none was received nothing was dequeued.
    """

    def __init__(self, addresses: Mapping[str, str], positions: dict[tuple[int, str], int]) -> None:
        super().__init__(addresses, positions)
        self._existing_consumers: set[str] = set()

    async def enqueue(self, js: JetStreamContext, key: Value, value: Value) -> Reply:
        await self.change(js.publish(_subject("task", key), _encode(value)))
        return Ok()

    async def dequeue(self, js: JetStreamContext, key: Value, _: Value) -> Reply:
        message = await self._fetch_next(js, key, unacknowledged=0)
        if message is None:
            return Ok(applied=False)
        await self._acknowledge([message])
        return Ok(json.loads(message.data))

    async def drain(self, js: JetStreamContext, key: Value, _: Value) -> Reply:
        """Dequeue all messages. After an error, hand them back for redelivery with `nak`."""
        messages: list[Msg] = []
        try:
            while (
                message := await self._fetch_next(js, key, unacknowledged=len(messages))
            ) is not None:
                messages.append(message)
                await self._take_pending(key, messages)
        except BaseException:
            for message in messages:
                await message.nak()
            raise
        await self._acknowledge(messages)
        return Ok([json.loads(message.data) for message in messages])

    async def _take_pending(self, key: Value, messages: list[Msg]) -> None:
        """Fetch the messages that were queued behind the last of `messages`, and append them.

        One request for all of them is much faster than one for each.
        """
        count = messages[-1].metadata.num_pending
        if not count:
            return
        inbox = await self.server.subscribe(self.server.new_inbox())
        request = _encode({"batch": count, "no_wait": True})
        await self.server.publish(_next_subject(key), request, reply=inbox.subject)
        for _ in range(count):
            message = await inbox.next_msg(timeout=WAIT_S)
            # A message with a status carries no data, and ends the batch.
            if Header.STATUS.value in (message.headers or {}):
                break
            messages.append(message)
        await inbox.unsubscribe()

    async def _acknowledge(self, messages: Sequence[Msg]) -> None:
        answers = (message.ack_sync(timeout=WAIT_S) for message in messages)
        await self.change(asyncio.gather(*answers, return_exceptions=True))

    async def _fetch_next(
        self, js: JetStreamContext, key: Value, unacknowledged: int
    ) -> Msg | None:
        """Return the next message, or None when the queue is empty.

        unacknowledged: how many messages the caller itself has not acknowledged yet.
        Raises: TimeoutError while other clients hold messages, which may be redelivered.
        """
        message = await self._request_message(js, key)
        if message is not None:
            return message

        # Nothing was delivered. The queue is empty only if no other client holds a message.
        consumer = await js.consumer_info(STREAM, name_of(key))
        are_held_by_others = (consumer.num_ack_pending or 0) > unacknowledged
        if consumer.num_pending or are_held_by_others:
            reason = "other clients have unacknowledged messages"
            raise TimeoutError(reason)
        return None

    async def _request_message(self, js: JetStreamContext, key: Value) -> Msg | None:
        """Ask a queue's consumer, which is created if necessary, for a message if it has one."""
        name = name_of(key)
        if name not in self._existing_consumers:
            await js.add_consumer(STREAM, _make_queue_consumer(key))
        # Forget the consumer until it has answered. If it is gone, the next call creates it again.
        self._existing_consumers.discard(name)
        # `old_style` gives the request an inbox of its own. Otherwise the library would match the
        # answer by its subject, but a delivered message keeps the subject that it was stored with.
        message = await self.server.request(
            _next_subject(key), b'{"batch":1,"no_wait":true}', timeout=WAIT_S, old_style=True
        )
        status = (message.headers or {}).get(Header.STATUS.value)
        if status not in (None, NOTHING_THERE):
            # No message was delivered, and this error counts as a refusal.
            raise NoRespondersError
        self._existing_consumers.add(name)
        return message if status is None else None


DATA_TYPES = (Registers, Sets, Logs, Queues)


def _next_subject(key: Value) -> str:
    return f"$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{name_of(key)}"


def _make_queue_consumer(key: Value) -> ConsumerConfig:
    return ConsumerConfig(
        durable_name=name_of(key),
        filter_subject=_subject("task", key),
        ack_wait=ACK_WAIT_S,
        max_ack_pending=-1,
    )


def _make_set_consumer(subject: str, inbox: str) -> ConsumerConfig:
    """Return a consumer that sends each message once, and is removed when nobody listens."""
    return ConsumerConfig(
        filter_subject=subject,
        deliver_subject=inbox,
        ack_policy=AckPolicy.NONE,
        inactive_threshold=1.0,
        mem_storage=True,
    )


async def _read_register(js: JetStreamContext, key: Value) -> tuple[Value, int]:
    """Return a register's value and sequence number; None and 0 if it was never written."""
    try:
        message = await js.get_last_msg(STREAM, _subject("register", key))
    except NotFoundError as error:
        if error.err_code != NO_MESSAGE:
            raise
        return None, 0
    return json.loads(message.data or b"null"), message.seq or 0


async def _messages(
    js: JetStreamContext, subject: str, start: int
) -> AsyncIterator[tuple[int, Value]]:
    """Yield a subject's messages with their sequence numbers, as the stream's leader has them."""
    while True:
        try:
            message = await js.get_msg(STREAM, seq=start, subject=subject, next=True)
        except NotFoundError as error:
            if error.err_code != NO_MESSAGE:
                raise
            return
        assert message.seq is not None
        yield message.seq, json.loads(message.data or b"null")
        start = message.seq + 1


def _subject(kind: str, key: Value) -> str:
    return f"{kind}.{name_of(key)}"


def _encode(value: Value) -> bytes:
    return json_text(value).encode()
