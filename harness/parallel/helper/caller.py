"""The caller's side: starts the helper, hands it a call, and waits for the answer."""

import atexit
import os
import pickle
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.parallel.helper import messages
from splitbrain.runs.deadline import is_interrupted
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.linux import describe_inherited_state
from splitbrain.util.own_folder import is_own
from splitbrain.util.signals import collected_interrupts

_HEALING_S = 60
"""How long the child may take to end after Ctrl-C. The third one kills it."""
_DYING_S = 60
_POLL_S = 0.1
_READ_AT_START = ("PYTHON", "LD_", "LANG", "LC_", "COVERAGE_")
"""How the names of environment variables begin that take effect only when an interpreter starts."""


def call_in_child[T](function: Callable[[], T], preloads: Sequence[str] = ()) -> T:
    """Call a function in a new process with a private network, and return its result.

    If this process is interrupted or dies, the child stops as after Ctrl-C, and still answers.

    preloads: modules for the helper to import. They must not start threads that a call relies on.
    Raises: HarnessError if the function does, or if the child ends without an answer.
    """
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as name:
        folder = Path(name)
        if not is_own(folder.stat()):  # the child would refuse it
            message = f"the file system of {folder.parent} cannot keep a folder private"
            raise UsageError(message, advice="set TMPDIR to a folder on another, such as /tmp")
        surroundings = messages.Surroundings(dict(os.environ), str(Path.cwd()), copy_import_path())
        (folder / messages.SURROUNDINGS).write_bytes(pickle.dumps(surroundings))
        (folder / messages.CALL).write_bytes(pickle.dumps(function))

        with collected_interrupts() as pressed:
            child = _Child(_HELPER.send_call(folder, preloads))
            try:
                child.wait(until=lambda: bool(pressed) or is_interrupted())
            finally:
                child.stop(is_urgent=lambda: len(pressed) > 2)

        if not (folder / messages.ANSWER).exists():
            if pressed:
                raise KeyboardInterrupt
            raise HarnessError(f"the run ended with status {child.status}; see its standard error")
        answer: T | HarnessError = pickle.loads((folder / messages.ANSWER).read_bytes())
    if isinstance(answer, HarnessError):
        raise answer
    return answer


@dataclass(slots=True)
class _Child:
    """The process of a call, as far as its keeper has reported on the line."""

    line: socket.socket
    pid: int | None = None
    status: int | str | None = None
    """None until it has ended."""

    def wait(self, until: Callable[[], bool]) -> None:
        """Wait until the child has ended, or a condition holds."""
        self.line.settimeout(_POLL_S)
        while self.status is None and not until():
            try:
                report = self.line.recv(messages.REPORT.size)
            except TimeoutError:
                continue
            # Without a report, the line is closed: the keeper was killed, and the child has ended.
            has_ended, number = messages.REPORT.unpack(report) if report else (True, "unknown")
            if has_ended:
                self.status = number
            else:
                self.pid = int(number)

    def stop(self, is_urgent: Callable[[], bool]) -> None:
        """Hang up, and kill the child unless it ends in time."""
        with self.line:
            with suppress(OSError):  # macOS refuses this if the other end is closed
                self.line.shutdown(socket.SHUT_WR)
            deadline_s = time.monotonic() + _HEALING_S
            self.wait(until=lambda: is_urgent() or time.monotonic() > deadline_s)
            if self.status is None and self.pid is not None:
                with suppress(ProcessLookupError):
                    os.kill(self.pid, signal.SIGKILL)
                deadline_s = time.monotonic() + _DYING_S
                self.wait(until=lambda: time.monotonic() > deadline_s)


class _Helper:
    """This process's helper. It is replaced if it has died, or if its forks would be out of date.

    `_started_with` has all that a fork of the helper cannot take on from its caller. `_running` has
    its process, and the socket on which it takes calls.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: tuple[subprocess.Popen[bytes], socket.socket] | None = None
        self._started_with: object = None

    def send_call(self, folder: Path, preloads: Sequence[str]) -> socket.socket:
        """Hand the call in a folder to the helper, and return its line. Any thread may do so."""
        variables = {item for item in os.environ.items() if item[0].startswith(_READ_AT_START)}
        state = (variables, describe_inherited_state(), preloads)
        with self._lock:
            if state != self._started_with:
                self.stop()
            self._started_with = state
            for _ in range(2):
                if (line := self._try_to_send(folder, preloads)) is not None:
                    return line
                self.stop()
        raise HarnessError("the process for the run did not start; see standard error")

    def _try_to_send(self, folder: Path, preloads: Sequence[str]) -> socket.socket | None:
        """Return the line of the call; None if the helper has died."""
        self._running = self._running or _start_helper(preloads)
        _, calls = self._running
        line, other_end = _make_blocking_pair()
        with other_end, suppress(ConnectionError):
            socket.send_fds(calls, [os.fsencode(folder)], [other_end.fileno(), 0, 1, 2])
            if calls.recv(1):
                return line
        line.close()
        return None

    def stop(self) -> None:
        """End the helper. Calls that have begun go on without it."""
        if self._running is not None:
            process, calls = self._running
            self._running = None
            calls.close()
            process.kill()
            process.wait()

    def forget(self) -> None:
        """Leave the helper to our parent. Call this in a fork of the caller."""
        self._lock = threading.Lock()
        if self._running is not None:
            process, calls = self._running
            self._running = None
            calls.close()
            process.poll()  # finds no such child, and so will not warn that it still runs


def _start_helper(preloads: Sequence[str]) -> tuple[subprocess.Popen[bytes], socket.socket]:
    # The user's folders come last, and `-P` leaves out the working directory, so that a file there
    # cannot replace a library.
    path = copy_import_path()
    code = f"import sys; sys.path += {path!r}; from {__package__}.server import main; main()"
    calls, other_end = _make_blocking_pair()
    former_mask = signal.pthread_sigmask(signal.SIG_BLOCK, messages.INTERRUPTS)
    try:
        with other_end:
            command = (sys.executable, "-P", "-c", code, *preloads)
            process = subprocess.Popen(command, stdin=other_end.fileno(), stdout=subprocess.DEVNULL)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former_mask)
    return process, calls


def _make_blocking_pair() -> tuple[socket.socket, socket.socket]:
    """Return connected sockets that block, even if a test has set a default timeout."""
    pair = socket.socketpair()
    for end in pair:
        end.settimeout(None)
    return pair


_HELPER = _Helper()
atexit.register(_HELPER.stop)
os.register_at_fork(after_in_child=_HELPER.forget)
