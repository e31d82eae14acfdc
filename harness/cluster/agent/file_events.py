"""Counts what happens to data files, by inotify, which does not slow daemons down."""

from __future__ import annotations

import contextlib
import ctypes
import fnmatch
import os
import struct
import time

from . import daemon_records, ownership, paths
from .data_names import pattern_of

_CALLS = {0x2: "write", 0x40: "rename", 0x200: "delete"}
_MOVED_TO, _CREATE, _IS_FOLDER = 0x80, 0x100, 0x40000000
_EVENT = struct.Struct("iI4xI")
_START_S, _MOST = 1.0, 200


class FileEvents:
    """counts: by daemon, call, pattern, and whether the daemon had just been restarted."""

    def __init__(self) -> None:
        self._libc = ctypes.CDLL(None)
        self.descriptor: int = self._libc.inotify_init1(os.O_NONBLOCK)
        self._watched: dict[int, set[tuple[str, str, str, str]]] = {}
        self._own = ownership.OwnFiles()
        self._began_s = time.time()
        self.counts: dict[tuple[str, str, str, bool], int] = {}

    def watch(self) -> None:
        """Watch the data folders as they are now."""
        for daemon in daemon_records.known():
            for place in daemon_records.data_folders(daemon):
                top, only = daemon_records.split_place(place)
                for folder, _, _ in daemon_records.walk(place):
                    self._watch(daemon, top, folder, only)

    def read(self) -> None:
        """Count the events since the last call."""
        data, at, events = b"", 0, {}
        with contextlib.suppress(OSError):
            data = os.read(self.descriptor, 1 << 18)
        while at < len(data):
            watch, mask, length = _EVENT.unpack_from(data, at)
            at += _EVENT.size + length
            events[watch, mask, os.fsdecode(data[at - length : at].rstrip(b"\0"))] = True
        for watch, mask, name in events:
            for daemon, top, folder, only in self._watched.get(watch, ()):
                path = f"{folder}/{name}"
                is_wanted = fnmatch.fnmatch(name, only) and not name.startswith(".splitbrain")
                if not (is_wanted and self._own.has_used(path)):
                    continue
                if call := _CALLS.get(mask & ~_IS_FOLDER):
                    if call == "rename" or not mask & _IS_FOLDER:
                        self._count(daemon, call, os.path.relpath(path, top))
                elif mask & _IS_FOLDER and name:  # it may have been filled already
                    for new, _, files in os.walk(path):
                        self._watch(daemon, top, new, "*")
                        for file in files:
                            self._count(daemon, "write", os.path.relpath(f"{new}/{file}", top))

    def _watch(self, daemon: str, top: str, folder: str, only: str) -> None:
        mask = sum(_CALLS) | _CREATE | _MOVED_TO
        watch = self._libc.inotify_add_watch(self.descriptor, os.fsencode(folder), mask)
        others = {one for one in self._watched.get(watch, ()) if (one[0], one[3]) != (daemon, only)}
        self._watched[watch] = {*others, (daemon, top, folder, only)}

    def _count(self, daemon: str, call: str, file: str) -> None:
        started_s = (paths.PIDS / f"{daemon}.json").stat().st_mtime
        key = daemon, call, pattern_of(file), started_s > max(self._began_s, time.time() - _START_S)
        if file.isprintable() and (key in self.counts or len(self.counts) < _MOST):
            self.counts[key] = self.counts.get(key, 0) + 1
