"""Executes a search of `hunt` or `run --test-count`, with its progress and its report."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from splitbrain.cli.output import console, ignoring_closed_pipe, say
from splitbrain.hunt.runner import ExecutorRunner, PoolRunner, Runner
from splitbrain.hunt.search import Search, search
from splitbrain.report.many_runs import ProgressLine, show_many_runs
from splitbrain.signals import collected_interrupts
from splitbrain.workers.pool import Pool


def show_search(
    found: Search,
    runner: Runner,
    *,
    quiet: bool,
    notice: str | None = None,
    shows_coverage: bool = False,
) -> None:
    """Perform the runs of a search. quiet: print nothing. notice: a line to print first."""
    with (
        ProgressLine(console(stderr=quiet), quiet=quiet) as line,
        collected_interrupts() as pressed,
    ):
        found.say = line.say
        if isinstance(runner, PoolRunner):
            show_clusters(runner.pool, line, found.progress)
        elif isinstance(runner, ExecutorRunner):
            runner.on_progress = partial(line.update, found.progress)
        if notice is not None:
            line.say(notice)
        search(found, runner, pressed=pressed, on_progress=lambda: line.update(found.progress))
    if not quiet:
        with ignoring_closed_pipe():
            show_many_runs(
                console(), found.summary(), found.summary_path, shows_coverage=shows_coverage
            )


def show_clusters(pool: Pool, line: ProgressLine, progress: Callable[[], str]) -> None:
    """Show a pool's clusters below the progress, and its lost workers on standard error."""
    line.clusters = pool.lines
    pool.say = line.say if line.is_live else partial(say, code=0)
    pool.on_progress = partial(line.update, progress)
