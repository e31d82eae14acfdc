"""Reads and writes files in a folder only if no other user could have made it.

A temporary folder is private, but its name is no secret. Once it has been removed, any user can
create one of that name, and a process that still has the path would load that user's pickles. So
the folder is opened and checked once, and its files are then reached through the open descriptor.
"""

import errno
import os
import stat
from pathlib import Path
from typing import BinaryIO, Literal


def is_own(about: os.stat_result) -> bool:
    """Return whether a file or folder is this user's, and not writable by everybody."""
    return about.st_uid == os.geteuid() and not about.st_mode & stat.S_IWOTH


class OwnFolder:
    """An open folder of this user. It stays the same one, whatever happens to its path."""

    def __init__(self, path: Path | str) -> None:
        """Open it. Raises: OSError if it is missing, a link, or another user's."""
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        if not is_own(os.fstat(self._descriptor)):
            self.close()
            raise PermissionError(errno.EACCES, "Another user could have made it", str(path))

    def read(self, name: str) -> bytes:
        with self._open(name, os.O_RDONLY, "rb") as file:
            return file.read()

    def write(self, name: str, data: bytes) -> None:
        with self._open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, "wb") as file:
            file.write(data)

    def close(self) -> None:
        os.close(self._descriptor)

    def _open(self, name: str, flags: int, mode: Literal["rb", "wb"]) -> BinaryIO:
        return os.fdopen(os.open(name, flags, 0o600, dir_fd=self._descriptor), mode)
