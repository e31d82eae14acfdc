"""Ends a process in which users' code keeps Python's interpreter lock.

A backtracking regular expression, or a C extension that blocks, stops all other threads. Then
neither the watchdog nor the handler of Ctrl-C runs, and only another process can help. So the
watchdog's thread writes a heartbeat into shared memory, and a monitor reads it: this file, run as a
program. When the beats stop, it prints where users' code is, and kills the process. The nodes are
then healed as after any death of the controller.

Two things need no interpreter lock: `faulthandler` writes all stacks at a signal, and Python writes
the number of each signal to its wakeup descriptor, from which the monitor learns of Ctrl-C.
`faulthandler.dump_traceback_later` would need no monitor. But it exits with 1, which means
"invalid", and it counts the time in which the process was suspended.
"""

import faulthandler
import mmap
import os
import re
import select
import signal
import struct
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

GRACE_S = 10.0
"""The monitor kills the process if the beats stop for this long beyond the time limit. After Ctrl-C
it waits only this long."""
_TICK_S = 0.5
_BEAT = struct.Struct("dd")
"""The time of the beat, and the time limit or 0. The stacks follow it in the same file."""
_DUMP_STACKS_SIGNAL = getattr(signal, "SIGRTMAX", signal.SIGUSR2)
_INTERRUPTS = frozenset({signal.SIGINT, signal.SIGTERM, signal.SIGHUP})

# The monitor gets the pipe of signals as its standard input, and the shared file as its output.
_SIGNAL_PIPE_FD = 0
_SHARED_FILE_FD = 1
_STDERR_FD = 2

_MOST_LOCATIONS = 3


class Heartbeat:
    """The side of the watched process. The first beat starts the monitor.

    `_pid` is None while the heartbeat is disabled, and `_memory` is None until the monitor runs.
    `_signals` is the reading end of the pipe to which Python writes the numbers of signals.
    """

    def __init__(self) -> None:
        self._pid: int | None = None
        self._signals = -1
        self._stderr = _STDERR_FD
        self._memory: mmap.mmap | None = None
        self._cleanup = ExitStack()
        self._lock = threading.Lock()

    def enable(self, stderr: int = _STDERR_FD) -> None:
        """Turn the heartbeat on, so that the monitor may kill this process. Main thread only."""
        if self._pid is not None or _has_debugger():
            return
        self._signals, write_end = os.pipe()
        self._cleanup.callback(os.close, self._signals)
        self._cleanup.callback(os.close, write_end)
        os.set_blocking(write_end, False)
        former = signal.set_wakeup_fd(write_end, warn_on_full_buffer=False)
        was_unused = former == -1
        if was_unused:
            self._cleanup.callback(signal.set_wakeup_fd, former)
        else:
            # An event loop uses the wakeup descriptor, so give it back. The monitor then misses
            # Ctrl-C, but still enforces the time limit.
            signal.set_wakeup_fd(former)
        self._pid = os.getpid()
        self._stderr = stderr

    @contextmanager
    def enabled(self, stderr: int) -> Iterator[None]:
        """Turn the heartbeat on for a `with` block, and clean up afterwards.

        This does nothing if the heartbeat is on already, or outside the main thread.
        """
        if self._pid is not None or threading.current_thread() is not threading.main_thread():
            yield
            return
        try:
            self.enable(stderr)
            yield
        finally:
            with self._lock:
                self._pid = self._memory = None
                self._cleanup.close()

    def beat(self, limit_s: float) -> None:
        """Write a beat. limit_s: how soon the next one is due; 0 if none is."""
        # Check this before taking `_lock`, which a forked child may have inherited while locked.
        if self._pid != os.getpid():
            return
        with self._lock:
            if self._pid is not None and self._memory is None:
                try:
                    self._memory = self._start_monitor()
                except OSError:  # such as a full disk; the watchdog still ends all other hangs
                    self._pid = None
            if self._memory is not None:  # a debugger may have been attached meanwhile
                self._memory[:] = _BEAT.pack(time.monotonic(), 0 if _has_debugger() else limit_s)

    def _start_monitor(self) -> mmap.mmap:
        """Start this file as a program, and return the memory that is shared with it."""
        import tempfile  # noqa: PLC0415 - slow to import

        file = self._cleanup.enter_context(tempfile.TemporaryFile(buffering=0))  # noqa: SIM115
        file.write(bytes(_BEAT.size))
        faulthandler.register(_DUMP_STACKS_SIGNAL, file)
        self._cleanup.callback(faulthandler.unregister, _DUMP_STACKS_SIGNAL)
        redirections = (
            (self._signals, _SIGNAL_PIPE_FD),
            (file.fileno(), _SHARED_FILE_FD),
            (self._stderr, _STDERR_FD),
        )
        monitor = os.posix_spawn(
            sys.executable,
            [sys.executable, "-IS", __file__, str(self._pid), str(GRACE_S), *_library_folders()],
            os.environ,
            file_actions=[(os.POSIX_SPAWN_DUP2, *pair) for pair in redirections],
            setsigmask=_INTERRUPTS,
        )
        self._cleanup.callback(_end_child, monitor)
        return self._cleanup.enter_context(mmap.mmap(file.fileno(), _BEAT.size))


HEARTBEAT = Heartbeat()


def _has_debugger() -> bool:
    """Return whether an editor's debugger is loaded, or pdb traces in one of its two ways."""
    return (
        "pydevd" in sys.modules
        or sys.monitoring.get_tool(sys.monitoring.DEBUGGER_ID) is not None
        or getattr(sys.gettrace(), "__module__", None) == "bdb"
    )


def _end_child(pid: int) -> None:
    with suppress(ChildProcessError, ProcessLookupError):
        if os.waitpid(pid, os.WNOHANG) == (0, 0):
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def _library_folders() -> list[str]:
    """Return the folders whose code is not the user's: ours, Python's, and installed packages."""
    installed = [path for path in sys.path if str(path).endswith("-packages")]
    ours = Path(__file__).parents[1]
    pythons = Path(os.__file__).parent
    return [f"{path}/" for path in (ours, pythons, *installed)]


def _monitor(pid: int, grace_s: float, libraries: tuple[str, ...]) -> None:
    """Wait until the beats of the parent process stop; then print where it hangs, and kill it."""
    silent_s = _await_silence(pid, grace_s)
    if silent_s is None:
        return
    os.kill(pid, _DUMP_STACKS_SIGNAL)
    time.sleep(2 * _TICK_S)  # time for the parent to write its stacks
    stacks = os.pread(_SHARED_FILE_FD, 1 << 20, _BEAT.size).decode(errors="replace")
    locations = _locations(stacks, libraries)[:_MOST_LOCATIONS]
    with suppress(OSError):
        sys.stderr.write(
            f"\nsplitbrain: {' or '.join(locations) or 'a library'} has kept Python's interpreter "
            f"lock for {silent_s:g} s, so the process is killed; if it needs longer, raise "
            f"--plugin-timeout\n{'' if locations else stacks}"
        )

    # If the parent has ended meanwhile, its id may belong to another process.
    if os.getppid() == pid:
        os.kill(pid, signal.SIGKILL)


def _await_silence(pid: int, grace_s: float) -> float | None:
    """Return for how long the beats have stopped, once that is too long; None if the process ends.

    It adds up ticks instead of reading a clock, so that time in a suspended machine does not count.
    """
    memory = mmap.mmap(_SHARED_FILE_FD, _BEAT.size)
    beat = b""
    silent_s = 0.0
    is_interrupted = False
    while os.getppid() == pid:
        has_signals, _, _ = select.select([_SIGNAL_PIPE_FD], [], [], _TICK_S)
        if has_signals:
            signal_numbers = os.read(_SIGNAL_PIPE_FD, 4096)
            if not signal_numbers:  # the parent has closed the pipe
                return None
            if _INTERRUPTS.intersection(signal_numbers):
                is_interrupted = True
            continue

        # A whole tick has passed.
        previous_beat = beat
        beat = memory[:]
        _, limit_s = _BEAT.unpack(beat)
        is_silent = limit_s and beat == previous_beat and not _is_suspended(pid)
        silent_s = silent_s + _TICK_S if is_silent else 0.0
        if silent_s >= grace_s + (0.0 if is_interrupted else limit_s):
            return silent_s
    return None


def _is_suspended(pid: int) -> bool:
    """Return whether a signal (state T) or a debugger (state t) has stopped a process."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_bytes()
    except OSError:  # there is no /proc; Ctrl-Z is still safe, as it suspends the monitor too
        return False

    # The file reads "PID (COMMAND) STATE ...".
    state = stat.rpartition(b")")[2].split()[0]
    return state in (b"T", b"t")


def _locations(stacks: str, libraries: tuple[str, ...]) -> list[str]:
    """Return the innermost line of users' code in each thread; any of them may have the lock."""
    locations = []
    for stack in stacks.split("\n\n"):
        for file, line, function in re.findall(r'File "(.*)", line (\d+) in (.*)', stack):
            if not file.startswith(("<", *libraries)) and Path(file).name != "splitbrain":
                locations.append(f"{function} ({Path(file).name}, line {line})")
                break
    # Put the lines with the fewest threads first. Many threads at one line are probably just
    # waiting there.
    return sorted(dict.fromkeys(locations), key=locations.count)


if __name__ == "__main__":
    _monitor(int(sys.argv[1]), float(sys.argv[2]), tuple(sys.argv[3:]))
