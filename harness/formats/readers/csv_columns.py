"""Splits CSV into columns with Arrow, without a Python object for each cell.

The module `cells` defines what a cell means, but is slow. So Arrow converts a column of a block if
all its cells have a form on which the two agree, such as integers or ISO dates. Otherwise `cells`
converts each distinct text once. Where `require_regular` fails, a slower reader starts the file
again.

No Python value is passed to Arrow as data, since that would import pandas.
"""

import codecs
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from pyarrow import csv

from splitbrain.core.columns import (
    Booleans,
    Column,
    IntegerColumn,
    ObjectColumn,
    build_coded_column,
    build_integer_column,
    concatenate_columns,
)
from splitbrain.engine.store.arrow import flags, numbers, present_in
from splitbrain.formats import cells
from splitbrain.formats.event_table import compact_values, join_values
from splitbrain.formats.field_names import NS_PER_UNIT, TIMES
from splitbrain.formats.lines import blocks
from splitbrain.formats.readers.table_columns import (
    CODED_COLUMNS,
    IrregularTableError,
    TableColumns,
    number_processes,
    require_regular,
)

_SAMPLE = 200
"""A conversion is tried on this many cells first. Arrow processes a whole column even if its first
cell does not fit, so a sample rules out the wrong form more cheaply."""

_TIME_COLUMNS = {name + unit: (name, unit) for name in TIMES for unit in NS_PER_UNIT}
"""Splits the name of a time: "start_ms" gives ("start", "_ms"), and "end" gives ("end", "")."""

_ITEM = r"(0|-?[1-9]\d{0,17}|null)"
_PLAIN_JSON = rf"^({_ITEM}|\[{_ITEM}(, ?{_ITEM})*\])$"
_DECIMAL = r"^(0|[1-9]\d{0,14})([.,]\d{1,20})?$"
_WHOLE = r"^\d+(\.0+)?$"
# In 1,234 the comma may separate either decimals or thousands.
_AMBIGUOUS_COMMA = r"^[1-9]\d{0,2},\d{3}$"
_DAY_FIRST = r"^(\d\d)\.(\d\d)\.(\d{4})"
_DATE = r"^(19|20|21)\d\d-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d{1,9})?"
_ZONE = r"(Z|[+-]\d\d(:?\d\d)?)"


def read_columns(
    path: Path, positions: Mapping[str, int], *, delimiter: str, width: int, header_line: int
) -> TableColumns:
    """Read the rows below the header. positions: of the wanted columns, among `width` in all.

    Raises: IrregularTableError, MalformedHistoryError or OverflowError to give up.
    """
    table = TableColumns(path)
    parts: dict[str, list[Column]] = {}
    try:
        for block in _split_blocks(path, delimiter, width, header_line):
            for name, position in positions.items():
                texts = block.column(position).combine_chunks()
                if name in _TIME_COLUMNS:
                    time, unit = _TIME_COLUMNS[name]
                    parts.setdefault(time, []).append(_convert_times(texts, time, unit, table))
                else:
                    parts.setdefault(name, []).append(_convert_values(texts, name, table))
    except pa.ArrowInvalid as error:
        raise IrregularTableError from error

    require_regular(bool(parts))
    for name in list(parts):
        join = concatenate_columns if name in CODED_COLUMNS else join_values
        table.columns[name] = join(parts.pop(name))
    return table


def _split_blocks(path: Path, delimiter: str, width: int, header_line: int) -> Iterator[pa.Table]:
    """Yield the cells of each block as texts, null if they are empty."""
    names = [str(position) for position in range(width)]
    parsing = csv.ParseOptions(delimiter=delimiter, newlines_in_values=True)
    as_texts = csv.ConvertOptions(
        column_types=dict.fromkeys(names, pa.string()), strings_can_be_null=True, null_values=[""]
    )
    empty_row = f"\n{delimiter * (width - 1)}\n".encode()

    for first_line, block in blocks(path):
        rows = _skip_lines(block, header_line + 1 - first_line)
        require_regular(b"\0" not in rows and not rows.startswith(codecs.BOM_UTF8))

        # Append an empty row as a sentinel. If the block ends inside a quoted cell, the sentinel
        # becomes part of that cell, so the parsed table does not end with an empty row.
        rows += empty_row
        reading = csv.ReadOptions(column_names=names, use_threads=False, block_size=len(rows))
        table = csv.read_csv(pa.BufferReader(rows), reading, parsing, as_texts)
        has_empty_row = len(table) > 0 and not table.column(width - 1)[-1].is_valid
        require_regular(has_empty_row)
        if len(table) > 1:
            yield table.slice(0, len(table) - 1)


def _skip_lines(text: bytes, count: int) -> bytes:
    """Return a text without its first `count` lines; all of it if `count` is not positive."""
    for _ in range(count):
        text = text.partition(b"\n")[2]
    return text


def _convert_values(texts: pa.Array, name: str, table: TableColumns) -> Column:
    """Return a column that does not hold times.

    `CODED_COLUMNS`, such as "f" and "node", have few distinct values, and are kept as indexes into
    a list of those. Other columns become integers if possible, or else objects.
    """
    require_regular(name != "process" or not texts.null_count)
    if name not in CODED_COLUMNS and (column := _parse_integers(texts)) is not None:
        return column

    # Parse each distinct text once. The cells a, b, (empty), a give the values [a, b, None] and the
    # indexes [0, 1, 2, 0], with which `take` restores the whole column.
    encoded = texts.dictionary_encode()
    distinct_values = _parse_distinct_texts(encoded.dictionary, table)
    values_and_null = [*distinct_values, None]
    value_indexes = numbers(encoded.indices, missing=len(distinct_values)).astype(np.int64)
    if name in CODED_COLUMNS:
        return build_coded_column(values_and_null).take(value_indexes)
    if name == "process":
        return number_processes(distinct_values).take(value_indexes)
    return compact_values(values_and_null).take(value_indexes)


def _parse_distinct_texts(texts: pa.Array, table: TableColumns) -> list[Any]:
    """Return the value of each text, and record in `table` whether one may be nested.

    Plain texts, which are integers and flat lists of them, are decoded together as one JSON array.
    """
    items = ObjectColumn.of(texts.to_pylist()).items
    is_plain = _match(texts, _PLAIN_JSON)
    plain_values = msgspec.json.decode(f"[{','.join(items[is_plain])}]")
    other_values = _parse_cells(items[~is_plain].tolist())
    # Give up at a number that a spreadsheet may have rounded, such as 1.23E+15.
    require_regular(not any(map(cells.is_rounded, other_values)))
    table.may_be_nested |= not {list, dict}.isdisjoint(map(type, other_values))

    items[is_plain] = ObjectColumn.of(plain_values).items
    items[~is_plain] = ObjectColumn.of(other_values).items
    return list(items)


def _parse_cells(texts: list[str | None]) -> list[Any]:
    """Return the values of cells. Give up at a carriage return, which the slow reader converts."""
    require_regular("\r" not in "".join(filter(None, texts)))
    return cells.parse_column(texts)


def _parse_integers(texts: pa.Array) -> IntegerColumn | None:
    """Parse integers; return None if a cell has anything else, including 007 or 0x7."""
    try:
        texts[:_SAMPLE].cast(pa.int64())  # only to fail early
        parsed = texts.cast(pa.int64())
    except pa.ArrowInvalid:
        return None
    return _to_column(parsed) if parsed.cast(pa.string()).equals(texts) else None


def _convert_times(texts: pa.Array, name: str, unit: str, table: TableColumns) -> IntegerColumn:
    """Return a column of times in nanoseconds."""
    column = _parse_integers(texts)
    if column is not None and _are_ordinary_times(column.items, unit):
        return IntegerColumn(column.items * NS_PER_UNIT[unit], column.present)
    column = _parse_dates(texts) or _parse_decimals(texts, unit)
    if column is not None:
        return column

    times: list[int | None] = []
    for cell in _parse_cells(texts.to_pylist()):
        if cell is None:
            times.append(None)
        elif name == "end" and cells.is_infinite_end(cell):
            table.has_infinite_end = True
            times.append(None)
        else:
            require_regular(not cells.is_rounded(cell))
            times.append(cells.parse_time_ns(cell, name, unit, table.path, line=0))
    return build_integer_column(times)


def _are_ordinary_times(times: NDArray[Any], unit: str) -> bool:
    """Return whether all times fit into 64 bits as nanoseconds, and none can mean "never".

    Some files give a largest integer, such as 2**31 - 1, as the end of an unfinished operation.
    """
    limit = cells.MIN_INFINITE_END / NS_PER_UNIT[unit]
    if times.min() <= -limit or times.max() >= limit:
        return False
    return not np.isin(times, list(cells.LARGEST_INTEGERS)).any()


def _parse_dates(texts: pa.Array) -> IntegerColumn | None:
    """Parse dates into nanoseconds; return None unless all cells are dates of the same form."""
    # First rewrite 31.01.2026, 2026/01/31 and decimal commas to the ISO form.
    if _all_match(texts[:_SAMPLE], _DAY_FIRST):
        texts = pc.replace_substring_regex(texts, _DAY_FIRST, r"\3-\2-\1", max_replacements=1)
    elif _all_match(texts[:_SAMPLE], "/"):
        texts = pc.replace_substring(texts, "/", "-")
    if _match(texts[:_SAMPLE], ",").any():
        texts = pc.replace_substring(texts, ",", ".")

    for pattern, zone in ((f"{_DATE}$", None), (f"{_DATE}{_ZONE}$", "UTC")):
        if _all_match(texts, pattern):
            return _to_column(texts.cast(pa.timestamp("ns", zone)).cast(pa.int64()))
    return None


def _parse_decimals(texts: pa.Array, unit: str) -> IntegerColumn | None:
    """Parse times such as 1.5 or 1,5 into nanoseconds; return None if a cell has anything else."""
    if not unit or not _all_match(texts, _DECIMAL) or _match(texts, _AMBIGUOUS_COMMA).any():
        return None
    times = numbers(pc.replace_substring(texts, ",", ".").cast(pa.float64()))
    if not _are_ordinary_times(times, unit):
        return None

    # Whole numbers are multiplied as integers, since a float would lose their last digits.
    exact = times.astype(np.int64) * NS_PER_UNIT[unit]
    rounded = np.rint(times * NS_PER_UNIT[unit]).astype(np.int64)
    return IntegerColumn(np.where(_match(texts, _WHOLE), exact, rounded), present_in(texts))


def _match(texts: pa.Array, pattern: str) -> Booleans:
    """Return a NumPy mask of the cells that match and are not empty."""
    return flags(pc.match_substring_regex(texts, pattern)) & present_in(texts)


def _all_match(texts: pa.Array, pattern: str) -> bool:
    """Return whether all cells match that are not empty."""
    parts = (texts[:_SAMPLE], texts)
    return not any(pc.match_substring_regex(part, pattern).false_count for part in parts)


def _to_column(array: pa.Array) -> IntegerColumn:
    """Convert from Arrow to NumPy: the integers, and a mask of the cells that are not empty."""
    return IntegerColumn(numbers(array).astype(np.int64), present_in(array))
