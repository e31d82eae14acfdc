"""Keeps the values `[key value]` of jepsen.independent in columns, instead of a list for each.

Whether they are keys and values is only known once the events are paired: `[1 2]` may as well be a
compare-and-set. So this column can hold any value, and gives each back as it was.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    build,
    coded,
    integers,
    iterate,
    taken,
)
from splitbrain.core.value import Value
from splitbrain.formats.polls import numbers_or


@dataclass(frozen=True, slots=True)
class KeyValueColumn(Column):
    """The values of events, most of which are lists of an integer and one more item."""

    key: IntegerColumn
    """Missing for a value of another form."""
    numbers: IntegerColumn
    """The item after the key, or the whole value if there is no key: if that is an integer."""
    others: CodedColumn
    """The same, if it is anything else."""

    @classmethod
    def of(cls, column: Column) -> KeyValueColumn:
        """Convert any column."""
        if isinstance(column, KeyValueColumn):
            return column
        pairs = [_split(value) for value in iterate(column)]
        return cls(
            key=integers(key for key, _ in pairs),
            numbers=integers(_integer(rest) for _, rest in pairs),
            others=coded(rest if _integer(rest) is None else None for _, rest in pairs),
        )

    def __len__(self) -> int:
        return len(self.key)

    def value(self, row: int) -> Value:
        rest = self.numbers.value(row) if self.numbers.present[row] else self.others.value(row)
        return [self.key.value(row), rest] if self.key.present[row] else rest

    def take(self, rows: Integers) -> KeyValueColumn:
        return taken(self, rows)

    def has_value(self) -> Booleans:
        """Return a mask of the rows that have more than a key and null."""
        return self.numbers.present | (self.others.items >= 0)

    def differs_from(self, other: KeyValueColumn) -> Booleans:
        """Compare the values without their keys. Both must be rows of the same column."""
        found: Booleans = self.numbers.items != other.numbers.items
        found |= self.numbers.present != other.numbers.present
        found |= self.others.items != other.others.items
        return found

    def without_keys(self, wanted: Booleans) -> Column:
        """Return the values without their keys, and missing values where they are not wanted."""
        numbers = IntegerColumn(self.numbers.items * wanted, self.numbers.present & wanted)
        others = CodedColumn(np.where(wanted, self.others.items, -1), self.others.dictionary)
        if (others.items < 0).all():
            return numbers
        return build(list(iterate(others))) if numbers.is_blank else numbers_or(numbers, others)


def _split(value: Value) -> tuple[int | None, Value]:
    if isinstance(value, list) and len(value) == 2 and (key := _integer(value[0])) is not None:
        return key, value[1]
    return None, value


def _integer(value: Value) -> int | None:
    return value if type(value) is int and -(2**63) <= value < 2**63 else None
