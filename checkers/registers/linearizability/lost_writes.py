"""Lost writes: acknowledged writes that disappeared, as the anomaly `lost-write` defines them.

For example, write(1) and then write(2) are acknowledged, and all later reads return 1. Only the
last acknowledged *update* (write or compare-and-set) of each key is examined. A read is *fresh*
unless it returns a value that is older than this update. A read of an older value is *late* if it
began after the update and all fresh reads had ended. The update is lost if:

- there are two late reads that did not overlap; and
- every node that accepted the update, or returned it or something newer, also answered a late read.
  Otherwise that node may still hold the update, and the reads are merely stale.

A value is older than an update if every operation that may have set it had ended before the update
began. In a linearizable history it is also older if only one operation can have set it, and a read
had returned it before the update began.

All keys are checked at once, with the arrays of `clusters.py`, which explains cells and swaps.
Times are indexes in the journal, and `OPEN` is after all of them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.linearizability.clusters import (
    RowsByKind,
    group_by_kind,
    number_cells,
)
from splitbrain.checkers.registers.models import CasRegister
from splitbrain.checkers.shared.key_batches import key_batches
from splitbrain.checkers.shared.observations import get_written_value
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import OPEN, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

NAME = "lost-write"
_BEFORE_ALL = np.iinfo(np.int64).min
"""Before every index of a history. Those of imported histories may be negative."""
_NO_ROW = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class _Cells:
    """Which operations set and saw each cell, and when.

    An *observer* is any operation that saw a cell: a read or an acknowledged compare-and-set. A
    *reader* is an observer that changed nothing.
    """

    begin: Integers
    end: Integers
    """When each row began and ended. The end is `OPEN` if the outcome is unknown."""
    setter_rows: Integers
    """The operations that may have changed a key."""
    cell_by_setter: Integers
    """The cell that each of `setter_rows` wrote."""
    reader_rows: Integers
    """The operations that saw a cell and did not change it."""
    seen_cell_by_row: Integers
    """The cell that a read returned or an acknowledged compare-and-set found, or -1."""
    set_time_by_cell: Integers
    """The time by which each cell had been set for the last time, or `OPEN` if it never was."""

    @classmethod
    def of(cls, history: History, parts: RowsByKind, *, is_linearizable: bool) -> _Cells:
        """Collect the setters and observers of a history.

        parts: has the rows of `reads`, `writes` and `swaps`, and their values in parallel arrays.
            For example, the row `swaps[i]` expected `swap_old[i]`, and wrote `swap_new[i]`.
        """
        begin = history.invoke_index
        end = np.where(parts.is_unknown, OPEN, history.complete_index)

        # A compare-and-set from a value to itself counts as a read, except in a regular history.
        is_setter = parts.swap_old != parts.swap_new
        if not is_linearizable:
            is_setter[:] = True
        is_acknowledged = ~parts.is_unknown[parts.swaps]
        setter_rows = np.concatenate([parts.writes, parts.swaps[is_setter]])
        observer_rows = np.concatenate([parts.reads, parts.swaps[is_acknowledged]])

        # Each pair of rows and values becomes an array of cells. A third array has the cell of each
        # key's initial value, and all cells are below `cell_limit`.
        (cell_by_setter, cell_by_observer, initial_cells), cell_limit = number_cells(
            parts,
            (setter_rows, np.concatenate([parts.write_value, parts.swap_new[is_setter]])),
            (observer_rows, np.concatenate([parts.read_value, parts.swap_old[is_acknowledged]])),
        )
        seen_cell_by_row = np.full(len(history), -1, np.int64)
        seen_cell_by_row[observer_rows] = cell_by_observer

        # Only in a linearizable history does seeing a value prove that its setter has taken effect.
        first_seen = np.full(cell_limit, OPEN, np.int64)
        if is_linearizable:
            np.minimum.at(first_seen, cell_by_observer, end[observer_rows])
        return cls(
            begin=begin,
            end=end,
            setter_rows=setter_rows,
            cell_by_setter=cell_by_setter,
            reader_rows=np.concatenate([parts.reads, parts.swaps[~is_setter & is_acknowledged]]),
            seen_cell_by_row=seen_cell_by_row,
            set_time_by_cell=_find_set_times(
                cell_by_setter, begin[setter_rows], end[setter_rows], initial_cells, first_seen
            ),
        )

    def prove_set_before(self, read: int, time: int) -> list[int]:
        """Return the rows that prove that a read's value was set before some time."""
        cell = self.seen_cell_by_row[read]
        setters = self.setter_rows[self.cell_by_setter == cell]
        if not len(setters):
            return []  # an initial value needs no proof

        ended_setters = setters[self.end[setters] < time]
        if len(ended_setters):
            return [int(ended_setters[-1])]

        # The only setter had not ended yet, so add the observer of its value that ended first.
        observers = np.flatnonzero(self.seen_cell_by_row == cell)
        return [int(setters[0]), int(observers[np.argmin(self.end[observers])])]


def _find_set_times(
    cell_by_setter: Integers,
    setter_begin: Integers,
    setter_end: Integers,
    initial_cells: Integers,
    first_seen_by_cell: Integers,
) -> Integers:
    """Return the time by which each cell had been set for the last time.

    For example, write(1) lasts from 2 to 9, and a read that returns 1 ends at 5. The cell was then
    set by 5. With a second write(1), the read may have seen either, so the later end counts.
    """
    cell_count = len(first_seen_by_cell)
    times_set = np.bincount(cell_by_setter, minlength=cell_count)
    times_set[initial_cells] += 1

    last_begin = np.full(cell_count, _BEFORE_ALL, np.int64)
    last_end = np.full(cell_count, _BEFORE_ALL, np.int64)
    np.maximum.at(last_begin, cell_by_setter, setter_begin)
    np.maximum.at(last_end, cell_by_setter, setter_end)

    # A single setter had taken effect once it ended or its value was seen, but not before it began.
    if_set_once = np.maximum(last_begin, np.minimum(last_end, first_seen_by_cell))
    set_time = np.where(times_set == 1, if_set_once, last_end)
    set_time[times_set == 0] = OPEN
    return set_time


@dataclass(frozen=True, slots=True, kw_only=True)
class LostWrite:
    """An update that was lost."""

    write: Operation
    read: Operation
    """The first of `count` reads that miss it."""
    count: int
    since: int
    """The journal index at which the first late read began. All later reads miss the update too."""
    operations: tuple[Operation, ...]
    """The proof."""

    def anomaly(self, phrases: Phrases) -> Anomaly:
        what = shown(get_written_value(self.write))
        return Anomaly(
            name=NAME,
            explanation=f"{phrases.describe(self.read)}, although {phrases.name(self.write)} had "
            f"completed {phrases.describe_gap(self.write, self.read)} the read began, and none "
            f"of the {self.count} reads from there to the end of the history returned {what} or "
            "anything newer",
            operations=self.operations,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class LostWrites:
    """The lost write of each key that has one, by the number of the key in `RowsByKind`."""

    history: History
    parts: RowsByKind
    """Its array `key` has the number of each row's key."""
    write: Integers
    """For each key, the row of its lost write, or `_NO_ROW`."""
    late_reads: Integers
    """The rows of the reads that miss a lost write."""
    _cells: _Cells

    @property
    def keys(self) -> Integers:
        """The keys that lost a write, in the order of these writes."""
        keys = np.flatnonzero(self.write >= 0)
        return keys[np.argsort(self.write[keys], kind="stable")]

    def invoke_indexes(self) -> list[Value]:
        """Return the `invoke_index` of each lost write, for the statistic `LOST_WRITES`."""
        return [*self.history.invoke_index[self.write[self.keys]].tolist()]

    def build_proof(self, key: int) -> LostWrite:
        """Return one lost write, with few reads that prove it and the writers of their values."""
        write = int(self.write[key])
        late = self.late_reads[self.parts.key[self.late_reads] == key]
        first = int(late[np.argmin(self.history.complete_index[late])])
        last = int(late[np.argmax(self.history.invoke_index[late])])

        # Show the first and last read, and one that may have gone to the node that took the write.
        reads = {first, last}
        node = self.history.node.items
        is_node_unknown = node[late] < 0
        reads_at_writer = late[is_node_unknown | (node[late] == node[write])].tolist()
        if reads.isdisjoint(reads_at_writer):
            reads.update(reads_at_writer[:1])

        rows = {write, *reads}
        write_start = int(self.history.invoke_index[write])
        for read in reads:
            rows.update(self._cells.prove_set_before(read, write_start))
        return LostWrite(
            write=self.history[write],
            read=self.history[first],
            count=len(late),
            since=int(self.history.invoke_index[late[0]]),
            operations=tuple(self.history[row] for row in sorted(rows)),
        )


def find_lost_writes(
    history: History, parts: RowsByKind, *, is_linearizable: bool = True
) -> LostWrites:
    """Find the keys whose last acknowledged update was lost.

    is_linearizable: True to judge by linearizability, and False for the weaker level "regular". At
    that level, a read does not prove that the write of its value has finished, and a
    compare-and-set from a value to the same value counts as a write.
    """
    cells = _Cells.of(history, parts, is_linearizable=is_linearizable)
    update_by_key = _find_last_updates(parts, cells)
    fresh, late = _find_fresh_and_late_reads(parts, cells, update_by_key)

    missed_twice = _mask_keys_read_twice(parts, cells, late)
    may_still_be_held = _mask_keys_with_unread_holder(history, update_by_key, fresh, late, parts)
    is_lost = missed_twice & ~may_still_be_held
    return LostWrites(
        history=history,
        parts=parts,
        write=np.where(is_lost, update_by_key, _NO_ROW),
        late_reads=np.sort(late[is_lost[parts.key[late]]]),
        _cells=cells,
    )


def _find_last_updates(parts: RowsByKind, cells: _Cells) -> Integers:
    """Return the row of each key's last acknowledged update, if it is a register and has one."""
    acknowledged = np.sort(cells.setter_rows[~parts.is_unknown[cells.setter_rows]])
    update_by_key = np.full(parts.key_count, _NO_ROW, np.int64)

    # Of several assignments to one key, the last one remains.
    update_by_key[parts.key[acknowledged]] = acknowledged
    update_by_key[parts.key[parts.unsupported_rows]] = _NO_ROW
    return update_by_key


def _find_fresh_and_late_reads(
    parts: RowsByKind, cells: _Cells, update_by_key: Integers
) -> tuple[Integers, Integers]:
    """Return the rows of *fresh* reads, which saw nothing older than the update, and late ones."""
    has_update = update_by_key[parts.key[cells.reader_rows]] != _NO_ROW
    reads = cells.reader_rows[has_update]
    read_key = parts.key[reads]
    value_set_time = cells.set_time_by_cell[cells.seen_cell_by_row[reads]]
    is_older = value_set_time < cells.begin[update_by_key[read_key]]
    fresh = reads[~is_older]

    # For each key, find when the update and all fresh reads had ended.
    fresh_until = cells.end[update_by_key]
    np.maximum.at(fresh_until, parts.key[fresh], cells.end[fresh])
    is_late = is_older & (cells.begin[reads] > fresh_until[read_key])
    return fresh, reads[is_late]


def _mask_keys_read_twice(parts: RowsByKind, cells: _Cells, reads: Integers) -> Booleans:
    """Return for which keys one of these reads ended before another began."""
    first_end = np.full(parts.key_count, OPEN, np.int64)
    last_begin = np.full(parts.key_count, _BEFORE_ALL, np.int64)
    np.minimum.at(first_end, parts.key[reads], cells.end[reads])
    np.maximum.at(last_begin, parts.key[reads], cells.begin[reads])
    is_read_twice: Booleans = first_end < last_begin
    return is_read_twice


def _mask_keys_with_unread_holder(
    history: History, update_by_key: Integers, fresh: Integers, late: Integers, parts: RowsByKind
) -> Booleans:
    """Return which keys have a node that held the update, and answered no late read."""
    holders = np.concatenate([update_by_key[update_by_key >= 0], fresh])
    node = history.node.items.astype(np.int64)

    # Pack the key and the node into one integer. Adding 1 makes room for -1, an unknown node.
    key_and_node = parts.key * (len(history.node.dictionary) + 1) + node + 1
    was_read_late = np.isin(key_and_node[holders], key_and_node[late])
    has_unread_node = np.zeros(parts.key_count, np.bool_)
    has_unread_node[parts.key[holders[~was_read_late]]] = True

    # A read from an unknown node may have reached any node.
    late_at_unknown_node = late[node[late] < 0]
    has_unread_node[parts.key[late_at_unknown_node]] = False
    return has_unread_node


def find_lost_write_rows(history: History, initial: Value, checker: str) -> Integers:
    """Return the rows of all writes that a checker finds lost. Its verdict shows only a few."""
    indexes: list[int] = []
    for batch in key_batches(history):
        parts = group_by_kind(batch, CasRegister(), initial)
        lost = find_lost_writes(batch, parts, is_linearizable=checker == "linearizable")
        indexes += batch.invoke_index[lost.write[lost.keys]].tolist()
    return np.searchsorted(history.invoke_index, sorted(indexes))


def find_lost_write(
    operations: Sequence[Operation], as_register: Callable[[Operation], Operation], initial: Value
) -> LostWrite | None:
    """Find the lost write of a key that is not a register, but can be viewed as one.

    as_register: returns the read, write or compare-and-set that stands for an operation.
    """
    originals = {operation.invoke_index: operation for operation in operations}
    history = History.of(as_register(operation) for operation in operations)
    losses = find_lost_writes(history, group_by_kind(history, CasRegister(), initial))
    if not len(losses.keys):
        return None

    lost = losses.build_proof(int(losses.keys[0]))
    return LostWrite(
        write=originals[lost.write.invoke_index],
        read=originals[lost.read.invoke_index],
        count=lost.count,
        since=lost.since,
        operations=tuple(originals[operation.invoke_index] for operation in lost.operations),
    )
