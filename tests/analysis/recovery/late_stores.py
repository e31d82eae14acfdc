"""Simulated stores whose final state is late, or is hidden behind a load balancer."""

import itertools
import zlib
from dataclasses import replace

from analysis.recovery.defective_store import BOUND_S, _Client
from analysis.recovery.order_store import Forgetful, Healthy, ReportedBacklog, plan_for
from sickly_store import DriftingStore

from splitbrain import Ok, Replica, System


def make_plan(store, workload, options=None, **changes):
    plan = plan_for(store, workload, options, **changes)
    return replace(plan, system=f"{__file__}:{store}")


class ForgetfulWithClock(Forgetful):
    """Each read has the time in it."""

    def _perform(self, now_ns, node, session, f, key, argument):
        reply = super()._perform(now_ns, node, session, f, key, argument)
        if f == "audit":
            return {**reply, "value": [*(reply["value"] or ()), now_ns // 10**6]}
        return reply


class NightlyBatch(ReportedBacklog):
    """All orders are done at once, `amount` seconds after the restart."""

    settle_limit_s = 10 * BOUND_S

    def work_off(self, share):
        super().work_off(int(share))


class QuietStandby(DriftingStore):
    """A store without `unsettled`."""

    unsettled = System.unsettled


class QuietStandbyWithoutPositions(QuietStandby):
    def read_replica(self, topology, node):
        return Replica(super().read_replica(topology, node).content)


class StoreWithReplicas(Healthy):
    def read_replica(self, topology, node):
        return Replica({}, 0)


class BalancedStore(Healthy, System):
    """A load balancer sends requests to the servers in turn, until n1 restarts.

    routes: the numbers of the servers to which it then sends them, one after another.
    stale_s: for how long after the restart n3 returns an old value for one key.
    """

    def __init__(self, *, before="123", routes="123", stale_s=0.0):
        super().__init__()
        self.consistency_levels = {"register": "eventual"}
        self._before = itertools.cycle(before)
        self._after = itertools.cycle(routes)
        self._stale_s = stale_s
        self._first_write = {}

    def route(self, key):
        return "n" + next(self._after if self.has_restarted else self._before)

    def reply(self, node, f, key, argument):
        if f == "write" and not self._first_write:
            self._first_write[key] = argument

        is_stale = node == "n3" and self.has_restarted and self.restarted_s_ago < self._stale_s
        if f == "read" and is_stale and key in self._first_write:
            return {"value": self._first_write[key], "applied": True}
        return None

    def client_core(self, vocabulary, topology):
        return lambda: _BalancedClient(self.route)


class ShardedStore(BalancedStore):
    """Two of the three servers hold each key, and take turns."""

    def route(self, key):
        self.count += 1
        return f"n{(zlib.crc32(str(key).encode()) + self.count % 2) % 3 + 1}"


class _BalancedClient(_Client):
    def __init__(self, route):
        self._route = route

    def exchange(self, f, key, argument):
        self.node = self._route(key)
        reply = yield from super().exchange(f, key, argument)
        return replace(reply, served_by=self.node) if isinstance(reply, Ok) else reply
