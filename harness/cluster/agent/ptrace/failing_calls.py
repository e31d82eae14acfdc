"""Lets a call on a data file fail as it does on a real disk; x86-64.

The problem: a call that is merely skipped is gentler than a disk, and hides the usual mistakes in
the handling of errors.

The method: a full disk takes a write up to the end of its first page, and fails the next write to
that file. A failed sync drops the file's unsynced data, as `UnsyncedWrites` explains. For that,
all writes are followed from when the trap is set. Older data counts as written back.
"""

from __future__ import annotations

import contextlib
import errno
import os
import time
from pathlib import Path

from ..files.known_files import PAGE
from ..files.unsynced_writes import UnsyncedWrites
from .file_calls import UNREADABLE, FileCalls, read_number
from .file_changes import Call, read_offset_and_flags
from .tracer import CALL, Stop, Tracer

_PLAIN_WRITES = {"write": 1, "writev": 1, "pwrite": 18, "pwritev": 18, "pwritev2": None}
"""For each write from memory, the number of the call that does the same with one buffer."""
_VECTOR_BYTES = 16
_MOST_VECTORS = 1024
_RETURN_S = 1.0


class FailingCalls:
    """The failure of one call, with all that follows from it. Give it each stop."""

    def __init__(self, tracer: Tracer, files: FileCalls, error: int, *, drops_data: bool) -> None:
        self._tracer = tracer
        self._files = files
        self._error = error
        self._unsynced = UnsyncedWrites() if drops_data else None
        self._shortened: Stop | None = None
        """The write whose arguments must be put back when it returns."""
        self._full_file: str | None = None
        """The file whose next write fails."""
        self._unreported: set[tuple[int, int, str]] = set()
        """The processes and descriptors, with their file, whose next sync fails."""

    @property
    def has_consequences(self) -> bool:
        """Whether further stops are needed after `fail`."""
        return bool(self._shortened or self._full_file or self._unreported)

    def fail(self, stop: Stop) -> None:
        """Fail the call before which a thread has stopped."""
        call = self._describe(stop)
        with contextlib.suppress(*UNREADABLE):
            if self._error == errno.ENOSPC and self._shorten(stop, call):
                return
            if self._unsynced is not None and call.name in ("fsync", "fdatasync"):
                self._drop_data(self._unsynced, stop, call.get_descriptor())
        self._tracer.fail_call(stop.thread, self._error)

    def follow(self, stop: Stop) -> None:
        """Take note of any other stop."""
        if stop.kind != CALL:
            if self._shortened is not None and self._shortened.thread == stop.thread:
                # Compiled code relies on a call leaving its arguments as they were.
                _, address, length = self._shortened.arguments[:3]
                self._tracer.set_buffer(stop.thread, address, length)
                self._shortened = None
            return
        if stop.number not in self._files.calls:
            return
        call, sort = self._describe(stop), self._files.calls[stop.number][1]
        with contextlib.suppress(*UNREADABLE):
            file = os.path.realpath(call.get_descriptor()) if call.form == "descriptor" else ""
            opened = (stop.process, stop.arguments[0], file)
            if sort == "write" and file == self._full_file:
                self._full_file = None
                self._tracer.fail_call(stop.thread, self._error)
            elif sort == "sync" and opened in self._unreported:
                self._unreported.remove(opened)
                self._tracer.fail_call(stop.thread, self._error)
            elif self._unsynced is not None:
                self._note_change(self._unsynced, stop, call)

    def end(self) -> None:
        """Wait for a shortened write to return, and close all files."""
        deadline_s = time.monotonic() + _RETURN_S
        while self._shortened is not None and time.monotonic() < deadline_s:
            if (stop := self._tracer.next_stop(deadline_s)) is not None:
                self.follow(stop)
        if self._unsynced is not None:
            self._unsynced.mark_all_written_back()

    def _describe(self, stop: Stop) -> Call:
        name, _, form = self._files.calls[stop.number]
        return Call(name, form, Path(f"/proc/{stop.thread}"), [*stop.arguments])

    def _shorten(self, stop: Stop, call: Call) -> bool:
        """Let a write that crosses a page do only a first part, and return whether it is one."""
        if (number := _PLAIN_WRITES.get(call.name)) is None:
            return False
        buffers = _list_buffers(call)
        room = PAGE - _find_offset_and_flags(call)[0] % PAGE
        if sum(length for _, length in buffers) <= room:
            return False
        address, length = next(it for it in buffers if it[1])
        self._shortened, self._full_file = stop, os.path.realpath(call.get_descriptor())
        self._tracer.set_buffer(stop.thread, address, min(length, room), number)
        return True

    def _note_change(self, unsynced: UnsyncedWrites, stop: Stop, call: Call) -> None:
        """Save what a write replaces. Whatever else may sync or move data writes it back."""
        changes = self._files.changes(stop.thread, stop.number, call.arguments)
        sorts = {sort for _, sort, _ in changes} & {"write", "sync", "truncate"}
        if call.name in ("sync", "syncfs") or (sorts and call.form != "descriptor"):
            unsynced.mark_all_written_back()
        elif sorts:
            link = call.get_descriptor()
            if call.name in _PLAIN_WRITES:
                offset, flags = _find_offset_and_flags(call)
                if not flags & os.O_DSYNC:
                    size = sum(length for _, length in _list_buffers(call))
                    with open(link, "r+b", buffering=0) as file:  # noqa: PTH123
                        unsynced.before_write(file.fileno(), offset, size)
                    return
            unsynced.mark_written_back(Path(link).stat().st_ino)

    def _drop_data(self, unsynced: UnsyncedWrites, stop: Stop, link: str) -> None:
        """Linux reports the loss to each descriptor, so that no other thread takes it for saved."""
        with open(link, "rb", buffering=0) as file:  # noqa: PTH123
            has_dropped = unsynced.drop(file.fileno(), ())
        path = os.path.realpath(link)
        for pid in self._tracer.list_processes() if has_dropped else ():
            with contextlib.suppress(OSError):  # it has just ended
                opened = [
                    it for it in Path(f"/proc/{pid}/fd").iterdir() if os.path.realpath(it) == path
                ]
                self._unreported.update((pid, int(it.name), path) for it in opened)
        self._unreported.discard((stop.process, stop.arguments[0], path))
        unsynced.mark_all_written_back()
        self._unsynced = None


def _find_offset_and_flags(call: Call) -> tuple[int, int]:
    link = call.get_descriptor()
    offset, flags = read_offset_and_flags(call, link)
    return Path(link).stat().st_size if flags & os.O_APPEND else offset, flags


def _list_buffers(call: Call) -> list[tuple[int, int]]:
    """Return the address and the length of each part of a write."""
    _, address, count = call.arguments[:3]
    if "writev" not in call.name:
        return [(address, count)]
    vectors = range(address, address + min(count, _MOST_VECTORS) * _VECTOR_BYTES, _VECTOR_BYTES)
    return [(read_number(call.process, at), read_number(call.process, at + 8)) for at in vectors]
