"""Finds the column that NAME stands for in `--field NAME=MEANING`.

NAME is an extra field, the argument, or the result of a *change*, such as a write or an acquire. An
*extra field* is one that the importer did not understand. `Imported.ignored` has a column for each
of them.
"""

import numpy as np

from splitbrain.checkers.shared.numbering import number_column
from splitbrain.core.columns import (
    Booleans,
    Column,
    build_blank_column,
    concatenate_columns,
    mark_present_rows,
)
from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.engine.verdicts.selection import select_named
from splitbrain.formats.checking.column_edits import choose_where
from splitbrain.formats.imported import Imported
from splitbrain.formats.operation_names import RESULT_ONLY_OPERATIONS

ARGUMENT = "value"
"""The NAME in `--field` for an operation's argument."""

RESULT = "result"
"""The NAME in `--field` for the result of a change."""

COMPLETED_VALUE = "value"
"""The extra field that holds the values on the lines that complete writes."""


def find_field(imported: Imported, name: str) -> Column:
    """Return the field that `--field` names. Raises: UsageError if there is none."""
    if name == ARGUMENT:
        return imported.history.argument
    if name in imported.ignored:
        return imported.ignored[name]
    if name == RESULT:
        return _collect_results_of_changes(imported)

    suggestion = did_you_mean(name, sorted({*imported.ignored, ARGUMENT, RESULT}))
    raise UsageError(f"--field: the file has no ignored field {name!r}; {suggestion}")


def _collect_results_of_changes(imported: Imported) -> Column:
    """Return each change's result, or else the value that it completed with.

    The results of reads and transactions are data, and are left out.
    """
    history = imported.history
    blank = build_blank_column(len(history))
    returns_data = select_named(history, *RESULT_ONLY_OPERATIONS, "txn")
    results = choose_where(returns_data, blank, history.result)
    has_result = mark_present_rows(results)
    if not has_result.any() and COMPLETED_VALUE not in imported.ignored:
        return blank

    completed_values = imported.ignored.get(COMPLETED_VALUE, blank)
    results = choose_where(has_result, results, completed_values)

    # A result that only repeats the argument says nothing.
    return choose_where(_select_equal(results, history.argument), blank, results)


def _select_equal(first: Column, second: Column) -> Booleans:
    """Return the rows in which two columns agree, by numbering the values of both together."""
    numbers, _ = number_column(concatenate_columns([first, second]))
    first_numbers, second_numbers = np.split(numbers, 2)
    is_equal: Booleans = np.equal(first_numbers, second_numbers)
    return is_equal
