"""Gives each cluster of a test a process of its own, in which no other test has left anything.

The problem: drivers at module level, caches and fixtures of a session must be new for each
cluster, and a sweep may have hundreds. Trials side by side must not meet at a port of localhost.

The method: one more pytest session collects the test, and then only forks (`server.py`). Each fork
enters a private network. Not every test can bear that, so there are two slower kinds of
`Isolation`. The sweep takes the first with which the test passes.
"""

import os
import pickle
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from multiprocessing.connection import Pipe, wait
from pathlib import Path
from typing import override

from msgspec import structs

from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.parallel.forking import Child, ForkServer
from splitbrain.search.sweep.job import LEAST_PATIENCE_S, Job, Testimony
from splitbrain.search.sweep.server import JOB, OUTPUT, TESTIMONY
from splitbrain.util.masking import mask_bytes

_POLL_S = 0.05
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


class _Server(ForkServer):
    """One such session."""

    def __init__(self, session: Session) -> None:
        self._output = tempfile.TemporaryFile()  # noqa: SIM115 - `close` does so
        super().__init__(
            lambda calls: subprocess.Popen(
                [sys.executable, *session.arguments],
                stdin=calls,
                stdout=self._output,
                stderr=self._output,
                env=os.environ | session.variables,
                cwd=session.directory,
                start_new_session=True,  # a terminal's Ctrl-C would count as a second one
            )
        )

    def read_output(self) -> bytes:
        return os.pread(self._output.fileno(), 1 << 20, 0)

    @override
    def close(self) -> None:
        """End the session, with whatever its test has started."""
        _kill_group(self.process.pid)
        super().close()
        self._output.close()


class Process:
    """Performs the jobs of one cluster. shared: the session to fork from; None for its own."""

    def __init__(self, session: Session, shared: _Server | None) -> None:
        self._server = shared or _Server(session)
        self._owns_server = shared is None
        self._connection, self._other_end = Pipe()
        self._child: Child | None = None

    def perform(self, job: Job | None, folder: Path, is_stopped: Callable[[], bool]) -> Testimony:
        """Perform a job in a folder. Unless it keeps its cluster, wait until the process is gone.

        job: None ends the kept cluster, and judges its whole run.
        """
        (folder / JOB).write_bytes(pickle.dumps(job))
        is_kept = False
        try:
            with suppress(ConnectionError):  # it has died while it waited
                self._connection.send_bytes(os.fsencode(folder))
            if self._child is None:
                self._child = self._server.send(folder, [self._other_end.fileno()], is_stopped)
            if self._child is None:
                (folder / OUTPUT).write_bytes(self._server.read_output())
                return _fail(folder, Outcome.UNKNOWN, "pytest has not started the test")
            limit_s = _LONGEST_RUN * (LEAST_PATIENCE_S if job is None else job.patience_s)
            is_kept = self._await_job(self._child, is_stopped, limit_s)
        finally:
            if not is_kept:
                self.stop()
            (folder / JOB).unlink()
            with suppress(FileNotFoundError):
                (folder / OUTPUT).write_bytes(mask_bytes((folder / OUTPUT).read_bytes()))

        if not (folder / TESTIMONY).exists():
            return _fail(folder, Outcome.FAILED, "the test's process has crashed, or was stuck")
        testimony: Testimony = pickle.loads((folder / TESTIMONY).read_bytes())
        (folder / TESTIMONY).unlink()
        result = structs.replace(testimony.result, output=str(folder / OUTPUT))
        return replace(testimony, result=result, is_kept=is_kept)

    def _await_job(self, child: Child, is_stopped: Callable[[], bool], limit_s: float) -> bool:
        """Return whether the process waits for another job."""
        deadline_s = time.monotonic() + limit_s
        while child.status is None and not (is_stopped() or self._has_session_ended()):
            ready = wait([self._connection, child.line], _POLL_S)
            if self._connection in ready:
                return bool(self._connection.recv_bytes())
            if ready:
                child.read_report()
            if time.monotonic() > deadline_s:
                break
        return False

    def _has_session_ended(self) -> bool:
        """Without a keeper, the line may stay open in a fork that the test has left."""
        return self._owns_server and self._server.process.poll() is not None

    def stop(self) -> None:
        """End the process, as by Ctrl-C unless it has ended by itself. Call it only once."""
        if self._child is not None:
            self._child.stop(is_urgent=self._has_session_ended)
            if self._child.pid is not None:
                _kill_group(self._child.pid)  # after a crash, the test's own children are left
        if self._owns_server:
            self._server.close()
        self._connection.close()
        self._other_end.close()


class Processes:
    """Makes processes for any thread. `close` it when they have ended."""

    def __init__(self, session: Session, isolation: Isolation) -> None:
        self.isolation = isolation
        self._session = session
        self._forking = _Server(session) if isolation is Isolation.FORK else None

    def start(self, job: Job) -> Process:
        """Return a new process, for this as its first job."""
        return Process(self._session, None if job.probe.needs_own_import else self._forking)

    def close(self) -> None:
        if self._forking is not None:
            self._forking.close()


def _kill_group(leader: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(leader, signal.SIGKILL)


def _fail(folder: Path, outcome: Outcome, text: str) -> Testimony:
    return Testimony(Try(outcome=outcome, symptom="crash", text=text, output=str(folder / OUTPUT)))
