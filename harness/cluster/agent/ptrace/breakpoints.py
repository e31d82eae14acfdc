"""Breakpoints in the memory of traced processes, and how they are removed whatever happens; x86-64.

The fault `thread-pause` uses breakpoints to stop threads at chosen lines of a daemon. The *tracer*
is the process of the agent that is attached to the daemons by ptrace, and handles these stops.

A breakpoint replaces the first byte of an instruction by `int3`. Without a tracer it kills the
process that reaches it, so no breakpoint may outlive our tracer. Three things ensure that:

1. A tracer that exits normally removes its breakpoints.
2. If it is killed, the kernel pauses the processes before it lets them go. The tracer keeps a pipe
   for each, whose closing sends that process SIGSTOP. Only one thread takes that signal, and the
   others stop a moment later. A thread that a fault has paused often stands on a breakpoint, and
   would execute it in that moment. Such a thread therefore has a pipe of its own.
3. `repair` then removes them. It needs no list: the file of a program has the original bytes.

Only a running thread that reaches a breakpoint while the tracer is dying gets a SIGTRAP. `repair`
therefore records that it had to act, so that the run does not blame the system for a crash.
"""

from __future__ import annotations

import contextlib
import fcntl
import mmap
import os
import re
import signal
import struct
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from .. import paths
from . import code_files

Site = tuple[str, int]
"""The digest of a file, and the offset of an instruction in it."""

IN_USE = paths.VOLATILE / "breakpoints-in-use"
"""Exists while processes may have breakpoints."""
WERE_LEFT = paths.VOLATILE / "breakpoints-were-left"
"""Exists once a tracer has died and left some."""

_INT3 = b"\xcc"
_RUN_OF_INT3 = re.compile(_INT3 + _INT3 + b"*")  # a literal start is found much faster
_BLOCK = 16 * mmap.PAGESIZE
# For fcntl: F_SETSIG, F_SETOWN_EX, and the two kinds of owner.
_SET_SIGNAL = 10
_SET_OWNER = 15
_THREAD = 0
_PROCESS = 1


class _MappedFile(NamedTuple):
    """A file with breakpoints in the memory of one process."""

    file: code_files.CodeFile
    """A mapping: `size` bytes of the file, from `offset` on, are in memory at `address`."""
    digest: str

    def address_of(self, offset: int) -> int | None:
        """Return where an offset of the file is in memory; None if it is outside the mapping."""
        within = offset - self.file.offset
        return self.file.address + within if 0 <= within < self.file.size else None


class _StopSignal:
    """A SIGSTOP that a `_THREAD` or `_PROCESS` gets if the tracer dies before it is cancelled.

    With O_ASYNC, the kernel signals the owner of one end of a pipe when the other end is closed.
    The tracer holds both ends, so its death closes them.
    """

    def __init__(self, kind: int, number: int) -> None:
        self._pipe = os.pipe()
        with contextlib.suppress(ProcessLookupError):  # it has just ended
            for end in self._pipe:  # whichever is closed first signals the owner of the other
                fcntl.fcntl(end, _SET_OWNER, struct.pack("ii", kind, number))
                fcntl.fcntl(end, _SET_SIGNAL, signal.SIGSTOP)
                fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)

    def cancel(self) -> None:
        for end in self._pipe:
            fcntl.fcntl(end, fcntl.F_SETFL, 0)
        for end in self._pipe:
            os.close(end)


class _Memory:
    """The memory of a traced process. While it is open, the tracer's death pauses the process."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._files: list[_MappedFile] = []
        self.descriptor = os.open(f"/proc/{pid}/mem", os.O_RDWR | os.O_CLOEXEC)
        self._stop = _StopSignal(_PROCESS, pid)

    def list_files(self) -> list[_MappedFile]:
        """Return the files with breakpoints, and forget libraries that the process has closed."""
        self._files = [
            mapped for mapped in self._files if not code_files.is_unloaded(self._pid, mapped.file)
        ]
        return self._files

    def add(self, mapped: _MappedFile) -> None:
        self._files.append(mapped)

    def write(self, site: Site, byte: bytes) -> None:
        digest, offset = site
        for mapped in self.list_files():
            if mapped.digest == digest and (address := mapped.address_of(offset)) is not None:
                with contextlib.suppress(OSError):  # it is ending
                    os.pwrite(self.descriptor, byte, address)

    def close(self) -> None:
        self._stop.cancel()
        os.close(self.descriptor)


class Breakpoints:
    """The breakpoints of a node. Each is removed from all processes once one reaches it.

    `arm` says at which sites breakpoints are wanted, `adopt` writes them into a process, and `take`
    removes one that was reached. `lift` takes all out of memory while the tracer is away, but they
    stay armed. Files are identified by the digest of their content.
    """

    def __init__(self) -> None:
        self._armed: defaultdict[str, set[int]] = defaultdict(set)
        """By digest, the offsets at which breakpoints are wanted now."""
        self._ever_armed: defaultdict[str, set[int]] = defaultdict(set)
        """All offsets that were ever armed: a thread may report one that was removed just now."""
        self._originals: dict[str, mmap.mmap] = {}
        """The content of each file, which has the bytes that breakpoints replace."""
        self._memories: dict[int, _Memory] = {}
        """By process id, the memory of each process that has a file with breakpoints."""
        self._stop_signal_by_thread: dict[int, _StopSignal] = {}
        self._is_lifted = False

    def arm(self, sites: Iterable[Site]) -> None:
        """Set breakpoints at these sites.

        They are written at once into the files that are already tracked. A file that never had
        breakpoints gets them at the next call of `adopt` for its process.
        """
        new: defaultdict[str, set[int]] = defaultdict(set)
        for digest, offset in sites:
            new[digest].add(offset)
        for digest, offsets in new.items():
            self._armed[digest] |= offsets
            self._ever_armed[digest] |= offsets
            for memory in self._memories.values():
                for mapped in memory.list_files():
                    if mapped.digest == digest:
                        _write_breakpoints(memory.descriptor, mapped, offsets)

    def take(self, pid: int, address: int) -> Site | None:
        """Remove and return the breakpoint that a process has reached; None if it is not ours."""
        for mapped in self._list_files(pid):
            offset = address - mapped.file.address + mapped.file.offset
            if offset in self._ever_armed[mapped.digest] and mapped.address_of(offset) is not None:
                original = self._originals[mapped.digest][offset : offset + 1]

                # The program itself has a trap here, so the signal is meant for it.
                if original == _INT3:
                    return None
                self._armed[mapped.digest].discard(offset)
                for memory in self._memories.values():
                    memory.write((mapped.digest, offset), original)
                return mapped.digest, offset
        return None

    def protect(self, paused: Mapping[int, int]) -> None:
        """Arrange that each paused thread gets a SIGSTOP of its own if the tracer dies.

        paused: the process id of each paused thread. For all other threads the signal is cancelled.
        """
        threads = {thread for thread, pid in paused.items() if pid in self._memories}
        for thread in self._stop_signal_by_thread.keys() - threads:
            self._stop_signal_by_thread.pop(thread).cancel()
        for thread in threads - self._stop_signal_by_thread.keys():
            self._stop_signal_by_thread[thread] = _StopSignal(_THREAD, thread)

    def adopt(self, pid: int) -> None:
        """Set the breakpoints in a process, or in the files that it has loaded since."""
        adopted_addresses = {mapped.file.address for mapped in self._list_files(pid)}
        if not self._ever_armed:
            return
        for file in code_files.of_process(pid):
            with contextlib.suppress(OSError):  # it is ending
                is_new = file.address not in adopted_addresses
                if is_new and (digest := code_files.digest_of(file.path)) in self._ever_armed:
                    self._add(pid, _MappedFile(file, digest), is_inherited=False)

    def inherit(self, child: int, parent: int) -> None:
        """Note a forked process. It has its parent's breakpoints, also in files that are gone."""
        for mapped in self._list_files(parent):
            with contextlib.suppress(OSError):  # it is ending
                self._add(child, mapped, is_inherited=True)

    def _list_files(self, pid: int) -> list[_MappedFile]:
        return self._memories[pid].list_files() if pid in self._memories else []

    def _add(self, pid: int, mapped: _MappedFile, *, is_inherited: bool) -> None:
        """Track a file of a process. An inherited one has the breakpoints already."""
        if mapped.digest not in self._originals:
            self._originals[mapped.digest] = _map_content(mapped.file)
        IN_USE.touch()
        if pid not in self._memories:
            self._memories[pid] = _Memory(pid)
        memory = self._memories[pid]
        memory.add(mapped)
        if self._is_lifted:
            _restore(memory.descriptor, mapped.file, self._originals[mapped.digest])
        elif not is_inherited:
            _write_breakpoints(memory.descriptor, mapped, self._armed[mapped.digest])

    def forget(self, pid: int) -> None:
        """Forget a process whose memory is gone."""
        if pid in self._memories:
            self._memories.pop(pid).close()

    def lift(self) -> None:
        """Take the breakpoints out of the memory of all processes, but keep their sites armed.

        To write them back, call `forget_all`, and then `adopt` for each process.
        """
        self._is_lifted = True
        for memory in self._memories.values():
            for mapped in memory.list_files():
                with contextlib.suppress(OSError):  # it is ending
                    _restore(memory.descriptor, mapped.file, self._originals[mapped.digest])

    def forget_all(self) -> None:
        """Forget all processes, once they are no longer traced."""
        for pid in [*self._memories]:
            self.forget(pid)
        self.protect({})
        self._is_lifted = False
        IN_USE.unlink(missing_ok=True)

    def disarm_all(self) -> None:
        """Remove all breakpoints. A thread that has just reached one is still recognised."""
        # `lift` restores the memory. Do not stay lifted, so that new breakpoints can be written.
        self.lift()
        self._is_lifted = False
        self._armed.clear()


def repair(pids: Iterable[int]) -> None:
    """Remove what a dead tracer has left in some processes; kill those for which that fails."""
    WERE_LEFT.touch()
    for pid in pids:
        try:
            for file in code_files.of_process(pid):
                with Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as memory:
                    _restore(memory.fileno(), file, _map_content(file))
        except OSError:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    IN_USE.unlink(missing_ok=True)


def _map_content(file: code_files.CodeFile) -> mmap.mmap:
    with Path(file.path).open("rb") as opened:
        return mmap.mmap(opened.fileno(), 0, prot=mmap.PROT_READ)


def _write_breakpoints(memory: int, mapped: _MappedFile, offsets: Iterable[int]) -> None:
    """Write breakpoints, those of one page at a time: there may be a hundred thousand."""
    by_page: defaultdict[int, list[int]] = defaultdict(list)
    for address in filter(None, map(mapped.address_of, offsets)):
        by_page[address // mmap.PAGESIZE].append(address)
    with contextlib.suppress(OSError, IndexError):  # the process is ending
        for addresses in by_page.values():
            first = min(addresses)
            piece = bytearray(os.pread(memory, max(addresses) + 1 - first, first))
            for address in addresses:
                piece[address - first] = _INT3[0]
            os.pwrite(memory, piece, first)


def _restore(memory: int, file: code_files.CodeFile, original: mmap.mmap) -> None:
    """Write the original bytes wherever the memory has `int3`. Raises: OSError."""
    for begin in range(0, min(file.size, len(original) - file.offset), _BLOCK):
        wanted = original[file.offset + begin : file.offset + min(file.size, begin + _BLOCK)]
        in_memory = os.pread(memory, len(wanted), file.address + begin)
        if in_memory != wanted:
            piece = bytearray(in_memory)
            for run in _RUN_OF_INT3.finditer(in_memory):
                piece[run.start() : run.end()] = wanted[run.start() : run.end()]
            os.pwrite(memory, piece, file.address + begin)
