"""The client processes of a run, seen from the parent: starts them, talks to them, ends them."""

import select
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from socket import SHUT_WR, socket, socketpair

import msgspec

from splitbrain.core.errors import HarnessError
from splitbrain.engine.controller.clients.client_process import (
    RECEIVE_BYTES,
    TASK,
    Assignment,
    ProcessMessage,
    Ready,
    split_messages,
)
from splitbrain.engine.controller.clients.client_thread import CLOSE_LIMIT_S
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.signals import interrupts_blocked

BEGIN_LIMIT_S = 60.0
SEND_LIMIT_S = 5.0
END_S = 1.0
"""Extra time for a client process to clean up after its clients, once it has closed them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientProgram:
    """What client processes run: the function `main` of a module, which reads an assignment."""

    processes: int
    """Number of client processes."""
    module: str
    assignment: Assignment

    def begin(self, index: int) -> tuple[subprocess.Popen[bytes], socket]:
        """Start a process in this thread's network namespace; return it and the socket to it."""
        assignment = msgspec.structs.replace(self.assignment, index=index)
        path = copy_import_path()
        code = f"import sys; sys.path[:] = {path!r}\nfrom {self.module} import main\nmain()"

        parent_end, child_end = socketpair()
        with child_end, tempfile.TemporaryFile() as settings, interrupts_blocked():
            settings.write(msgspec.json.encode(assignment))
            settings.seek(0)
            descriptor = child_end.fileno()
            argv = [sys.executable, "-c", code, str(descriptor)]
            return subprocess.Popen(argv, stdin=settings, pass_fds=[descriptor]), parent_end


class ClientProcess:
    """One client process, and its replacement if it dies.

    is_ready: it has reported that clients can be created; operations that were sent before
        that report wait until it is ready.
    messages: what `receive` has read, oldest first, as pairs of a decoded message and its raw
        bytes. The caller removes the messages that it has handled.
    """

    def __init__(self, program: ClientProgram, index: int) -> None:
        self._program = program
        self._index = index
        self._begin()

    def _begin(self) -> None:
        self._process, self._connection = self._program.begin(self._index)
        self._connection.settimeout(SEND_LIMIT_S)
        self._tasks: list[bytes] = []
        self.messages: deque[tuple[ProcessMessage, bytes]] = deque()
        self._incomplete_message = b""
        self.is_ready = False

    def fileno(self) -> int:
        """Return the descriptor, readable once a message has come or the process has ended."""
        return self._connection.fileno()

    def enqueue(
        self, index: int, process: int, timeout_override_s: float, directions: int, frame: bytes
    ) -> None:
        """Queue an operation for the next `send`.

        index: the position of the operation's Invoke record in the journal.
        process: the process number in the history, not an operating-system process.
        frame: the encoded Invoke record.
        """
        self._tasks += TASK.pack(index, process, timeout_override_s, directions, len(frame)), frame

    def send(self) -> None:
        """Send the queued operations; kill a process that accepts none within `SEND_LIMIT_S`."""
        if self._tasks:
            tasks = b"".join(self._tasks)
            self._tasks = []
            try:
                self._connection.sendall(tasks)
            except TimeoutError:
                self._process.kill()
            except OSError:
                pass  # it has ended, which `receive` reports as well

    def receive(self) -> bool:
        """Receive messages; return False once the process has ended and nothing is left."""
        try:
            data = self._connection.recv(RECEIVE_BYTES)
        except OSError:
            return False
        messages, self._incomplete_message = split_messages(self._incomplete_message + data)
        self.messages += messages
        return bool(data)

    def mark_ready(self, message: Ready) -> None:
        """Record that clients can be created. Raises: HarnessError when they cannot."""
        if message.error is not None:
            raise HarnessError(message.error)
        self.is_ready = True

    def replace(self) -> str:
        """Start a replacement for a process that has ended, and return how it ended.

        Raises: HarnessError when it had not even become ready.
        """
        exit_text = _wait_and_describe_exit(self._process)
        if not self.is_ready:
            raise HarnessError(f"a client process cannot begin: {exit_text}")
        # The block closes the old socket, after `_begin` has replaced it with a new one.
        with self._connection:
            self._begin()
        return exit_text

    def ask_to_exit(self) -> None:
        """Ask the process to close its clients and exit. Its messages can still be read."""
        with suppress(OSError):
            self._connection.shutdown(SHUT_WR)

    def kill_if_running(self) -> None:
        """Kill the process if it has not exited."""
        self._connection.close()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(0.1)
        self._process.kill()
        self._process.wait()


def wait_until_readable(
    processes: Sequence[ClientProcess], timeout_s: float
) -> list[ClientProcess]:
    """Return the processes that have sent something, waiting up to `timeout_s` for the first.

    This uses `select`, whose timeout is exact to the microsecond.
    """
    return select.select(processes, (), (), max(0.0, timeout_s))[0]


def wait_for_event(event_descriptor: int, processes: Sequence[ClientProcess]) -> bool:
    """Wait until a process or the descriptor is readable; return whether the descriptor is."""
    descriptors = [event_descriptor, *(process.fileno() for process in processes)]
    return event_descriptor in select.select(descriptors, (), ())[0]


def close_all(processes: Sequence[ClientProcess]) -> None:
    """Let all processes close their clients in parallel, and kill those that take too long."""
    for process in processes:
        process.ask_to_exit()

    deadline_s = time.monotonic() + CLOSE_LIMIT_S + END_S
    running = list(processes)
    while running and (with_data := wait_until_readable(running, deadline_s - time.monotonic())):
        # `receive` returns False once a process has exited.
        running = [process for process in running if process not in with_data or process.receive()]

    for process in processes:
        process.kill_if_running()


def _wait_and_describe_exit(process: subprocess.Popen[bytes]) -> str:
    try:
        status = process.wait(1.0)
    except subprocess.TimeoutExpired:
        process.kill()
        status = process.wait()
    if status >= 0:
        return f"it exited with status {status}"
    return f"it was killed by signal {-status}"
