"""A simulated store that gets a defect of service when a node restarts.

All nodes share the data, and an operation that the defect hits has no effect. So every answer is
right, and a verdict depends only on whether the store serves again in time.
"""

import json
import zlib
from dataclasses import dataclass

from splitbrain.core.client import Answer, Fail, Info, Ok, Request
from splitbrain.core.roles import Role
from splitbrain.core.simulated import Booted, OnlySimulated, RequestedBytes, Step

BOUND_S = 3.0
SERVERS = ("n1", "n2", "n3")
GREETING_NS = 200_000_000
NODES = len(SERVERS)
SHARDS = 3
SYMPTOMS = ("error", "timeout", "refusal", "not-applied", "malformed")
"""The client returns `Info` at once, `Info` late, `Fail`, `Ok(applied=False)`, or raises."""
DECLINABLE = ("write", "add", "enqueue", "acquire")
"""The kinds for which "not applied" says nothing wrong about the data."""


def find_shard(key) -> int:
    return zlib.crc32(str(key).encode()) % SHARDS


@dataclass(frozen=True, kw_only=True)
class Defect:
    """How operations fail, and which. None means for ever, or all kinds, nodes or shards."""

    symptom: str
    duration_s: float | None = None
    kind: str | None = None
    node: str | None = None
    shard: int | None = None
    wording: str = "error 1290"

    def is_active(self, since_ns: int | None, now_ns: int) -> bool:
        if since_ns is None:
            return False
        return self.duration_s is None or now_ns < since_ns + self.duration_s * 1e9

    def hits(self, node, f, key, argument) -> bool:
        kind, keys = f, [key]
        if f == "txn":
            kind = "read" if all(step[0] == "r" for step in argument) else "append"
            keys = [step[1] for step in argument]
        shards = [find_shard(item) for item in keys]
        return (
            self.kind in (None, kind)
            and self.node in (None, node)
            and self.shard in (None, *shards)
            and (self.symptom != "not-applied" or kind in DECLINABLE)
        )

    def reply(self) -> dict | None:
        return {
            "error": {"error": self.wording},
            "timeout": None,
            "refusal": {"refused": self.wording},
            "not-applied": _NOT_APPLIED,
            "malformed": {"message": self.wording},
        }[self.symptom]


def _ok(value=None) -> dict:
    return {"value": value, "applied": True}


_NOT_APPLIED = {"value": None, "applied": False}


class _Data:
    """Registers, sets, lists, queues and locks. Each method is an operation."""

    def __init__(self):
        self.values, self.token = {}, 0

    def read(self, key, argument, session):
        return _ok(self.values.get(key))

    def write(self, key, argument, session):
        self.values[key] = argument
        return _ok()

    def cas(self, key, argument, session):
        old, new = argument
        return self.write(key, new, session) if self.values.get(key) == old else _NOT_APPLIED

    def add(self, key, argument, session):
        return self.write(key, [*self.values.get(key, ()), argument], session)

    delete, enqueue = write, add

    def greet(self, key, argument, session):
        return _ok()

    def txn(self, key, argument, session):
        steps = []
        for f, name, value in argument:
            if f == "append":
                self.add(name, value, session)
            steps.append([f, name, self.values.get(name, []) if f == "r" else value])
        return _ok(steps)

    def dequeue(self, key, argument, session):
        return _ok(self.values[key].pop(0)) if self.values.get(key) else _NOT_APPLIED

    def drain(self, key, argument, session):
        return _ok(self.values.pop(key, []))

    def acquire(self, key, argument, session):
        if self.values.get(key) is not None:
            return _NOT_APPLIED
        self.values[key] = session
        self.token += 1
        return _ok(self.token)

    def release(self, key, argument, session):
        return self.cas(key, [session, None], session)


class DefectiveStore(OnlySimulated):
    """defect: the fields of a `Defect`. aliases: the operation for each name of a workload."""

    name = "defective"
    ordered_links = True

    def __init__(self, *, defect, aliases, has_idle_role):
        self.facts = {"recovery_bound_s": BOUND_S}
        if has_idle_role:
            self.roles = {"store": Role(NODES, clients=True), "idle": Role(1)}
        self._defect, self._aliases = Defect(**defect), aliases
        self._data, self._restarted_ns = _Data(), None

    def boot(self, node, topology, disk, moment, number):
        if number > 1 and self._restarted_ns is None:
            self._restarted_ns = moment.wall_ns
        return Booted(life=_Node(node, self._perform, topology.nodes), disk=disk)

    def _is_defective(self, now_ns) -> bool:
        return self._defect.is_active(self._restarted_ns, now_ns)

    def _perform(self, now_ns, node, session, f, key, argument):
        f = self._aliases.get(f, f)
        if self._is_defective(now_ns) and self._defect.hits(node, f, key, argument):
            return self._defect.reply()
        return self._apply(now_ns, session, f, key, argument)

    def _apply(self, now_ns, session, f, key, argument):
        return getattr(self._data, f)(key, argument, session)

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


class _Node:
    def __init__(self, name, perform, peers=()):
        self.name, self.perform, self.peers = name, perform, peers
        self.greeted_ns = None

    def handle(self, moment, events=()):
        replies = []
        for event in events:
            if isinstance(event, RequestedBytes):
                reply = self.perform(moment.wall_ns, self.name, **json.loads(event.payload))
                if reply is not None:
                    replies.append((event.token, json.dumps(reply).encode()))
        return Step(sends=self._greet_peers(moment) if replies else (), replies=replies)

    def _greet_peers(self, moment):
        """Send a message now and then, since a run whose faults met nothing is unknown."""
        if self.greeted_ns is not None and 0 <= moment.now_ns - self.greeted_ns < GREETING_NS:
            return ()
        self.greeted_ns = moment.now_ns
        return [(peer, b"hello") for peer in self.peers if peer != self.name]

    start = stop = persisted = handle

    def encode_traces(self, moment, traces):
        return b""

    def answer(self, question):
        return {"is_up": True}


class _Client:
    def open(self, node, session):
        self.node, self.session = node, session

    def exchange(self, f, key, argument):
        request = {"session": self.session, "f": f, "key": key, "argument": argument}
        response = yield Request(self.node, request)
        if not isinstance(response, Answer):
            return Info(response.reason)
        body = response.body
        if "error" in body:
            return Info(body["error"])
        if "refused" in body:
            return Fail(body["refused"])
        return Ok(body["value"], applied=body["applied"])
