"""The ordered record of what the daemons of one node have done to their data files.

A record has the files at its beginning, and then each change that has succeeded. Applying the first
N operations gives exactly the files that a kill before the next one would leave, as long as N is at
most `FileRecord.exact_count`. A file is known by a number, its *identity*, which follows it through
renames and links, and is never used again. Paths are absolute, as the node sees them.

A *point* names a call in a way that holds for other runs too, such as the second sync of a file
like `wal/*.log`. The node's tracer gives these names, both when it records and when it sets a trap.
"""

import bisect
import re
from dataclasses import dataclass
from typing import Literal

from splitbrain.core.errors import UsageError

Sort = Literal[
    "create",
    "mkdir",
    "symlink",
    "link",
    "rename",
    "exchange",
    "delete",
    "write",
    "truncate",
    "allocate",
    "zero",
    "attributes",
    "times",
    "sync",
    "sync-all",
]
"""What an operation does. Besides `file` and `path`, these fields of `FileOperation` count:

    create      makes an empty file: `mode`, `owner`. With O_TMPFILE its path is empty
    mkdir       makes a folder: `mode`, `owner`
    symlink     makes a symbolic link to `target`: `owner`
    link        gives the file the further name `target`
    rename      moves a file or folder to `target`, and replaces what is there
    exchange    swaps the names `path` and `target`
    delete      removes the name of a file, or an empty folder
    write       puts `data` at `offset`: `is_synced`, `is_data_only`
    truncate    sets the size to `size`, as O_TRUNC does too
    allocate    reserves `length` bytes from `offset`; the size is then `size`
    zero        turns `length` bytes from `offset` into zeros; the size is then `size`
    attributes  sets `mode`, `owner` and `xattrs`
    times       sets the file's `times` on purpose
    sync        syncs a file or folder: `is_data_only`; with a `length`, only from `offset` on
    sync-all    syncs everything, as `sync` and `syncfs` do; it has no file and no path

What is moved into the data folders from outside is recorded as made and written there, and what is
moved out as deleted. A "sync-all" follows both. A sync above a data folder counts for that folder.
"""

OUTSIDE = "a path outside the data directories"
"""The `Unseen.way` of a file that a daemon keeps elsewhere."""
Xattrs = tuple[tuple[str, bytes], ...]
"""Extended attributes, sorted by their names."""
Times = tuple[tuple[int, int, int], ...]
"""Identities of files, each with its time of access and of modification, by the node's calendar."""

_POINT = re.compile(r"(?P<daemon>\S+): (?P<call>[a-z]+) (?P<files>.+) #(?P<nth>[1-9]\d{0,8})")


@dataclass(frozen=True, slots=True)
class FilePoint:
    """One call of a daemon, named so that another run of the same test can find it."""

    daemon: str
    call: str
    """Create, mkdir, write, sync, rename, truncate or delete, as the fault `file-crash` names it;
    or "label" for a call that sets times or extended attributes."""
    files: str
    """The pattern of the path within its data folder, which is itself called "."."""
    nth: int
    """Which of the calls with these three values, counted from 1 and across restarts."""

    def __str__(self) -> str:
        return f"{self.daemon}: {self.call} {self.files} #{self.nth}"

    @classmethod
    def parse(cls, name: str) -> FilePoint:
        """Return the point that `str` has given this name. Raises: UsageError."""
        match = _POINT.fullmatch(name)
        if match is None:
            message = f"{name!r} names no file operation; write it like 'etcd: sync wal/*.wal #2'"
            raise UsageError(message)
        return cls(match["daemon"], match["call"], match["files"], int(match["nth"]))


@dataclass(frozen=True, slots=True)
class InitialFile:
    """A file, folder or symbolic link at the beginning of a record. Hard links share `file`."""

    path: str
    file: int
    kind: Literal["file", "folder", "symlink"]
    mode: int = 0o600
    owner: tuple[int, int] = (0, 0)
    """The ids of its user and its group."""
    size: int = 0
    extents: tuple[tuple[int, bytes], ...] = ()
    """Its content, as ascending offsets with their data. All the rest is zeros."""
    target: str = ""
    """Where a symbolic link points."""
    xattrs: Xattrs = ()
    times: Times = ()


@dataclass(frozen=True, slots=True)
class FileOperation:
    """One change of the data files. `Sort` says which fields count for it."""

    sort: Sort
    file: int = 0
    """The identity of the file or folder."""
    path: str = ""
    """Its name before the operation; for a file that has none left, the last one."""
    at_ns: int = 0
    """By the controller's `time.monotonic_ns`; it never falls. Nobody can have seen the effect
    before this time, so a crash before the operation cuts the history here."""
    daemon: str = ""
    """Empty for what others have changed while no daemon ran. A "sync-all" follows those."""
    call: str = ""
    """The system call, such as "pwrite". It is "mmap" for changes that were found in a mapped file
    just before the next point."""
    point: FilePoint | None = None
    """None if no crash may be placed just before it: it is a further part of one call, or it was
    found by comparing files, so that its true order is unknown. Such a write cannot be torn."""
    target: str = ""
    offset: int = 0
    data: bytes = b""
    length: int = 0
    size: int = 0
    is_synced: bool = False
    """Whether the write returned only once it was durable, as with O_SYNC or O_DSYNC."""
    is_data_only: bool = False
    """True for fdatasync and O_DSYNC, false for fsync and O_SYNC."""
    mode: int = 0o600
    owner: tuple[int, int] = (0, 0)
    xattrs: Xattrs = ()
    times: Times = ()
    """Those that it has left at its file, and at the folders whose names it has changed."""
    began_ns: int | None = None
    """For a sync, when it was called. It covers no operation after that."""


@dataclass(frozen=True, slots=True)
class Unseen:
    """Changes that the tracer could not see as single calls. A report names them as not swept."""

    way: str
    """It completes "writes through ...", such as "mmap", "io_uring", "AIO" or "another process"."""
    path: str
    """The first file that was affected; empty if that is unknown."""
    position: int
    """How many operations had been recorded before."""
    at_ns: int = 0
    is_made_up_for: bool = False
    """Whether the record stays exact: comparing has found the changes, or they are `OUTSIDE`."""


@dataclass(frozen=True, slots=True)
class FileRecord:
    """What has happened to the data files of one node."""

    node: str
    folders: tuple[str, ...]
    """The data folders. One that is not among `initial` did not exist at the beginning."""
    initial: tuple[InitialFile, ...]
    """Each folder comes before what is in it. All of these count as durable."""
    operations: tuple[FileOperation, ...]
    unseen: tuple[Unseen, ...] = ()
    began_ns: int = 0
    ended_ns: int = 0
    clock_error_ns: int = 0
    """By how much its times may be off. It is 0 if the node has the controller's clock."""

    @property
    def first_gap(self) -> Unseen | None:
        """The first changes that the record lacks. No image of a later moment may be judged."""
        gaps = [unseen for unseen in self.unseen if not unseen.is_made_up_for]
        return min(gaps, key=lambda gap: (gap.position, gap.at_ns), default=None)

    @property
    def exact_count(self) -> int:
        """How many of the operations come before `first_gap`."""
        gap = self.first_gap
        return len(self.operations) if gap is None else gap.position

    def count_at(self, at_ns: int) -> int | None:
        """Return how many operations come before a moment, such as a point of another node.

        None if the files of that moment are not known. Changes of a mapped file are found only at
        the node's own points, and may have been made at any time since the operation before.
        """
        count = bisect.bisect_left(self.operations, at_ns, key=lambda operation: operation.at_ns)
        gap = self.first_gap
        if gap is not None and at_ns > gap.at_ns:
            return None
        is_mapped_next = count < len(self.operations) and self.operations[count].call == "mmap"
        return None if is_mapped_next else count
