"""Packs the columns of a history into compressed typed arrays, for the HTML report's script.

A number takes as few bytes as the largest of its column needs. The first bytes of all numbers come
first, then all second ones: since these are alike, they compress better. A JSON header describes
each array by its type, offset and length.
"""

import base64
import struct
import zlib

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import (
    Column,
    IntegerColumn,
    RaggedColumn,
    TransactionColumn,
    lengths_to_offsets,
)
from splitbrain.core.value import Value, from_canonical
from splitbrain.engine.report.glyphs import UNICODE

WORD_LIMIT = 120
EXACT = 2**53
"""Larger integers cannot be represented in JavaScript, and are stored as text."""

_TYPES = (np.int8, np.int16, np.int32)


class Packed:
    """Collects arrays, and returns them with their description as one string."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._size = 0

    def numbers(self, values: NDArray[np.generic]) -> Value:
        """Add an array of numbers, and return its description for the header."""
        narrow = values.astype(_type_of(values))
        offset = self._size

        # View each number as a row of bytes, and transpose, so that all first bytes come first.
        self._parts.append(narrow.view(np.uint8).reshape(-1, narrow.itemsize).T.tobytes())
        self._size += narrow.nbytes
        return {"type": narrow.dtype.name, "at": offset, "length": len(narrow)}

    def column(self, column: Column) -> Value:
        """Add a column of an operation's values, shortened for display; return its description.

        The description's "kind" tells the script how the values are stored:

            numbers       one integer for each row
            lists         a summary of each row's list of integers
            transactions  the micro-operations [f, key, value] of all rows, end to end, divided by
                          "offsets"; a value is in "listed" if it is a list, and else in "scalar"
            words         anything else: the distinct values as texts, and each row's index in them

        "present" says which rows have a value.
        """
        if isinstance(column, IntegerColumn) and (np.abs(column.items) < EXACT).all():
            present = None if column.present.all() else self.numbers(column.present)
            return {"kind": "numbers", "items": self.numbers(column.items), "present": present}
        if isinstance(column, RaggedColumn):
            return self._lists(column)
        if isinstance(column, TransactionColumn):
            column = column.compact()  # drops the micro-operations that no row uses
            return {
                "kind": "transactions",
                "offsets": self.numbers(lengths_to_offsets(column.count)),
                "f": self.column(column.f),
                "key": self.column(column.key),
                "scalar": self.column(column.scalar),
                "listed": self.column(column.listed),
                "isList": self.numbers(column.is_list),
                "present": self.numbers(column.present),
            }
        codes = column.codes()
        words: Value = [UNICODE.key(from_canonical(text), WORD_LIMIT) for text in codes.dictionary]
        return {"kind": "words", "items": self.numbers(codes.items), "words": words}

    def _lists(self, column: RaggedColumn) -> Value:
        """Add only the length and the last item of each list, to keep the page small.

        A pair, such as the argument of a compare-and-set, also keeps its first item, in "before". A
        missing value has the length -1.
        """
        # The list of a row is `items[offsets[row] : offsets[row + 1]]`.
        ends = column.offsets[1:]
        lengths = np.where(column.present, np.diff(column.offsets), -1)
        last, before = np.zeros((2, len(column)), np.int64)
        last[lengths > 0] = column.items[ends[lengths > 0] - 1]
        before[lengths == 2] = column.items[ends[lengths == 2] - 2]
        arrays = {"lengths": lengths, "last": last, "before": before}
        return {"kind": "lists", **{name: self.numbers(array) for name, array in arrays.items()}}

    def text(self, about: Value) -> str:
        """Return the header's length, the header `about` and all arrays, deflated and in base64."""
        head = msgspec.json.encode(about)
        data = b"".join([struct.pack("<I", len(head)), head, *self._parts])
        return base64.b64encode(zlib.compress(data)).decode()


def _type_of(values: NDArray[np.generic]) -> type[np.generic]:
    """Return the smallest type that holds all values. Beyond 32 bits, JavaScript uses floats."""
    if not len(values):
        return np.int8
    least = int(values.min())
    most = int(values.max())
    for kind in _TYPES:
        if np.iinfo(kind).min <= least and most <= np.iinfo(kind).max:
            return kind
    return np.float64
