"""The list of the files that daemons have created, which outlasts the controller and power cuts.

A host that outlives the run also has files of other programs. Outside the declared data
directories, faults and the clean-up may touch only the files in this list.

`creation_watch` intercepts the daemons' system calls, and adds lines of [daemon, path, state]:

    ["db", "/srv/x", "expected"]       a call is about to create the path
    ["db", "/srv/x", "INODE BIRTH"]    it has done so
    ["db", "/srv/x", null]             or it has failed

The inode number and the time of birth are the file's *identity*. They tell it from a file that
someone else puts at that path later.

Syncing a growing file would commit the file system's journal, and so save data that a daemon forgot
to sync. Therefore lines overwrite zeros that were written long before.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
from pathlib import Path

from .. import paths
from . import birth

EXPECTED = "expected"
_RESERVE_BYTES = 4 << 20
"""Enough for 20,000 files, so that the list seldom grows during a run."""


class Creations:
    """The list as of the last `refresh`. Several processes may read and extend it."""

    def __init__(self) -> None:
        self.daemon_of: dict[str, str] = {}
        """Every path that a daemon has created at some time."""
        self.expected: set[str] = set()
        """The paths whose latest state is `EXPECTED`."""
        self._identities: set[tuple[str, str | None]] = set()
        self._end = 0
        """The offset after the last line that was read."""
        self.refresh()

    def has(self, path: str) -> bool:
        """Return whether the file that is at a path now was put there by a daemon."""
        identity = birth.identity(path) if path in self.daemon_of else None
        if identity is None:
            return False
        return path in self.expected or (path, identity) in self._identities

    def refresh(self) -> None:
        """Read the lines that were added."""
        with contextlib.suppress(FileNotFoundError), _file().open("rb") as file:
            file.seek(self._end)
            # The lines end where the reserve of zeros begins.
            while file.peek(1)[:1] != b"\0" and (line := file.readline()).endswith(b"\n"):
                self._end += len(line)
                with contextlib.suppress(ValueError):  # torn by a power cut
                    self._note(*json.loads(line))

    def add(self, daemon: str, path: str, state: str | None, *, syncs: bool = False) -> None:
        """Add a line. syncs: whether it must be on the disk afterwards."""
        line = json.dumps([daemon, path, state]).encode() + b"\n"
        with _file().open("r+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            self.refresh()
            # After that refresh, `_end` is also past the lines of other processes.
            if self._end + len(line) > os.fstat(file.fileno()).st_size:
                _grow()
            os.pwrite(file.fileno(), line, self._end)
            if syncs:
                os.fdatasync(file.fileno())
        self._end += len(line)
        self._note(daemon, path, state)

    def settle(self, path: str) -> None:
        """Record what has become of an expected path."""
        self.add(self.daemon_of[path], path, birth.identity(path))

    def _note(self, daemon: str, path: str, state: str | None) -> None:
        self.daemon_of[path] = daemon
        if state == EXPECTED:
            self.expected.add(path)
        else:
            self.expected.discard(path)
            self._identities.add((path, state))


def create() -> None:
    """Create the empty list, unless there is one."""
    if not _file().exists():
        _grow()


def _grow() -> None:
    with _file().open("ab", buffering=0) as file:
        file.write(bytes(_RESERVE_BYTES))
        os.fsync(file.fileno())


def _file() -> Path:
    return paths.LASTING / "creations.jsonl"
