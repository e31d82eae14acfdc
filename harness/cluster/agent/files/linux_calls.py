"""System calls on files that Python's `os` lacks. Each raises OSError."""

from __future__ import annotations

import ctypes
import errno
import os

from ..tool import require_success

RENAME_EXCHANGE = 2
PUNCH_HOLE = 2
"""The mode of `fallocate` that frees a range."""
_RENAMEAT2 = {"x86_64": 316, "aarch64": 276}
"""The number of that call by machine, for C libraries that have no function for it."""
_CURRENT_FOLDER = -100
_BASIC_FIELDS_AND_BIRTH = 0xFFF
_STATX_BYTES = 256
_libc = ctypes.CDLL(None, use_errno=True)


def rename(folder: int, old: str, new: str, flags: int) -> None:
    """Rename a path that is relative to an open folder, with the flags of renameat2(2)."""
    arguments = (folder, os.fsencode(old), folder, os.fsencode(new), flags)
    if not flags:
        os.rename(old, new, src_dir_fd=folder, dst_dir_fd=folder)
    elif hasattr(_libc, "renameat2"):
        require_success(_libc.renameat2(*arguments))
    elif number := _RENAMEAT2.get(os.uname().machine):
        require_success(_libc.syscall(number, *arguments))
    else:
        raise NotImplementedError("renameat2")


def allocate(handle: int, mode: int, offset: int, length: int) -> None:
    """Call fallocate(2). `os.posix_fallocate` has no parameter for the mode."""
    require_success(_libc.fallocate(handle, mode, ctypes.c_long(offset), ctypes.c_long(length)))


def statx(path: str, flags: int = 0) -> bytes:
    """Return a file's `struct statx`, which has the time of its creation."""
    if not hasattr(_libc, "statx"):
        raise OSError(errno.ENOSYS, "")
    status = ctypes.create_string_buffer(_STATX_BYTES)
    require_success(
        _libc.statx(_CURRENT_FOLDER, os.fsencode(path), flags, _BASIC_FIELDS_AND_BIRTH, status)
    )
    return status.raw


def control(handle: int, command: int, argument: bytes) -> bytes:
    """Call ioctl(2) with a pointer to a copy of these bytes; return them as it has left them."""
    buffer = ctypes.create_string_buffer(argument, max(len(argument), 64))
    require_success(_libc.ioctl(handle, ctypes.c_ulong(command), buffer))
    return buffer.raw[: len(argument)]
