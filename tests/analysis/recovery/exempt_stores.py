"""Stores and workloads on both sides of the exemptions: correct ones, and broken lookalikes."""

from analysis.recovery.order_store import REFUSALS, Healthy, Orders, ShardedLeaders, SoldOut
from analysis.recovery.shops import Shop

from splitbrain import Function, Vocabulary

DONE = {"value": None, "applied": True}


class Optimistic(Healthy):
    """A transaction aborts if another session wrote one of its keys within 0.1 s.

    After its restart, n1 cannot write for `amount` seconds.
    """

    def __init__(self, *, amount=0.0):
        super().__init__(amount=amount)
        self.writes = []

    def _perform(self, now_ns, node, session, f, key, argument):
        keys = {name for step, name, _ in argument if step != "r"}
        is_broken = self.has_restarted and now_ns < self._restarted_ns + self.amount * 1e9
        if keys and is_broken and node == "n1":
            return {"error": "cannot write the log"}

        self.writes = [write for write in self.writes if write[0] > now_ns - 1e8]
        if any(writer != session and written & keys for _, writer, written in self.writes):
            return self.refusal
        self.writes.append((now_ns, session, keys))
        return super()._perform(now_ns, node, session, f, key, argument)


class ReadableBackups(Healthy):
    """All nodes read. Only n1 writes at first, and only n2 after the restart."""

    def reply(self, node, f, key, argument):
        writes = any(step[0] != "r" for step in argument) if f == "txn" else f != "read"
        primary = "n2" if self.has_restarted else "n1"
        return self.refusal if writes and node != primary else None


class MovedShards(ShardedLeaders):
    """After the restart, n2 leads the shards of n1 as well as its own."""

    def reply(self, node, f, key, argument):
        leader = f"n{self.shard(key) % 3 + 1}"
        if self.has_restarted and leader == "n1":
            leader = "n2"
        return None if node == leader else self.refusal


class BrokenChat(Healthy):
    """After its restart, n1 only answers errors."""

    def reply(self, node, f, key, argument):
        if self.has_restarted and node == "n1":
            return {"error": "internal error"}
        return DONE if f == "leave" else None


class Chat(Shop):
    """Its `leave` has nothing to do with the members of the cluster."""

    vocabulary = Vocabulary.of("order", "audit", "leave")

    async def process(self, client):
        await client.call("order", "tea", client.unique())
        await client.call("leave", "n1")


class Theatre(SoldOut):
    def reply(self, node, f, key, argument):
        return DONE if f == "restock" else super().reply(node, f, key, argument)


class Seats(Orders):
    vocabulary = Vocabulary.of(Function(name="order", takes=True), "audit")


class RestockedSeats(Orders):
    vocabulary = Vocabulary.of(*Seats.vocabulary, Function(name="restock", writes=True))

    async def process(self, client):
        await super().process(client)
        await client.call("restock", "tea")


class SlowRelease(Healthy):
    """A lock is free only `amount` seconds after its release."""

    def __init__(self, *, amount=0.0):
        super().__init__(amount=amount)
        self.free_ns = {}

    def _perform(self, now_ns, node, session, f, key, argument):
        if f == "acquire" and now_ns < self.free_ns.get(key, 0):
            return REFUSALS["not-applied"]
        if f == "release" and self.is_slow():
            self.free_ns[key] = now_ns + self.amount * 1e9
        return super()._perform(now_ns, node, session, f, key, argument)

    def is_slow(self):
        return True


class OneSlowRelease(SlowRelease):
    def is_slow(self):
        return not self.free_ns
