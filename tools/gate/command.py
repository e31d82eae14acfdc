"""Check that splitbrain finds every planted bug, and reports nothing in correct systems.

Runs that are already stored are not repeated, so the same command resumes. Exit codes: 0 passed, 1
failed, 2 incomplete, 254 wrong usage, 255 the gate itself failed. CONTRIBUTING.md explains
the runs.
"""

import argparse
import math
import os
import platform
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table
from rich.text import Text

from splitbrain import catalog
from splitbrain.core.bug import PlantedBug
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import INVALID, UNKNOWN, VALID
from splitbrain.gate import task_lists
from splitbrain.gate.arguments import Parser, count, names, run_command
from splitbrain.gate.engine import run_alone, run_in_parallel, seconds_left
from splitbrain.gate.results import StoredOutcomes
from splitbrain.gate.summary import (
    HEADINGS,
    PAIR_HEADINGS,
    Rows,
    as_markdown,
    bug_rows,
    done_columns,
    pair_rows,
    unfinished,
)
from splitbrain.gate.task import Kind, Task
from splitbrain.util.sources import sources_hash

REPORT_S = 10.0
SHOWN = 20


class Progress:
    """Prints the progress and the estimated remaining time every few seconds."""

    def __init__(self, console: Console, tasks: Sequence[Task], jobs: int) -> None:
        self._console = console
        self._tasks = tasks
        self._jobs = jobs
        self._printed_s = -math.inf
        self._done = 0
        self._done_s = time.monotonic()

    def report(self) -> None:
        """Print the progress, unless that was done recently."""
        now_s = time.monotonic()
        if now_s - self._printed_s < REPORT_S:
            return
        self._printed_s = now_s
        done, total = _done(self._tasks), sum(task.seeds for task in self._tasks)
        if done != self._done:
            self._done, self._done_s = done, now_s
        # If no run has completed for long, the current ones may take as long again.
        left_s = max(now_s - self._done_s, seconds_left(self._tasks, self._jobs))
        failed = sum(len(task.failures) for task in self._tasks)
        line = f"gate: {done:,} of {total:,} runs, about {_duration(left_s)} left"
        self._console.print(Text(line + (f", {failed} failed" if failed else "")))


def main(arguments: Sequence[str] | None = None) -> int:
    """Execute the remaining runs, judge the outcomes, and return the exit code.

    Raises: UsageError for invalid arguments, HarnessError when a worker died.
    """
    options = _parser().parse_args(arguments)
    if options.dask and options.embedded > 0:
        message = "--dask needs --embedded 0: embedded hosts are created only on this machine"
        raise UsageError(message)
    console = Console(highlight=False, markup=False, emoji=False, soft_wrap=True)
    began_s = time.monotonic()
    bugs = [catalog.bug(name) for name in options.only] or catalog.bugs()
    patterns = options.pairs or ([] if options.only else ["*"])
    hunts = options.drawn, options.drawn_limit
    embedded = task_lists.embedded(bugs) if options.embedded > 0 else []
    correct = task_lists.correct(options.seeds, patterns, *hunts)
    required = task_lists.one_for_each_workload(correct)
    parallel = [
        *required,
        *task_lists.directed(bugs, options.bugs),
        *(task for task in correct if task not in required),
        *task_lists.drawn(bugs, *hunts),
    ]
    tasks = [*embedded, *parallel]
    results = StoredOutcomes(options.state, f"{sources_hash()}-{platform.python_version()}", tasks)
    report = Progress(console, tasks, options.jobs).report
    deadline_s = began_s + options.limit
    report()
    try:
        run_alone(embedded, results, min(deadline_s, began_s + options.embedded), report)
        run_in_parallel(parallel, results, deadline_s, report, jobs=options.jobs, dask=options.dask)
    except KeyboardInterrupt:
        console.print(Text("gate: stopped; the same command resumes it"))
    _print_tables(console, bugs, tasks, markdown=options.markdown)
    return _verdict(console, tasks, time.monotonic() - began_s, options.partly)


def _verdict(console: Console, tasks: Sequence[Task], seconds: float, partly: Sequence[str]) -> int:
    left = unfinished(tasks)
    for line in left:
        console.print(Text(f"not done: {line}"))
    untested = _untested_workloads(tasks)
    if untested:
        console.print(Text(f"no run of the correct system: {', '.join(untested)}"))
    # Last, so that errors are visible at the end of the output.
    failures = [line for task in tasks for line in task.failures]
    for line in failures[:SHOWN]:
        console.print(Text(line, style="bold red"))
    if len(failures) > SHOWN:
        console.print(Text(f"and {len(failures) - SHOWN} more"))
    if failures:
        code, word = INVALID, "failed"
    elif untested or [line for line in left if not line.startswith(tuple(partly))]:
        code, word = UNKNOWN, "incomplete: the same command resumes it"
    else:
        code, word = VALID, "passed"
    console.print(Text(f"gate: {word}; {_done(tasks):,} runs known, {_duration(seconds)} now"))
    return code


def _untested_workloads(tasks: Sequence[Task]) -> list[str]:
    """Return the workloads of correct systems that have had no run: `--partly` excuses none."""
    correct = [task for task in tasks if task.kind is Kind.CORRECT and task.seeds]
    tested = {task_lists.workload_of(task) for task in correct if task.outcomes}
    return sorted({task_lists.workload_of(task) for task in correct} - tested)


def _print_tables(
    console: Console, bugs: Sequence[PlantedBug], tasks: Sequence[Task], *, markdown: bool
) -> None:
    headings: Sequence[str] = HEADINGS
    rows = bug_rows(bugs, tasks)
    if not markdown:  # guarantees are too long for a terminal
        headings = (HEADINGS[0], *HEADINGS[2:])
        rows = [(name, *rest) for name, _, *rest in rows]
    for headed, found in ((headings, rows), (PAIR_HEADINGS, pair_rows(tasks))):
        if found:
            shown = done_columns(headed, found)
            console.print(Text(as_markdown(*shown)) if markdown else _table(*shown))


def _table(headings: Sequence[str], rows: Rows) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0))
    for heading in headings:
        table.add_column(heading, no_wrap=True, overflow="ellipsis")
    for row in rows:
        table.add_row(*map(Text, row))
    return table


def _done(tasks: Sequence[Task]) -> int:
    return sum(len(task.outcomes) for task in tasks)


def _duration(seconds: float) -> str:
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 90 * 60 else f"{seconds / 3600:.1f} h"


def _parser() -> argparse.ArgumentParser:
    parser = Parser(prog="python -m splitbrain.gate", description=__doc__)
    add = parser.add_argument
    seconds: dict[str, Any] = {"type": float, "metavar": "SECONDS"}
    several: dict[str, Any] = {"type": names, "metavar": "NAME,NAME", "default": []}
    add("--bugs", type=count, default=100, help="simulated runs for each bug (100)")
    add("--seeds", type=count, default=1000, help="simulated runs for each pair (1000)")
    add("--drawn", type=count, default=5, help="hunts for each bug and each correct system (5)")
    add("--drawn-limit", **seconds, default=600.0, help="processor time of a hunt (600)")
    add("--pairs", **several, help="such as raft/register/* (all; with --only, none)")
    add("--only", **several, help="only these bugs, and no pairs except those of --pairs")
    add(
        "--embedded",
        **seconds,
        default=math.inf,
        help="start no run on embedded hosts after this time; 0: none at all",
    )
    add("--limit", **seconds, default=math.inf, help="start no run after this time")
    add("--partly", **several, help="what may stay incomplete: embedded, correct")
    add("--jobs", type=count, default=os.cpu_count() or 1, help="runs at a time (one a core)")
    add("--dask", metavar="ADDRESS", help="execute the runs on this Dask cluster instead")
    add("--state", type=Path, default=Path(".gate"), help="where outcomes are stored (.gate)")
    add("--markdown", action="store_true", help="print the tables as Markdown")
    return parser


def entry(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    return run_command("gate", main, arguments)
