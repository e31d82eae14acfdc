"""Finds the files that may hold a daemon's own machine code, and where a process maps them.

The fault that pauses threads sets breakpoints in these files, at functions that the controller
chooses. The files are the daemon's program, and the libraries that are named after the program or
lie beside it. An interpreter such as Python has none, since its machine code is not the daemon's.
"""

from __future__ import annotations

import json
import mmap
import os
import re
from pathlib import Path
from typing import NamedTuple

from .. import paths

_INTERPRETERS = re.compile(
    r"(?:python|pypy|ruby|perl|php|lua|node)(?:js|jit|-fpm)?[\d.]*|java|beam(?:\.smp)?|dotnet|mono"
    r"|deno|bun|(?:ba|da|z|a)?sh|busybox|tini|dumb-init|sudo|su|runuser|env|sleep|tee|cat"
)
_MARKS = {
    "node": (b"libnode.so", b"NODE_OPTIONS"),
    "beam": (b"erts_",),
    "mono": (b"MONO_PATH",),
    "deno": (b"DENO_DIR",),
    "bun": (b"BUN_INSTALL",),
}
"""Texts in an interpreter's binary, which tell it from a compiled server with the same name."""
_has_mark: dict[tuple[str, int, int], bool] = {}
"""Caches whether a binary has one of its `_MARKS`, by its name, inode and time of change."""
_SHORTEST_NAME = 4
"""A shorter name of a library, as in libc or libm, would match programs by chance."""
_DELETED = " (deleted)"
_DIGESTS = paths.VOLATILE / "code-digests.json"
"""Caches the results of `digest_of` between the commands of the agent."""


class CodeFile(NamedTuple):
    """Executable pages of a file in the memory of a process."""

    name: str
    path: str
    """A path by which the agent can read the file, even if it is in a container or was deleted."""
    address: int
    size: int
    offset: int
    """Where the pages begin in the file."""
    inode: int
    is_library: bool
    folder: str
    """The file's directory, as the daemon's memory map names it."""


def of_process(pid: int) -> list[CodeFile]:
    """Return the files of a process; none if it has ended."""
    try:
        program = os.readlink(f"/proc/{pid}/exe")  # noqa: PTH115 - as the maps spell it
        if _is_interpreter(_name_of(program), Path(f"/proc/{pid}/exe")):
            return []
    except OSError:
        return []
    files = []
    for line in paths.read_text(f"/proc/{pid}/maps").splitlines():
        # A line is like "55d0c000-55d0f000 r-xp 00002000 08:01 1234 /usr/bin/etcd".
        # Anonymous memory has no file name, so the sixth field defaults to "".
        addresses, access, offset, _, inode, file = [*line.split(maxsplit=5), ""][:6]
        if access == "r-xp" and (file == program or _belongs_to(file, program)):
            first, end = (int(address, 16) for address in addresses.split("-"))
            if file == program:
                path = f"/proc/{pid}/exe"
            elif file.endswith(_DELETED):  # only the machine's real root may open this
                path = f"/proc/{pid}/map_files/{first:x}-{end:x}"
            else:
                path = f"/proc/{pid}/root{file}"
            files.append(
                CodeFile(
                    name=_name_of(file),
                    path=path,
                    address=first,
                    size=end - first,
                    offset=int(offset, 16),
                    inode=int(inode),
                    is_library=file != program,
                    folder=file.rpartition("/")[0],
                )
            )
    return files


def is_unloaded(pid: int, file: CodeFile) -> bool:
    """Return whether a process has closed a library, so that its addresses may hold other data."""
    if not file.is_library:
        return False
    maps = paths.read_text(f"/proc/{pid}/maps")
    if not maps:  # the process has ended
        return False

    # The library is still loaded if some mapping of its inode puts it at the same address.
    mappings = (line for line in maps.splitlines() if f" {file.inode} " in line)
    load_address = file.address - file.offset
    return load_address not in map(_parse_load_address, mappings)


def _parse_load_address(mapping: str) -> int:
    """Return the address at which a file's offset 0 would be, by a line of /proc/PID/maps."""
    addresses, _access, offset, *_ = mapping.split()
    first_address = addresses.partition("-")[0]
    return int(first_address, 16) - int(offset, 16)


def digest_of(path: str) -> str:
    """Return what identifies the content of a file. Raises: OSError."""
    import hashlib  # noqa: PLC0415 - costs milliseconds that other commands need not pay

    with Path(path).open("rb") as file:
        about = os.fstat(file.fileno())
        key = f"{about.st_dev} {about.st_ino} {about.st_size} {about.st_ctime_ns}"
        digests: dict[str, str] = paths.read_json(_DIGESTS) or {}
        if key not in digests:
            digest = hashlib.sha256()
            while block := file.read(1 << 20):
                digest.update(block)
            digests[key] = digest.hexdigest()[:24]
            paths.write_whole(_DIGESTS, json.dumps(digests))
    return digests[key]


def _is_interpreter(name: str, path: Path) -> bool:
    """Return whether a program only runs other code, as Python or a shell does. Raises: OSError."""
    if not _INTERPRETERS.fullmatch(name):
        return False
    if (marks := _MARKS.get(name.rstrip("0123456789."))) is None:
        return True
    about = path.stat()
    if (key := (name, about.st_ino, about.st_ctime_ns)) not in _has_mark:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
            _has_mark[key] = any(content.find(mark) >= 0 for mark in marks)
    return _has_mark[key]


def _name_of(file: str) -> str:
    return file.removesuffix(_DELETED).rpartition("/")[2]


def _belongs_to(library: str, program: str) -> bool:
    """Return whether a library is named after a program, or lies in the same folder."""
    if not library.startswith("/"):
        return False
    stem = re.split(r"[-_.]", _name_of(library).removeprefix("lib"))[0]
    is_namesake = len(stem) >= _SHORTEST_NAME and _name_of(program).startswith(stem)
    return is_namesake or Path(library).parent == Path(program).parent
