"""A server that imports once, and then forks a process for each call; and its caller's side.

The problem: some work needs a process of its own, but a new interpreter would take longer to import
splitbrain than a small test takes to run.

The method: the *server* imports what all calls need, and then only forks, so that no call can leave
anything in it for the next. A call is the path of a folder, which has its input and gets its
result, and a socket, the *line*.

    caller   `ForkServer`, `Child`   sends the call to the server's standard input, and waits
    server   `fork_keepers`          forks a keeper for each call
    keeper   `fork_child`            forks the child, and reports its id and its end on the line
    child                            does the work

When the caller hangs up the line or dies, the child stops as after Ctrl-C (`interrupt_at_hangup`).
"""

import os
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, NoReturn

_REPORT = struct.Struct("?i")
"""What the keeper sends down the line: False and the child's id, or True and its exit status."""
_LONGEST_PATH = 4096
_POLL_S = 0.05
_HEALING_S = 60
"""How long a child may take to end after the hangup."""
_DYING_S = 60


class ForkServer:
    """A server, as its caller sees it. start: starts its process, given the standard input."""

    def __init__(self, start: Callable[[int], subprocess.Popen[bytes]]) -> None:
        self._lock = threading.Lock()
        self.calls, other_end = _make_pair()
        with other_end:
            self.process = start(other_end.fileno())

    def send(
        self, folder: Path, streams: Sequence[int] = (), is_stopped: Callable[[], bool] = bool
    ) -> Child | None:
        """Hand a call over, from any thread. Return None if the server has ended, or `is_stopped`.

        streams: the descriptors that the child needs, at most three.
        """
        line, other_end = _make_pair()
        with self._lock, other_end, suppress(ConnectionError):
            if not is_stopped():
                socket.send_fds(self.calls, [os.fsencode(folder)], [other_end.fileno(), *streams])
            while not is_stopped():
                with suppress(TimeoutError):
                    if self.calls.recv(1):
                        return Child(line)
                    break
        line.close()
        return None

    def close(self) -> None:
        """End the server. Calls that have begun go on without it."""
        self.calls.close()
        self.process.kill()
        self.process.wait()


def _make_pair() -> tuple[socket.socket, socket.socket]:
    """Return our end, which polls, and one that blocks even if a test has set a default timeout."""
    ours, theirs = socket.socketpair()
    ours.settimeout(_POLL_S)
    theirs.settimeout(None)
    return ours, theirs


@dataclass(slots=True)
class Child:
    """The process of a call, as far as its keeper has reported on the line."""

    line: socket.socket
    pid: int | None = None
    status: int | str | None = None
    """None until it has ended."""

    def wait(self, until: Callable[[], bool] = bool, limit_s: float = float("inf")) -> None:
        """Wait until the child has ended, a condition holds, or the time is up."""
        deadline_s = time.monotonic() + limit_s
        while self.status is None and not until() and time.monotonic() < deadline_s:
            with suppress(TimeoutError):
                self.read_report()

    def read_report(self) -> None:
        """Take one report from the line. Raises: TimeoutError if none comes at once."""
        report = self.line.recv(_REPORT.size)
        # Without a report, the line is closed: there is no keeper, and the child has ended.
        has_ended, number = _REPORT.unpack(report) if report else (True, "unknown")
        if has_ended:
            self.status = number
        else:
            self.pid = int(number)

    def stop(self, is_urgent: Callable[[], bool] = bool) -> None:
        """Hang up, and kill the child unless it ends in time."""
        with self.line:
            with suppress(OSError):  # macOS refuses this if the other end is closed
                self.line.shutdown(socket.SHUT_WR)
            self.wait(is_urgent, _HEALING_S)
            if self.status is None and self.pid is not None:
                with suppress(ProcessLookupError):
                    os.kill(self.pid, signal.SIGKILL)
                self.wait(limit_s=_DYING_S)


class Call(NamedTuple):
    """A call, as the server has received it."""

    folder: Path
    line: int
    streams: Sequence[int]


def receive_call(calls: socket.socket) -> Call:
    """Wait for the next call. Exit if the caller has ended."""
    path, descriptors, _, _ = socket.recv_fds(calls, _LONGEST_PATH, 4)
    if not path:
        os._exit(0)
    with suppress(ConnectionError):  # the caller sends the next call only after this
        calls.send(b"+")
    return Call(Path(os.fsdecode(path)), descriptors[0], descriptors[1:])


def fork_keepers(calls: socket.socket) -> Call:
    """Serve calls until the caller has ended. Return only in each keeper, with its call."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # nobody waits for the keepers
    while True:
        call = receive_call(calls)
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return call
        for descriptor in (call.line, *call.streams):
            os.close(descriptor)


def fork_child(line: int) -> int | None:
    """Return None in the new child. The keeper waits for it, and returns its exit status."""
    if (pid := os.fork()) == 0:
        return None
    _report(line, has_ended=False, number=pid)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def end_keeper(line: int, status: int) -> NoReturn:
    """Report that the child has ended, and exit."""
    _report(line, has_ended=True, number=status)
    os._exit(0)


def _report(line: int, *, has_ended: bool, number: int) -> None:
    with suppress(ConnectionError):  # the caller has died
        os.write(line, _REPORT.pack(has_ended, number))
