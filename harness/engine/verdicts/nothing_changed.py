"""Recognises histories in which nothing can have changed: any system would pass them."""

import numpy as np

from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.core.columns import Booleans, Integers, TransactionColumn
from splitbrain.core.history import FAIL_CODE, History
from splitbrain.core.value import quoted
from splitbrain.engine.verdicts.selection import READ_STEP_NAMES, select_named

_NO_CHANGES = (
    *("read", "dequeue", "drain", "poll", "fetch", "next-message", "deliver", "receive", "watch"),
    *("subscribe", "assign", "leased", "release"),
)
"""Operations that can only observe, or take back, what another operation did."""


def why_nothing_changed(history: History, *, has_final_reads: bool) -> str | None:
    """Return why a history tests nothing; None if something may have changed."""
    changes = _select_changes(history)
    if changes.any():
        if (changes & (history.outcome != FAIL_CODE) & history.applied).any():
            return None
        first = history[int(np.argmax(changes))]
        error = f": the first {quoted(first.f)} with {quoted(first.error)}" if first.error else ""
        return f"nothing was tested, since every change failed{error}"

    # A test of registers may be meant to only read. But final reads or empty collections show a
    # test of sets or counters, which has ended before it added anything.
    if history.functions != ("read",):
        return None
    is_empty = mask_equal(history.result, []) | mask_equal(history.result, {"#set": []})
    if has_final_reads or is_empty.any():
        return "there are only reads: nothing was written or added, so nothing was tested"
    return None


def _select_changes(history: History) -> Booleans:
    """Return which operations try to change something."""
    changes = ~select_named(history, *_NO_CHANGES)
    transactions = history.argument
    if isinstance(transactions, TransactionColumn) and history.functions == ("txn",):
        changes &= _count_writing_steps(transactions) > 0
    return changes


def _count_writing_steps(transactions: TransactionColumn) -> Integers:
    """Return how many steps of each transaction write.

    All steps are in one flat array, in which a transaction has `count` steps from `begin` on.
    """
    step_names = transactions.f
    writes_by_code = np.array(
        [name.strip('":') not in READ_STEP_NAMES for name in step_names.dictionary], bool
    )
    writes_before_step = np.concatenate([[0], np.cumsum(writes_by_code[step_names.items])])
    end = transactions.begin + transactions.count
    counts: Integers = writes_before_step[end] - writes_before_step[transactions.begin]
    return counts
