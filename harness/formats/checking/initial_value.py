"""Finds out what the keys of a history held at first, if its file does not say.

A read that completes before any write to its key begins has returned the initial value. To treat
plain operations and transactions alike, both are flattened into `Accesses`: arrays with one element
for each read or change of a key. Times are indexes of events, and `OPEN` means never.

For example, the transaction [["r", "x", 0], ["w", "y", 1]] in row 3 of a history has two *steps*.
It gives two accesses whose `row` is 3: a read of 0 from x, and a change of y to 1.

`infer_initial_value` adopts a usual value, such as 0, before the history is checked. The other
public functions weigh less likely explanations of its reads: all keys began with an unusual value
(`may_be_initial`), or each was *preloaded* with its own, as when a benchmark fills the store before
it begins to record (`find_preloaded_values`).
"""

import re
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.shared.numbering import list_distinct_texts, mask_equal, number_column
from splitbrain.core.columns import (
    Booleans,
    Column,
    Integers,
    TransactionColumn,
    build_column,
    concatenate_columns,
    concatenate_tables,
    iterate,
    mark_present_rows,
)
from splitbrain.core.facts import Facts
from splitbrain.core.history import OPEN, History
from splitbrain.core.value import Value, from_canonical
from splitbrain.engine.verdicts.selection import READ_STEP_NAMES
from splitbrain.formats.header import build_sequential_history
from splitbrain.formats.imported import Imported

NOT_FOUND_MARKER = re.compile(
    r'-1|"\W*(?:key.?)?(?:not.?found|does.?not.?exist|no.?key|missing|absent|empty|none|nil|null|'
    r'undefined|unset|n/a|-)\W*"',
    re.IGNORECASE,
)
"""Matches the results that clients record for a missing key, such as -1 or "not found"."""

REGISTER_FUNCTIONS = frozenset({"read", "write", "cas", "append", "delete"})

ZERO_VALUES = frozenset({"0", "0.0", '""', "false", "[]", "{}"})
"""The usual initial values of registers, apart from null, as JSON texts."""

_WRITES = ("w", "write")


@dataclass(frozen=True, slots=True, kw_only=True)
class Accesses:
    """The operations of a history, or the steps of its transactions, as parallel arrays."""

    row: Integers
    """The row in the history of the operation that made the access."""
    key: Column
    key_number: Integers
    """A number for the key, below `key_limit`."""
    key_limit: int
    value: Column
    """What a read returned, or a step wrote. Lists in transactions are left out."""
    is_read: Booleans
    """Whether it is a read that succeeded."""
    is_change: Booleans

    @classmethod
    def of(cls, history: History) -> Accesses:
        arguments = history.argument
        results = history.result
        if isinstance(arguments, TransactionColumn) and isinstance(results, TransactionColumn):
            return cls._from_transactions(arguments, results)
        return cls._from_plain_operations(history)

    @classmethod
    def _from_plain_operations(cls, history: History) -> Accesses:
        key_number, key_limit = number_column(history.key)
        is_read = history.is_f("read")
        return cls(
            row=np.arange(len(history)),
            key=history.key,
            key_number=key_number,
            key_limit=key_limit,
            value=history.result,
            is_read=is_read & history.took_effect,
            is_change=~is_read,
        )

    @classmethod
    def _from_transactions(
        cls, arguments: TransactionColumn, results: TransactionColumn
    ) -> Accesses:
        """Return all reading steps, followed by all writing steps."""
        read_rows, read_steps = _find_steps(results, reads=True)
        write_rows, write_steps = _find_steps(arguments, reads=False)
        key = concatenate_columns([results.key.take(read_steps), arguments.key.take(write_steps)])
        key_number, key_limit = number_column(key)
        # The value of a step is in `listed` if it `is_list`, and otherwise in `scalar`.
        reads_single_value = ~results.is_list[read_steps]
        return cls(
            row=np.concatenate([read_rows, write_rows]),
            key=key,
            key_number=key_number,
            key_limit=key_limit,
            value=concatenate_columns(
                [results.scalar.take(read_steps), arguments.scalar.take(write_steps)]
            ),
            is_read=np.concatenate([reads_single_value, np.zeros(len(write_steps), np.bool_)]),
            is_change=np.arange(len(key_number)) >= len(read_steps),
        )


def infer_initial_value(imported: Imported, stated: str | None = None) -> Imported:
    """Return a history with the initial value that its test states, or that its reads show.

    Reads that completed before anything was written to their key returned its initial value. If all
    of them agree on one of the values in `ZERO_VALUES`, such as 0, that is the initial value. A
    value such as 42 is not adopted, because the reads that returned it may be anomalies.

    stated: the initial value in the Jepsen test's model, as JSON; None if that is not known.
    """
    history = imported.history
    if imported.states_initial_value or not Facts(imported.facts).has_real_time:
        return imported
    if (
        stated not in (None, "null")
        and _has_registers(history)
        and not has_read_of_unwritten_null(history)
    ):
        return imported.with_initial_value(
            from_canonical(str(stated)), ", as the test's model says"
        )

    first_texts = find_first_values(history) if _has_registers(history) else set()
    if len(first_texts) != 1 or not first_texts <= ZERO_VALUES:
        return imported
    why = ", as the first reads show (else: --initial null)"
    return imported.with_initial_value(from_canonical(first_texts.pop()), why)


def find_first_values(history: History) -> set[str]:
    """Return the results of reads before the first change of their key, as JSON texts."""
    accesses = Accesses.of(history)
    changes = accesses.is_change & history.may_take_effect[accesses.row]
    is_first = _select_before_changes(history, accesses, changes)
    # `codes()` gives the distinct values as JSON in `dictionary`, and in `items` an index into it
    # for each row, or -1 for null.
    seen = accesses.value.take(np.flatnonzero(accesses.is_read & is_first)).codes()
    return {seen.dictionary[code] if code >= 0 else "null" for code in set(seen.items.tolist())}


def has_read_of_unwritten_null(history: History) -> bool:
    """Return whether a read returned null though nobody wrote it, so that keys began as null."""
    accesses = Accesses.of(history)
    has_null_read = (accesses.is_read & ~mark_present_rows(accesses.value)).any()
    if not has_null_read:
        return False
    writes_non_null = mark_present_rows(collect_written_values(history))
    return bool(writes_non_null.all())


def _has_registers(history: History) -> bool:
    """Return whether all operations, or all steps of transactions, are those of registers."""
    if not isinstance(history.argument, TransactionColumn):
        return {*history.functions} <= REGISTER_FUNCTIONS
    step_names = history.argument.f
    non_register_codes = [
        code
        for code, text in enumerate(step_names.dictionary)
        if _parse_step_name(text) not in READ_STEP_NAMES + _WRITES
    ]
    return not any((step_names.items == code).any() for code in non_register_codes)


def _find_minimum_by_group(times: Integers, groups: Integers, group_count: int) -> Integers:
    """Return the earliest time of each group; `OPEN` for a group that has none."""
    earliest = np.full(group_count, OPEN)
    np.minimum.at(earliest, groups, times)
    return earliest


def _select_before_changes(history: History, accesses: Accesses, changes: Booleans) -> Booleans:
    """Return the accesses that ended before any of these changes began on their key."""
    starts = history.invoke_index[accesses.row[changes]]
    first_start_by_key = _find_minimum_by_group(
        starts, accesses.key_number[changes], accesses.key_limit
    )
    ends = history.complete_index[accesses.row]
    is_before: Booleans = ends < first_start_by_key[accesses.key_number]
    return is_before


def _parse_step_name(text: str) -> str:
    """Return the name in a JSON text, without its quotes and the colon of an EDN keyword."""
    return text[1:-1].removeprefix(":")


def _find_steps(column: TransactionColumn, *, reads: bool) -> tuple[Integers, Integers]:
    """Find the reading steps of transactions, or else all other steps.

    Return the row of each one's transaction, and its index in the column's flat arrays of steps.
    """
    is_read_by_name = np.array(
        [_parse_step_name(text) in READ_STEP_NAMES for text in column.f.dictionary], np.bool_
    )
    steps = column.indexes()
    row = np.repeat(np.arange(len(column)), column.count)
    is_wanted = is_read_by_name[column.f.items[steps]] == reads
    return row[is_wanted], steps[is_wanted]


def collect_written_values(history: History) -> Column:
    """Return the values that operations tried to write, whatever came of it."""
    arguments = history.argument
    if isinstance(arguments, TransactionColumn):
        _, steps = _find_steps(arguments, reads=False)
        return concatenate_columns(
            [arguments.scalar.take(steps), arguments.listed.take(steps[arguments.is_list[steps]])]
        )

    # A compare-and-set has the argument [old, new]. Decode each distinct argument only once.
    is_cas = history.is_f("cas")
    pairs = map(from_canonical, list_distinct_texts(arguments.take(np.flatnonzero(is_cas))))
    new_values = build_column([pair[-1] for pair in pairs if isinstance(pair, list) and pair])
    return concatenate_columns(
        [arguments.take(np.flatnonzero(~is_cas & ~history.is_f("read"))), new_values]
    )


def may_be_initial(history: History, value: Value) -> bool:
    """Return whether keys may have begun with a value, such as 42, that is not in `ZERO_VALUES`.

    Any of these signs is enough:

    - The history has compare-and-sets, and nobody tried to write the value anywhere.
    - Several reads returned it before anybody tried to write it to their key.
    - A read returned it from a key to which it was never written, and it is not the only read.

    The last sign needs other reads because a history with a single read could always be explained
    by calling that read's result the initial value.
    """
    accesses = Accesses.of(history)
    reads = accesses.is_read & mask_equal(accesses.value, value)
    if "cas" in history.functions and not mask_equal(collect_written_values(history), value).any():
        return True

    pair_numbers = _number_key_value_pairs(history, accesses)
    first_write = _find_first_writes(history, accesses, pair_numbers)[reads]
    early_read_count = (history.complete_index[accesses.row[reads]] < first_write).sum()
    has_unwritten_read = (first_write == OPEN).any()
    has_other_reads = accesses.is_read.sum() > 1
    return bool(early_read_count > 1 or (has_unwritten_read and has_other_reads))


def _number_key_value_pairs(history: History, accesses: Accesses) -> Integers:
    """Return a number for each access, which is shared by those with the same key and value."""
    values = accesses.value
    if not isinstance(history.argument, TransactionColumn):
        values = _collect_plain_values(history)
    value_numbers, _ = number_column(values)
    combined = value_numbers * accesses.key_limit + accesses.key_number
    pair_numbers: Integers = np.unique(combined, return_inverse=True)[1]
    return pair_numbers


def _collect_plain_values(history: History) -> Column:
    """Return for each row a read's result, a write's argument, or the new value of a `cas`."""
    cas_rows = np.flatnonzero(history.is_f("cas"))
    pairs = iterate(history.argument.take(cas_rows))
    new_values = build_column(
        [pair[-1] if isinstance(pair, list) and pair else None for pair in pairs]
    )

    # Put the three columns end to end, and pick each row's value from the part that has it.
    all_values = concatenate_columns([history.result, history.argument, new_values])
    arguments_offset = len(history)
    new_values_offset = 2 * len(history)
    positions = np.arange(len(history))
    positions[~history.is_f("read")] += arguments_offset
    positions[cas_rows] = new_values_offset + np.arange(len(cas_rows))
    return all_values.take(positions)


def _find_first_writes(history: History, accesses: Accesses, pair_numbers: Integers) -> Integers:
    """Return for each access when somebody first tried to write its value to its key."""
    starts = history.invoke_index[accesses.row[accesses.is_change]]
    first_start_by_pair = _find_minimum_by_group(
        starts, pair_numbers[accesses.is_change], len(pair_numbers)
    )
    return first_start_by_pair[pair_numbers]


def count_reads_before_writes(history: History, value: Value) -> int:
    """Return how many reads returned a value before anybody tried to write it to their key."""
    accesses = Accesses.of(history)
    is_value = mask_equal(accesses.value, value)
    may_write = accesses.is_change & is_value
    if not isinstance(history.argument, TransactionColumn):
        # Any change but a plain write, such as a compare-and-set, may have stored the value.
        may_write = accesses.is_change & (
            mask_equal(history.argument, value) | ~history.is_f("write")
        )
    is_before = _select_before_changes(history, accesses, may_write)
    return int((accesses.is_read & is_value & is_before).sum())


def find_preloaded_values(history: History) -> list[tuple[Value, Value]]:
    """Return the pairs of a key and the value that it seems to have been preloaded with.

    Candidates are the values that were read from a key and never written to it, or failing that,
    read before they were written. A key counts only if it has exactly one candidate.
    """
    accesses = Accesses.of(history)
    pair_numbers = _number_key_value_pairs(history, accesses)
    first_write = _find_first_writes(history, accesses, pair_numbers)
    is_read = accesses.is_read & mark_present_rows(accesses.value)
    is_unwritten = is_read & (first_write == OPEN)
    is_early = is_read & (history.complete_index[accesses.row] < first_write)
    key_has_unwritten_value = np.isin(accesses.key_number, accesses.key_number[is_unwritten])
    candidate_reads = np.flatnonzero(is_unwritten | (is_early & ~key_has_unwritten_value))

    # Keep one read of each candidate, and then the keys that have only one.
    _, first_of_each_pair = np.unique(pair_numbers[candidate_reads], return_index=True)
    candidate_reads = candidate_reads[first_of_each_pair]
    candidate_keys = accesses.key_number[candidate_reads]
    candidate_count_by_key = np.bincount(candidate_keys)
    sole_reads = candidate_reads[candidate_count_by_key[candidate_keys] == 1]

    keys = iterate(accesses.key.take(sole_reads))
    values = iterate(accesses.value.take(sole_reads))
    return list(zip(keys, values, strict=True))


def prepend_initial_writes(history: History) -> History:
    """Return the history preceded by a new process that writes the preloaded values."""
    process = int(history.process.max()) + 1
    start_ns = int(history.start_ns.min())
    values = find_preloaded_values(history)
    # Each operation is given as its name, key, argument and result.
    operations: list[tuple[str, Value, Value, Value]] = [("write", *pair, None) for pair in values]
    if isinstance(history.argument, TransactionColumn):
        steps: Value = [["w", key, value] for key, value in values]
        operations = [("txn", None, steps, steps)] if values else []

    initial_writes = build_sequential_history(operations, process, start_ns)
    # Each new operation needs two event indexes, for its start and its end, so all existing indexes
    # grow by `shift`. Capping them at `OPEN - shift` first keeps `OPEN` unchanged.
    shift = 2 * len(operations)
    ends = np.minimum(history.complete_index, OPEN - shift) + shift
    shifted_history = replace(
        history, invoke_index=history.invoke_index + shift, complete_index=ends
    )
    return concatenate_tables([initial_writes, shifted_history])
