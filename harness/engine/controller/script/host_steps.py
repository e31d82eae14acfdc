"""The steps that use a node's `Host`: files, and commands in the foreground or background.

A command in the background is an ordinary command in a thread. Its wrapper writes the id
of its process group to a file on the node, by which a second command can end it.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

import shlex
import time
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from msgspec import structs

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import RemoteError, StepError, UsageError
from splitbrain.core.host import Completed, Host
from splitbrain.core.operating import (
    AwaitCommand,
    BeginCommand,
    GetFile,
    HostStep,
    Output,
    Parcel,
    PutFile,
    RunCommand,
)
from splitbrain.core.script import Answer, SourceLine, StepStatus
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.script.command_quotes import quote_command
from splitbrain.engine.controller.script.node_steps import await_thread

PIECE_BYTES = 32 * 1024 * 1024
"""How much of a file one call reads, since each call has a deadline."""
STOP_LIMIT_S = 15.0
_POLL_S = 0.05
_ERROR_CHARACTERS = 200
_TIMED_OUT = 124
"""The exit status with which `timeout` reports that time was up."""
_WRAPPER = """
record=$1 limit=$2; shift 2
exec 3<&0
timeout -k 3 "$limit" "$@" <&3 3<&- &
group=$!
echo $group >"$record"
wait $group 2>/dev/null
status=$?
rm -f "$record"
tries=0
while kill -0 -$group 2>/dev/null && [ $((tries += 1)) -le 20 ]; do sleep 0.1; done
kill -KILL -$group 2>/dev/null
exit $status
"""
"""`timeout` leads a process group, passes SIGTERM on to it, and sends SIGKILL 3 s later. It also
ends the command if the controller has died. Processes that outlive the command get two seconds."""
_OUTLIVING = ("sh", "-c", '"$@"; exit $?', "sh")
"""Runs a command, and has a status even if that is killed."""
_STOPPER = 'kill -TERM "$(cat "$1")"'


@dataclass
class _Command:
    """A command in the background."""

    step: BeginCommand
    line: SourceLine
    host: Host
    record: str
    """The file on the node that has the id of its process group while it runs."""
    future: Future[Completed]
    was_stopped: bool = False
    is_seen: bool = False
    """Whether the test has learned how it ended."""

    def await_start(self) -> None:
        while not self.future.done():
            if self.host.run(("test", "-s", self.record), check=False).exit_status == 0:
                return
            time.sleep(_POLL_S)

    def stop(self, limit_s: float) -> None:
        """End it unless it has ended by itself. Raises: HarnessError if that does not work."""
        if not (self.future.done() or self.was_stopped):
            signalled = self.host.run(("sh", "-c", _STOPPER, "stop", self.record), check=False)
            self.was_stopped = signalled.exit_status == 0
        if not wait([self.future], limit_s).done:
            raise StepError(f"{self} did not end within {limit_s:g} s")

    def explain_failure(self) -> str | None:
        """Return how it has failed, once it has ended; None if that is not an error."""
        if self.was_stopped:
            return None
        if (error := self.future.exception()) is not None:
            return f"{self} was lost: {one_line(error)}"
        completed = self.future.result()
        if completed.exit_status == _TIMED_OUT and completed.duration_s >= self.step.timeout_s:
            return f"{self} was ended at its time limit"
        if completed.exit_status == 0 or not self.step.check:
            return None
        said = (completed.stderr or completed.stdout)[-_ERROR_CHARACTERS:].decode(errors="replace")
        return f"{self} exited with {completed.exit_status}: {one_line(said) or 'no output'}"

    def __str__(self) -> str:
        return f"`{shlex.join(self.step.argv):.80}` on {self.step.node}"


@dataclass(kw_only=True)
class HostSteps:
    """Takes a test's steps for files and commands. They raise UsageError for an invalid step."""

    pacer: Pacer
    cluster: Cluster
    folder: Path | None
    """Where large parcels are; None in a replay."""
    add_guard: Callable[[str], None]
    _commands: dict[int, _Command] = field(default_factory=dict)
    _kept: set[int] = field(default_factory=set)

    def take(self, step: HostStep, line: SourceLine) -> Waiting[Answer]:
        if self.cluster.cluster_kind.is_simulated:
            lack = "have no files" if isinstance(step, PutFile | GetFile) else "run no commands"
            raise UsageError(f"simulated nodes {lack}", advice="use --cluster embedded")
        match step:
            case PutFile():
                return (yield from await_thread(partial(self._put, step)))
            case GetFile():
                return (yield from await_thread(partial(self._get, step)))
            case BeginCommand():
                return (yield from self._begin(step, line))
            case RunCommand():
                return (yield from await_thread(partial(self._run, step)))
            case AwaitCommand():
                return (yield from self._await(step))

    def quote_command(self, step: BeginCommand) -> str:
        """Return a command of the background for reports, with its output if it has ended."""
        command = self._commands.get(step.id)
        if command is None or not command.future.done() or command.future.exception():
            return quote_command(step.node, step.argv, None)
        completed = command.future.result()
        how = "was stopped" if command.was_stopped else f"exited with {completed.exit_status}"
        return f"{quote_command(step.node, step.argv, completed)}\n(it {how})"

    def keep_commands(self) -> None:
        """Let the commands so far outlast the tests that share the cluster."""
        self._kept = {*self._commands}

    def end_commands(self, *, spares_kept: bool = False) -> list[str]:
        """End the commands that still run; return the failures of which the test has not heard."""
        spared = self._kept if spares_kept else set()
        ending = [it for key, it in self._commands.items() if key not in spared or it.future.done()]
        commands = [command for command in ending if not command.is_seen]
        for command in commands:
            command.is_seen = True
        limit_s = STOP_LIMIT_S * self.pacer.pace
        stops = [in_background(partial(it.stop, limit_s), "end of a command") for it in commands]
        failures = []
        for command, stop in zip(commands, stops, strict=True):
            error = stop.exception()
            if failure := (one_line(error) if error else command.explain_failure()):
                failures.append(f"{command.line}: nobody noticed that {failure}")
            elif command.was_stopped and command.step.id not in self._kept:
                self.add_guard(
                    f"{command.line}: the end of the test killed {command}, which might have "
                    "failed later; call its wait() or stop()"
                )
        return failures

    def _put(self, step: PutFile) -> Answer:
        data = step.content.unpack(self.folder)
        self.cluster.put_for_test(step.node, data, step.path, mode=step.mode)
        return Answer(f"wrote {step.path} on {step.node}")

    def _get(self, step: GetFile) -> Answer:
        host = self.cluster.host(step.node)
        data = bytearray()
        while True:
            size = PIECE_BYTES
            if step.limit_bytes is not None:
                size = min(size, step.limit_bytes - len(data))
            piece = host.get(step.path, limit_bytes=size, offset=step.offset + len(data))
            data += piece
            if len(piece) < PIECE_BYTES:
                break
        text = f"read {step.path} on {step.node}"
        return Answer(text, value=Parcel.pack(bytes(data), self.folder))

    def _run(self, step: RunCommand) -> Answer:
        try:
            completed = self.cluster.run_for_test(
                step.node,
                self._make_killable(step.argv, _OUTLIVING),
                stdin=step.stdin.unpack(self.folder),
                timeout_s=step.timeout_s * self.pacer.pace,
                check=False,  # the error would lack the output
            )
        except RemoteError as lost:
            raise lost.for_command(step.argv) from lost
        output = quote_command(step.node, step.argv, completed)
        status = completed.exit_status
        if step.check and status != 0:
            stderr = completed.stderr.decode(errors="replace")
            error = RemoteError(step.node, step.argv, exit_status=status, stderr=stderr)
            return Answer(one_line(error), StepStatus.FAILED, output=output)
        answer = self._make_answer(f"exited with {status} on {step.node}", completed)
        return structs.replace(answer, output=output)

    def _begin(self, step: BeginCommand, line: SourceLine) -> Waiting[Answer]:
        if step.timeout_s <= 0:
            raise UsageError("timeout_s must be more than 0")
        host = self.cluster.host(step.node)
        record = f"/tmp/splitbrain-command-{uuid.uuid4().hex}"
        limit_s = step.timeout_s * self.pacer.pace
        argv = self._make_killable(step.argv)
        run = partial(
            self.cluster.run_for_test,
            step.node,
            ("sh", "-c", _WRAPPER, "background", record, f"{limit_s:f}", *argv),
            stdin=step.stdin.unpack(self.folder),
            timeout_s=limit_s + STOP_LIMIT_S * self.pacer.pace,
            check=False,
            is_background=True,
        )
        command = _Command(step, line, host, record, in_background(run, "command of a test"))
        self._commands[step.id] = command
        yield from await_thread(command.await_start)
        return Answer(f"began on {step.node}")

    def _make_killable(self, argv: Sequence[str], parent: Sequence[str] = ()) -> Sequence[str]:
        """Return a command that dies with its node, if a fault at a message can kill that."""
        taps = self.cluster.taps
        return taps.mark_command(argv, parent) if taps and taps.is_running() else argv

    def _await(self, step: AwaitCommand) -> Waiting[Answer]:
        if step.command not in self._commands:
            raise UsageError(f"the command {step.command} was never begun")
        command = self._commands[step.command]
        if step.stops:
            yield from await_thread(partial(command.stop, STOP_LIMIT_S * self.pacer.pace))
        elif not (yield from self.pacer.wait_until(command.future.done, step.timeout_s)):
            text = f"{command} still ran after {step.timeout_s * self.pacer.pace:g} s"
            return Answer(text, StepStatus.TIMED_OUT)

        command.is_seen = True
        if failure := command.explain_failure():
            return Answer(failure, StepStatus.FAILED)
        completed = command.future.result()
        how = "was stopped" if command.was_stopped else f"exited with {completed.exit_status}"
        return self._make_answer(f"{how} on {command.step.node}", completed)

    def _make_answer(self, text: str, completed: Completed) -> Answer:
        stdout = Parcel.pack(completed.stdout, self.folder)
        stderr = Parcel.pack(completed.stderr, self.folder)
        return Answer(
            text, value=Output(completed.exit_status, stdout, stderr, completed.duration_s)
        )
