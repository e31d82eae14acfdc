"""Run nodes of the actor system in virtual time, on a network that the test controls."""

import json
import random
from collections.abc import Mapping
from typing import Any

from splitbrain.core.evidence import Trace
from splitbrain.system_under_test.reference.node.actors.config import Options
from splitbrain.system_under_test.reference.node.actors.core import ActorCore
from splitbrain.system_under_test.reference.node.actors.messages import (
    MESSAGES,
    home_of,
    parse_request,
)
from splitbrain.system_under_test.reference.node.actors.storage import replay
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Persist,
    Received,
    Reply,
    Requested,
    Send,
    SetTimer,
    Stop,
    Tick,
)
from splitbrain.system_under_test.reference.node.effects import Trace as Traced

MS = 1_000_000


class Nodes:
    """Nodes with a simulated network. Messages arrive at once, unless their link is in `cut`.

    records: the log of each node. traces: its trace. rng: drops, duplicates and reorders messages.
    """

    def __init__(self, size: int = 1, *, rng: random.Random | None = None, **options: Any) -> None:
        self.members = tuple(f"n{number}" for number in range(1, size + 1))
        self.options = options
        self.rng = rng
        self.now_ns = 0
        self.cut: set[tuple[str, str]] = set()
        self.records: dict[str, list[Any]] = {node: [] for node in self.members}
        self.traces: dict[str, list[dict[str, Any]]] = {node: [] for node in self.members}
        self.timers: dict[str, int | None] = dict.fromkeys(self.members)
        self.cores: dict[str, ActorCore] = {}
        self.replies: dict[int, Mapping[str, Any]] = {}
        self.mail: list[tuple[str, str, str]] = []
        self.tokens = 0
        for node in self.members:
            self.boot(node)

    # -- nodes

    def boot(self, node: str) -> None:
        """Start a node from its log."""
        options = Options(node=node, members=self.members, **self.options)
        core = ActorCore(options, replay(json.loads(json.dumps(self.records[node]))), self.now_ns)
        self.cores[node] = core
        self.perform(node, core.start())

    def crash(self, node: str) -> None:
        """Stop a node without warning; its log stays."""
        del self.cores[node]
        self.timers[node] = None

    def do(self, node: str, *events: Event) -> None:
        """Pass events to a node, unless it is down."""
        if node in self.cores:
            batch = [Tick(self.now_ns), *events]
            self.perform(node, self.cores[node].handle_batch(batch))

    def perform(self, node: str, effects: list[Effect]) -> None:
        """Apply the effects of a node, writes to its disk first."""
        for effect in effects:
            if isinstance(effect, Persist):
                if effect.replaces:
                    self.records[node].clear()
                self.records[node] += effect.records
        for effect in effects:
            match effect:
                case Traced(event, fields):
                    record = {"event": event, "node": node, **fields}
                    self.traces[node].append(json.loads(json.dumps(record)))
                case Send(to, message):
                    self.mail.append((node, to, json.dumps(MESSAGES.encode(message))))
                case Reply(token, body):
                    assert token not in self.replies, "a client is answered once"
                    self.replies[token] = json.loads(json.dumps(body))
                case SetTimer(at_ns):
                    self.timers[node] = at_ns

    def deliver(self) -> None:
        """Deliver all messages in transit, and those that they cause."""
        for _ in range(100_000):
            if not self.mail:
                return
            rng = self.rng
            sender, to, text = self.mail.pop(0 if rng is None else rng.randrange(len(self.mail)))
            if (sender, to) in self.cut or (rng is not None and rng.random() < 0.05):
                continue
            if rng is not None and rng.random() < 0.1:
                self.mail.append((sender, to, text))
            self.do(to, Received(sender, MESSAGES.decode(json.loads(text))))
        raise AssertionError("the nodes never stop sending messages")

    def wait(self, ms: float) -> None:
        """Advance the time, timer by timer."""
        until_ns = self.now_ns + int(ms * MS)
        for _ in range(100_000):
            self.deliver()
            due = [(at, node) for node, at in self.timers.items() if at is not None]
            if not due or min(due)[0] > until_ns:
                self.now_ns = until_ns
                return
            at_ns, node = min(due)
            self.now_ns = max(self.now_ns, at_ns)
            self.timers[node] = None
            self.do(node)
        raise AssertionError("time does not pass")

    # -- clients and tests

    def request(self, path: str, f: str, argument: Any = None, *, via: str = "n1") -> int:
        """Send a request, and return its token."""
        self.tokens += 1
        request = parse_request({"f": f, "key": path, "argument": argument})
        self.do(via, Requested(self.tokens, request))
        return self.tokens

    def ask(self, path: str, f: str, argument: Any = None, *, via: str = "n1") -> Mapping[str, Any]:
        """Ask an actor, and return the answer once all messages have arrived."""
        token = self.request(path, f, argument, via=via)
        self.deliver()
        return self.replies[token]

    def value(self, path: str, f: str = "read", argument: Any = None, *, via: str = "n1") -> Any:
        """Send a request that must succeed, and return its value."""
        body = self.ask(path, f, argument, via=via)
        assert body["ok"] is True, body
        return body["value"]

    def stop(self, node: str) -> None:
        """Notify a node that it is about to stop."""
        self.do(node, Stop())

    def home(self, path: str) -> str:
        """Return the node where an actor lives."""
        return home_of(path, self.members)

    def find(self, *wanted: str) -> str:
        """Return the first path of a pattern for which all given paths have their home nodes."""
        pairs = list(zip(wanted[::2], wanted[1::2], strict=True))
        return next(
            wanted[0].format(number)
            for number in range(1000)
            if all(self.home(pattern.format(number)) == node for pattern, node in pairs)
        )

    def events(self, event: str) -> list[dict[str, Any]]:
        """Return all records of an event."""
        return [r for trace in self.traces.values() for r in trace if r["event"] == event]

    def evidence(self) -> dict[str, Trace]:
        """Return the traces as a checker gets them."""
        return {node: Trace(node=node, records=tuple(t)) for node, t in self.traces.items()}
