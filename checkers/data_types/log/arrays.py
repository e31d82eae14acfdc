"""Operations on arrays of integers that the rules for logs need."""

import numpy as np

from splitbrain.core.columns import Booleans, Integers


def count_occurrences(values: Integers, among: Integers) -> Integers:
    """Return how often each value occurs in `among`."""
    table = np.sort(among)
    return np.searchsorted(table, values, "right") - np.searchsorted(table, values)


def shift_right(values: Integers, fill: int) -> Integers:
    """Return the predecessor of each value, and `fill` for the first one."""
    return np.append(fill, values)[:-1]


def mask_mixed_groups(values: Integers, group: Integers) -> Booleans:
    """Return, for each item, whether its group contains more than one distinct value.

    group: the number of each item's group. The numbers must be small, since they index an array.
    """
    # Keep any one value of each group, and compare all others with it.
    sample = np.zeros(int(group.max(initial=0)) + 1, np.int64)
    sample[group] = values
    has_several = np.zeros(len(sample), np.bool_)
    has_several[group[sample[group] != values]] = True
    return has_several[group]
