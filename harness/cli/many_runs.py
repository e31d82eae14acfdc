"""Executes a search of `hunt` or `run --test-count`, with its progress and its report.

A `Search` holds the results so far and chooses the next runs, and a `Runner` performs them. They
report through callbacks, which this module connects to the terminal: `say` prints a line that
stays, and `on_progress` redraws the progress line.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from splitbrain.cli.output import console, ignoring_closed_pipe, say
from splitbrain.core.errors import HarnessError
from splitbrain.engine.findings.quoted import quoted_anomaly
from splitbrain.engine.report.terminal.many_runs import show_many_runs
from splitbrain.engine.report.terminal.progress_line import ProgressLine
from splitbrain.engine.report.terminal.short_summary import Example, show_short_summary
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary, Summary
from splitbrain.formats.checking.check import show_path
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.runner import ExecutorRunner, PoolRunner, Runner
from splitbrain.search.hunt.search import Search, search
from splitbrain.util.signals import collected_interrupts


def show_search(
    series: Search,
    runner: Runner,
    *,
    quiet: bool,
    notice: str | None = None,
    verbose: bool = False,
) -> None:
    """Perform the runs of a search. quiet: print nothing. notice: a line to print first."""
    with (
        ProgressLine(console(stderr=quiet), quiet=quiet) as line,
        collected_interrupts() as interrupts,
    ):
        series.say = line.say
        if isinstance(runner, PoolRunner):
            show_clusters(runner.pool, line, series.progress)
        elif isinstance(runner, ExecutorRunner):
            runner.on_progress = partial(line.update, series.progress)
        if notice is not None:
            line.say(notice)
        search(series, runner, pressed=interrupts, on_progress=lambda: line.update(series.progress))

    # `interrupts` has an item for each Ctrl-C. After two, skip the slow parts of the report.
    if isinstance(series, Hunt) and series.summary_path is not None and len(interrupts) <= 1:
        _write_page(series.summary_path)

    if quiet:
        return
    summary = series.summary()
    example = None if verbose or len(interrupts) > 1 else _load_example(summary)
    with ignoring_closed_pipe():
        if verbose:
            show_many_runs(console(), summary, series.summary_path)
        else:
            show_short_summary(console(), summary, series.summary_path, example)


def _load_example(summary: Summary) -> Example | None:
    """Read the stored run of the failure that the report explains; None if there is none."""
    # The report explains only its first group of failures. `stored` has their runs, by seed.
    groups = summary.by_urgency if isinstance(summary, HuntSummary) else summary.failures
    first = groups[0] if groups else None
    is_accepted = isinstance(first, HuntedFailure) and first.accepted is not None
    if first is None or is_accepted or not first.stored:
        return None
    try:
        run = show_path(Path(next(iter(first.stored.values()))))
    except HarnessError, OSError:  # the findings must still be printed
        return None
    explanation = first.explanation if isinstance(first, HuntedFailure) else ""
    anomaly = quoted_anomaly(run, first.failure, explanation)
    return None if anomaly is None else Example(run, anomaly)


def _write_page(summary: Path) -> None:
    from splitbrain.cli.web.summary_page import write_summary_page  # noqa: PLC0415 - slow to import

    try:
        write_summary_page(summary)
    except HarnessError as error:  # the findings must still be printed
        say(f"warning: the hunt's page is missing: {error}", code=0)


def show_clusters(pool: Pool, line: ProgressLine, progress: Callable[[], str]) -> None:
    """Show a pool's clusters below the progress, and its lost workers on standard error."""
    line.clusters = pool.lines
    # The function `say` prints on standard error. It merely returns `code`, which is unused here.
    pool.say = line.say if line.is_live else partial(say, code=0)
    pool.on_progress = partial(line.update, progress)
