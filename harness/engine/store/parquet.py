"""Reading and writing histories as Parquet files, with the columns of docs/guides/histories.md.

The sizes that a file declares are checked before it is decompressed, and each distinct string is
decompressed once, however many rows hold it: 8 KB can expand to gigabytes.
"""

import stat
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
import numpy as np

from splitbrain.core.errors import MalformedHistoryError, StoreError, UsageError
from splitbrain.core.history import History
from splitbrain.core.real_dates import using_real_dates
from splitbrain.core.value import Value, from_canonical, quoted, require_value
from splitbrain.util.resource_limits import LimitError, memory_left
from splitbrain.util.untrusted_files import readable

if TYPE_CHECKING:
    import pyarrow as pa

ROWS_LIMIT = 50_000_000
FILE_LIMIT_BYTES = 4 * 1024**3
UNPACKED_LIMIT_BYTES = 16 * 1024**3
ROW_BYTES = 300
"""Approximate memory per operation while reading (measured: 310 bytes with two million)."""

COLUMNS_LIMIT = 1000
DEPTH_LIMIT = 32

_FACTS = b"splitbrain.facts"
_ROWS_IN_GROUP = 1_000_000
_ROWS_IN_PART = 250_000


def write_parquet(history: History, path: Path, facts: Mapping[str, Value]) -> None:
    """Write a history. facts: such as the initial value; stored in the file's metadata.

    Raises: StoreError when the file cannot be written.
    """
    _write([history], path, facts)


def write_parquet_parts(history: History, path: Path, facts: Mapping[str, Value]) -> None:
    """Write a history as `write_parquet` does, converting only some rows at a time."""
    count = len(history)
    parts = (
        history.take(np.arange(begin, min(count, begin + _ROWS_IN_PART)))
        for begin in range(0, count, _ROWS_IN_PART)
    )
    _write(parts if count > _ROWS_IN_PART else [history], path, facts)
    import pyarrow as pa  # noqa: PLC0415

    pa.default_memory_pool().release_unused()  # or it keeps 100 MB while the history is judged


def _write(parts: Iterable[History], path: Path, facts: Mapping[str, Value]) -> None:
    import pyarrow.parquet as pq  # noqa: PLC0415 - heavy, and only columns on disk need it

    from splitbrain.engine.store.arrow import to_arrow  # noqa: PLC0415

    tables = map(to_arrow, parts)
    first = next(tables)
    schema = first.schema.with_metadata({_FACTS: msgspec.json.encode(facts)})
    try:
        with path.open("wb") as file, pq.ParquetWriter(file, schema, compression="zstd") as writer:
            for table in chain([first], tables):
                writer.write_table(table, row_group_size=_ROWS_IN_GROUP)
    except OSError as error:
        raise StoreError(f"cannot write {path}: {error.strerror or error}") from error


def read_parquet(path: Path) -> tuple[History, Mapping[str, Value]]:
    """Read a history and its facts, including from files that other programs wrote.

    Only the columns process, f, outcome, invoke_index and complete_index are required; the others
    have defaults. Unknown columns are left to `unknown_columns`.
    Raises: UsageError if the file does not exist, MalformedHistoryError naming the column, and the
    row or operation, if it is not a history.
    """
    file, facts = _open(path)
    (history,) = _read(file, path, [range(file.metadata.num_row_groups)])
    return history, facts


def unknown_columns(path: Path) -> list[str]:
    """Return the columns of a file that a history does not have, other than the index of pandas."""
    return _list_unknown_columns(_open(path)[0])


def unknown_values(path: Path) -> list[dict[str, Value]]:
    """Return each operation's cells in `unknown_columns`; as text if JSON lacks their type."""
    from splitbrain.engine.store.string_limits import require_unfoldable  # noqa: PLC0415

    file, _ = _open(path)
    with _read_errors(path):
        table = file.read(["invoke_index", *_list_unknown_columns(file)], use_threads=False)
        table.validate(full=True)
        require_unfoldable(table, path, 0)
    with _read_errors(path), using_real_dates():
        rows = sorted(table.to_pylist(), key=lambda row: row["invoke_index"])
    return [from_canonical(msgspec.json.encode(row, enc_hook=str).decode()) for row in rows]  # type: ignore[misc]


def _list_unknown_columns(file: Any) -> list[str]:  # noqa: ANN401
    names = file.schema_arrow.names
    return [n for n in names if n not in History.__slots__ and not n.startswith("__index_level_")]


def read_parquet_parts(path: Path) -> tuple[Mapping[str, Value], int, Iterator[History]]:
    """Return the facts of a file, the number of its rows, and the history of each row group.

    Raises: as `read_parquet` does, also while the parts are read.
    """
    file, facts = _open(path)
    groups = [range(number, number + 1) for number in range(file.metadata.num_row_groups)]
    return facts, file.metadata.num_rows, _read(file, path, groups or [range(0)])


def _open(path: Path) -> tuple[Any, Mapping[str, Value]]:
    """Check a file against the limits, and return its Arrow reader and its facts."""
    import pyarrow as pa  # noqa: PLC0415
    import pyarrow.parquet as pq  # noqa: PLC0415

    with _read_errors(path):
        # Read from memory: to read a file, Arrow starts a thread of its own, and a command that
        # ended soon afterwards was once aborted because that thread was still running.
        packed = pa.BufferReader(require_file(path, FILE_LIMIT_BYTES).read_bytes())
        file = pq.ParquetFile(packed)
        _require_small(file, path)
        schema = file.schema_arrow
        _require_unique_columns(schema.names, path)

        # Open it again with all strings as dictionaries, so that repeated ones are not expanded.
        columns = [file.schema.column(number) for number in range(len(file.schema))]
        texts = [column.path for column in columns if column.physical_type == "BYTE_ARRAY"]
        return pq.ParquetFile(packed, read_dictionary=texts), _facts(schema.metadata or {}, path)


def _read(file: Any, path: Path, parts: Iterable[range]) -> Iterator[History]:  # noqa: ANN401
    """Yield a history for each range of row groups."""
    import pyarrow as pa  # noqa: PLC0415

    from splitbrain.engine.store.arrow import from_arrow  # noqa: PLC0415
    from splitbrain.engine.store.string_limits import require_unfoldable  # noqa: PLC0415

    text_bytes = 0
    for groups in parts:
        with _read_errors(path):
            _require_memory(sum(file.metadata.row_group(at).num_rows for at in groups), path)
            names = [name for name in History.__slots__ if name in file.schema_arrow.names]
            table = file.read_row_groups(groups, names, use_threads=False)
            table.validate(full=True)  # in a damaged file codes may be outside their dictionary
            # Refuse strings that would be too large once they are expanded from their dictionaries.
            # `text_bytes` is the running total for the file.
            text_bytes = require_unfoldable(table, path, text_bytes)
        # Arrow's pool holds on to freed memory. Reading and converting each leave about as much
        # there as the history itself needs, so release it after both.
        pa.default_memory_pool().release_unused()
        history = from_arrow(table, str(path))
        del table
        pa.default_memory_pool().release_unused()
        yield history


@contextmanager
def _read_errors(path: Path) -> Iterator[None]:
    import pyarrow as pa  # noqa: PLC0415

    try:
        yield
    except MemoryError:  # also an Arrow error, but not necessarily the file's fault
        raise
    except OSError as error:
        message = f"{path} cannot be read: {error.strerror or quoted(str(error), 120)}"
        raise UsageError(message) from error
    except (pa.ArrowException, ValueError, LookupError) as error:
        # Arrow also raises other errors for bad files, for instance for names that are not text.
        message = f"invalid Parquet file: {quoted(str(error), 120)}"
        raise MalformedHistoryError(message, path=path) from error


def require_file(path: Path, limit_bytes: int) -> Path:
    """Return the path of a history if it is a file within the limit.

    Raises: UsageError if there is no such file, MalformedHistoryError if it is too large.
    """
    with readable(path):
        status = path.stat()
    if not stat.S_ISREG(status.st_mode):
        raise UsageError(f"{path} is not a file")
    if status.st_size > limit_bytes:
        message = f"it has {status.st_size} bytes, over the limit of {limit_bytes}"
        raise MalformedHistoryError(message, path=path)
    return path


def _require_small(file: Any, path: Path) -> None:  # noqa: ANN401
    """Check the sizes that a file declares before anything is decompressed."""
    meta = file.metadata
    # Use only the totals of the row groups. Reading the metadata of single columns makes Arrow
    # abort the process if a damaged file has contradictory figures there.
    groups = [meta.row_group(number) for number in range(meta.num_row_groups)]
    unpacked = sum(group.total_byte_size for group in groups)
    limits = (
        (max(meta.num_rows, sum(group.num_rows for group in groups)), ROWS_LIMIT, "rows"),
        (unpacked, UNPACKED_LIMIT_BYTES, "bytes when unpacked"),
        (meta.num_columns, COLUMNS_LIMIT, "columns"),
        (
            max((_depth(field.type) for field in file.schema_arrow), default=0),
            DEPTH_LIMIT,
            "levels",
        ),
    )
    for number, limit, what in limits:
        if number > limit:
            message = f"it has {number} {what}, over the limit of {limit}"
            raise MalformedHistoryError(message, path=path)


def _require_memory(rows: int, path: Path) -> None:
    needed = ROW_BYTES * rows
    left = memory_left()
    if needed > left:
        message = f"{path}: it unfolds to {needed >> 20} MB, and the limit leaves {left >> 20} MB"
        raise LimitError(message, advice="raise it with --memory-limit")


def _require_unique_columns(names: list[str], path: Path) -> None:
    twice = next((name for name in History.__slots__ if names.count(name) > 1), None)
    if twice is not None:
        raise MalformedHistoryError(f"duplicate column {twice!r}", path=path)


def _depth(kind: pa.DataType) -> int:
    inner = [kind.field(number).type for number in range(kind.num_fields)]
    return 1 + max(map(_depth, inner), default=0)


def _facts(metadata: Mapping[bytes, bytes], path: Path) -> Mapping[str, Value]:
    try:
        facts = require_value(msgspec.json.decode(metadata.get(_FACTS, b"{}")))
    except ValueError, msgspec.MsgspecError, RecursionError:
        facts = None
    if not isinstance(facts, dict):
        raise MalformedHistoryError("its metadata hold facts that are no JSON object", path=path)
    return facts
