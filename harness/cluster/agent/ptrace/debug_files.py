"""Finds the file to which a program's debug information was moved, where GDB would look for it."""

from __future__ import annotations

import contextlib
import mmap
import os
import struct
from pathlib import Path

_HEADER = struct.Struct("<40xQ12xHH")
"""Fields of an ELF header: the section table's offset, its length, and the section of names."""
_SECTION = struct.Struct("<I20xQQ24x")
"""Where its name is, its offset and its size."""
_BUILD_ID_AT = 16
"""The size of the note's header, after which the build id begins."""
_GLOBAL = "/usr/lib/debug"


def debug_file(pid: int, path: str, folder: str) -> str | None:
    """Return a readable path of the debug file of the program at `path`, or None.

    folder: the program's folder as the process `pid` sees it, which may be in a container.
    """
    with contextlib.suppress(OSError, ValueError, IndexError, struct.error):
        name = os.fsdecode(_section(path, b".gnu_debuglink").partition(b"\0")[0])
        build = _section(path, b".note.gnu.build-id")[_BUILD_ID_AT:].hex()
        candidates = [f"{_GLOBAL}/.build-id/{build[:2]}/{build[2:]}.debug"]
        candidates += [
            f"{directory}/{name}" for directory in (folder, f"{folder}/.debug", _GLOBAL + folder)
        ]
        for candidate in candidates if name else ():
            file = Path(f"/proc/{pid}/root{candidate}")
            if file.is_file() and not file.samefile(path):
                return str(file)
    return None


def _section(path: str, name: bytes) -> bytes:
    with Path(path).open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return read_section(content, name)


def read_section(content: bytes | mmap.mmap, name: bytes) -> bytes:
    """Return a section of a 64-bit ELF file; empty if there is no such section."""
    table_at, count, names = _HEADER.unpack_from(content)
    sections = [*_SECTION.iter_unpack(content[table_at : table_at + count * _SECTION.size])]
    for name_at, offset, size in sections:
        first = sections[names][1] + name_at
        if content[first : first + len(name) + 1] == name + b"\0":
            return content[offset : offset + size]
    return b""
