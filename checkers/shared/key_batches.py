"""Splits a long history by key, for checkers that judge each key by itself."""

from collections.abc import Iterator, Mapping

import numpy as np

from splitbrain.core.history import History
from splitbrain.core.value import Value

OPERATIONS = 250_000
"""The approximate size of a batch, which limits the memory that a checker needs."""


def key_batches(history: History) -> Iterator[History]:
    """Yield the histories of some keys each, with the keys in the order of their first use."""
    if len(history) <= 2 * OPERATIONS:
        yield history
        return

    # Count the operations of each key and find its first row, in chunks to save memory.
    keys = history.key.codes()
    # The extra last entry is for operations without a key, whose code is -1.
    count_by_key = np.zeros(len(keys.dictionary) + 1, np.int64)
    first_row_by_key = np.full(len(count_by_key), len(history))
    for begin in range(0, len(history), OPERATIONS):
        codes = keys.items[begin : begin + OPERATIONS]
        np.add.at(count_by_key, codes, 1)
        np.minimum.at(first_row_by_key, codes, np.arange(begin, begin + len(codes)))

    # A key's batch follows from the number of operations on all keys before it. No key is split, so
    # a batch can be larger than `OPERATIONS`.
    ordered_keys = np.argsort(first_row_by_key)
    operations_before = np.cumsum(count_by_key[ordered_keys]) - count_by_key[ordered_keys]
    batch_by_key = np.empty(len(count_by_key), np.int32)
    batch_by_key[ordered_keys] = operations_before // OPERATIONS
    batch_by_row = batch_by_key[keys.items]
    for batch in np.unique(batch_by_key[count_by_key > 0]).tolist():
        yield history.take(batch_by_row == batch)


def sum_stats(total: Mapping[str, Value], more: Mapping[str, Value]) -> dict[str, Value]:
    """Add the statistics of another batch: numbers, lists, and objects of them."""
    sums = dict(total)
    for name, value in more.items():
        before = sums.get(name)
        if isinstance(before, dict) and isinstance(value, dict):
            sums[name] = sum_stats(before, value)
        elif isinstance(before, int | float) and isinstance(value, int | float):
            sums[name] = before + value
        elif isinstance(before, list) and isinstance(value, list):
            sums[name] = [*before, *value]
        else:
            sums[name] = value
    return sums
