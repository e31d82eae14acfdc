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
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import override

from msgspec import structs

from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.parallel.forking import ForkServer
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.server import JOB, OUTPUT, TESTIMONY
from splitbrain.util.masking import mask_bytes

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


class Processes:
    """Runs jobs for any thread. `close` it when they have ended."""

    def __init__(self, session: Session, isolation: Isolation) -> None:
        self.isolation = isolation
        self._session = session
        self._forking = _Server(session) if isolation is Isolation.FORK else None

    def run(self, job: Job, folder: Path, is_stopped: Callable[[], bool]) -> Testimony:
        """Perform a job in an empty folder, and wait until its process is gone."""
        (folder / JOB).write_bytes(pickle.dumps(job))
        shared = None if job.probe.needs_own_import else self._forking
        server = shared or _Server(self._session)

        def has_session_ended() -> bool:
            """Without a keeper, the line may stay open in a fork that the test has left."""
            return server is not self._forking and server.process.poll() is not None

        try:
            if (child := server.send(folder, is_stopped=is_stopped)) is None:
                (folder / OUTPUT).write_bytes(server.read_output())
                return _fail(folder, Outcome.UNKNOWN, "pytest has not started the test")
            child.wait(lambda: is_stopped() or has_session_ended(), _LONGEST_RUN * job.patience_s)
            child.stop(is_urgent=has_session_ended)
            if child.pid is not None:
                _kill_group(child.pid)  # after a crash, the test's own children are left
        finally:
            (folder / JOB).unlink()
            if server is not self._forking:
                server.close()
            with suppress(FileNotFoundError):
                (folder / OUTPUT).write_bytes(mask_bytes((folder / OUTPUT).read_bytes()))

        if not (folder / TESTIMONY).exists():
            return _fail(folder, Outcome.FAILED, "the test's process has crashed, or was stuck")
        testimony: Testimony = pickle.loads((folder / TESTIMONY).read_bytes())
        (folder / TESTIMONY).unlink()
        result = structs.replace(testimony.result, output=str(folder / OUTPUT))
        return replace(testimony, result=result)

    def close(self) -> None:
        if self._forking is not None:
            self._forking.close()


def _kill_group(leader: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(leader, signal.SIGKILL)


def _fail(folder: Path, outcome: Outcome, text: str) -> Testimony:
    return Testimony(Try(outcome=outcome, symptom="crash", text=text, output=str(folder / OUTPUT)))
