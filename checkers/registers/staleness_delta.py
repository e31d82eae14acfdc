"""Measure *delta*: how much earlier all reads would have to begin for a history to be linearizable.

For example, write(1) ends at 2 ms, write(2) runs from 8 to 10 ms, and a read of 1 begins at 15 ms.
The register must hold 1 throughout the *zone* from 2 to 15, and 2 at some instant from 8 to 10, so
the two zones conflict. If the read began 5 ms earlier, the zone of 1 would end at 10, just in time
for write(2). So delta is 5 ms. Times are counted in *ticks*, which are usually nanoseconds.

An *entry* is the index of an operation in `Accesses`, and the *source* of a read is the entry
that wrote its value.

A value is *present* while the register holds it. `Spans.visible` is the time by which a written
value must have become present: the first end among its write and its reads.
`Spans.pack` packs a key and a time into one integer, so that one sorted array serves all keys.
"""

from bisect import bisect_left
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.causal_order.reads_from import INITIAL, Accesses
from splitbrain.checkers.registers.real_time import Spans, mask_measurable_reads
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.checkers.shared.numbering import rank_densely
from splitbrain.core.columns import Integers

_TICKS_NS = (1, 1_000, 1_000_000, 1_000_000_000)
"""The possible lengths of a tick, the finest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Zones:
    """The zone of each value, as parallel arrays sorted by key and by `visible`.

    A zone is the time between the first end and the last start among a value's write and reads. In
    a *forward* zone that end comes first, so the value was present throughout. In a *backward* zone
    the value was present at some instant.

    All times are in ticks. Tick 0 precedes all operations.
    """

    spans: Spans
    """The `key`, `begin` and `end` of each entry."""
    key: Integers
    entry: Integers
    """The entry that wrote the value, or `INITIAL`."""
    visible: Integers
    """When the value was present at the latest."""
    write_start: Integers
    """When the value's write began; 0 for an initial value."""
    last_read_start: Integers
    """When the value's last read began; 0 if it was never read."""
    tick_ns: int
    """The length of a tick."""

    @classmethod
    def of(cls, accesses: Accesses) -> Zones | None:
        """Build the zones by the controller's clock; None if the history has no times."""
        history = accesses.history
        row = accesses.row
        # Each entry needs an end, unless its outcome is unknown. Without times, all starts are 0.
        is_timed = history.end_ns.present[row] | accesses.unknown
        if not len(row) or not is_timed.all() or not history.start_ns[row].any():
            return None

        key_count = int(rank_densely(accesses.key).max()) + 1
        spans, tick_ns = _measure_in_ticks(accesses, key_count)
        last_read_by_entry, last_initial_read_by_key = _find_last_read_starts(spans, key_count)
        writes = np.flatnonzero(accesses.writes)

        # There is a zone for each initial value, at time 0, and one for each write.
        zeros = np.zeros(key_count, np.int64)
        key = np.concatenate([np.arange(key_count), spans.key[writes]])
        visible = np.concatenate([zeros, spans.visible[writes]])
        last_read_start = np.concatenate([last_initial_read_by_key, last_read_by_entry[writes]])
        order = np.argsort(spans.pack(key, visible), kind="stable")
        return cls(
            spans=spans,
            key=key[order],
            entry=np.concatenate([np.full(key_count, INITIAL), writes])[order],
            visible=visible[order],
            write_start=np.concatenate([zeros, spans.begin[writes]])[order],
            last_read_start=last_read_start[order],
            tick_ns=tick_ns,
        )

    def find_conflict(self, delta: int) -> tuple[int, int] | None:
        """Return two zones that conflict even if reads began delta earlier; None if none do."""
        last_start = np.maximum(self.write_start, self.last_read_start - delta)

        # Two forward zones conflict if they overlap: a register holds one value at a time. They are
        # sorted by their beginning, so if any two overlap, two neighbours do.
        forward = np.flatnonzero(self.visible < last_start)
        pack = self.spans.pack
        forward_from = pack(self.key[forward], self.visible[forward])
        forward_until = pack(self.key[forward], last_start[forward])
        overlap = np.flatnonzero(forward_from[1:] < forward_until[:-1])
        if len(overlap):
            return int(forward[overlap[0]]), int(forward[overlap[0] + 1])
        if not len(forward):
            return None

        # A backward zone conflicts with a forward zone that contains it.
        # The only candidate is the last forward zone that begins before it.
        backward = np.flatnonzero(self.visible >= last_start)
        backward_from = pack(self.key[backward], last_start[backward])
        backward_until = pack(self.key[backward], self.visible[backward])
        enclosing = np.searchsorted(forward_from, backward_from) - 1
        inside = np.flatnonzero((enclosing >= 0) & (backward_until < forward_until[enclosing]))
        if not len(inside):
            return None
        return int(forward[enclosing[inside[0]]]), int(backward[inside[0]])

    def find_smallest_delta(self) -> int:
        """Return the smallest delta without a conflict, in ticks.

        A larger delta only removes conflicts, so a binary search finds the smallest.
        """
        deltas = range(int(self.last_read_start.max(initial=0)) + 1)
        return bisect_left(deltas, True, key=lambda delta: self.find_conflict(delta) is None)

    def to_ms(self, delta: int) -> float:
        return delta * self.tick_ns / 1e6

    def from_ms(self, delta_ms: float) -> int:
        """Return the largest delta whose reported figure is within the bound.

        A bound equal to the reported figure must be accepted.
        """
        # Floating point can make this one tick too small: 0.001022 * 1e6 is less than 1022.
        floor = int(delta_ms * 1e6 // self.tick_ns)
        return floor + 1 if self.to_ms(floor + 1) <= delta_ms else floor


def _measure_in_ticks(accesses: Accesses, key_count: int) -> tuple[Spans, int]:
    """Return spans in ticks, and the length of a tick in nanoseconds.

    The tick is the shortest with which a key and a time fit into one 64-bit integer.
    """
    # An operation with an unknown outcome is to end at `limit_tick`, after all others. That tick is
    # computed below, so until then the operation's start is a placeholder for its end.
    start_ns = accesses.history.start_ns[accesses.row]
    end_ns = np.where(accesses.unknown, start_ns, accesses.history.end_ns.items[accesses.row])
    origin_ns = int(start_ns.min())

    # Starts are rounded down and ends up, so that rounding never creates a conflict. Adding 1 keeps
    # tick 0 free for the initial values.
    for tick_ns in _TICKS_NS:
        start_tick = (start_ns - origin_ns) // tick_ns + 1
        end_tick = _divide_rounding_up(end_ns - origin_ns, tick_ns) + 1
        limit_tick = int(max(start_tick.max(), end_tick.max())) + 2
        if key_count * (limit_tick + 1) < 2**62:
            break

    end_tick[accesses.unknown] = limit_tick
    return Spans.of(accesses, start_tick, end_tick, limit_tick), tick_ns


def _divide_rounding_up(numbers: Integers, divisor: int) -> Integers:
    return -(numbers // -divisor)


def _find_last_read_starts(spans: Spans, key_count: int) -> tuple[Integers, Integers]:
    """Return when the last read of each value began, or 0 if it was never read.

    The first array has the written values by entry, and the second the initial values by key.
    """
    source = spans.accesses.source
    # This leaves out compare-and-sets, and reads that ended before their value's write began.
    is_measurable = mask_measurable_reads(spans)

    reads = np.flatnonzero(is_measurable & (source >= 0))
    by_entry = np.zeros(len(source), np.int64)
    np.maximum.at(by_entry, source[reads], spans.begin[reads])

    initial_reads = np.flatnonzero(is_measurable & (source == INITIAL))
    by_key = np.zeros(key_count, np.int64)
    np.maximum.at(by_key, spans.key[initial_reads], spans.begin[initial_reads])
    return by_entry, by_key


def check_delta(
    case: RegisterHistory, zones: Zones | None, delta_ms: float, findings: AnomalyCollector
) -> None:
    """Report two values whose zones conflict even if every read began `delta_ms` earlier."""
    if zones is None:
        findings.reasons.append("the history has no times, so delta is unknown")
        return
    pair = zones.find_conflict(zones.from_ms(delta_ms))
    if pair is None:
        return

    descriptions = []
    entries: set[int] = set()
    for zone in pair:
        description, proof_entries = _describe_zone(case, zones, zone)
        descriptions.append(description)
        entries.update(proof_entries)
    conflict = "; ".join(descriptions)
    explanation = f"not in order even if every read began {delta_ms:g} ms earlier: {conflict}"
    findings.extend([case.anomaly("staleness-exceeded", explanation, entries)])


def _describe_zone(case: RegisterHistory, zones: Zones, zone: int) -> tuple[str, list[int]]:
    """Return a text that says when a value was present, and the entries that show it."""
    spans = zones.spans
    writer = int(zones.entry[zone])
    is_reader = (
        mask_measurable_reads(spans)
        & (case.accesses.source == writer)
        & (spans.key == zones.key[zone])
    )
    readers = np.flatnonzero(is_reader)

    value = "the initial value"
    proof_entries = []
    presence = []
    if writer >= 0:
        value = f"what {case.name(writer)} set"
        proof_entries.append(writer)

    read_ended_first = len(readers) > 0 and spans.end[readers].min() == zones.visible[zone]
    if read_ended_first:
        first = int(readers[np.argmin(spans.end[readers])])
        proof_entries.append(first)
        ended = _format_time(case, case.accesses.operation(first).end_ns)
        presence.append(f"was read by {case.name(first)}, which ended{ended}")
    elif writer >= 0:
        presence.append(f"was there{_format_time(case, case.accesses.operation(writer).end_ns)}")

    if len(readers):
        last = int(readers[np.argmax(spans.begin[readers])])
        proof_entries.append(last)
        began = _format_time(case, case.accesses.operation(last).start_ns)
        presence.append(f"was still read by {case.name(last)}, which began{began}")
    return f"{value} {' and '.join(presence) or 'came later'}", proof_entries


def _format_time(case: RegisterHistory, time_ns: int | None) -> str:
    if time_ns is None:
        return " at a time that is unknown"
    return f" at {(time_ns - case.phrases.origin_ns) / 1e9:.6f} s"
