"""Operations as rows of a picture: when each began, what it did, and its outcome."""

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.pictures.picture import Cell, mark_cell

HEADINGS = ("began", "operation", "outcome")


def operation_row(
    account: Account, operation: Operation, what: str, outcome: str = "", *, is_wrong: bool = False
) -> list[Cell]:
    """Return the cells under `HEADINGS`. outcome: replaces the usual words, as for a read."""
    return [
        Cell(account.seconds(operation.start_ns) if operation.start_ns or operation.end_ns else ""),
        Cell(what),
        mark_cell(outcome or _outcome_text(operation), is_wrong=is_wrong),
    ]


def on_keys(history: History, *keys: Value) -> Booleans:
    """Return the mask of the operations on some keys."""
    coded = history.key.codes()
    wanted = set(map(canonical, keys))
    matches = [text in wanted for text in (*coded.dictionary, "null")]  # a missing key has code -1
    return np.array(matches, np.bool_)[coded.items]


def answered_before(history: History, operation: Operation) -> Booleans:
    """Return the mask of the operations that were answered before another one began."""
    is_answered: Booleans = history.outcome == OK_CODE
    return is_answered & (history.complete_index < operation.invoke_index)


def _outcome_text(operation: Operation) -> str:
    if operation.outcome is Outcome.OK:
        return "acknowledged" if operation.applied else "not applied"
    word = "refused" if operation.outcome is Outcome.FAIL else "unknown"
    return f"{word}: {operation.error}" if operation.error else word
