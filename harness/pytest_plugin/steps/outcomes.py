"""What a test gets for an operation or a command that is over."""

from contextlib import suppress
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass
from subprocess import CompletedProcess
from typing import Any

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Completed
from splitbrain.core.operation import Outcome
from splitbrain.generators.processes import Completion
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.handle import Handle

__tracebackhide__ = True

ANSWERS_IN_CONDITION: ContextVar[list[bool] | None] = ContextVar("answers", default=None)
"""While `wait_until` calls its condition: for each use of an answer, whether there was one."""


@dataclass(slots=True)
class Ending:
    """How an operation of a test ended, and what the test knows of that."""

    completion: Completion
    operation: str
    """The operation in words, such as "the read at n1"."""
    only_reads: bool
    connection: Connection
    id: int
    is_inspected: bool = False
    """Whether the test has asked whether the operation succeeded."""


class LiveCompletion(Handle, Completion):
    """How an operation of a test ended. It is true if the operation certainly took effect.

    Without an answer of the system, `result` and `served_by` are None. So
    `assert read.result is None` would pass while all nodes are dead, and meets a guard unless the
    test has asked how the operation ended.
    """

    __slots__ = ("_ending",)
    _ending: Ending
    _noun = "the outcome of an operation"
    _advice = "use its .result, or .is_ok"

    def __init__(self, ending: Ending) -> None:
        object.__setattr__(self, "_ending", ending)  # a `Completion` is frozen

    def __repr__(self) -> str:
        return repr(self._ending.completion)

    def __reduce__(self) -> tuple[object, ...]:
        """Let a copy be a plain `Completion`, which needs no run."""
        return copy, (self._ending.completion,)

    @property
    def outcome(self) -> Outcome:
        """`is_ok` and `is_unknown` ask this too."""
        self._ending.is_inspected = True
        return self._ending.completion.outcome

    @property
    def error(self) -> str | None:
        self._ending.is_inspected = True
        return self._ending.completion.error

    @property
    def result(self) -> Any:  # noqa: ANN401 - any JSON value
        if self._ending.only_reads:  # the test judges this read itself
            self._ending.connection.pending_remarks.pop(self._ending.id, None)
        return self._ending.completion.result if self._use_answer(".result") else None

    @property
    def served_by(self) -> str | None:
        return self._ending.completion.served_by if self._use_answer(".served_by") else None

    @property
    def applied(self) -> bool:
        if self._ending.completion.is_unknown:
            self._use_answer(".applied")
        return bool(self._ending.completion)

    def __bool__(self) -> bool:
        ending = self._ending
        may_take_effect = ending.completion.is_unknown and not ending.only_reads
        # With an armed fault, the test means the operation to be cut off.
        is_expected = ending.is_inspected or ending.connection.armed_faults
        if may_take_effect and not is_expected and ANSWERS_IN_CONDITION.get() is None:
            ending.connection.warn(
                "an operation with an unknown outcome counted as false, but may take effect; "
                "ask .is_ok or .is_unknown"
            )
        ending.is_inspected = True
        return bool(ending.completion)

    def __eq__(self, other: object) -> bool:
        """Compare the answers of two operations, whichever nodes gave them."""
        if self is other:
            return True
        if isinstance(other, LiveCompletion):
            return self._describe_answer() == other._describe_answer()
        if isinstance(other, Completion):
            return self._ending.completion == other
        raise UsageError(f"{self._noun} cannot be compared with {other!r:.40}", advice=self._advice)

    def __hash__(self) -> int:
        """Let a set of values that has the result compare it, so that `read not in {1}` raises."""
        self._ending.connection.warn(f"{self._noun} was used in a set or as a key; {self._advice}")
        with suppress(TypeError):
            return hash(self._ending.completion.result)
        return 0

    def _describe_answer(self) -> tuple[object, ...]:
        completion = self._ending.completion
        return completion.outcome, self.result, bool(completion)

    def _use_answer(self, field: str) -> bool:
        """Return whether the system has answered, for a field that means nothing otherwise."""
        ending = self._ending
        is_answered = ending.completion.is_ok
        if not is_answered and ending.is_inspected:
            return False
        if (in_condition := ANSWERS_IN_CONDITION.get()) is not None:
            in_condition.append(is_answered)
        elif not is_answered:
            how = "had an unknown outcome" if ending.completion.is_unknown else "was refused"
            ending.connection.warn(
                f"{field} says nothing, since {ending.operation} {how}; "
                "ask .is_ok first, or retry it with wait_until"
            )
        return is_answered


class LiveCompleted(Handle, Completed):
    """What a command printed, as bytes, and its exit status. It is true if that is 0."""

    __slots__ = ()
    _noun = "the result of a command"
    _advice = "use its .stdout, or .exit_status"

    def __bool__(self) -> bool:
        return self.exit_status == 0


class CommandResult(Handle, CompletedProcess[str]):
    """What a command printed, as text, and its exit status. It is true if that is 0."""

    _noun = "the result of a command"
    _advice = "use its .stdout, or .exit_status"

    @property
    def exit_status(self) -> int:
        """The command's exit status. `returncode` is the same, by its name in `subprocess`."""
        return self.returncode

    def __bool__(self) -> bool:
        return self.returncode == 0
