"""Executes the remaining runs: simulated ones in parallel, those on hosts one by one."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from statistics import fmean

from splitbrain.gate.outcome import Outcome
from splitbrain.gate.results import StoredOutcomes
from splitbrain.gate.task import Kind, Task
from splitbrain.parallel.calls import Executor, open_executor, run_calls
from splitbrain.parallel.calls.executor import SerialExecutor
from splitbrain.util.signals import collected_interrupts

ROUND = 5
"""Number of seeds of a task before the next task's turn."""
GUESS_S: Mapping[Kind, float] = {
    Kind.EMBEDDED: 15.0, Kind.DIRECTED: 1.0, Kind.CORRECT: 2.0, Kind.DRAWN: 2.0,
}  # fmt: skip
"""Estimated duration of a run before any of its kind has completed."""


def run_alone(
    tasks: Sequence[Task], results: StoredOutcomes, deadline_s: float, report: Callable[[], None]
) -> None:
    """Execute runs one after the other, until the deadline."""
    runs = ((task, seed) for task in tasks for seed in task.remaining if not task.is_over)
    _run_all(SerialExecutor(), runs, results, deadline_s, report)


def run_in_parallel(
    tasks: Sequence[Task],
    results: StoredOutcomes,
    deadline_s: float,
    report: Callable[[], None],
    *,
    jobs: int,
    dask: str | None = None,
) -> None:
    """Execute this many runs at a time, here or on a Dask cluster, until the deadline.

    Raises: KeyboardInterrupt after Ctrl-C, once the current runs have completed, HarnessError if
    every worker that tried a run died, UsageError for an unusable cluster.
    """
    with (
        collected_interrupts() as pressed,
        open_executor(workers=max(1, jobs), dask=dask) as executor,
    ):
        _run_all(executor, in_turns(tasks), results, deadline_s, report, pressed=pressed)
    if pressed:
        raise KeyboardInterrupt


def _run_all(
    executor: Executor,
    runs: Iterator[tuple[Task, int]],
    results: StoredOutcomes,
    deadline_s: float,
    report: Callable[[], None],
    *,
    pressed: Sequence[int] = (),
) -> None:
    in_time = takewhile(lambda _: time.monotonic() < deadline_s, runs)
    calls = ((replace(task, recorded={}), seed) for task, seed in in_time)  # small enough to send
    for ended in run_calls(executor, _run, calls, pressed=pressed):
        for job in ended:
            task, seed = job.given
            results.add(task, seed, job.result())
        report()


def in_turns(tasks: Sequence[Task]) -> Iterator[tuple[Task, int]]:
    """Yield the remaining runs, a few seeds of each task in turn; tasks that are over are left."""
    for first in range(0, max((task.seeds for task in tasks), default=0), ROUND):
        for task in tasks:
            if first >= task.seeds or task.is_over:
                continue
            done = task.outcomes
            for seed in range(first, min(task.seeds, first + ROUND)):
                if seed not in done:
                    yield task, seed


def seconds_left(tasks: Sequence[Task], jobs: int) -> float:
    """Estimate the remaining time with this many parallel runs; embedded ones run alone."""
    spent: dict[Kind, list[float]] = {kind: [] for kind in Kind}
    for task in tasks:
        spent[task.kind] += [outcome.real_s for outcome in task.outcomes.values()]
    each_s = {kind: fmean(known) if known else GUESS_S[kind] for kind, known in spent.items()}
    total_s = 0.0
    for task in tasks:
        own = [outcome.real_s for outcome in task.outcomes.values()]
        work_s = len(task.remaining) * (fmean(own) if own else each_s[task.kind])
        total_s += work_s / (1 if task.kind is Kind.EMBEDDED else jobs)
    return total_s


def _run(task: Task, seed: int) -> Outcome:
    """Execute one run; an error of the harness is an unknown outcome, which is never valid."""
    began_s = time.monotonic()
    try:
        return task.run(seed)
    except Exception as error:  # noqa: BLE001 - one run's crash must not end all others
        reason = f"{type(error).__name__}: {error}"
        return Outcome(status="unknown", reasons=(reason,), real_s=time.monotonic() - began_s)
