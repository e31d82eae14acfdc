"""Operations on arrays of integers that numpy has no single call for."""

from collections.abc import Iterator

import numpy as np

from splitbrain.core.columns import Booleans, Codes, Integers, order_by


def invert_order(order: Integers) -> Integers:
    """Return the rank of each item, given the items in order: [2, 0, 1] gives [1, 2, 0]."""
    rank = np.empty(len(order), np.int64)
    rank[order] = np.arange(len(order))
    return rank


def index_in(table: Integers, wanted: Integers) -> Integers:
    """Return the index of each number in a sorted table, -1 if it is not there."""
    indexes = np.searchsorted(table, wanted)
    is_in_range = indexes < len(table)
    is_found = np.zeros_like(is_in_range)
    is_found[is_in_range] = table[indexes[is_in_range]] == wanted[is_in_range]
    return np.where(is_found, indexes, -1)


def take_or(values: Integers, indexes: Integers, default: int) -> Integers:
    """Return the values at these indexes, and `default` for the index -1."""
    found: Integers = np.append(values, default)[indexes]
    return found


def mark_ranges(low: Integers, high: Integers, size: int) -> Booleans:
    """Return a mask of length `size` that is true in each range `low[i] : high[i]`."""
    change = np.bincount(low, minlength=size + 1) - np.bincount(high, minlength=size + 1)
    return np.cumsum(change[:size]) > 0


def find_group_starts(major: Integers, minor: Integers) -> Booleans:
    """Return where a new pair of values begins in two columns that are sorted together."""
    is_start = np.ones(len(major), np.bool_)
    is_start[1:] = (major[1:] != major[:-1]) | (minor[1:] != minor[:-1])
    return is_start


def pair_neighbours(*group: Integers, by: Integers | None = None) -> tuple[Integers, Integers]:
    """Return the index of each item that is not the last of its group, and that of the next one.

    For example, the single column [7, 5, 7, 7] gives [0, 2] and [2, 3].

    group: columns in which the items of a group agree. The pairs are sorted by them.
    by: the order within a group, if it is not that of the indexes.
    """
    order = order_by(group[::-1] if by is None else (by, *group[::-1]))
    is_same = np.all([np.diff(column[order]) == 0 for column in group], axis=0)
    return order[:-1][is_same], order[1:][is_same]


def mark_last(*group: Integers, by: Integers | None = None) -> Booleans:
    """Return which items are the last of their group. Arguments: as in `pair_neighbours`."""
    is_last = np.ones(len(group[0]), np.bool_)
    is_last[pair_neighbours(*group, by=by)[0]] = False
    return is_last


def split_into_batches(sizes: Integers, limit: int) -> Iterator[slice]:
    """Yield slices of items whose sizes add up to at most `limit`, or of a single larger item."""
    totals = np.cumsum(sizes)
    begin = 0
    done = 0
    while begin < len(sizes):
        end = max(int(np.searchsorted(totals, done + limit, side="right")), begin + 1)
        yield slice(begin, end)
        begin = end
        done = int(totals[end - 1])


def split_by_label(items: Integers, labels: Integers | Codes) -> list[Integers]:
    """Return the items of each label as an array, in the order of the labels."""
    order = np.argsort(labels, kind="stable")
    borders = np.flatnonzero(np.diff(labels[order])) + 1
    return np.split(items[order], borders) if len(items) else []


def fill_forward(values: Integers, is_set: Booleans) -> Integers:
    """Replace each value that is not set by the last one before it that is."""
    last_set: Integers = np.maximum.accumulate(np.where(is_set, np.arange(len(values)), 0))
    return values[last_set]


def accumulate_maximum(numbers: Integers) -> tuple[Integers, Integers]:
    """Return the running maximum, and for each item the last index at which that was reached.

    For [5, 3, 7], the maxima are [5, 5, 7] and the indexes are [0, 0, 2].
    """
    maximum = np.maximum.accumulate(numbers)
    index_if_maximum = np.where(numbers == maximum, np.arange(len(numbers)), -1)
    return maximum, np.maximum.accumulate(index_if_maximum)


def compute_suffix_minima(numbers: Integers) -> Integers:
    """Return the minimum of each number and all later ones: [0, 5, 3, 9] gives [0, 3, 3, 9]."""
    return np.minimum.accumulate(numbers[::-1])[::-1]
