"""Writes the archives of files that Linux unpacks as its first file system."""

import shutil
import stat
from pathlib import Path
from typing import BinaryIO

_TRAILER = "TRAILER!!!"
_CHANGED_S = 1_767_225_600
"""The first second of 2026, when the emulated machine boots."""


class Archive:
    """An archive in the "newc" format of cpio, in which root owns all files.

    All files have the same time, so that equal files give equal archives.
    """

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._names: set[str] = set()

    def add(self, name: str, mode: int, data: bytes | Path = b"") -> None:
        """Add a file, directory or link, after its directories; a name that exists is left out."""
        name = name.strip("/")
        if not name or name in self._names:
            return
        parent, _, _ = name.rpartition("/")
        self.add(parent, stat.S_IFDIR | 0o755)
        self._names.add(name)
        size = len(data) if isinstance(data, bytes) else data.stat().st_size
        self._header(name, mode, size)
        if isinstance(data, Path):
            with data.open("rb") as source:
                shutil.copyfileobj(source, self._file)
        else:
            self._file.write(data)
        self._pad(size)

    def copy(self, path: Path, name: str | None = None) -> None:
        """Add a file, directory or link of this machine, without what is in the directory."""
        about = path.lstat()
        if stat.S_ISLNK(about.st_mode):
            self.add(name or str(path), about.st_mode, str(path.readlink()).encode())
        elif stat.S_ISREG(about.st_mode):
            self.add(name or str(path), about.st_mode, path)
        elif stat.S_ISDIR(about.st_mode):
            self.add(name or str(path), about.st_mode)

    def finish(self) -> None:
        """Write the end of the archive."""
        self._header(_TRAILER, 0, 0)

    def _header(self, name: str, mode: int, size: int) -> None:
        number = len(self._names)
        # Inode, mode, user, group, links, time, size, four device numbers, length of the name,
        # checksum.
        fields = (number, mode, 0, 0, 1, _CHANGED_S, size, 0, 0, 0, 0, len(name.encode()) + 1, 0)
        header = b"070701" + b"".join(b"%08X" % item for item in fields)
        data = header + name.encode() + b"\0"
        self._file.write(data)
        self._pad(len(data))

    def _pad(self, size: int) -> None:
        """Write zeros up to the next multiple of four bytes, as the format requires."""
        self._file.write(bytes(-size % 4))
