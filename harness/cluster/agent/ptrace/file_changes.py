"""Turns the system calls of daemons into operations on `KnownFiles`.

A call is looked at twice. Before it happens, `Changes.expect` finds the files that its arguments
name. If the call then succeeds, `Change.finish` notes what it has done. Written data is read back
from the file, which serves all ways of writing alike. That is exact because the recorder lets only
one change happen at a time. A call that would change nothing, such as the removal of a missing
file, takes its turn too. Otherwise another thread could create the file first, and the record would
lack its removal.
"""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
import re
import stat
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from ..files.data_names import is_data
from ..files.known_files import File, KnownFiles, is_within
from .async_calls import has_unknown_requests
from .file_calls import FileCalls, find_path, has_only_descriptor, read_number, read_open_flags
from .mapped_files import MappedFiles
from .tracer import Stop

_POSITION_AND_FLAGS = re.compile(rb"pos:\s*(\d+)\s+flags:\s*(\d+)")
_NO_OFFSET = (1 << 64) - 1
_OFFSET_POINTERS = ("splice", "copy_file_range")
_RWF_FLAGS = {2: os.O_DSYNC, 4: os.O_SYNC, 16: os.O_APPEND}
"""The flags of `pwritev2`, and those of `open` that mean the same."""
_RWF_NO_APPEND = 32
_FALLOCATE_KEEPS_DATA = 0x41  # FALLOC_FL_KEEP_SIZE and UNSHARE_RANGE
_FALLOCATE_MOVES_DATA = 0x28  # FALLOC_FL_COLLAPSE_RANGE and INSERT_RANGE
_RENAME_EXCHANGE = 2
_MS_SYNC = 4
_RING_POLLS = 2
"""IORING_SETUP_SQPOLL, and also IORING_ENTER_SQ_WAKEUP: the kernel fetches requests by itself."""
_STANDARD_ERROR = 2
OTHER_PROCESS = "another process"
OUTSIDE = "a path outside the data directories"


class UnseenError(Exception):
    """A call shows that the record lacks changes. Its arguments: the `Unseen.way`, and a path."""


class Change(NamedTuple):
    """A call that is about to happen."""

    finish: Callable[[int], None]
    """Notes the operations, given the result of a call that has succeeded."""
    is_alone: bool = True
    """Whether other changes must wait for it. Not so for calls that change no data or may block."""
    reader: int | None = None
    """A descriptor that `finish` needs, and that the recorder closes."""


_NO_CHANGE = Change(lambda _: None)
"""Of a call that changes nothing, as long as no other call comes before it."""


class Call(NamedTuple):
    """A system call before which a thread has stopped."""

    name: str
    form: str
    process: Path
    """The folder of the calling thread in /proc."""
    arguments: list[int]

    def get_descriptor(self, index: int = 0) -> str:
        return f"{self.process}/fd/{ctypes.c_int(self.arguments[index]).value}"

    def find_name(self, form: str = "") -> str:
        """Return the path that the call names, without following a link at its end."""
        path = find_path(self.process, form or self.form, self.arguments)
        folder, name = os.path.split(path.replace("/proc/self/", f"{self.process}/", 1))
        return os.path.normpath(Path(os.path.realpath(folder), name))


class Changes:
    """Knows what each system call does to the data files."""

    def __init__(self, files: KnownFiles, calls: FileCalls, mapped: MappedFiles) -> None:
        self._files = files
        self._calls = calls
        self._mapped = mapped
        by_sort = {
            "write": self._expect_write,
            "sync": self._expect_sync,
            "rename": self._expect_rename,
            "truncate": self._expect_resize,
            "delete": self._expect_delete,
            "mkdir": self._expect_name,
            "create": self._expect_name,
            "open": self._expect_open,
            "label": self._expect_attributes,
            "": self._expect_attributes,
        }
        by_name = {
            "msync": self._expect_msync,
            "sync": self._expect_sync_all,
            "syncfs": self._expect_sync_all,
            "mmap": self._expect_map,
            "mprotect": self._expect_protect,
            "io_uring_setup": self._expect_ring,
        }
        self._methods = {
            number: by_name.get(name) or by_sort.get(sort)
            for number, (name, sort, _) in calls.calls.items()
        }

    def expect(self, stop: Stop) -> Change | None:
        """Return the change that one of `FileCalls.calls` is about to make, if any.

        Raises: UnseenError, and one of `UNREADABLE` for a call that is going to fail.
        """
        name, _, form = self._calls.calls[stop.number]
        call = Call(name, form, Path(f"/proc/{stop.thread}"), [*stop.arguments])
        if (method := self._methods[stop.number]) is not None:
            try:
                return method(call)
            except PermissionError:
                raise
            except OSError:  # its path leads to no file so far
                if "path" in form and self._files.covers(call.find_name()):
                    return _NO_CHANGE
                raise

        # The kernel performs asynchronous requests at times and in an order that nobody sees.
        is_ring = name == "io_uring_enter"
        for _, _, file in self._calls.changes(stop.thread, stop.number, call.arguments):
            raise UnseenError("io_uring" if is_ring else "AIO", file)
        is_polled = call.arguments[3] & _RING_POLLS
        if is_ring and (is_polled or has_unknown_requests(call.process, call.arguments)):
            raise UnseenError("io_uring", "")
        return None

    def _find(self, link: str) -> File | None:
        """Return the data file or folder to which a path, such as a descriptor in /proc, leads."""
        about = os.stat(link)  # noqa: PTH116 - for each write, also to a socket
        if stat.S_ISREG(about.st_mode):
            file = self._files.by_inode.get((about.st_dev, about.st_ino))
            if file is not None and file.names:
                return file
            path = os.path.realpath(link)
        elif stat.S_ISDIR(about.st_mode):
            path = os.path.realpath(link)
            file = self._files.by_path.get(path)
        else:
            return None
        if not self._files.covers(path):
            return None
        if file is None and about.st_nlink:
            raise UnseenError(OTHER_PROCESS, path)
        return file

    def _find_named(self, call: Call) -> tuple[File | None, str]:
        """Return the file of a call that has a descriptor or a path, and a path that opens it."""
        is_open = has_only_descriptor(call.form, call.arguments)
        link = call.get_descriptor() if is_open else call.find_name()
        return self._find(link), link

    def _expect_write(self, call: Call) -> Change | None:
        link = call.get_descriptor(2 if call.form == "third descriptor" else 0)
        file = self._find(link)
        if file is None or file.kind != "file":
            return None
        offset, flags = read_offset_and_flags(call, link)
        reader = os.open(link, os.O_RDONLY | os.O_CLOEXEC)
        if flags & os.O_APPEND:
            offset = os.fstat(reader).st_size
        is_synced = bool(flags & os.O_DSYNC)  # this bit is part of O_SYNC
        is_data_only = flags & os.O_SYNC == os.O_DSYNC

        def finish(count: int) -> None:
            os.posix_fadvise(reader, 0, 0, os.POSIX_FADV_RANDOM)
            if data := os.pread(reader, count, offset):
                self._files.write(
                    file, offset, data, is_synced=is_synced, is_data_only=is_data_only
                )

        # A splice may wait for a thread that first changes another file.
        return Change(finish, is_alone=call.name != "splice", reader=reader)

    def _expect_sync(self, call: Call) -> Change | None:
        link = call.get_descriptor()
        file = self._find(link)
        is_data_only = call.name == "fdatasync"
        if file is None:
            path = os.path.realpath(link)
            is_output = call.arguments[0] <= _STANDARD_ERROR
            if not is_output and is_data(Path(path), is_synced=True):
                raise UnseenError(OUTSIDE, path)
            # The sync of a folder above a data folder makes the name of that durable.
            below = [it for it in self._files.folders if is_within(it, path)]
            file = next(filter(None, map(self._files.by_path.get, below)), None)
            if file is None:
                return None
        return Change(
            lambda _: self._files.note("sync", file, is_data_only=is_data_only), is_alone=False
        )

    def _expect_msync(self, call: Call) -> Change | None:
        address, length, flags = call.arguments[:3]
        parts = self._mapped.list_at(call.process, address, length) if flags & _MS_SYNC else []

        def finish(_: int) -> None:
            for file, offset, size in parts:
                self._files.note("sync", file, is_data_only=True, offset=offset, length=size)

        return Change(finish, is_alone=False)

    def _expect_sync_all(self, _call: Call) -> Change | None:
        return Change(lambda _: self._files.note("sync-all"), is_alone=False)

    def _expect_resize(self, call: Call) -> Change | None:
        file, link = self._find_named(call)
        if file is None:
            return None
        if file.kind != "file":
            return _NO_CHANGE
        if call.name != "fallocate":
            return Change(lambda _: self._files.resize("truncate", file, call.arguments[1]))
        _, mode, offset, length = call.arguments[:4]
        if mode & _FALLOCATE_MOVES_DATA:
            return Change(self._compare_all)
        sort = "zero" if mode & ~_FALLOCATE_KEEPS_DATA else "allocate"
        reader = os.open(link, os.O_RDONLY | os.O_CLOEXEC)

        def finish(_: int) -> None:
            self._files.resize(sort, file, os.fstat(reader).st_size, offset, length)

        return Change(finish, reader=reader)

    def _expect_open(self, call: Call) -> Change | None:
        flags = read_open_flags(call.process, call.name, call.arguments)
        is_nameless = flags & os.O_TMPFILE == os.O_TMPFILE
        if not (is_nameless or flags & (os.O_CREAT | os.O_TRUNC)):
            return None
        path = os.path.realpath(call.find_name())
        if not self._files.covers(path):
            return None
        if is_nameless:
            return Change(lambda new: self._make("", Path(f"{call.process}/fd/{new}").stat()))
        if not os.path.lexists(path):
            return Change(lambda _: self._make(path, os.lstat(path)))
        file = self._find(path)
        if file is None:  # such as a pipe, whose opening may block
            return None
        emptying = Change(lambda _: self._files.resize("truncate", file, 0))
        return emptying if flags & os.O_TRUNC else _NO_CHANGE

    def _make(self, path: str, about: os.stat_result) -> None:
        self._files.make(path, about)

    def _expect_name(self, call: Call) -> Change | None:
        """Expect a new folder, symbolic link or hard link."""
        path = call.find_name()
        if not self._files.covers(path):
            return None
        if not call.name.startswith("link"):
            return Change(lambda _: self._make(path, os.lstat(path)))
        source = call.find_name("path" if call.name == "link" else "folder and path")
        file = self._find(source)

        def finish(result: int) -> None:
            about = os.lstat(path)
            if file is None or file.inode != (about.st_dev, about.st_ino):
                self._compare_all(result)
                return
            was_nameless = not file.names
            self._files.link(file, path)
            # Without a name it could not be compared. What changed in memory may have been synced.
            if was_nameless and self._files.compare_content(file):
                self._files.note("sync", file, is_data_only=True)

        return Change(finish)

    def _expect_delete(self, call: Call) -> Change | None:
        path = call.find_name()
        if self._is_known(path):
            return Change(lambda _: self._files.delete(path))
        return _NO_CHANGE if self._files.covers(path) else None

    def _expect_rename(self, call: Call) -> Change | None:
        path = call.find_name()
        target = call.find_name(f"second {call.form}")
        is_exchange = call.name == "renameat2" and bool(call.arguments[4] & _RENAME_EXCHANGE)
        if self._is_known(path) and (self._is_known(target) or self._files.covers(target)):
            return Change(lambda _: self._files.rename(path, target, is_exchange=is_exchange))
        is_data_moved = any(
            self._files.covers(it) or self._files.is_above(it) for it in (path, target)
        )
        return Change(self._compare_all) if is_data_moved else None

    def _is_known(self, path: str) -> bool:
        """Return whether the record has a name. Raises: UnseenError if it ought to have it."""
        if path in self._files.by_path:
            return True
        if self._files.covers(path):
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                if stat.S_IFMT(os.lstat(path).st_mode) in (stat.S_IFREG, stat.S_IFDIR):
                    raise UnseenError(OTHER_PROCESS, path)
        return False

    def _compare_all(self, _result: int) -> None:
        """Record the changes of a rare call. What it has brought in may have been synced."""
        for folder in self._files.folders:
            self._files.compare(folder, self._mapped.writable, is_quick=False)
        self._files.note("sync-all")

    def _expect_attributes(self, call: Call) -> Change | None:
        file, link = self._find_named(call)
        if file is None:
            return None
        if "utime" in call.name:
            return Change(lambda _: self._files.note("times", file))
        return Change(lambda _: self._files.compare_attributes(file, link, Path(link).stat()))

    def _expect_map(self, call: Call) -> Change | None:
        _, length, protection, flags = call.arguments[:4]
        if not flags & mmap.MAP_SHARED or flags & mmap.MAP_ANONYMOUS:
            return None
        file = self._find(call.get_descriptor(4))
        if file is None:
            return None
        is_writable = bool(protection & mmap.PROT_WRITE)
        return Change(
            lambda address: self._mapped.add(file, address, length, is_writable=is_writable),
            is_alone=False,
        )

    def _expect_protect(self, call: Call) -> Change | None:
        address, length, protection = call.arguments[:3]
        if not (protection & mmap.PROT_WRITE and self._mapped.may_be_at(address, length)):
            return None
        files = [part[0] for part in self._mapped.list_at(call.process, address, length)]
        return Change(lambda _: self._mapped.writable.update(files), is_alone=False)

    def _expect_ring(self, call: Call) -> Change | None:
        flags_address = call.arguments[1] + 8  # in `struct io_uring_params`
        if read_number(call.process, flags_address) & _RING_POLLS:
            raise UnseenError("io_uring", "")
        return None


def read_offset_and_flags(call: Call, link: str) -> tuple[int, int]:
    """Return where a write goes unless it appends, and its flags as those of `open`."""
    match = _POSITION_AND_FLAGS.match(Path(link.replace("/fd/", "/fdinfo/")).read_bytes())
    if match is None:
        raise FileNotFoundError(link)
    offset = int(match[1])
    flags = int(match[2], 8)
    if call.name.startswith("pwrite") and call.arguments[3] != _NO_OFFSET:
        offset = call.arguments[3]
    elif call.name in _OFFSET_POINTERS and call.arguments[3]:
        offset = read_number(call.process, call.arguments[3])
    if call.name == "pwritev2":
        for flag, same_flag in _RWF_FLAGS.items():
            flags |= same_flag if call.arguments[5] & flag else 0
        if call.arguments[5] & _RWF_NO_APPEND:
            flags &= ~os.O_APPEND
    return offset, flags
