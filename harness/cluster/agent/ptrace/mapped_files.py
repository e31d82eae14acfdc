"""Keeps track of the data files that daemons can change in memory, without any system call."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from ..files.known_files import File, KnownFiles


class MappedFiles:
    """The shared mappings of data files. It learns of new ones at once, and of their end later."""

    def __init__(self, files: KnownFiles) -> None:
        self._files = files
        self.writable: set[File] = set()
        self._read_only: set[tuple[int, int]] = set()
        """The first address and the length of each mapping that `mprotect` could make writable."""

    def add(self, file: File, address: int, length: int, *, is_writable: bool) -> None:
        if is_writable:
            self.writable.add(file)
        else:
            self._read_only.add((address, length))

    def may_be_at(self, address: int, length: int) -> bool:
        """Return quickly whether some process may have a read-only mapping in this range."""
        return any(_overlap(address, length, *other) for other in self._read_only)

    def list_at(self, process: Path, address: int, length: int) -> list[tuple[File, int, int]]:
        """Return the parts of data files in a range of addresses: file, offset and length."""
        parts = []
        for file, at, size, offset, _ in self._read(process):
            if _overlap(address, length, at, size):
                start, end = max(address, at), min(address + length, at + size)
                parts.append((file, offset + start - at, end - start))
        return parts

    def refresh(self, pids: Iterable[int]) -> None:
        """Keep just the mappings that these processes have now."""
        self.writable.clear()
        self._read_only.clear()
        for pid in pids:
            with contextlib.suppress(OSError):  # it has just ended
                # The main thread may have ended before the others, and then shows no mappings.
                for thread in Path(f"/proc/{pid}/task").iterdir():
                    if (thread / "statm").read_bytes().startswith(b"0 "):
                        continue
                    for file, address, length, _, is_writable in self._read(thread):
                        self.add(file, address, length, is_writable=is_writable)
                    break

    def _read(self, process: Path) -> Iterator[tuple[File, int, int, int, bool]]:
        for line in (process / "maps").read_bytes().splitlines():
            addresses, rights, offset, _, inode, *path = line.split(maxsplit=5)
            if rights.endswith(b"s") and path and (file := self._find(path[0], int(inode))):
                start, end = (int(address, 16) for address in addresses.split(b"-"))
                yield file, start, end - start, int(offset, 16), b"w" in rights

    def _find(self, listed_path: bytes, inode: int) -> File | None:
        path = os.fsdecode(listed_path)
        if path in self._files.by_path or not self._files.covers(path):
            return self._files.by_path.get(path)
        # The name by which it was opened is gone. Overlays list another device than `stat` does.
        files = self._files.by_inode.values()
        return next((file for file in files if file.inode[1] == inode), None)


def _overlap(address: int, length: int, other_address: int, other_length: int) -> bool:
    return address < other_address + other_length and other_address < address + length
