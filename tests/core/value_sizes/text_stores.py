"""Systems and workloads as users write them, for the tests of values."""

import threading

from splitbrain import Fail, Ok, System
from splitbrain.generators.limits import limit
from splitbrain.system_under_test.databases.redis.system import Redis
from splitbrain.system_under_test.protocols.redis import RedisProtocol
from splitbrain.workloads.register import Register
from splitbrain.workloads.set import Sets

LIMIT = 100


class Client:
    def __init__(self, store):
        self.store = store

    def open(self, node, session): ...

    def close(self): ...

    def invoke(self, f, key, argument, timeout_s):
        with self.store.lock:
            return self.store.perform(f, key, argument)


class AsyncClient(Client):
    async def invoke(self, f, key, argument, timeout_s):
        return super().invoke(f, key, argument, timeout_s)


class Texts(System):
    """Registers and sets in memory, with a flaw that concerns values above `LIMIT`, or any."""

    functions = frozenset({"read", "write", "cas", "add"})
    max_value_bytes = 70_000
    recovery_bound_s = 0.2

    def __init__(self, flaw="", is_async=False):
        self.flaw, self.kind = flaw, AsyncClient if is_async else Client
        self.values, self.lock, self.count = {}, threading.Lock(), 0

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        assert vocabulary.has_texts
        return lambda: self.kind(self)

    def perform(self, f, key, text):
        old = self.values.get(key)
        if f == "read":
            return Ok(f'"{old}"' if old and self.flaw == "quotes" else old)
        if f == "cas":
            expected, text = text
            if expected != old:
                return Ok(applied=False)
        self.count += 1
        flaw = self.flaw if len(text) > LIMIT else ""
        if flaw == "refuses":
            return Fail("too long")
        if flaw != "loses" and not (self.flaw == "loses any" and self.count % 7 == 0):
            text = text[:LIMIT] if flaw == "cuts" else text
            self.values[key] = [*(old or ()), text] if f == "add" else text
        return Ok()


class OwnRedis(Redis): ...


class OwnLimit(Redis):
    max_value_bytes = 500


class OwnProtocol(RedisProtocol): ...


class Server(System):
    client = RedisProtocol()

    def daemons(self, node, topology):
        return []


class SmallServer(Server):
    client = RedisProtocol(max_value_bytes=64)


class IntegerServer(Server):
    max_value_bytes = None


class OwnClients(Server):
    client = OwnProtocol()


class OwnRegister(Register): ...


class Counted:
    """Ends after so many operations, however slow the machine is."""

    operation_count = 800

    def main(self, load):
        return limit(super().main(load), self.operation_count)


class DeclaredRegister(Counted, Register):
    opaque_values = Register.opaque_values


class LongRegister(DeclaredRegister):
    """Only the last write of a key can be lost, and three losses may all be large by chance."""

    operation_count = 4000


class DeclaredSets(Counted, Sets):
    opaque_values = Sets.opaque_values
