"""Clients of Hazelcast, one for each data type, and others for those of its CP subsystem.

Values are stored as JSON text.

The *CP subsystem* is the part of Hazelcast that uses Raft. An operation is a method that gets the
connection, the key and the argument. `Fail` means that it had no effect, and `Info` that its
outcome is unknown.
"""

import json
import logging
from threading import Thread
from typing import cast

from hazelcast.client import HazelcastClient
from hazelcast.config import ReconnectMode
from hazelcast.errors import IllegalMonitorStateError, LockOwnershipLostError
from hazelcast.future import Future
from hazelcast.proxy.cp.atomic_reference import AtomicReference
from hazelcast.proxy.map import Map
from hazelcast.proxy.multi_map import MultiMap
from hazelcast.proxy.queue import Queue

from splitbrain import ConnectedClient, Fail, Info, Ok, Reply, Value
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.client.names import name_of

PORT = 5701

# Silence the library's log. Its errors also reach the operations, as exceptions.
logging.getLogger("hazelcast").addHandler(logging.NullHandler())


class MemberClient(ConnectedClient[HazelcastClient]):
    """A connection to one member, which forwards requests to those that have the data.

    The library has no time limit for answers: the harness gives up operations that take too long.
    """

    has_changed = False
    """Whether the current operation has sent a request that may change data."""

    def connect(self, timeout_s: float) -> HazelcastClient:
        return HazelcastClient(
            cluster_members=[f"{self.address}:{PORT}"],
            smart_routing=False,
            cluster_connect_timeout=timeout_s,
            connection_timeout=timeout_s,
            # The library retries a request only within this time, so this turns retries off.
            invocation_timeout=1e-9,
            reconnect_mode=ReconnectMode.OFF,
        )

    def disconnect(self, connection: HazelcastClient) -> None:
        """Close a connection in the background: closing its session has no time limit."""
        Thread(target=connection.shutdown, name="hazelcast-shutdown", daemon=True).start()

    def limit(self, connection: HazelcastClient, timeout_s: float) -> None:
        """Prepare for the next operation.

        The base class calls this to set a time limit, but the library has no such setting.

        Raises: ConnectionError if the connection is lost.
        """
        self.has_changed = False
        if not connection.lifecycle_service.is_running():
            raise ConnectionError("the connection is lost")

    def only_reads(self, f: str, argument: Value) -> bool:
        """Return whether no change was requested yet, so that a failure means no effect."""
        return not self.has_changed

    def change[T](self, request: Future[T]) -> T:
        """Wait for the answer to a request that may change data.

        `has_changed` is set first, since the request may take effect even if no answer arrives.
        """
        self.has_changed = True
        return request.result()


class Registers(MemberClient):
    """Registers, each an entry of a map."""

    def read(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        return Ok(_value(_map(hazelcast, "register").get(json_text(key)).result()))

    def write(self, hazelcast: HazelcastClient, key: Value, value: Value) -> Reply:
        self.change(_map(hazelcast, "register").set(json_text(key), json_text(value)))
        return Ok()

    def cas(self, hazelcast: HazelcastClient, key: Value, argument: Value) -> Reply:
        old, new = map(json_text, cast("list[Value]", argument))
        registers = _map(hazelcast, "register")
        name = json_text(key)
        # A missing entry counts as null too. `put_if_absent` returns None if it has written.
        if old == "null" and self.change(registers.put_if_absent(name, new)) is None:
            return Ok()
        return Ok(applied=self.change(registers.replace_if_same(name, old, new)))


class Sets(MemberClient):
    """Sets, each the values of a key in a multimap."""

    def add(self, hazelcast: HazelcastClient, key: Value, element: Value) -> Reply:
        self.change(self._elements(hazelcast).put(json_text(key), json_text(element)))
        return Ok()

    def read(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        elements = self._elements(hazelcast).get(json_text(key)).result()
        return Ok([json.loads(element) for element in elements or ()])

    def _elements(self, hazelcast: HazelcastClient) -> MultiMap[str, str]:
        return hazelcast.get_multi_map("set")


class Queues(MemberClient):
    """Queues."""

    def enqueue(self, hazelcast: HazelcastClient, key: Value, value: Value) -> Reply:
        self.change(self._queue(hazelcast, key).offer(json_text(value)))
        return Ok()

    def dequeue(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        element = self.change(self._queue(hazelcast, key).poll())
        return Ok(applied=False) if element is None else Ok(_value(element))

    def _queue(self, hazelcast: HazelcastClient, key: Value) -> Queue[str]:
        return hazelcast.get_queue(f"queue-{name_of(key)}")


class Locks(MemberClient):
    """Locks, each that of a key of a map."""

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        """Perform an operation, but report a failed release as having an unknown outcome.

        The lock is still released later, when the holder's connection ends.
        """
        reply = super().invoke(f, key, argument, timeout_s)
        return Info(reply.error) if f == "release" and isinstance(reply, Fail) else reply

    def acquire(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        return Ok(applied=self.change(_map(hazelcast, "lock").try_lock(json_text(key))))

    def release(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        return self._unlock(_map(hazelcast, "lock").unlock(json_text(key)))

    def _unlock(self, request: Future[None]) -> Reply:
        """Wait until a lock is released; the reply says whether this client held it."""
        try:
            self.change(request)
        except IllegalMonitorStateError, LockOwnershipLostError:
            return Ok(applied=False)
        return Ok()


class CpRegisters(MemberClient):
    """Registers of the CP subsystem."""

    def read(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        return Ok(_value(self._register(hazelcast, key).get().result()))

    def write(self, hazelcast: HazelcastClient, key: Value, value: Value) -> Reply:
        self.change(self._register(hazelcast, key).set(_text(value)))
        return Ok()

    def cas(self, hazelcast: HazelcastClient, key: Value, argument: Value) -> Reply:
        old, new = map(_text, cast("list[Value]", argument))
        swap = self._register(hazelcast, key).compare_and_set(old, new)
        return Ok(applied=self.change(swap))

    def _register(self, hazelcast: HazelcastClient, key: Value) -> AtomicReference[str | None]:
        return hazelcast.cp_subsystem.get_atomic_reference(f"register-{name_of(key)}")


class CpLocks(Locks):
    """Locks of the CP subsystem, which have fencing tokens."""

    def acquire(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        token = self.change(hazelcast.cp_subsystem.get_lock(f"lock-{name_of(key)}").try_lock())
        return Ok(token) if token else Ok(applied=False)

    def release(self, hazelcast: HazelcastClient, key: Value, _: Value) -> Reply:
        return self._unlock(hazelcast.cp_subsystem.get_lock(f"lock-{name_of(key)}").unlock())


class Client(Registers, Queues, Locks):
    """Registers, queues and locks in one class. Sets are apart, as their `read` would collide."""


class CpClient(CpRegisters, CpLocks):
    """The data types of the CP subsystem."""


def _map(hazelcast: HazelcastClient, name: str) -> Map[str, str]:
    return hazelcast.get_map(name)


def _text(value: Value) -> str | None:
    """Encode a value for an `AtomicReference`. Null stays None, which a new reference holds."""
    return None if value is None else json_text(value)


def _value(text: str | None) -> Value:
    value: Value = None if text is None else json.loads(text)
    return value
