"""Conversion between the columns of a history and an Arrow table, without loss.

docs/guides/histories.md lists the type of each column. Arrays go straight to and from Arrow's
memory: its own conversions import pandas on first use, which takes longer than reading or writing
most histories, and can crash a test that has replaced `datetime`.

    column               holds                               in Arrow
    IntegerColumn        integers                            int64
    RaggedColumn         lists of integers                   large list of int64
    TransactionColumn    lists of reads and writes           large list of structs
    CodedColumn          indexes into distinct JSON texts    dictionary of strings

In a column, `items` has the numbers, and `present` is false for null rows. A `CodedColumn` has the
index -1 for null instead. For example:

    5, null, 7      IntegerColumn    items [5, 0, 7], present [True, False, True]
    [1, 2], [3]     RaggedColumn     items [1, 2, 3], offsets [0, 2, 3], present [True, True]
    "a", null, "a"  CodedColumn      items [0, -1, 0], dictionary ('"a"',)
"""

from dataclasses import replace
from io import BytesIO
from typing import Any, NoReturn

import msgspec
import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from splitbrain.core.columns import (
    CodedColumn,
    Column,
    IntegerColumn,
    RaggedColumn,
    TransactionColumn,
    build_blank_coded_column,
    build_column,
    lengths_to_offsets,
    narrow_to_int32,
)
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history import OK_CODE, OPEN, OUTCOMES, History
from splitbrain.core.operation import tidy_word
from splitbrain.core.real_dates import using_real_dates
from splitbrain.core.value import Value, canonical, from_canonical, quoted, require_value

_JSON_MARK = {b"splitbrain": b"json"}
"""The metadata of a field whose strings are encoded JSON rather than plain text."""


def to_arrow(history: History) -> pa.Table:
    """Return the columns of a history as an Arrow table."""
    outcomes = CodedColumn(
        history.outcome.astype(np.int32), tuple(canonical(item.value) for item in OUTCOMES)
    )
    # An operation that never completed has the index `OPEN`, which becomes null.
    complete = IntegerColumn(history.complete_index, history.complete_index != OPEN)
    arrays: dict[str, Any] = {
        "process": _array(history.process),
        "session": _array(history.session),
        "f": _encode_texts(history.f),
        "outcome": _encode_texts(outcomes),
        "invoke_index": _array(history.invoke_index),
        "complete_index": _encode_integers(complete),
        "key": _encode_values(history.key),
        "argument": _encode_values(history.argument),
        "result": _encode_values(history.result),
        "applied": _array(history.applied),
        "version": _encode_integers(history.version),
        "node": _encode_texts(history.node),
        "start_ns": _array(history.start_ns),
        "end_ns": _encode_integers(history.end_ns),
        "error": _encode_texts(history.error),
    }
    fields = [
        _field(name, getattr(history, name), array)
        if name in ("key", "argument", "result")
        else pa.field(name, array.type)
        for name, array in arrays.items()
    ]
    return pa.table(list(arrays.values()), schema=pa.schema(fields))


def _field(name: str, column: Column, array: Any) -> Any:  # noqa: ANN401
    """Return the Arrow field of a column of values, marked if its strings are JSON."""
    return pa.field(
        name, array.type, metadata=_JSON_MARK if isinstance(column, CodedColumn) else None
    )


def _array(items: NDArray[Any], present: NDArray[np.bool_] | None = None) -> Any:  # noqa: ANN401
    """Return numbers or booleans as an Arrow array, with nulls where they are not present."""
    buffers = [None if present is None else _buffer(present), _buffer(items)]
    return pa.Array.from_buffers(pa.from_numpy_dtype(items.dtype), len(items), buffers)


def _buffer(items: NDArray[Any]) -> Any:  # noqa: ANN401
    if items.dtype == np.bool_:
        items = np.packbits(items, bitorder="little")
    return pa.py_buffer(np.ascontiguousarray(items))


def _make_string_array(texts: list[str]) -> Any:  # noqa: ANN401
    content = BytesIO()  # filled one by one, so that there is never a second copy of all texts
    lengths = np.fromiter((content.write(text.encode()) for text in texts), np.int64, len(texts))
    offsets = lengths_to_offsets(lengths).astype(np.int32, casting="same_value")  # up to 2 GB
    data = pa.py_buffer(content.getvalue())
    return pa.StringArray.from_buffers(len(texts), _buffer(offsets), data)


def _encode_integers(column: IntegerColumn) -> Any:  # noqa: ANN401 - the library's types are its own
    return _array(column.items, column.present)


def _make_dictionary_array(column: CodedColumn, texts: list[str]) -> Any:  # noqa: ANN401
    codes = _array(column.items, column.items >= 0)
    return pa.DictionaryArray.from_arrays(codes, _make_string_array(texts))


def _encode_texts(column: CodedColumn) -> Any:  # noqa: ANN401
    """Encode a column of strings as plain text, without the quotes of their JSON form."""
    return _make_dictionary_array(column, [str(from_canonical(text)) for text in column.dictionary])


def _encode_values(column: Column) -> Any:  # noqa: ANN401
    """Encode a column of arbitrary values. Those without a compact form stay JSON texts."""
    if isinstance(column, IntegerColumn):
        return _encode_integers(column)
    if isinstance(column, RaggedColumn):
        return pa.LargeListArray.from_arrays(
            _array(column.offsets),
            _array(column.items.astype(np.int64, copy=False)),
            mask=_array(~column.present),
        )
    if isinstance(column, TransactionColumn):
        return _encode_transactions(column)
    coded = column.codes()
    return _make_dictionary_array(coded, list(coded.dictionary))


def _encode_transactions(column: TransactionColumn) -> Any:  # noqa: ANN401
    """Return lists of structs with the fields f, key, and the value in `listed` or `scalar`.

    Each struct is one micro-operation. ["r", "x", [1]] has its value in `listed`, because that is a
    list, and ["w", "y", 2] has it in `scalar`. The other field is null.
    """
    column = column.compact()  # drops the micro-operations that no row uses
    parts = {"key": column.key, "scalar": column.scalar, "listed": column.listed}
    arrays = {name: _encode_values(part) for name, part in parts.items()}
    fields = [_field(name, part, arrays[name]) for name, part in parts.items()]
    f = _encode_texts(column.f)
    micro = pa.StructArray.from_arrays(
        [f, *arrays.values()], fields=[pa.field("f", f.type), *fields]
    )
    return pa.LargeListArray.from_arrays(
        _array(lengths_to_offsets(column.count)), micro, mask=_array(~column.present)
    )


def from_arrow(table: pa.Table, source: str) -> History:
    """Build a history from an Arrow table.

    source: the name of the table in error messages.
    Raises: MalformedHistoryError.
    """
    reader = _Reader(table, source)
    rows = table.num_rows
    outcome = reader.outcomes()
    process = reader.required_integers("process")
    history = History(
        process=process,
        session=reader.required_integers("session") if reader.has("session") else process,
        f=reader.texts("f", is_needed=True),
        outcome=outcome,
        invoke_index=reader.required_integers("invoke_index"),
        complete_index=reader.open_ended("complete_index"),
        key=reader.values("key"),
        argument=reader.values("argument"),
        result=reader.values("result"),
        # `applied` has no meaning for failed and unknown operations, as in the other formats.
        applied=reader.flags("applied") | (outcome != OK_CODE),
        version=reader.integers("version"),
        node=reader.texts("node"),
        start_ns=reader.required_integers("start_ns")
        if reader.has("start_ns")
        else np.zeros(rows, np.int64),
        end_ns=reader.integers("end_ns"),
        error=reader.texts("error"),
    )
    if (np.diff(history.invoke_index) < 0).any():
        history = history.take(np.argsort(history.invoke_index, kind="stable"))
    try:
        history.validate()
    except MalformedHistoryError as error:
        # Replace the location at the start of the message by one that names the table.
        message = str(error).partition(": ")[2]
        raise MalformedHistoryError(message, path=source, operation=error.operation) from error
    return history


class _Reader:
    """Reads the columns of a table and refuses values that cannot be kept exactly."""

    def __init__(self, table: pa.Table, source: str) -> None:
        self._table = table
        self._source = source
        self._rows = int(table.num_rows)

    def has(self, name: str) -> bool:
        """Return whether the table has a column of this name."""
        return name in self._table.column_names

    def integers(self, name: str, *, is_needed: bool = False) -> IntegerColumn:
        """Return a column of integers; a missing column reads as all null."""
        if not self.has(name):
            if is_needed:
                self._refuse(f"there is no column {name!r}")
            return IntegerColumn(np.zeros(self._rows, np.int64), np.zeros(self._rows, np.bool_))
        column = self._get_array(name)
        kind = column.type
        if pa.types.is_null(kind):
            column = column.cast(pa.int64())
        elif not pa.types.is_integer(kind):
            self._refuse(f"the column {name!r} is of type {kind}: it must be of integers")
        try:
            column = column.cast(pa.int64())
        except pa.ArrowInvalid:
            self._refuse(f"the column {name!r} holds an integer of more than 64 bits")
        return IntegerColumn(numbers(column).astype(np.int64, copy=False), present_in(column))

    def required_integers(self, name: str) -> NDArray[np.int64]:
        """Return a column of integers without nulls."""
        column = self.integers(name, is_needed=True)
        self._require_all(name, column.present)
        return column.items

    def open_ended(self, name: str) -> NDArray[np.int64]:
        """Return a column of event indexes, with `OPEN` for null."""
        column = self.integers(name, is_needed=True)
        return np.where(column.present, column.items, OPEN)

    def flags(self, name: str) -> NDArray[np.bool_]:
        """Return a column of booleans; a missing column reads as all true."""
        if not self.has(name):
            return np.ones(self._rows, np.bool_)
        column = self._get_array(name)
        if not pa.types.is_boolean(column.type):
            self._refuse(f"the column {name!r} is of type {column.type}: it must be true or false")
        self._require_all(name, present_in(column))
        return flags(column)

    def texts(self, name: str, *, is_needed: bool = False) -> CodedColumn:
        """Return a column of strings."""
        if not self.has(name):
            if is_needed:
                self._refuse(f"there is no column {name!r}")
            return build_blank_coded_column(self._rows)
        codes, dictionary = self._read_dictionary(name)
        if is_needed:
            self._require_all(name, codes >= 0)
        return CodedColumn(codes, tuple(map(canonical, dictionary)))

    def outcomes(self) -> NDArray[np.int8]:
        """Return the outcomes as codes."""
        column = self.texts("outcome", is_needed=True)
        outcome_words = [outcome.value for outcome in OUTCOMES]
        words = [tidy_word(str(from_canonical(text))) for text in column.dictionary]
        for code, text in enumerate(column.dictionary):
            if words[code] not in outcome_words:
                row = np.flatnonzero(column.items == code)
                if len(row):
                    self._refuse(
                        f"the outcome is {quoted(text)}: it is ok, fail or info", int(row[0])
                    )

        # The dictionary may still hold texts that are not outcomes. No row uses them, as checked
        # above, so they can get any code.
        codes_by_text = [outcome_words.index(it) if it in outcome_words else 0 for it in words]
        return np.array(codes_by_text, np.int8)[column.items]

    def values(self, name: str) -> Column:
        """Return a column of arbitrary values."""
        if not self.has(name):
            return build_blank_coded_column(self._rows)
        field = self._table.schema.field(name)
        if pa.types.is_integer(field.type) or pa.types.is_null(field.type):
            column = self.integers(name)
            return column if column.present.any() else build_blank_coded_column(self._rows)
        if pa.types.is_floating(field.type):
            self._reject_rounded_integers(name)
        if (field.metadata or {}).get(b"splitbrain") == b"json":
            return self._read_json(name)
        if _is_text(field.type):
            return self.texts(name)
        if pa.types.is_large_list(field.type):
            return self._read_lists(name, field.type.value_type)
        return self._read_objects(name)

    def _read_lists(self, name: str, item_type: pa.DataType) -> Column:
        """Return a column of lists, in a compact form if `to_arrow` could have written it."""
        if pa.types.is_int64(item_type):
            lists = self._read_ragged(name)
            if lists is not None:
                return lists
        if pa.types.is_struct(item_type):
            field_names = [field.name for field in item_type]
            if field_names == ["f", "key", "scalar", "listed"]:
                return self._read_transactions(name)
        return self._read_objects(name)

    def _reject_rounded_integers(self, name: str) -> None:
        """Refuse a column of floats that seems to have been one of integers.

        pandas converts integers to floats if their column has nulls. That rounds large ones: 2**53
        + 1 becomes 2**53. Such a column has nulls and otherwise only whole numbers.
        """
        column = self._get_array(name)
        floats = np.asarray(column.drop_null(), dtype=np.float64)
        if column.null_count and len(floats) and (floats == np.floor(floats)).all():
            self._refuse(
                f"the column {name!r} has gaps and holds whole floats, which integers become in "
                "pandas: its type 'Int64' keeps them"
            )

    def _read_ragged(self, name: str) -> RaggedColumn | None:
        """Return a column of lists of integers; None if a list contains a null."""
        column = self._get_array(name)
        present = present_in(column)
        offsets, items = _flatten_lists(column, present)
        if items.null_count:
            return None
        return RaggedColumn(offsets, numbers(items).astype(np.int64, copy=False), present)

    def _read_transactions(self, name: str) -> TransactionColumn:
        """Undo `_encode_transactions`, by reading all micro-operations as a table of their own."""
        column = self._get_array(name)
        present = present_in(column)
        offsets, micro = _flatten_lists(column, present)
        inner = pa.table(micro.flatten(), schema=pa.schema(list(micro.type)))
        reader = _Reader(inner, self._source)
        listed = reader.values("listed")
        if isinstance(listed, RaggedColumn):
            # These lists take most of a history's memory.
            listed = replace(listed, items=narrow_to_int32(listed.items))
        return TransactionColumn(
            begin=offsets[:-1],
            count=np.diff(offsets),
            f=reader.texts("f", is_needed=True),
            key=reader.values("key"),
            scalar=reader.values("scalar"),
            listed=listed,
            is_list=present_in(inner.column("listed").chunk(0)),
            present=present,
        )

    def _read_json(self, name: str) -> CodedColumn:
        codes, dictionary = self._read_dictionary(name)
        for text in dictionary:
            try:
                value = require_value(from_canonical(text))
                is_canonical = value is not None and canonical(value) == text
            except ValueError, msgspec.MsgspecError, RecursionError:
                is_canonical = False
            if not is_canonical:
                self._refuse(
                    f"the column {name!r} holds {quoted(text)}, which is not canonical JSON"
                )
        return CodedColumn(codes, tuple(dictionary))

    def _read_objects(self, name: str) -> Column:
        with using_real_dates():
            items = self._get_array(name).to_pylist()
        rows: list[Value] = []
        for row, item in enumerate(items):
            try:
                rows.append(require_value(item))
            except ValueError as error:
                self._refuse(f"the column {name!r} holds an invalid value: {error}", row)
        return build_column(rows)

    def _read_dictionary(self, name: str) -> tuple[NDArray[np.int32], list[str]]:
        """Return the code of each row (-1 for null), and the distinct strings that codes index."""
        column = self._get_array(name)
        if pa.types.is_null(column.type):
            return np.full(self._rows, -1, np.int32), []
        if not _is_text(column.type):
            self._refuse(f"the column {name!r} is of type {column.type}: it must be of strings")
        if not pa.types.is_dictionary(column.type):
            column = column.dictionary_encode()
        texts = column.dictionary.to_pylist()

        # Arrow allows nulls and duplicates in a dictionary. Encoding it again removes them.
        if None in texts or len(set(texts)) < len(texts):
            column = column.dictionary.take(column.indices).dictionary_encode()
            texts = column.dictionary.to_pylist()
        return numbers(column.indices.cast(pa.int32()), missing=-1).astype(np.int32), texts

    def _get_array(self, name: str) -> Any:  # noqa: ANN401
        """Return a column as one contiguous array."""
        column = self._table.column(name)
        if column.num_chunks == 1:  # combining would copy it
            return column.chunk(0)
        if column.num_chunks == 0:  # combining would import pandas
            return pa.nulls(0, column.type)
        return column.unify_dictionaries().combine_chunks()

    def _require_all(self, name: str, present: NDArray[np.bool_]) -> None:
        if not present.all():
            self._refuse(f"the column {name!r} is empty", int(np.argmin(present)))

    def _refuse(self, message: str, row: int | None = None) -> NoReturn:
        line = message if row is None else f"row {row}: {message}"
        raise MalformedHistoryError(line, path=self._source)


def _flatten_lists(column: Any, present: NDArray[np.bool_]) -> tuple[NDArray[np.int64], Any]:  # noqa: ANN401
    """Return the offsets of an Arrow column's lists, and all their items in one array."""
    arrow_offsets = numbers(column.offsets)
    offsets = lengths_to_offsets(np.where(present, np.diff(arrow_offsets), 0))

    # Arrow allows a null list to occupy items. If none does, a slice will do instead of a copy.
    begin = arrow_offsets[0]
    end = arrow_offsets[-1]
    item_count = offsets[-1]
    if end - begin == item_count:
        return offsets, column.values[begin:end]
    return offsets, column.flatten()


def _is_text(kind: pa.DataType) -> bool:
    inner = kind.value_type if pa.types.is_dictionary(kind) else kind
    return bool(pa.types.is_string(inner) or pa.types.is_large_string(inner))


def numbers(array: Any, missing: int = 0) -> NDArray[np.integer[Any]]:  # noqa: ANN401 - of Arrow
    """Return an array of integers, with `missing` in place of null."""
    kind = np.dtype(array.type.to_pandas_dtype())
    # An Arrow array may be a slice of a larger buffer.
    own_part = slice(array.offset, array.offset + len(array))
    items: NDArray[np.integer[Any]] = np.frombuffer(_memory(array), kind)[own_part]
    return np.where(present_in(array), items, kind.type(missing)) if array.null_count else items


def flags(array: Any) -> NDArray[np.bool_]:  # noqa: ANN401
    """Return an array of booleans that has no nulls."""
    end = array.offset + len(array)
    bits = np.unpackbits(np.frombuffer(_memory(array), np.uint8), count=end, bitorder="little")
    return bits[array.offset :].view(np.bool_)


def present_in(array: Any) -> NDArray[np.bool_]:  # noqa: ANN401
    """Return a mask of the items that are not null, for an array of any type."""
    return flags(array.is_valid())


def _memory(array: Any) -> Any:  # noqa: ANN401
    """Return the data buffer of an array. Buffer 0 is the bitmap of its nulls."""
    memory = array.buffers()[1]
    return b"" if memory is None else memory
