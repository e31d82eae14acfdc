"""Concatenates columns as their blocks arrive.

Each array grows in place, so that the memory of a block serves the next one. Collecting the blocks
and concatenating them at the end would take twice the memory.

A block is the rows that a reader has made of one piece of a file. There is a builder for each type
of column: `add` appends a block, and `build` returns the result. Most columns are themselves
dataclasses of arrays, so their builders use a `TableBuilder` in turn.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import (
    CodedColumn,
    Column,
    IntegerColumn,
    RaggedColumn,
    TransactionColumn,
    build_blank_column,
    concatenate_columns,
)
from splitbrain.formats.key_values import KeyValueColumn

Join = Callable[[Sequence[Column]], Column]


class _Builder(Protocol):
    def add(self, block: Any) -> None: ...  # noqa: ANN401 - an array, or a column of one type

    def build(self) -> Any: ...  # noqa: ANN401


class TableBuilder:
    """Concatenates dataclasses of arrays and columns.

    joins: by field name, the function that concatenates the field's blocks if they are columns of
        different types. The default is `concatenate_columns`.
    """

    def __init__(self, **joins: Join) -> None:
        self._joins = joins
        self._fields: dict[str, _Builder] = {}

    def add(self, block: Any) -> None:  # noqa: ANN401
        """Append the rows of a block."""
        self._block_type = type(block)
        for name in block.__slots__:
            part = getattr(block, name)
            if name not in self._fields:
                is_array = isinstance(part, np.ndarray)
                join = self._joins.get(name, concatenate_columns)
                self._fields[name] = _Array() if is_array else _AnyColumn(join)
            self._fields[name].add(part)

    def build(self) -> Any:  # noqa: ANN401
        """Return all rows, and forget them. There must have been a block."""
        fields = self._fields
        self._fields = {}
        return self._block_type(**{name: field.build() for name, field in fields.items()})


class _Array:
    """Builds a numpy array. Its type starts as the narrowest, and widens as blocks require."""

    def __init__(self) -> None:
        self._bytes = bytearray()
        self._type: np.dtype[Any] = np.dtype(np.bool_)

    def add(self, block: NDArray[Any]) -> None:
        wider = np.promote_types(self._type, block.dtype)
        if wider != self._type:
            self._bytes = bytearray(self.build().astype(wider).data)
            self._type = wider
        self._bytes += np.ascontiguousarray(block, wider).data

    def build(self) -> NDArray[Any]:
        return np.frombuffer(self._bytes, self._type)


class _AnyColumn:
    """Builds a column whose blocks may be of different types.

    Consecutive blocks of one type go to that type's builder, and become one of `_parts`. At the
    end, `join` combines the parts. A block whose type has no builder is a part by itself.
    """

    def __init__(self, join: Join) -> None:
        self._join = join
        self._parts: list[Column] = []
        self._block_type: type | None = None
        self._builder: _Builder | None = None

    def add(self, block: Column) -> None:
        if type(block) is not self._block_type:
            self._finish_part()
            self._block_type = type(block)
            make_builder = _BUILDER_BY_TYPE.get(self._block_type)
            self._builder = None if make_builder is None else make_builder()
        if self._builder is None:
            self._parts.append(block)
        else:
            self._builder.add(block)

    def _finish_part(self) -> None:
        if self._builder is not None:
            self._parts.append(self._builder.build())

    def build(self) -> Column:
        self._finish_part()
        return self._parts[0] if len(self._parts) == 1 else self._join(self._parts)


class _Integers:
    """Builds an `IntegerColumn`, which takes no memory while all its values are missing."""

    def __init__(self) -> None:
        self._rows = TableBuilder()
        self._leading_blank_count: int | None = 0
        """The number of rows so far, as long as none has a value; afterwards None."""

    def add(self, block: IntegerColumn) -> None:
        if self._leading_blank_count is not None:
            if block.is_blank:
                self._leading_blank_count += len(block)
                return
            self._rows.add(build_blank_column(self._leading_blank_count))
            self._leading_blank_count = None
        self._rows.add(block)

    def build(self) -> IntegerColumn:
        return (
            self._rows.build()
            if self._leading_blank_count is None
            else build_blank_column(self._leading_blank_count)
        )


class _Codes:
    """Builds a `CodedColumn`, translating each block's codes to those of a common dictionary.

    Such a column lists its distinct values in `dictionary`, and `items` has each row's index into
    that, its *code*. After a block with the dictionary (a, b), one with (c, a) extends it to
    (a, b, c), and its codes 0 and 1 become 2 and 0.
    """

    def __init__(self) -> None:
        self._items = _Array()
        self._code_by_text: dict[str, int] = {}

    def add(self, block: CodedColumn) -> None:
        codes = [
            self._code_by_text.setdefault(text, len(self._code_by_text))
            for text in block.dictionary
        ]
        keeps_codes = codes == list(range(len(codes)))

        # `codes[old]` is the new code. A missing value has the code -1, which as an index selects
        # the last entry. Appending -1 to the table therefore keeps such a value missing.
        self._items.add(
            block.items if keeps_codes else np.array([*codes, -1], np.int32)[block.items]
        )

    def build(self) -> CodedColumn:
        return CodedColumn(self._items.build(), tuple(self._code_by_text))


class _Lists:
    """Builds a `RaggedColumn`, shifting each block's offsets past the items before it.

    Such a column stores lists end to end: [7, 8] and [9] have the `items` [7, 8, 9] and the
    `offsets` [0, 2, 3]. A further block with the offsets [0, 2] extends these to [0, 2, 3, 5].
    """

    def __init__(self) -> None:
        self._rows = TableBuilder()
        self._item_count: int | None = None
        """The number of list items so far; None before the first block."""

    def add(self, block: RaggedColumn) -> None:
        # The first offset of a later block would repeat the last one of the block before.
        offsets = (
            block.offsets if self._item_count is None else block.offsets[1:] + self._item_count
        )
        self._rows.add(replace(block, offsets=offsets))
        self._item_count = (self._item_count or 0) + len(block.items)

    def build(self) -> RaggedColumn:
        column: RaggedColumn = self._rows.build()
        return column


class _Transactions:
    """Builds a `TransactionColumn`, shifting each block past the micro-operations before it.

    Such a column stores the reads and writes (micro-operations) of all transactions end to end.
    `begin` has the index of each transaction's first one.
    """

    def __init__(self) -> None:
        self._rows = TableBuilder()
        self._micro_operation_count = 0

    def add(self, block: TransactionColumn) -> None:
        self._rows.add(replace(block, begin=block.begin + self._micro_operation_count))
        # `is_list` has one entry for each micro-operation of the block.
        self._micro_operation_count += len(block.is_list)

    def build(self) -> TransactionColumn:
        column: TransactionColumn = self._rows.build()
        return column


_BUILDER_BY_TYPE: dict[type, Callable[[], _Builder]] = {
    IntegerColumn: _Integers,
    CodedColumn: _Codes,
    KeyValueColumn: TableBuilder,
    RaggedColumn: _Lists,
    TransactionColumn: _Transactions,
}
