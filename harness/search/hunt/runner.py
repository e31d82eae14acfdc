"""Performs the runs of a search, in this process or in others."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Any, Protocol

from splitbrain.core.errors import HarnessError, InterruptedRunError
from splitbrain.core.run import Plan
from splitbrain.engine.controller.background import repeating
from splitbrain.parallel.calls import Executor, Job, WorkerDiedError
from splitbrain.parallel.calls.executor import POLL_S, SerialExecutor, Workers
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.pool import Pool, Run
from splitbrain.runs.deadline import time_is_up
from splitbrain.search.hunt.trial import TrialResult, summarize_dead_worker, summarize_unusable_plan


class Runner(Workers[TrialResult], AbstractContextManager[object], Protocol):
    """Performs runs. Leaving its `with` block removes the hosts that it has created.

    While `has_room` is true, the caller may `start` another run. `under_way` counts the unfinished
    work, and `done` returns the results of the runs that have ended.
    """

    @property
    def lost_workers(self) -> str | None:
        """An error message if all workers were lost; None if any is left, or none came yet."""

    def start(self, plan: Plan, *, is_alone: bool = False) -> None:
        """Begin a run, or let it wait for its turn. is_alone: it gets a machine to itself."""

    def stop_runs(self) -> None:
        """Ask the unfinished runs to end early. `done` still returns their results."""

    def call[T](self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        """Perform work that is not a run, such as shrinking a failure.

        When `act` has ended, `then` is called with the job that holds its result.
        """


def make_serial_runner(trial: Callable[[Plan], TrialResult]) -> Runner:
    """Return a runner that performs one run after the other."""
    return ExecutorRunner(nullcontext(SerialExecutor()), trial)


@dataclass(slots=True)
class ExecutorRunner:
    """Sends each run to an executor."""

    opened: AbstractContextManager[Executor]
    """A context manager that provides the executor. It is entered only when the runner is, so that
    the workers start and stop while the caller's handling of Ctrl-C is in place."""
    trial: Callable[[Plan], TrialResult]
    """Performs a run; it must be picklable."""
    on_progress: Callable[[], None] | None = None
    """Called periodically from another thread while a run blocks this process."""
    _callbacks: dict[Job[Any], Callable[[Job[Any]], None]] = field(default_factory=dict)
    """For each job that is not a run, the function to call when it ends."""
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
        # The flag is not needed: this runner performs runs on real nodes one at a time, and
        # simulated runs do not disturb each other.
        del is_alone
        self.executor.submit(self.trial, plan)

    def stop_runs(self) -> None:
        """Do nothing: simulated runs are short, and a run on real nodes blocks this process."""

    def call[T](self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        self._callbacks[self.executor.submit(act)] = then

    def done(self, timeout_s: float | None) -> Sequence[TrialResult]:
        results = []
        for job in self._wait_for_jobs(timeout_s):
            if job in self._callbacks:
                callback = self._callbacks.pop(job)
                callback(job)
                continue
            try:
                results.append(job.result())
            except WorkerDiedError as error:
                plan = job.given[0]  # the argument that `start` submitted
                results.append(summarize_dead_worker(plan, error))
        return results

    def _wait_for_jobs(self, timeout_s: float | None) -> Sequence[Job[Any]]:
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
    make_call: Callable[[Plan], Call]
    """Turns a plan into the request that the pool needs to perform its run."""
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
        self._runs.append(self.pool.submit(self.make_call(plan), is_alone=is_alone))

    def stop_runs(self) -> None:
        for run in self._runs:
            run.is_stopped = True
        self.pool.poll()

    def call[T](self, act: Callable[[], T], then: Callable[[Job[T]], None]) -> None:
        # Call `act` right here. The executor only serves to wrap its outcome in a `Job`.
        executor = SerialExecutor()
        executor.submit(act)
        then(*executor.done(None))

    def done(self, timeout_s: float | None) -> Sequence[TrialResult]:
        if time_is_up():
            self.stop_runs()
        else:
            self.pool.poll()

        ended = [run for run in self._runs if run.outcome is not None]
        self._runs = [run for run in self._runs if run.outcome is None]

        results = []
        for run in ended:
            if isinstance(run.outcome, InterruptedRunError):
                continue  # it was stopped before it had a result
            if isinstance(run.outcome, HarnessError):
                results.append(summarize_unusable_plan(run.call.plan, run.outcome))
            else:
                results.append(run.outcome)
        return results

    def dismiss(self) -> None:
        self._runs.clear()
        self.pool.dismiss()
