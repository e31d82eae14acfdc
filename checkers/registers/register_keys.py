"""Select the keys of a history that can be checked as registers.

A key is left out, with a reason, if it has an unsupported operation or a malformed compare-and-set,
or if its reads show that it is really a set. The other keys are still checked. Deletes are turned
into writes of null for the check, and turned back in the anomalies.

A column of the history has one of three forms. An `IntegerColumn` holds integers. A `RaggedColumn`
holds lists, whose lengths are the differences of its `offsets`. A `CodedColumn`, which `codes()`
makes of any column, holds indexes into a `dictionary` of JSON texts, with -1 for null.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.shared.numbering import list_distinct_texts, number_column, select_by_json
from splitbrain.checkers.shared.observations import split_cas_argument
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
)
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.core.verdict import Anomaly
from splitbrain.util.plurals import first_few

DELETE = "delete"

_KEYS_NAMED = 5
"""How many keys a reason lists by name. Further keys are only counted."""
_MAX_READS_EXAMINED = 20
"""How many reads of a key are examined to decide whether it is a set."""


def get_required_successes(evidence: Evidence) -> int:
    """Return how many operations must have succeeded for a verdict."""
    return Facts(evidence.facts).minimum_ok


def check_enough_successes(history: History, required: int) -> str | None:
    """Return the reason if fewer operations succeeded than required."""
    succeeded = int((history.outcome == OK_CODE).sum())
    if succeeded >= required:
        return None
    noun = "operation" if succeeded == 1 else "operations"
    return f"{succeeded or 'no'} {noun} succeeded, {required} or more must have"


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisterKeys:
    """The operations on keys that can be checked."""

    history: History
    original: History
    """The whole history, as it was recorded."""
    reasons: tuple[str, ...] = ()
    """Why the other keys cannot be checked, one line for each reason."""

    def restore_deletes(
        self, anomalies: Iterable[Anomaly], phrases: Phrases
    ) -> tuple[Anomaly, ...]:
        """Return anomalies with their original deletes, which were checked as writes of null."""
        if DELETE not in self.original.functions:
            return tuple(anomalies)
        return tuple(self._restore_in_anomaly(checked, phrases) for checked in anomalies)

    def _restore_in_anomaly(self, anomaly: Anomaly, phrases: Phrases) -> Anomaly:
        explanation = anomaly.explanation
        operations = []
        for checked in anomaly.operations:
            recorded = self._get_original(checked)
            if recorded.f == DELETE:
                explanation = explanation.replace(phrases.name(checked), phrases.name(recorded))
            operations.append(recorded)
        order = anomaly.order and anomaly.order.with_operations(self._get_original)
        return replace(anomaly, explanation=explanation, operations=tuple(operations), order=order)

    def _get_original(self, checked: Operation) -> Operation:
        return self.original[int(np.searchsorted(self.original.invoke_index, checked.invoke_index))]


def select_registers(
    history: History,
    supported: Collection[str],
    initial: Value,
    *,
    needs_pairs: bool = False,
    why: str = "",
) -> RegisterKeys:
    """Remove the keys that are not registers.

    supported: the operations of registers, including `delete`.
    needs_pairs: whether a compare-and-set must have [old, new] as its argument.
    why: the words that precede the names of unsupported operations in a reason.
    """
    unsupported = sorted({*history.functions} - {*supported})
    malformed = _find_malformed_cas(history) if needs_pairs else np.zeros(0, np.int64)
    list_reads = _find_list_reads(history)
    if not (unsupported or len(malformed) or len(list_reads)):
        return RegisterKeys(history=_replace_deletes(history), original=history)

    keys, key_count = number_column(history.key)
    unsupported_rows = np.flatnonzero(np.any([history.is_f(f) for f in unsupported], axis=0))
    set_reads = _find_set_reads(history, keys, key_count, list_reads, canonical(initial))

    reasons = []
    if len(unsupported_rows):
        prefix = _format_key_prefix(history, unsupported_rows)
        reasons.append(f"{prefix}{why} {', '.join(unsupported)}")
    if len(malformed):
        reasons += _describe_malformed_cas(history, int(malformed[0]))
    if len(set_reads):
        reasons.append(_describe_set_reads(history, set_reads))

    is_left_out = np.zeros(key_count, np.bool_)
    is_left_out[keys[np.concatenate([unsupported_rows, malformed, set_reads])]] = True
    kept = history.take(~is_left_out[keys]) if is_left_out.any() else history
    return RegisterKeys(history=_replace_deletes(kept), original=history, reasons=tuple(reasons))


def _describe_malformed_cas(history: History, row: int) -> list[str]:
    """Return a reason if the argument of a compare-and-set cannot be read as a pair."""
    try:
        split_cas_argument(history.argument.value(row))
    except ValueError as error:
        return [f"operation {history.invoke_index[row]}: {error}"]
    return []


def _describe_set_reads(history: History, rows: Integers) -> str:
    example = shown(history.result.value(int(rows[0])))
    return (
        f"{_format_key_prefix(history, rows)}reads return lists of what was written, "
        f"such as {example}: this is not a register; record the writes as `add` and "
        "check them with `set`"
    )


def _format_key_prefix(history: History, rows: Integers) -> str:
    """Return the beginning of a line about the keys of some rows."""
    names = dict.fromkeys(shown(history.key.value(row)) for row in rows[:1000].tolist())

    # A history without keys has only the key null, which is not worth naming.
    if [*names] == ["null"]:
        return ""
    noun = "keys" if len(names) > 1 else "key"
    return f"{noun} {first_few([*names], _KEYS_NAMED)}: "


def _find_malformed_cas(history: History) -> Integers:
    """Return the rows of compare-and-sets whose argument is not [old, new].

    Those that certainly had no effect are ignored.
    """
    rows = np.flatnonzero(history.is_f("cas") & history.may_take_effect)
    column = history.argument.take(rows)
    if isinstance(column, RaggedColumn) and column.present.all():
        malformed: Integers = rows[np.diff(column.offsets) != 2]
        return malformed
    return rows[~select_by_json(column, _is_pair)]


def _is_pair(text: str) -> bool:
    value = from_canonical(text) if text.startswith("[") else None
    return isinstance(value, list) and len(value) == 2


def _find_list_reads(history: History) -> Integers:
    """Return the rows of reads that returned a list, unless the history has appends."""
    if isinstance(history.result, IntegerColumn) or "append" in history.functions:
        return np.zeros(0, np.int64)
    rows = np.flatnonzero(history.is_f("read") & history.took_effect)
    return rows[_holds_list(history.result.take(rows))]


def _holds_list(column: Column) -> Booleans:
    """Return where a column holds a list that is not empty."""
    if isinstance(column, IntegerColumn):
        return np.zeros(len(column), np.bool_)
    if isinstance(column, RaggedColumn):
        is_filled: Booleans = column.present & (np.diff(column.offsets) > 0)
        return is_filled
    return select_by_json(column, lambda text: text.startswith("[") and text != "[]")


def _find_set_reads(
    history: History, keys: Integers, key_count: int, list_reads: Integers, initial: str
) -> Integers:
    """Return one read for each key that is really a set.

    For example, a read of [1, 2] after write(1) and write(2) shows that writes add to the key. Keys
    with compare-and-sets, or to which lists were written, always count as registers.

    keys, key_count: the key number of each row, and an upper bound on these numbers.
    list_reads: the rows of the reads that returned a list.
    initial: the initial value, as canonical JSON.
    """
    writes = np.flatnonzero(history.is_f("write"))
    is_register = np.zeros(key_count, np.bool_)
    is_register[keys[history.is_f("cas")]] = True
    list_writes = writes[_holds_list(history.argument.take(writes))]
    is_register[keys[list_writes]] = True
    suspect_reads = list_reads[~is_register[keys[list_reads]]]

    writes_by_key = group_rows_by_key(writes, keys)
    set_reads: list[int] = []
    for key, reads in group_rows_by_key(suspect_reads, keys).items():
        if key not in writes_by_key:
            continue
        written = {*list_distinct_texts(history.argument.take(writes_by_key[key]))}
        for row in reads[:_MAX_READS_EXAMINED].tolist():
            elements = history.result.value(row)
            if not isinstance(elements, list) or len(elements) < 2:
                continue
            if canonical(elements) != initial and {*map(canonical, elements)} <= written:
                set_reads.append(row)
                break
    return np.array(set_reads, np.int64)


def group_rows_by_key(rows: Integers, keys: Integers) -> dict[int, Integers]:
    """Return the given rows by their key, in the order of keys. `keys` has the key of every row."""
    rows = rows[np.argsort(keys[rows], kind="stable")]
    numbers, starts = np.unique(keys[rows], return_index=True)
    return dict(zip(numbers.tolist(), np.split(rows, starts[1:]), strict=False))


def _replace_deletes(history: History) -> History:
    """Return the history with each delete as a write of null."""
    if DELETE not in history.functions:
        return history
    # The names of the functions are stored as JSON texts, so they include their quotes.
    function_texts = tuple(
        '"write"' if text == f'"{DELETE}"' else text for text in history.f.dictionary
    )
    is_delete = history.is_f(DELETE)
    argument = history.argument
    if isinstance(argument, IntegerColumn):
        argument = IntegerColumn(
            np.where(is_delete, 0, argument.items), argument.present & ~is_delete
        )
    else:
        coded = argument.codes()
        codes = np.where(is_delete, -1, coded.items).astype(coded.items.dtype)
        argument = CodedColumn(codes, coded.dictionary)
    return replace(history, f=CodedColumn(history.f.items, function_texts), argument=argument)
