"""The complete text of long values, which the packed columns of the page shorten."""

from collections.abc import Iterable

import numpy as np

from splitbrain.core.columns import (
    Booleans,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
    TransactionColumn,
)
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.page.packed import WORD_LIMIT

TEXTS_LIMIT = 200_000
"""The most characters of all arguments together, and likewise of all results. It can be generous,
since successive lists are similar and compress well."""
TEXT_LIMIT = 20_000
"""The most characters of one value."""


def full_values(history: History, order: Integers, first: Iterable[int]) -> dict[str, Value]:
    """Return the text of long arguments and results by row of the page, up to `TEXTS_LIMIT`.

    order: the index in the history of each row. first: rows that take precedence, such as those
    that prove anomalies.
    """
    first = [*first]
    return {name: _texts(getattr(history, name), order, first) for name in ("argument", "result")}


def _texts(column: Column, order: Integers, first: Iterable[int]) -> Value:
    """Return the long values of a column by row, beginning with `first`, until the limit."""
    is_long = _long(column)[order]
    texts_by_row: dict[str, Value] = {}
    remaining = TEXTS_LIMIT
    for row in dict.fromkeys([*first, *np.flatnonzero(is_long).tolist()]):
        if is_long[row]:
            text = UNICODE.key(column.value(int(order[row])), TEXT_LIMIT)
            remaining -= len(text)
            if remaining < 0:
                break
            texts_by_row[str(row)] = text
    return texts_by_row


def _long(column: Column) -> Booleans:
    """Return a mask of the values that the packed column shortens."""
    if isinstance(column, IntegerColumn):
        return np.zeros(len(column), bool)
    if isinstance(column, RaggedColumn):
        # Of a list of numbers, `Packed` usually keeps only the length and the last item.
        return np.diff(column.offsets) > 1
    if isinstance(column, TransactionColumn):
        return column.present
    codes = column.codes()

    # Missing values have the code -1, which selects the extra False at the end.
    is_long = np.array([len(text) > WORD_LIMIT for text in codes.dictionary] + [False])
    is_shortened: Booleans = is_long[codes.items]
    return is_shortened
