"""Interprets errors and results of writes, which the import of a history ignores by default.

A read that fails with "key does not exist" has seen that the key is missing, and a put may return
the value that it replaced. Neither meaning is certain, so an anomaly that depends on it counts only
with `--errors observed` or `--written swapped`. Without the option, the verdict is unknown.
"""

import re
from collections import Counter
from dataclasses import replace

import numpy as np

from splitbrain.checkers.shared.numbering import select_by_json
from splitbrain.core.columns import Booleans, Column, iterate
from splitbrain.core.history import FAIL_CODE, OK_CODE, OPEN, History
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value, canonical, same
from splitbrain.engine.verdicts.selection import select_named

REGISTER_OPERATIONS = frozenset({"read", "write", "cas", "append", "delete"})
"""The names of the operations that a history of registers may contain."""

# Maelstrom's error code 20 is a missing key, and 22 a failed precondition. A bare "not found" must
# be the whole error, because "leader not found" says nothing about the key.
_NO_SUCH_KEY = re.compile(
    r"^\W*20\W*(?:$|['\",])"  # 20, alone or first in a list
    r"|\bcode\W+20\b"
    r"|no.?such.?key"
    r"|(?:err|\b)no.?key\b"  # ErrNoKey
    r"|key(?: \S+ |.?)(?:not.?found|does.?n.?t.?exist)"  # key 7 does not exist
    r"|^\W*(?:404\W*)?(?:err)?not.?found\W*(?:$|,)",  # 404 Not Found
    re.IGNORECASE,
)
_OTHER_VALUE = re.compile(
    r"^\W*22\W*(?:$|['\",])|\bcode\W+22\b|precondition.?failed", re.IGNORECASE
)


def has_informative_errors(history: History) -> bool:
    """Return whether an error says that a key was missing, or held another value."""
    return bool((_select_missing_key_errors(history) | _select_mismatch_errors(history)).any())


def with_observed_errors(history: History, initial: Value) -> History:
    """Return the history in which errors that show a key's state are observations.

    "Key does not exist" becomes a read of the initial value. "Precondition failed" becomes a
    compare-and-set that was not applied.
    """
    no_key = _select_missing_key_errors(history)
    other_value = _select_mismatch_errors(history)
    operations = list(history)
    for row in np.flatnonzero(no_key | other_value):
        answered = replace(operations[row], outcome=Outcome.OK, error=None)
        if no_key[row]:
            operations[row] = replace(answered, f="read", argument=None, result=initial)
        else:
            operations[row] = replace(answered, applied=False)
    return History.of(operations)


def may_return_previous(history: History, answers: Column) -> bool:
    """Return whether writes seem to return the value that they replaced.

    That is assumed if most answers are values that were written to the same key, rather than "OK"
    or a revision number. Answers that are empty or repeat the argument are not counted.

    answers: for each row of the history, the result that the file gives.
    """
    if not REGISTER_OPERATIONS.issuperset(history.functions):
        return False
    written = count_writes(history)
    is_written = [
        canonical([operation.key, answer]) in written
        for operation, answer in zip(history, iterate(answers), strict=True)
        if operation.f == "write"
        and answer not in (None, "")
        and not same(answer, operation.argument)
    ]
    return 2 * sum(is_written) > len(is_written)


def with_previous_values(history: History, answers: Column, initial: Value) -> History:
    """Return the history with each successful write turned into a compare-and-set.

    For example, a write of 5 that returned 3 becomes a compare-and-set from 3 to 5.
    """
    written = count_writes(history)
    operations = list(history)
    for row in np.flatnonzero(history.is_f("write") & history.took_effect):
        write = operations[row]
        previous = answers.value(int(row))
        if same(previous, write.argument):
            # When a table is imported, an empty result becomes a copy of the argument. So an answer
            # that equals the argument means "no previous value". But if this value was written
            # twice, the write may really have replaced it, and so stays a plain write.
            if written[canonical([write.key, previous])] > 1:
                continue
            previous = None
        if previous is None or (previous == "" and canonical([write.key, ""]) not in written):
            previous = initial
        operations[row] = replace(write, f="cas", argument=[previous, write.argument])
    return History.of(operations)


def count_writes(history: History) -> Counter[str]:
    """Count the operations that may have stored each pair of a key and a value."""
    written = Counter[str]()
    for change in history.take(
        select_named(history, "write", "cas") & (history.outcome != FAIL_CODE)
    ):
        value = change.argument
        if change.f == "cas" and isinstance(value, list) and value:
            value = value[-1]
        written[canonical([change.key, value])] += 1
    return written


def _select_missing_key_errors(history: History) -> Booleans:
    return _select_failures(history, _NO_SUCH_KEY) & select_named(history, "read", "cas", "delete")


def _select_mismatch_errors(history: History) -> Booleans:
    return _select_failures(history, _OTHER_VALUE) & history.is_f("cas")


def _select_failures(history: History, error: re.Pattern[str]) -> Booleans:
    """Return the operations on registers that ended with this error, and surely changed nothing."""
    if not REGISTER_OPERATIONS.issuperset(history.functions):
        return np.zeros(len(history), np.bool_)

    has_error = select_by_json(history.error, error.search)
    # A read never changes anything. Other operations count only if they were refused: with an
    # unknown outcome, a first attempt may have been applied before a retry got the error.
    is_unanswered_read = history.is_f("read") & (history.outcome != OK_CODE)
    had_no_effect = is_unanswered_read | (history.outcome == FAIL_CODE)
    has_completed = history.complete_index != OPEN
    failed: Booleans = has_error & had_no_effect & has_completed
    return failed
