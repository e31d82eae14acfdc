"""Group the operations of registers by kind and by value, for the check in `register_route`.

A *cluster* is the operation that set a value (its *setter*), together with those that saw the value
and did not change it (its *observers*). If the value was set only once, these operations must be
adjacent in any linearization. So the check can order whole clusters instead of operations: one must
precede another if its first end is before the other's last start.

A compare-and-set that changes the value is a *taker*: it *takes* the value that it expected, so its
cluster must directly follow that value's cluster. For example:

    operation  start  end  role              cluster  first_end  last_start
    write(1)   1      2    setter            0        2          3
    read 1     3      4    observer          0
    cas(1, 2)  5      6    setter, taker     1        6          5

Everything is stored in parallel arrays, in which keys and values are replaced by integers.
`group_by_kind` sorts the rows into `RowsByKind`, and `build_clusters` turns these into `Clusters`.
Clusters are numbered in this order: those of writes, those of takers, and those of initial values.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.registers.models import KeyedStore, Model
from splitbrain.checkers.shared.numbering import (
    NumberedValues,
    compact_integers,
    number_column,
    number_values,
)
from splitbrain.checkers.shared.positions import KeyWindows
from splitbrain.core.columns import Booleans, Integers, expand_ranges
from splitbrain.core.history import FAIL_CODE, INFO_CODE, History
from splitbrain.core.value import Value

_READ, _WRITE, _CAS, _OTHER = range(4)
_KINDS = {'"read"': _READ, '"write"': _WRITE, '"cas"': _CAS}
"""The kind of each operation, by its name as JSON text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RowsByKind:
    """The rows of a history by kind.

    reads, writes, swaps, refusals: rows, with the numbers of their values in parallel arrays.

    A *swap* is a compare-and-set that was applied, or may have been. A *refusal* is one that found
    another value than it expected. Operations with the outcome `fail` are called *failed* here.
    """

    key: Integers
    """By row, the number of the key, below `key_count`."""
    key_count: int
    is_unknown: Booleans
    """By row, whether the outcome is unknown."""
    reads: Integers
    read_value: Integers
    writes: Integers
    write_value: Integers
    swaps: Integers
    swap_old: Integers
    swap_new: Integers
    refusals: Integers
    refusal_old: Integers
    """The value that each refusal expected."""
    unsupported_rows: Integers
    """Rows of any other kind. A key that has such a row cannot be checked as a register."""
    initial: int
    """The number of the initial value."""
    value_limit: int
    """An upper bound on the numbers of values."""
    unused_rows_by_reason: Mapping[str, Integers]
    """Rows that say nothing about the register's value, by reason, such as "failed"."""


def group_by_kind(history: History, model: Model, initial: Value) -> RowsByKind:
    """Group the rows of a history by kind."""
    kind = _classify_rows(history)
    not_failed = history.outcome != FAIL_CODE
    pending = history.outcome == INFO_CODE
    may_be_applied = pending | history.applied

    is_read = not_failed & (kind == _READ)
    is_write = not_failed & (kind == _WRITE)
    reads = np.flatnonzero(is_read & ~pending & history.applied)
    writes = np.flatnonzero(is_write & may_be_applied)
    cas_rows = np.flatnonzero(not_failed & (kind == _CAS))

    values = _number_values(history, model, initial, (reads, writes, cas_rows))
    # `singles` has the values of reads and writes. `old`, `new` and `malformed` describe the
    # arguments of `cas_rows`, which are malformed unless they are a pair [old, new].
    read_value, write_value = values.singles
    is_swap = ~values.malformed & may_be_applied[cas_rows]
    is_refusal = ~values.malformed & ~may_be_applied[cas_rows]

    key, key_count = number_column(history.key)
    is_unused_by_reason = {
        "failed": ~not_failed,
        "reads of unknown outcome": is_read & pending,
        "refused reads": is_read & ~may_be_applied,
        "refused writes": is_write & ~may_be_applied,
    }
    return RowsByKind(
        key=key,
        key_count=key_count,
        is_unknown=pending,
        reads=reads,
        read_value=read_value,
        writes=writes,
        write_value=write_value,
        swaps=cas_rows[is_swap],
        swap_old=values.old[is_swap],
        swap_new=values.new[is_swap],
        refusals=cas_rows[is_refusal],
        refusal_old=values.old[is_refusal],
        unsupported_rows=np.concatenate(
            [np.flatnonzero(kind == _OTHER), cas_rows[values.malformed]]
        ),
        initial=values.initial,
        value_limit=values.limit,
        unused_rows_by_reason={
            why: np.flatnonzero(mask) for why, mask in is_unused_by_reason.items()
        },
    )


def _classify_rows(history: History) -> NDArray[np.int8]:
    """Return `_READ`, `_WRITE`, `_CAS` or `_OTHER` for each row."""
    kind_by_name = [_KINDS.get(text, _OTHER) for text in history.f.dictionary]

    # `f.items` has indexes in `f.dictionary`. A missing name is -1, and selects the last item.
    kind_by_name.append(_OTHER)
    return np.array(kind_by_name, np.int8)[history.f.items]


def _number_values(
    history: History, model: Model, initial: Value, rows: tuple[Integers, Integers, Integers]
) -> NumberedValues:
    """Number the values. In a keyed store an empty list or text equals null."""
    reads, writes, cas_rows = rows
    empty = None
    if isinstance(model, KeyedStore):
        empty = '""' if isinstance(initial, str) else "[]"
    return number_values(
        (history.result.take(reads), history.argument.take(writes)),
        history.argument.take(cas_rows),
        initial,
        empty=empty,
    )


NO_CLUSTER = -1
"""The cluster of a value that no operation set."""

_MAX_SLOTS_PER_CELL = 4
"""Cells are renumbered if their range is more than this many times their count."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Clusters:
    """The clusters of a history.

    The first `len(row)` are those of writes and compare-and-sets. Then each key has one for its
    initial value.

    first_end, last_start: earliest end and latest start of the operations that set or saw the
    value. These are positions in `KeyWindows`, which puts all operations of one key before those of
    the next.
    """

    row: Integers
    """By cluster, the row of its setter. The clusters of initial values have no entry."""
    key: Integers
    first_end: Integers
    last_start: Integers
    taken: Integers
    """By cluster, the cluster whose value its compare-and-set replaced, or `NO_CLUSTER` if that
    value was never set. A cluster that took no value, such as that of a write, refers to itself."""
    is_relevant: Booleans
    """False for the cluster of an operation with an unknown outcome whose value nobody saw."""
    observer: Integers
    """Rows of operations that saw a value and did not change it."""
    observed: Integers
    """The cluster of that value, or `NO_CLUSTER`."""
    refusal_cluster: Integers
    """By refusal, the cluster of the value that it expected. This is `NO_CLUSTER` unless the key
    certainly held that value at some time."""
    is_refusal_ambiguous: Booleans
    """By refusal, whether it expected a value that was set several times."""
    ambiguous_keys: Integers
    """Keys with a value that was set several times and seen."""
    premature: Booleans
    """By observer, whether it ended before the only operation that set its value began."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Roles:
    """The setters and observers of a history, and the cells that they use.

    A *cell* is one integer for a pair of a key and a value, so that x=1 and y=1 differ. Setters are
    listed in the order of their clusters, so the index of a setter is the number of its cluster.
    """

    setter_rows: Integers
    takers: slice
    """The part of the setters that are takers."""
    is_setter_pending: Booleans
    observer_rows: Integers
    cell_by_setter: Integers
    """The cell that each setter set."""
    cell_by_taker: Integers
    """The cell that each taker took."""
    cell_by_observer: Integers
    cell_by_refusal: Integers
    """The cell that each refusal expected."""
    initial_cell_by_key: Integers
    cell_limit: int
    """An upper bound on all cells."""


def build_clusters(parts: RowsByKind, windows: KeyWindows) -> Clusters:
    """Build the clusters of a history."""
    roles = _assign_roles(parts)
    is_cell_seen = _find_seen_cells(roles)
    cluster_by_cell = _map_cells_to_clusters(roles)

    # A setter with an unknown outcome (a pending one) must have happened if its value was seen. The
    # clusters of the initial values, one for each key, are always relevant.
    certainly_happened = ~roles.is_setter_pending | is_cell_seen[roles.cell_by_setter]
    is_relevant = np.concatenate([certainly_happened, np.ones(parts.key_count, np.bool_)])

    observed = cluster_by_cell[roles.cell_by_observer]
    first_end, last_start, premature = _measure_clusters(roles, observed, windows)
    refusal_cluster, is_refusal_ambiguous = _match_refusals(roles, cluster_by_cell, is_cell_seen)
    return Clusters(
        row=roles.setter_rows,
        key=np.concatenate([parts.key[roles.setter_rows], np.arange(parts.key_count)]),
        first_end=first_end,
        last_start=last_start,
        taken=_link_takers(roles, cluster_by_cell, is_relevant),
        is_relevant=is_relevant,
        observer=roles.observer_rows,
        observed=observed,
        refusal_cluster=refusal_cluster,
        is_refusal_ambiguous=is_refusal_ambiguous,
        ambiguous_keys=_find_ambiguous_keys(parts, roles, is_cell_seen),
        premature=premature,
    )


def _assign_roles(parts: RowsByKind) -> _Roles:
    """Split the operations into setters and observers, and find their cells.

    A swap such as cas(1, 1) changes nothing. It is an observer if it is known to have been applied.
    """
    is_taker = parts.swap_old != parts.swap_new
    only_observes = ~is_taker & ~parts.is_unknown[parts.swaps]
    taker_rows = parts.swaps[is_taker]
    setter_rows = np.concatenate([parts.writes, taker_rows])
    observer_rows = np.concatenate([parts.reads, parts.swaps[only_observes]])

    (by_setter, by_taker, by_observer, by_refusal, initial_by_key), limit = number_cells(
        parts,
        (setter_rows, np.concatenate([parts.write_value, parts.swap_new[is_taker]])),
        (taker_rows, parts.swap_old[is_taker]),
        (observer_rows, np.concatenate([parts.read_value, parts.swap_old[only_observes]])),
        (parts.refusals, parts.refusal_old),
    )
    return _Roles(
        setter_rows=setter_rows,
        takers=slice(len(parts.writes), len(setter_rows)),
        is_setter_pending=parts.is_unknown[setter_rows],
        observer_rows=observer_rows,
        cell_by_setter=by_setter,
        cell_by_taker=by_taker,
        cell_by_observer=by_observer,
        cell_by_refusal=by_refusal,
        initial_cell_by_key=initial_by_key,
        cell_limit=limit,
    )


def _map_cells_to_clusters(roles: _Roles) -> Integers:
    """Return the cluster of each cell, or `NO_CLUSTER`. Of several clusters, the last is used."""
    setter_count = len(roles.setter_rows)
    key_count = len(roles.initial_cell_by_key)
    cluster_by_cell = np.full(roles.cell_limit, NO_CLUSTER, np.int64)
    cluster_by_cell[roles.cell_by_setter] = np.arange(setter_count)
    cluster_by_cell[roles.initial_cell_by_key] = setter_count + np.arange(key_count)
    return cluster_by_cell


def _link_takers(roles: _Roles, cluster_by_cell: Integers, is_relevant: Booleans) -> Integers:
    """Return `Clusters.taken`. A taker that may never have happened counts as taking nothing."""
    taken = np.arange(len(is_relevant))
    taken[roles.takers] = cluster_by_cell[roles.cell_by_taker]
    irrelevant = np.flatnonzero(~is_relevant)
    taken[irrelevant] = irrelevant
    return taken


def _measure_clusters(
    roles: _Roles, observed: Integers, windows: KeyWindows
) -> tuple[Integers, Integers, Booleans]:
    """Return the fields `first_end`, `last_start` and `premature` of `Clusters`."""
    # An initial value is set before all operations of its key.
    key_start = windows.first(np.arange(len(roles.initial_cell_by_key)))
    setter_end = np.concatenate([windows.ended[roles.setter_rows], key_start])
    setter_start = np.concatenate([windows.begun[roles.setter_rows], key_start])

    with_setter = np.flatnonzero(observed != NO_CLUSTER)
    observer_rows = roles.observer_rows[with_setter]
    observer_cluster = observed[with_setter]
    observer_end = windows.ended[observer_rows]
    premature = np.zeros(len(observed), np.bool_)
    premature[with_setter] = observer_end < setter_start[observer_cluster]

    # Start with the times of each setter. Its observers can make the first end earlier and the last
    # start later. The arrays are changed in place.
    first_end = setter_end
    last_start = setter_start
    np.minimum.at(first_end, observer_cluster, observer_end)
    np.maximum.at(last_start, observer_cluster, windows.begun[observer_rows])
    return first_end, last_start, premature


def _find_ambiguous_keys(parts: RowsByKind, roles: _Roles, is_cell_seen: Booleans) -> Integers:
    """Return the keys with a value that was seen, and was set several times."""
    is_cell_ambiguous = is_cell_seen & (_count_origins(roles, roles.cell_by_setter) > 1)
    ambiguous_setter_rows = roles.setter_rows[is_cell_ambiguous[roles.cell_by_setter]]
    keys_with_ambiguous_initial = np.flatnonzero(is_cell_ambiguous[roles.initial_cell_by_key])
    return np.concatenate([parts.key[ambiguous_setter_rows], keys_with_ambiguous_initial])


def _count_origins(roles: _Roles, set_cells: Integers) -> Integers:
    """Count how often each cell is among `set_cells`, and once more if it is an initial value."""
    count = np.bincount(set_cells, minlength=roles.cell_limit)
    count[roles.initial_cell_by_key] += 1
    return count


def number_cells(
    parts: RowsByKind, *groups: tuple[Integers, Integers]
) -> tuple[Sequence[Integers], int]:
    """Turn values into cells, which are integers for pairs of a key and a value.

    Each group is an array of rows with an array of their values.

    Returns a list of arrays, and an upper bound on the cells. The list has the cells of each group,
    and at its end the cell of each key's initial value.
    """
    values = np.concatenate([values for _, values in groups])
    cells = np.concatenate([values, np.full(parts.key_count, parts.initial)])
    limit = parts.value_limit
    if parts.key_count > 1:
        keys = [*(parts.key[rows] for rows, _ in groups), np.arange(parts.key_count)]
        # Each key gets a range of `value_limit` cells of its own.
        cells += np.concatenate(keys) * limit
        limit *= parts.key_count
    # Callers allocate arrays of `limit` items, so renumber the cells if most would be unused.
    if limit > _MAX_SLOTS_PER_CELL * len(cells) + 1024:
        cells, limit = compact_integers(cells, np.ones(len(cells), np.bool_))
    return np.split(cells, np.cumsum([len(rows) for rows, _ in groups])), limit


def _find_seen_cells(roles: _Roles) -> Booleans:
    """Return a mask of the cells that were certainly seen.

    A compare-and-set with an unknown outcome saw its expected value if the value that it set was
    seen. Otherwise it may have come after everything else, or never.
    """
    is_taker_pending = roles.is_setter_pending[roles.takers]
    is_seen = np.zeros(roles.cell_limit, np.bool_)
    is_seen[roles.cell_by_observer] = True
    is_seen[roles.cell_by_taker[~is_taker_pending]] = True

    # Sort the takers of unknown outcome by the cell that they set.
    old_cells = roles.cell_by_taker[is_taker_pending]
    new_cells = roles.cell_by_setter[roles.takers][is_taker_pending]
    order = np.argsort(new_cells, kind="stable")
    old_cells = old_cells[order]
    new_cells = new_cells[order]

    # Follow them from the new cell to the old one, until no further cell turns out to be seen.
    applied_takers = np.flatnonzero(is_seen[new_cells])
    while len(applied_takers):
        taken_cells = np.unique(old_cells[applied_takers])
        newly_seen = taken_cells[~is_seen[taken_cells]]
        is_seen[newly_seen] = True
        applied_takers = _find_all_indexes(new_cells, newly_seen)
    return is_seen


def _find_all_indexes(ordered: Integers, wanted: Integers) -> Integers:
    """Return the indexes of the wanted numbers in a sorted array.

    For example, looking for [5, 9] in [5, 5, 7, 9] gives [0, 1, 3].
    """
    low = np.searchsorted(ordered, wanted)
    high = np.searchsorted(ordered, wanted, "right")
    return expand_ranges(low, high - low)


def _match_refusals(
    roles: _Roles, cluster_by_cell: Integers, is_cell_seen: Booleans
) -> tuple[Integers, Booleans]:
    """Return the fields `refusal_cluster` and `is_refusal_ambiguous` of `Clusters`.

    A refusal can only be wrong if its expected value certainly existed: the value was seen, or is
    initial, or was set by an acknowledged operation.
    """
    expected_cells = roles.cell_by_refusal
    if not len(expected_cells):
        return np.zeros(0, np.int64), np.zeros(0, np.bool_)

    # For the values that nobody saw, ignore the setters with an unknown outcome.
    acknowledged_clusters = np.flatnonzero(~roles.is_setter_pending)
    acknowledged_cells = roles.cell_by_setter[acknowledged_clusters]
    cluster_if_unseen = np.full(roles.cell_limit, NO_CLUSTER, np.int64)
    cluster_if_unseen[acknowledged_cells] = acknowledged_clusters
    cluster_if_unseen[roles.initial_cell_by_key] = cluster_by_cell[roles.initial_cell_by_key]

    was_seen = is_cell_seen[expected_cells]
    cluster = np.where(was_seen, cluster_by_cell[expected_cells], cluster_if_unseen[expected_cells])

    # If a value that was set several times was also seen, its whole key is in `ambiguous_keys`.
    was_set_repeatedly = _count_origins(roles, acknowledged_cells)[expected_cells] > 1
    return cluster, was_set_repeatedly & ~was_seen
