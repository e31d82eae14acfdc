"""Guesses the checker of a history from its operations; `misfit.py` then tests the guess.

Most names of operations belong to one data type. Where a name is shared, as `add` is by sets and
counters, the values that were read decide. Anything else is taken for registers.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

import numpy as np

from splitbrain.checkers.shared.numbering import number_values
from splitbrain.checkers.shared.numbers import parse_number
from splitbrain.core.columns import (
    Column,
    TransactionColumn,
    iterate,
    mark_present_rows,
)
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.engine.verdicts.options import Recipe

_COUNTER_FUNCTIONS = ("increment", "decrement", "incr", "decr", "dec")

BY_OPERATION: Mapping[str, tuple[str, str]] = {
    **dict.fromkeys(_COUNTER_FUNCTIONS, ("counter", "operations on counters")),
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
"""Operations on registers. A history that mixes them with `SETS` is not taken for a set or a
counter, because it needs a user-defined model."""

_WRITES = ('"w"', '"write"')
"""The names of writing steps in transactions, as the JSON texts that columns store."""

_SAMPLE = 1000
"""How many results are examined. The guess follows the type that most of these results have."""


def guess_checker(history: History, facts: Mapping[str, Value]) -> tuple[Recipe, str]:
    """Return a checker with its parameters, and a description of the matching operations."""
    functions = history.functions
    # The arguments of these operations may look like transactions without being any.
    data_type_functions = SETS | BY_OPERATION.keys()
    # The arguments form a `TransactionColumn` if they are lists of steps, such as [["append", "x",
    # 1], ["r", "x", null]].
    if isinstance(history.argument, TransactionColumn) and not data_type_functions & set(functions):
        if set(functions) <= {"read", "write"}:
            return ("long-fork", {}), "writes of single keys and reads of groups"
        return _guess_for_transactions(history, history.argument, facts)

    guess = _guess_special_case(history) or _guess_by_name(history)
    is_set_or_counter = not SETS.isdisjoint(functions) and REGISTERS.isdisjoint(functions)
    if guess is None and is_set_or_counter:
        return _guess_set_or_counter(history)

    checker, description = guess or ("linearizable", "operations on single keys")
    return (checker, {}), description


def _guess_special_case(history: History) -> tuple[str, str] | None:
    """Return a checker and a description, for a history that `BY_OPERATION` would misjudge."""
    functions = history.functions
    if functions == ("read",) and _holds_for_most(_sample_read_results(history), _is_map):
        return "bank", "balances of all accounts"
    if set(functions) == {"read", "write"} and _reads_return_rows(history):
        return "comments", "inserts of single rows, and reads of all of them"
    if functions == ("insert",) and _are_exclusive(history.argument):
        return "g2", "inserts that exclude each other"
    if "fetch" in functions or "next-message" in functions:
        return "stream", "publishing to streams and fetching from them"

    if "inc" in functions:
        # The checker `monotonic` needs each `inc` to return the new number.
        increments = history.take(history.is_f("inc") & history.took_effect)
        if not _are_results_counts(increments) and _is_counter(history):
            return BY_OPERATION["increment"]
    return None


def _guess_by_name(history: History) -> tuple[str, str] | None:
    return next((BY_OPERATION[name] for name in history.functions if name in BY_OPERATION), None)


def _guess_set_or_counter(history: History) -> tuple[Recipe, str]:
    if "broadcast" in history.functions:
        return ("set", {"consistency": "eventual"}), "broadcasts, which arrive eventually"
    if "remove" not in history.functions and _is_counter(history):
        return ("counter", {}), "counts"
    return ("set", {}), "operations on sets"


def _are_exclusive(values: Column) -> bool:
    """Return whether some insert sets exactly one of two ids, as those of the G2 test do."""
    from splitbrain.checkers.transactions.g2 import is_exclusive_insert  # noqa: PLC0415 - slow to import

    return any(map(is_exclusive_insert, _list_distinct(values)))


def _are_results_counts(increments: History) -> bool:
    """Return whether increments return the counter's new value.

    They do not if each result just repeats the argument, or if all results are the same constant,
    such as true. A map is assumed to hold new values.
    """
    first = increments.take(np.arange(min(len(increments), _SAMPLE)))
    results = [*iterate(first.result)]
    if any(map(_is_map, results)):
        return True
    echoes_argument = results == [*iterate(first.argument)]
    return not echoes_argument and not _are_all_equal(results)


def _are_all_equal(values: Sequence[Value]) -> bool:
    return not values or values.count(values[0]) == len(values)


def _is_counter(history: History) -> bool:
    """Return whether a history seems to be that of a counter rather than a set.

    It does if more reads return numbers than collections. If no read returned anything, it does if
    the same value was added to one key twice, as in add(1), add(1).
    """
    results = _sample_read_results(history)
    if results:
        return _holds_for_most(
            [value for value in results if _is_number(value) or _is_collection(value)], _is_number
        )
    adds = history.take(history.is_f("add"))
    # Give each distinct key and element a number, and look for a combination that occurs twice.
    # There are no compare-and-sets to number, so `pairs` is an empty column.
    keys, elements = number_values((adds.key, adds.argument)).singles
    return len(set(zip(keys.tolist(), elements.tolist(), strict=True))) < len(adds)


def _reads_return_rows(history: History) -> bool:
    """Return whether each write seems to insert a row, and each read to list all rows.

    Most reads must return lists, and no written value may be a list itself.
    """
    results = _sample_read_results(history)
    if not _holds_for_most(results, _is_collection):
        return False

    lists = [rows for rows in results if isinstance(rows, list)]
    # Inserted rows would have distinct values. A read such as [3, 3] suggests instead that each
    # write overwrites all rows.
    if any(len({*map(canonical, rows)}) < len(rows) for rows in lists):
        return False
    # Inserts would make the lists grow. Reads such as [1], [2], [3] suggest one overwritten row.
    if all(len(rows) == 1 for rows in lists) and not _are_all_equal(lists):
        return False

    written = history.argument.take(np.flatnonzero(history.is_f("write")))
    reads = history.result.take(np.flatnonzero(history.is_f("read") & history.took_effect))
    # Lists that are all empty may as well be the initial values of registers.
    has_nonempty_read = any(
        _is_collection(value) and value != [] for value in _list_distinct(reads)
    )
    return has_nonempty_read and not any(map(_is_collection, _list_distinct(written)))


def _is_collection(value: Value) -> bool:
    """Return whether a value is a collection: a list, or a set from EDN."""
    return isinstance(value, list) or (isinstance(value, dict) and value.keys() == {"#set"})


def _is_map(value: Value) -> bool:
    return isinstance(value, dict) and not _is_collection(value)


def _is_number(value: Value) -> bool:
    return parse_number(value) is not None


def _holds_for_most(values: Sequence[Value], test: Callable[[Value], bool]) -> bool:
    return 2 * sum(map(test, values)) > len(values)


def _list_distinct(column: Column) -> Iterator[Value]:
    return map(from_canonical, column.codes().dictionary)


def _sample_read_results(history: History) -> Sequence[Value]:
    """Return the first results of reads that are not null."""
    reads = np.flatnonzero(history.is_f("read") & history.took_effect)
    reads = reads[mark_present_rows(history.result.take(reads))][:_SAMPLE]
    return [*iterate(history.result.take(reads))]


def _only_reads_registers(history: History) -> bool:
    """Return whether transactions never append, and have returned single values, not only lists."""
    results = history.result
    if not isinstance(results, TransactionColumn) or '"append"' in results.f.dictionary:
        return False
    # `scalar` has the value of each step, unless that value is a list.
    return bool(mark_present_rows(results.scalar).any())


def _guess_for_transactions(
    history: History, column: TransactionColumn, facts: Mapping[str, Value]
) -> tuple[Recipe, str]:
    """Choose between the checkers for transactions on lists and on registers.

    If the file does not record when operations ran, also choose a consistency level that does not
    depend on real-time order.
    """
    # `dictionary` has the distinct names of steps, and `items` has each step's index into it.
    write_codes = [code for code, text in enumerate(column.f.dictionary) if text in _WRITES]
    has_writes = any((column.f.items == code).any() for code in write_codes)
    is_on_registers = has_writes or _only_reads_registers(history)
    has_real_time = Facts(facts).has_real_time

    if not is_on_registers:
        if not has_real_time:
            return (
                ("list-append", {"consistency": "serializable"}),
                "transactions that append, without times",
            )
        return ("list-append", {}), "transactions that append"

    if not has_real_time:
        # Elle prints transactions without their invocations. Such a file gets the strongest level
        # that needs no times. Others get "causal", which needs no order of the writes either.
        level = "strong-session-serializable" if Facts(facts).has_only_completions else "causal"
        return ("rw-register", {"consistency": level}), "transactions that write, without times"
    return ("rw-register", {}), "transactions that write"
