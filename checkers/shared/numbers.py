"""Rank numbers of any kind and size: integers, fractions, and EDN decimals."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal

import numpy as np

from splitbrain.core.columns import Booleans, Column, IntegerColumn, Integers
from splitbrain.core.value import Value, from_canonical

_DECIMAL = re.compile(r"-?\d+(\.\d+)?(E[+-]?\d{1,3})?M")
"""How an EDN decimal is written in JSON: see docs/guides/histories.md.

One with a longer exponent counts as text: to add it exactly would take too long.
"""

Number = int | float | Decimal


@dataclass(frozen=True, slots=True)
class Ranks:
    """Ranks of numbers."""

    rank: Integers
    """Equal for equal numbers, 0 for other values."""
    is_number: Booleans
    """Whether the value is a number."""
    is_other: Booleans
    """Whether the value is neither null nor a number."""


def parse_number(value: Value) -> Number | None:
    """Return a value as a number that can be compared; None for any other value."""
    if type(value) in (int, float):
        return value  # type: ignore[return-value]
    if isinstance(value, str) and _DECIMAL.fullmatch(value):
        return Decimal(value[:-1])
    return None


def rank_numbers(column: Column) -> Ranks:
    """Return the ranks of the numbers in a column."""
    if isinstance(column, IntegerColumn):
        rank = np.unique(column.items, return_inverse=True)[1]
        return Ranks(rank, column.present, np.zeros(len(column), np.bool_))

    # Rank each distinct value once. The last item of each table is for null, whose code is -1.
    coded = column.codes()
    numbers: Sequence[Number | None] = [parse_number(from_canonical(t)) for t in coded.dictionary]
    ordered = sorted({item for item in numbers if item is not None})  # 1 and 1.0 are equal
    ranks = {item: rank for rank, item in enumerate(ordered)}
    table = np.array([0 if item is None else ranks[item] for item in numbers] + [0], np.int64)
    is_number_by_code = np.array([*(item is not None for item in numbers), False], np.bool_)
    is_number: Booleans = is_number_by_code[coded.items]
    return Ranks(table[coded.items], is_number, (coded.items >= 0) & ~is_number)
