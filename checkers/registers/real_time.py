"""Compare reads and writes of registers in real time, to find stale reads and future reads.

A read is stale if another write ran entirely between the write that it returned and the read
itself. A read is from the future if it ended before the write that it returned began.

The operations are stored in the parallel arrays of `Accesses`. An *entry* is the index of an
operation in these arrays. The *source* of a read is the entry of the write that it returned; it is
negative for the initial value. To handle all keys in one sort or binary search, a key and a time
are packed into one integer (`Spans.pack`).
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.causal_order.reads_from import Accesses
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.checkers.shared.numbering import rank_densely
from splitbrain.core.arrays import accumulate_maximum
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.verdict import Anomaly


@dataclass(frozen=True, slots=True, kw_only=True)
class Spans:
    """When each entry began and ended, as integers from 1 on."""

    accesses: Accesses
    begin: Integers
    end: Integers
    visible: Integers
    """For each write, the time by which it had certainly taken effect: the earliest end among the
    write and the reads that returned its value."""
    limit: int
    """A time after all others. Operations with an unknown outcome end then."""
    key: Integers
    """The key of each entry, numbered from 0 without gaps."""

    @classmethod
    def of(cls, accesses: Accesses, begin: Integers, end: Integers, limit: int) -> Spans:
        visible = end.copy()
        readers = np.flatnonzero(mask_plain_reads(accesses) & (accesses.source >= 0))
        np.minimum.at(visible, accesses.source[readers], end[readers])
        key = rank_densely(accesses.key)
        return cls(accesses=accesses, begin=begin, end=end, visible=visible, limit=limit, key=key)

    def pack(self, key: Integers, moment: Integers | int) -> Integers:
        """Return one number for a key and a moment, sorted by key and then by moment."""
        return key * (self.limit + 1) + moment


def measure_spans(accesses: Accesses) -> Spans:
    """Return spans that use the order of events in the journal as their time."""
    history = accesses.history
    row = accesses.row

    # Renumber starts and ends together, from 1 on. For an unknown outcome, the start stands in for
    # the end until `limit` is known.
    ends = np.where(accesses.unknown, history.invoke_index[row], history.complete_index[row])
    begin, end = np.split(rank_densely(np.concatenate([history.invoke_index[row], ends])) + 1, 2)
    limit = int(max(begin.max(initial=0), end.max(initial=0))) + 1
    return Spans.of(accesses, begin, np.where(accesses.unknown, limit, end), limit)


def mask_plain_reads(accesses: Accesses) -> Booleans:
    """Return which entries only read. A compare-and-set also writes, and is not included."""
    only_reads: Booleans = accesses.reads & ~accesses.writes
    return only_reads


def mask_measurable_reads(spans: Spans) -> Booleans:
    """Return a mask of the reads whose staleness can be measured.

    This excludes compare-and-sets, and reads that ended before the write of their value began.
    """
    source = spans.accesses.source
    # A negative source has no write. `np.maximum` only keeps it from being used as an index.
    is_past = (source < 0) | (spans.end >= spans.begin[np.maximum(source, 0)])
    return mask_plain_reads(spans.accesses) & is_past


def estimate_write_order(spans: Spans) -> Integers:
    """Return a sort key for each write that estimates the order in which the writes took effect.

    Take a write together with the reads that returned its value. The value had been written by
    their *first end*, and was not overwritten before their *last start*. If the first end is before
    the last start, the time between is the value's *zone* (Gibbons and Korach 1997), in which
    nothing else can have been written.

    For example, if write(1) ends at time 2 and a read of 1 begins at time 6, the zone of 1 is from
    2 to 6. A write(2) that runs from time 1 to 4 must then have taken effect before write(1).

    Writes are sorted by their first end. A write whose first end falls into the zone of another
    value is moved just before that zone, if it and all its reads had begun by then. In a
    linearizable history of reads and writes this order is exact. The sort keys of reads mean
    nothing.
    """
    accesses = spans.accesses
    first_end = spans.visible
    last_start = spans.begin.copy()
    readers = np.flatnonzero(accesses.source >= 0)
    np.maximum.at(last_start, accesses.source[readers], spans.begin[readers])

    # Doubling leaves the odd numbers free for the writes that are moved.
    sort_key = 2 * first_end
    writes = np.flatnonzero(accesses.writes)
    with_zone = writes[first_end[writes] < last_start[writes]]
    if not len(with_zone):
        return sort_key

    has_earlier_zone, zone_write = _find_preceding_zones(spans, writes, with_zone)
    ends_in_zone = has_earlier_zone & (first_end[writes] < last_start[zone_write])
    fits_before_zone = last_start[writes] <= first_end[zone_write]
    is_moved = ends_in_zone & fits_before_zone
    sort_key[writes[is_moved]] = 2 * first_end[zone_write[is_moved]] - 1
    return sort_key


def _find_preceding_zones(
    spans: Spans, writes: Integers, with_zone: Integers
) -> tuple[Booleans, Integers]:
    """Find for each write the last zone of its key that begins before the write is visible.

    Returns whether there is such a zone, and if so, the write in `with_zone` to which it belongs.
    """
    zone_position = spans.pack(spans.key[with_zone], spans.visible[with_zone])
    write_position = spans.pack(spans.key[writes], spans.visible[writes])
    order = np.argsort(zone_position, kind="stable")
    zones_before = np.searchsorted(zone_position[order], write_position)
    zone_write = with_zone[order][np.maximum(zones_before - 1, 0)]
    exists = (zones_before > 0) & (spans.key[zone_write] == spans.key[writes])
    return exists, zone_write


def find_best_before(
    spans: Spans, reads: Integers, candidates: Integers, moment: Integers, score: Integers
) -> tuple[Integers, Integers]:
    """Find for each read the best candidate of its key whose moment is before the read began.

    candidates, moment, score: parallel arrays. The best candidate is the entry with the highest
    score.

    Returns the score and the entry for each read. Both are -1 if there is no such candidate.
    """
    if not len(candidates):
        return np.full(len(reads), -1), np.full(len(reads), -1)

    position = spans.pack(spans.key[candidates], moment)
    order = np.argsort(position, kind="stable")
    candidates = candidates[order]
    position = position[order]

    # Scores are packed with their keys like times. Every packed score of a key then exceeds those
    # of all earlier keys, so a single running maximum in effect restarts at each key.
    packed_scores = spans.pack(spans.key[candidates], score[order])
    best_so_far, best_index_so_far = accumulate_maximum(packed_scores)

    # Find the last candidate before the start of each read. It may belong to an earlier key.
    key_offset = spans.pack(spans.key[reads], 0)
    last = np.searchsorted(position, key_offset + spans.begin[reads]) - 1
    exists = (last >= 0) & (position[last] >= key_offset)

    best_score = best_so_far[last] - key_offset
    best_entry = candidates[best_index_so_far[last]]
    return np.where(exists, best_score, -1), np.where(exists, best_entry, -1)


def find_stale_reads(spans: Spans) -> tuple[Integers, Integers]:
    """Return pairs of a read and a write that came strictly between its source and the read."""
    accesses = spans.accesses
    writes = np.flatnonzero(accesses.writes & ~accesses.unknown)
    reads = np.flatnonzero(accesses.reads)

    # Among the writes that had ended before each read began, take the one that began last. The read
    # is stale if its source had ended even before that. An initial value ends at time 0.
    write_start, write = find_best_before(
        spans, reads, candidates=writes, moment=spans.end[writes], score=spans.begin[writes]
    )
    source = accesses.source[reads]
    stale = write_start > np.where(source >= 0, spans.end[source], 0)
    return reads[stale], write[stale]


def add_stale_reads(
    case: RegisterHistory, read: Integers, write: Integers, findings: AnomalyCollector
) -> None:
    """Report stale reads. A stale compare-and-set loses the newer value: a `lost-update`."""
    is_update = case.accesses.writes[read]
    for name, mask in (("lost-update", is_update), ("stale-read", ~is_update)):
        shown = np.flatnonzero(mask)[:PROOFS_SHOWN]
        pairs = zip(read[shown].tolist(), write[shown].tolist(), strict=True)
        findings.extend([_explain_stale_read(case, name, *pair) for pair in pairs], int(mask.sum()))


def _explain_stale_read(case: RegisterHistory, name: str, read: int, write: int) -> Anomaly:
    reader = case.accesses.operation(read)
    newer = case.accesses.operation(write)
    source = int(case.accesses.source[read])
    older = "it is the initial value"
    if source >= 0:
        older = f"{case.name(source)} had ended before that began"
    return case.anomaly(
        name,
        f"{case.describe_read(read)}, although {case.name(write)} had completed "
        f"{case.phrases.describe_gap(newer, reader)} it began, and {older}",
        [read, write, *([source] if source >= 0 else [])],
    )


def find_future_reads(spans: Spans) -> Integers:
    """Return the reads that ended before their source began."""
    accesses = spans.accesses
    reads = np.flatnonzero(accesses.source >= 0)
    too_early: Integers = reads[spans.end[reads] < spans.begin[accesses.source[reads]]]
    return too_early


def add_future_reads(case: RegisterHistory, spans: Spans, findings: AnomalyCollector) -> None:
    """Add the reads from the future as anomalies."""
    reads = find_future_reads(spans)
    anomalies = []
    for read in reads[:PROOFS_SHOWN].tolist():
        source = int(case.accesses.source[read])
        reader = case.accesses.operation(read)
        writer = case.accesses.operation(source)
        explanation = (
            f"{case.describe_read(read)}, and ended {case.phrases.describe_gap(reader, writer)} "
            f"{case.name(source)} began: nobody else wrote that"
        )
        anomalies.append(case.anomaly("future-read", explanation, [read, source]))
    findings.extend(anomalies, len(reads))


def count_new_old_inversions(spans: Spans) -> int:
    """Count the reads of a value older than an earlier read had returned.

    One value is older than another if its write had ended before the other's write began.
    """
    accesses = spans.accesses
    reads = np.flatnonzero(accesses.source >= 0)
    completed_reads = reads[~accesses.unknown[reads]]
    source_start = spans.begin[accesses.source[completed_reads]]
    latest_source_start, _ = find_best_before(
        spans, reads, completed_reads, moment=spans.end[completed_reads], score=source_start
    )
    return int((latest_source_start > spans.end[accesses.source[reads]]).sum())
