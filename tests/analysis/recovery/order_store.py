"""Variants of the defective store that lose, delay or rightly refuse, and workloads for them."""

import itertools
import random
import zlib
from dataclasses import replace

from analysis.recovery.defective_store import NODES, DefectiveStore
from analysis.recovery.shops import FIXED_KEYS, DeclaredShop, KeptOrders, Shop

from splitbrain import Anomaly, Checker, Function, Need, Verdict, Vocabulary
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.generator import Invocation
from splitbrain.core.run import Plan
from splitbrain.workloads.final_reads import final_reads

REFUSALS = {"fail": {"refused": "no"}, "not-applied": {"value": None, "applied": False}}
ONE_DOWN = Schedule((Fault(id="one", kind="kill", start=At(1.2), target=["n1"]),))
"""The final phase begins while n1 is still starting."""
ALL_DOWN = Schedule((*ONE_DOWN, Fault(id="rest", kind="kill", start=At(2.3), target=["n2", "n3"])))
"""No final read is answered before a restart."""
CUT = Schedule((Fault(id="cut", kind="partition", start=At(1.2), target="one"),))
"""Clients do not notice it."""


def plan_for(store: str, workload: str, options=None, **changes) -> Plan:
    """Return a run whose load ends under its faults: only the final phase sees a restart."""
    plan = Plan(
        system=f"{__file__}:{store}",
        options=options or {},
        workload=workload if workload.islower() else f"{__file__}:{workload}",
        parameters={} if workload.islower() else {"new_keys": False},
        cluster="sim",
        node_count=NODES,
        concurrency=2 * NODES,
        time_limit_s=2.4,
        rate_hz=60.0,
        operation_timeout_s=0.25,
        schedule=ALL_DOWN,
    )
    return replace(plan, **changes)


class Healthy(DefectiveStore):
    """Subclasses change `reply`, and say what `amount` means to them."""

    def __init__(self, *, amount=0.0, refusal="fail"):
        super().__init__(defect={"symptom": "error"}, aliases={}, has_idle_role=False)
        self.amount, self.refusal = amount, REFUSALS[refusal]
        self.restarted_s_ago, self.backlog, self.count = None, [], 0

    def _perform(self, now_ns, node, session, f, key, argument):
        if self._restarted_ns is not None:
            self.restarted_s_ago = (now_ns - self._restarted_ns) / 1e9
        f = {"order": "add", "audit": "read"}.get(f, f)
        return self.reply(node, f, key, argument) or getattr(self._data, f)(key, argument, session)

    @property
    def has_restarted(self):
        return self._restarted_ns is not None

    def reply(self, node, f, key, argument):
        """Return None to perform the operation as usual."""


_DONE = {"value": None, "applied": True}


class Forgetful(Healthy):
    """A restart erases everything."""

    def boot(self, *arguments):
        self._data.values.clear()
        return super().boot(*arguments)


class ForgetfulWithStamps(Forgetful):
    """No two reads have the same answer, as if each had the time in it."""

    def reply(self, node, f, key, argument):
        self.count += 1
        value = [*self._data.values.get(key, ()), f"request {self.count}"]
        return {"value": value, "applied": True} if f == "read" else None


class SlowIndex(Healthy):
    """One index fails for `amount` seconds after the restart."""

    def reply(self, node, f, key, argument):
        is_loading = self.has_restarted and self.restarted_s_ago < self.amount
        return {"error": "warming up"} if is_loading and key == "index/tea" else None


class SlowToLoad(Healthy):
    """Reads find nothing for `amount` seconds after the restart."""

    def reply(self, node, f, key, argument):
        is_loading = self.has_restarted and self.restarted_s_ago < self.amount
        return _DONE if is_loading and f == "read" else None


class DropsWrites(Healthy):
    """After the restart it acknowledges writes without performing them."""

    def reply(self, node, f, key, argument):
        if self.has_restarted and f == "txn" and all(step[0] == "append" for step in argument):
            return {"value": argument, "applied": True}
        return _DONE if self.has_restarted and f in ("write", "add", "enqueue") else None


class ReadOnly(Healthy):
    """It refuses writes for `amount` seconds after the restart."""

    def reply(self, node, f, key, argument):
        is_locked = self.has_restarted and self.restarted_s_ago < self.amount
        return self.refusal if is_locked and f != "read" else None


class Backlog(Healthy):
    """Orders queue up until the restart. Then it works them off in `amount` seconds."""

    def reply(self, node, f, key, argument):
        if self.has_restarted:
            self.work_off(self.restarted_s_ago / self.amount)
        elif f == "add":
            self.backlog.append((key, argument))
            self.count += 1
            return _DONE
        return None

    def work_off(self, share):
        while self.backlog and len(self.backlog) > self.count * (1 - share):
            self._data.add(*self.backlog.pop(0), None)


class ReportedBacklog(Backlog):
    """It has no clock while nobody sends requests, so each question stands for 0.1 s."""

    questions = 0

    def unsettled(self, topology):
        self.questions += self.has_restarted
        self.work_off(self.questions / 10 / self.amount)
        return f"{len(self.backlog)} orders are waiting" if self.backlog else None


class SlowToSettle(Healthy):
    """It serves, but reports work for `amount` seconds. Each question stands for 0.1 s."""

    settle_limit_s = 10.0
    questions = 0

    def unsettled(self, topology):
        self.questions += bool(self._data.values)
        return "it is compacting" if 0 < self.questions < 10 * self.amount else None


class SoldOut(Healthy):
    """It takes `amount` orders."""

    def reply(self, node, f, key, argument):
        self.count += f == "add"
        return self.refusal if f == "add" and self.count > self.amount else None


class LeaderOnly(Healthy):
    """Only the leader answers: n1 at first, and n2 after the restart."""

    def reply(self, node, f, key, argument):
        leader = (self.shard(key) + self.has_restarted) % NODES + 1
        return None if node == f"n{leader}" else self.refusal

    def shard(self, key):
        return 0


class ShardedLeaders(LeaderOnly):
    def shard(self, key):
        return zlib.crc32(str(key).encode())


class Conflicts(Healthy):
    """It refuses the share `amount` of all writes, at random."""

    def reply(self, node, f, key, argument):
        self.count += 1
        writes = any(step[0] != "r" for step in argument) if f == "txn" else f != "read"
        is_hit = random.Random(self.count).random() < self.amount
        return self.refusal if writes and is_hit else None


class AllOrdersAudited(Checker):
    """As users write it: each audit must show all orders, whenever they were made."""

    name = "audited"
    needs = (Need.HISTORY,)

    def check(self, evidence):
        done = [item for item in evidence.history if item.took_effect]
        orders = [item for item in done if item.f == "order"]
        return Verdict.of(
            [
                Anomaly(name="lost-order", explanation="it is gone", operations=(audit,))
                for audit in done
                if audit.f == "audit"
                and {it.argument for it in orders if it.key == audit.key} - {*(audit.result or ())}
            ],
            orders=len(orders),
        )


class Orders(DeclaredShop):
    """Only the final reads audit."""

    async def process(self, client):
        await client.call("order", client.rng.choice(FIXED_KEYS), client.unique())

    def checkers(self, load):
        return [AllOrdersAudited()]


class UndeclaredOrders(Orders):
    vocabulary = Shop.vocabulary


class UnresumableOrders(Orders):
    can_resume = False


class OrdersWithSteps(UnresumableOrders):
    def retry_steps(self, load, operation, number):
        return [Invocation("order", operation.key, -number)] if operation.f == "order" else None


class _KeptRetries(KeptOrders):
    judges_retries = True


class OrdersWithJudgedRetries(Orders):
    def checkers(self, load):
        return [_KeptRetries()]


class ChainedOrders(Orders):
    """Each order names its chain, its place in it, and the outcome of the order before."""

    async def process(self, client):
        chain, outcome = client.unique(), "none"
        for place in itertools.count():
            argument = f"{chain} {place} {outcome}"
            outcome = (await client.call("order", "tea", argument)).outcome.value


class SleepyOrders(Orders):
    async def process(self, client):
        for _ in range(12):
            await super().process(client)
        await client.sleep(100)


class IndexedOrders(DeclaredShop):
    """Its final reads have other keys than those that they are asked for."""

    rounds = 0

    async def process(self, client):
        key = client.rng.choice(FIXED_KEYS)
        await client.call("order", key, client.unique())
        await client.call("audit", f"index/{key}")

    def final(self, load, keys):
        self.rounds += 1
        assert self.rounds < 60, "the final phase does not end"
        return final_reads(
            load, [Invocation("audit", f"index/{key}") for key in keys if key in FIXED_KEYS]
        )


class NeverHadTea(Healthy):
    def reply(self, node, f, key, argument):
        return self.refusal if f == "add" and key == "tea" else None


class OrdersThatTake(Orders):
    vocabulary = Vocabulary.of(Function(name="order", takes=True), "audit")

    def final(self, load, keys):
        return super().final(load, ["rice"])
