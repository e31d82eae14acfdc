"""Tells which system calls change a file below the data folders, and which file.

A call's *sort* is the kind of change, such as "write", or "label" for times and extended
attributes. Its *form* is how its arguments name the file. The path is looked up in /proc while the
calling thread is stopped.

A *point* is one such call, named by its daemon, its sort, the pattern of its file, and how many of
those have succeeded before. `Points` gives these names, to records and to traps alike.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import struct
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path, PurePath

from ..files.data_names import pattern_of
from .async_calls import aio_requests, ring_requests

MACHINES = ("x86_64", "aarch64")
_CALLS = (
    # name, sort, how its first arguments name the file, its number on each of the machines
    ("write", "write", "descriptor", 1, 64),
    ("pwrite", "write", "descriptor", 18, 68),
    ("writev", "write", "descriptor", 20, 66),
    ("pwritev", "write", "descriptor", 296, 70),
    ("pwritev2", "write", "descriptor", 328, 287),
    ("sendfile", "write", "descriptor", 40, 71),
    ("splice", "write", "third descriptor", 275, 76),
    ("copy_file_range", "write", "third descriptor", 326, 285),
    ("io_submit", "any", "AIO requests", 209, 2),
    ("io_uring_enter", "any", "ring", 426, 426),
    ("fsync", "sync", "descriptor", 74, 82),
    ("fdatasync", "sync", "descriptor", 75, 83),
    ("msync", "sync", "address", 26, 227),
    ("rename", "rename", "path", 82, None),
    ("renameat", "rename", "folder and path", 264, 38),
    ("renameat2", "rename", "folder and path", 316, 276),
    ("truncate", "truncate", "path", 76, 45),
    ("ftruncate", "truncate", "descriptor", 77, 46),
    ("fallocate", "truncate", "descriptor", 285, 47),
    ("unlink", "delete", "path", 87, None),
    ("unlinkat", "delete", "folder and path", 263, 35),
    ("rmdir", "delete", "path", 84, None),
    ("mkdir", "mkdir", "path", 83, None),
    ("mkdirat", "mkdir", "folder and path", 258, 34),
    ("open", "open", "path", 2, None),
    ("creat", "open", "path", 85, None),
    ("openat", "open", "folder and path", 257, 56),
    ("openat2", "open", "folder and path", 437, 437),
    ("link", "create", "second path", 86, None),
    ("linkat", "create", "second folder and path", 265, 37),
    ("symlink", "create", "second path", 88, None),
    ("symlinkat", "create", "text, folder and path", 266, 36),
    ("setxattr", "label", "path", 188, 5),
    ("lsetxattr", "label", "path", 189, 6),
    ("fsetxattr", "label", "descriptor", 190, 7),
    ("setxattrat", "label", "folder and path", 463, 463),
    ("removexattr", "label", "path", 197, 14),
    ("lremovexattr", "label", "path", 198, 15),
    ("fremovexattr", "label", "descriptor", 199, 16),
    ("removexattrat", "label", "folder and path", 466, 466),
    ("utime", "label", "path", 132, None),
    ("utimes", "label", "path", 235, None),
    ("futimesat", "label", "folder and path", 261, None),
    ("utimensat", "label", "folder and path", 280, 88),
    # These have no sort and are no points, but a record needs them.
    ("sync", "", "", 162, 81),
    ("syncfs", "", "", 306, 267),
    ("chmod", "", "path", 90, None),
    ("fchmod", "", "descriptor", 91, 52),
    ("fchmodat", "", "folder and path", 268, 53),
    ("fchmodat2", "", "folder and path", 452, 452),
    ("chown", "", "path", 92, None),
    ("lchown", "", "path", 94, None),
    ("fchown", "", "descriptor", 93, 55),
    ("fchownat", "", "folder and path", 260, 54),
    ("mmap", "", "", 9, 222),
    ("mprotect", "", "", 10, 226),
    ("io_uring_setup", "", "", 425, 425),
)
_LATER_FORMS = {
    # The simpler form, and the number of arguments before it
    "third descriptor": ("descriptor", 2),
    "second path": ("path", 1),
    "second folder and path": ("folder and path", 2),
    "text, folder and path": ("folder and path", 1),
}
# The forms of calls that submit several requests at once, each with the function that lists them.
# Each request has its own sort, so "any" in `_CALLS` is only a placeholder.
_BATCHES = {"AIO requests": aio_requests, "ring": ring_requests}
NAMING_SORTS = ("create", "mkdir")
"""The sorts of calls that make a new name."""
_CURRENT_FOLDER = -100  # AT_FDCWD, which stands for the working directory
_REMOVES_FOLDER = 0x200  # AT_REMOVEDIR
_PATH_BYTES = 4096
_STANDARD_ERROR = 2
_DELETED = " (deleted)"
UNREADABLE = (OSError, OverflowError, struct.error)
"""The errors of arguments that cannot be read. The system call will fail too."""


class FileCalls:
    """Recognises the system calls that change data files.

    folders: the data folders; without any, as for an attached system, every file counts.
    accepts: is given the absolute path of a file in them, and may rule it out.
    """

    def __init__(
        self, folders: Sequence[str], accepts: Callable[[str], bool] = lambda _: True
    ) -> None:
        self._accepts = accepts
        machine = MACHINES.index(os.uname().machine)
        self.calls = {numbers[machine]: (name, sort, form) for name, sort, form, *numbers in _CALLS}
        """The name, sort and form of each system call, by its number."""
        self._folders = {*map(os.path.realpath, folders)}
        self._relative_paths: dict[str, str | None] = {}
        """Caches each path relative to its data folder; None for one that is in no data folder."""

    def add_folders(self, folders: Iterable[str]) -> None:
        """Let further folders count. They need not exist yet."""
        if new := {*map(os.path.realpath, folders)} - self._folders:
            self._folders |= new
            self._relative_paths.clear()

    def changes(self, thread: int, number: int, arguments: list[int]) -> list[tuple[str, str, str]]:
        """Return for each data file that a call changes the call's name, its sort and the file."""
        return self._list_files(thread, number, arguments, _list_changes)

    def attempts(
        self, thread: int, number: int, arguments: list[int]
    ) -> list[tuple[str, str, str]]:
        """Like `changes`, but with failing calls, and without `open`, `rmdir`, labels or new names.

        These are the calls that a trap's `nth` counts. Stored faults rely on that choice.
        """
        return self._list_files(thread, number, arguments, _list_attempts)

    def _list_files(
        self,
        thread: int,
        number: int,
        arguments: list[int],
        list_paths: Callable[[Path, str, str, str, list[int]], list[tuple[str, str]]],
    ) -> list[tuple[str, str, str]]:
        name, sort, form = self.calls.get(number, ("", "", ""))
        if not sort:
            return []
        process = Path(f"/proc/{thread}")
        changes = []
        with contextlib.suppress(*UNREADABLE):
            if form in _BATCHES:
                requests = list(_BATCHES[form](process, arguments))
            else:
                requests = list_paths(process, name, sort, form, arguments)
            for request_sort, path in requests:
                if path.startswith("/") and path not in self._relative_paths:
                    self._relative_paths[path] = self._relative(thread, PurePath(path))
                if (file := self._relative_paths.get(path)) is not None and self._accepts(path):
                    changes.append((name, request_sort, file))
        return changes

    def _relative(self, thread: int, path: PurePath) -> str | None:
        """Return a path relative to its data folder; None if it is not a data file."""
        if not self._folders:
            return None if str(path).startswith(("/dev/", "/proc/", "/sys/")) else str(path)

        # Folders are also compared by device and inode, since a container has them at other paths.
        identities = {*filter(None, map(_identity, self._folders))}
        for above in (path, *path.parents):
            if (
                str(above) in self._folders
                or _identity(f"/proc/{thread}/root{above}") in identities
            ):
                return str(path.relative_to(above))
        return None


class Points:
    """Counts the calls of each *group*: those with the same daemon, sort and pattern of files."""

    def __init__(self) -> None:
        self._counts: Counter[tuple[str, str, str]] = Counter()

    def count(self, daemon: str, sort: str, file: str, step: int = 1) -> tuple[str, str, str, int]:
        """Count a call, and return its point. A `step` of -1 takes back a call that has failed."""
        group = (daemon, sort, pattern_of(file.removesuffix(_DELETED)))
        self._counts[group] += step
        return (*group, self._counts[group])


def _identity(path: str) -> tuple[int, int] | None:
    with contextlib.suppress(OSError):
        about = Path(path).stat()
        return about.st_dev, about.st_ino
    return None


def _list_attempts(
    process: Path, name: str, sort: str, form: str, arguments: list[int]
) -> list[tuple[str, str]]:
    if sort in ("open", "label", *NAMING_SORTS) or name == "rmdir":
        return []
    return [(sort, find_path(process, form, arguments))]


def _list_changes(
    process: Path, name: str, sort: str, form: str, arguments: list[int]
) -> list[tuple[str, str]]:
    """Return the sort and the path of a call, unless it is plain that it will change nothing."""
    flags = read_open_flags(process, name, arguments) if sort == "open" else 0
    if sort == "open" and not flags & (os.O_CREAT | os.O_TRUNC):
        return []
    path = find_path(process, form, arguments)
    if "path" not in form:
        return [(sort, path)]

    # Links may lead into or out of a data folder. Those of a container cannot be followed here.
    if (process / "root").samefile("/"):
        folder, last = (path, "") if sort == "open" else os.path.split(path)
        path = os.path.normpath(Path(os.path.realpath(folder), last))
    exists = os.path.lexists(f"{process}/root{path}")
    if sort == "delete" and not _can_be_deleted(Path(f"{process}/root{path}"), name, arguments):
        return []
    if sort == "open":
        sort = "truncate" if exists and flags & os.O_TRUNC else "create"
    makes_name = sort in NAMING_SORTS
    if makes_name and not os.path.lexists(f"{process}/root{PurePath(path).parent}"):
        return []
    return [] if exists == makes_name else [(sort, path)]


def _can_be_deleted(path: Path, name: str, arguments: list[int]) -> bool:
    """Return whether a call suits a path. Libraries try the wrong ones first, to save a `stat`."""
    is_for_folder = name == "rmdir" or (name == "unlinkat" and bool(arguments[2] & _REMOVES_FOLDER))
    if path.is_symlink() or not path.is_dir():
        return not is_for_folder
    return is_for_folder and not any(path.iterdir())


def read_open_flags(process: Path, name: str, arguments: Sequence[int]) -> int:
    """Return the flags with which one of the calls of the sort "open" opens its file."""
    if name == "creat":
        return os.O_CREAT | os.O_TRUNC
    if name == "openat2":
        return read_number(process, arguments[2])
    return arguments[1 if name == "open" else 2]


def read_number(process: Path, address: int) -> int:
    """Return the number of 64 bits that a process has at an address."""
    with (process / "mem").open("rb", buffering=0) as memory:
        return int(struct.unpack("=Q", os.pread(memory.fileno(), 8, address))[0])


def has_only_descriptor(form: str, arguments: list[int]) -> bool:
    """Return whether a call names its file by a descriptor, as `utimensat` does without a path."""
    return form == "descriptor" or (form == "folder and path" and not arguments[1])


def find_path(process: Path, form: str, arguments: list[int]) -> str:
    """Return the path that a call's arguments name; empty for the standard streams."""
    if form in _LATER_FORMS:
        simpler_form, skipped = _LATER_FORMS[form]
        return find_path(process, simpler_form, arguments[skipped:])
    descriptor = ctypes.c_int(arguments[0]).value
    if has_only_descriptor(form, arguments):
        return (
            str((process / f"fd/{descriptor}").readlink()) if descriptor > _STANDARD_ERROR else ""
        )
    if form == "address":
        return _find_mapped_file(process, arguments[0])
    if form == "path":
        return _read_path(process, _CURRENT_FOLDER, arguments[0])
    return _read_path(process, descriptor, arguments[1])


def _find_mapped_file(process: Path, address: int) -> str:
    # Mappings are sorted, so the first one that ends after the address contains it.
    for line in (process / "maps").read_bytes().splitlines():
        address_range, *_, file = line.split(maxsplit=5)
        end = int(address_range.partition(b"-")[2], 16)
        if address < end:
            return os.fsdecode(file)
    return ""


def _read_path(process: Path, folder_descriptor: int, address: int) -> str:
    """Read a path from the memory of a process, and make it absolute as `openat` would."""
    with (process / "mem").open("rb", buffering=0) as memory:
        text = os.pread(memory.fileno(), _PATH_BYTES, address)
    if text.startswith(b"/"):  # the descriptor is ignored, and need not be valid
        folder_descriptor = _CURRENT_FOLDER
    base = "cwd" if folder_descriptor == _CURRENT_FOLDER else f"fd/{folder_descriptor}"
    return str((process / base).readlink() / os.fsdecode(text.partition(b"\0")[0]))
