"""Guesses the checker of a history by its operations; `misfit` then tests the guess."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

import numpy as np

from splitbrain.checkers.shared.numbering import number
from splitbrain.checkers.shared.numbers import number_of
from splitbrain.core.columns import Column, TransactionColumn, iterate, missing, present_in
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.formats.transactions import FOR_ELLE
from splitbrain.verdicts.options import Recipe

_STEPS = ("increment", "decrement", "incr", "decr", "dec")

BY_OPERATION: Mapping[str, tuple[str, str]] = {
    **dict.fromkeys(_STEPS, ("counter", "operations on counters")),
    "transfer": ("bank", "transfers between accounts"),
    "generate": ("unique-ids", "identifiers"),
    "inc": ("monotonic", "numbers that grow"),
    **dict.fromkeys(("enqueue", "dequeue", "drain"), ("queue", "operations on queues")),
    **dict.fromkeys(("send", "poll"), ("log", "operations on logs with offsets")),
    **dict.fromkeys(("acquire", "release"), ("mutex", "operations on locks")),
    "watch": ("watch", "watches of changes"),
    "lease": ("leases", "items with leases"),
    "publish": ("delivery", "publishing and subscribing"),
    "ping": ("echo", "pings"),
    "echo": ("echo", "echoes"),
}
"""Operations that identify the kind of a history: its checker, and a description."""

SETS = frozenset({"add", "remove", "broadcast"})
"""Operations on sets; `add` may also be that of a counter."""
REGISTERS = frozenset({"write", "cas", "append"})
"""Operations on registers; together with those on sets they need a user-defined model."""

_WRITES = ('"w"', '"write"')

_SAMPLE = 1000
"""Number of reads whose results are examined. The type of most of them counts."""


def fitting(history: History, facts: Mapping[str, Value]) -> tuple[Recipe, str]:
    """Return a checker with its parameters, and a description of the matching operations."""
    used = history.functions
    own = SETS | BY_OPERATION.keys()  # their values may look like transactions
    if isinstance(history.argument, TransactionColumn) and not own & set(used):
        if set(used) <= {"read", "write"}:
            return ("long-fork", {}), "writes of single keys and reads of groups"
        return _of_transactions(history, history.argument, facts)
    found = next((BY_OPERATION[name] for name in used if name in BY_OPERATION), None)
    if "inc" in used and not _tell_numbers(history.take(history.is_f("inc") & history.took_effect)):
        found = BY_OPERATION["increment"] if _counts(history) else found
    if {"fetch", "next-message"} & set(used):
        found = ("stream", "publishing to streams and fetching from them")
    if found is None and SETS & set(used) and not REGISTERS & set(used):
        if "broadcast" in used:
            return ("set", {"consistency": "eventual"}), "broadcasts, which arrive eventually"
        is_counter = "remove" not in used and _counts(history)
        found = ("counter", "counts") if is_counter else ("set", "operations on sets")
    if used == ("insert",) and _are_exclusive(history.argument):
        found = ("g2", "inserts that exclude each other")
    if set(used) == {"read", "write"} and _reads_return_rows(history):
        found = ("comments", "inserts of single rows, and reads of all of them")
    if used == ("read",) and _most(_read(history), _is_map):
        found = ("bank", "balances of all accounts")
    checker, what = found or ("linearizable", "operations on single keys")
    return (checker, {}), what


def _are_exclusive(values: Column) -> bool:
    from splitbrain.checkers.transactions.g2 import is_exclusive  # noqa: PLC0415 - slow to import

    return any(map(is_exclusive, _distinct(values)))


def _tell_numbers(increments: History) -> bool:
    """Return whether increments return what they counted to, and not their argument or a flag."""
    first = increments.take(np.arange(min(len(increments), _SAMPLE)))
    results = [*iterate(first.result)]
    if any(map(_is_map, results)):
        return True
    return results != [*iterate(first.argument)] and results != results[:1] * len(results)


def _counts(history: History) -> bool:
    """Return whether `add` counts: reads return numbers, or, without reads, elements repeat."""
    results = _read(history)
    if results:
        return _most([item for item in results if _is_number(item) or _is_set(item)], _is_number)
    adds = history.take(history.is_f("add"))
    keys, elements = number((adds.key, adds.argument), missing(0), None).singles
    return len(set(zip(keys.tolist(), elements.tolist(), strict=True))) < len(adds)


def _reads_return_rows(history: History) -> bool:
    """Return whether most reads return lists, and no written value is a list itself.

    If all lists are empty, they may as well be the initial values of registers. If a list repeats
    a value, or none ever has two, each write may have replaced what all rows held.
    """
    results = _read(history)
    if not _most(results, _is_set):
        return False
    lists = [item for item in results if isinstance(item, list)]
    if any(len({*map(canonical, item)}) < len(item) for item in lists):
        return False
    if len(lists) > 1 and {*map(len, lists)} == {1} and lists != lists[:1] * len(lists):
        return False
    written = history.argument.take(np.flatnonzero(history.is_f("write")))
    reads = history.result.take(np.flatnonzero(history.is_f("read") & history.took_effect))
    is_any_full = any(_is_set(value) and value != [] for value in _distinct(reads))
    return is_any_full and not any(map(_is_set, _distinct(written)))


def _is_set(value: Value) -> bool:
    """Return whether a value is a collection: a list, or a set from EDN."""
    return isinstance(value, list) or (isinstance(value, dict) and value.keys() == {"#set"})


def _is_map(value: Value) -> bool:
    return isinstance(value, dict) and not _is_set(value)


def _is_number(value: Value) -> bool:
    return number_of(value) is not None


def _most(values: Sequence[Value], test: Callable[[Value], bool]) -> bool:
    return 2 * sum(map(test, values)) > len(values)


def _distinct(column: Column) -> Iterator[Value]:
    return map(from_canonical, column.codes().dictionary)


def _read(history: History) -> Sequence[Value]:
    """Return the first results of reads that are not null."""
    reads = np.flatnonzero(history.is_f("read") & history.took_effect)
    reads = reads[present_in(history.result.take(reads))][:_SAMPLE]
    return [*iterate(history.result.take(reads))]


def _only_reads_registers(history: History) -> bool:
    found = history.result
    if not isinstance(found, TransactionColumn) or '"append"' in found.f.dictionary:
        return False
    return bool(present_in(found.scalar).any())


def _of_transactions(
    history: History, column: TransactionColumn, facts: Mapping[str, Value]
) -> tuple[Recipe, str]:
    writes = [code for code, text in enumerate(column.f.dictionary) if text in _WRITES]
    is_written = any((column.f.items == code).any() for code in writes)
    if not is_written and not _only_reads_registers(history):
        if facts.get("realtime") is False:
            return (
                ("list-append", {"consistency": "serializable"}),
                "transactions that append, without times",
            )
        return ("list-append", {}), "transactions that append"
    if facts.get("realtime") is False:
        level = "strong-session-serializable" if facts.get(FOR_ELLE) else "causal"
        return ("rw-register", {"consistency": level}), "transactions that write, without times"
    return ("rw-register", {}), "transactions that write"
