"""Decides what still fits on a full disk, for the FUSE file system that simulates one.

A real disk fills up in the middle of a write: it takes what fits into the last free pages and the
file's last block, and only the next call fails. To imitate that, the first write that does not fit
is *torn*: about half of it is written. For example, of 20,000 bytes for an empty file, two pages
(8,192 bytes) are written, and the next append fails with ENOSPC.

As on ext4, a program can still overwrite data, use space from `fallocate`, and create empty files
and links. It can also reuse the space that it frees by deleting, truncating or punching holes,
until another disk fault starts or ends on that node.

Unlike on ext4, lengthening a file by `truncate` needs free space, while writes into holes and new
directory entries need none. Each data directory counts its free space separately.
"""

from __future__ import annotations

import errno
import math
import os

_BLOCK_BYTES = 512
"""The smallest block that file systems have. With a larger one, a log of short records would often
fit into its last block for the whole fault, and never get an error."""
PAGE_BYTES = 4096


class FreeSpace:
    """The free space of one disk. It limits nothing unless the disk is full."""

    def __init__(self) -> None:
        self.is_full = False
        self.free_bytes = 0
        """While the disk is full, the space that programs have freed and not used again."""
        self._has_torn_write = False
        """Whether a write has been torn since the disk became full."""
        self._reserved: dict[int, int] = {}
        """By inode, where the space from `fallocate` ends. That may be past the end of the file."""

    def reset(self, *, is_full: bool) -> None:
        """Fill the disk, including the space that was freed so far, or end the fault."""
        # Keep the flag only if the disk was already full: each fault tears one large write.
        if not self.is_full:
            self._has_torn_write = False
        self.is_full = is_full
        self.free_bytes = 0

    def take(self, size: int) -> None:
        """Use up some bytes. Raises: ENOSPC if they are not free."""
        if self.is_full:
            if size > self.free_bytes:
                raise OSError(errno.ENOSPC, "")
            self.free_bytes -= size

    def grow(self, file: os.stat_result, end: int) -> None:
        """Use up what a file needs to reach an offset. Raises: ENOSPC."""
        self.take(max(0, _rounded_up(end) - self._capacity(file)))

    def reserve(self, file: os.stat_result, end: int) -> None:
        """Record that `fallocate` has given a file space up to an offset."""
        self._reserved[file.st_ino] = max(end, self._reserved.get(file.st_ino, 0))

    def shrink(self, file: os.stat_result, end: int) -> None:
        """Free the space that a file had beyond an offset."""
        # A sparse file occupies fewer blocks than its size suggests.
        used = min(self._capacity(file), file.st_blocks * _BLOCK_BYTES)
        self.free_bytes += max(0, used - _rounded_up(end))
        self._reserved.pop(file.st_ino, None)

    def free_hole(self, before: os.stat_result, after: os.stat_result) -> None:
        """Free the space of a hole that was punched into a file."""
        self.free_bytes += max(0, before.st_blocks - after.st_blocks) * _BLOCK_BYTES

    def fit_write(self, file: os.stat_result, offset: int, size: int) -> int:
        """Use up space for a write; return how many of its bytes fit. Raises: ENOSPC if none."""
        fitting = max(0, self._capacity(file) + self.free_bytes - offset)
        if fitting >= size:
            self.grow(file, offset + size)
            return size

        # The first write that does not fit is torn: it also gets about half of what it lacks, up to
        # a page boundary, as if those had been the disk's last free pages.
        if not self._has_torn_write:
            self._has_torn_write = True
            middle = offset + (fitting + size) // 2
            fitting = max(fitting, middle - middle % PAGE_BYTES - offset)
        if not fitting:
            raise OSError(errno.ENOSPC, "")
        self.free_bytes = 0
        return fitting

    def _capacity(self, file: os.stat_result) -> int:
        """Return the offset up to which a file can be written without new space.

        Holes in a sparse file count as room. If a write into one were refused, readers would still
        see its data in the kernel's page cache.
        """
        return _rounded_up(max(file.st_size, self._reserved.get(file.st_ino, 0)))


def _rounded_up(size: int) -> int:
    return math.ceil(size / _BLOCK_BYTES) * _BLOCK_BYTES
