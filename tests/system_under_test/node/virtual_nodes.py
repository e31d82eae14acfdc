"""Many nodes in virtual time, over a network that loses, delays, doubles and reorders messages.

Everything is drawn from one seed: equal seeds give equal runs. A crash loses what was not persisted
and can strike between any two effects of a step. Messages go through the real codec.
"""

import heapq
import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from splitbrain.system_under_test.reference.node.canonical import Json
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Event,
    Received,
    Reply,
    Requested,
    Send,
    SetTimer,
    Tick,
)
from splitbrain.system_under_test.reference.node.membership.beneath import make_service
from splitbrain.system_under_test.reference.node.protocol import Protocol
from splitbrain.system_under_test.reference.node.shell import Service
from splitbrain.system_under_test.reference.node.wire import FrameDecoder, encode_frame

MS = 1_000_000
SECOND = 1_000 * MS


@dataclass(frozen=True, kw_only=True)
class Network:
    """How the network behaves. delay_ms: least and greatest time of a message."""

    delay_ms: tuple[float, float] = (0.2, 2.0)
    drop: float = 0.0
    double: float = 0.0


@dataclass(kw_only=True)
class Call:
    """One request of a client. begun, ended: positions in the global order of the run."""

    node: str
    request: dict[str, Any]
    begun: int
    session: Any = None
    at_ns: int = 0
    ended: int | None = None
    body: Mapping[str, Any] | None = None

    @property
    def ok(self) -> bool:
        return self.body is not None and bool(self.body["ok"])

    @property
    def definite_failure(self) -> bool:
        """Whether it certainly had no effect."""
        return self.body is not None and not self.body["ok"] and bool(self.body["definite"])


@dataclass(kw_only=True)
class VirtualNode:
    """One node: its disk and trace outlive a crash, its service does not.

    rate: of its monotonic clock. skew_ns: of its wall clock.
    """

    options: Any
    trace: Any
    rate: float = 1.0
    skew_ns: int = 0
    disk: list[Json] = field(default_factory=list)
    service: Service | None = None
    boots: int = 0
    paused: bool = False
    inbox: list[Event] = field(default_factory=list)
    drain_due: bool = False
    timer: int = 0
    calls: dict[int, Call] = field(default_factory=dict)


class VirtualNodes:
    """Nodes n1, n2, ... under one virtual clock, and the faults that befall them.

    crash_chance: how likely a step of a node is cut short by a crash.
    """

    protocol: Protocol
    epoch_ns = 0

    def __init__(self, seed: int, network: Network, crash_chance: float) -> None:
        self.random = random.Random(seed)
        self.network = network
        self.crash_chance = crash_chance
        self.now_ns = 0
        self.calls: list[Call] = []
        self.nodes: dict[str, VirtualNode] = {}
        self._cuts: set[tuple[str, str]] = set()
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        self._order = count()
        self._tokens = count(1)

    # -- time

    def run_for(self, seconds: float) -> None:
        """Advance virtual time."""
        end = self.now_ns + int(seconds * SECOND)
        while self._queue and self._queue[0][0] <= end:
            self._step()
        self.now_ns = end

    def run_until(self, holds: Callable[[], bool], within: float = 10.0) -> None:
        """Advance virtual time until something holds; fails when it does not in time."""
        end = self.now_ns + int(within * SECOND)
        while not holds():
            assert self._queue, "nothing happens any more"
            assert self._queue[0][0] <= end, f"not within {within} virtual seconds"
            self._step()

    def _step(self) -> None:
        self.now_ns, _, action = heapq.heappop(self._queue)
        action()

    def _at(self, at_ns: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (max(at_ns, self.now_ns), next(self._order), action))

    # -- faults

    def cut(self, one: str, other: str, *, one_way: bool = False) -> None:
        """Lose whatever `one` sends to `other`, and the reverse unless one_way."""
        self._cuts.add((one, other))
        if not one_way:
            self._cuts.add((other, one))

    def split(self, *groups: Iterable[str]) -> None:
        """Cut the groups from each other."""
        sides = [list(group) for group in groups]
        for i, side in enumerate(sides):
            for other in sides[i + 1 :]:
                for a in side:
                    for b in other:
                        self.cut(a, b)

    def isolate(self, name: str) -> None:
        """Cut one node from all others."""
        self.split([name], [other for other in self.nodes if other != name])

    def heal(self) -> None:
        """End all cuts."""
        self._cuts.clear()

    def crash(self, name: str) -> None:
        """End a node at once; its memory and its clients' requests are lost."""
        node = self.nodes[name]
        node.service = None
        node.paused, node.drain_due = False, False
        node.inbox.clear()
        node.calls.clear()
        node.timer += 1

    def restart(self, name: str) -> None:
        """Start a node from its disk; does nothing when it runs."""
        node = self.nodes[name]
        if node.service is not None:
            return
        node.boots += 1
        node.service = make_service(self.protocol, node.options, node.disk, self._clock(node))
        self.on_restart(node)
        node.drain_due = False
        self._perform(node, node.service.core.start())

    def on_restart(self, node: VirtualNode) -> None:
        """Prepare the trace of another life."""

    def pause(self, name: str) -> None:
        """Stop a node without ending it; does nothing when it is down."""
        self.nodes[name].paused = self.nodes[name].service is not None

    def resume(self, name: str) -> None:
        """Let a paused node go on; it finds its messages waiting, and the time late."""
        node = self.nodes[name]
        if node.paused:
            node.paused = False
            node.drain_due = False
            self._schedule_drain(node)

    # -- the shell of each node

    def _clock(self, node: VirtualNode) -> int:
        return int(self.now_ns * node.rate)

    def _request(self, call: Call, fields: dict[str, Any]) -> bool:
        """Hand a request to a node; return False if it is down."""
        self.calls.append(call)
        node = self.nodes[call.node]
        if node.service is None:
            return False
        token = next(self._tokens)
        node.calls[token] = call
        self._deliver(node, Requested(token, node.service.decode_request(fields)))
        return True

    def _deliver(self, node: VirtualNode, event: Event) -> None:
        if node.service is not None:
            node.inbox.append(event)
            self._schedule_drain(node)

    def _drain_delay(self) -> int:
        return 0

    def _schedule_drain(self, node: VirtualNode) -> None:
        if not node.drain_due:
            node.drain_due = True
            boot = node.boots
            self._at(self.now_ns + self._drain_delay(), lambda: self._drain(node, boot))

    def _drain(self, node: VirtualNode, boot: int) -> None:
        if node.service is None or node.boots != boot or node.paused:
            return
        node.drain_due = False
        tick = Tick(self._clock(node), self.epoch_ns + self.now_ns + node.skew_ns)
        events, node.inbox = [tick, *node.inbox], []
        effects = node.service.core.handle_batch(events)
        while effects and node.service is not None:
            done = self._perform(node, effects)
            effects = node.service.core.handle_batch(done) if done and node.service else []

    def _perform(self, node: VirtualNode, effects: list[Effect]) -> list[Event]:
        """Perform effects as the shell does: the disk, then the trace, then what leaves."""
        raise NotImplementedError

    def on_reply(self, call: Call) -> None:
        """Take note of an answer."""

    def _let_out(self, node: VirtualNode, effect: Effect) -> None:
        if isinstance(effect, Send):
            assert node.service is not None
            frame = encode_frame(node.service.encode_message(effect.message))
            self._send(node.options.node, effect.to, frame)
        elif isinstance(effect, Reply):
            call = node.calls.pop(effect.token)
            assert call.body is None, "answered twice"
            call.body, call.ended = effect.body, next(self._order)
            self.on_reply(call)
        elif isinstance(effect, SetTimer):
            node.timer += 1
            if effect.at_ns is not None:
                number, boot = node.timer, node.boots
                at_ns = effect.at_ns if node.rate == 1 else int(effect.at_ns / node.rate) + 1
                self._at(at_ns, lambda: self._ring(node, boot, number))

    def _ring(self, node: VirtualNode, boot: int, number: int) -> None:
        if node.service is not None and node.boots == boot and node.timer == number:
            self._schedule_drain(node)

    def _send(self, sender: str, to: str, frame: bytes) -> None:
        for _ in range(2 if self.random.random() < self.network.double else 1):
            if self.random.random() < self.network.drop:
                continue
            at_ns = self.now_ns + int(self.random.uniform(*self.network.delay_ms) * MS)
            self._at(at_ns, lambda: self._arrive(sender, to, frame))

    def _arrive(self, sender: str, to: str, frame: bytes) -> None:
        node = self.nodes[to]
        if (sender, to) in self._cuts or node.service is None:
            return
        (value,) = FrameDecoder().feed(frame)
        self._deliver(node, Received(sender, node.service.decode_message(value)))
