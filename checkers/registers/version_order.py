"""Order operations by the versions in their replies, after verifying those versions.

A version is the position that the system assigned to an operation: a log index, a revision.

The versions of a key are *trusted* if each write has its own, and each read returned the last write
up to its version. For example, if write(a) has version 5 and write(b) version 8, a read with
version 7 must return a. If that read began after write(b) had completed, it is stale, even if the
two writes were concurrent. The *rank* of a version is its index among all distinct versions.

`causal_order/reads_from.py` explains `Accesses`, the table of the history's reads and writes, with
its entries, their sources and ambiguous reads. A compare-and-set can be both a read and a write.

`verify_versions` finds the keys whose versions can be trusted, and `find_stale_by_version` finds
stale reads that the values alone do not show.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.causal_order.reads_from import (
    INITIAL,
    Accesses,
    match_reads,
)
from splitbrain.checkers.registers.real_time import find_best_before, measure_spans
from splitbrain.checkers.shared.findings import anomaly
from splitbrain.checkers.shared.numbering import number_column, rank_densely
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.positions import running_maximum
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

_STALE_SHOWN = 10

_NO_VERSION = -1
"""The rank of an operation without a version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Versions:
    """The version order of each key's writes."""

    rank: Integers
    """For each entry, the rank of its version, or -1 for none. Comparable only within a key."""
    trusted: Booleans
    """By key, whether every write has its own version, and every read with a version returned the
    last write up to that version. For an ambiguous read, only the value has to match."""
    refuted: Integers
    """The keys in which a read contradicts the versions."""


def verify_versions(accesses: Accesses) -> Versions:
    """Check the versions of all keys by replaying each key in version order."""
    order = _WriteOrder(accesses)
    trusted = order.mask_fully_ordered_keys()
    with_wrong_source = order.find_keys_with_wrong_source(trusted)
    with_wrong_value = order.find_keys_with_wrong_value(trusted)
    refuted = np.unique(np.concatenate([with_wrong_source, with_wrong_value]))
    trusted[refuted] = False
    return Versions(rank=order.rank_by_entry, trusted=trusted, refuted=refuted)


class _WriteOrder:
    """The writes sorted by key and version, for looking up what each read should have returned."""

    def __init__(self, accesses: Accesses) -> None:
        self._accesses = accesses

        # The entries and the ambiguous reads are ranked together, so that they can be compared.
        column = accesses.history.version
        rows = np.concatenate([accesses.row, accesses.ambiguous])
        ranks: Integers = np.where(
            column.present[rows], rank_densely(column.items[rows]), _NO_VERSION
        )
        self.rank_by_entry = ranks[: len(accesses)]
        self._rank_by_ambiguous_read = ranks[len(accesses) :]
        # The number of possible ranks, from `_NO_VERSION` up to the highest one.
        self._ranks_per_key = int(ranks.max(initial=_NO_VERSION)) - _NO_VERSION + 1

        writes = np.flatnonzero(accesses.writes)
        packed = self._pack(accesses.key[writes], self.rank_by_entry[writes])
        order = np.argsort(packed, kind="stable")
        self._writes = writes[order]
        self._packed_writes = packed[order]

    def _pack(self, key: Integers, rank: Integers) -> Integers:
        """Return one integer that sorts by key and then by rank."""
        return key * self._ranks_per_key + rank

    def mask_fully_ordered_keys(self) -> Booleans:
        """Return which keys have writes, each of them with a version of its own."""
        accesses = self._accesses
        write_key = accesses.key[self._writes]
        lacks_version = self.rank_by_entry[self._writes] == _NO_VERSION
        repeats_previous = self._packed_writes[1:] == self._packed_writes[:-1]

        all_keys = np.concatenate([accesses.key, accesses.ambiguous_key])
        is_ordered = np.zeros(int(all_keys.max(initial=-1)) + 1, np.bool_)
        is_ordered[write_key] = True
        is_ordered[write_key[lacks_version]] = False
        is_ordered[write_key[1:][repeats_previous]] = False
        return is_ordered

    def find_keys_with_wrong_source(self, is_key_ordered: Booleans) -> Integers:
        """Return the ordered keys in which a read returned another write than its version says."""
        accesses = self._accesses
        has_version = self.rank_by_entry != _NO_VERSION
        reads = np.flatnonzero(accesses.reads & has_version & is_key_ordered[accesses.key])
        keys = accesses.key[reads]
        expected = self._find_expected_sources(
            keys, self.rank_by_entry[reads], also_writes=accesses.writes[reads]
        )
        wrong_keys: Integers = keys[expected != accesses.source[reads]]
        return wrong_keys

    def find_keys_with_wrong_value(self, is_key_ordered: Booleans) -> Integers:
        """Return the ordered keys in which an ambiguous read contradicts its version.

        The source of such a read is not known, so its value is compared instead.
        """
        accesses = self._accesses
        ranks = self._rank_by_ambiguous_read
        is_checked = (ranks != _NO_VERSION) & is_key_ordered[accesses.ambiguous_key]
        keys = accesses.ambiguous_key[is_checked]
        rows = accesses.ambiguous[is_checked]

        # A compare-and-set that was not applied has only read.
        also_writes = accesses.history.is_f("cas") & accesses.history.may_take_effect
        expected = self._find_expected_sources(keys, ranks[is_checked], also_writes[rows])
        expected_value = np.where(expected == INITIAL, accesses.initial, accesses.value[expected])
        wrong_keys: Integers = keys[expected_value != accesses.ambiguous_value[is_checked]]
        return wrong_keys

    def _find_expected_sources(
        self, keys: Integers, ranks: Integers, also_writes: Booleans
    ) -> Integers:
        """Return the write that a read of each key at each rank should see, or `INITIAL`."""
        if not len(self._writes):
            return np.full(len(keys), INITIAL)

        # A compare-and-set sees the value just before its own version.
        rank_seen = np.where(also_writes, ranks - 1, ranks)
        writes_up_to = np.searchsorted(self._packed_writes, self._pack(keys, rank_seen), "right")
        last_write = self._writes[np.maximum(writes_up_to - 1, 0)]
        exists = (writes_up_to > 0) & (self._accesses.key[last_write] == keys)
        return np.where(exists, last_write, INITIAL)


def mask_successful(history: History) -> Booleans:
    """Return which operations have completed with the outcome ok."""
    is_successful: Booleans = history.outcome == OK_CODE
    return is_successful


def find_stale_by_version(history: History, initial: Value, phrases: Phrases) -> list[Anomaly]:
    """Return the first read of each key that its versions prove stale, whatever the values say.

    Two concurrent writes may take effect in either order, unless the system reports the order, as
    etcd does by its revisions. A read that returns the older of them after the newer one had
    completed is stale.

    A key's versions are used only if they are trusted and agree with real time: if one write ended
    before another began, it must have the lower version.
    """
    if not history.version.present.any():
        return []

    # A cheap test selects the keys that are worth the full verification.
    keys, _ = number_column(history.key)
    overtaken = _find_overtaken_reads(history, keys)
    if not len(overtaken):
        return []

    suspects = history.take(np.isin(keys, keys[overtaken]))
    accesses = match_reads(suspects, initial)
    versions = verify_versions(accesses)
    spans = measure_spans(accesses)

    # For each entry, find the write with the highest version among the writes of its key that had
    # completed before the entry began.
    writes = np.flatnonzero(accesses.writes & ~accesses.unknown)
    entries = np.arange(len(accesses))
    newest_rank, newest_write = find_best_before(
        spans, entries, candidates=writes, moment=spans.end[writes], score=versions.rank[writes]
    )
    is_older = newest_rank > versions.rank
    is_read = accesses.reads & ~accesses.writes & suspects.version.present[accesses.row]

    # If a write has a lower version than one that completed before it began, the key's versions
    # contradict real time, and cannot prove a read stale.
    keys_out_of_order = accesses.key[writes[is_older[writes]]]
    is_trusted = versions.trusted[accesses.key] & ~np.isin(accesses.key, keys_out_of_order)

    stale = np.flatnonzero(is_read & is_trusted & is_older)
    _, first = np.unique(accesses.key[stale], return_index=True)
    reads = stale[np.sort(first)][:_STALE_SHOWN].tolist()
    return [_explain_stale_read(accesses, read, int(newest_write[read]), phrases) for read in reads]


def _find_overtaken_reads(history: History, keys: Integers) -> Integers:
    """Return the reads that began after a change with a greater version had ended."""
    is_read = history.is_f("read")
    rows = np.flatnonzero(mask_successful(history) & history.applied & history.version.present)

    # Sort the rows by key and then by time, with reads at their start and changes at their end.
    moment = np.where(is_read[rows], history.invoke_index[rows], history.complete_index[rows])
    rows = rows[np.lexsort((moment, keys[rows]))]

    rank = rank_densely(history.version.items[rows])
    change_rank = np.where(is_read[rows], _NO_VERSION, rank)
    newest_change_so_far = running_maximum(change_rank, group=keys[rows])
    overtaken: Integers = rows[is_read[rows] & (newest_change_so_far > rank)]
    return overtaken


def _explain_stale_read(accesses: Accesses, read: int, newer: int, phrases: Phrases) -> Anomaly:
    reader = accesses.operation(read)
    writer = accesses.operation(newer)
    source = int(accesses.source[read])
    older = [accesses.operation(source)] if source >= 0 else []
    return anomaly(
        "stale-read",
        f"{phrases.describe(reader)}, version {reader.version}, although "
        f"{phrases.name(writer)}, version {writer.version}, had completed "
        f"{phrases.describe_gap(writer, reader)} the read began",
        [*older, writer, reader],
    )
