"""Stops the threads of running programs at system calls and at breakpoints, by ptrace.

The programs need no preparation. A thread that stops for any other reason, such as a signal, goes
on at once, as it would without a tracer.

The caller loops over `next_stop` and `resume`. `next_stop` searches for new processes from time to
time, and passes each event of the kernel to `_handle_event`. Threads and processes are named by
their ids; the id of a process is also that of its main thread.

Two moments are hard: attaching to a thread, which ptrace calls seizing, and leaving it.

A thread that is seized in the middle of `clone` starts a thread that is not traced, and would die
at a breakpoint. So a process gets its breakpoints only once each of its threads has stopped, and
no further one has turned up.

On leaving, a thread may have reached a breakpoint just before that was removed, and would die of
the SIGTRAP that is on its way. So each thread is stopped once more, and is let go only when it has
no such signal pending.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from ..paths import read_text
from .breakpoints import Breakpoints, Site

# Requests of ptrace(2).
_PEEK_USER = 3
_POKE_USER = 6
_CONT = 7
_DETACH = 17
_SYSCALL = 24
_EVENT_MESSAGE = 0x4201
_SEIZE = 0x4206
_INTERRUPT = 0x4207
_LISTEN = 0x4208
_GET_SYSCALL_INFO = 0x420E
_OPTIONS = 0b11111
"""The options PTRACE_O_TRACESYSGOOD, TRACEFORK, TRACEVFORK, TRACECLONE and TRACEEXEC.

The first makes stops at system calls report `_AT_CALL` instead of a plain SIGTRAP.
"""
_EVENTS_OF_BIRTH = (1, 2, 3)
"""The events of fork, vfork and clone."""
_EVENT_EXEC = 4
_EVENT_STOP = 128
_AT_CALL = signal.SIGTRAP | 0x80
_SIGTRAP_BIT = 1 << (signal.SIGTRAP - 1)
_ENTRY = 1  # PTRACE_SYSCALL_INFO_ENTRY: the stop is before the call
_WAIT_FOR_ALL_THREADS = 0x40000000  # __WALL
_WAIT_WITHOUT_CONSUMING = os.WEXITED | os.WSTOPPED | os.WNOHANG | os.WNOWAIT | _WAIT_FOR_ALL_THREADS
_INSTRUCTION_POINTER = 128
"""The offset of RIP among the registers of x86-64."""
_CALL_NUMBER = 120
_CALL_RESULT = 80
"""The offsets of ORIG_RAX and RAX."""
_CALL_BUFFER = 104
_CALL_LENGTH = 96
"""The offsets of RSI and RDX, which are the second and the third argument."""
_SYSCALL_INFO = struct.Struct("=B23xq6Q")
"""Fields of `struct ptrace_syscall_info`: the kind of stop, the call's number and arguments. After
the call, its result is in the place of the number."""
_SIGNALS = {signal.SIGCHLD, signal.SIGTERM, signal.SIGIO}
"""SIGCHLD reports a thread's event, SIGTERM ends the tracer, and SIGIO announces a request."""
_SEARCH_S = 0.25
_FIRST_SEARCH_S = 0.002
"""How often to search for new processes: normally, and while none is traced yet."""
_SIGNAL_CHECK_S = 0.002
_HALT_POLL_S = 0.0001
_LEAVE_S = 3.0
"""How long `leave` or `halt` waits for threads to stop.

A thread that takes longer is blocked in the kernel, so it cannot be at a breakpoint.
"""

CALL = "call"
RETURN = "return"
BREAKPOINT = "breakpoint"


class Stop(NamedTuple):
    """A thread that waits for `Tracer.resume`."""

    kind: str
    """`CALL` before a system call, `RETURN` after it, or `BREAKPOINT`."""
    thread: int
    process: int
    daemon: str
    number: int = 0
    """For `CALL`, the number of the system call."""
    arguments: Sequence[int] = ()
    site: Site | None = None
    """For `BREAKPOINT`, the digest of the program or library, and the offset in it."""
    result: int = 0
    """For `RETURN`, what the call returns; an error is its negative number."""


class Tracer:
    """Traces the processes that `find` returns, each with its daemon, also those that start later.

    SIGTERM ends it between two stops, so that no signal of a program is lost.
    """

    def __init__(self, find: Callable[[], Mapping[int, str]]) -> None:
        self.breakpoints = Breakpoints()
        """The breakpoints that the caller wants. Its `adopt` writes them into a process's memory,
        `take` removes one that was reached, and `lift` removes all until the next `adopt`."""
        self.stopped: set[int] = set()
        """The threads that wait for `resume`."""
        self.refusal: str | None = None
        """The error of ptrace, if processes were found but none of them could be traced."""
        self.is_told_of_starts = False
        """Whether `follow` is called for each daemon, so that searches need not be frequent."""
        self._find = find
        self._process_of: dict[int, int] = {}
        """For each traced thread, its process."""
        self._daemon_of: dict[int, str] = {}
        """For each process, the name of its daemon."""
        self._launchers: set[int] = set()
        """The agent's processes that are starting a daemon. After exec they count as the daemon."""
        self._just_seized: set[int] = set()
        """The threads that have not stopped since they were seized."""
        self._in_call: set[int] = set()
        """The threads that are in a system call, and will stop before they return from it."""
        self._resume_request = _CONT
        """How threads are resumed: `_SYSCALL` stops them at the next call, `_CONT` does not."""
        self._searched_s = self._signals_checked_s = 0.0
        self._buffer = ctypes.create_string_buffer(_SYSCALL_INFO.size)
        self._ptrace = ctypes.CDLL(None, use_errno=True).ptrace
        self._ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
        self._ptrace.restype = ctypes.c_long
        # Blocked signals stay pending until `_wait_for_request` asks for them.
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)

    def calls(self) -> Iterator[Stop]:
        """Yield each system call before it happens; its thread resumes at the next iteration."""
        self.stop_at_calls(True)
        while True:
            if (stop := self.next_stop(float("inf"))) is not None:
                if stop.kind == CALL:
                    yield stop
                self.resume(stop.thread)

    def stop_at_calls(self, stops: bool) -> None:
        """Let threads stop before and after each system call, or run at their full speed."""
        # A running thread must stop once, so that it can be resumed in the new way.
        if stops and self._resume_request != _SYSCALL:
            for thread in self._process_of.keys() - self.stopped:
                self._ptrace(_INTERRUPT, thread, 0, 0)
        self._resume_request = _SYSCALL if stops else _CONT
        if not stops:
            self._in_call.clear()

    def is_traced(self, thread: int) -> bool:
        return thread in self._process_of

    def list_processes(self) -> dict[int, str]:
        """Return the traced processes of daemons, each with the name of its daemon."""
        pids = {*self._process_of.values()} - self._launchers
        return {pid: self._daemon_of.get(pid, "") for pid in pids}

    def halt(self) -> bool:
        """Keep all threads from running their own code until the next `next_stop` or `resume`.

        A thread that is in a system call is left there, since an interruption can fail the call.
        Return whether all have stopped in time.
        """
        threads = self._process_of.keys() - self.stopped - self._in_call
        running = [it for it in threads if self._process_of[it] not in self._launchers]
        running = [it for it in running if _is_running(it)]
        for thread in running:
            self._ptrace(_INTERRUPT, thread, 0, 0)
        deadline_s = time.monotonic() + _LEAVE_S
        while (running := [*filter(_is_running, running)]) and time.monotonic() < deadline_s:
            time.sleep(_HALT_POLL_S)
        return not running

    def fail_call(self, thread: int, error: int) -> None:
        """Skip the call before which a thread has stopped, and let it return an errno; x86-64."""
        self._ptrace(_POKE_USER, thread, _CALL_NUMBER, -1)
        self._ptrace(_POKE_USER, thread, _CALL_RESULT, -error)

    def set_buffer(self, thread: int, address: int, length: int, number: int | None = None) -> None:
        """Change the data of the write at which a thread has stopped, or also its call; x86-64."""
        self._ptrace(_POKE_USER, thread, _CALL_BUFFER, address)
        self._ptrace(_POKE_USER, thread, _CALL_LENGTH, length)
        if number is not None:
            self._ptrace(_POKE_USER, thread, _CALL_NUMBER, number)

    def next_stop(self, until_s: float) -> Stop | None:
        """Wait for a thread to stop. Return None once the time has come, or after a SIGIO.

        One event is handled even if `until_s` is already past. Otherwise a caller that is always
        late would leave the daemons' threads stopped forever.
        """
        # Make sure that the threads which the caller holds stay stopped if this tracer dies.
        self.breakpoints.protect(
            {thread: self._process_of.get(thread, 0) for thread in self.stopped}
        )
        while True:
            now_s = time.monotonic()
            is_urgent = not (self._process_of or self.is_told_of_starts)
            search_every_s = _FIRST_SEARCH_S if is_urgent else _SEARCH_S
            if now_s > self._searched_s + search_every_s:
                self.search()

            # Poll for signals here too. A busy program always has an event pending, and then the
            # blocking wait at the end of this loop is never reached.
            if now_s > self._signals_checked_s + _SIGNAL_CHECK_S:
                self._signals_checked_s = now_s
                if _wait_for_request(_SIGNALS - {signal.SIGCHLD}, 0):
                    return None

            event = _next_event()
            stop = None if event is None else self._handle_event(event, is_leaving=False)
            if stop is not None:
                self.stopped.add(stop.thread)
                return stop

            if (left_s := until_s - time.monotonic()) <= 0:
                return None
            if event is None and _wait_for_request(_SIGNALS, min(search_every_s, left_s)):
                return None

    def resume(self, thread: int) -> None:
        self.stopped.discard(thread)
        self._ptrace(self._resume_request, thread, 0, 0)

    def search(self) -> None:
        """Trace the processes and threads that are not traced yet."""
        for pid, daemon in self._find().items():
            are_all_threads_traced = self._seize(pid, daemon)
            if are_all_threads_traced and pid not in self._launchers:
                self.breakpoints.adopt(pid)
        self._searched_s = time.monotonic()

    def follow(self, launcher: int, daemon: str) -> None:
        """Trace the daemon that a process is about to start, from its first instruction."""
        self._launchers.add(launcher)
        self._seize(launcher, daemon)

    def leave(self) -> None:
        """Remove the breakpoints, and let go of all threads but the `stopped` ones.

        The next `search` takes them up again.
        """
        self.breakpoints.lift()
        for thread in self._process_of.keys() - self.stopped:
            if self._ptrace(_INTERRUPT, thread, 0, 0) != 0:
                self._forget(thread)
        deadline_s = time.monotonic() + _LEAVE_S
        while self._process_of.keys() - self.stopped and time.monotonic() < deadline_s:
            if (event := _next_event()) is None:
                signal.sigtimedwait({signal.SIGCHLD}, _FIRST_SEARCH_S)
            elif (stop := self._handle_event(event, is_leaving=True)) is not None:
                self._detach(stop.thread, 0)
        self.breakpoints.forget_all()
        self._launchers.intersection_update(self._process_of)
        self._in_call.intersection_update(self._process_of)

    def _handle_event(self, event: os.waitid_result, *, is_leaving: bool) -> Stop | None:
        """Return a stop at a breakpoint or a system call. Handle any other event here."""
        thread = event.si_pid
        has_ended = event.si_code not in (os.CLD_TRAPPED, os.CLD_STOPPED)
        if has_ended:
            _acknowledge(thread)
            self._forget(thread)
            return None

        self._note_first_stop(thread)
        pid = self._process_of.get(thread) or self._register_child(thread)
        daemon = self._daemon_of.get(pid, "")
        stop_signal = event.si_status & 0xFF
        ptrace_event = event.si_status >> 8

        # Step back before acknowledging the event. In the other order, the thread would skip an
        # instruction if the tracer died between the two.
        may_be_breakpoint = stop_signal == signal.SIGTRAP and not ptrace_event
        site = self._step_back(thread, pid) if may_be_breakpoint else None
        _acknowledge(thread)
        if site is not None:
            return Stop(BREAKPOINT, thread, pid, daemon, site=site)

        if stop_signal == _AT_CALL and pid not in self._launchers:
            self._ptrace(_GET_SYSCALL_INFO, thread, _SYSCALL_INFO.size, self._buffer)
            phase, number_or_result, *arguments = _SYSCALL_INFO.unpack(self._buffer.raw)
            if phase != _ENTRY:
                self._in_call.discard(thread)
                return Stop(RETURN, thread, pid, daemon, result=number_or_result)
            self._in_call.add(thread)
            return Stop(CALL, thread, pid, daemon, number_or_result, arguments)

        if ptrace_event in _EVENTS_OF_BIRTH:
            self._register_child(self._read_child_id(thread))
        elif ptrace_event == _EVENT_EXEC:
            self._handle_exec(pid)
        self._pass_through(thread, stop_signal, ptrace_event, is_leaving=is_leaving)
        return None

    def _pass_through(
        self, thread: int, stop_signal: int, ptrace_event: int, *, is_leaving: bool
    ) -> None:
        """Let a stopped thread do what it would do without a tracer."""
        is_caused_by_ptrace = ptrace_event != 0 or stop_signal == _AT_CALL
        signal_to_deliver = 0 if is_caused_by_ptrace else stop_signal
        is_process_paused = ptrace_event == _EVENT_STOP and stop_signal != signal.SIGTRAP

        if is_leaving:
            self._detach(thread, signal_to_deliver)
        elif is_process_paused:  # by another fault; `_LISTEN` leaves it paused
            self._ptrace(_LISTEN, thread, 0, 0)
        else:
            self._ptrace(self._resume_request, thread, 0, signal_to_deliver)

    def _detach(self, thread: int, signal_to_deliver: int) -> None:
        """Detach from a thread, unless a SIGTRAP is pending for it. The signal 0 means none."""
        status = _status(thread)
        pending = int(status.get("SigPnd", "0"), 16) & ~int(status.get("SigBlk", "0"), 16)
        if pending & _SIGTRAP_BIT:
            self._ptrace(_CONT, thread, 0, signal_to_deliver)  # it stops again, with the SIGTRAP
        else:
            self._ptrace(_DETACH, thread, 0, signal_to_deliver)
            self._process_of.pop(thread, None)

    def _step_back(self, thread: int, pid: int) -> Site | None:
        """Remove the breakpoint that a thread has reached, so that it repeats the instruction."""
        # The instruction pointer is just past the breakpoint, which is one byte long.
        address = self._ptrace(_PEEK_USER, thread, _INSTRUCTION_POINTER, 0) - 1
        site = self.breakpoints.take(pid, address)
        if site is not None:
            self._ptrace(_POKE_USER, thread, _INSTRUCTION_POINTER, address)
        return site

    def _seize(self, pid: int, daemon: str) -> bool:
        """Trace a process; return whether all its threads are, so that it may have breakpoints."""
        self._daemon_of[pid] = daemon
        tried: set[int] = set()
        try:
            # A thread that is not traced yet may start another.
            while new := _threads(pid) - self._process_of.keys() - tried:
                tried |= new
                for thread in new:
                    self._seize_thread(thread, pid)
        except OSError:  # it has just ended
            return False

        awaits_first_stop = any(self._process_of.get(thread) == pid for thread in self._just_seized)
        not_seized = tried - self._process_of.keys()
        return not awaits_first_stop and all(map(_is_dead_or_traced_by_us, not_seized))

    def _seize_thread(self, thread: int, pid: int) -> None:
        if self._ptrace(_SEIZE, thread, 0, _OPTIONS) == 0:
            self._process_of[thread] = pid
            self.refusal = None
            self._just_seized.add(thread)
            self._ptrace(_INTERRUPT, thread, 0, 0)
        elif not self._process_of:
            self.refusal = os.strerror(ctypes.get_errno())

    def _note_first_stop(self, thread: int) -> None:
        """Note that a thread has stopped or ended.

        Once every newly seized thread has done so, breakpoints are safe to set. Resetting
        `_searched_s` makes `next_stop` call `search` at once, which sets them.
        """
        if thread in self._just_seized:
            self._just_seized.remove(thread)
            if not self._just_seized:
                self._searched_s = 0.0

    def _register_child(self, thread: int) -> int:
        """Note a thread that a traced one has started; return its process."""
        status = _status(thread)
        pid = int(status.get("Tgid", thread))
        parent = int(status.get("PPid", 0))
        if thread in self._process_of or status.get("TracerPid") != str(os.getpid()):
            return pid  # the child's own stop was handled before its parent's event
        self._process_of[thread] = pid
        is_new_process = pid == thread
        if is_new_process:
            self._daemon_of[pid] = self._daemon_of.get(parent, "")
            if parent in self._launchers:
                self._launchers.add(pid)
            elif parent in self._process_of:
                self.breakpoints.inherit(pid, parent)
            else:  # its parent was killed during the fork
                self.breakpoints.adopt(pid)
        return pid

    def _handle_exec(self, pid: int) -> None:
        """Note an exec, which ends the other threads of a process and replaces its memory."""
        for thread, process in list(self._process_of.items()):
            if process == pid and thread != pid:
                self._forget(thread)
        self.stopped.discard(pid)
        self._launchers.discard(pid)
        self.breakpoints.forget(pid)
        self.breakpoints.adopt(pid)

    def _forget(self, thread: int) -> None:
        self.stopped.discard(thread)
        self._in_call.discard(thread)
        self._note_first_stop(thread)
        was_main_thread = self._process_of.pop(thread, None) == thread
        if was_main_thread:
            self._daemon_of.pop(thread, None)
            self._launchers.discard(thread)
            self.breakpoints.forget(thread)

    def _read_child_id(self, thread: int) -> int:
        message = ctypes.c_ulong()
        self._ptrace(_EVENT_MESSAGE, thread, 0, ctypes.addressof(message))
        return message.value


def _next_event() -> os.waitid_result | None:
    """Return a thread that has stopped or ended, and leave it so until `_acknowledge`."""
    try:
        return os.waitid(os.P_ALL, 0, _WAIT_WITHOUT_CONSUMING)
    except ChildProcessError:
        return None


def _is_running(thread: int) -> bool:
    """Return whether a traced thread has neither ended nor an event that waits to be handled."""
    try:
        has_event = os.waitid(os.P_PID, thread, _WAIT_WITHOUT_CONSUMING) is not None
    except ChildProcessError:
        return False
    # The end of a main thread is reported only after that of all others.
    return not has_event and _status(thread).get("State", "X")[0] not in "XZ"


def _acknowledge(thread: int) -> None:
    """Consume a thread's event, so that `_next_event` does not return it again."""
    with contextlib.suppress(ChildProcessError):
        os.waitpid(thread, os.WNOHANG | _WAIT_FOR_ALL_THREADS)


def _wait_for_request(signals: set[signal.Signals], limit_s: float) -> bool:
    """Wait for one of some signals; return whether it was SIGIO. Raises: SystemExit for SIGTERM."""
    came = signal.sigtimedwait(signals, limit_s)
    if came is not None and came.si_signo == signal.SIGTERM:
        raise SystemExit
    return came is not None and came.si_signo == signal.SIGIO


def _is_dead_or_traced_by_us(thread: int) -> bool:
    """Return whether a thread needs no seizing. The kernel attaches new threads of traced ones."""
    status = _status(thread)
    is_dead = status.get("State", "X")[0] in "XZ"
    return is_dead or status["TracerPid"] == str(os.getpid())


def _threads(pid: int) -> set[int]:
    return {*map(int, os.listdir(f"/proc/{pid}/task"))}  # noqa: PTH208


def _status(thread: int) -> Mapping[str, str]:
    lines = (line.partition(":") for line in read_text(f"/proc/{thread}/status").splitlines())
    return {name: value.strip() for name, _, value in lines}
