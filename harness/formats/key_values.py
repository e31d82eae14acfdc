"""A column that stores Jepsen's `[key value]` pairs without a Python list for each event.

Tests that use jepsen.independent put the key into each event's value. Creating millions of small
lists is slow, but a reader cannot simply split them: `[1 2]` may also be a compare-and-set from 1
to 2. That is decided later, when `vectorized_pairing.py` matches invocations with completions.

So each value is split over three arrays in a way that can be undone:

    value        key    numbers    others
    [7 3]        7      3          -
    [7 nil]      7      -          -
    [7 [1 2]]    7      -          [1 2]
    5            -      5          -
    "text"       -      -          "text"

`value` restores the original. If the pairs do have keys, `key` and `without_keys` separate them.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    build_coded_column,
    build_column,
    build_integer_column,
    iterate,
    take_rows,
)
from splitbrain.core.value import Value
from splitbrain.formats.polls import merge_numbers_and_others


@dataclass(frozen=True, slots=True)
class KeyValueColumn(Column):
    """The values of events, each split into an integer key, if it has one, and a payload."""

    key: IntegerColumn
    """Missing unless the value is a list of two items that begins with an integer."""
    numbers: IntegerColumn
    """The payloads that are integers. Without a key, the payload is the whole value.

    Its array `items` has 0 in the rows in which its mask `present` is false."""
    others: CodedColumn
    """All other payloads. Its `items` are indexes in its `dictionary` of values, or -1 for none."""

    @classmethod
    def of(cls, column: Column) -> KeyValueColumn:
        """Convert any column."""
        if isinstance(column, KeyValueColumn):
            return column
        pairs = [_key_and_payload(value) for value in iterate(column)]
        return cls(
            key=build_integer_column(key for key, _ in pairs),
            numbers=build_integer_column(_as_int64(payload) for _, payload in pairs),
            others=build_coded_column(
                payload if _as_int64(payload) is None else None for _, payload in pairs
            ),
        )

    def __len__(self) -> int:
        return len(self.key)

    def value(self, row: int) -> Value:
        payload = self.numbers.value(row) if self.numbers.present[row] else self.others.value(row)
        return [self.key.value(row), payload] if self.key.present[row] else payload

    def take(self, rows: Integers) -> KeyValueColumn:
        return take_rows(self, rows)

    def has_value(self) -> Booleans:
        """Return a mask of the rows whose payload is not null."""
        return self.numbers.present | (self.others.items >= 0)

    def differs_from(self, other: KeyValueColumn) -> Booleans:
        """Return a mask of the rows whose payloads differ.

        Both must be taken from one column, so that their `others` share a dictionary.
        """
        differs: Booleans = self.numbers.items != other.numbers.items
        differs |= self.numbers.present != other.numbers.present
        differs |= self.others.items != other.others.items
        return differs

    def without_keys(self, wanted: Booleans) -> Column:
        """Return the payloads of the wanted rows; those of all other rows are missing."""
        numbers = IntegerColumn(self.numbers.items * wanted, self.numbers.present & wanted)
        others = CodedColumn(np.where(wanted, self.others.items, -1), self.others.dictionary)

        # The two need merging only if both have payloads.
        if (others.items < 0).all():
            return numbers
        if numbers.is_blank:
            return build_column(list(iterate(others)))
        return merge_numbers_and_others(numbers, others)


def _key_and_payload(value: Value) -> tuple[int | None, Value]:
    if isinstance(value, list) and len(value) == 2 and (key := _as_int64(value[0])) is not None:
        return key, value[1]
    return None, value


def _as_int64(value: Value) -> int | None:
    return value if type(value) is int and -(2**63) <= value < 2**63 else None
