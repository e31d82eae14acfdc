"""The journal's records: a versioned, tagged union, with its encoding and decoding.

A file is the `MAGIC` line followed by records: a two-byte mark, the length and the CRC-32 of the
payload, and the payload, a JSON object with its tag under "type". The position of a record in the
file, counted from 0 with the header, is its index: indexes define the order of all events.

A writer that is killed may leave a torn tail: an incomplete last record, which readers ignore.
"""

import mmap
import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Literal

import msgspec

from splitbrain.core.errors import JournalError
from splitbrain.core.forced_stop import ForcedStop

MAGIC = b"splitbrain journal 1\n"
MARK = b"\xa5\x5a"
"""Begins each record, so that a reader can find further records after a damaged one."""
FRAME = struct.Struct("<2sII")
"""What precedes each payload: the mark, the payload's length, and its CRC-32."""
PAYLOAD_LIMIT = 64 * 1024 * 1024


INTERRUPTED = "interrupted"
"""The reason of the phase "done" if the run was interrupted, as by Ctrl-C."""


class _Record(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """The options of all records."""


class Header(_Record, frozen=True, kw_only=True, tag="header"):
    """The first record, which identifies the run."""

    run: str
    version: int = 1
    wall_s: float = 0.0
    """Seconds since the epoch, for people."""
    time_ns: int = 0


class Invoke(_Record, frozen=True, kw_only=True, tag="invoke"):
    """An operation is about to be sent; written before it is."""

    process: int
    session: int
    f: str
    time_ns: int
    node: str | None = None
    key: Any = None
    argument: Any = None
    # A run may send texts of various sizes in place of the integers in `argument`.
    sizes: list[int] | None = None
    """The sizes of the texts that the client gets for the argument's numbers, see `Sizes.of`."""


class Complete(_Record, frozen=True, kw_only=True, tag="complete"):
    """An operation completed."""

    invoke: int
    """The index of the operation's `Invoke`."""
    outcome: Literal["ok", "fail", "info"]
    time_ns: int
    result: Any = None
    applied: bool = True
    version: int | None = None
    context: Any = None
    served_by: str | None = None
    error: str | None = None


class Observe(_Record, frozen=True, kw_only=True, tag="observe"):
    """A pushed message that a subscriber received."""

    session: int
    f: str
    time_ns: int
    key: Any = None
    value: Any = None


class FaultState(StrEnum):
    """The state of a fault.

    EXPIRED: a node healed itself because the controller's lease expired.
    """

    PLANNED = "planned"
    INJECTING = "injecting"
    ACTIVE = "active"
    MISSED = "missed"
    HEALING = "healing"
    HEALED = "healed"
    EXPIRED = "expired"


class FaultEvent(_Record, frozen=True, kw_only=True, tag="fault"):
    """A change of a fault's state."""

    fault: str
    kind: str
    state: FaultState
    time_ns: int
    resolved: Any = None
    """The `ResolvedFault` as JSON: the fault with the nodes that it hits."""
    proof: Any = None
    """Evidence that it is active."""
    error: str | None = None
    """Why it was missed, or what went wrong in healing."""
    effects: dict[str, list[str]] | None = None
    """By `Effect`, the nodes that it has hit so far; older runs have none."""
    follows_rejoin: bool = False
    """Set when an injection starts: whether the system reported that all nodes had rejoined since
    the previous fault."""
    forced_stops: tuple[ForcedStop, ...] = ()
    """The graceful stops that needed SIGKILL since its previous event."""
    declared_kind: str | None = None
    """The `kind` of its nemesis, if the schedule named that otherwise, as in "file.py:Class"."""


class Phase(_Record, frozen=True, kw_only=True, tag="phase"):
    """A phase of the run begins."""

    name: str
    time_ns: int
    settled: bool | None = None
    """Whether the system had settled, if that was checked."""
    reason: str | None = None
    """Why it had not settled, or why it settled only after its recovery bound. For the phase
    "done": why the run ended early."""
    expected: Any = None
    """For the phase "setup": the evidence that the run must leave, see `ExpectedEvidence`."""


class ClockSample(_Record, frozen=True, kw_only=True, tag="clock"):
    """The offset of a node's (or daemon's) wall clock from the controller's."""

    node: str
    offset_ns: int
    """Node minus controller."""
    uncertainty_ns: int
    """Half the round trip of the measurement."""
    time_ns: int
    daemon: str | None = None


LATE_REPLY = "a reply came after its operation had been given up"
"""The text of a note whose data have the `outcome` of that reply."""


class Note(_Record, frozen=True, kw_only=True, tag="note"):
    """A remark that is not an event of the history."""

    text: str
    time_ns: int
    level: str = "info"
    node: str | None = None
    data: Any = None
    # Despite its name, this field holds the name of a `Rule`, such as "lost-log".
    gap: str | None = None
    """The name of a rule, if the note records that it applied."""


Data = bytes | mmap.mmap

_RECORDS_PER_RELEASE = 1 << 16
"""After how many records the memory of a mapped journal is released."""

_MAX_SEARCHED_BYTES = 16 * PAYLOAD_LIMIT
"""The most payload bytes that `_may_have_record` verifies while it searches a damaged journal for
intact records. A torn tail is far shorter."""

_INVOKE_PREFIX = b'{"type":"invoke"'
_COMPLETE_PREFIX = b'{"type":"complete"'

Record = Header | Invoke | Complete | Observe | FaultEvent | Phase | ClockSample | Note

JournalSource = Callable[[int], tuple[Sequence[Record], int]]
"""Returns the records from a byte offset on, and the offset after them."""

encode_payload = msgspec.json.Encoder().encode
_decode_payload = msgspec.json.Decoder(Record).decode
_DECODE_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


def encode(record: msgspec.Struct) -> bytes:
    """Return the encoding of a record, or of other structs that are sent among records.

    Raises: ValueError for a payload of more than `PAYLOAD_LIMIT` bytes.
    """
    payload = encode_payload(record)
    if len(payload) > PAYLOAD_LIMIT:
        raise ValueError(f"a record of {len(payload)} bytes is over the limit of {PAYLOAD_LIMIT}")
    return FRAME.pack(MARK, len(payload), zlib.crc32(payload)) + payload


class RecordStream:
    """Decodes a journal record by record.

    `dropped_bytes` and `end_offset` are set only once the iteration has finished.

    is_growing: the journal is still being written. The stream then ends at the first record that it
        cannot read, and does not search the megabytes of preallocated space for damage.
    """

    def __init__(
        self, data: Data, name: str = "journal", from_offset: int = 0, *, is_growing: bool = False
    ) -> None:
        self._is_growing = is_growing
        self._from_offset = from_offset
        self._data = data
        self._name = name
        self.dropped_bytes = 0
        """Length of an ignored torn tail, 0 if none."""
        self.end_offset = 0
        """The byte offset just after the last intact record."""

    def __iter__(self) -> Iterator[Record]:
        """Yield the records; zeros after the last one are preallocated space.

        Raises: JournalError if this is not a journal, or if a damaged record is followed by others.
        """
        data = self._data
        name = self._name
        magic = bytes(data[: len(MAGIC)])
        if not magic.strip(b"\0"):
            raise JournalError(f"{name} is empty: its writer ended before it recorded anything")
        if magic != MAGIC:
            message = f"{name} is not a journal of a version that this program reads"
            raise JournalError(message, offset=0)

        offset = max(len(MAGIC), self._from_offset)
        count = 0
        while (decoded := read_record(data, offset)) is not None:
            record, offset = decoded
            yield record
            count += 1
            if count % _RECORDS_PER_RELEASE == 0:
                _release_pages(data)

        # Unreadable bytes are a harmless torn tail only if no intact record follows them.
        tail_bytes = 0 if self._is_growing else _measure_tail(data, offset)
        if tail_bytes and _may_have_record(data, offset + 1):
            message = f"{name} is damaged: record {count} cannot be read, but others follow it"
            raise JournalError(message, offset=offset)
        self.dropped_bytes = tail_bytes
        self.end_offset = offset


def _release_pages(data: Data) -> None:
    """Let the kernel drop the pages of a mapped journal, which would count as memory in use."""
    if isinstance(data, mmap.mmap):
        data.madvise(mmap.MADV_DONTNEED)


@dataclass(frozen=True, slots=True)
class NonOperationRecords:
    """What is left of a journal without its `Invoke` and `Complete` records."""

    records: tuple[tuple[int, Record], ...]
    """The other records, each with its index."""
    invokes: int
    """How many `Invoke` records were skipped."""
    completes: int
    """How many `Complete` records were skipped."""
    knows_servers: bool
    """Whether any completion has `served_by`."""


def decode_except_operations(data: Data) -> NonOperationRecords | None:
    """Decode all records except those of operations (`Invoke` and `Complete`).

    Those are recognised by the first bytes of their JSON. They are only counted and verified by
    their checksums, which is much faster than decoding them.

    Return None unless the whole file consists of intact records. The caller can then use a
    `RecordStream`, which accepts a torn tail and reports any other damage.
    """
    if data[: len(MAGIC)] != MAGIC:
        return None

    invokes = 0
    completes = 0
    knows_servers = False
    others: list[tuple[int, Record]] = []
    try:
        for index, payload in enumerate(_read_intact_payloads(data)):
            if payload.startswith(_INVOKE_PREFIX):
                invokes += 1
            elif payload.startswith(_COMPLETE_PREFIX):
                completes += 1
                if not knows_servers and b'"served_by":' in payload:
                    knows_servers = _names_server(payload)
            else:
                others.append((index, _decode_payload(payload)))
    except (JournalError, *_DECODE_ERRORS):
        return None
    return NonOperationRecords(tuple(others), invokes, completes, knows_servers)


def _read_intact_payloads(data: Data) -> Iterator[bytes]:
    """Yield the payload of each record. Raises: JournalError for any bytes that are not one."""
    offset = len(MAGIC)
    end = len(data)
    count = 0
    while offset + FRAME.size <= end:
        mark, length, crc = FRAME.unpack_from(data, offset)
        payload_offset = offset + FRAME.size
        next_offset = payload_offset + length
        if mark != MARK or length > PAYLOAD_LIMIT or next_offset > end:
            break
        payload = data[payload_offset:next_offset]
        if zlib.crc32(payload) != crc:
            break

        yield payload
        offset = next_offset
        count += 1
        if count % _RECORDS_PER_RELEASE == 0:
            _release_pages(data)

    if offset < end:
        raise JournalError("a record is torn or damaged", offset=offset)


def _names_server(payload: bytes) -> bool:
    """Return whether a completion has the field `served_by`, not just that text in its result."""
    try:
        record = _decode_payload(payload)
    except _DECODE_ERRORS:
        return False
    return isinstance(record, Complete) and bool(record.served_by)


def read_record(data: Data | memoryview, offset: int) -> tuple[Record, int] | None:
    """Return the record at this offset and the offset after it; None if it is torn or damaged."""
    payload_offset = offset + FRAME.size
    if payload_offset > len(data):
        return None
    mark, length, crc = FRAME.unpack_from(data, offset)
    if mark != MARK or length > PAYLOAD_LIMIT or payload_offset + length > len(data):
        return None
    payload = data[payload_offset : payload_offset + length]
    if zlib.crc32(payload) != crc:
        return None
    try:
        return _decode_payload(payload), payload_offset + length
    except _DECODE_ERRORS:
        return None


def _read_claimed_length(data: bytes, offset: int) -> int:
    """Return the payload length in the frame at this offset; 0 if it is impossibly large."""
    if offset + FRAME.size > len(data):
        return 0
    _, length, _ = FRAME.unpack_from(data, offset)
    return int(length) if length <= min(PAYLOAD_LIMIT, len(data) - offset - FRAME.size) else 0


def _measure_tail(data: Data, offset: int) -> int:
    """Return how many bytes follow an offset, without the preallocated zeros at the end."""
    return len(bytes(data[offset:]).rstrip(b"\0"))


def _may_have_record(data: Data, offset: int) -> bool:
    """Return whether an intact record begins anywhere from this offset on.

    If the search takes too long, the answer is True, so that the journal counts as damaged.
    """
    rest = bytes(data[offset:])
    mark_offset = rest.find(MARK)
    searched_bytes = 0
    while mark_offset >= 0:
        # Garbage may contain thousands of false marks, each claiming a long payload whose checksum
        # has to be computed. So the total length of these payloads is limited.
        if searched_bytes > _MAX_SEARCHED_BYTES or read_record(rest, mark_offset) is not None:
            return True
        searched_bytes += _read_claimed_length(rest, mark_offset)
        mark_offset = rest.find(MARK, mark_offset + 1)
    return False
