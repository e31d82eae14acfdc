"""Reads what the deletes of a history file answered.

By default a delete is checked as a write of null, and its answer is ignored. Such a write is legal
whatever the key held before.

But many interfaces return the value that they removed, or whether there was one, and then two
deletes cannot both have removed a value that was written once. A file does not say which meaning
its answers have, so an anomaly under one of them counts only if `--deleted` names that meaning.
Otherwise it can make the verdict unknown.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import cast

import numpy as np

from splitbrain.core.columns import Column, iterate
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, same
from splitbrain.formats.checking.dropped_answers import REGISTER_OPERATIONS, count_writes
from splitbrain.formats.checking.initial_value import NOT_FOUND_MARKER, collect_written_values

PREVIOUS = "previous"
FOUND = "found"
DELETE_ANSWER_MEANINGS: Mapping[str, str] = {
    PREVIOUS: "deletes return the value that they removed",
    FOUND: "deletes return whether the key existed",
}
"""The values of `--deleted` that use the answers."""

_YES = frozenset({"true", "1", '"true"', '"1"', '"deleted"', '"removed"', '"found"'})
_NO = frozenset({"false", "0", '"false"', '"0"'})
_AMBIGUOUS_YES = frozenset({'"ok"'})
"""An answer that means yes only if other deletes say no."""


def list_plausible_meanings(history: History, write_answers: Column | None) -> Sequence[str]:
    """Return the meanings that the answers of deletes may have.

    write_answers: by row, the answers in the file that the import ignored, such as the "OK" of a
    write; None if they are not available.
    """
    if "delete" not in history.functions or not REGISTER_OPERATIONS.issuperset(history.functions):
        return ()
    deletes = [delete for _, delete in _list_answered_deletes(history)]
    fits = {
        PREVIOUS: _may_be_values(history, deletes),
        FOUND: _may_be_flags(deletes, _find_acknowledgements(history, write_answers)),
    }
    return [meaning for meaning, is_plausible in fits.items() if is_plausible]


def with_delete_answers(history: History, meaning: str) -> History:
    """Return the history in which each delete has observed what it answered.

    A delete that found nothing becomes a read of null, and one that returned a value becomes a
    compare-and-set from it to null. One that only says that there was a value has the result true.
    """
    written = count_writes(history)
    operations = list(history)
    for row, delete in _list_answered_deletes(history):
        if meaning == FOUND:
            operations[row] = _interpret_as_flag(delete)
        else:
            operations[row] = _interpret_as_removed_value(delete, written)
    return History.of(operations)


def _interpret_as_flag(delete: Operation) -> Operation:
    existed = _parse_flag(delete)
    if existed is False:
        return _convert_to_null_read(delete)
    return replace(delete, argument=None, result=existed)


def _interpret_as_removed_value(delete: Operation, written: Container[str]) -> Operation:
    """Convert a delete. written: the JSON of each [key, value] that may have been stored."""
    answer = _unwrap_answer(delete)
    if not delete.applied or answer is None:
        return _convert_to_null_read(delete)
    # An answer such as "not found" is a value after all, if somebody wrote it to this key.
    if canonical([delete.key, answer]) not in written and _means_no_value(answer):
        return _convert_to_null_read(delete)
    return replace(delete, f="cas", argument=[answer, None], result=None)


def _convert_to_null_read(delete: Operation) -> Operation:
    return replace(delete, f="read", argument=None, result=None, applied=True)


def _list_answered_deletes(history: History) -> Iterator[tuple[int, Operation]]:
    for row in np.flatnonzero(history.is_f("delete") & (history.outcome == OK_CODE)).tolist():
        yield row, history[row]


def _unwrap_answer(delete: Operation) -> Value:
    """Return a delete's answer: 5 for each of the results 5, [key, 5] and {"value": 5}."""
    match delete.result:
        case [key, answer] if same(key, delete.key):
            return cast("Value", answer)
        case dict(fields) if len(fields) == 1:
            return cast("Value", next(iter(fields.values())))
    return cast("Value", delete.result)


def _means_no_value(answer: Value) -> bool:
    """Return whether an answer is false, empty, or a word such as "not found"."""
    text = canonical(answer)
    return text in ("false", '""') or bool(NOT_FOUND_MARKER.fullmatch(text))


def _parse_flag(delete: Operation) -> bool | None:
    """Return whether a delete says that its key existed; None if it says neither."""
    answer = _unwrap_answer(delete)
    text = _normalise(answer)
    if not delete.applied or text in _NO or (answer != "" and _means_no_value(answer)):
        return False
    return True if text in _YES | _AMBIGUOUS_YES else None


def _normalise(answer: Value) -> str:
    """Return the canonical text of an answer, in lower case and without the colon of a keyword."""
    return canonical(answer.removeprefix(":") if isinstance(answer, str) else answer).lower()


def _may_be_values(history: History, deletes: Sequence[Operation]) -> bool:
    """Return whether the answers of deletes may be the values that they removed.

    At least half of the answers must be values that some operation wrote. This rules out answers
    such as "OK" or revision numbers.
    """
    values = {*collect_written_values(history).codes().dictionary}
    informative = [
        delete
        for delete in deletes
        if _unwrap_answer(delete) is not None and not _means_no_value(_unwrap_answer(delete))
    ]
    is_written = [canonical(_unwrap_answer(delete)) in values for delete in informative]

    # A client may just echo the key of each delete, and keys may happen to equal written values.
    keys = {canonical(delete.key) for delete in informative}
    if len(keys) > 1 and all(same(_unwrap_answer(delete), delete.key) for delete in informative):
        return False
    # A client may also echo a meaningless argument. So if every answer equals its delete's
    # argument, all answers must be written values, and not just half of them.
    if all(same(delete.result, delete.argument) for delete in informative):
        return bool(informative) and all(is_written)
    return 2 * sum(is_written) >= len(informative)


def _may_be_flags(deletes: Sequence[Operation], acknowledgements: frozenset[str]) -> bool:
    """Return whether the answers of deletes may say if the key existed.

    acknowledgements: the word with which all writes were answered, if there is one.
    """
    informative = [
        delete
        for delete in deletes
        if _unwrap_answer(delete) not in (None, "") or not delete.applied
    ]
    flags = [_parse_flag(delete) for delete in informative]
    if not informative or None in flags:
        return False
    if False in flags:
        return True

    # All answers are yes. That says nothing if they are only "ok", or what writes answer too.
    words = {_normalise(_unwrap_answer(delete)) for delete in informative}
    return not words.issubset(acknowledgements | _AMBIGUOUS_YES)


def _find_acknowledgements(history: History, write_answers: Column | None) -> frozenset[str]:
    """Return what all writes answered, if that is one and the same word."""
    if write_answers is None:
        return frozenset()
    answers = write_answers.take(np.flatnonzero(history.is_f("write") & history.took_effect))
    words = frozenset(map(_normalise, iterate(answers)))
    return words if len(words) == 1 else frozenset()
