"""Number the values of several columns together, so that only equal values share a number.

64-bit integers and null are numbered without converting them to text. All other values are compared
by their canonical text, so that 1, True and 1.0 differ and integers of any size are exact.

Checkers can then compare values as arrays of small integers. Null always has the number 0, and some
numbers may be unused. *Singles* are columns whose cells are numbered whole. *Pairs* is a column of
[old, new], the arguments of compare-and-set, whose halves are numbered separately.

For example, the single column [7, null, 9] becomes [1, 0, 3], and the pair [7, 9] next to it
becomes the old number 1 and the new number 3.

A *code* is not such a number. It is an index into the `dictionary` of texts of one `CodedColumn`,
or `_NULL_CODE`, so the codes of different columns cannot be compared.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
import numpy as np

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Codes,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
    build_blank_coded_column,
)
from splitbrain.core.real_dates import using_real_dates
from splitbrain.core.value import Value, canonical

_INT64 = np.iinfo(np.int64)
_NULL_TEXT = "null"
_NULL_NUMBER = 0
_NULL_CODE = -1
"""The code of null. As an array index, -1 selects the last item, so the lookup tables that are
indexed by code get an extra last item for null."""
_NOT_A_PAIR = (-1, -1)
_INTEGER_CHARACTERS = re.compile(r"[-0-9,]*")
_PAIR_CHARACTERS = re.compile(r"[-0-9,\[\]nul]*")
_MAX_RANGE_PER_ITEM = 4
"""A range of integers counts as narrow if it is at most about this many times their count."""
_AT_ONCE = 1 << 16
"""How many items `_find_bounds` examines at a time, which keeps its copies small."""
_MOST_SORTED = 50_000
"""`_factorize` sorts up to this many values, and uses the hash table of pandas for more. Sorting so
few takes far less time than importing pandas."""

_INTEGER_PAIRS_DECODER = msgspec.json.Decoder(list[tuple[int | None, int | None]])
_TEXT_PAIR_DECODER = msgspec.json.Decoder(tuple[msgspec.Raw, msgspec.Raw])


class _Nullable(NamedTuple):
    """Integers, and which of them are present. The others are null."""

    items: Integers
    present: Booleans

    def take(self, indexes: Integers | Codes) -> _Nullable:
        return _Nullable(self.items[indexes], self.present[indexes])


@dataclass(frozen=True, slots=True, kw_only=True)
class NumberedValues:
    """The values of single cells, and of both halves of pairs, as numbers below `limit`.

    old, new: the halves of pairs.
    """

    singles: tuple[Integers, ...]
    """One array for each column."""
    old: Integers
    new: Integers
    malformed: Booleans
    """Pairs that are not a list of two. Their numbers have no meaning."""
    initial: int
    """The number of the initial value."""
    limit: int


def number_values(
    singles: Sequence[Column],
    pairs: Column | None = None,
    initial: Value = None,
    *,
    empty: str | None = None,
) -> NumberedValues:
    """Number the values of these columns, so that equal values get equal numbers.

    pairs: the arguments of compare-and-sets, if there are any.

    initial: the value of a key that was never written. It gets a number even if no column has it.

    empty: the canonical text of a value that is to get the same number as null, if there is one.
    """
    if pairs is None:
        pairs = build_blank_coded_column(0)
    is_initial_integer = type(initial) is int and _INT64.min <= initial <= _INT64.max
    if empty is None and (initial is None or is_initial_integer):
        columns = _read_integer_columns(singles, pairs)
        if columns is not None:
            return _number_integers(columns, initial)
    return _number_by_text(singles, pairs, initial, empty)


def number_column(column: Column) -> tuple[Integers, int]:
    """Return the number of each row's value (0 for null), and an upper bound on the numbers."""
    if isinstance(column, IntegerColumn):
        return compact_integers(column.items, column.present)
    codes = column.codes()
    return codes.items.astype(np.int64) + 1, len(codes.dictionary) + 1


def _number_integers(columns: Sequence[_Nullable], initial: Value) -> NumberedValues:
    """Number columns in one joined array. The last two columns are the halves of the pairs."""
    items = np.concatenate([column.items for column in columns], dtype=np.int64)
    present = np.concatenate([column.present for column in columns])

    # Look for the initial value first, because the numbers may overwrite `items`.
    initial_index = None if initial is None else _find_first((items == initial) & present)
    numbers, unused_number = compact_integers(items, present, out=items)
    if initial is None:
        initial_number = _NULL_NUMBER
    elif initial_index is None:
        initial_number = unused_number
    else:
        initial_number = int(numbers[initial_index])

    column_ends = np.cumsum([len(column.items) for column in columns])
    *singles, old, new = np.split(numbers, column_ends[:-1])
    return NumberedValues(
        singles=tuple(singles),
        old=old,
        new=new,
        malformed=np.zeros(len(old), np.bool_),
        initial=initial_number,
        limit=unused_number + 1,
    )


def _find_first(mask: Booleans) -> int | None:
    return int(mask.argmax()) if mask.any() else None


def _is_narrow_range(least: int, most: int, item_count: int) -> bool:
    """Return whether the range of some integers is not much larger than their count."""
    return most - least < _MAX_RANGE_PER_ITEM * item_count + 1024


def compact_integers(
    items: Integers, present: Booleans, out: Integers | None = None
) -> tuple[Integers, int]:
    """Return a small number for each integer, and a limit that is above all these numbers.

    Equal integers get the same number, from 1 on. An item that is not present gets 0.

    out: an array that may be overwritten with the numbers, to save memory.
    """
    if not present.any():
        return np.zeros(len(items), np.int64), 1
    has_nulls = not present.all()
    least, most = _find_bounds(items, present)

    # Integers in a narrow range are only shifted, so [7, 9] becomes [1, 3]. That is faster than
    # numbering them consecutively, as is necessary for a wide range.
    if _is_narrow_range(least, most, len(items)):
        numbers = np.subtract(items, least, out=out)
        numbers += 1
        highest_number = most - least + 1
    else:
        ranks, highest_number = _factorize(items)
        numbers = ranks.astype(np.int64) + 1
    if has_nulls:
        numbers *= present  # sets the nulls to 0 in place
    return numbers, highest_number + 1


def _factorize(items: Integers) -> tuple[Integers, int]:
    """Return numbers from 0 on in the order of first appearance, and how many there are."""
    if len(items) <= _MOST_SORTED:
        _, first_indexes, distinct_index_by_item = np.unique(
            items, return_index=True, return_inverse=True
        )

        # `np.unique` orders the distinct values by size. Renumber them by first appearance.
        in_order_of_appearance = np.argsort(first_indexes)
        rank_of_appearance = np.argsort(in_order_of_appearance)  # inverts the permutation
        return rank_of_appearance[distinct_index_by_item], len(first_indexes)
    with using_real_dates():
        import pandas as pd  # noqa: PLC0415 - heavy, and only sparse values need its hash table

    codes, uniques = pd.factorize(items)
    return codes, len(uniques)


def _find_bounds(items: Integers, present: Booleans) -> tuple[int, int]:
    """Return the least and the greatest present integer, without a copy of them all."""
    extremes = []
    for first in range(0, len(items), _AT_ONCE):
        part = items[first : first + _AT_ONCE]
        is_there = present[first : first + _AT_ONCE]
        used = part if is_there.all() else part[is_there]
        extremes += [int(used.min()), int(used.max())] if len(used) else []
    return min(extremes), max(extremes)


def index_distinct(items: Integers | Codes) -> tuple[Integers, Integers]:
    """Return the distinct integers in order, and the index of each item among them.

    For example, [7, 5, 7] gives [5, 7] and [1, 0, 1]. This is `numpy.unique`, except that it needs
    no sort for a narrow range. The returned indexes may be `items` itself, and not a copy.
    """
    if not len(items):
        return np.zeros(0, np.int64), np.zeros(0, np.int64)
    least = int(items.min())
    most = int(items.max())
    if not _is_narrow_range(least, most, len(items)):
        return np.unique(items, return_inverse=True)

    offsets = items - least if least else items
    is_offset_used = np.zeros(most - least + 1, np.bool_)
    is_offset_used[offsets] = True
    if is_offset_used.all():
        return np.arange(len(is_offset_used)) + least, offsets.astype(np.int64, copy=False)
    index_by_offset = np.cumsum(is_offset_used) - 1
    return np.flatnonzero(is_offset_used) + least, index_by_offset[offsets]


def rank_densely(items: Integers) -> Integers:
    """Replace each integer by its rank among the distinct integers, as `index_distinct` does."""
    return index_distinct(items)[1]


def _read_integer_columns(singles: Sequence[Column], pairs: Column) -> list[_Nullable] | None:
    """Return all columns as integers, the halves of pairs last; None if there are other values."""
    columns: list[_Nullable] = []
    for column in singles:
        integers = _read_integer_singles(column)
        if integers is None:
            return None
        columns.append(integers)
    halves = _read_integer_pairs(pairs)
    return None if halves is None else [*columns, *halves]


def _read_integer_singles(column: Column) -> _Nullable | None:
    """Return a column as integers, or None if it has other values than integers and null."""
    if isinstance(column, IntegerColumn):
        return _Nullable(column.items, column.present)
    if not isinstance(column, CodedColumn) or _begins_with_non_integer(column):
        return None

    codes, texts = _trim_dictionary(column)
    integer_by_code = _parse_integers(texts)
    if integer_by_code is None:
        return None
    items = integer_by_code[codes] if texts else np.zeros(len(codes), np.int64)
    return _Nullable(items, present=codes >= 0)


def _begins_with_non_integer(column: CodedColumn) -> bool:
    """Test only the first row, which rules out most columns of texts cheaply."""
    if not len(column) or column.items[0] == _NULL_CODE:
        return False
    return not _INTEGER_CHARACTERS.fullmatch(column.dictionary[int(column.items[0])])


def _parse_integers(texts: Sequence[str]) -> Integers | None:
    """Return canonical texts as integers; None if one of them is anything else."""
    joined = ",".join(texts)
    if not _INTEGER_CHARACTERS.fullmatch(joined):
        return None
    try:
        return np.array(msgspec.json.decode(f"[{joined}]"), np.int64)
    except OverflowError:
        return None


def _trim_dictionary(column: CodedColumn) -> tuple[Integers | Codes, Sequence[str]]:
    """Return the codes and the texts of a column.

    A selection of rows may use a small part of a large dictionary. So if there are more texts than
    rows, the unused texts are dropped, and the codes are adjusted.
    """
    if len(column.dictionary) <= len(column):
        return column.items, column.dictionary
    used = np.unique(column.items[column.items >= 0])
    codes = np.where(column.items >= 0, np.searchsorted(used, column.items), _NULL_CODE)
    return codes, [column.dictionary[code] for code in used.tolist()]


def _read_integer_pairs(column: Column) -> tuple[_Nullable, _Nullable] | None:
    """Return the old and the new halves, or None unless all rows are pairs of integers or nulls."""
    if not len(column):
        empty = _Nullable(np.zeros(0, np.int64), np.zeros(0, np.bool_))
        return empty, empty
    if isinstance(column, CodedColumn):
        return _parse_pair_texts(column)
    if not isinstance(column, RaggedColumn):
        return None

    # This column stores its lists one after the other: old, new, old, new, and so on.
    has_only_pairs = column.present.all() and (np.diff(column.offsets) == 2).all()
    if not has_only_pairs:
        return None
    all_present = np.ones(len(column), np.bool_)
    return _Nullable(column.items[0::2], all_present), _Nullable(column.items[1::2], all_present)


def _parse_pair_texts(column: CodedColumn) -> tuple[_Nullable, _Nullable] | None:
    codes, texts = _trim_dictionary(column)
    joined = ",".join(texts)
    if not _PAIR_CHARACTERS.fullmatch(joined) or (codes < 0).any():
        return None
    try:
        pairs = _INTEGER_PAIRS_DECODER.decode(f"[{joined}]")
        old = _mask_nulls([first for first, _ in pairs])
        new = _mask_nulls([second for _, second in pairs])
    except msgspec.ValidationError, OverflowError:
        return None
    return old.take(codes), new.take(codes)


def _mask_nulls(values: Sequence[int | None]) -> _Nullable:
    present = np.fromiter((item is not None for item in values), np.bool_, len(values))
    return _Nullable(np.fromiter((item or 0 for item in values), np.int64, len(values)), present)


def _number_by_text(
    singles: Sequence[Column], pairs: Column, initial: Value, empty: str | None
) -> NumberedValues:
    """Number any values by their canonical text. Each new text gets the next free number."""
    table: dict[str, int] = {_NULL_TEXT: _NULL_NUMBER}
    if empty is not None:
        table[empty] = _NULL_NUMBER
    initial_number = table.setdefault(canonical(initial), len(table))
    single_numbers = tuple(_number_single_texts(column, table) for column in singles)

    pair_numbers = _number_pair_texts(pairs, table)
    malformed = pair_numbers[:, 0] < 0
    pair_numbers[malformed] = _NULL_NUMBER
    return NumberedValues(
        singles=single_numbers,
        old=pair_numbers[:, 0],
        new=pair_numbers[:, 1],
        malformed=malformed,
        initial=initial_number,
        limit=len(table) + 1,
    )


def _number_single_texts(column: Column, table: dict[str, int]) -> Integers:
    """Return the number of each row, and add new texts to the table."""
    codes, texts = _trim_dictionary(column.codes())
    number_by_code = [table.setdefault(text, len(table)) for text in texts]
    number_by_code.append(_NULL_NUMBER)
    numbers: Integers = np.array(number_by_code, np.int32)[codes].astype(np.int64)
    return numbers


def _number_pair_texts(column: Column, table: dict[str, int]) -> Integers:
    """Return the two numbers of each row, or `_NOT_A_PAIR`, and add new texts to the table."""
    codes, texts = _trim_dictionary(column.codes())
    pair_by_code: list[tuple[int, ...]] = []
    for halves in map(_split_pair_text, texts):
        if halves is None:
            pair_by_code.append(_NOT_A_PAIR)
        else:
            pair_by_code.append(tuple(table.setdefault(half, len(table)) for half in halves))
    pair_by_code.append(_NOT_A_PAIR)  # for null
    numbers: Integers = np.array(pair_by_code, np.int64)[codes]
    return numbers


def _split_pair_text(text: str) -> tuple[str, str] | None:
    try:
        old, new = _TEXT_PAIR_DECODER.decode(text)
    except msgspec.ValidationError:
        return None
    return bytes(old).decode(), bytes(new).decode()


def mask_equal(column: Column, value: Value) -> Booleans:
    """Return a mask of the rows in which a column has this value."""
    is_equal: Booleans
    if not isinstance(column, IntegerColumn):
        coded = column.codes()
        is_equal = coded.items == _find_code(coded, value)
    elif type(value) is int and _INT64.min <= value <= _INT64.max:
        is_equal = column.present & (column.items == value)
    elif value is None:
        is_equal = ~column.present
    else:
        is_equal = np.zeros(len(column), np.bool_)
    return is_equal


def _find_code(column: CodedColumn, value: Value) -> int:
    """Return the code of a value. If the column lacks it, return a code that no row has."""
    if value is None:
        return _NULL_CODE
    text = canonical(value)
    return column.dictionary.index(text) if text in column.dictionary else len(column.dictionary)


def list_distinct_texts(column: Column) -> list[str]:
    """Return the JSON text of each value that a column has, except null."""
    coded = column.codes()
    return [coded.dictionary[code] for code in np.unique(coded.items).tolist() if code >= 0]


def select_by_json(column: Column, test: Callable[[str], object]) -> Booleans:
    """Return which rows have a value whose JSON passes a test. A missing value never does."""
    values = column.codes()
    passes_by_code = [bool(test(text)) for text in values.dictionary]
    # A missing value has the code -1, which selects the appended False.
    return np.array([*passes_by_code, False])[values.items]
