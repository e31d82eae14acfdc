"""A durable log of JSON records: checksummed frames, each synced before the next is written.

A frame is four bytes of magic, the length and the CRC-32 of its body (big-endian), and the body:
`{"n": number, "records": [...]}` in ASCII, with numbers from 0. Frame n + 1 is written only after
frame n was fsynced. So a bad frame followed by a good one was durable once and has been damaged
since; a bad frame without a good one after it is the torn write of a crash, which was never
acknowledged. (A last frame that was durable and was damaged afterwards looks the same; a log in one
file cannot tell them apart.)
"""

from __future__ import annotations

import fcntl
import os
import struct
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from .canonical import Json, compact_bytes, parse
from .errors import NodeError, io_error

# Bodies are ASCII and this first byte is not, so a search for the magic never matches in a body.
_MAGIC = b"\xf5SB1"
_HEADER = struct.Struct(">4sII")

Parse = Callable[[bytes], Json]
Compact = Callable[[Json], bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class Opened:
    """An open log."""

    log: DurableLog
    records: tuple[Json, ...]
    """The records that the log held when it was opened."""
    notes: tuple[str, ...]
    """Messages about repairs made while opening, for the daemon to print."""


def log_identity(protocol: str, node: str) -> dict[str, Json]:
    """Return the content of the first frame, which identifies the node that owns the log."""
    return {"log": f"splitbrain-{protocol}", "version": 1, "node": node}


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """The decoded content of a log."""

    records: tuple[Json, ...]
    frames: int
    """The number of frames, including that of the identity; 0 for a new log."""
    end: int
    """The offset of the torn tail, if there is one, or else the size."""


NOTHING = Image(records=(), frames=0, end=0)
"""The image of a new log."""


class _Frame(NamedTuple):
    number: int
    records: tuple[Json, ...]
    end_offset: int


def read_image(
    path: Path,
    data: bytes,
    identity: Mapping[str, Json],
    *,
    known: Image = NOTHING,
    parse: Parse = parse,
) -> Image:
    """Decode the bytes of a log.

    path: only for error messages.
    known: the result of an earlier call, to continue from. The bytes that it covers must be
        unchanged, since they are not decoded again.
    parse: decodes JSON.
    Raises: NodeError when the log is damaged in its middle, or has another identity.
    """
    records = list(known.records)
    frame_count = known.frames
    offset = known.end
    while offset < len(data):
        frame = _decode_frame(data, offset, parse)
        if frame is None or frame.number != frame_count:
            _require_torn_tail(path, data, offset, frame_count, parse)
            break

        if frame.number == 0:
            _require_identity(path, frame.records, identity)
        else:
            records.extend(frame.records)
        offset = frame.end_offset
        frame_count += 1
    return Image(records=tuple(records), frames=frame_count, end=offset)


def encode_log_frame(
    number: int, records: Sequence[Json], compact: Compact = compact_bytes
) -> bytes:
    """Return the bytes of one frame. compact: encodes JSON, in ASCII."""
    body = compact({"n": number, "records": records})
    return _HEADER.pack(_MAGIC, len(body), zlib.crc32(body)) + body


class DurableLog:
    """An append-only file; `append` buffers records, `sync` writes them and waits for the disk.

    After an error of `sync` the file must be reopened: what a failed fsync has left on the disk is
    unknown (Rebello et al., "Can Applications Recover from fsync Failures?", 2020).
    """

    def __init__(
        self, path: Path, descriptor: int, number: int, identity: Mapping[str, Json]
    ) -> None:
        self._path = path
        self._descriptor = descriptor
        self._next_frame = number
        self._identity = dict(identity)
        self._unsynced: list[Json] = []
        self._next_sync_rewrites = False

    @classmethod
    def open(cls, path: Path, identity: Mapping[str, Json]) -> Opened:
        """Open a log, or create one with this identity; truncate a torn tail.

        Raises: NodeError when the log is damaged in its middle, has another identity, is in use by
            another daemon, or cannot be read or created.
        """
        try:
            return cls._open(path, identity)
        except OSError as error:
            raise io_error(what=f"the log {path} cannot be opened", error=error) from error

    @classmethod
    def _open(cls, path: Path, identity: Mapping[str, Json]) -> Opened:
        path.parent.mkdir(parents=True, exist_ok=True)
        _replacement_path(path).unlink(missing_ok=True)  # a replacement interrupted by a crash
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)
        try:
            _lock(path, descriptor)
            data = path.read_bytes()
            image = read_image(path, data, identity)
            notes = _cut_tail(path, descriptor, image.end, len(data))
            log = cls(path, descriptor, image.frames, identity)
            if not image.frames:
                log.append(dict(identity))
                log.sync()
                _sync_directory(path.parent)
            return Opened(log=log, records=image.records, notes=notes)
        except BaseException:
            os.close(descriptor)
            raise

    def append(self, *records: Json) -> None:
        self._unsynced.extend(records)

    def replace(self, *records: Json) -> None:
        """Replace the content of the log, including appended records, at the next `sync`.

        `sync` then writes another file, waits until it is on the disk, and renames it over the old
        one: a crash leaves either the old or the new log, complete.
        """
        self._unsynced[:] = records
        self._next_sync_rewrites = True

    def sync(self) -> None:
        """Write the appended records as one frame and wait until it is on the disk.

        Raises: NodeError when the disk reports an error.
        """
        if not self._unsynced:
            return
        try:
            if self._next_sync_rewrites:
                self._rewrite()
            else:
                _write_all(self._descriptor, encode_log_frame(self._next_frame, self._unsynced))
                os.fdatasync(self._descriptor)
                self._next_frame += 1
        except OSError as error:
            raise io_error(what=f"the log {self._path} cannot be written", error=error) from error
        self._unsynced.clear()
        self._next_sync_rewrites = False

    def _rewrite(self) -> None:
        """Write a new file next to the old one, and rename it once it is durable.

        The order matters. Syncing the content first ensures that a crash cannot leave an incomplete
        file under the log's name. Syncing the directory last makes the rename durable.
        """
        replacement = _replacement_path(self._path)
        flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND | os.O_CLOEXEC
        descriptor = os.open(replacement, flags, 0o644)
        try:
            _lock(self._path, descriptor)
            identity_frame = encode_log_frame(0, [self._identity])
            records_frame = encode_log_frame(1, self._unsynced)
            _write_all(descriptor, identity_frame + records_frame)
            os.fsync(descriptor)
            replacement.rename(self._path)
            _sync_directory(self._path.parent)
        except BaseException:
            os.close(descriptor)
            raise

        os.close(self._descriptor)
        self._descriptor = descriptor
        self._next_frame = 2

    def close(self) -> None:
        """Close the file; records that were not synced are dropped."""
        os.close(self._descriptor)


def _replacement_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.new")


def _write_all(descriptor: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]


def _lock(path: Path, descriptor: int) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise NodeError(f"the log {path} is in use by another daemon") from error


def _require_identity(path: Path, frame: tuple[Json, ...], identity: Mapping[str, Json]) -> None:
    if frame != (dict(identity),):
        raise NodeError(f"the log {path} belongs to {list(frame)}, not to {dict(identity)}")


def _sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _cut_tail(path: Path, descriptor: int, end: int, size: int) -> tuple[str, ...]:
    """Truncate the file at `end`, and return a message for `notes` if that removed anything."""
    if end == size:
        return ()
    os.ftruncate(descriptor, end)
    os.fsync(descriptor)
    return (f"the log {path} had a torn tail: {size - end} bytes cut off at byte {end}",)


def _decode_frame(data: bytes, offset: int, parse: Parse) -> _Frame | None:
    """Return the frame at an offset, or None if it is incomplete or damaged."""
    if len(data) - offset < _HEADER.size:
        return None
    magic, length, checksum = _HEADER.unpack_from(data, offset)
    body = data[offset + _HEADER.size : offset + _HEADER.size + length]
    if magic != _MAGIC or len(body) != length or zlib.crc32(body) != checksum:
        return None

    try:
        value = parse(body)
    except ValueError:
        return None
    if not isinstance(value, dict) or not isinstance(value.get("records"), list):
        return None

    number = value.get("n")
    if not isinstance(number, int):
        return None
    return _Frame(number, tuple(value["records"]), offset + _HEADER.size + length)


def _require_torn_tail(path: Path, data: bytes, offset: int, number: int, parse: Parse) -> None:
    """Check that no good frame follows the bad one at `offset`, where frame `number` belongs.

    Raises: NodeError, with both offsets.
    """
    later_offset = data.find(_MAGIC, offset)
    while later_offset >= 0:
        frame = _decode_frame(data, later_offset, parse)
        if frame is not None and frame.number >= number:
            raise NodeError(
                f"the log {path} is damaged at byte {offset}, and good data follows at byte "
                f"{later_offset}: this node has lost acknowledged data; restore the file, or "
                f"replace the node by a new member"
            )
        later_offset = data.find(_MAGIC, later_offset + 1)
