"""Keeps the results of polls, lists of [offset, value], as text instead of an object for each.

A history of logs has more entries in them than all its other values together.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import cast

import numpy as np

from splitbrain.core.columns import (
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    build_blank_coded_column,
    concatenate_tables,
)
from splitbrain.core.value import Value

POLL = "poll"


@dataclass(frozen=True, slots=True)
class PollColumn(Column):
    """The values of events: integers, and the results of successful polls."""

    numbers: IntegerColumn
    results: CodedColumn

    @classmethod
    def of(
        cls, numbers: IntegerColumn, rows: Integers, count: Integers, items: Integers
    ) -> PollColumn:
        """Return the column of these integers, with the results of polls in the given rows.

        count: the number of entries in each result. items: the offset and value of each entry in
        turn.
        """
        counts = count.tolist()

        # For speed, format all results with a single `%`, and split the text at the spaces.
        forms = {n: f"[{','.join(['[%d,%d]'] * n)}]" for n in set(counts)}
        texts = " ".join(map(forms.__getitem__, counts)) % tuple(items.tolist())
        table: dict[str, int] = {}
        codes = np.full(len(numbers), -1, np.int32)
        codes[rows] = [table.setdefault(text, len(table)) for text in texts.split()]
        return cls(numbers, CodedColumn(codes, tuple(table)))

    @classmethod
    def joined(cls, parts: Sequence[Column]) -> PollColumn:
        """Concatenate such columns and columns of integers."""
        polls = [
            part
            if isinstance(part, PollColumn)
            else cls(cast("IntegerColumn", part), build_blank_coded_column(len(part)))
            for part in parts
        ]
        return concatenate_tables(polls)

    def __len__(self) -> int:
        return len(self.numbers)

    def value(self, row: int) -> Value:
        return self.numbers.value(row) if self.numbers.present[row] else self.results.value(row)

    def take(self, rows: Integers) -> PollColumn:
        return PollColumn(self.numbers.take(rows), self.results.take(rows))

    def codes(self) -> CodedColumn:
        return merge_numbers_and_others(self.numbers, self.results)


def merge_numbers_and_others(numbers: IntegerColumn, others: CodedColumn) -> CodedColumn:
    """Merge integers with the values of the remaining rows, none of which is an integer."""
    codes = numbers.codes()
    items = np.where(others.items < 0, codes.items, others.items + len(codes.dictionary))
    return CodedColumn(items, codes.dictionary + others.dictionary)
