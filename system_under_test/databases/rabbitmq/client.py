"""Clients of RabbitMQ over AMQP, using aio-pika.

An operation is a method that gets the channel, the key and the argument. It awaits a request that
may change data through `self.change`, so that the base class can judge an exception. Before the
first such request, the operation had no effect (`Fail`). After it, the outcome is unknown (`Info`),
unless `errors` lists the exception as a refusal.
"""

import asyncio
import contextlib
import json
import logging
from collections.abc import Mapping
from typing import ClassVar

import aio_pika
from aio_pika.abc import AbstractChannel, AbstractConnection, AbstractIncomingMessage, AbstractQueue
from aio_pika.exceptions import CONNECTION_EXCEPTIONS, PublishError

from splitbrain.core.client import Fail, Info, Ok, Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.connected_client import Meaning
from splitbrain.system_under_test.client.database_client import SessionLocks
from splitbrain.system_under_test.client.event_loop_client import EventLoopClient
from splitbrain.system_under_test.client.names import name_of

PORT = 5672
POLL_S = 0.01
PREFETCH = 1000
"""How many unacknowledged messages a consumer may have."""
QUORUM = {"x-queue-type": "quorum"}
UNLIMITED = {"x-delivery-limit": -1}
"""Without it, quorum queues from 4.0 on drop a message that was returned 20 times, such as the
message that represents a lock. RabbitMQ 3 has no such limit, and reads a negative one as 0."""

# Keep the libraries from printing errors, which the affected operation gets as exceptions anyway.
for library in ("aio_pika", "aiormq"):
    logging.getLogger(library).addHandler(logging.NullHandler())


def major(version: str) -> int:
    """Return the major version of a version such as "3.10.8"."""
    return int(version.partition(".")[0])


def adapt_queue_arguments(
    arguments: Mapping[str, str | int], version: str
) -> Mapping[str, str | int]:
    """Return the arguments for declaring a queue at a broker of this version."""
    # Only quorum queues, whose arguments include `QUORUM`, have a default limit on deliveries.
    is_limited = major(version) >= 4 and QUORUM.items() <= arguments.items()
    return {**arguments, **UNLIMITED} if is_limited else arguments


class RabbitClient(EventLoopClient[AbstractChannel]):
    """A connection with one channel, on which the broker confirms published messages.

    addresses: the address of each node.
    arguments: the AMQP arguments with which queues are declared, such as `QUORUM`.
    creators: for each lock the client that creates it; None once that is done.
    """

    errors: ClassVar = {PublishError: Meaning.REFUSED}
    _broker: AbstractConnection

    def __init__(
        self,
        addresses: Mapping[str, str],
        arguments: Mapping[str, str | int],
        creators: dict[str, RabbitClient | None],
    ) -> None:
        super().__init__(addresses)
        self._arguments = self._adapted_arguments = arguments
        self._creators = creators
        # For each lock that this client holds, its message and the channel that delivered it.
        self._locks: dict[str, tuple[AbstractChannel, AbstractIncomingMessage]] = {}
        self._queues: dict[str, AbstractQueue] = {}

    async def connect(self, timeout_s: float) -> AbstractChannel:
        """Connect to this client's node, and return the channel that operations get."""
        self._queues = {}
        self._broker = await aio_pika.connect(host=self.address, port=PORT, heartbeat=0)
        assert self._broker.transport is not None
        properties = self._broker.transport.connection.server_properties
        self._adapted_arguments = adapt_queue_arguments(self._arguments, str(properties["version"]))
        return await self._broker.channel(on_return_raises=True)

    async def disconnect(self, connection: AbstractChannel) -> None:
        await self._broker.close()

    async def queue(self, channel: AbstractChannel, key: Value) -> AbstractQueue:
        """Return the queue of a key, which is created if it does not exist."""
        name = name_of(key)
        if name not in self._queues:
            self._queues[name] = await channel.declare_queue(
                name, durable=True, arguments=dict(self._adapted_arguments)
            )
        return self._queues[name]

    async def publish(self, channel: AbstractChannel, queue: AbstractQueue, value: Value) -> None:
        """Publish a message to a queue, and wait until the broker has confirmed it."""
        body = json.dumps(value).encode()
        mode = aio_pika.DeliveryMode.PERSISTENT
        message = aio_pika.Message(body, delivery_mode=mode)
        await self.change(channel.default_exchange.publish(message, queue.name))


class Queues(RabbitClient):
    """Queues, one per key.

    Unacknowledged messages are redelivered. So a message that was received counts as dequeued,
    whatever happened to its acknowledgement, and when none was received nothing was dequeued.
    """

    async def enqueue(self, channel: AbstractChannel, key: Value, value: Value) -> Reply:
        await self.publish(channel, await self.queue(channel, key), value)
        return Ok()

    async def dequeue(self, channel: AbstractChannel, key: Value, _: Value) -> Reply:
        queue = await self.queue(channel, key)
        message = await queue.get(fail=False)
        if message is None:
            return Ok(applied=False)
        await self._acknowledge(message)
        return Ok(json.loads(message.body))

    async def drain(self, channel: AbstractChannel, key: Value, _: Value) -> Reply:
        """Dequeue all messages. They are acknowledged only at the end, so an error loses none."""
        queue = await self.queue(channel, key)
        messages: list[AbstractIncomingMessage] = []
        await channel.set_qos(prefetch_count=PREFETCH)
        while (message := await queue.get(fail=False)) is not None:
            messages.append(message)
            await _consume_waiting(queue, messages)
        if messages:
            await self._acknowledge(messages[-1])
        return Ok([json.loads(message.body) for message in messages])

    async def _acknowledge(self, last: AbstractIncomingMessage) -> None:
        """Acknowledge all messages up to this one."""
        with contextlib.suppress(*CONNECTION_EXCEPTIONS):
            await self.change(last.ack(multiple=True))


async def _consume_waiting(queue: AbstractQueue, messages: list[AbstractIncomingMessage]) -> None:
    """Consume the messages that were queued behind the last of `messages`, and append them.

    That is much faster than one `get` for each. The consumer is cancelled only once all expected
    messages are here, since any that arrived later would be missed.
    """

    async def take(message: AbstractIncomingMessage) -> None:
        messages.append(message)

    # The reply to a `get` says in `message_count` how many messages remain in the queue.
    expected = len(messages) + min(messages[-1].message_count or 0, PREFETCH)
    if expected == len(messages):
        return
    tag = await queue.consume(take)
    while len(messages) < expected:
        await asyncio.sleep(POLL_S)
    await queue.cancel(tag)


class Locks(RabbitClient, SessionLocks[AbstractChannel]):
    """Locks, one per key: a queue with one message, whose current consumer holds the lock."""

    async def acquire(self, channel: AbstractChannel, key: Value, _: Value) -> Reply:
        """Try to get the lock's only message, and keep it unacknowledged until the release."""
        queue = await self.queue(channel, key)
        # All clients share `_creators`. The first one to register there publishes the message, and
        # then sets the entry to None to say that the lock is ready.
        if self._creators.setdefault(queue.name, self) is self:
            await self.publish(channel, queue, "lock")
            self._creators[queue.name] = None
        if self._creators[queue.name] is not None:
            return Fail("another client is still creating the lock")
        message = await self.change(queue.get(fail=False))
        if message is None:
            return Ok(applied=False)
        self._locks[queue.name] = channel, message
        return Ok()

    async def release(self, channel: AbstractChannel, key: Value, _: Value) -> Reply:
        """Put the lock's message back into its queue."""
        queue = await self.queue(channel, key)
        if queue.name not in self._locks:
            return Ok(applied=False)
        holding_channel, message = self._locks.pop(queue.name)
        if holding_channel is not channel:
            return Info("the connection that held the lock is gone")
        await message.reject(requeue=True)
        return Ok()


DATA_TYPES = (Queues, Locks)
