"""An agent that runs on this machine, beside the containers or clients whose network it is in."""

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from splitbrain.cluster.agent.fatal_lines import fatal_lines
from splitbrain.cluster.agent.paths import read_text
from splitbrain.core.errors import RemoteError

ROOT = "SPLITBRAIN_ROOT"
"""The environment variable that names an agent's directory."""
_ERRORS = "errors.log"


class LocalAgent:
    """A program that answers each line with a line; not safe for concurrent calls.

    node: the name for errors. folder: the agent's directory.
    """

    def __init__(self, node: str, folder: Path) -> None:
        self._node = node
        self._folder = folder
        self._program: subprocess.Popen[bytes] | None = None

    def exchange(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        """Send a line to the program, and return its answer. argv: starts it if it does not run.

        Raises: RemoteError without an answer in time; the program is then killed.
        """
        if self._program is None or self._program.poll() is not None:
            self._program = self._start(argv)
        program = self._program
        assert program.stdin is not None
        kill_timer = threading.Timer(timeout_s, _kill, (program,))
        deadline_s = time.monotonic() + timeout_s
        kill_timer.start()
        answer = b""
        try:
            with contextlib.suppress(OSError):
                program.stdin.write(line + b"\n")
                program.stdin.flush()
                answer = read_line(program)
        finally:
            kill_timer.cancel()
        if not answer.endswith(b"\n"):
            end_program(program)
            is_late = time.monotonic() >= deadline_s
            why = f"no answer within {timeout_s:g} s" if is_late else "the agent has ended"
            raise RemoteError(self._node, argv[:1], reason=f"{why}: {self._last_errors()}")
        return answer

    def _start(self, argv: Sequence[str]) -> subprocess.Popen[bytes]:
        return start_program(argv, self._folder)

    def _last_errors(self) -> str:
        return last_errors(self._folder)

    def interrupt(self) -> None:
        """Make a pending call fail."""
        if self._program is not None:
            _kill(self._program)

    def end(self) -> None:
        program = self._program
        self._program = None
        if program is not None:
            end_program(program)


def start_program(argv: Sequence[str], folder: Path) -> subprocess.Popen[bytes]:
    """Start a program in a session of its own, with the agent's directory in its environment."""
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / _ERRORS).open("ab") as errors:
        return subprocess.Popen(
            argv,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env={**os.environ, ROOT: str(folder)},
            start_new_session=True,
        )


def last_errors(folder: Path) -> str:
    """Return the last lines that the programs of an agent's directory wrote to standard error."""
    return fatal_lines(read_text(folder / _ERRORS).encode())


def read_line(program: subprocess.Popen[bytes]) -> bytes:
    """Return the next line that a program writes, or what there is of it if the program ends."""
    assert program.stdout is not None
    return program.stdout.readline()


def end_program(program: subprocess.Popen[bytes]) -> None:
    """Kill a program, and wait for its end."""
    _kill(program)
    program.communicate()


def _kill(program: subprocess.Popen[bytes]) -> None:
    """Kill a program with its process group, since a child would keep its output pipe open."""
    if program.returncode is None:
        with contextlib.suppress(OSError):
            os.killpg(program.pid, signal.SIGKILL)
