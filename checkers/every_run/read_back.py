"""Counts how much of what a load wrote was read again: no checker sees the loss of the rest.

A key is read back if a read of it began after all of its acknowledged writes had ended. A read
could have been stale if it began after any of them had ended. Whether these reads returned the
right values is for the workload's checkers to say.

Operations are understood by their names, so a history with any other name has no figures. A read
may also cover other keys than its own, as a scan does. So a load counts as one that does not read
its writes only if its reads have returned no data either.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.registers.linearizability.clusters import key_numbers
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.columns import Booleans, Column, Integers, TransactionColumn
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import OK_CODE, OPEN, History
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value, from_canonical
from splitbrain.core.verdict import Verdict
from splitbrain.service.kinds import MICRO_READS

_WRITES = frozenset({"write", "cas", "append", "delete", "add", "remove", "increment", "decrement"})
_MICRO_WRITES = ("w", "write", "append")
_CHECKERS_OF_READS = frozenset(
    {
        *("linearizable", "sequential", "causal", "regular", "staleness", "deletions"),
        *("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"),
        *("list-append", "rw-register", "long-fork", "set", "counter"),
    }
)
"""They learn of a write only by reading it. Other checkers may look at dumps, traces or logs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Accesses:
    """The uses of keys: one for each operation, or for each step of a transaction."""

    row: Integers | slice
    """Their rows in the history."""
    key: Column
    is_read: Booleans
    """It succeeded and observed its key, as a compare-and-set does too."""
    is_write: Booleans
    """It was acknowledged and changed its key."""


def with_read_back(
    verdict: Verdict, history: History, evidence: Evidence, *, load: Booleans, during: Booleans
) -> Verdict:
    """Add the figures to a verdict, and say so if the load does not read what it writes.

    load: the operations of the main phase. during: those that ran while a fault was active.
    """
    used = _accesses(history)
    if used is None or not used.is_write.any():
        return verdict
    keys, key_count = key_numbers(used.key)
    first_end, last_end = np.full(key_count, OPEN), np.full(key_count, -1)
    written, ends = keys[used.is_write], history.complete_index[used.row][used.is_write]
    np.minimum.at(first_end, written, ends)
    np.maximum.at(last_end, written, ends)
    read, starts = keys[used.is_read], history.invoke_index[used.row][used.is_read]
    last_start = np.full(key_count, -1)
    np.maximum.at(last_start, read, starts)
    is_written = last_end >= 0
    figures: dict[str, Value] = {
        "keys_written": int(is_written.sum()),
        "keys_read_back": int((is_written & (last_start > last_end)).sum()),
    }
    if during.any():
        could_be_stale = (starts > first_end[read]) & during[used.row][used.is_read]
        figures["reads_of_writes_during_faults"] = int(could_be_stale.sum())
    verdict = replace(verdict, stats={**verdict.stats, **figures})
    why = _why_unread(history, used, is_written[keys], load, evidence.facts.get("initial"))
    if why is None:
        return verdict
    checkers = evidence.expected.checkers if evidence.expected else ()
    needs_reads = not _CHECKERS_OF_READS.isdisjoint(checkers)
    return (Rule.UNREAD_WRITES if needs_reads else Rule.UNCONFIRMED_WRITES).apply(verdict, why)


def _accesses(history: History) -> _Accesses | None:
    """Return the reads and writes of a history; None if it has other operations."""
    ok, asked, functions = history.outcome == OK_CODE, history.argument, history.functions
    if functions == ("txn",) and isinstance(asked, TransactionColumn):
        names = [from_canonical(name) for name in asked.f.dictionary]
        if any(name not in (*MICRO_READS, *_MICRO_WRITES) for name in names):
            return None
        rows, steps = np.repeat(np.arange(len(history)), asked.count), asked.indexes()
        reads = np.array([name in MICRO_READS for name in names], np.bool_)[asked.f.items[steps]]
        done = history.took_effect[rows]
        key = asked.key.take(steps)
        return _Accesses(row=rows, key=key, is_read=reads & done, is_write=~reads & done)
    if not {*functions} <= {"read", *_WRITES}:
        return None
    reads = history.is_f("read")
    return _Accesses(
        row=slice(None),
        key=history.key,
        is_read=ok & (reads | history.is_f("cas")),
        is_write=history.took_effect & ~reads,
    )


def _why_unread(
    history: History, used: _Accesses, is_on_written_key: Booleans, load: Booleans, initial: Value
) -> str | None:
    """Return a line if no read can have seen a write; None if one can, or there are too few."""
    least = Rule.UNREAD_WRITES["operations"]
    # Final reads are enough for a load that only writes, but do not make up for useless reads.
    of_load = used.is_read & load[used.row]
    reads = of_load if of_load.sum() >= least else used.is_read
    if used.is_write.sum() < least or (reads & is_on_written_key).any():
        return None
    rows = np.arange(len(history))[used.row]
    if any(_has_data(history, int(row), initial) for row in rows[reads]):
        return None
    written = shown(used.key.value(int(used.is_write.argmax())))
    if reads.any():
        read = shown(used.key.value(int(reads.argmax())))
        return (
            f"the load never reads what it writes, so its reads cannot be stale: it writes keys "
            f"such as {written}, and reads only others, such as {read}"
        )
    # Writes that answer with the state, as an increment may, are reads as well.
    answers = history.result.take(rows[used.is_write])
    if not isinstance(answers, TransactionColumn) and len(np.unique(answers.codes().items)) > 1:
        return None
    return f"no write was ever read, so a lost one cannot show: read keys such as {written}"


def _has_data(history: History, row: int, initial: Value) -> bool:
    """Return whether a read returned more than an unused key has."""
    values = [result := history.result.value(row)]
    if history.f.value(row) == "txn" and isinstance(result, list):
        steps = (step for step in result if isinstance(step, list) and step)
        values = [step[-1] for step in steps if step[0] in MICRO_READS]
    return any(value and value != initial for value in values)
