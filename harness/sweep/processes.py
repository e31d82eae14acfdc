"""Gives each run of a test a process of its own, in which no other test has left anything.

The problem: drivers at module level, caches and fixtures of a session must be new for each trial,
and a sweep has hundreds. Trials side by side must not meet at a port of localhost.

The method: one more pytest session collects the test, and then only forks (`server.py`). Each fork
enters a private network. Not every test can bear that, so there are two slower kinds of
`Isolation`. The sweep takes the first with which the test passes.
"""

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
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from msgspec import structs

from splitbrain.store.sweep_file import Outcome, Try
from splitbrain.sweep.server import JOB, OUTPUT, PID_BYTES, TESTIMONY
from splitbrain.sweep.witness import Job, Testimony

_POLL_S = 0.05
_HEALING_S = 60.0
"""How long a process may take to end after it was told to."""
_LONGEST_RUN = 10
"""In units of a job's patience. The process notices a hang itself, unless it is stuck in C."""


class Isolation(StrEnum):
    """How the runs of a test are kept apart."""

    FORK = "fork"
    PROCESS = "process"
    """A new interpreter with a private network, for modules that start threads when imported."""
    TURNS = "turns"
    """A new interpreter in the session's network, one at a time."""


@dataclass(frozen=True, slots=True)
class Session:
    """How to start the pytest session that takes jobs on its standard input."""

    arguments: Sequence[str]
    variables: dict[str, str]
    directory: Path


class _Server:
    """One such session."""

    def __init__(self, session: Session) -> None:
        self._lock = threading.Lock()
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - `close` does so
        self._calls, other_end = socket.socketpair()
        self._calls.settimeout(_POLL_S)
        with other_end:
            other_end.settimeout(None)
            self.process = subprocess.Popen(
                [sys.executable, *session.arguments],
                stdin=other_end.fileno(),
                stdout=self._output,
                stderr=self._output,
                env=os.environ | session.variables,
                cwd=session.directory,
                start_new_session=True,  # a terminal's Ctrl-C would count as a second one
            )

    def send(self, folder: Path, line: socket.socket, is_stopped: Callable[[], bool]) -> bool:
        """Hand a job over. Return False if the session has ended, or the sweep."""
        with self._lock, suppress(ConnectionError):
            if not is_stopped():
                socket.send_fds(self._calls, [os.fsencode(folder)], [line.fileno()])
            while not is_stopped():
                with suppress(TimeoutError):
                    return bool(self._calls.recv(1))
        return False

    def read_output(self) -> bytes:
        return os.pread(self._output.fileno(), 1 << 20, 0)

    def close(self) -> None:
        self._calls.close()
        if self.process.poll() is None:
            _kill_group(self.process.pid)
        self.process.wait()
        self._output.close()


class Processes:
    """Runs jobs for any thread. `close` it when they have ended."""

    def __init__(self, session: Session, isolation: Isolation) -> None:
        self.isolation = isolation
        self._session = session
        self._forking = _Server(session) if isolation is Isolation.FORK else None

    def run(self, job: Job, folder: Path, is_stopped: Callable[[], bool]) -> Testimony:
        """Perform a job in an empty folder, and wait until its process is gone."""
        (folder / JOB).write_bytes(pickle.dumps(job))
        server = self._forking or _Server(self._session)
        line, other_end = socket.socketpair()
        try:
            with line:
                with other_end:
                    other_end.settimeout(None)
                    is_taken = server.send(folder, other_end, is_stopped)
                if not is_taken:
                    (folder / OUTPUT).write_bytes(server.read_output())
                    return _fail(folder, Outcome.UNKNOWN, "pytest has not started the test")
                _await_end(line, server, is_stopped, _LONGEST_RUN * job.patience_s)
        finally:
            (folder / JOB).unlink()
            if server is not self._forking:
                server.close()

        if not (folder / TESTIMONY).exists():
            return _fail(folder, Outcome.FAILED, "the test's process has crashed, or was stuck")
        testimony: Testimony = pickle.loads((folder / TESTIMONY).read_bytes())
        (folder / TESTIMONY).unlink()
        result = structs.replace(testimony.result, output=str(folder / OUTPUT))
        return replace(testimony, result=result)

    def close(self) -> None:
        if self._forking is not None:
            self._forking.close()


def _await_end(
    line: socket.socket, server: _Server, is_stopped: Callable[[], bool], limit_s: float
) -> None:
    """Wait for the process of a job. Hang up if it is to stop, and kill it if it does not."""
    line.settimeout(None)
    pid = int.from_bytes(line.recv(PID_BYTES))
    if not pid:
        return

    def wait(is_over: Callable[[], bool], seconds: float) -> None:
        deadline_s = time.monotonic() + seconds
        while _is_alive(pid) and not is_over() and time.monotonic() < deadline_s:
            time.sleep(_POLL_S)
            server.process.poll()  # reaps it, if it has taken the job itself

    wait(is_stopped, limit_s)
    with suppress(OSError):  # macOS refuses this if the other end is closed
        line.shutdown(socket.SHUT_WR)
    wait(bool, _HEALING_S)
    _kill_group(pid)  # after a crash, the test's own children are left


def _is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError, PermissionError:
        return False
    return True


def _kill_group(leader: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(leader, signal.SIGKILL)


def _fail(folder: Path, outcome: Outcome, text: str) -> Testimony:
    return Testimony(Try(outcome=outcome, symptom="crash", text=text, output=str(folder / OUTPUT)))
