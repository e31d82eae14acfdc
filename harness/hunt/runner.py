"""Performs the runs of a search, in this process or in others."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar

from splitbrain.controller.background import repeating
from splitbrain.core.errors import HarnessError, InterruptedRunError
from splitbrain.core.run import Plan
from splitbrain.hunt.trial import TrialResult, died, not_started
from splitbrain.parallel.calls import Executor, Job, WorkerDiedError
from splitbrain.parallel.calls.executor import POLL_S, SerialExecutor, Workers
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.pool import Pool, Run
from splitbrain.runs.deadline import time_is_up

T = TypeVar("T")


class Runner(Workers[TrialResult], AbstractContextManager[object], Protocol):
    """Performs runs, whose results `done` returns. As a context, it removes its hosts."""

    @property
    def lost_workers(self) -> str | None:
        """A line that says so while all workers are gone, after there had been some."""

    def start(self, plan: Plan, *, is_alone: bool = False) -> None:
        """Begin a run, or let it wait for its turn. is_alone: it gets a machine to itself."""

    def call(self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        """Call a function beside the runs, such as one that shrinks a failure; `then` gets it."""


def in_this_process(trial: Callable[[Plan], TrialResult]) -> Runner:
    """Return a runner that performs one run after the other."""
    return ExecutorRunner(nullcontext(SerialExecutor()), trial)


@dataclass(slots=True)
class ExecutorRunner:
    """Sends each run to an executor."""

    opened: AbstractContextManager[Executor]
    """Entered with the runner, so that its workers start and end while Ctrl-C is handled."""
    trial: Callable[[Plan], TrialResult]
    """Performs a run; it must be picklable."""
    on_progress: Callable[[], None] | None = None
    """Called from another thread while a run in this process takes its time."""
    _calls: dict[Job[Any], Callable[[Job[Any]], None]] = field(default_factory=dict)
    executor: Executor = field(init=False)

    def __enter__(self) -> None:
        self.executor = self.opened.__enter__()

    def __exit__(self, *_: object) -> None:
        self.opened.__exit__(None, None, None)

    @property
    def has_room(self) -> bool:
        return self.executor.has_room

    @property
    def under_way(self) -> int:
        return self.executor.under_way

    @property
    def lost_workers(self) -> str | None:
        return self.executor.lost_workers

    def start(self, plan: Plan, *, is_alone: bool = False) -> None:
        del is_alone  # real runs come one after the other here, and simulated ones disturb none
        self.executor.submit(self.trial, plan)

    def call(self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        self._calls[self.executor.submit(act)] = then

    def done(self, timeout_s: float | None) -> Sequence[TrialResult]:
        results = []
        for job in self._ended_jobs(timeout_s):
            if job in self._calls:
                self._calls.pop(job)(job)
                continue
            try:
                results.append(job.result())
            except WorkerDiedError as error:
                results.append(died(job.given[0], error))
        return results

    def _ended_jobs(self, timeout_s: float | None) -> Sequence[Job[Any]]:
        if self.on_progress is None or not isinstance(self.executor, SerialExecutor):
            return self.executor.done(timeout_s)
        with repeating(self.on_progress, POLL_S, name="progress"):
            return self.executor.done(timeout_s)

    def dismiss(self) -> None:
        self.executor.dismiss()


@dataclass(slots=True)
class PoolRunner:
    """Performs runs on the clusters of a pool, and stops them all once `time_is_up`."""

    pool: Pool
    call_of: Callable[[Plan], Call]
    _runs: list[Run] = field(default_factory=list)

    def __enter__(self) -> None:
        self.pool.__enter__()

    def __exit__(self, *_: object) -> None:
        self.pool.__exit__()

    @property
    def has_room(self) -> bool:
        return self.under_way < max(1, self.pool.width)

    @property
    def under_way(self) -> int:
        return len(self._runs)

    @property
    def lost_workers(self) -> str | None:
        return self.pool.lost_workers

    def start(self, plan: Plan, *, is_alone: bool = False) -> None:
        self._runs.append(self.pool.submit(self.call_of(plan), is_alone=is_alone))

    def call(self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        here = SerialExecutor()
        here.submit(act)
        then(*here.done(None))

    def done(self, timeout_s: float | None) -> Sequence[TrialResult]:
        for run in self._runs if time_is_up() else ():
            run.is_stopped = True
        self.pool.poll()
        ended = [run for run in self._runs if run.outcome is not None]
        self._runs = [run for run in self._runs if run.outcome is None]
        return [
            not_started(run.call.plan, outcome) if isinstance(outcome, HarnessError) else outcome
            for run in ended
            if not isinstance(outcome := run.outcome, InterruptedRunError)
        ]

    def dismiss(self) -> None:
        self._runs.clear()
        self.pool.dismiss()
