"""Counts how many written keys were read again, since only then can a read reveal a lost write.

A key is read back if a read of it began after all of its acknowledged writes had ended. A read
could have been stale if it began after any of them had ended. Whether these reads returned the
right values is for the workload's checkers to say.

Nothing is counted if the meaning of an operation is not declared, or if one takes out what was
written, as a dequeue does.

The module also reports a load that never reads the keys that it writes. It does so only if no read
returned data, because a read such as a scan may cover more keys than the one that it names.
"""

from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.shared.numbering import number_column
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.columns import Booleans, Column, Integers, TransactionColumn, build_column
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE, OPEN, History
from splitbrain.core.meanings import (
    READING_STEPS,
    Meanings,
    is_declared_by_workload,
    mark_writing_steps,
)
from splitbrain.core.operation import IDS, MEMBERSHIP, PUBSUB, QUEUE, Function
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Verdict

_BEFORE_ALL = -1
"""An index before the whole journal. Its counterpart `OPEN` comes after the whole journal."""
_NOT_READ_BACK = (IDS, MEMBERSHIP, PUBSUB, QUEUE)
"""The operations whose data does not stay under its key for a read to find."""
_KNOWN_STEPS = (*READING_STEPS, "w", "write", "append")
_CHECKERS_OF_READS = frozenset(
    {
        *("linearizable", "sequential", "causal", "regular", "staleness", "deletions"),
        *("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"),
        *("list-append", "rw-register", "long-fork", "set", "counter", "eventual"),
    }
)
"""The checkers that learn of a write only from reads. Others may use dumps, traces or logs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Accesses:
    """The uses of keys: one for each key of an operation, or for each step of a transaction.

    Each field has one element for each access. So has `array[accesses.row]`, for any array that has
    one element for each operation.
    """

    row: Integers | slice
    """The row in the history of each access; a full slice if each row is exactly one access."""
    key: Column
    is_read: Booleans
    """Whether the access succeeded and observed its key, as a compare-and-set does too."""
    is_write: Booleans
    """Whether the access was acknowledged and changed its key."""


def add_read_back(
    verdict: Verdict, history: History, evidence: Evidence, *, load: Booleans, during: Booleans
) -> Verdict:
    """Add the figures to a verdict, and say so if the load does not read what it writes.

    load: the operations of the main phase. during: those that ran while a fault was active.
    """
    accesses = _list_accesses(history, Meanings.of(evidence.facts))
    if accesses is None or not accesses.is_write.any():
        return verdict

    key_by_access, key_count = number_column(accesses.key)
    written_keys = key_by_access[accesses.is_write]
    write_ends = history.complete_index[accesses.row][accesses.is_write]
    read_keys = key_by_access[accesses.is_read]
    read_starts = history.invoke_index[accesses.row][accesses.is_read]

    last_write_end = _find_by_key(np.maximum, written_keys, write_ends, key_count)
    last_read_start = _find_by_key(np.maximum, read_keys, read_starts, key_count)
    is_key_written = last_write_end > _BEFORE_ALL
    is_key_read_back = is_key_written & (last_read_start > last_write_end)
    figures: dict[str, Value] = {
        "keys_written": int(is_key_written.sum()),
        "keys_read_back": int(is_key_read_back.sum()),
    }
    if during.any():
        first_write_end = _find_by_key(np.minimum, written_keys, write_ends, key_count)
        could_be_stale = read_starts > first_write_end[read_keys]
        is_during_fault = during[accesses.row][accesses.is_read]
        figures["reads_of_writes_during_faults"] = int((could_be_stale & is_during_fault).sum())
    verdict = replace(verdict, stats={**verdict.stats, **figures})

    why = _explain_unread_writes(history, accesses, is_key_written[key_by_access], load, evidence)
    if why is None:
        return verdict
    # `UNREAD_WRITES` casts doubt on the verdict. `UNCONFIRMED_WRITES` only warns, since the
    # checkers of such a run may have seen the writes elsewhere, for example in dumps.
    checkers = evidence.expected.checkers if evidence.expected else ()
    needs_reads = not _CHECKERS_OF_READS.isdisjoint(checkers)
    return (Rule.UNREAD_WRITES if needs_reads else Rule.UNCONFIRMED_WRITES).apply(verdict, why)


def _find_by_key(reduce: np.ufunc, keys: Integers, indexes: Integers, key_count: int) -> Integers:
    """Return for each key number the first (`np.minimum`) or last of its indexes in the journal."""
    by_key = np.full(key_count, OPEN if reduce is np.minimum else _BEFORE_ALL)
    reduce.at(by_key, keys, indexes)
    return by_key


def _list_accesses(history: History, meanings: Meanings) -> _Accesses | None:
    """Return the reads and writes of a history; None if it has other operations."""
    functions = [meanings[f] for f in history.functions]
    if not all(map(_is_countable, functions)):
        return None
    if any(function.is_transaction for function in functions):
        has_only_transactions = all(function.is_transaction for function in functions)
        return _list_transaction_accesses(history) if has_only_transactions else None

    is_read = meanings.rows(history, lambda function: function.reads) & (history.outcome == OK_CODE)
    is_write = meanings.rows(history, lambda function: function.writes) & history.took_effect
    has_one_key_each = all(function.keys == "key" for function in functions)
    if has_one_key_each:
        return _Accesses(row=slice(None), key=history.key, is_read=is_read, is_write=is_write)

    keys = [
        meanings.keys(operation.f, operation.key, operation.argument) or (None,)
        for operation in history
    ]
    rows = np.repeat(np.arange(len(history)), [len(row_keys) for row_keys in keys])
    column = build_column([key for row_keys in keys for key in row_keys])
    return _Accesses(row=rows, key=column, is_read=is_read[rows], is_write=is_write[rows])


def _is_countable(function: Function) -> bool:
    """Return whether an operation has a declared meaning, and leaves data for reads to find.

    An operation that `takes` something, such as a job or a lock, does not qualify. The names in
    `_NOT_READ_BACK` are excluded too, unless the workload gives them its own meaning.
    """
    if not function.is_declared or function.takes:
        return False
    return is_declared_by_workload(function) or not any(
        function.name in names for names in _NOT_READ_BACK
    )


def _list_transaction_accesses(history: History) -> _Accesses | None:
    transactions = history.argument
    if not isinstance(transactions, TransactionColumn):
        return None
    if any(from_canonical(name) not in _KNOWN_STEPS for name in transactions.f.dictionary):
        return None
    rows = np.repeat(np.arange(len(history)), transactions.count)
    writes = mark_writing_steps(transactions)
    took_effect = history.took_effect[rows]
    key = transactions.key.take(transactions.indexes())
    return _Accesses(
        row=rows, key=key, is_read=~writes & took_effect, is_write=writes & took_effect
    )


def _explain_unread_writes(
    history: History,
    accesses: _Accesses,
    is_on_written_key: Booleans,
    load: Booleans,
    evidence: Evidence,
) -> str | None:
    """Return a message for the user if no read can have seen any write.

    Return None if some read may have seen a write, or if there are too few writes to judge.
    """
    min_count = Rule.UNREAD_WRITES["operations"]
    # If the main phase has enough reads, only those are examined: final reads of written keys do
    # not make up for a load that reads the wrong keys. Otherwise the final reads count too.
    is_load_read = accesses.is_read & load[accesses.row]
    is_counted_read = is_load_read if is_load_read.sum() >= min_count else accesses.is_read
    if accesses.is_write.sum() < min_count or (is_counted_read & is_on_written_key).any():
        return None

    row_by_access = np.arange(len(history))[accesses.row]
    meanings = Meanings.of(evidence.facts)
    initial = Facts(evidence.facts).initial
    if any(
        _has_data(history, int(row), meanings, initial) for row in row_by_access[is_counted_read]
    ):
        return None

    written = _show_first_key(accesses, accesses.is_write)
    if is_counted_read.any():
        read = _show_first_key(accesses, is_counted_read)
        return (
            f"the load never reads what it writes, so its reads cannot be stale: it writes keys "
            f"such as {written}, and reads only others, such as {read}"
        )

    # If the answers to writes vary, they may show the state, as those to increments do. Then the
    # writes are reads as well.
    answers = history.result.take(row_by_access[accesses.is_write])
    if not isinstance(answers, TransactionColumn) and len(np.unique(answers.codes().items)) > 1:
        return None
    return f"no write was ever read, so a lost one cannot show: read keys such as {written}"


def _show_first_key(accesses: _Accesses, is_selected: Booleans) -> str:
    return shown(accesses.key.value(int(is_selected.argmax())))


def _has_data(history: History, row: int, meanings: Meanings, initial: Value) -> bool:
    """Return whether a read returned a value that is neither empty, zero nor the initial value."""
    result = history.result.value(row)
    values = [result]
    if meanings[str(history.f.value(row))].is_transaction and isinstance(result, list):
        steps = (step for step in result if isinstance(step, list) and step)
        values = [step[-1] for step in steps if step[0] in READING_STEPS]
    return any(value and value != initial for value in values)
