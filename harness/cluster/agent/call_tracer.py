"""Stops the threads of running programs before each system call, by ptrace, as strace does.

The programs need no preparation, and the kernel lets them go when the tracing process ends.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import struct
import time
from collections.abc import Callable, Iterable, Iterator

_CONT, _SYSCALL, _SEIZE, _INTERRUPT, _LISTEN, _GET_CALL = 7, 24, 0x4206, 0x4207, 0x4208, 0x420E
_OPTIONS = 0b1111
"""Stops at calls are marked, and new threads and processes are traced as well."""
_AT_CALL, _EVENT_STOP, _ENTRY, _WALL = signal.SIGTRAP | 0x80, 128, 1, 0x40000000
_CALL = struct.Struct("=B23x7Q")
"""Of `struct ptrace_syscall_info`: the kind of stop, the number of the call, its arguments."""
_SIGNALS = {signal.SIGCHLD, signal.SIGTERM}
_SEARCH_S, _FIRST_SEARCH_S = 0.25, 0.002


class CallTracer:
    """Traces the processes that `find` returns, also those that start later.

    SIGTERM ends it between two stops, so that no signal of a program is lost.
    """

    def __init__(self, find: Callable[[], Iterable[int]], refused: Callable[[str], None]) -> None:
        """refused: is told why, if there are processes and none can be traced."""
        self._find, self._refused = find, refused
        self._threads: set[int] = set()
        self._searched_s = 0.0
        self._ptrace = ctypes.CDLL(None, use_errno=True).ptrace
        self._ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)

    def calls(self) -> Iterator[tuple[int, int, list[int]]]:
        """Yield the thread, number and arguments of each call, which waits for the next step."""
        buffer = ctypes.create_string_buffer(_CALL.size)
        for thread in self._stops(_SYSCALL, float("inf")):
            if self._ptrace(_GET_CALL, thread, _CALL.size, buffer) > 0:
                stop, number, *arguments = _CALL.unpack(buffer.raw)
                if stop == _ENTRY:
                    yield thread, number, arguments
            self._ptrace(_SYSCALL, thread, 0, 0)

    def complete(self, thread: int) -> None:
        """Let the last call take effect; its thread waits before it learns the result."""
        self._ptrace(_SYSCALL, thread, 0, 0)
        for other in self._stops(_SYSCALL, float("inf")):
            if other == thread:
                return
            self._ptrace(_CONT, other, 0, 0)

    def hold(self, seconds: float) -> None:
        """Keep the thread of the last call waiting, while all others run at their full speed."""
        for thread in self._stops(_CONT, time.monotonic() + seconds):
            self._ptrace(_CONT, thread, 0, 0)

    def freeze(self) -> None:
        """Keep every thread waiting at its next call, until SIGTERM ends this process."""
        for thread in self._threads:
            self._ptrace(_INTERRUPT, thread, 0, 0)
        for _ in self._stops(_SYSCALL, float("inf")):
            pass

    def _stops(self, way: int, until_s: float) -> Iterator[int]:
        """Yield the threads that stop at a call; those that stop for other reasons go on."""
        while (now_s := time.monotonic()) < until_s:
            pause_s = _SEARCH_S if self._threads else _FIRST_SEARCH_S
            if now_s > self._searched_s + pause_s:
                self._attach()
            thread = status = 0
            with contextlib.suppress(ChildProcessError):
                thread, status = os.waitpid(-1, os.WNOHANG | _WALL)
            number, event = status >> 8 & 0xFF, status >> 16
            if not thread:
                came = signal.sigtimedwait(_SIGNALS, min(pause_s, until_s - now_s))
                if came is not None and came.si_signo == signal.SIGTERM:
                    raise SystemExit
            elif not os.WIFSTOPPED(status):
                self._threads.discard(thread)
            elif number == _AT_CALL:
                yield thread
            elif event == _EVENT_STOP and number != signal.SIGTRAP:  # another fault pauses it
                self._ptrace(_LISTEN, thread, 0, 0)
            else:
                self._threads.add(thread)
                self._ptrace(way, thread, 0, 0 if event else number)

    def _attach(self) -> None:
        if signal.SIGTERM in signal.sigpending():
            raise SystemExit
        for pid in self._find():
            with contextlib.suppress(OSError):  # it has just ended
                for thread in {*map(int, os.listdir(f"/proc/{pid}/task"))} - self._threads:  # noqa: PTH208
                    if self._ptrace(_SEIZE, thread, 0, _OPTIONS) == 0:
                        self._threads.add(thread)
                        self._ptrace(_INTERRUPT, thread, 0, 0)
                    elif not self._threads:
                        self._refused(os.strerror(ctypes.get_errno()))
        self._searched_s = time.monotonic()
