"""A small server for the simulator that has a data type for each workload, and a plain race.

Every operation looks at the data, pauses for a moment, and then finishes. The correct server holds
a lock during that pause, and the broken one does not; nothing else differs. n1 has the data, and
logs each step before it answers, so no crash loses anything. Other nodes pass requests on to it.
"""

from collections import defaultdict, deque

from splitbrain.core.client import Request
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.simulated import OnlySimulated
from splitbrain.system_under_test.reference.conversation import reply_of
from splitbrain.system_under_test.reference.node.effects import (
    Persist,
    Received,
    Reply,
    Requested,
    Send,
    SetTimer,
    Tick,
)
from splitbrain.system_under_test.reference.simulated_service import SimulatedNodes

PRIMARY = "n1"
PAUSE_NS = 2_000_000
OPENING_BALANCE = 100
REFUSED = {"applied": False}


class DataType:
    """Each operation is a generator that yields once, for its pause, and returns its answer.

    session, now_ns: those of the step that is being performed.
    """

    unwritten = None

    def __init__(self):
        self.values = {}
        self.session = self.now_ns = 0

    def get(self, key):
        return self.values.get(key, self.unwritten)

    def read(self, key, _):
        yield
        return {"value": self.get(key)}


class CheckThenSet(DataType):
    def write(self, key, value):
        yield
        self.values[key] = value

    def cas(self, key, pair):
        matches = self.get(key) == pair[0]
        yield
        if not matches:
            return REFUSED
        self.values[key] = pair[1]
        return None


class RemoveThenStore(DataType):
    def write(self, key, value):
        self.values.pop(key, None)
        yield
        self.values[key] = value

    def delete(self, key, _):
        yield
        self.values.pop(key, None)


class Counters(DataType):
    unwritten = 0

    def increment(self, key, amount):
        before = self.get(key)
        yield
        self.values[key] = before + (amount or 1)
        return {"value": self.values[key]}

    def decrement(self, key, amount):
        return self.increment(key, -(amount or 1))

    def generate(self, key, _):
        return self.increment(key, 1)

    def fail(self, key, _):
        yield

    stop = fail


class RewrittenCounters(Counters):
    def increment(self, key, amount):
        before = self.values.pop(key, 0)
        yield
        self.values[key] = before + (amount or 1)


class TwoSums(Counters):
    """Decrements have a sum of their own, and no race that could make up for a lost increment."""

    def decrement(self, key, amount):
        yield
        self.values["down"] = self.get("down") + amount

    def read(self, key, _):
        yield
        return {"value": self.get(key) - self.get("down")}


class Sets(DataType):
    unwritten = ()

    def read(self, key, _):
        yield
        return {"value": [*self.get(key)]}

    def add(self, key, element):
        before = self.get(key)
        yield
        self.values[key] = (*before, element)

    broadcast = add

    def remove(self, key, element):
        before = self.get(key)
        yield
        self.values[key] = tuple(other for other in before if other != element)


class Queues(DataType):
    unwritten = ()

    def enqueue(self, key, element):
        yield
        self.values[key] = (*self.get(key), element)

    def dequeue(self, key, _):
        before = self.get(key)
        yield
        if not before:
            return REFUSED
        self.values[key] = self.get(key)[1:]
        return {"value": before[0]}

    def drain(self, key, _):
        yield
        return {"value": [*self.values.pop(key, ())]}


class Logs(DataType):
    unwritten = ()

    def __init__(self):
        super().__init__()
        self.positions = defaultdict(int)

    def send(self, key, value):
        offset = len(self.get(key))
        yield
        self.values[key] = (*self.get(key)[:offset], value)
        return {"value": offset}

    def poll(self, key, offset):
        yield
        first = self.positions[self.session, key] if offset is None else offset
        self.positions[self.session, key] = len(self.get(key))
        return {"value": [[at, value] for at, value in enumerate(self.get(key))][first:]}


class Locks(DataType):
    def acquire(self, key, _):
        is_held = key in self.values
        yield
        if is_held:
            return REFUSED
        self.values[key] = self.session
        return None

    def release(self, key, _):
        yield
        if self.get(key) != self.session:
            return REFUSED
        del self.values[key]
        return None


class Transactions(DataType):
    """A transaction that writes works on a copy of all data, which then replaces them."""

    def txn(self, _, steps):
        copy = dict(self.values)
        yield
        if all(f == "r" for f, _, _ in steps):
            copy = self.values
        done = []
        for f, key, value in steps:
            if f != "r":
                copy[key] = [*copy.get(key, ()), value] if f == "append" else value
            done.append([f, key, copy.get(key) if f == "r" else value])
        self.values = copy
        return {"value": done}


class Accounts(DataType):
    unwritten = OPENING_BALANCE

    def transfer(self, payer, order):
        payee, amount = order
        balances = {payer: self.get(payer) - amount, payee: self.get(payee) + amount}
        yield
        if balances[payer] < 0:
            return {"value": False, **REFUSED}
        self.values.update(balances)
        return {"value": True}


class Bank(Accounts):
    def __init__(self):
        super().__init__()
        self.values = dict(OPENING_BALANCES)

    def read(self, key, _):
        yield
        return {"value": dict(self.values)}

    def transfer(self, _, order):
        return super().transfer(order["from"], (order["to"], order["amount"]))


class Echoes(DataType):
    """All requests for a key share one buffer."""

    unwritten = 0

    def ping(self, key, payload):
        self.values[key] = payload
        yield
        return {"value": self.get(key)}

    echo = ping


class Leases(DataType):
    lasts_s = 2

    def lease(self, _, request):
        item, revokes = request
        before = dict(self.values)
        yield
        if revokes:
            return None
        self.values = {**before, item: self.now_ns + self.lasts_s * 10**9}
        return {"value": self.lasts_s}

    def leased(self, *_):
        yield
        return {"value": [item for item, end_ns in self.values.items() if end_ns > self.now_ns]}


class Watches(DataType):
    """values: the changes of each revision. Nothing is ever compacted."""

    def __init__(self):
        super().__init__()
        self.streams = {}
        self.watches = 0

    def update(self, _, changes):
        revision = len(self.values) + 1
        yield
        self.values[revision] = [*map(list, dict(changes).items())]
        return {"value": self.values[revision], "index": revision}

    def compact(self, *_):
        yield
        return {"value": 1}

    def watch(self, _, request):
        yield
        start = max(1, len(self.values) + (request["start"] or 0))
        self.watches += 1
        watch = {"watch": self.watches, "node": PRIMARY, "items": request["items"], "start": start}
        self.streams[self.session, request["stream"]] = watch, start
        return {"value": start}

    def receive(self, _, request):
        yield
        stream = self.session, request["stream"]
        if stream not in self.streams:
            return {"value": []}
        watch, first = self.streams[stream]
        end = max(first, len(self.values) + 1)
        self.streams[stream] = watch, end
        events = [
            [revision, item, value]
            for revision in range(first, end)
            for item, value in self.values[revision]
            if item in range(*watch["items"])
        ]
        return {"value": [{**watch, "events": events}]}


DATA_TYPES = {
    **dict.fromkeys(("register", "lin-kv"), CheckThenSet),
    **dict.fromkeys(("quorum-register", "deletions", "sessions", "causal-chains"), RemoveThenStore),
    **dict.fromkeys(("counter", "supervision", "unique-ids", "g-counter"), Counters),
    **dict.fromkeys(("set", "cart", "g-set", "broadcast"), Sets),
    **dict.fromkeys(("list-append", "txn-list-append"), Transactions),
    **dict.fromkeys(("long-fork", "txn-rw-register"), Transactions),
    **dict.fromkeys(("log", "kafka"), Logs),
    **dict.fromkeys(("ping-chains", "echo"), Echoes),
    "monotonic": RewrittenCounters,
    "pn-counter": TwoSums,
    "queue": Queues,
    "mutex": Locks,
    "accounts": Accounts,
    "bank": Bank,
    "leases": Leases,
    "watch": Watches,
}
"""By the name of the workload."""


class Node:
    """A node from one start to the next. records: the steps that it performed before."""

    def __init__(self, name, data, records, *, locks):
        self.core, self.name, self.data, self.locks = self, name, data, locks
        self.now_ns = 0
        self.forwarded = set()
        self.waiting = deque()
        self.paused = deque()
        for record in records:
            self.perform(record)

    def start(self):
        """Finish the operations that a crash interrupted; their clients are gone."""
        return [self.finish()[0] for _ in range(len(self.paused))]

    def handle_batch(self, events):
        effects = []
        for event in events:
            if isinstance(event, Tick):
                self.now_ns = event.now_ns
            elif isinstance(event, Requested) and self.name != PRIMARY:
                self.forwarded.add(event.token)
                effects.append(Send(PRIMARY, {**event.request, "token": event.token}))
            elif isinstance(event, Requested):
                self.waiting.append({**event.request, "token": event.token, "via": PRIMARY})
            elif isinstance(event, Received) and self.name == PRIMARY:
                self.waiting.append({**event.message, "via": event.sender})
            elif isinstance(event, Received) and event.message["token"] in self.forwarded:
                self.forwarded.remove(event.message["token"])
                effects.append(Reply(event.message["token"], event.message["answer"]))
        return [*effects, *self.advance()]

    def advance(self):
        while self.paused and self.paused[0][0]["now_ns"] + PAUSE_NS <= self.now_ns:
            yield from self.finish()
        while self.waiting and not (self.locks and self.paused):
            record = {**self.waiting.popleft(), "now_ns": self.now_ns}
            self.perform(record)
            yield Persist((record,))
        yield SetTimer(self.paused[0][0]["now_ns"] + PAUSE_NS if self.paused else None)

    def finish(self):
        """Finish the oldest operation; return the effects that log that and answer it."""
        request = self.paused[0][0]
        record = {"session": request["session"], "now_ns": request["now_ns"] + PAUSE_NS}
        answer, token = {"ok": True, **(self.perform(record) or {})}, request["token"]
        if request["via"] == PRIMARY:
            return Persist((record,)), Reply(token, answer)
        return Persist((record,)), Send(request["via"], {"token": token, "answer": answer})

    def perform(self, record):
        """Begin the operation of a record; one without `f` finishes the oldest operation."""
        self.data.session, self.data.now_ns = record["session"], record["now_ns"]
        if "f" in record:
            operation = getattr(self.data, record["f"])(record["key"], record["argument"])
            self.paused.append((record, operation))
        else:
            operation = self.paused.popleft()[1]
        try:
            return next(operation)
        except StopIteration as finished:
            return finished.value

    def encode_message(self, value):
        return value

    decode_message = decode_request = encode_message

    def admin(self, name):
        return {}


class Client:
    def open(self, node, session):
        self.node, self.session = node, session

    def exchange(self, f, key, argument):
        request = {"f": f, "key": key, "argument": argument, "session": self.session}
        return reply_of((yield Request(self.node, request)))


class RacyServer(OnlySimulated, SimulatedNodes):
    name = "racy"
    is_well_behaved = True

    def __init__(self, *, workload: str = "register", locks: bool = False):
        self.data_type, self.locks = DATA_TYPES[workload], locks
        self.functions = frozenset(dir(self.data_type))
        self.facts = {"recovery_bound_s": 5.0, "opening_balance": OPENING_BALANCE}

    def make(self, node, topology, records, now_ns):
        return Node(node, self.data_type(), records, locks=self.locks)

    def client_core(self, vocabulary, topology):
        return Client
