"""When a file was created, which Python's `os.stat` does not report on Linux."""

from __future__ import annotations

import os
import stat
import struct

from .linux_calls import statx

# For statx(2): AT_SYMLINK_NOFOLLOW and STATX_BTIME.
_NO_FOLLOW = 0x100
_BIRTH_TIME = 0x800
_STATX = struct.Struct("=I76xqI164x")
"""Fields of `struct statx`: the mask of valid ones, and the birth in seconds and nanoseconds."""


def birth_ns(path: str) -> int | None:
    """Return when a file was created; None if it is missing or its file system does not tell."""
    try:
        valid, seconds, nanoseconds = _STATX.unpack(statx(path, _NO_FOLLOW))
    except OSError:
        return None
    return int(seconds * 10**9 + nanoseconds) if valid & _BIRTH_TIME else None


def identity(path: str) -> str | None:
    """Return what tells a file from a later one at its path; None if there is no file.

    It survives renames and reboots. Inode numbers alone would not do: they are reused at once, and
    an overlay file system gives folders new ones.
    """
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return f"{'folder' if stat.S_ISDIR(status.st_mode) else status.st_ino} {birth_ns(path)}"
