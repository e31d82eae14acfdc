"""Guesses what a field of a history file may mean, if the importer has ignored it.

In {"f": "write", "value": 1, "table": "a", "done": false}, `table` may be the key, and `done` may
say that the write failed. Ignoring either could make a correct system look broken.

Each guess has a test, which gets the history and the field as a column with one value for each
operation. `other_readings.py` proposes a `--field` option for each guess that passes its test.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from splitbrain.checkers.shared.numbering import list_distinct_texts, number_column
from splitbrain.core.columns import Booleans, Column, Integers, TransactionColumn, mark_present_rows
from splitbrain.core.history import OK_CODE, History
from splitbrain.engine.verdicts.selection import select_named
from splitbrain.formats.checking.field_meanings import ACKNOWLEDGED, FAILURE_WORDS, KEY, OK, VALUE
from splitbrain.formats.operation_names import RESULT_ONLY_OPERATIONS


class FieldGuess(NamedTuple):
    """A meaning that `--field` could give to a field."""

    meaning: str
    """The MEANING in `--field NAME=MEANING`, such as "key"."""
    wording: str
    """What follows "the field NAME" in a message."""
    is_plausible: Callable[[History, Column], bool]


def _may_be_value(history: History, column: Column) -> bool:
    """Return whether a field may hold the values that the history lacks.

    That is so if reads have the field and none of them has a result, or if changes such as `add`
    have the field and none of them has an argument.
    """

    def fills_gap(operations: Booleans, usual_column: Column) -> bool:
        has_field = bool(mark_present_rows(column)[operations].any())
        return has_field and not mark_present_rows(usual_column)[operations].any()

    reads = select_named(history, *RESULT_ONLY_OPERATIONS)
    changes = select_named(history, "add", "increment", "decrement", "incr", "decr")
    return fills_gap(reads, history.result) or fills_gap(changes, history.argument)


def _may_be_key(history: History, column: Column) -> bool:
    """Return whether a field may be the key of the operations.

    Every operation must have the field, and it must be neither constant nor a boolean. Also, some
    value of it must occur with different functions, as when a key is both written and read.
    """
    has_transactions = isinstance(history.argument, TransactionColumn)  # they name their own keys
    if has_transactions or not mark_present_rows(column).all():
        return False

    # Replace each value with a number, so that equal values have equal numbers.
    key_numbers, _ = number_column(column)
    function_numbers = history.f.items.astype(np.int64)
    _, first_rows = np.unique(key_numbers, return_index=True)
    key_count = len(first_rows)

    # Three distinct values are enough to show that the field is not just true or false.
    # `codes().dictionary` has the distinct values of a column as JSON texts.
    sample_texts = {*column.take(first_rows[:3]).codes().dictionary}
    is_flag = sample_texts <= {"true", "false"}
    has_one_function_per_key = _count_pairs(key_numbers, function_numbers) == key_count
    if is_flag or key_count == 1 or has_one_function_per_key:
        return False

    # A field that is constant in each process, and differs between all, names the client. In a
    # history of locks, using it as the key would give each client a lock of its own, and hide every
    # violation.
    sessions, session_numbers = np.unique(history.session, return_inverse=True)
    names_client = key_count == _count_pairs(key_numbers, session_numbers) == len(sessions)
    has_locks = "acquire" in history.functions
    return not (names_client and has_locks)


def _count_pairs(first: Integers, second: Integers) -> int:
    """Count the distinct pairs in two parallel arrays of small numbers that are not negative."""
    second_limit = int(second.max(initial=0)) + 1
    return len(np.unique(first * second_limit + second))


def _may_be_flag(history: History, column: Column) -> bool:
    """Return whether a field may say that operations which were imported as ok have failed.

    Among those operations it must have at most two values. They must be 0 and 1, or include one of
    the words for failure in `FAILURE_WORDS`.
    """
    flags = column.take(np.flatnonzero(history.outcome == OK_CODE))
    texts = {text.lower() for text in list_distinct_texts(flags)}
    return len(texts) <= 2 and (texts == {"0", "1"} or not texts.isdisjoint(FAILURE_WORDS))


FLAG_GUESSES: Sequence[FieldGuess] = (
    FieldGuess(OK, "says whether an operation succeeded", _may_be_flag),
    FieldGuess(ACKNOWLEDGED, "is false if an operation may or may not have happened", _may_be_flag),
)
ALL_GUESSES: Sequence[FieldGuess] = (
    FieldGuess(VALUE, "has the values that are missing", _may_be_value),
    FieldGuess(KEY, "names what an operation is on", _may_be_key),
    *FLAG_GUESSES,
)
