"""One node of the store without any I/O: it takes events, and returns the effects to perform.

The core dispatches each request to the part that serves its consistency level:

- STRONG and EVENTUAL go to the `Coordinator`, which asks the replicas through `Quorums`. `Replica`
  holds this node's state of each key (its *cell*). `HintedHandoff` and `AntiEntropy` repair
  replicas in the background.
- CAUSAL goes to `Causal`.
- SEQUENTIAL goes to the `Sequencer`, which orders writes with an embedded Raft.

The core itself only forwards the writes that another node must execute, and relays the answers. All
parts collect their effects in one outbox. Bugs can be planted in this store on purpose, to test the
checkers. Each overrides a decision of the `Policy` in policy.py.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any
from zlib import crc32

from ..canonical import Json
from ..effects import Effect, Event, PeerStatus, Persisted, Received, Requested, Stop, Tick
from ..errors import RequestError
from ..planted import with_bugs
from .anti_entropy import AntiEntropy
from .bugs import BUGS
from .causal import Causal
from .config import Level, Options
from .coordinator import Coordinator
from .handoff import HintedHandoff
from .messages import (
    Beat,
    CausalHave,
    CausalWrites,
    Cells,
    Forward,
    Forwarded,
    Get,
    Got,
    Leaves,
    Order,
    Put,
    PutAck,
    Request,
    Root,
    Slices,
    parse_request,
)
from .order import Sequencer
from .outbox import Requester, StoreOutbox
from .peers import Peers
from .policy import Policy
from .quorums import Quorums
from .replica import Replica
from .storage import Stored

CELLS_IN_DUMP = 10_000
"""A dump with more cells than this is sent in `PARTS` parts, since a frame has a limited size."""
PARTS = 32


@dataclass(frozen=True, slots=True)
class ForwardedRequest:
    """A write that was forwarded to another node. Reads never are."""

    requester: Requester
    deadline_ns: int


class StoreCore:
    """One node. State changes only in `handle_batch`; admin requests read it between calls."""

    def __init__(self, options: Options, stored: Stored, now_ns: int) -> None:
        self.options = options
        outbox = StoreOutbox(options, now_ns, stored)
        self._outbox = outbox
        # `with_bugs` returns a `Policy` class with the chosen bugs, which is then instantiated.
        policy = with_bugs(Policy, BUGS, options.bugs)(options)
        self.peers = Peers(outbox)
        self.replica = Replica(outbox, policy, stored)
        self.handoff = HintedHandoff(outbox, policy, self.replica, self.peers)
        self.quorums = Quorums(outbox, policy, self.replica, self.peers, self.handoff)
        self.coordinator = Coordinator(outbox, policy, self.replica, self.peers, self.quorums)
        self.anti_entropy = AntiEntropy(outbox, self.replica, self.peers)
        self.causal = Causal(outbox, policy, self.peers, stored)
        self.sequencer = Sequencer(outbox, stored.order)
        self._sent_forwards: dict[int, ForwardedRequest] = {}
        """The requests that this node has forwarded and that await an answer, by message id."""
        self._received_forwards: dict[tuple[str, int], int] = {}
        """Until when a duplicate of a forwarded request is ignored, by its sender and id."""
        self._others = frozenset(options.others)

        self._handlers: dict[type, Callable[[str, Any], None]] = {
            # A heartbeat only shows that its sender is alive, which every message does.
            Beat: lambda _sender, _message: None,
            Get: self.quorums.on_get,
            Got: self.quorums.on_got,
            Put: self.quorums.on_put,
            PutAck: self.quorums.on_put_ack,
            Forward: self._on_forward_request,
            Forwarded: self._on_forward_answer,
            Root: self.anti_entropy.on_root,
            Leaves: self.anti_entropy.on_leaves,
            Slices: self.anti_entropy.on_slices,
            Cells: self.anti_entropy.on_cells,
            CausalWrites: self.causal.on_writes,
            CausalHave: self.causal.on_have,
            Order: self.sequencer.on_message,
        }

    # -- events

    def start(self) -> list[Effect]:
        """Trace the content of the disk, and set the first timer."""
        self._outbox.trace("boot", bugs=list(self.options.bugs), number=self._outbox.number)
        self.replica.trace_all()
        self.sequencer.start()
        self._arm_timer()
        self._outbox.compact()
        return self._outbox.take()

    def handle_batch(self, events: Sequence[Event]) -> list[Effect]:
        """Handle events in order, let each part do the work that is due, and return the effects."""
        for event in events:
            self._handle_event(event)

        self.quorums.on_time()
        self.causal.on_time()
        self.sequencer.on_time()
        self.anti_entropy.on_time()
        heartbeat_was_due = self.peers.on_time()
        if heartbeat_was_due:
            # Once per heartbeat, deliver the writes that were kept for unreachable replicas.
            self.handoff.hand_off()
        self.replica.delete_tombstones()
        self._expire_sent_forwards(self._outbox.now_ns)
        self._forget_received_forwards()
        self._arm_timer()
        self._outbox.compact()
        return self._outbox.take()

    def _handle_event(self, event: Event) -> None:
        match event:
            case Received(sender, message):
                if sender in self._others:
                    self.peers.on_contact(sender)
                    self._handlers[type(message)](sender, message)
            case Requested(token, Request() as request):
                self._on_request(Requester(token=token), request, may_forward=True)
            case PeerStatus(node, is_there):
                self.peers.set_status(node, is_online=is_there)
            case Persisted(("order", mark)):
                # The sequencer tags the disk writes of its Raft with "order".
                self.sequencer.on_persisted(mark)
            case Tick(now_ns, wall_ns):
                self._outbox.now_ns = max(self._outbox.now_ns, now_ns)
                self._outbox.wall_ns = wall_ns
            case Stop():
                self._on_stop()
            case _:
                message_text = f"unknown event: {event!r}"
                raise TypeError(message_text)

    def _on_request(self, requester: Requester, request: Request, *, may_forward: bool) -> None:
        """Pass a request to the part that serves its level, or forward it to another node.

        may_forward: False if another node has already forwarded the request. This keeps nodes from
        passing a request around in a loop.
        """
        target = self._choose_forward_target(request) if may_forward else None
        if target is not None:
            self._forward(requester, request, target)
        elif request.level is Level.CAUSAL:
            self.causal.waiting.take(requester, request)
        elif request.level is Level.SEQUENTIAL:
            self.sequencer.take(requester, request)
        else:
            self.coordinator.take(requester, request)

    def _choose_forward_target(self, request: Request) -> str | None:
        """Return the other node that should execute a request, or None if this node does."""
        if request.is_read or request.level is Level.CAUSAL:
            return None
        if request.level is Level.SEQUENTIAL:
            # The write goes to the Raft leader, if one is known.
            leader = self.sequencer.leader
            return None if leader == self.options.node else leader
        return self.coordinator.choose_delegate(request)

    def _on_stop(self) -> None:
        self.quorums.stop()
        self.causal.stop()
        self.sequencer.stop()
        self._expire_sent_forwards(math.inf)

    # -- forwarded requests

    def _forward(self, requester: Requester, request: Request, node: str) -> None:
        message_id = self._outbox.next_number()
        deadline_ns = self._outbox.now_ns + self.options.timeout_ns
        self._sent_forwards[message_id] = ForwardedRequest(requester, deadline_ns)
        self._outbox.send(node, Forward(id=message_id, request=request.to_json()))

    def _on_forward_request(self, sender: str, message: Forward) -> None:
        """Execute a request that another node has forwarded to this one."""
        if (sender, message.id) in self._received_forwards:
            return  # a duplicate: executing it twice would restore an old write
        self._received_forwards[sender, message.id] = self._outbox.now_ns + self.options.timeout_ns
        requester = Requester(node=sender, id=message.id)
        try:
            request = parse_request(message.request)
        except RequestError as error:
            self._outbox.refuse(requester, error.code, error.detail)
            return
        self._on_request(requester, request, may_forward=False)

    def _on_forward_answer(self, _sender: str, message: Forwarded) -> None:
        """Relay the answer to a request that this node forwarded, if its client still waits."""
        forwarded = self._sent_forwards.pop(message.id, None)
        if forwarded is not None:
            self._outbox.answer(forwarded.requester, message.body)

    def _forget_received_forwards(self) -> None:
        """Stop watching for duplicates of the received requests whose deadlines have passed.

        The requests were inserted in the order of their deadlines, so the search can stop early.
        """
        expired = []
        for forward_id, deadline_ns in self._received_forwards.items():
            if deadline_ns > self._outbox.now_ns:
                break
            expired.append(forward_id)
        for forward_id in expired:
            del self._received_forwards[forward_id]

    def _expire_sent_forwards(self, now_ns: float) -> None:
        """Answer the unanswered writes that are due with "timeout": they may still take effect."""
        for message_id, forwarded in list(self._sent_forwards.items()):
            if now_ns >= forwarded.deadline_ns:
                del self._sent_forwards[message_id]
                self._outbox.refuse(forwarded.requester, "timeout")

    # -- time

    def _arm_timer(self) -> None:
        times = [
            self.peers.beat_ns,
            self.causal.next_ns(),
            self.quorums.next_ns(),
            self.sequencer.next_ns(),
            self.anti_entropy.due_ns,
            *(forwarded.deadline_ns for forwarded in self._sent_forwards.values()),
        ]
        at_ns = min(time for time in times if time is not None)
        self._outbox.set_timer(at_ns)

    # -- admin requests

    def status(self) -> dict[str, Json]:
        """Return this node's view of the others, and what must agree in a settled store."""
        raft_status = self.sequencer.status()
        roots: dict[str, Json] = {}
        if self.options.anti_entropy_ns is not None:
            roots = {node: f"{self.anti_entropy.root(node):016x}" for node in self.options.others}
        return {
            "node": self.options.node,
            "status": self.peers.statuses(),
            "hints": len(self.replica.hints),
            "open": self.quorums.open + len(self._sent_forwards),
            "roots": roots,
            "causal": dict(self.causal.applied),
            "role": raft_status["role"],
            "term": raft_status["term"],
            "leader": raft_status["leader"],
            "applied": raft_status["applied"],
            "last": raft_status["last"],
        }

    def dump(self) -> dict[str, Json]:
        """Return what this node holds.

        If there are too many cells, the answer has the number of parts to request with `cells`
        instead.
        """
        is_long = len(self.causal.cells) + len(self.replica.cells) > CELLS_IN_DUMP
        return {
            **({"parts": PARTS} if is_long else self._dump_cells(lambda _: True)),
            **self.replica.dump(),
            "causal": {"applied": dict(self.causal.applied)},
            "sequential": self.sequencer.dump(),
            "members": list(self.options.members),
            "status": self.peers.statuses(),
        }

    def cells(self, part: str) -> dict[str, Json]:
        """Return the cells in one of the `PARTS` parts of a large dump.

        A hash of the key decides the part, so writes between two requests move no key to another
        part.
        """
        if part not in map(str, range(PARTS)):
            raise RequestError(code="unknown-operation", detail=f"PART is 0 to {PARTS - 1}")
        number = int(part)
        return self._dump_cells(
            lambda key: crc32(key.encode(errors="surrogatepass")) % PARTS == number
        )

    def _dump_cells(self, is_wanted: Callable[[str], bool]) -> dict[str, Json]:
        cells = [*self.causal.dump_cells(is_wanted), *self.replica.dump_cells(is_wanted)]
        return {"cells": cells}
