"""Lets a failed `fsync` drop the writes that it should have made durable.

When Linux cannot write pages back, it marks them clean, and reports the error once to each open
descriptor of the file. The next `fsync` succeeds, although the disk still has the old content.
Dirty pages belong to the file: they may be older than the fault, and outlive their descriptor.

So each write saves the bytes that it replaces, and a failed sync puts them back. Appended bytes
become zeros. Forgetting saved bytes is always safe, because Linux may write pages back at any
time. That is done whenever undoing them would be complicated or take much memory.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from typing import NamedTuple

_MOST_BYTES = 16 << 20
_RECORD_BYTES = 200
"""The memory that a saved write takes besides its bytes."""
_MOST_FILES = 64
_WRITEBACK_S = 5.0
"""Older writes count as written back. Linux waits longer, but FUSE is not told of `sync`."""


class _Write(NamedTuple):
    time_s: float
    offset: int
    replaced: bytes


class _DirtyFile(NamedTuple):
    handle: int
    """A duplicate, since the writer may close its own."""
    writes: list[_Write]


class UnsyncedWrites:
    """The writes to one disk that a failed sync would drop."""

    def __init__(self) -> None:
        self._by_inode: dict[int, _DirtyFile] = {}
        self._saved_bytes = 0
        self._unreported: set[int] = set()
        """The handles whose next sync must fail."""

    def before_write(self, handle: int, offset: int, size: int) -> None:
        """Save the bytes that a write is about to replace."""
        while self._saved_bytes > _MOST_BYTES or len(self._by_inode) > _MOST_FILES:
            oldest_inode = next(iter(self._by_inode))
            self.mark_written_back(oldest_inode)

        inode = _inode(handle)
        if inode not in self._by_inode:
            self._by_inode[inode] = _DirtyFile(os.dup(handle), [])

        replaced = os.pread(handle, size, offset).ljust(size, b"\0")
        self._by_inode[inode].writes.append(_Write(time.monotonic(), offset, replaced))
        self._saved_bytes += size + _RECORD_BYTES

    def mark_written_back(self, inode: int) -> None:
        """Forget the saved bytes of a file, so that a failed sync can no longer undo its writes."""
        file = self._by_inode.pop(inode, None)
        if file is not None:
            os.close(file.handle)
            self._saved_bytes -= sum(len(write.replaced) + _RECORD_BYTES for write in file.writes)

    def mark_all_written_back(self) -> None:
        for inode in [*self._by_inode]:
            self.mark_written_back(inode)

    def drop(self, handle: int, open_handles: Iterable[int]) -> bool:
        """Undo a file's unsynced writes, and return whether it had any.

        If so, each of its handles gets an error at its next sync.
        """
        inode = _inode(handle)
        file = self._by_inode.get(inode)
        if file is None:
            return False

        written_back_s = time.monotonic() - _WRITEBACK_S
        recent_writes = [write for write in file.writes if write.time_s > written_back_s]
        if recent_writes:
            self._unreported.update(other for other in open_handles if _inode(other) == inode)
        for write in reversed(recent_writes):
            os.pwrite(file.handle, write.replaced, write.offset)

        self.mark_written_back(inode)
        return bool(recent_writes)

    def sync(self, handle: int) -> bool:
        """Mark a file's writes as written back, and return whether the sync succeeds.

        It fails if writes were dropped since the handle's last sync.
        """
        if self._by_inode:
            self.mark_written_back(_inode(handle))
        succeeds = handle not in self._unreported
        self._unreported.discard(handle)
        return succeeds

    def before_close(self, handle: int) -> None:
        """Forget a handle, whose number will be used again."""
        self._unreported.discard(handle)


def _inode(handle: int) -> int:
    return os.fstat(handle).st_ino
