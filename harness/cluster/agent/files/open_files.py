"""Tells from /proc which files a process has open for writing."""

from __future__ import annotations

import contextlib
from pathlib import Path


def open_for_writing(pid: int) -> dict[int, str]:
    """Return by descriptor what a process can write to, apart from its standard streams."""
    files = {}
    for link in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            # The link has the owner's write permission if the descriptor is open for writing.
            if int(link.name) > 2 and link.lstat().st_mode & 0o200:
                files[int(link.name)] = str(link.readlink())
    return files
