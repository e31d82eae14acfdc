"""What a test gets for a node's files and commands."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Self

import msgspec

from splitbrain.core.errors import StepError, UsageError
from splitbrain.core.host import Completed
from splitbrain.core.operating import (
    AwaitCommand,
    BeginCommand,
    GetFile,
    Output,
    Parcel,
    PutFile,
    RunCommand,
)
from splitbrain.core.script import Answer
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.pytest_plugin.steps.outcomes import CommandResult, LiveCompleted
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps

__tracebackhide__ = True

COMMAND_TIMEOUT_S = 30.0
BACKGROUND_TIMEOUT_S = 3600.0
"""The usual limit of a command in the background, which also ends it if the controller dies."""

Command = str | Sequence[str]
"""A line for the node's shell, or a list of words."""


@dataclass(frozen=True, slots=True, eq=False)
class LiveHost(Handle, TakesSteps):
    """The `Host` of a node, whose calls are steps of the test. They raise StepError."""

    node: str
    _connection: Connection = field(repr=False)
    _noun = "a host"
    _advice = "call its run(), get() or put()"

    def __bool__(self) -> bool:
        return True

    def run(
        self,
        argv: Command,
        *,
        stdin: bytes | str = b"",
        timeout_s: float = COMMAND_TIMEOUT_S,
        check: bool = True,
    ) -> Completed:
        """Run a command, and return its output as bytes. The result is true if it succeeded."""
        parcel = _pack(stdin, self._connection)
        step = RunCommand(self.node, _split(argv), timeout_s, check, parcel)
        answer = self._connection.take(step, unrepeatable=parcel.explain_unrepeatable())
        return _read_output(step.argv, answer, self._connection)

    def put(self, data: bytes | str, path: str, *, mode: int = 0o644) -> None:
        """Write a file atomically, and create its parent directories."""
        absolute_path = _require_absolute(path)
        parcel = _pack(data, self._connection)
        step = PutFile(self.node, absolute_path, parcel, mode)
        self._connection.take(step, unrepeatable=parcel.explain_unrepeatable())

    def get(self, path: str, *, limit_bytes: int | None = None, offset: int = 0) -> bytes:
        """Read a regular file from `offset`: all of it, or at most `limit_bytes`."""
        step = GetFile(self.node, _require_absolute(path), offset, limit_bytes)
        answer = self._connection.take(step)
        return msgspec.convert(answer.value, Parcel).unpack(self._connection.folder)


@dataclass(frozen=True, slots=True, eq=False)
class RunningCommand(Handle, TakesSteps):
    """A command in the background. The end of its `with` block, or of the test, stops it."""

    command: Command
    _connection: Connection = field(repr=False)
    _id: int = field(repr=False)
    _noun = "a command in the background"
    _advice = "call its wait() or stop()"

    def __bool__(self) -> bool:
        """Return True, since a failure that the test does not hear of makes the run unknown."""
        return True

    def wait(self, *, timeout_s: float = COMMAND_TIMEOUT_S) -> CommandResult:
        """Wait for its end. Raises: StepError as `run` does; WaitTimeoutError, and it goes on."""
        return self._finish(AwaitCommand(self._id, timeout_s))

    def stop(self) -> CommandResult:
        """End it with SIGTERM, and return its output. Raises: StepError if it had failed before."""
        return self._finish(AwaitCommand(self._id, 0, stops=True))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is None and not self._connection.ended_with:
            self.stop()
        elif self._connection.is_usable and not isinstance(error, KeyboardInterrupt):
            with suppress(StepError):  # the first error matters
                self.stop()

    def _finish(self, step: AwaitCommand) -> CommandResult:
        completed = _read_output((), self._connection.take(step), self._connection)
        return decode_output(self.command, completed)


def begin_command(
    connection: Connection,
    node: str,
    command: Command,
    stdin: bytes | str,
    *,
    timeout_s: float,
    check: bool,
) -> RunningCommand:
    """Start a command in the background."""
    parcel = _pack(stdin, connection)
    step = BeginCommand(node, _split(command), timeout_s, check, parcel, id=next(connection.ids))
    connection.take(step, unrepeatable=parcel.explain_unrepeatable())
    return RunningCommand(command, connection, step.id)


def decode_output(command: Command, completed: Completed) -> CommandResult:
    """Return the result of a command with its output as text."""
    stdout = completed.stdout.decode(errors="replace")
    stderr = completed.stderr.decode(errors="replace")
    return CommandResult(command, completed.exit_status, stdout, stderr)


def _read_output(argv: tuple[str, ...], answer: Answer, connection: Connection) -> Completed:
    output = msgspec.convert(answer.value, Output)
    return LiveCompleted(
        argv=argv,
        exit_status=output.exit_status,
        stdout=output.stdout.unpack(connection.folder),
        stderr=output.stderr.unpack(connection.folder),
        duration_s=output.duration_s,
    )


def _split(command: Command) -> tuple[str, ...]:
    return ("sh", "-c", command) if isinstance(command, str) else tuple(command)


def _pack(data: object, connection: Connection) -> Parcel:
    if isinstance(data, str):
        data = data.encode()
    if not isinstance(data, bytes | bytearray | memoryview):
        message = f"the data must be bytes or text, not {type(data).__name__}"
        raise UsageError(message, advice="for a file of this machine, pass its read_bytes()")
    connection.require_usable()  # afterwards the folder is gone
    return Parcel.pack(bytes(data), connection.folder)


def _require_absolute(path: object) -> str:
    if isinstance(path, os.PathLike):
        path = os.fspath(path)
    if not (isinstance(path, str) and path.startswith("/")):
        message = f"{path!r:.40} is not an absolute path on the node"
        raise UsageError(message, advice="write get(path), or put(data, path)")
    return path
