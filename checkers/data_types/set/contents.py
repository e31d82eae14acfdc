"""Extract sets from a history.

A member is one element of one key's set. Members are numbered over all keys.

Reads are numbered too, sorted by key and then by start. A *change* is an add or a remove.

Times are not clock times, but positions on the axis of `KeyWindows`. Each key has its own range of
that axis, called its *window*, so that all times of one key precede all times of the next key.

For example, 10 and 30 are added to one set, and become the members 0 and 1. Two reads return [10]
and [10, 30]. The *items* of all reads are stored in one array, here the members [0, 0, 1], and the
*offsets* [0, 1, 3] say where each read begins and ends in it.
"""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.shared.numbering import compact_integers, number_values
from splitbrain.checkers.shared.phrases import shown
from splitbrain.checkers.shared.positions import KeyWindows
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import (
    Booleans,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
    TransactionColumn,
    build_column,
)
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, from_canonical

ADDS = ("add", "broadcast")
"""Operations that add an element. Maelstrom calls it broadcast."""

_SET = "#set"
"""How an EDN set is written in JSON: see docs/guides/histories.md."""

_INT64 = np.iinfo(np.int64)
_MAX_SLOTS_PER_CHANGE = 4
"""The lookup table of `_number_members` may have about this many slots for each change."""

_NO_MEMBER = -1
"""Stands for an element that was never added to its set."""

Items = Sequence[tuple[int, int]]
"""Pairs of a read and an index in its result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadResults:
    """Which read returned which member.

    Read r returned `members[offsets[r] : offsets[r + 1]]`. Conversely, member m was returned by
    `readers[reader_offsets[m] : reader_offsets[m + 1]]`, which are in order.
    """

    offsets: Integers
    members: Integers
    reader_offsets: Integers
    readers: Integers
    has_repeats: bool
    """Whether a read returned a member twice."""

    @classmethod
    def of(cls, offsets: Integers, members: Integers, count: int) -> ReadResults:
        """Build from the members of each read. members: concatenated, all below `count`."""
        shape = (len(offsets) - 1, count)
        row_offsets = offsets.astype(np.int32) if len(members) < 2**31 else offsets
        from scipy.sparse import csr_matrix  # noqa: PLC0415 - only judging needs it, not a run

        # Converting the sparse matrix of reads and members from rows to columns lists the readers
        # of each member. Its format is canonical unless a cell occurs twice.
        matrix = csr_matrix(
            (np.ones(len(members), np.bool_), members, row_offsets), shape=shape
        ).tocsc()
        return cls(
            offsets=offsets,
            members=members,
            reader_offsets=matrix.indptr,
            readers=matrix.indices,
            has_repeats=not matrix.has_canonical_format,
        )

    @property
    def member_count(self) -> Integers:
        """By read, the number of members that it returned."""
        return np.diff(self.offsets)

    @property
    def reader_count(self) -> Integers:
        """By member, the number of reads that returned it."""
        return np.diff(self.reader_offsets)

    def get_members(self, read: int) -> Integers:
        return self.members[self.offsets[read] : self.offsets[read + 1]]

    def get_readers(self, member: int) -> Integers:
        return self.readers[self.reader_offsets[member] : self.reader_offsets[member + 1]]

    def min_over_readers(self, values: Integers, empty: int) -> Integers:
        """Return for each member the least value among its readers. values: by read."""
        return _reduce_groups(np.minimum, values[self.readers], self.reader_offsets, empty)

    def min_over_members(self, values: Integers, empty: int) -> Integers:
        """Return for each read the least value among its members. values: by member."""
        return _reduce_groups(np.minimum, values[self.members], self.offsets, empty)

    def max_over_members(self, values: Integers, empty: int) -> Integers:
        return _reduce_groups(np.maximum, values[self.members], self.offsets, empty)


def _reduce_groups(how: np.ufunc, values: Integers, starts: Integers, empty: int) -> Integers:
    """Reduce each group of values to one; `empty` is the result for an empty group."""
    by_group = np.full(len(starts) - 1, empty, np.int64)
    nonempty = np.flatnonzero(np.diff(starts))
    if len(nonempty):
        by_group[nonempty] = how.reduceat(values, starts[nonempty])
    return by_group


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """Sets as they were changed and read, in the time of `windows`.

    The arrays `first_add_row`, `add_begun`, `add_acknowledged` and `window_end` have one item for
    each member.
    """

    history: History
    windows: KeyWindows
    first_add_row: Integers
    """The row of the member's first add that may have taken effect; failing that, of its first
    add."""
    add_begun: Integers
    """When the first add that may have taken effect began; `window_end` for none."""
    add_acknowledged: Integers
    """When an add was first known to have taken effect; `window_end` for none."""
    window_end: Integers
    """The time that stands for "never": the end of the window of the member's key, which is after
    all operations on that key."""
    read_row: Integers
    """By read, its row in the history."""
    read_results: ReadResults
    """The members that each read returned, except for `phantom_items` and `repeated_items`."""
    phantom_items: Items
    """Elements that were read but never added."""
    repeated_items: Items
    """Elements that a read returned more than once."""
    malformed: Integers
    """Rows of reads that returned something other than a set."""
    add_rows: Integers
    """The rows of all adds that took effect, or may have."""
    member_by_add: Integers
    """The member of each row in `add_rows`."""
    remove_rows: Integers
    """The rows of all removals of members that took effect, or may have."""
    member_by_remove: Integers
    """The member of each row in `remove_rows`."""

    @property
    def may_be_added(self) -> Booleans:
        """Whether an add of each member took effect, or may have."""
        return self.add_begun < self.window_end

    def format_member(self, member: int) -> str:
        return shown(self.history.argument.value(int(self.first_add_row[member])))

    def get_read_item(self, read: int, index: int) -> Value:
        """Return the element at an index in the result of a read."""
        return _items(self.history.result.value(int(self.read_row[read])))[index]

    def get_add(self, member: int) -> Operation:
        """Return the operation that added a member."""
        return self.history[int(self.first_add_row[member])]

    def get_read(self, number: int) -> Operation:
        return self.history[int(self.read_row[number])]

    def find_first_reader(self, member: int) -> Operation:
        """Return the first read to end that returned a member."""
        rows = self.read_row[self.read_results.get_readers(member)]
        return self.history[int(rows[np.argmin(self.history.complete_index[rows])])]


class _Members(NamedTuple):
    """The member of each change (an add or a removal), and of each item that was read."""

    by_change: Integers
    by_item: Integers
    total: int


def extract_sets(history: History, adds_by: Sequence[str] = ADDS) -> Contents:
    """Build from a history of `add`, `remove` and `read`. adds_by: the operations that add."""
    windows = KeyWindows.of(history)
    is_remove = history.is_f("remove")
    changes = np.flatnonzero(np.any([history.is_f(f) for f in adds_by], axis=0) | is_remove)
    read_rows = np.flatnonzero(history.is_f("read") & history.took_effect)
    read_rows = read_rows[np.argsort(windows.begun[read_rows], kind="stable")]
    is_set = _are_sets(history.result.take(read_rows))
    malformed = read_rows[~is_set]
    read_rows = read_rows[is_set]

    # Find the member of each add or remove, and of each item that a read returned.
    offsets, changed_elements, read_elements = _number_elements(history, changes, read_rows)
    members = _number_members(
        windows.key[changes],
        changed_elements,
        windows.key[read_rows],
        np.diff(offsets),
        read_elements,
    )
    is_add = ~is_remove[changes]
    if is_remove.any():
        members = _drop_never_added(members, is_add)
    read_results, unadded, repeated = _index_reads(offsets, members.by_item, members.total)

    may_apply = history.may_take_effect[changes] & (members.by_change != _NO_MEMBER)
    is_possible_add = may_apply & is_add
    is_possible_remove = may_apply & ~is_add
    is_acknowledged_add = history.took_effect[changes] & is_add

    def find_least(values: Integers, among: Booleans, default: Integers) -> Integers:
        """Return by member the least value among some of its changes. values: by change."""
        least = default.copy()
        np.minimum.at(least, members.by_change[among], values[among])
        return least

    # An element may be added several times. Each member gets the earliest row and times.
    no_row = np.full(members.total, len(history))
    first_add = find_least(changes, is_add, no_row)
    first_possible_add = find_least(changes, is_possible_add, no_row)
    never = windows.last(windows.key[first_add])
    return Contents(
        history=history,
        windows=windows,
        first_add_row=np.where(first_possible_add == no_row, first_add, first_possible_add),
        add_begun=find_least(windows.begun[changes], is_possible_add, never),
        add_acknowledged=find_least(windows.ended[changes], is_acknowledged_add, never),
        window_end=never,
        read_row=read_rows,
        read_results=read_results,
        phantom_items=unadded,
        repeated_items=repeated,
        malformed=malformed,
        add_rows=changes[is_possible_add],
        member_by_add=members.by_change[is_possible_add],
        remove_rows=changes[is_possible_remove],
        member_by_remove=members.by_change[is_possible_remove],
    )


def _drop_never_added(members: _Members, is_add: Booleans) -> _Members:
    """Replace the members that were only removed by `_NO_MEMBER`, and renumber the others."""
    new_number, total = _number_used_slots(members.by_change[is_add], members.total)
    return _Members(new_number[members.by_change], new_number[members.by_item], total)


def _number_used_slots(used_slots: Integers, slot_count: int) -> tuple[Integers, int]:
    """Return a table that numbers the used slots from 0 on, and how many they are.

    Unused slots get `_NO_MEMBER`. The table ends with one extra unused slot, so that looking up -1
    returns `_NO_MEMBER` too. For example, using the slots 0 and 2 out of 3 gives [0, -1, 1, -1].
    """
    is_used = np.zeros(slot_count + 1, np.bool_)
    is_used[used_slots] = True
    return np.where(is_used, np.cumsum(is_used) - 1, _NO_MEMBER), int(is_used.sum())


def _are_sets(column: Column) -> Booleans:
    """Return which results are sets. Null is an empty set."""
    # These two types of column hold only lists. In a column of integers, only nulls are sets.
    if isinstance(column, (RaggedColumn, TransactionColumn)):
        return np.ones(len(column), np.bool_)
    if isinstance(column, IntegerColumn):
        return ~column.present
    is_set = [_is_set(text) for text in column.codes().dictionary]
    is_set.append(True)  # the code -1, for null, selects this last item
    return np.array(is_set, np.bool_)[column.codes().items]


def _is_set(text: str) -> bool:
    """Return whether a canonical text is that of a list or an EDN set."""
    if not text.startswith(f'{{"{_SET}":['):
        return text.startswith("[")
    value = from_canonical(text)
    return isinstance(value, dict) and value.keys() == {_SET}


def _items(value: Value) -> Sequence[Value]:
    if isinstance(value, dict):
        value = value[_SET]
    return value if isinstance(value, list) else ()


def _number_elements(
    history: History, changes: Integers, reads: Integers
) -> tuple[Integers, Integers, Integers]:
    """Return the offsets of the reads' results, and the elements changed and read, as numbers."""
    arguments = history.argument.take(changes)
    results = history.result.take(reads)
    if isinstance(results, RaggedColumn):
        if isinstance(arguments, IntegerColumn) and arguments.present.all():
            return results.offsets, arguments.items, results.items
        items: Column = IntegerColumn(results.items, np.ones(len(results.items), np.bool_))
        offsets = results.offsets
    else:
        lists = [_items(results.value(row)) for row in range(len(results))]
        lengths = np.fromiter(map(len, lists), np.int64, len(lists))
        offsets = np.concatenate([np.zeros(1, np.int64), np.cumsum(lengths)])
        items = build_column([*itertools.chain.from_iterable(lists)])
    # Number both columns together, so that equal elements get equal numbers.
    changed_numbers, read_numbers = number_values((arguments, items)).singles
    return offsets, changed_numbers, read_numbers


def _number_members(
    key: Integers, element: Integers, read_key: Integers, read_size: Integers, item: Integers
) -> _Members:
    """Number the pairs of key and element that were changed, and look up the items of reads.

    key, element: the key and the element of each change, as numbers.
    read_key, read_size: the key of each read, and how many items it returned.
    item: the elements that all reads returned, concatenated.

    For example, 10 and 12 are added to the key 0, and 5 to the key 1. The lookup table is:

        slot          0      1      2      3
        key, element  0, 10  0, 11  0, 12  1, 5
        member        0      none   1      2

    An item that was read has no member if its slot is unused, or if it is outside its key's range.
    """
    key_count = 1 + max(int(key.max(initial=0)), int(read_key.max(initial=0)))
    low = np.full(key_count, _INT64.max)
    high = np.full(key_count, _INT64.min)
    np.minimum.at(low, key, element)
    np.maximum.at(high, key, element)

    # Each key has a range of slots in a table, one for each number from its least element to its
    # greatest. The difference of the two is taken as unsigned, since it may need all 64 bits.
    width = np.where(low <= high, (high - low).view(np.uint64).astype(np.float64) + 1, 0)

    # That table is faster than sorting, unless the elements are so far apart that it gets large.
    if width.sum() > _MAX_SLOTS_PER_CHANGE * len(element) + 1024:
        return _number_sparse_members(key, element, np.repeat(read_key, read_size), item)

    length = width.astype(np.int64)
    first_slot = np.cumsum(length) - length
    slot = first_slot[key] + (element - low[key])
    table, total = _number_used_slots(slot, int(length.sum()))
    member_by_slot = table.astype(np.int32)

    # As an unsigned number a negative offset is huge, so one comparison checks both ends.
    item_slot = item - np.repeat(low[read_key], read_size)
    is_in_range = item_slot.view(np.uint64) < np.repeat(length[read_key].view(np.uint64), read_size)
    item_slot += np.repeat(first_slot[read_key], read_size)
    item_slot[~is_in_range] = -1
    return _Members(member_by_slot[slot], member_by_slot[item_slot], total)


def _number_sparse_members(
    key: Integers, element: Integers, item_key: Integers, item: Integers
) -> _Members:
    """Do the same as `_number_members` for sparse elements."""
    # `compact_integers` maps integers to small numbers. Apply it to the elements, so that a key and
    # an element fit into one integer, and then to those integers, so that they can index a table.
    all_elements = np.concatenate([element, item])
    numbers, element_limit = compact_integers(all_elements, np.ones(len(all_elements), np.bool_))
    pairs = np.concatenate([key, item_key]) * element_limit + numbers
    codes, limit = compact_integers(pairs, np.ones(len(pairs), np.bool_))
    member_by_code, total = _number_used_slots(codes[: len(key)], limit)
    members = member_by_code[codes]
    return _Members(members[: len(key)], members[len(key) :], total)


def _index_reads(
    offsets: Integers, members: Integers, count: int
) -> tuple[ReadResults, Items, Items]:
    """Return the members that reads returned, and where an item was never added or repeated."""
    if not len(members) or members.min() >= 0:
        read_results = ReadResults.of(offsets, members, count)
        if not read_results.has_repeats:
            return read_results, [], []

    # Some read is wrong. Drop the items without a member, and repetitions within one read.
    read_by_item = np.repeat(np.arange(len(offsets) - 1), np.diff(offsets))
    _, repetitions = pair_neighbours(read_by_item, members.astype(np.int64))
    is_kept = members >= 0
    is_kept[repetitions] = False
    kept_offsets = np.searchsorted(read_by_item[is_kept], np.arange(len(offsets)))

    def locate(is_wanted: Booleans) -> Items:
        items = np.flatnonzero(is_wanted)
        reads = read_by_item[items]
        indexes_in_result = items - offsets[reads]
        return [*zip(reads.tolist(), indexes_in_result.tolist(), strict=True)]

    read_results = ReadResults.of(kept_offsets, members[is_kept], count)
    return read_results, locate(members < 0), locate(~is_kept & (members >= 0))
