"""Traces on disk: written as they come, and read a part at a time.

A trace of some hours has more records than fit into memory, so every pass decodes the file again.

The first line of a file names the node and lists the gaps, which are texts that say where records
are missing. Each further line is one record in JSON. `read_trace` divides the lines into blocks,
and notes which events each block has, so that a search for rare events can skip most blocks.
"""

import shutil
import tempfile
from array import array
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import batched
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, overload

import msgspec

from splitbrain.analysis.trace_events import IndexedRecords, Record, event_of
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Trace
from splitbrain.core.value import DEPTH_LIMIT, Value
from splitbrain.util.resource_limits import no_collection
from splitbrain.util.untrusted_files import decode_json, is_cut, open_regular, readable

BLOCK_BYTES = 256 * 1024
"""About so much of a file is decoded at once."""

_WRITTEN_AT_ONCE = 1000
# How the first line of a trace file begins.
_HEAD = b'{"trace":'
# The text of the gap that is reported for a truncated file.
_CUT = "its file ends within a record"
_NOT_OPENING = bytes(set(range(256)) - set(b"[{\n"))
"""All bytes but opening brackets and the newline."""

_decode_lines = msgspec.json.Decoder().decode_lines
_encode_lines = msgspec.json.Encoder().encode_lines


class _Block(NamedTuple):
    """Where a block lies among the records, and among the bytes of the file."""

    first_row: int
    begin_offset: int
    end_offset: int


class StoredRecords(IndexedRecords):
    """The records of a trace file, decoded whenever they are used.

    The block that was last looked up stays in memory. For a short file, that is all its records.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.counts: Counter[str] = Counter()
        self._blocks: list[_Block] = []
        self._blocks_with: dict[str, array[int]] = defaultdict(lambda: array("I"))
        """For each event name, the numbers of the blocks that contain such a record."""
        self._length = 0
        self._cache: tuple[int | None, Sequence[Record]] = None, ()
        """The number and the records of the block that was last looked up."""

    def add_block(self, begin: int, end: int, records: Sequence[Record]) -> None:
        """Add the next block of the file."""
        counts = Counter(map(event_of, records))
        self.counts.update(counts)
        for event in counts:
            self._blocks_with[event].append(len(self._blocks))
        self._blocks.append(_Block(self._length, begin, end))
        self._length += len(records)

    def around(self, events: Collection[str]) -> Iterator[Record]:
        """Yield the records of the blocks that have one of these events."""
        for number in sorted({at for event in events for at in self._blocks_with.get(event, ())}):
            yield from self._look_up_block(number)

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[Record]:
        # A file of one block is served from the cache. A longer one is streamed without caching.
        if len(self._blocks) < 2:
            yield from self._look_up_block(0)
            return
        with open_regular(self.path) as file:
            for number in range(len(self._blocks)):
                yield from self._read(file, number)

    @overload
    def __getitem__(self, at: int) -> Record: ...
    @overload
    def __getitem__(self, at: slice) -> tuple[Record, ...]: ...
    def __getitem__(self, at: int | slice) -> Record | tuple[Record, ...]:
        all_rows = range(self._length)
        if isinstance(at, slice):
            return tuple(self[row] for row in all_rows[at])
        row = all_rows[at]  # this resolves a negative index, and raises IndexError
        number = bisect_right(self._blocks, row, key=lambda block: block.first_row) - 1
        return self._look_up_block(number)[row - self._blocks[number].first_row]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Sequence):
            return NotImplemented
        return len(self) == len(other) and all(map(dict.__eq__, self, other, strict=False))  # type: ignore[arg-type]

    __hash__ = None  # type: ignore[assignment]

    def __reduce__(self) -> tuple[Any, ...]:
        # Pickle the records themselves, since the receiving machine may not have the file.
        return tuple, (tuple(self),)

    def _look_up_block(self, number: int) -> Sequence[Record]:
        cached_number, records = self._cache
        if self._length and cached_number != number:
            with open_regular(self.path) as file:
                records = self._read(file, number)
            self._cache = number, records
        return records

    def _read(self, file: BinaryIO, number: int) -> Sequence[Record]:
        block = self._blocks[number]
        file.seek(block.begin_offset)
        records: list[Record] = _decode_lines(file.read(block.end_offset - block.begin_offset))
        return records


def path_of(trace: Trace) -> Path | None:
    """Return the file of a stored trace, None for one in memory."""
    return trace.records.path if isinstance(trace.records, StoredRecords) else None


@no_collection()
def write_trace(target: BinaryIO, node: str, parts: Iterable[Record | str]) -> None:
    """Write a trace. parts: its records, and a line of text for each gap."""
    gaps: list[Value] = []

    # The header lists the gaps, which are known only at the end. So the records wait in another
    # file.
    with tempfile.TemporaryFile(dir=Path(target.name).parent) as records_file:
        for batch in batched(parts, _WRITTEN_AT_ONCE, strict=False):
            gaps += (part for part in batch if isinstance(part, str))
            records_file.write(_encode_lines([part for part in batch if not isinstance(part, str)]))
        target.write(msgspec.json.encode({"trace": node, "gaps": gaps}) + b"\n")
        records_file.seek(0)
        shutil.copyfileobj(records_file, target, BLOCK_BYTES)


@no_collection()
def read_trace(path: Path) -> Trace:
    """Check a trace file and return its trace, whose records are read when they are used.

    A last line that was cut is a gap.
    Raises: UsageError naming the file, and the line that is malformed.
    """
    with readable(path), open_regular(path) as file:
        first_line = file.readline()
        # The line may have been truncated even within `_HEAD`, so any prefix of that counts.
        begins_like_header = _HEAD.startswith(first_line[: len(_HEAD)])
        if not first_line or (begins_like_header and is_cut(first_line)):
            return Trace(node=path.stem, records=(), gaps=(_CUT,))
        header = _decode_record(first_line, path, 1)
        node = header.get("trace")
        gaps = header.get("gaps")
        if not isinstance(node, str) or not isinstance(gaps, list):
            what = 'the first line must be an object with "trace" and "gaps"'
            raise UsageError(f"{path}:1: this is not a trace: {what}")

        records = StoredRecords(path)
        begin = len(first_line)
        while data := file.read(BLOCK_BYTES):
            if not data.endswith(b"\n"):
                data += file.readline()
            unterminated_line = data[data.rfind(b"\n") + 1 :]
            if is_cut(unterminated_line):
                data = data.removesuffix(unterminated_line)
                gaps = [*gaps, _CUT]
            if data:
                # Line numbers count from 1, and the header is the first line: hence the 2.
                records.add_block(
                    begin, begin + len(data), _decode_block(data, path, len(records) + 2)
                )
            begin += len(data)
    return Trace(node=node, records=records, gaps=tuple(map(str, gaps)))


def _decode_block(data: bytes, path: Path, first_line_number: int) -> Sequence[Record]:
    """Decode lines, each of which must be a JSON object of limited depth."""
    lines = data.removesuffix(b"\n").split(b"\n")
    try:
        records: list[Record] = _decode_lines(data)
    except ValueError, RecursionError:  # includes the errors of msgspec and of Unicode
        records = []

    # If something is wrong, decode line by line, so that the error names its line.
    if len(records) != len(lines) or set(map(type, records)) != {dict}:
        return [
            _decode_record(line, path, index) for index, line in enumerate(lines, first_line_number)
        ]

    # A line is nested no deeper than it has opening brackets. So only lines with many of them need
    # the slow check of their depth.
    openings = data.translate(None, _NOT_OPENING).split(b"\n")
    if max(map(len, openings)) > DEPTH_LIMIT:
        for index, line in enumerate(lines):
            if len(openings[index]) > DEPTH_LIMIT:
                _decode_record(line, path, first_line_number + index)
    return records


def _decode_record(line: bytes, path: Path, number: int) -> Record:
    try:
        record = decode_json(line)
        if not isinstance(record, dict):
            message = "a record must be a JSON object"
            raise ValueError(message)  # noqa: TRY004, TRY301 - one error for every bad line
    except ValueError as error:
        raise UsageError(f"{path}:{number}: this is not a trace: {error}") from error
    return record
