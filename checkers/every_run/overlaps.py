"""Counts the operations that overlap in time with another operation on the same key.

A history without such overlaps cannot reveal a race condition.

Sorted by key and then by invocation, an operation overlaps an earlier one if it begins before the
latest end so far, and a later one if it ends after the next begins. That takes one sort and a few
passes over arrays. Long histories are counted in parts, so that the memory does not grow with them.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.core.columns import Booleans, Codes, Integers, TransactionColumn
from splitbrain.core.history import History

_ROWS_AT_ONCE = 1 << 17


@dataclass(frozen=True, slots=True)
class Overlaps:
    """How many operations overlap another on the same key, and how many do so at the same node."""

    on_key: int
    at_node: int


def count_overlaps(history: History, rows: slice = slice(None)) -> Overlaps:
    """Return the overlaps among these rows of a history.

    An operation lasts until its completion was recorded, whatever its outcome. A transaction counts
    as an operation on every key that it uses. Plain operations that have no key are treated as if
    they all shared one key.
    """
    first, end, _ = rows.indices(len(history))
    on_key = np.zeros(len(history), np.bool_)
    at_node = np.zeros(len(history), np.bool_)
    still_open = np.empty(0, np.int64)
    for begin in range(first, end, _ROWS_AT_ONCE):
        part = np.concatenate([still_open, np.arange(begin, min(begin + _ROWS_AT_ONCE, end))])
        # A "use" is a pair of an operation and one of its keys. These arrays are parallel.
        use_rows, use_keys = _list_key_uses(history, part)
        on_key[_find_overlapping_rows(history, use_rows, groups=use_keys)] = True

        use_nodes = _make_non_negative(history.node.items[use_rows])
        # Combine key and node into one integer, which is different for each pair.
        key_node_pairs = use_keys * (len(history.node.dictionary) + 1) + use_nodes
        at_node[_find_overlapping_rows(history, use_rows, groups=key_node_pairs)] = True

        # Operations that outlast the last invocation may overlap those of the next part too.
        still_open = part[history.complete_index[part] > history.invoke_index[part[-1]]]
    return Overlaps(int(on_key.sum()), int(at_node.sum()))


def _make_non_negative(codes: Codes) -> Integers:
    """Add 1 to the codes of a column, in which -1 stands for "no key" or "no node"."""
    return codes.astype(np.int64) + 1


def _list_key_uses(history: History, rows: Integers) -> tuple[Integers, Integers]:
    """Return pairs of a row and the code of a key that it uses, each pair once, sorted by row."""
    argument = history.argument
    if not isinstance(argument, TransactionColumn):
        return rows, _make_non_negative(history.key.take(rows).codes().items)

    transactions = argument.take(rows)
    key_by_step = _make_non_negative(transactions.key.take(transactions.indexes()).codes().items)
    row_by_step = np.repeat(rows, transactions.count)
    return _sort_distinct_pairs(row_by_step, key_by_step)


def _sort_distinct_pairs(rows: Integers, keys: Integers) -> tuple[Integers, Integers]:
    # Each pair is packed into one integer, so that a sort puts duplicates side by side.
    key_limit = int(keys.max(initial=0)) + 1
    packed = np.sort(rows * key_limit + keys)
    differs_from_previous = np.diff(packed, prepend=-1) != 0
    packed = packed[differs_from_previous]
    return packed // key_limit, packed % key_limit


def _find_overlapping_rows(history: History, rows: Integers, groups: Integers) -> Integers:
    """Return those of these ascending rows that overlap another one in the same group."""
    if not len(rows):
        return rows

    order = np.argsort(groups, kind="stable")
    rows = rows[order]
    is_new_group = np.diff(groups[order], prepend=0) != 0
    begins, ends = _separate_groups(history, rows, is_new_group)
    overlaps_earlier = begins[1:] < np.maximum.accumulate(ends)[:-1]
    overlaps_next = ends[:-1] > begins[1:]

    overlaps = np.append(False, overlaps_earlier) | np.append(overlaps_next, False)
    overlapping_rows: Integers = rows[overlaps]
    return overlapping_rows


def _separate_groups(
    history: History, rows: Integers, is_new_group: Booleans
) -> tuple[Integers, Integers]:
    """Return when these rows begin and end, shifted so that no two groups overlap.

    This lets the caller compare all rows in one pass, without a loop over the groups.

    For example, if the last operation begins at 8, every later end is cut to 9, which changes no
    overlap. Each group is then shifted by 10 more than the one before it.
    """
    begins = history.invoke_index[rows]
    latest_end = int(begins.max()) + 1
    shifts = np.cumsum(is_new_group) * (latest_end + 1)
    begins = begins + shifts
    ends = np.minimum(history.complete_index[rows], latest_end)
    ends += shifts
    return begins, ends
