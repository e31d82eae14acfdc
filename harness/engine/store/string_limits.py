"""Limits for the size of an Arrow table's strings once each row has its own copy.

A dictionary stores a string once for all rows that hold it, but checkers process it for each row.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.engine.store.arrow import numbers

TEXT_LIMIT_BYTES = 16 * 1024**2
TEXTS_LIMIT_BYTES = 2 * 1024**3
"""The limits for a line and for a whole file of a history in text format."""


def require_unfoldable(table: pa.Table, path: Path, total: int = 0) -> int:
    """Refuse a table whose strings are too long, individually or in total; return the total.

    total: of the tables before it in the same file.
    Raises: MalformedHistoryError naming the column.
    """
    for name in table.column_names:
        for chunk in table.column(name).chunks:
            for lengths in _lengths(chunk):
                longest = int(lengths.max(initial=0))
                total += int(lengths.sum())
                if longest > TEXT_LIMIT_BYTES:
                    _refuse(f"a string of {longest} bytes", TEXT_LIMIT_BYTES, name, path)
                if total > TEXTS_LIMIT_BYTES:
                    _refuse(f"{total} bytes of strings when decoded", TEXTS_LIMIT_BYTES, name, path)
    return total


def _refuse(what: str, limit: int, column: str, path: Path) -> None:
    message = f"with the column {column!r} it has {what}, over the limit of {limit}"
    raise MalformedHistoryError(message, path=path)


def _lengths(array: Any) -> Iterator[NDArray[np.integer[Any]]]:  # noqa: ANN401
    """Yield the length of each string in an array, at any nesting depth."""
    kind = array.type
    if not _has_texts(kind):
        return
    if pa.types.is_dictionary(kind):
        yield numbers(pc.binary_length(array.dictionary))[numbers(array.indices.drop_null())]
    elif _has_length(kind):
        yield numbers(pc.binary_length(array))
    elif pa.types.is_map(kind):
        yield from _lengths(array.keys)
        yield from _lengths(array.items)
    elif pa.types.is_struct(kind):
        for part in array.flatten():
            yield from _lengths(part)
    elif pa.types.is_nested(kind):
        yield from _lengths(array.flatten())


def _has_texts(kind: pa.DataType) -> bool:
    """Return whether a type holds strings at any nesting depth; other types need no check."""
    if pa.types.is_dictionary(kind):
        return _has_length(kind.value_type)
    inner = [kind.field(number).type for number in range(kind.num_fields)]
    return _has_length(kind) or any(map(_has_texts, inner))


def _has_length(kind: pa.DataType) -> bool:
    type_checks = (pa.types.is_string, pa.types.is_large_string, pa.types.is_binary)
    return any(is_kind(kind) for is_kind in (*type_checks, pa.types.is_large_binary))
