"""Keeps objects in a temporary file until they are needed again, for runs that exceed memory.

Such a file is called a *shelf*. `put` stores an object to be read back whole, and `mapped` moves
only its arrays to the file, where they remain usable.
"""

import mmap
import os
import pickle
import tempfile
import weakref
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO

_ALIGNMENT = 64
_maps = weakref.WeakSet[mmap.mmap]()


def drop_mapped_pages() -> None:
    """Let the kernel drop what was read of all shelves, which would count as memory in use."""
    for mapped in [*_maps]:
        mapped.madvise(mmap.MADV_DONTNEED)


class Shelf:
    """A file without a name, which ends with the last object that needs it.

    What cannot be written, as on a full disk, stays in memory.
    folder: where the file is; the system's temporary directory if it is None or not writable.
    """

    def __init__(self, folder: Path | None = None) -> None:
        self._file: IO[bytes] | None = None
        self._size = 0
        for where in (folder, None):
            with suppress(OSError):
                self._file = tempfile.TemporaryFile(dir=where, buffering=0)  # noqa: SIM115
                weakref.finalize(self, self._file.close)
                break

    def put[T](self, item: T) -> Callable[[], T]:
        """Write an object, and return a function that reads a copy of it."""
        data = pickle.dumps(item, pickle.HIGHEST_PROTOCOL)
        offset = self._write(memoryview(data))
        length = len(data)
        if offset is None:
            return lambda: item

        def get() -> T:
            assert self._file is not None
            copy: T = pickle.loads(os.pread(self._file.fileno(), length, offset))
            return copy

        return get

    def mapped[T](self, item: T) -> T:
        """Return a copy of an object whose arrays are read-only views of the file.

        The kernel reads their pages when they are used, and drops them when it needs the memory.
        """
        buffers: list[pickle.PickleBuffer] = []
        # Pickle hands the data of arrays to the callback, and serialises only the rest.
        rest = pickle.dumps(item, pickle.HIGHEST_PROTOCOL, buffer_callback=buffers.append)

        # A mapping must begin at a page boundary.
        self._size = _round_up(self._size, mmap.ALLOCATIONGRANULARITY)
        begin = self._size
        spans = []
        for buffer in buffers:
            offset = self._write(buffer.raw())
            if offset is None:
                return item
            spans.append(slice(offset - begin, self._size - begin))

        # There is nothing to map if all arrays are empty.
        if self._file is None or not any(span.stop > span.start for span in spans):
            return item
        length = max(span.stop for span in spans if span.stop > span.start)
        mapped = mmap.mmap(self._file.fileno(), length, access=mmap.ACCESS_READ, offset=begin)
        _maps.add(mapped)
        view = memoryview(mapped)
        copy: T = pickle.loads(rest, buffers=[view[span] for span in spans])
        return copy

    def _write(self, data: memoryview) -> int | None:
        """Append data and return their offset; None if that fails."""
        if self._file is None:
            return None
        offset = _round_up(self._size, _ALIGNMENT)
        done = 0
        try:
            while done < len(data):
                done += os.pwrite(self._file.fileno(), data[done:], offset + done)
        except OSError:
            with suppress(OSError):
                self._file.truncate(self._size)  # others need the space, too
            return None
        self._size = offset + done
        return offset


def _round_up(number: int, multiple: int) -> int:
    return (number + multiple - 1) // multiple * multiple
