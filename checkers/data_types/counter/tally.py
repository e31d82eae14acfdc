"""Extract the changes and reads of counters from a history.

A *change* is an increment or a decrement. Times are positions of `KeyWindows`, in which each key
has its own range. Numbers are kept in 64-bit arrays where their sums cannot overflow, and otherwise
in arrays of Python integers and fractions, which are slower but exact.
"""

from dataclasses import dataclass, field
from fractions import Fraction

import numpy as np

from splitbrain.checkers.shared.numbers import Number, parse_number
from splitbrain.checkers.shared.positions import Columns, KeyWindows
from splitbrain.core.columns import Booleans, Column, IntegerColumn, Integers
from splitbrain.core.history import History
from splitbrain.core.value import from_canonical

INCREASES = ("increment", "add", "inc", "incr")
DECREASES = ("decrement", "dec", "decr")

_MAX_EXACT_SUM = 2**61
"""Sums up to this size are exact in 64 bits, and so are differences of two of them."""

_WHOLE_FLOAT_LIMIT = 2**31
"""A whole float below this limit, such as 1.0, is treated as an integer, because a system can add
up millions of such amounts without rounding."""

_SLACK = Fraction(1, 10**9)
"""Allowed rounding error of a sum of fractions, relative to the initial value plus all amounts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes(Columns):
    """Changes of counters that took effect, or may have.

    begun, ended: when each change began and ended, as positions of `KeyWindows`.
    """

    row: Integers
    key: Integers
    amount: Integers
    """The amount added, negative for decrements."""
    took_effect: Booleans
    """Whether it certainly took effect."""
    begun: Integers
    ended: Integers


@dataclass(frozen=True, slots=True, kw_only=True)
class Reads(Columns):
    """Successful reads, sorted by invocation.

    Values and amounts are Python's own numbers if some have more than 61 bits.
    """

    row: Integers
    key: Integers
    value: Integers
    """The number read, minus the counter's initial value. A read of null counts as reading 0."""
    begun: Integers
    ended: Integers


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """Counters by key."""

    windows: KeyWindows
    changes: Changes
    reads: Reads
    malformed_reads: Integers = field(default_factory=lambda: np.zeros(0, np.int64))
    """Rows of reads that returned no number, or a fraction although all changes were whole numbers.
    """
    malformed_changes: Integers = field(default_factory=lambda: np.zeros(0, np.int64))
    """Rows of changes by something other than a number. The counters that they changed are left
    out."""
    slack: Integers | int = 0
    """For each read, how far its value may be off because the system rounds sums of fractions. It
    is a plain 0 if no counter has fractions."""


def extract_counters(history: History, start: int | Fraction = 0) -> Tally:
    """Extract the counters from a history, with reads relative to their initial value `start`."""
    windows = KeyWindows.of(history)
    is_increment = np.any([history.is_f(name) for name in INCREASES], axis=0)
    is_decrement = np.any([history.is_f(name) for name in DECREASES], axis=0)
    change_rows = np.flatnonzero((is_increment | is_decrement) & history.may_take_effect)
    read_rows = np.flatnonzero(history.is_f("read") & history.took_effect)
    read_rows = read_rows[np.argsort(windows.begun[read_rows], kind="stable")]

    # A change without an argument is a step of 1, and a read of null counts as 0.
    arguments = _parse_numbers(
        history.argument.take(change_rows), default=1, whole_below=_WHOLE_FLOAT_LIMIT
    )
    results = _parse_numbers(history.result.take(read_rows), default=0, whole_below=_MAX_EXACT_SUM)

    # Leave out each counter with a change that is not a number. A read is valid if it returned a
    # whole number, or a fraction from a counter that has fractional changes or a fractional start.
    malformed_changes = change_rows[~arguments.is_number]
    key_count = int(windows.key.max(initial=0)) + 1
    is_left_out_key = _mark_keys(windows.key[malformed_changes], key_count)
    is_fractional_key = _mark_keys(windows.key[change_rows[arguments.is_fraction]], key_count)
    is_fractional_key |= isinstance(start, Fraction)
    is_valid_read = results.is_number & (
        ~results.is_fraction | is_fractional_key[windows.key[read_rows]]
    )
    is_kept_read = is_valid_read & ~is_left_out_key[windows.key[read_rows]]
    is_kept_change = ~is_left_out_key[windows.key[change_rows]]

    amount, value = _widen_if_needed(arguments.items[is_kept_change], results.items[is_kept_read])
    malformed = read_rows[~is_valid_read]
    change_rows = change_rows[is_kept_change]
    read_rows = read_rows[is_kept_read]

    slack: Integers | int = 0
    if is_fractional_key.any():
        slack_by_key = _compute_slack(windows.key[change_rows], amount, is_fractional_key, start)
        slack = slack_by_key[windows.key[read_rows]]
    return Tally(
        windows=windows,
        changes=Changes(
            row=change_rows,
            key=windows.key[change_rows],
            amount=np.where(is_decrement[change_rows], -amount, amount),
            took_effect=history.took_effect[change_rows],
            begun=windows.begun[change_rows],
            ended=windows.ended[change_rows],
        ),
        reads=Reads(
            row=read_rows,
            key=windows.key[read_rows],
            value=_subtract_start(value, start),
            begun=windows.begun[read_rows],
            ended=windows.ended[read_rows],
        ),
        malformed_reads=malformed,
        malformed_changes=malformed_changes,
        slack=slack,
    )


def _mark_keys(keys: Integers, key_count: int) -> Booleans:
    """Return a mask, by key, that is true for the given keys."""
    mask = np.zeros(key_count, np.bool_)
    mask[keys] = True
    return mask


def _widen_if_needed(amount: Integers, value: Integers) -> tuple[Integers, Integers]:
    """Convert both arrays to Python's numbers if 64 bits are not enough for one of them."""
    if amount.dtype == value.dtype and _do_sums_fit(amount):
        return amount, value
    return amount.astype(object), value.astype(object)


def _subtract_start(value: Integers, start: int | Fraction) -> Integers:
    if isinstance(start, Fraction) or abs(start) >= _MAX_EXACT_SUM:
        value = value.astype(object) - start
    elif start:
        value = value - start
    return value


@dataclass(frozen=True, slots=True)
class _Numbers:
    """The values of a column as numbers.

    `items` has 0 where a value is not a number. It is an array of Python objects if any number is a
    fraction or has more than 61 bits.
    """

    items: Integers
    is_number: Booleans
    is_fraction: Booleans


def to_exact_number(number: Number | None, whole_below: int = _WHOLE_FLOAT_LIMIT) -> int | Fraction:
    """Return a number as an integer or a fraction, and 0 for None.

    A fraction marks a number whose sums the system may have rounded. That includes whole floats,
    such as 1e20, unless they are smaller than `whole_below`.
    """
    if isinstance(number, int | None):
        return number or 0
    fraction = Fraction(number)
    return int(fraction) if fraction.denominator == 1 and abs(fraction) < whole_below else fraction


def _parse_numbers(column: Column, default: int, whole_below: int) -> _Numbers:
    """Convert a column with `to_exact_number`, using `default` for null."""
    if isinstance(column, IntegerColumn):
        items = np.where(column.present, column.items, default)
        is_small = (
            int(items.min(initial=0)) > -_MAX_EXACT_SUM
            and int(items.max(initial=0)) < _MAX_EXACT_SUM
        )
        is_whole = np.ones(len(items), np.bool_)
        return _Numbers(items if is_small else items.astype(object), is_whole, ~is_whole)

    # Parse each distinct value once. The last item of each table is for null, whose code is -1.
    coded = column.codes()
    numbers = [parse_number(from_canonical(text)) for text in coded.dictionary]
    is_number = np.array([*(item is not None for item in numbers), True], np.bool_)
    exact = [to_exact_number(item, whole_below) for item in numbers]
    is_whole = np.array([*(type(item) is int for item in exact), True], np.bool_)
    is_small = bool(is_whole.all()) and all(
        -_MAX_EXACT_SUM < item < _MAX_EXACT_SUM for item in exact
    )
    table = np.empty(len(exact) + 1, np.int64 if is_small else object)
    table[:] = [*exact, default]
    return _Numbers(table[coded.items], is_number[coded.items], ~is_whole[coded.items])


def _do_sums_fit(amounts: Integers) -> bool:
    """Return whether sums of these amounts are exact in 64 bits."""
    return (
        amounts.dtype != object
        and float(np.abs(amounts.astype(np.float64)).sum()) <= _MAX_EXACT_SUM
    )


def _compute_slack(
    key: Integers, amount: Integers, is_fractional: Booleans, start: int | Fraction
) -> Integers:
    """Return by key the allowed error of its sums."""
    slack = np.full(len(is_fractional), abs(Fraction(start)) * _SLACK, object)
    np.add.at(slack, key, np.abs(amount) * np.array(_SLACK, object))
    return np.where(is_fractional, slack, 0)
