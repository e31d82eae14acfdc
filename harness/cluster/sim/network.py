"""The network between simulated nodes: its normal behaviour, and faults by layer.

Sending a message schedules its arrival in virtual time. Its delay and its fate depend first on the
*swarm*, the background latency, loss and duplication that the seed has drawn (see `swarm`), and
then on the link's packet faults. A partition drops it if the link is cut when it is sent or when it
arrives. Ordered links are like TCP: loss only delays messages, and none is duplicated.

All draws for a message derive from its link and its number on that link, so traffic on other links
does not change them. A `Keyed` is a random source that never advances: the same `number` always
gives the same draw, and different numbers give independent ones. So the values of these numbers
mean nothing, but changing one would change how stored runs replay.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import cast

from msgspec.structs import asdict

from splitbrain.cluster.agent.network.packet_faults import pareto_spread
from splitbrain.cluster.layers import Layers
from splitbrain.cluster.sim.record import Recorder
from splitbrain.cluster.sim.swarm import MS, Swarm
from splitbrain.cluster.sim.virtual_time import VirtualTime
from splitbrain.core.facets import Grudge, Network, PacketFault, PacketFaults
from splitbrain.core.randomness import Keyed
from splitbrain.core.reach import Reach
from splitbrain.core.simulated import Event, NodeDied, ReceivedBytes
from splitbrain.core.value import Value

SOON_NS = 10 * MS
"""How far ahead `take_next` looks."""

RETRANSMIT_NS = 200 * MS
"""Extra delay of a lost message on a link that keeps the order, as if retransmitted."""

# A draw has 64 bits, which may serve as two draws of 32. The units scale them to the range 0 to 1.
_UNIT_64 = 1 / (1 << 64)
_LOW_32_BITS = (1 << 32) - 1
_UNIT_32 = 1 / (1 << 32)

Take = Callable[[ReceivedBytes], bool]
"""Takes an arriving message; returns whether the node was alive to take it."""

type _Arrival = tuple[_Link, str, str, bytes, int | None]
"""The arguments of `SimNetwork._arrive`."""


@dataclass(slots=True)
class _Link:
    """One direction between two nodes."""

    rng: Keyed
    sent_count: int = 0
    last_arrival_ns: int = 0
    free_ns: int = 0
    """When a rate-limited link is free again."""
    cut: bool = False
    """Whether any layer cuts it."""
    faults: tuple[PacketFault, ...] = ()
    """The packet faults of all layers."""
    affected_count: int = 0
    """How many messages a partition has dropped, or a packet fault has changed the fate of."""


@dataclass(slots=True, kw_only=True)
class SimNetwork(Network):
    """All links."""

    time: VirtualTime
    nodes: Sequence[str]
    seed: int
    swarm: Swarm
    ordered: bool
    """Links keep the order of messages."""
    takers: Mapping[str, Take]
    """By node, the function that takes arriving messages."""
    recorder: Recorder
    unreliable: bool = False
    """Whether the swarm affects messages by more than latency."""
    _silent_nodes: dict[str, Sequence[str]] = field(default_factory=dict)
    """By layer, the nodes that neither close nor refuse the connections of clients."""
    _links: dict[tuple[str, str], _Link] = field(default_factory=dict)
    _cuts: Layers[tuple[str, str], None] = field(default_factory=Layers)
    _packet_faults: Layers[tuple[str, str], PacketFault] = field(default_factory=Layers)
    _counts_before: dict[str, dict[tuple[str, str], int]] = field(default_factory=dict)
    """By active layer, the `affected_count` that each of its links had when it began."""
    _met: dict[str, int] = field(default_factory=dict)
    """By healed layer, how many messages were affected on its links."""

    def __post_init__(self) -> None:
        swarm = self.swarm
        self.unreliable = bool(swarm.tail or swarm.loss or swarm.duplication)
        for sender in self.nodes:
            for receiver in self.nodes:
                rng = Keyed.of(self.seed, "link", sender, receiver)
                self._links[sender, receiver] = _Link(rng)

    # -- messages

    def send(self, sender: str, receiver: str, payload: bytes) -> None:
        """Send a message. Raises: NodeDied for an unknown receiver."""
        link = self._links.get((sender, receiver))
        if link is None:
            message = f"fatal error: a message to {receiver!r}; there are {', '.join(self.nodes)}"
            raise NodeDied(message)
        link.sent_count += 1
        record_number = self.recorder.sent(sender, receiver, payload)
        if link.cut:
            link.affected_count += 1
            self.recorder.lost(record_number, "cut")
            return

        swarm = self.swarm
        time = self.time
        bits = link.rng.bits(link.sent_count)
        # The low 32 bits, read as a fraction below 1, scale the jitter. `_disturb` uses the others.
        jitter_ns = (swarm.jitter_ns * (bits & _LOW_32_BITS)) >> 32
        delay_ns = swarm.latency_ns + jitter_ns
        duplicated = False
        if self.unreliable or link.faults:
            delivery = self._disturb(link, bits, len(payload), delay_ns)
            if delivery is None:
                self.recorder.lost(record_number, "lost")
                return
            delay_ns, duplicated = delivery
        if self.ordered:
            # The message must not overtake the previous one.
            link.last_arrival_ns = max(time.now_ns + delay_ns, link.last_arrival_ns + 1)
            delay_ns = link.last_arrival_ns - time.now_ns

        time.after(delay_ns, self._arrive, link, sender, receiver, payload, record_number)
        if duplicated:
            record_number = self.recorder.add_duplicate(record_number)
            # The duplicate arrives a little later.
            delay_ns += Keyed(bits).integer(swarm.jitter_ns + delay_ns, number=3)
            time.after(delay_ns, self._arrive, link, sender, receiver, payload, record_number)

    def take_next(self, receiver: str) -> list[Event]:
        """Deliver the next message for a node now; return [] if none is due within `SOON_NS`.

        A node that is about to crash uses this, so that it can crash while it handles a message.
        """
        for entry in self.time.pending():
            at_ns, _, act, arguments = entry
            if at_ns > self.time.now_ns + SOON_NS:
                break
            if act == self._arrive:
                link, sender, to, payload, record_number = cast("_Arrival", arguments)
                if to == receiver and not link.cut:
                    self.time.withdraw(entry)
                    self.recorder.mark_arrived(record_number)
                    return [ReceivedBytes(sender, payload)]
        return []

    def _disturb(self, link: _Link, bits: int, size: int, delay_ns: int) -> tuple[int, bool] | None:
        """Apply the swarm's rare long delays, loss and duplication, and then the packet faults.

        Return the message's new delay and whether it is duplicated, or None if it is lost.
        """
        swarm = self.swarm
        draws = Keyed(bits)
        duplicated = False
        # `tail` is the share of messages that get an extra delay, of up to `tail_ns`.
        is_unusually_slow = (bits >> 32) * _UNIT_32 < swarm.tail
        if is_unusually_slow:
            delay_ns += int(swarm.tail_ns * draws.bits(number=1) * _UNIT_64)
        if not self.ordered:
            loss_and_duplicate_bits = draws.bits(number=2)
            if (loss_and_duplicate_bits & _LOW_32_BITS) * _UNIT_32 < swarm.loss:
                return None
            duplicated = (loss_and_duplicate_bits >> 32) * _UNIT_32 < swarm.duplication
        if link.faults:
            delivery = self._apply_faults(link, draws, size, delay_ns)
            link.affected_count += delivery != (delay_ns, False)
            if delivery is None:
                return None
            delay_ns, duplicated_by_fault = delivery
            duplicated = duplicated or duplicated_by_fault
        return delay_ns, duplicated

    def _arrive(
        self, link: _Link, sender: str, receiver: str, payload: bytes, record_number: int | None
    ) -> None:
        if link.cut:
            link.affected_count += 1
            self.recorder.lost(record_number, "cut")
            return
        if self.takers[receiver](ReceivedBytes(sender, payload)):
            self.recorder.mark_arrived(record_number)
        else:
            self.recorder.lost(record_number, "nobody there")

    def _apply_faults(
        self, link: _Link, draws: Keyed, size: int, delay_ns: int
    ) -> tuple[int, bool] | None:
        """Return the delay after all faults, and whether it is duplicated; None if it is lost."""
        duplicated = False
        for index, fault in enumerate(link.faults):
            rng = draws.child("trouble", index)
            # A corrupted packet would fail its checksum, so it counts as lost.
            lost = _happens(fault.loss, rng, number=0) or _happens(fault.corrupt, rng, number=1)
            if self.ordered:
                if lost:
                    delay_ns += RETRANSMIT_NS
            elif lost:
                return None
            elif _happens(fault.reorder, rng, number=2):
                continue  # it is not delayed, and so overtakes others
            elif _happens(fault.duplicate, rng, number=3):
                duplicated = True

            delay_ns += _draw_fault_delay_ns(fault, rng)
            if fault.rate_kbit:
                # One kbit/s is one bit per millisecond, and `MS` is a millisecond in nanoseconds.
                transmission_ns = int(size * 8 * MS / fault.rate_kbit)
                link.free_ns = max(link.free_ns, self.time.now_ns) + transmission_ns
                delay_ns += link.free_ns - self.time.now_ns
        return delay_ns, duplicated

    # -- faults

    def cut(self, layer: str, grudge: Grudge) -> Value:
        links = [(peer, victim) for victim in grudge for peer in grudge[victim]]
        self._cuts.remove_all(layer)
        self._cuts.set(layer, dict.fromkeys(links))
        self._begin_count(layer, links)
        self._update_links()
        return {victim: list[Value](sorted(peers)) for victim, peers in sorted(grudge.items())}

    def cannot_silence(self) -> str | None:
        return None

    def silence(self, layer: str, nodes: Sequence[str], *, through_reboot: bool = False) -> None:
        del through_reboot  # a simulated reboot takes no time
        self._silent_nodes[layer] = nodes

    def end_silence(self, nodes: Collection[str]) -> None:
        for layer, silent_nodes in self._silent_nodes.items():
            self._silent_nodes[layer] = [node for node in silent_nodes if node not in nodes]

    def is_silent(self, node: str) -> bool:
        return any(node in nodes for nodes in self._silent_nodes.values())

    def cannot_shape(self) -> str | None:
        return None

    def shape(self, layer: str, faults: PacketFaults) -> Value:
        proof: dict[str, Value] = {}
        for sender, receivers in sorted(faults.items()):
            self._packet_faults.set(layer, {(sender, to): fault for to, fault in receivers.items()})
            proof[sender] = {
                receiver: asdict(receivers[receiver]) for receiver in sorted(receivers)
            }
        self._begin_count(layer, self._packet_faults.targets(layer))
        self._update_links()
        return proof

    def _begin_count(self, layer: str, links: Iterable[tuple[str, str]]) -> None:
        counts_before = self._counts_before.setdefault(layer, {})
        for ends in self._links.keys() & links:
            counts_before.setdefault(ends, self._links[ends].affected_count)

    def take_reach(self, layer: str) -> Reach | None:
        """Return how many messages a healed layer has affected."""
        met = self._met.pop(layer, None)
        if met is None:
            return None
        return Reach(met=met, counted="message between nodes")

    def heal(self, layer: str) -> None:
        for ends, before in self._counts_before.pop(layer, {}).items():
            self._met[layer] = self._met.get(layer, 0) + self._links[ends].affected_count - before
        self._cuts.remove_all(layer)
        self._silent_nodes.pop(layer, None)
        self._packet_faults.remove_all(layer)
        self._update_links()

    def _update_links(self) -> None:
        for ends, link in self._links.items():
            link.cut = bool(self._cuts.on(ends))
            link.faults = tuple(self._packet_faults.on(ends).values())


def _happens(probability: float, rng: Keyed, *, number: int) -> bool:
    return rng.bits(number) * _UNIT_64 < probability


def _draw_fault_delay_ns(fault: PacketFault, rng: Keyed) -> int:
    """Draw the delay that a packet fault adds to one message."""
    delay_ms = fault.delay_ms
    jitter_ms = fault.jitter_ms
    if jitter_ms:
        first_draw = rng.uniform(1e-12, 1.0, number=10)
        second_draw = rng.uniform(0.0, 1.0, number=11)
        if fault.distribution == "uniform":
            delay_ms += jitter_ms * (2 * second_draw - 1)
        elif fault.distribution == "pareto":
            delay_ms += jitter_ms * pareto_spread(first_draw)
        else:
            # A normal distribution, by the Box-Muller transform.
            delay_ms += (
                jitter_ms
                * math.sqrt(-2 * math.log(first_draw))
                * math.cos(2 * math.pi * second_draw)
            )
    return max(0, int(delay_ms * MS))
