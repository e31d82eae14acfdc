"""Remembers which line of its own code a test was at, and when.

The problem: a message may be sent by a driver in C, or by another program, so no hook sees that.

The method: a profile function notes each call that the test's own code makes, with the time. The
line of a message is the last one noted before it. With several busy threads that is a guess.
"""

import bisect
import linecache
import sys
import sysconfig
import threading
import time
from functools import cache
from pathlib import Path
from types import FrameType

import splitbrain
from splitbrain.core.script import SourceLine

_LIBRARIES = (
    *(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")),
    str(Path(splitbrain.__file__).parent),
    str(Path(splitbrain.__file__).resolve().parent),
    "<",
)
_MOST_ENTRIES = 1_000_000


class LineHistory:
    """Follows this thread, and those that begin later, until `stop`. It yields to a profiler."""

    def __init__(self, *, follows_threads: bool = True) -> None:
        self._entries: list[tuple[int, tuple[str, int] | None, int]] = [(0, None, 0)]
        """From which time on the test was at which file and line, if known, and by which path."""
        self._is_stopped = False
        if sys.getprofile() is None:
            if follows_threads:
                threading.setprofile(self._note)
            sys.setprofile(self._note)

    def stop(self) -> None:
        """Stop following. Each thread removes the profile function at its next call."""
        self._is_stopped = True
        if threading.getprofile() == self._note:
            threading.setprofile(None)

    def find(self, earliest_ns: int, latest_ns: int) -> SourceLine | None:
        """Return the line that the test was at during all of this time, if there is one."""
        first, last = self._locate(earliest_ns), self._locate(latest_ns)
        if first != last or (place := self._entries[first][1]) is None:
            return None
        file, number = place
        return SourceLine(Path(file).name, number, linecache.getline(file, number).strip())

    def find_path(self, at_ns: int) -> int:
        """Return a number for the lines of all own calls that were open at a time; 0 if unknown."""
        return self._entries[self._locate(at_ns)][2]

    def _locate(self, at_ns: int) -> int:
        return bisect.bisect(self._entries, at_ns, key=lambda entry: entry[0]) - 1

    def list_lines(self) -> list[tuple[int, str]]:
        """Return from which time on the test was at which line, such as "test_pay.py:9"."""
        return [
            (at_ns, "" if place is None else f"{Path(place[0]).name}:{place[1]}")
            for at_ns, place, _ in self._entries
        ]

    def _note(self, frame: FrameType, event: str, _argument: object) -> None:
        if self._is_stopped:
            sys.setprofile(None)
            return
        # An event loop resumes a library's coroutine from the test's, so `await` counts as a call.
        caller = frame.f_back if event == "call" else frame if event == "c_call" else None
        if caller is None or not _is_own(caller.f_code.co_filename):
            return
        place = (caller.f_code.co_filename, caller.f_lineno)
        if len(self._entries) >= _MOST_ENTRIES:
            self._entries.append((time.monotonic_ns(), None, 0))
            self.stop()
        elif place != self._entries[-1][1]:
            self._entries.append((time.monotonic_ns(), place, _hash_path(caller)))


def _hash_path(frame: FrameType | None) -> int:
    path = 0
    while frame is not None:
        if _is_own(file := frame.f_code.co_filename):
            path = hash((path, file, frame.f_lineno))
        frame = frame.f_back
    return path


@cache
def _is_own(file: str) -> bool:
    """Return whether a file is the user's: neither Python's, ours, nor of an installed package."""
    path = Path(file).resolve()
    is_known = file.startswith(_LIBRARIES) or str(path).startswith(_LIBRARIES)
    folders = {Path(folder).resolve() for folder in sys.path}
    homes = [folder for folder in path.parents if folder in folders]
    return not is_known and "-packages/" not in file and not any(map(_has_packages, homes[:1]))


@cache
def _has_packages(folder: Path) -> bool:
    return any(folder.glob("*.dist-info"))
