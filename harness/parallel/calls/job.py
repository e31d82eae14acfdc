"""What all executors share: submitted calls, with function, arguments and outcome as bytes."""

import pickle
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from splitbrain.core.errors import HarnessError
from splitbrain.user_code.tracebacks import error_text


class WorkerDiedError(HarnessError):
    """A call was tried twice, and both times its worker process died."""


class ExecutorLostError(HarnessError):
    """The connection to the workers was lost."""


@dataclass(slots=True, eq=False)
class Job[T]:
    """A submitted call."""

    given: tuple[Any, ...]
    """The call's arguments, which identify it for the caller."""
    call: bytes
    """The pickled function and arguments, from `pack_call`."""
    outcome: bytes | None = None
    """A pickle of (True, result) or (False, exception); None until the call has ended."""

    def result(self) -> T:
        """Return the result of the call.

        Raises: what the call raised, with the traceback as a note; WorkerDiedError,
        ExecutorLostError.
        """
        assert self.outcome is not None, "the call is still under way"
        has_succeeded, value = pickle.loads(self.outcome)
        if has_succeeded:
            result: T = value
            return result
        raise value


class Executor(ABC):
    """Executes calls in other processes, here or elsewhere."""

    __slots__ = ()

    ahead: int = 2
    """How many calls are submitted for each one that can run. With 2, a worker that finishes a call
    finds its next one already queued."""

    @property
    @abstractmethod
    def width(self) -> int:
        """The number of parallel calls; it may change while workers come and go."""

    @property
    @abstractmethod
    def under_way(self) -> int:
        """The number of calls that were submitted and not yet returned by `done`."""

    @property
    def lost_workers(self) -> str | None:
        """A message for the user while all workers are gone; otherwise None."""
        return None

    @property
    def has_room(self) -> bool:
        """Whether to submit a call; even with no worker, so that an adaptive cluster adds one."""
        return self.under_way < max(1, self.width) * self.ahead

    def submit[*Given, T](self, act: Callable[[*Given], T], *given: *Given) -> Job[T]:
        """Submit a call: an importable function and its positional arguments."""
        job: Job[T] = Job(given, pack_call(act, given))
        self.take(job)
        return job

    @abstractmethod
    def take(self, job: Job[Any]) -> None:
        """Submit a call that is already packed."""

    @abstractmethod
    def done(self, timeout_s: float | None) -> Sequence[Job[Any]]:
        """Return newly completed calls, as soon as there is one; none after the timeout."""

    @abstractmethod
    def dismiss(self) -> None:
        """Terminate and forget all submitted calls."""


def pack_call(function: Callable[..., object], arguments: tuple[Any, ...]) -> bytes:
    """Return a call as bytes."""
    return pickle.dumps((function, arguments))


def execute_call(call: bytes) -> bytes:
    """Execute a packed call, and return its packed result or exception."""
    try:
        function, arguments = pickle.loads(call)
        return pickle.dumps((True, function(*arguments)))
    except BaseException as error:  # noqa: BLE001 - the caller gets it
        return pack_error(error)


def pack_error(error: BaseException) -> bytes:
    """Return the packed outcome of a call that raised this error.

    An error that cannot be pickled becomes a HarnessError with the same message.
    """
    error.add_note("".join(traceback.format_exception(error)))
    try:
        outcome = pickle.dumps((False, error))
        pickle.loads(outcome)  # some exceptions can be pickled, but not unpickled
    except Exception:  # noqa: BLE001 - plug-ins may raise anything
        text = str(error) if isinstance(error, HarnessError) else error_text(error)
        replacement = HarnessError(text)
        replacement.add_note("\n".join(error.__notes__))
        return pickle.dumps((False, replacement))
    return outcome
