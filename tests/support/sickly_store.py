"""A simulated store of registers and sets that can fall ill when a node is restarted."""

import json
from dataclasses import replace

from splitbrain.core.client import Answer, Fail, Info, Ok, Request
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.replica import Replica
from splitbrain.core.run import Plan, planned_of
from splitbrain.core.simulated import Booted, OnlySimulated, RequestedBytes, Step
from splitbrain.runs.simulate import simulate

BOUND_S = 3.0


def sickly_plan(illness="none", for_s=1000.0, **changes) -> Plan:
    """Return a run in which n1 is down from 1 s to 1.5 s."""
    kill = Fault(id="first", kind="kill", start=At(1.0), duration_s=0.5, target=["n1"])
    plan = Plan(
        system=f"{__file__}:SicklyStore",
        workload="register",
        cluster="sim",
        node_count=2,
        concurrency=4,
        time_limit_s=2.5,
        rate_hz=100.0,
        operation_timeout_s=0.3,
        schedule=Schedule((kill,)),
        options={"illness": illness, "for_s": for_s},
    )
    return replace(plan, **changes)


def without_retries(plan: Plan) -> Plan:
    """Return a plan with the fixed operations of this one's load and final reads, as if shrunk."""
    planned = planned_of(simulate(plan).evidence, plan.concurrency)
    kept = (
        operation
        for operation in planned
        if operation.phase != "retry" and operation.at_ns < plan.time_limit_s * 1e9
    )
    return replace(plan, operations=tuple(kept))


class SicklyStore(OnlySimulated):
    """All nodes share the data. The first restart brings the illness, and the second cures it."""

    name = "sickly"
    ordered_links = True

    def __init__(self, *, illness="none", for_s=0.0):
        self.facts = {"recovery_bound_s": BOUND_S}
        self.illness, self.for_s = illness, for_s
        self.data, self.hidden, self.old_sessions = {}, set(), set()
        self.restarts = self.ill_until_ns = 0

    def boot(self, node, topology, disk, moment, number):
        if number > 1:
            self.restarts += 1
            self.ill_until_ns = moment.wall_ns + self.for_s * 1e9 if self.restarts == 1 else 0
            self.hidden = set(self.data)
        return Booted(life=_Node(self), disk=disk)

    def refusal(self, illness, node, f):
        """Return the error of an illness that depends on the node."""
        if self.illness == "failover":  # only the primary serves, and clients do not look for it
            return None if (node == "n1") == (self.restarts == 0) else "unavailable"
        errors = {
            "one-down": "no leader",
            "one-redirects": "not the leader: ask n2",
            "one-read-only": None if f == "read" else "database is locked",
        }
        return errors.get(illness) if node == "n1" else None

    def perform(self, now_ns, node, session, f, key, argument):
        illness = self.illness if now_ns < self.ill_until_ns else "none"
        if error := self.refusal(illness, node, f):
            return {"error": error}
        if illness == "none":
            self.old_sessions.add(session)
        elif illness == "blind-connections" and f == "read" and session in self.old_sessions:
            return {"value": None}
        if self.illness == "other-client":
            return {"value": {"0": 10, "1": 10} if f == "read" else None}
        if illness == "down" or (illness == "read-only" and f != "read"):
            return {"error": "database is locked"}
        if illness == "relapse" and now_ns > self.ill_until_ns + (5.3 - self.for_s) * 1e9:
            return {"error": "database is locked"}  # from 5.3 s after the restart
        if illness == "bad-pages" and key in self.hidden:
            return {"error": "bad page"}
        if f == "read":
            is_hidden = illness == "amnesia" and key in self.hidden
            return {"value": None if is_hidden else self.data.get(key)}
        if f == "cas" and self.data.get(key) != argument[0]:
            return {"applied": False, "value": self.data.get(key)}
        if f == "add":
            self.data.setdefault(key, []).append(argument)
        else:
            self.data[key] = argument[1] if f == "cas" else argument
        return {}

    def client_core(self, vocabulary, topology):
        return _Client

    def encode_request(self, request):
        return json.dumps(request).encode()

    def decode_reply(self, payload):
        return json.loads(payload)

    def message_kind(self, payload):
        return "message"

    def ask_by(self, ask):
        pass


class ReplicatedStore(SicklyStore):
    """While it is ill, n1 reports that it is `catching-up`, `stuck`, or `level` with the others."""

    def __init__(self, *, illness="none", for_s=0.0, replica="level"):
        super().__init__(illness=illness, for_s=for_s)
        self.replica, self.now_ns = replica, 0

    def perform(self, now_ns, **request):
        self.now_ns = now_ns
        return super().perform(now_ns, **request)

    def read_replica(self, topology, node):
        left_ns = max(0, self.ill_until_ns - self.now_ns) if node == "n1" else 0
        lag = {"catching-up": left_ns, "stuck": min(left_ns, 1), "level": 0}[self.replica]
        return Replica({"lag": int(lag)}, 10**15 - int(lag))


class _Node:
    def __init__(self, store):
        self.store = store

    def handle(self, moment, events=()):
        replies = []
        for event in events:
            if isinstance(event, RequestedBytes):
                reply = self.store.perform(moment.wall_ns, **json.loads(event.payload))
                replies.append((event.token, json.dumps(reply).encode()))
        return Step(replies=replies)

    start = stop = persisted = handle

    def encode_traces(self, moment, traces):
        return b""

    def answer(self, question):
        return None


class _TickingNode(_Node):
    """Tells its store the time, also while no request comes."""

    def handle(self, moment, events=()):
        self.store.clock_ns = moment.wall_ns
        replies = super().handle(moment, events).replies
        return Step(replies=replies, timer_ns=moment.now_ns + 100_000_000, sets_timer=True)

    start = handle


class _Client:
    def open(self, node, session):
        self.node, self.session = node, session

    def exchange(self, f, key, argument):
        if f == "transfer":  # as the workload `bank` has it
            argument = argument["amount"]
        client = {"node": self.node, "session": self.session}
        response = yield Request(self.node, {**client, "f": f, "key": key, "argument": argument})
        if not isinstance(response, Answer):
            return Info(response.reason)
        return Fail(response.body["error"]) if "error" in response.body else Ok(**response.body)


class DriftingStore(SicklyStore):
    """While it is ill, the replica of n1 is `diverged`, `stuck`, `stuck-if-idle` or `deaf`.

    A deaf one is level after each tenth request, by a snapshot. Clients notice nothing.
    admits: whether it reports meanwhile that it has not settled.
    stale_connections: how many requests fail after the restart, however late they come.
    """

    def __init__(
        self,
        *,
        illness="none",
        for_s=0.0,
        admits=False,
        settle_limit_s=BOUND_S,
        stale_connections=0,
    ):
        super().__init__(illness=illness, for_s=for_s)
        self.admits, self.settle_limit_s = admits, settle_limit_s
        self.stale_connections, self.clock_ns = stale_connections, 0
        self.requests = 0

    def boot(self, node, topology, disk, moment, number):
        super().boot(node, topology, disk, moment, number)
        return Booted(life=_TickingNode(self), disk=disk)

    def perform(self, now_ns, **request):
        self.requests += self.restarts
        if self.restarts and self.stale_connections:
            self.stale_connections -= 1
            return {"error": "broken pipe"}
        if self.illness == "stuck-if-idle":
            self.ill_until_ns = 0
        return super().perform(now_ns, **request)

    def unsettled(self, topology):
        return "n1 rolls back" if self.admits and self.clock_ns < self.ill_until_ns else None

    def read_replica(self, topology, node):
        if not self.restarts:
            raise ConnectionRefusedError  # n1 is still booting
        is_level = self.illness == "none" or (self.illness == "deaf" and not self.requests % 10)
        if node != "n1" or self.clock_ns >= self.ill_until_ns or is_level:
            return Replica({"k": 2}, 9)
        return Replica({"k": 1}, 9 if self.illness == "diverged" else 4)
