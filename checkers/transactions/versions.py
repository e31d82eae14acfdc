"""Version order of list elements, taken from the longest read of each key.

Every other read must be a prefix of it. Elements identify their writer: reading one from an aborted
transaction, from the middle of a transaction, or one that was never appended is an anomaly by
itself (Adya 1999; Kingsbury and Alvaro, "Elle", VLDB 2020, sections 4 and 5).

For example, if the longest reads of the keys 0 and 1 are [a, b] and [c], then `Versions.element` is
[a, b, c] and `Versions.key_start` is [0, 2, 3]. A *position* is an index in `element`. A read is an
index in `Accesses.reads`, and returned the slice (`begin`, `length`) of `reads.elements`.
"""

from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.transactions.accesses import Accesses, Appends, Reads
from splitbrain.core.arrays import fill_forward, find_group_starts, split_into_batches
from splitbrain.core.columns import Booleans, Integers, expand_ranges, lengths_to_offsets, order_by

BLOCK = 1 << 16
"""Number of elements that are compared at a time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Versions:
    """The elements of all keys in version order, one key after the other."""

    key_start: Integers
    """By key, the position of its first element. An extra last item ends the last key."""
    element: Integers
    """By position, the integer that stands for the element."""
    longest_read: Integers
    """By key, the read that shows the elements; -1 for none."""
    append_entry: Integers
    """By position, the index of its append in `Accesses.appends`; -1 for none."""
    aborted_entry: Integers
    """By position, the index of its append in `Accesses.aborted_appends`; -1 for none."""
    position: Integers
    """By index in `Accesses.appends`, the position of its element; -1 if no read shows it."""
    unseen_appends: Integers
    """Appends that no read shows, but that took effect."""
    conflicting_reads: Integers
    """Reads that are not a prefix of their key's order."""
    duplicate_positions: Integers
    """Positions of elements that occur in their list a second time."""
    is_order_reliable: Booleans
    """By position, whether the order is reliable there: its key has no read in `conflicting_reads`,
    and the position is not in `duplicate_positions`."""
    ambiguous_appends: Integers
    """Appends whose element was also appended to the key by another one, so that no read shows
    which of them it saw."""

    @property
    def key(self) -> Integers:
        """By position, the key to which the element belongs."""
        return np.repeat(np.arange(len(self.key_start) - 1), np.diff(self.key_start))


def infer_version_order(accesses: Accesses) -> Versions:
    """Order the elements of each key. An element's writer is known if only one append wrote it."""
    start, longest, element = _find_longest_reads(accesses)
    key = np.repeat(np.arange(accesses.key_limit), np.diff(start))
    appends = accesses.appends
    aborted = accesses.aborted_appends

    # Give each distinct pair of key and element a number, its code. An element that was read then
    # has the same code as the append that wrote it.
    codes, count = number_pairs(
        np.concatenate([appends.key, aborted.key, key]),
        np.concatenate([appends.element, aborted.element, element]),
    )
    append_codes, aborted_codes, read_codes = np.split(
        codes, [len(appends.key), len(appends.key) + len(aborted.key)]
    )
    append_by_code, ambiguous = index_by_code(append_codes, count)
    aborted_by_code, _ = index_by_code(aborted_codes, count)
    position_by_code = _find_first_indexes(read_codes, count)
    twice = np.flatnonzero(position_by_code[read_codes] != np.arange(len(read_codes)))
    position = position_by_code[append_codes]

    # A transaction with an unknown outcome took effect if a read shows one of its appends.
    took_effect = accesses.committed.copy()
    took_effect[appends.txn[position >= 0]] = True

    conflicting = _find_conflicting_reads(accesses, start, element)
    is_sure = (
        ~np.isin(key, accesses.reads.key[conflicting])
        if len(conflicting)
        else np.full(len(key), True)
    )
    is_sure[twice] = False
    return Versions(
        key_start=start,
        element=element,
        longest_read=longest,
        append_entry=append_by_code[read_codes],
        aborted_entry=aborted_by_code[read_codes],
        position=position,
        unseen_appends=np.flatnonzero((position < 0) & took_effect[appends.txn]),
        conflicting_reads=conflicting,
        duplicate_positions=twice,
        is_order_reliable=is_sure,
        ambiguous_appends=ambiguous,
    )


def _find_first_indexes(codes: Integers, count: int) -> Integers:
    """Return a table with the first index of each code below `count`, or -1."""
    table = np.full(count, -1, np.int64)
    # NumPy keeps the last value that is assigned to an index, hence the reversed order.
    table[codes[::-1]] = np.arange(len(codes))[::-1]
    return table


def _find_longest_reads(accesses: Accesses) -> tuple[Integers, Integers, Integers]:
    """Return the start of each key, its longest read, and the elements that these reads show."""
    reads = accesses.reads
    length = accesses.reads.length
    longest = np.full(accesses.key_limit, -1, np.int64)
    # Assign from the shortest read to the longest, so that the longest one remains.
    order = order_by((length, reads.key))
    longest[reads.key[order]] = order
    is_read = longest >= 0
    counts = np.zeros(accesses.key_limit, np.int64)
    counts[is_read] = length[longest[is_read]]
    start = lengths_to_offsets(counts)
    items = expand_ranges(reads.begin[longest[is_read]], counts[is_read])
    return start, longest, reads.elements[items]


def number_pairs(key: Integers, element: Integers) -> tuple[Integers, int]:
    """Return a code for each pair of key and element, and the number of distinct codes.

    Equal pairs get the same code: (0, 7), (1, 7) and (0, 7) get the codes 0, 1 and 0.
    """
    order = order_by((element, key))
    codes = np.empty(len(order), np.int64)
    # The first pair in sorted order, if there is any pair, gets the code 0.
    count = min(len(order), 1)
    codes[order[:1]] = 0

    # In sorted order, the number grows wherever a pair differs from the previous one. Work in
    # blocks to limit memory; each includes the last row of the block before it.
    for first in range(1, len(order), BLOCK):
        rows = order[first - 1 : first + BLOCK]
        differs = (np.diff(key[rows]) != 0) | (np.diff(element[rows]) != 0)
        codes[rows[1:]] = np.cumsum(differs) + (count - 1)
        count += int(np.count_nonzero(differs))
    return codes, count


def index_by_code(codes: Integers, count: int) -> tuple[Integers, Integers]:
    """Return a table with the last index of each code (or -1), and the indexes that it omits.

    An index is omitted if its code occurs again later. count: the number of possible codes.
    """
    table = np.full(count, -1, np.int64)
    table[codes] = np.arange(len(codes))
    return table, np.flatnonzero(table[codes] != np.arange(len(codes)))


def _find_conflicting_reads(accesses: Accesses, start: Integers, element: Integers) -> Integers:
    """Return the reads that are not a prefix of their key's order."""
    reads = accesses.reads
    is_conflicting = np.zeros(len(reads.length), np.bool_)
    for batch in split_into_batches(reads.length, BLOCK):
        begin = reads.begin[batch]
        length = reads.length[batch]

        # Item n of a read is stored at `begin + n`, and must equal position `start[key] + n`.
        stored_at = expand_ranges(begin, length)
        position = np.repeat(start[reads.key[batch]] - begin, length)
        position += stored_at
        differs = reads.elements[stored_at] != element[position]
        if differs.any():
            read_by_item = np.repeat(np.arange(batch.start, batch.stop), length)
            is_conflicting[read_by_item[differs]] = True
    return np.flatnonzero(is_conflicting)


@dataclass(frozen=True, slots=True, kw_only=True)
class States:
    """By read, the state in which its transaction found the list."""

    length_before_txn: Integers
    """The length of the list before the transaction: the length that was read, minus the
    transaction's own earlier appends. For a read in `self_contradicting_reads` nothing is
    subtracted. It is 0 if the reads of the key disagree about its order."""
    is_first_read: Booleans
    """Whether the transaction had not read the key before."""
    self_contradicting_reads: Integers
    """Reads that contradict what the transaction had read and appended itself."""
    is_sound: Booleans
    """Whether the read agrees with its transaction, and its key has a reliable order."""


def compute_read_states(accesses: Accesses, order: Versions) -> States:
    """Subtract from each read what its own transaction had appended before it."""
    reads = accesses.reads
    before = np.empty(len(reads.txn), np.int64)
    contradicts_txn, is_first = np.empty((2, len(reads.txn)), np.bool_)
    for read_part, append_part in accesses.split_into_parts():
        before[read_part], contradicts_txn[read_part], is_first[read_part] = _subtract_own_appends(
            reads.take(read_part),
            accesses.appends.take(append_part),
            order.position[append_part],
            order.key_start,
        )

    is_ordered_key = np.ones(accesses.key_limit, np.bool_)
    is_ordered_key[reads.key[order.conflicting_reads]] = False
    has_order = is_ordered_key[reads.key]
    return States(
        length_before_txn=np.where(has_order, np.where(contradicts_txn, reads.length, before), 0),
        is_first_read=is_first,
        self_contradicting_reads=np.flatnonzero(contradicts_txn & has_order),
        is_sound=has_order & ~contradicts_txn,
    )


def _subtract_own_appends(
    reads: Reads, appends: Appends, position: Integers, start: Integers
) -> tuple[Integers, Booleans, Booleans]:
    """Return the length of each read without its transaction's appends, and two masks.

    The first mask marks the reads that contradict their own transaction. The second marks each
    transaction's first read of a key.

    position, start: `Versions.position` and `Versions.key_start`.
    """
    own_appends = _find_own_appends(reads, appends)
    before = reads.length - own_appends.length
    contradicts_txn = before < 0

    # The list must end with the transaction's own appends, in their order.
    read = np.flatnonzero(own_appends.length > 0)
    length = own_appends.length[read]
    append = own_appends.sorted_appends[expand_ranges(own_appends.begin[read], length)]
    expected_position = expand_ranges(start[reads.key[read]] + before[read], length)
    is_misplaced = position[append] != expected_position
    contradicts_txn[np.repeat(read, length)[is_misplaced]] = True

    # If a transaction reads a key again, it must find the same state as the previous time.
    sorted_reads = own_appends.sorted_reads
    is_reread = (np.diff(reads.txn[sorted_reads]) == 0) & (np.diff(reads.key[sorted_reads]) == 0)
    previous_read = sorted_reads[:-1][is_reread]
    reread = sorted_reads[1:][is_reread]
    contradicts_txn[reread[before[reread] != before[previous_read]]] = True

    is_first = np.ones(len(sorted_reads), np.bool_)
    is_first[reread] = False
    return before, contradicts_txn, is_first


class _OwnAppends(NamedTuple):
    """What the transaction of each read had appended to the read's key before that read."""

    sorted_appends: Integers
    sorted_reads: Integers
    """Both are sorted by transaction and key, and then in the order of their execution."""
    begin: Integers
    length: Integers
    """By read, its slice of `sorted_appends`."""


def _find_own_appends(reads: Reads, appends: Appends) -> _OwnAppends:
    # Sort appends and reads together. Each group has the accesses of one transaction to one key.
    append_count = len(appends.txn)
    txn = np.concatenate([appends.txn, reads.txn])
    key = np.concatenate([appends.key, reads.key])
    order = order_by((np.concatenate([appends.index, reads.index]), key, txn))
    txn = txn[order]
    key = key[order]

    # Count the appends up to each micro-operation, and up to the start of its group.
    starts_group = find_group_starts(txn, key)
    is_append = order < append_count
    appends_so_far = np.cumsum(is_append)
    appends_before_group = fill_forward(appends_so_far - is_append, starts_group)

    begin = np.empty(len(reads.txn), np.int64)
    length = np.empty(len(reads.txn), np.int64)
    sorted_reads = order[~is_append] - append_count
    begin[sorted_reads] = appends_before_group[~is_append]
    length[sorted_reads] = (appends_so_far - appends_before_group)[~is_append]
    return _OwnAppends(order[is_append], sorted_reads, begin, length)
