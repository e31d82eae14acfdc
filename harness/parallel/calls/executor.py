"""Opens executors and keeps them busy.

An executor runs function calls in local worker processes, on a Dask cluster, or in this process.
"""

import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

from splitbrain.core.errors import UsageError
from splitbrain.parallel.calls.job import Executor, Job, execute_call
from splitbrain.util.machine_load import sample

POLL_S = 0.2


class Workers[R](Protocol):
    """What `keep_busy` needs; `Executor` explains the members."""

    @property
    def has_room(self) -> bool: ...

    @property
    def under_way(self) -> int: ...

    def done(self, timeout_s: float | None) -> Sequence[R]: ...

    def dismiss(self) -> None: ...


@dataclass(slots=True)
class SerialExecutor(Executor):
    """Runs calls in this process, one at a time, when `done` is called; Ctrl-C reaches them.

    It serves clusters of which there is only one copy, such as the user's own hosts.
    """

    width = 1
    ahead = 1
    _waiting: deque[Job[Any]] = field(default_factory=deque)

    @property
    def under_way(self) -> int:
        return len(self._waiting)

    def take(self, job: Job[Any]) -> None:
        self._waiting.append(job)

    def done(self, timeout_s: float | None) -> Sequence[Job[Any]]:
        if not self._waiting:
            return ()
        job = self._waiting.popleft()
        job.outcome = execute_call(job.call)
        return (job,)

    def dismiss(self) -> None:
        self._waiting.clear()


@contextmanager
def open_executor(
    *, workers: int | None = None, dask: str | None = None, names: Iterable[str] = ()
) -> Iterator[Executor]:
    """Provide an executor, and terminate the calls that still run at the end of the block.

    workers: the number of local processes, by default one per core.
    dask: the address of a Dask scheduler, whose workers are used instead of local processes.
    names: the plug-ins that the calls use. Those that are files are sent to Dask's workers.

    Raises: UsageError when the Dask cluster cannot be used.
    """
    from splitbrain.parallel.calls.local_executor import LocalExecutor  # noqa: PLC0415 - slow to import

    executor: Executor
    if dask is None:
        executor = LocalExecutor(workers or math.ceil(sample().processors))
    else:
        with needing_dask():
            from splitbrain.parallel.calls.dask_executor import DaskExecutor  # noqa: PLC0415
        executor = DaskExecutor(dask, names)
    try:
        yield executor
    finally:
        executor.close()


@contextmanager
def needing_dask() -> Iterator[None]:
    """Turn a failed import into a UsageError that says what to install."""
    try:
        yield
    except ModuleNotFoundError as error:
        message = f"a Dask cluster needs the package {error.name}"
        raise UsageError(message, advice="install splitbrain[dask]") from error


def run_calls[*Given, T](
    executor: Executor,
    act: Callable[[*Given], T],
    inputs: Iterable[tuple[*Given]],
    *,
    pressed: Sequence[int] = (),
    say: Callable[[str], None] = lambda _: None,
) -> Iterator[Sequence[Job[Any]]]:
    """Call `act` with each of the inputs; yield the jobs that ended, as they end.

    The next input is taken only when a worker is free, so that it can depend on earlier results.
    An empty sequence is yielded a few times a second. Jobs that are submitted to the executor
    meanwhile are yielded as well. pressed: the list of `signals.collected_interrupts`. The first
    Ctrl-C stops after the current calls, with a message to `say`; the second one ends them at once.
    """
    return keep_busy(executor, lambda given: executor.submit(act, *given), inputs, pressed, say)


def keep_busy[R, T](
    workers: Workers[R],
    start: Callable[[T], object],
    inputs: Iterable[T],
    pressed: Sequence[int],
    say: Callable[[str], None],
) -> Iterator[Sequence[R]]:
    """Start each input when the workers have room, and yield what is done, like `run_calls`."""
    remaining = iter(inputs)
    has_announced_stop = False

    # `pressed` grows with each Ctrl-C. After the first nothing is started; the second ends all.
    while len(pressed) <= 1:
        while (
            not pressed and workers.has_room and (next_input := next(remaining, None)) is not None
        ):
            start(next_input)
        if not workers.under_way:
            return
        if pressed and not has_announced_stop:
            has_announced_stop = True
            say("stopping: waiting for the current runs; Ctrl-C again ends them")
        yield workers.done(POLL_S)
    workers.dismiss()
