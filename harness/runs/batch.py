"""Starts a batch of independent runs, in parallel if the current command has worker processes.

A command with workers installs its own start function with `starting_batches_with`. Without one,
each run is performed in this process, at the moment when its result is requested.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from functools import partial
from pathlib import Path

from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.report.null_monitor import NullMonitor

PendingRun = Callable[[], RunResult]
"""Returns the result of a run when it has ended, or raises what it raised."""
Batch = AbstractContextManager[Sequence[PendingRun]]
_START: ContextVar[Callable[..., Batch] | None] = ContextVar("start", default=None)


def start_batch(
    act: Callable[..., RunResult],
    plans: Sequence[Plan],
    store: Path,
    monitor: Monitor | None = None,
) -> Batch:
    """Return a context that yields a `PendingRun` for each plan.

    When the context ends, the runs that nobody has waited for are stopped, or never begin.

    act: picklable, and called like `execute`. monitor: for runs in this process.
    """
    if (start := _START.get()) is not None:
        return start(act, plans, store)
    run_in_this_process = partial(act, store=store, monitor=monitor or NullMonitor())
    return nullcontext([partial(run_in_this_process, plan) for plan in plans])


@contextmanager
def starting_batches_with(start: Callable[..., Batch]) -> Iterator[None]:
    """Let a function stand in for `start_batch` in this thread."""
    token = _START.set(start)
    try:
        yield
    finally:
        _START.reset(token)
