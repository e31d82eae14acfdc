"""Changes selected rows of a column or a history, and returns a copy."""

from dataclasses import replace

import numpy as np

from splitbrain.core.columns import Booleans, Column, concatenate_columns
from splitbrain.core.history import FAIL_CODE, History


def choose_where(which: Booleans, chosen: Column, other: Column) -> Column:
    """Return `chosen` in the rows of `which` and `other` elsewhere, as `np.where` does."""
    rows = np.arange(len(which))
    return concatenate_columns([other, chosen]).take(np.where(which, rows + len(rows), rows))


def mark_refused(history: History, which: Booleans) -> History:
    """Return the history in which the selected operations have the outcome `fail`."""
    outcome = np.where(which, FAIL_CODE, history.outcome).astype(np.int8)
    # Only an `ok` operation can be "not applied", so these lose that mark.
    is_not_applied = ~history.applied & ~which
    return replace(history, outcome=outcome, applied=~is_not_applied)
