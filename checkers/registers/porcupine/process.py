"""Run the Porcupine helper: one request, and one answer for each partition.

Porcupine is a linearizability checker written in Go, and the *helper* is a program that runs it.

A *partition* holds the operations of one key, with an integer *code* in place of each value. The
request goes to the helper's standard input as JSON. The helper writes a line of JSON for each
answer, so the answers so far survive if it crashes or is killed.
"""

import os
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from splitbrain.checkers.registers.porcupine.helper import ensure_helper
from splitbrain.core.errors import CheckerError

READ, WRITE, CAS, APPEND, MISMATCHED_CAS = range(5)
"""The kinds of operations in a request."""

PENDING = -1
"""The return time of an operation with an unknown outcome."""

_GRACE_S = 10.0
"""How long the helper may overrun its time limit before it is killed."""


class Partition(msgspec.Struct, kw_only=True):
    """The operations of one key, as parallel lists with one item for each operation.

    initial: the code of the key's initial value.
    call, return_: the indexes in the history at which the operation began and ended. `return_` is
    `PENDING` if the outcome is unknown.
    value: the code of the value that it read, wrote or appended.
    expected: the code of the value that a compare-and-set expected.
    """

    initial: int
    kind: list[int] = msgspec.field(default_factory=list)
    """READ, WRITE, CAS, APPEND or MISMATCHED_CAS."""
    call: list[int] = msgspec.field(default_factory=list)
    return_: list[int] = msgspec.field(name="return", default_factory=list)
    value: list[int] = msgspec.field(default_factory=list)
    expected: list[int] = msgspec.field(default_factory=list)

    def add(self, kind: int, call: int, return_: int, *, value: int = 0, expected: int = 0) -> None:
        self.kind.append(kind)
        self.call.append(call)
        self.return_.append(return_)
        self.value.append(value)
        self.expected.append(expected)


class Request(msgspec.Struct, kw_only=True):
    """A request to the helper."""

    time_limit_ms: int
    memory_limit_bytes: int
    partitions: list[Partition]
    tokens: list[list[int]] | None = None
    """By code, the elements of its list or the characters of its string, as integers. The helper
    needs them to compute the result of an append. With None, it only compares codes for
    equality."""


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The result for one partition."""

    answer: str
    """Ok, illegal or unknown."""
    partition: int = -1
    reason: str = ""
    """Why it is unknown."""
    checked: int = 0
    """Number of completions in the longest prefix that was found linearizable."""
    culprit: int = -1
    """The row whose completion first made the history illegal, -1 if that was not found."""
    linearized: tuple[int, ...] = ()
    """The longest legal order of rows that was found. The culprit cannot come next in it."""


class _Line(Answer, frozen=True, kw_only=True):
    """A line of the helper's output: an answer, or the final line with the time spent."""

    answer: str = ""
    done: bool = False
    seconds: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Answers:
    """The answers in the order of the partitions."""

    partitions: tuple[Answer, ...]
    seconds: float = 0.0
    """Time spent in the helper."""


def ask_porcupine(request: Request) -> Answers:
    """Check every partition with the helper.

    Partitions without an answer, because the helper crashed or was killed after its deadline, are
    unknown with that reason. Earlier answers remain valid.

    Raises: CheckerError if there is no helper.
    """
    if not request.partitions:
        return Answers(partitions=())
    program = ensure_helper()
    timeout_s = request.time_limit_ms / 1000 + _GRACE_S
    lines, problem = _run(program, msgspec.json.encode(request), timeout_s)

    answers: dict[int, Answer] = {}
    seconds = 0.0
    for text in lines:
        try:
            line = msgspec.json.decode(text, type=_Line)
        except msgspec.MsgspecError:
            problem = problem or "the Porcupine helper wrote an invalid line"
            continue
        if line.done:
            seconds = line.seconds
        else:
            answers[line.partition] = line

    no_answer = Answer(answer="unknown", reason=problem or "the Porcupine helper gave no answer")
    return Answers(
        partitions=tuple(
            answers.get(number, no_answer) for number in range(len(request.partitions))
        ),
        seconds=seconds,
    )


def _run(program: Path, request: bytes, timeout_s: float) -> tuple[Sequence[bytes], str]:
    """Return the lines that the helper wrote, and how it failed, if it did."""
    try:
        # In a session of its own, the helper does not get the terminal's Ctrl-C, and `_kill` can
        # kill its whole process group without hitting this process.
        process = subprocess.Popen(
            [str(program)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
    except OSError as error:
        message = f"the Porcupine helper {program} cannot be started: {error.strerror}"
        raise CheckerError(message) from error

    problem = ""
    try:
        out, err = process.communicate(request, timeout=timeout_s)
    except subprocess.TimeoutExpired:
        _kill(process)
        out, err = process.communicate()
        problem = f"the Porcupine helper was killed after {timeout_s:.0f} s"
    finally:
        _kill(process)

    if not problem and process.returncode != 0:
        problem = (
            f"the Porcupine helper {_describe_exit(process.returncode)}{_quote_first_line(err)}"
        )
    return out.splitlines(), problem


def _kill(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            return


def _describe_exit(status: int) -> str:
    if status < 0:
        return f"died of {signal.Signals(-status).name}"
    return f"ended with exit status {status}"


def _quote_first_line(stderr: bytes) -> str:
    """Return the first line, in which a Go panic says what went wrong before pages of stacks."""
    lines = stderr.decode(errors="replace").strip().splitlines()
    return f": {lines[0][:300]}" if lines else ""
