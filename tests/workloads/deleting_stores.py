"""Correct systems with `delete`, as users wrote them before `register` deleted."""

import threading

from splitbrain import Fail, Ok, System
from splitbrain.system_under_test.databases.redis.client import Registers, Sets
from splitbrain.system_under_test.databases.redis.system import Redis


class Client:
    def __init__(self, store):
        self.store = store

    def open(self, node, session): ...

    def close(self): ...

    def invoke(self, f, key, argument, timeout_s):
        with self.store.lock:
            return self.store.perform(f, key, argument)


class Store(System):
    functions = frozenset({"read", "write", "delete"})
    recovery_bound_s = 0.2

    def __init__(self, answer="value"):
        self.answer, self.values, self.lock = answer, {}, threading.Lock()

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        return lambda: Client(self)

    def perform(self, f, key, argument):
        if f == "read":
            return Ok(self.values.get(key))
        if f == "write":
            self.values[key] = argument
            return Ok()
        if self.answer == "refusal":
            return Fail("unknown command 'DEL'")
        old = self.values.pop(key, None)
        return Ok(old) if self.answer == "value" else Ok(applied=old is not None)


class WithChecker(Store):
    checkers = ("causal",)


class Hashes(Registers):
    def read(self, connection, key, _):
        return Ok(connection.ask("HGET", "all", key))

    def write(self, connection, key, value):
        self.change(connection, "HSET", "all", key, value)
        return Ok()


class DeletingHashes(Hashes):
    def delete(self, connection, key, _):
        self.change(connection, "HDEL", "all", key)
        return Ok()


class PlainRedis(Redis): ...


class InHashes(Redis):
    clients = (Hashes, Sets)


class InDeletingHashes(Redis):
    clients = (DeletingHashes, Sets)
