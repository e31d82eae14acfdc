"""Changes a history as MEANING demands in `--field NAME=MEANING`.

For example, a file may have the line {"f": "write", "value": 1, "table": "a"}. Then `--field
table=key` makes this a write of 1 to the key "a". Each `_use_as_` function takes the column of the
field, and returns a changed copy of the history.
"""

from dataclasses import replace

import numpy as np

from splitbrain.checkers.shared.numbering import select_by_json
from splitbrain.core.columns import Booleans, Column, build_coded_column, iterate, mark_present_rows
from splitbrain.core.history import OK_CODE, History
from splitbrain.engine.verdicts.selection import select_named
from splitbrain.formats.checking.column_edits import choose_where, mark_refused
from splitbrain.formats.checking.misfit import with_unknown_outcomes
from splitbrain.formats.operation_names import RESULT_ONLY_OPERATIONS
from splitbrain.formats.pairing import renumber_after_unknown_outcomes

KEY = "key"
VALUE = "value"
OK = "ok"
ACKNOWLEDGED = "acknowledged"
IGNORED = "ignored"

FAILURE_WORDS = ("false", '"fail"', '"failed"', '"failure"', '"error"', '":fail"', '":error"')
"""What a flag of success holds if the operation failed, as canonical texts."""


def _use_as_key(history: History, column: Column) -> History:
    """Make a field the key. If there are keys already, the new key is the pair of both."""
    if not mark_present_rows(history.key).any():
        return replace(history, key=column)
    pairs = zip(iterate(column), iterate(history.key), strict=True)
    return replace(history, key=build_coded_column([[first, second] for first, second in pairs]))


def _use_as_value(history: History, column: Column) -> History:
    """Fill in the missing results of reads, and the missing arguments of changes, from a field."""
    is_returning = select_named(history, *RESULT_ONLY_OPERATIONS)
    lacks_result = is_returning & history.took_effect & ~mark_present_rows(history.result)
    return replace(
        history,
        argument=choose_where(
            ~is_returning & ~mark_present_rows(history.argument), column, history.argument
        ),
        result=choose_where(lacks_result, column, history.result),
    )


def _select_flagged_as_failed(history: History, column: Column) -> Booleans:
    """Return the operations that were read as successes, but whose flag says otherwise."""
    says_failed = select_by_json(column, lambda text: text.lower() in (*FAILURE_WORDS, "0"))
    is_denied: Booleans = says_failed & (history.outcome == OK_CODE)
    return is_denied


def _use_as_success_flag(history: History, column: Column) -> History:
    return mark_refused(history, _select_flagged_as_failed(history, column))


def _use_as_acknowledgement(history: History, column: Column) -> History:
    """Make the outcome unknown where a flag is false. Its client goes on as a new process."""
    changed = with_unknown_outcomes(
        history, np.flatnonzero(_select_flagged_as_failed(history, column))
    )
    return replace(
        changed, process=renumber_after_unknown_outcomes(changed.process, changed.outcome)[0]
    )


FIELD_MEANINGS = {
    KEY: ("the key", _use_as_key),
    VALUE: ("the value", _use_as_value),
    OK: ("success", _use_as_success_flag),
    ACKNOWLEDGED: ("success, or else an unknown outcome", _use_as_acknowledgement),
}
"""The meanings that `--field` can give, besides `IGNORED`."""
