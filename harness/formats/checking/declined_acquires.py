"""Finds the acquires that a history file records as `ok`, although they did not get the lock.

Such a *declined* acquire returned false, or no token where others returned one. Left as it is, it
would look like a second holder of the lock.
"""

import numpy as np

from splitbrain.checkers.shared.numbering import mask_equal, number_column
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import Booleans, Column, mark_present_rows
from splitbrain.core.history import History
from splitbrain.formats.checking.column_edits import mark_refused


def refuse_declined_acquires(history: History, results: Column) -> tuple[History, list[str]]:
    """Return the history in which acquires that were declined are refused, and notes about it."""
    notes = []
    returned_false = history.is_f("acquire") & mask_equal(history.result, False)
    if returned_false.any():
        history = mark_refused(history, returned_false)
        notes.append("an acquire that returned false has failed")
    lacks_token = _select_tokenless_acquires(history, results)
    if lacks_token.any():
        history = mark_refused(history, lacks_token)
        notes.append("an acquire that returned no token has failed (else: --field result=ignored)")
    return history, notes


def _select_tokenless_acquires(history: History, results: Column) -> Booleans:
    """Return the acquires that seem to have been declined, because they returned no token.

    This applies only if other acquires did return a token. An acquire still counts as granted if
    the next operation of its session on that lock was a successful release.
    """
    acquired = history.is_f("acquire") & history.took_effect
    has_token = mark_present_rows(results) & ~mask_equal(results, "")
    if not (acquired & has_token).any():
        return np.zeros(len(history), np.bool_)

    is_release = history.is_f("release") & history.took_effect & ~mask_equal(results, False)
    declined: Booleans = acquired & ~has_token
    key, _ = number_column(history.key)
    earlier, later = pair_neighbours(history.session, key, by=history.invoke_index)
    declined[earlier[is_release[later]]] = False
    return declined
