"""Stores that fail some requests, rightly or not."""

import random

from analysis.recovery.order_store import Healthy

from splitbrain import Linearizable, Vocabulary, Workload


class RateLimited(Healthy):
    """It refuses what exceeds `amount` requests a second, after a burst of twenty."""

    free_ns = 0

    def _perform(self, now_ns, node, session, f, key, argument):
        interval_ns = 1e9 / self.amount
        if self.free_ns > now_ns + 20 * interval_ns:
            return {"refused": "slow down"}
        self.free_ns = max(self.free_ns, now_ns) + interval_ns
        return super()._perform(now_ns, node, session, f, key, argument)


class Quota(Healthy):
    """It takes `amount` requests in each period of 20 s."""

    period = None
    limited_node = None
    refusal_reply = (("refused", "quota used up"),)

    def _perform(self, now_ns, node, session, f, key, argument):
        self.began_ns = getattr(self, "began_ns", now_ns)
        period = (now_ns - self.began_ns) // 20e9
        is_limited = self.limited_node in (None, node)
        self.count = is_limited + (self.count if period == self.period else 0)
        self.period = period
        if is_limited and self.count > self.amount:
            return dict(self.refusal_reply)
        return super()._perform(now_ns, node, session, f, key, argument)


class QuotaWithErrors(Quota):
    """Its client takes the refusals for errors with an unknown outcome."""

    refusal_reply = (("error", "429 Too Many Requests"),)


class QuotaAtSparedNode(Quota):
    limited_node = "n2"
    refusal_reply = (("refused", "denied"),)


class Flaky(Healthy):
    """The share `amount` of all requests gets an error."""

    def reply(self, node, f, key, argument):
        self.count += 1
        return {"error": "oops"} if random.Random(self.count).random() < self.amount else None


class FlakyAfterRestart(Flaky):
    def reply(self, node, f, key, argument):
        return super().reply(node, f, key, argument) if self.has_restarted else None


class TolerantAndFlaky(FlakyAfterRestart):
    def __init__(self, amount=0.0):
        super().__init__(amount=amount)
        self.facts["tolerates"] = 1


class ClosedShard(Healthy):
    """After a restart, a quarter of the keys cannot be read."""

    def reply(self, node, f, key, argument):
        is_closed = self.has_restarted and f == "read" and key % 4 == 1
        return {"refused": "the shard did not open"} if is_closed else None


class LocksLastRow(Healthy):
    """If `amount` is set, the last row that n1 has written stays locked after its restart."""

    locked = None

    def reply(self, node, f, key, argument):
        if f == "write" and node == "n1" and not self.has_restarted:
            self.locked = key
        is_locked = self.amount and self.has_restarted and (f, key) == ("write", self.locked)
        return {"refused": "locked"} if is_locked else None


class Rows(Workload):
    """It has so many rows that it seldom returns to one."""

    vocabulary = Vocabulary.of("read", "write")

    async def process(self, client):
        await client.call("write", client.rng.randrange(2000), client.unique())

    def checkers(self, load):
        return [Linearizable()]
