"""The steps that start a system on the files that a crash could have left, as data.

A run that does not crash stores a `FileRecording`. From it a sweep computes *images*: the data
files of all nodes after a crash at one moment. Another run then takes these steps for each image:

    RestoreImage    kills all daemons, and puts the files and the history of that moment in place
    Recover         starts the daemons, and checks the system
    Recover         kills them, and does the same again

A run that *screens* tries many images with little patience, and what it finds is only a suspicion.
Any other run has one image, and is judged as always.
"""

import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Literal

import msgspec

from splitbrain.core.facts import read_record
from splitbrain.core.fault import Seconds
from splitbrain.core.file_operations import FileRecord, Xattrs
from splitbrain.core.journal import Complete, Invoke, Observe
from splitbrain.core.operating import NodePath, PutFile, Size, SpecChanges
from splitbrain.core.value import Value

RECORDING_FILE = "file-operations.msgpack"
IMAGE_FOLDER = "image"
"""Where a run that has restored one image keeps it, as an archive for each node."""
RECOVERIES = "recoveries"
"""The name of the fact with a `Recovery` for each image."""
_CHUNK = struct.Struct("<QQ")

HistoryRecord = Invoke | Complete | Observe


class Layout(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a test has made of the nodes from some time on, apart from their data."""

    at_ns: int = 0
    stopped: tuple[str, ...] = ()
    changes: SpecChanges = {}
    """All changes to the daemons, including those before their first start."""
    files: tuple[PutFile, ...] = ()
    is_set_up: bool = True
    """Whether the system's `after_start` is over."""
    is_restorable: bool = True
    """False if the system need not serve in this layout, or another run cannot bring it about."""


class FileRecording(msgspec.Struct, frozen=True, kw_only=True):
    """What a run has recorded for a sweep, from the first start until the end of its load."""

    records: tuple[FileRecord, ...] = ()
    problem: str | None = None
    """Why there are no records."""
    is_lost: bool = False
    """Whether there ought to be some."""
    layouts: tuple[Layout, ...] = ()
    write: Invoke | None = None
    """A write that has succeeded, and that the workload can repeat with a new value."""
    has_setup: bool = False
    """Whether the workload performs operations before its load."""
    survives_power_cut: bool = True


class StoredFile(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One name of a file, folder or symbolic link."""

    path: NodePath
    kind: Literal["file", "folder", "symlink"]
    mode: int
    owner: tuple[int, int]
    size: Size = 0
    digest: str = ""
    target: str = ""
    same_as: str | None = None
    """An earlier path of which this is a hard link."""
    xattrs: Xattrs = ()
    times_ns: tuple[int, int] | None = None
    """Of the last access and the last modification."""


class NodeImage(msgspec.Struct, frozen=True):
    """All that is in the data directories of one node."""

    files: tuple[StoredFile, ...]
    """A folder comes before what is in it."""
    contents: dict[str, bytes]
    """The packed content for each digest, except for those of the run's previous image."""


class RestoreImage(msgspec.Struct, frozen=True, kw_only=True, tag="restore-image"):
    """Kill all daemons, and continue from a crash of the recorded run."""

    crash: str
    """In words, such as "a kill before n1's sync of wal/*.wal"."""
    is_power_cut: bool
    images: dict[str, NodeImage]
    layout: Layout
    history: tuple[HistoryRecord, ...] = ()
    """It ends with the crash, at time 0. A completion names its invocation by its position."""
    write: Invoke | None = None
    checks_data: bool = True
    """False if the history does not tell what the system must hold."""
    patience_s: Seconds | None = None
    """To screen: the least time that the system gets to serve. None gives it its whole bounds."""


class Recover(msgspec.Struct, frozen=True, tag="recover"):
    """Start the daemons, after a kill if they run, and check them. The answer is a `Recovery`."""


class JudgeRecovery(msgspec.Struct, frozen=True, tag="judge-recovery"):
    """Judge the operations that a test has added since `Recover`. The answer is a `Recovery`."""


CrashStep = RestoreImage | Recover | JudgeRecovery


class Trouble(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What has gone wrong after a crash."""

    symptom: str
    """The name of an anomaly."""
    text: str
    signature: str
    """It is the same for other images with the same trouble."""
    is_hang: bool = False
    """Whether the system has used up its time."""
    is_outage: bool = False
    """Whether it does not start or serve. Only the run's checkers can prove other troubles."""


class Recovery(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How the system has fared on one image so far."""

    trouble: Trouble | None = None
    first_exit: str | None = None
    """The last words of a daemon that had to be started a second time."""
    is_screened: bool = False
    has_read: bool = False
    """Whether one of the workload's final reads has succeeded."""


def pack(chunks: Iterable[tuple[int, bytes]]) -> bytes:
    """Return the content of a file, which is given as offsets with their data."""
    return zlib.compress(b"".join(_CHUNK.pack(at, len(data)) + data for at, data in chunks), 1)


def unpack(packed: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield what `pack` was given."""
    data = zlib.decompress(packed)
    position = 0
    while position < len(data):
        offset, length = _CHUNK.unpack_from(data, position)
        position += _CHUNK.size + length
        yield offset, data[position - length : position]


def read_recoveries(facts: Mapping[str, Value]) -> Sequence[Recovery]:
    """Return the outcome of each image that a run has restored."""
    return read_record(facts, RECOVERIES, list[Recovery], default=[])
