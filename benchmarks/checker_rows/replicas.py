"""Generates histories of a causally consistent store whose replicas lag behind."""

import numpy as np

from checker_rows.registers import SEED, Integers, acting_in_order, names
from checker_rows.row import Case
from splitbrain.core.columns import IntegerColumn
from splitbrain.core.history import History

LAG = 6
"""How many rounds of all sessions a replica may lag behind."""


def replicated_history(case: Case, *, is_session_kept: bool = True) -> History:
    """Return a causally convergent history, usually not linearizable, with half of it reads.

    `concurrency` sessions take turns. All writes are in one log, and each session sees a growing
    prefix of it that contains its own writes. Half of the crashed writes take effect; their
    sessions continue as another process and need not see them. Without `is_session_kept` that
    process is a new session, as in a history of Jepsen.
    """
    rng = np.random.default_rng(SEED)
    n, sessions = case.size, case.concurrency
    number = np.arange(n)
    key = rng.integers(0, case.keys, n)
    is_read = rng.random(n) < 0.5
    crashed = ~is_read & (rng.random(n) < case.crashed)
    pair = n // sessions // 2 * sessions + np.array([0, 1])
    if case.broken:
        is_read[pair], is_read[pair + sessions] = False, True
        key[pair] = case.keys + np.array([0, 1])
        key[pair + sessions] = case.keys + np.array([1, 0])
        crashed[pair] = crashed[pair + sessions] = False
    acts = ~is_read & ~(crashed & (rng.random(n) < 0.5))
    lag = rng.integers(0, LAG * sessions, n)
    sees = np.where(acts & ~crashed, number + 1, np.maximum(number - lag, 0))
    rounds = -(-n // sessions)
    table = np.zeros(rounds * sessions, np.int64)
    table[:n] = sees
    prefix = np.maximum.accumulate(table.reshape(rounds, sessions), axis=0).reshape(-1)[:n]
    result = _last_below(key, np.flatnonzero(acts), prefix)
    if case.broken:
        result[pair + sessions] = -1
    return acting_in_order(
        rng,
        sessions,
        f=names(~is_read, "read", "write"),
        key=IntegerColumn(key, number >= 0),
        argument=IntegerColumn(np.where(is_read, 0, number), ~is_read),
        result=IntegerColumn(np.where(is_read, result, 0), is_read & (result >= 0)),
        crashed=crashed,
        is_session_kept=is_session_kept,
    )


def _last_below(key: Integers, writes: Integers, prefix: Integers) -> Integers:
    """Return for each operation the last write of its key below its prefix, -1 for none."""
    span = len(key) + 1
    codes = np.sort(key[writes] * span + writes)
    index = np.searchsorted(codes, key * span + prefix) - 1
    found = codes[np.maximum(index, 0)]
    return np.where((index >= 0) & (found // span == key), found % span, -1)
