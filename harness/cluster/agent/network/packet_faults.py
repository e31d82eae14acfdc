"""Decides what happens to a packet: loss, delay, duplication, corruption. No I/O.

A fault is an object: "delay_ms", "jitter_ms", "distribution", "loss", "duplicate", "corrupt",
"reorder" (shares from 0 to 1) and "rate_kbit" (0 for no limit). Several are applied one after the
other.
"""

from __future__ import annotations

import math
import random
from typing import Any, NamedTuple

QUEUE_LIMIT_S = 2.0
PARETO_SHAPE = 3.0


class Fate(NamedTuple):
    """When a copy of a packet is sent, in seconds from now, and whether it is corrupted."""

    after_s: float
    corrupted: bool


class PeerPath:
    """The path to one peer. faults: those on this path. counts: what happened to its packets."""

    def __init__(self, faults: list[dict[str, Any]], rng: random.Random) -> None:
        self.faults = faults
        self.counts = dict.fromkeys(
            ("seen", "lost", "duplicated", "corrupted", "reordered", "overflowed"), 0
        )
        self.acted: set[int] = set()
        """The indices of the faults that did something to the latest packet."""
        self._rng = rng
        self._free_s: dict[int, float] = {}
        """By the index of a fault with a rate limit, when its queue will be empty."""

    def fates(self, length: int, now_s: float) -> list[Fate]:
        """Return the copies of one packet of `length` bytes; none when it is lost."""
        self.counts["seen"] += 1
        self.acted.clear()
        copies = [Fate(0.0, corrupted=False)]
        for fault_index, fault in enumerate(self.faults):
            before = copies
            copies = [
                fate
                for copy in self._add_duplicates(copies, fault)
                if (fate := self._apply_fault(fault_index, fault, copy, length, now_s)) is not None
            ]
            if copies != before:
                self.acted.add(fault_index)
        return copies

    def _add_duplicates(self, copies: list[Fate], fault: dict[str, Any]) -> list[Fate]:
        with_duplicates = []
        for copy in copies:
            with_duplicates.append(copy)
            if self._happens(fault["duplicate"]):
                self.counts["duplicated"] += 1
                with_duplicates.append(copy)
        return with_duplicates

    def _apply_fault(
        self, fault_index: int, fault: dict[str, Any], fate: Fate, length: int, now_s: float
    ) -> Fate | None:
        """Apply one fault to one copy of a packet; return None if the copy is dropped."""
        if self._happens(fault["loss"]):
            self.counts["lost"] += 1
            return None
        after_s, corrupted = fate
        if self._happens(fault["corrupt"]):
            self.counts["corrupted"] += 1
            corrupted = True

        # As in netem, a packet is reordered by skipping the delay, so that it overtakes others.
        if fault["reorder"] and self._happens(fault["reorder"]):
            self.counts["reordered"] += 1
        else:
            after_s += self._delay_s(fault)
        if fault["rate_kbit"]:
            queued_s = self._queued_s(fault_index, fault["rate_kbit"], length, now_s + after_s)
            if queued_s > QUEUE_LIMIT_S:
                self.counts["overflowed"] += 1
                return None
            after_s += queued_s
        return Fate(after_s, corrupted)

    def _queued_s(self, fault_index: int, rate_kbit: float, length: int, arrives_s: float) -> float:
        """Return the time for queueing and sending a packet; beyond `QUEUE_LIMIT_S` it is dropped.

        Packets enter the queue when they arrive, in the order in which they were sent.
        """
        begins_s = max(arrives_s, self._free_s.get(fault_index, 0.0))
        ends_s = begins_s + length * 8 / (rate_kbit * 1000)
        if ends_s - arrives_s <= QUEUE_LIMIT_S:
            self._free_s[fault_index] = ends_s
        return ends_s - arrives_s

    def _delay_s(self, fault: dict[str, Any]) -> float:
        mean_s = float(fault["delay_ms"]) / 1000
        jitter_s = float(fault["jitter_ms"]) / 1000
        if not jitter_s:
            return mean_s
        return max(0.0, mean_s + jitter_s * spread(self._rng, fault["distribution"]))

    def _happens(self, share: float) -> bool:
        return share > 0 and self._rng.random() < share


def spread(rng: random.Random, distribution: str) -> float:
    """Draw around 0, with a standard deviation of about 1 (uniform: from -1 to 1)."""
    if distribution == "uniform":
        return rng.uniform(-1, 1)
    if distribution == "pareto":
        return pareto_spread(1.0 - rng.random())
    return rng.gauss(0, 1)


def pareto_spread(draw: float) -> float:
    """Turn a uniform draw, above 0 and up to 1, into a Pareto one with mean 0 and deviation 1."""
    return (math.pow(draw, -1 / PARETO_SHAPE) - 1.5) / 0.87  # the mean and deviation for shape 3


def read_header(packet: bytes) -> tuple[int, bytes, int]:
    """Return an IP packet's protocol, its packed destination, and the length of its header."""
    # The first byte has the IP version and, for IPv4, the length of the header in words of four
    # bytes. The header of IPv6 always has 40 bytes.
    if packet[0] >> 4 == 4:
        return packet[9], packet[16:20], (packet[0] & 0x0F) * 4
    return packet[6], packet[24:40], 40


def flip_bit(packet: bytes, rng: random.Random) -> bytes:
    """Flip one bit in the payload of an IP packet, so that the payload's checksum is wrong.

    A packet without payload is returned unchanged.
    """
    _, _, header_bytes = read_header(packet)
    if len(packet) <= header_bytes:
        return packet
    changed = bytearray(packet)
    changed[rng.randrange(header_bytes, len(packet))] ^= 1 << rng.randrange(8)
    return bytes(changed)
