"""Typed columns, which hold the values of a history without loss.

A history has millions of operations, which would not fit into memory as Python objects. So each
field of the operations is stored as a column of numpy arrays, and `build_column` chooses the most
compact of four layouts:

- `IntegerColumn` has integers, and a mask of the rows that have a value. An integer therefore never
  becomes a float because its neighbour is missing.
- `RaggedColumn` has lists of integers, laid end to end. [[1, 2], [3]] is stored as the items [1, 2,
  3] with the offsets [0, 2, 3].
- `TransactionColumn` has lists of micro-operations, such as ["append", "x", 1].
- `CodedColumn` has anything else. Each distinct value is stored once in a dictionary, as canonical
  JSON (equal values have equal text), and each row has an index into it: its code.

For example, ["a", None, "b", "a"] has the codes [0, -1, 1, 0] and the dictionary ('"a"', '"b"').
A row is a position in a column, and an index is a position in one of its flat arrays.

After the classes, the module has three groups of functions:

- Helpers for arrays, such as `lengths_to_offsets` and `order_by`.
- Concatenation and selection, of columns and of tables. A table is a dataclass whose fields are
  columns or arrays.
- Builders, which turn Python values into columns. Two of them make a column without any values:
  `build_blank_column` as an `IntegerColumn`, and `build_blank_coded_column` as a `CodedColumn`.
"""

import itertools
import math
import operator
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.value import Value, canonical, from_canonical

Integers = NDArray[np.int64]
Booleans = NDArray[np.bool_]
Codes = NDArray[np.int32]

_MISSING_CODE = -1
"""The code of a row without a value."""

_ROWS_AT_ONCE = 1 << 16
"""How many rows `RaggedColumn.take` copies at a time. Copying needs an index for every item, and
all these indexes at once would need more memory than the items."""

_MAX_SHARING_FACTOR = 4
"""`TransactionColumn.take` shares the original arrays if they are at most this many times as large
as the selected rows need. Otherwise it copies those rows."""

_NONE_TYPE = type(None)
_INTEGER_OR_NONE = {int, _NONE_TYPE}
_TEXT_OR_NONE = {str, _NONE_TYPE}
_LIST_OR_NONE = {list, _NONE_TYPE}


class Column(Protocol):
    """A typed sequence of values, None where a value is missing.

    JSON null and a missing value are both None. Callers tell them apart by the operation's name and
    outcome: a successful read with the result None returned null, but a failed one has no result.
    """

    __slots__ = ()

    def __len__(self) -> int: ...

    def value(self, row: int) -> Value:
        """Return one value."""

    def take(self, rows: Integers) -> Column:
        """Return a column of these rows, in this order."""

    def codes(self) -> CodedColumn:
        """Return the values as dictionary codes; two codes are equal only if the values are."""
        return build_coded_column(iterate(self))


@dataclass(frozen=True, slots=True)
class IntegerColumn(Column):
    """64-bit integers."""

    items: Integers
    """The values, with 0 where `present` is false."""
    present: Booleans

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[int | None]:
        items: list[int] = self.items.tolist()
        if self.present.all():
            return iter(items)
        return (
            number if is_present else None
            for number, is_present in zip(items, self.present.tolist(), strict=True)
        )

    @property
    def is_blank(self) -> bool:
        """Whether all values are missing."""
        return not self.present.any()

    def value(self, row: int) -> int | None:
        return int(self.items[row]) if self.present[row] else None

    def take(self, rows: Integers) -> IntegerColumn:
        return IntegerColumn(self.items[rows], self.present[rows])

    def codes(self) -> CodedColumn:
        unique, inverse = np.unique(self.items, return_inverse=True)
        codes = np.where(self.present, inverse, _MISSING_CODE).astype(np.int32)
        return CodedColumn(codes, tuple(str(item) for item in unique.tolist()))


@dataclass(frozen=True, slots=True)
class CodedColumn(Column):
    """Any JSON values."""

    items: Codes
    """For each row, the index of its canonical JSON in `dictionary`; -1 if the value is missing."""
    dictionary: tuple[str, ...]
    _decoded: dict[int, Value] = field(default_factory=dict, compare=False, repr=False)

    def __len__(self) -> int:
        return len(self.items)

    def value(self, row: int) -> Value:
        code = int(self.items[row])
        if code < 0:
            return None
        if code not in self._decoded:
            self._decoded[code] = from_canonical(self.dictionary[code])
        return self._decoded[code]

    def take(self, rows: Integers) -> CodedColumn:
        """Return a column of these rows, in this order, over the same dictionary."""
        return CodedColumn(self.items[rows], self.dictionary, self._decoded)

    def codes(self) -> CodedColumn:
        return self

    def mark_text(self, wanted: str) -> Booleans:
        """Return a mask of the rows that hold this string."""
        mask = np.zeros(len(self), np.bool_)
        for code, text in enumerate(self.dictionary):
            if from_canonical(text) == wanted:
                mask |= self.items == code  # far faster than `isin`
        return mask


@dataclass(frozen=True, slots=True)
class ObjectColumn(Column):
    """Any JSON values as Python objects, before `build_column` stores them more compactly."""

    items: NDArray[np.object_]

    @classmethod
    def of(cls, values: Column | Sequence[Value]) -> ObjectColumn:
        """Build a column from values or from another column."""
        if isinstance(values, ObjectColumn):
            return values
        items = values if isinstance(values, list) else iterate(values)  # type: ignore[arg-type]
        return cls(np.fromiter(items, np.object_, len(values)))

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[Value]:
        values: list[Value] = self.items.tolist()
        return iter(values)

    def value(self, row: int) -> Value:
        value: Value = self.items[row]
        return value

    def take(self, rows: Integers) -> ObjectColumn:
        return ObjectColumn(self.items[rows])


@dataclass(frozen=True, slots=True)
class RaggedColumn(Column):
    """Lists of 64-bit integers.

    Within a `TransactionColumn`, these lists take most of a history's memory. So `items` may be
    32-bit integers there; see `narrow_to_int32`.
    """

    offsets: Integers
    """The list of a row is `items[offsets[row] : offsets[row + 1]]`."""
    items: Integers
    present: Booleans

    def __len__(self) -> int:
        return len(self.present)

    def value(self, row: int) -> Value:
        if not self.present[row]:
            return None
        items: list[Value] = self.items[self.offsets[row] : self.offsets[row + 1]].tolist()
        return items

    def take(self, rows: Integers) -> RaggedColumn:
        new_offsets = lengths_to_offsets(np.diff(self.offsets)[rows])
        has_all_items = new_offsets[-1] == len(self.items)
        if has_all_items and _is_increasing(rows):
            # Only empty lists are dropped, so the items need no copy.
            return RaggedColumn(new_offsets, self.items, self.present[rows])
        return RaggedColumn(new_offsets, self._copy_items(rows, new_offsets), self.present[rows])

    def _copy_items(self, rows: Integers, new_offsets: Integers) -> Integers:
        """Return the lists of these rows end to end, each at its place in `new_offsets`."""
        new_items = np.empty(int(new_offsets[-1]), self.items.dtype)
        for chunk_start in range(0, len(rows), _ROWS_AT_ONCE):
            chunk_end = min(chunk_start + _ROWS_AT_ONCE, len(rows))
            lengths = np.diff(new_offsets[chunk_start : chunk_end + 1])
            old_indexes = expand_ranges(self.offsets[rows[chunk_start:chunk_end]], lengths)
            new_items[new_offsets[chunk_start] : new_offsets[chunk_end]] = self.items[old_indexes]
        return new_items


@dataclass(frozen=True, slots=True)
class TransactionColumn(Column):
    """Lists of micro-operations [f, key, value] in flat arrays, without an object for each.

    `begin`, `count` and `present` have one entry for each transaction, and the other fields one for
    each micro-operation. The rows [["append", "x", 1], ["r", "x", [1]]] and [["w", "y", 2]] are:

        begin  0  2        f        append  r     w
        count  2  1        key      x       x     y
                           scalar   1       None  2
                           listed   None    [1]   None
                           is_list  False   True  False

    Several columns may share the flat arrays, which can therefore have entries that no row uses.
    """

    begin: Integers
    count: Integers
    f: CodedColumn
    key: Column
    scalar: Column
    listed: Column
    is_list: Booleans
    present: Booleans
    """For each row, whether it has a transaction."""

    def __len__(self) -> int:
        return len(self.present)

    def value(self, row: int) -> Value:
        """Return the micro-operations of one transaction, None if missing."""
        if not self.present[row]:
            return None
        begin = int(self.begin[row])
        return [
            self._read_micro_operation(index)
            for index in range(begin, begin + int(self.count[row]))
        ]

    def _read_micro_operation(self, index: int) -> Value:
        value = self.listed.value(index) if self.is_list[index] else self.scalar.value(index)
        return [self.f.value(index), self.key.value(index), value]

    def take(self, rows: Integers) -> TransactionColumn:
        """Return a column of these rows, in this order; a row of -1 gives a missing value."""
        # As an index, -1 selects the last row. `has_row` then marks that value as missing.
        has_row = rows >= 0
        selection = replace(
            self,
            begin=self.begin[rows],
            count=np.where(has_row, self.count[rows], 0),
            present=self.present[rows] & has_row,
        )
        # Sharing saves a copy, but would let a few rows keep the large arrays in memory.
        is_shared = int(selection.count.sum()) * _MAX_SHARING_FACTOR >= len(self.is_list)
        return selection if is_shared else selection.compact()

    def indexes(self) -> Integers:
        """Return the indexes of the micro-operations of all rows, row by row."""
        return expand_ranges(self.begin, self.count)

    def compact(self) -> TransactionColumn:
        """Return the same values in arrays that hold only the micro-operations of these rows."""
        begin = compute_begins(self.count)
        uses_all_entries = int(self.count.sum()) == len(self.is_list)
        if uses_all_entries:
            is_in_place = (begin == self.begin)[self.count > 0]
            if is_in_place.all():
                return self

        indexes = self.indexes()
        columns = ("f", "key", "scalar", "listed", "is_list")
        compacted = {name: _take(getattr(self, name), indexes) for name in columns}
        return replace(self, begin=begin, **compacted)


def _is_increasing(numbers: Integers) -> bool:
    return bool((np.diff(numbers) > 0).all())


def compute_begins(lengths: Integers) -> Integers:
    """Return where adjacent ranges begin: the lengths [2, 3, 1] give [0, 2, 5]."""
    begins: Integers = np.cumsum(lengths) - lengths
    return begins


def lengths_to_offsets(count: Integers) -> Integers:
    """Return the borders of adjacent ranges: the lengths [2, 3, 1] give [0, 2, 5, 6]."""
    offsets = np.zeros(len(count) + 1, np.int64)
    np.cumsum(count, out=offsets[1:])
    return offsets


def narrow_to_int32(items: Integers) -> Integers:
    """Return the integers as int32 if all fit and none is negative, so that differences fit too.

    Only for the items of lists in a `TransactionColumn`.
    """
    fits = items.min(initial=0) >= 0 and items.max(initial=0) <= np.iinfo(np.int32).max
    return items.astype(np.int32) if fits else items


def expand_ranges(begin: Integers, count: Integers) -> Integers:
    """Return all ranges `begin[i] : begin[i] + count[i]`, concatenated into one array.

    For example, begin=[10, 20] and count=[2, 3] give [10, 11, 20, 21, 22].
    """
    # In the example, the ranges begin at the positions [0, 2] of the result. The shifts are
    # [10, 18], and the result is [10, 10, 18, 18, 18] + [0, 1, 2, 3, 4].
    shifts = begin - compute_begins(count)
    indexes = np.repeat(shifts, count)
    indexes += np.arange(len(indexes))
    return indexes


def mark_present_rows(column: Column) -> Booleans:
    """Return a mask of the rows that have a value."""
    if isinstance(column, (IntegerColumn, RaggedColumn, TransactionColumn)):
        return column.present
    is_present: Booleans = column.codes().items >= 0
    return is_present


def order_by(columns: Sequence[Integers]) -> Integers:
    """Return the row numbers sorted by these columns, like `numpy.lexsort` but faster.

    The last column is the primary sort key, and equal rows keep their order. The method depends on
    how many bits the values need:

    - If the values of a row and its row number fit into one 64-bit integer, these integers are
      sorted, and the row numbers read back from them. That is much faster than `argsort`.
    - If only the values fit, the packed integers go to `argsort`.
    - Otherwise the columns go to `lexsort`.
    """
    row_count = len(columns[0])
    if not row_count:
        return np.zeros(0, np.int64)

    lows = [int(column.min()) for column in columns]
    radixes = [int(column.max()) - low + 1 for column, low in zip(columns, lows, strict=True)]
    possible_keys = math.prod(radixes)
    if possible_keys >= 2**63:
        return np.lexsort(columns)

    sort_keys = _pack_sort_keys(columns, lows, radixes)
    is_sorted = (sort_keys[1:] >= sort_keys[:-1]).all()
    if is_sorted:
        return np.arange(row_count)

    row_bits = row_count.bit_length()
    has_room_for_rows = (possible_keys << row_bits) < 2**63
    if has_room_for_rows:
        return _argsort_in_place(sort_keys, row_bits)
    return np.argsort(sort_keys, kind="stable")


def _pack_sort_keys(
    columns: Sequence[Integers], lows: Sequence[int], radixes: Sequence[int]
) -> Integers:
    """Pack each row into a number with a digit per column; the last is the most significant.

    If both columns range from 0 to 9 (low 0, radix 10), [3, 5] and [7, 1] give [73, 15].
    """
    sort_keys = np.zeros(len(columns[0]), np.int64)
    for column, low, radix in reversed([*zip(columns, lows, radixes, strict=True)]):
        sort_keys *= radix
        sort_keys += column - low
    return sort_keys


def _argsort_in_place(sort_keys: Integers, row_bits: int) -> Integers:
    """Overwrite the keys with the row numbers in sorted order, and return them."""
    # Keep the row number in the low bits while sorting, and then drop all other bits.
    sort_keys <<= row_bits
    sort_keys |= np.arange(len(sort_keys))
    sort_keys.sort()
    sort_keys &= (1 << row_bits) - 1
    return sort_keys


def concatenate_columns(columns: Sequence[Column]) -> Column:
    """Concatenate columns, which may have different layouts.

    If all columns but the blank ones have the same layout, their arrays are concatenated. A mix of
    integers and codes becomes a coded column. Any other mix is rebuilt value by value.
    """
    layouts = {type(column) for column in columns if not _is_blank(column)}
    if not layouts:
        return build_blank_column(sum(map(len, columns)))
    if len(layouts) == 1:
        (layout,) = layouts
        columns = [
            _convert_blank(column, layout) if _is_blank(column) else column for column in columns
        ]

    # These columns are dataclasses of arrays, so `concatenate_tables` can treat them as tables.
    # Only the fields that point into other arrays have to be recomputed.
    if layouts == {IntegerColumn}:
        return concatenate_tables(columns)
    if layouts == {RaggedColumn}:
        return concatenate_tables(columns, offsets=_concatenate_offsets(columns))
    if layouts == {TransactionColumn}:
        return concatenate_tables(columns, begin=_concatenate_begins(columns))  # type: ignore[arg-type]
    if layouts <= {CodedColumn, IntegerColumn}:
        return _concatenate_coded([column.codes() for column in columns])
    return build_column([value for column in columns for value in iterate(column)])


def _concatenate_coded(columns: Sequence[CodedColumn]) -> CodedColumn:
    """Concatenate coded columns and merge their dictionaries."""
    codes_by_text: dict[str, int] = {}
    items = []
    for column in columns:
        new_codes = [
            codes_by_text.setdefault(text, len(codes_by_text)) for text in column.dictionary
        ]
        items.append(_translate_codes(column.items, new_codes))
    return CodedColumn(np.concatenate(items), tuple(codes_by_text))


def _translate_codes(codes: Codes, new_codes: list[int]) -> Codes:
    """Return `new_codes[code]` for each code. Missing values stay missing."""
    is_unchanged = new_codes == list(range(len(new_codes)))
    if is_unchanged:
        return codes
    # As an index, the missing code -1 selects the last entry.
    return np.array([*new_codes, _MISSING_CODE], np.int32)[codes]


def _is_blank(column: Column) -> bool:
    return isinstance(column, IntegerColumn) and column.is_blank


def _convert_blank(column: Column, layout: type) -> Column:
    """Return a column of this layout that has as many rows, and no values."""
    absent = np.zeros(len(column), np.bool_)
    if layout is RaggedColumn:
        # Use int32, or concatenation would convert the int32 items of other columns to int64.
        no_items = narrow_to_int32(np.zeros(0, np.int64))
        return RaggedColumn(np.zeros(len(column) + 1, np.int64), no_items, absent)
    if layout is TransactionColumn:
        nothing = build_blank_column(0)
        return TransactionColumn(
            begin=np.zeros(len(column), np.int64),
            count=np.zeros(len(column), np.int64),
            f=build_blank_coded_column(0),
            key=nothing,
            scalar=nothing,
            listed=nothing,
            is_list=np.zeros(0, np.bool_),
            present=absent,
        )
    return column if layout is IntegerColumn else build_blank_coded_column(len(column))


def _concatenate_offsets(columns: Sequence[Column]) -> Integers:
    return lengths_to_offsets(np.concatenate([np.diff(column.offsets) for column in columns]))  # type: ignore[attr-defined]


def _concatenate_begins(columns: Sequence[TransactionColumn]) -> Integers:
    """Return the `begin` of all rows, shifted past the micro-operations of earlier columns."""
    offsets = lengths_to_offsets(np.array([len(column.is_list) for column in columns]))
    begins = [column.begin + offset for column, offset in zip(columns, offsets, strict=False)]
    return np.concatenate(begins)


def take_rows[T](table: T, rows: Integers) -> T:
    """Return these rows of a table, in this order."""
    columns = {name: getattr(table, name) for name in type(table).__slots__}  # type: ignore[attr-defined]
    return type(table)(**{name: _take(column, rows) for name, column in columns.items()})


def _take(column: Any, rows: Integers) -> Any:  # noqa: ANN401 - an array or a column
    return column[rows] if isinstance(column, np.ndarray) else column.take(rows)


def concatenate_tables[T](tables: Sequence[T], **known: Column | Integers) -> T:
    """Concatenate tables. A keyword argument supplies the finished column of that name."""
    table_type = type(tables[0])
    columns: dict[str, Any] = dict(known)
    for name in table_type.__slots__:  # type: ignore[attr-defined]
        parts = [getattr(table, name) for table in tables]
        if name not in known:
            is_array = isinstance(parts[0], np.ndarray)
            columns[name] = np.concatenate(parts) if is_array else concatenate_columns(parts)
    return table_type(**columns)


def build_integer_column(values: Iterable[int | None]) -> IntegerColumn:
    """Build an integer column.

    Raises: OverflowError for an integer beyond 64 bits.
    """
    rows = values if isinstance(values, list) else list(values)
    if None not in rows:
        return IntegerColumn(np.fromiter(rows, np.int64, len(rows)), np.ones(len(rows), np.bool_))
    present = np.fromiter(map(operator.is_not, rows, itertools.repeat(None)), np.bool_, len(rows))
    items = np.fromiter([item or 0 for item in rows], np.int64, len(rows))
    return IntegerColumn(items, present)


def build_coded_column(values: Iterable[Value]) -> CodedColumn:
    """Build a dictionary column of any JSON values."""
    rows = values if isinstance(values, list) else list(values)
    if set(map(type, rows)) <= _TEXT_OR_NONE:
        return _build_text_column(rows)  # type: ignore[arg-type]
    codes_by_text: dict[str, int] = {}
    codes = [
        _MISSING_CODE
        if item is None
        else codes_by_text.setdefault(canonical(item), len(codes_by_text))
        for item in rows
    ]
    return CodedColumn(np.array(codes, np.int32), tuple(codes_by_text))


def _build_text_column(rows: Sequence[str | None]) -> CodedColumn:
    """Build a dictionary column of strings, encoding each distinct string once."""
    distinct: dict[str | None, None] = dict.fromkeys(rows)
    distinct.pop(None, None)
    codes_by_text: dict[str | None, int] = {text: code for code, text in enumerate(distinct)}
    texts = tuple(canonical(text) for text in codes_by_text)
    codes_by_text[None] = _MISSING_CODE
    codes = np.fromiter(map(codes_by_text.__getitem__, rows), np.int32, len(rows))
    return CodedColumn(codes, texts)


def build_column(values: Sequence[Value]) -> Column:
    """Build the most compact column that keeps every value exactly."""
    rows = values if isinstance(values, list) else list(values)
    types = set(map(type, rows))
    if types <= _INTEGER_OR_NONE:
        try:
            return build_integer_column(rows)  # type: ignore[arg-type]
        except OverflowError:
            return build_coded_column(rows)
    if types <= _LIST_OR_NONE:
        # A builder returns None if the lists do not fit its layout.
        return (
            _build_transaction_column(rows)
            or _build_ragged_column(rows)
            or build_coded_column(rows)
        )
    return build_coded_column(rows)


def build_blank_coded_column(length: int) -> CodedColumn:
    """Return a coded column in which all values are missing."""
    return CodedColumn(np.full(length, _MISSING_CODE, np.int32), ())


def build_blank_column(length: int) -> IntegerColumn:
    """Return an integer column in which all values are missing and which takes no memory."""
    return IntegerColumn(
        np.broadcast_to(np.int64(0), length), np.broadcast_to(np.bool_(False), length)
    )


def _build_ragged_column(values: Sequence[Value]) -> RaggedColumn | None:
    """Build a column of lists; return None if they hold anything but 64-bit integers."""
    lists: list[list[int]] = [item or [] for item in values]  # type: ignore[misc]
    flat = list(itertools.chain.from_iterable(lists))
    if not set(map(type, flat)) <= {int}:
        return None
    try:
        items = np.fromiter(flat, np.int64, len(flat))
    except OverflowError:
        return None
    offsets = lengths_to_offsets(np.fromiter(map(len, lists), np.int64, len(lists)))
    present = np.fromiter((item is not None for item in values), np.bool_, len(lists))
    return RaggedColumn(offsets, items, present)


def _build_transaction_column(values: Sequence[Value]) -> TransactionColumn | None:
    """Build a column of transactions; return None if any item is not [string, key, value]."""
    transactions: list[list[Value]] = [item or [] for item in values]  # type: ignore[misc]
    micro_operations = list(itertools.chain.from_iterable(transactions))
    if not _are_triples(micro_operations):
        return None
    names, keys, operands = map(list, zip(*micro_operations, strict=True))
    if set(map(type, names)) != {str}:
        return None

    is_list = np.fromiter(
        (type(item) is list for item in operands), np.bool_, len(micro_operations)
    )
    lengths = np.fromiter(map(len, transactions), np.int64, len(transactions))
    return TransactionColumn(
        begin=compute_begins(lengths),
        count=lengths,
        f=build_coded_column(names),
        key=build_column(keys),
        scalar=build_column([None if type(item) is list else item for item in operands]),
        listed=build_column([item if type(item) is list else None for item in operands]),
        is_list=is_list,
        present=np.fromiter((item is not None for item in values), np.bool_, len(transactions)),
    )


def _are_triples(items: Sequence[Any]) -> bool:
    """Return whether there are items, and each is a list of three values."""
    return set(map(type, items)) == {list} and set(map(len, items)) == {3}


def iterate(column: Column) -> Iterator[Value]:
    """Return an iterator over the values."""
    if isinstance(column, (IntegerColumn, ObjectColumn)):
        return iter(column)
    return (column.value(row) for row in range(len(column)))
