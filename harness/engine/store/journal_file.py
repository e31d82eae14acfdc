"""The journal on disk: a memory-mapped file that grows as records are appended, and its readers.

As soon as `append` returns, a record is in the page cache and survives the death of this process,
without a system call. Space is allocated before it is used, so that a full disk causes an exception
instead of a signal.
"""

import mmap
import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from msgspec import structs

from splitbrain.core.errors import JournalError, StoreError, UsageError
from splitbrain.core.evidence import Evidence, from_journal
from splitbrain.core.journal import (
    FRAME,
    MAGIC,
    MARK,
    PAYLOAD_LIMIT,
    Complete,
    FaultEvent,
    Note,
    Phase,
    Record,
    RecordStream,
    encode,
    read_record,
)
from splitbrain.util.concealed import conceal
from splitbrain.util.linux import reserve_space
from splitbrain.util.masking import mask_value, may_have_secret
from splitbrain.util.untrusted_files import open_regular, read_regular, readable

CHUNK_BYTES = 4 * 1024 * 1024
"""How far ahead the file is allocated. On a nearly full disk this is halved until it fits."""
RESERVE_BYTES = 128 * 1024
"""Allocated space at the end of the file, which is used only once the file cannot grow."""
LEAST_CHUNK_BYTES = 64 * 1024
JOURNAL_LIMIT_BYTES = 8 * 1024 * 1024 * 1024
"""No journal grows beyond it."""

FIRST_READ_BYTES = 64 * 1024

_KEPT_FREE: Mapping[type, int] = {
    Complete: RESERVE_BYTES // 2,
    Note: RESERVE_BYTES // 4,
    FaultEvent: 0,
    Phase: 0,
}
"""For each kind of record, how many bytes of the reserve must stay free after it is written to a
full disk. For example, completions may use only half, so that the healing of faults can still be
recorded. Kinds that are not listed, such as invocations, may not use the reserve."""


class Journal(Protocol):
    """The destination of records; callers of `append` hold `lock`."""

    lock: threading.Lock

    def append(self, record: Record) -> int:
        """Write a record and return its index.

        Raises: StoreError when the disk is full, ValueError for a record that is too large.
        """
        return self.append_frame(encode_masked(record), type(record))

    def append_frame(self, frame: bytes, kind: type[Record]) -> int:
        """Write a record encoded by `encode`, and return its index. Raises: StoreError."""

    def close(self) -> None:
        """Accept no more records. Raises: StoreError."""


class JournalWriter(Journal):
    """Appends records to a new file; callers hold `lock`.

    When the disk is full, or the journal has reached its limit, it keeps what it has. No new
    operation can begin, but running operations can complete and faults can be healed: their records
    go into a small reserve.
    Raises: StoreError when the file exists already or there is no space for it.
    """

    def __init__(self, path: Path) -> None:
        self.lock = threading.Lock()
        self._path = path
        self._failure: StoreError | None = None
        self._closed = False
        self._count = 0
        self._allocated = 0
        flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        try:
            self._file = os.open(path, flags, 0o644)
        except OSError as error:
            raise _make_store_error(path, "create", error) from error

        # Only the end of the file is mapped, from the offset `_map_begins` to `_allocated`, which
        # is the file's size. `_used` and `_free_until` are relative to the start of that map.
        self._map: mmap.mmap
        self._map_begins = 0
        self._used = 0
        # Where the reserve begins. A failure sets it to 0, so that all appends call `_make_room`.
        self._free_until = 0
        try:
            self._extend(RESERVE_BYTES + len(MAGIC))
        except StoreError:
            os.close(self._file)
            path.unlink(missing_ok=True)
            raise
        self._map[: len(MAGIC)] = MAGIC
        self._used = len(MAGIC)

    def append_frame(self, frame: bytes, kind: type[Record]) -> int:
        """Write a record encoded by `encode`, and return its index."""
        at = self._used
        end = at + len(frame)
        if end > self._free_until:
            at = self._make_room(len(frame), kind)
            end = at + len(frame)
        self._map[at:end] = frame  # a partial record is ignored: its checksum does not match
        self._used = end
        index = self._count
        self._count = index + 1
        return index

    def close(self) -> None:
        """Truncate the file to the length used and sync it; may be called twice.

        Raises: StoreError if that fails.
        """
        with self.lock:
            if self._closed:
                return
            self._closed = True
            self._allocated = self._free_until = 0
            self._failure = StoreError(f"the journal {self._path} is closed")
            try:
                self._map.flush()
                self._map.close()
                os.ftruncate(self._file, self._map_begins + self._used)
                os.fsync(self._file)
            except OSError as error:
                raise _make_store_error(self._path, "finish", error) from error
            finally:
                os.close(self._file)

    def _make_room(self, length: int, kind: type[Record]) -> int:
        """Return the position for a record.

        Raises: StoreError when there is no space for its kind.
        """
        if self._failure is None:
            try:
                self._extend(self._map_begins + self._used + length + RESERVE_BYTES)
            except StoreError as error:
                self._failure = error
                self._free_until = 0
            else:
                return self._used

        # The file cannot grow. The record may use the reserve if it leaves enough to others.
        must_stay_free = _KEPT_FREE.get(kind)
        free_afterwards = self._allocated - self._map_begins - self._used - length
        if must_stay_free is None or free_afterwards < must_stay_free:
            raise self._failure
        return self._used

    def _extend(self, needed: int) -> None:
        """Allocate at least `needed` bytes, if possible a chunk more, and map the unused part."""
        if _round_up(needed, mmap.PAGESIZE) > JOURNAL_LIMIT_BYTES:
            limit = f"its limit of {JOURNAL_LIMIT_BYTES / 2**20:,.4g} MiB"
            message = f"the journal {self._path} has reached {limit}: the load ended there"
            raise StoreError(message, advice="set a shorter --time-limit or a lower --rate")
        chunk = CHUNK_BYTES
        while True:
            target = min(_round_up(needed + chunk, mmap.PAGESIZE), JOURNAL_LIMIT_BYTES)
            try:
                reserve_space(self._file, self._allocated, target - self._allocated)
                break
            except OSError as error:
                if chunk == 0:
                    raise _make_store_error(self._path, "extend", error) from error
                chunk = chunk // 2 if chunk > LEAST_CHUNK_BYTES else 0
        self._remap(target)

    def _remap(self, target: int) -> None:
        """Map the file from the page of the next record up to the offset `target`."""
        used = self._map_begins + self._used
        begins = used - used % mmap.PAGESIZE
        try:
            fresh = mmap.mmap(self._file, target - begins, offset=begins)
        except (OSError, ValueError) as error:
            raise _make_store_error(self._path, "map", error) from error
        if self._allocated:
            self._map.close()
        self._map = fresh
        self._map_begins = begins
        self._allocated = target
        self._used = used - begins
        self._free_until = target - begins - RESERVE_BYTES


def encode_masked(record: Record) -> bytes:
    """Like `encode`, but without the secrets of a record that is not part of the history."""
    if isinstance(record, Note | Phase | FaultEvent) and may_have_secret(record):
        names = ("text", "data", "reason", "proof", "error")
        fields = {
            name: mask_value(getattr(record, name)) for name in names if hasattr(record, name)
        }
        if isinstance(record, FaultEvent):
            fields["resolved"] = conceal(record.resolved)
        record = structs.replace(record, **fields)
    return encode(record)


def append_to_finished(path: Path, record: Record) -> None:
    """Append a record to a journal that was closed, atomically.

    Raises: StoreError when there is no space for it.
    """
    try:
        with path.open("r+b", buffering=0) as file:
            end = file.seek(0, os.SEEK_END)
            frame = encode_masked(record)
            try:
                reserve_space(file.fileno(), end, len(frame))
                file.write(frame)
            except OSError:
                file.truncate(end)
                raise
    except OSError as error:
        raise _make_store_error(path, "extend", error) from error


class MemoryJournal(Journal):
    """A journal in memory, with the same bytes as a file would have."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.data = bytearray(MAGIC)
        self._count = 0

    def append_frame(self, frame: bytes, kind: type[Record]) -> int:
        """Append a record encoded by `encode`, and return its index."""
        self.data += frame
        index = self._count
        self._count = index + 1
        return index

    def close(self) -> None:
        """Do nothing: there is no file."""

    def read(self) -> tuple[Record, ...]:
        return tuple(RecordStream(bytes(self.data)))

    def read_from(self, offset: int) -> tuple[tuple[Record, ...], int]:
        """Return the records from a byte offset on (0: from the start), and the next offset."""
        position = offset or len(MAGIC)
        records: list[Record] = []
        while (parsed := read_record(memoryview(self.data), position)) is not None:
            record, position = parsed
            records.append(record)
        return tuple(records), position


class JournalReader:
    """Reads a journal while it is being written."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read_from(self, offset: int) -> tuple[tuple[Record, ...], int]:
        """Return the complete records from a byte offset on (0: the start), and the next offset.

        Raises: StoreError when the file cannot be read, JournalError when it is not a journal.
        """
        try:
            with self._path.open("rb", buffering=0) as file:
                offset = offset or self._skip_magic(file.fileno())
                return self._records(file.fileno(), offset)
        except OSError as error:
            raise _make_store_error(self._path, "read", error) from error

    def _skip_magic(self, file: int) -> int:
        magic = os.pread(file, len(MAGIC), 0)
        if magic == MAGIC:
            return len(MAGIC)
        if not magic.strip(b"\0"):
            return 0  # nothing has been written yet
        message = f"{self._path} is not a journal of a version that this program reads"
        raise JournalError(message, offset=0)

    def _records(self, file: int, offset: int) -> tuple[tuple[Record, ...], int]:
        records: list[Record] = []
        if offset == 0:
            return (), 0  # `_skip_magic` found that nothing has been written yet
        size = FIRST_READ_BYTES
        while True:
            data = os.pread(file, size, offset)
            position = 0
            while (parsed := read_record(data, position)) is not None:
                record, position = parsed
                records.append(record)
            offset += position

            # Stop at the end of the file, or at space that is allocated but not yet written.
            # Otherwise read more at once, up to the size of the largest record.
            if len(data) < size or (position == 0 and not _begins_with_partial_record(data)):
                return tuple(records), offset
            size = min(size * 4, FRAME.size + PAYLOAD_LIMIT)


def read_journal(path: Path) -> tuple[Record, ...]:
    """Read a whole journal, even if its writer died.

    Raises: StoreError when the file cannot be read, JournalError when it is not a journal or is
    damaged in its middle.
    """
    try:
        data = read_regular(path, JOURNAL_LIMIT_BYTES)
    except UsageError as error:
        raise StoreError(str(error)) from error
    return tuple(RecordStream(data, str(path)))


def read_evidence(path: Path) -> tuple[Evidence, int]:
    """Return the evidence in a journal, and how many bytes at its end were ignored.

    If the file is larger than `JOURNAL_LIMIT_BYTES`, only that many bytes are read.
    Raises: StoreError, JournalError, as `read_journal` does; MalformedHistoryError.
    """
    from splitbrain.engine.store.long_history import history_of  # noqa: PLC0415 - numpy, which commands do without

    with mapped_journal(path) as (data, size):
        stream = RecordStream(data, str(path))
        evidence = from_journal(stream, lambda parts: history_of(parts, path.parent))
        return evidence, stream.dropped_bytes + size - len(data)


@contextmanager
def mapped_journal(path: Path) -> Iterator[tuple[bytes | mmap.mmap, int]]:
    """Return the content of a journal within the limit, and the size of the file.

    Raises: StoreError when it cannot be read.
    """
    try:
        with readable(path), open_regular(path) as file:
            size = os.fstat(file.fileno()).st_size
            length = min(size, JOURNAL_LIMIT_BYTES)
            data = mmap.mmap(file.fileno(), length, access=mmap.ACCESS_READ) if size else b""
    except UsageError as error:
        raise StoreError(str(error)) from error
    try:
        yield data, size
    finally:
        if isinstance(data, mmap.mmap):
            data.close()


def _begins_with_partial_record(data: bytes) -> bool:
    """Return whether the data begin with an incomplete record."""
    if len(data) < FRAME.size:
        return False
    mark, length, _ = FRAME.unpack_from(data, 0)
    return bool(mark == MARK) and length <= PAYLOAD_LIMIT and FRAME.size + length > len(data)


def _round_up(number: int, step: int) -> int:
    return (number + step - 1) // step * step


def _make_store_error(path: Path, what: str, error: OSError | ValueError) -> StoreError:
    reason = error.strerror if isinstance(error, OSError) else str(error)
    message = f"cannot {what} the journal {path}: {reason}"
    if what == "read":
        return StoreError(message)
    return StoreError(message, advice="free some space, or choose another directory with --store")
