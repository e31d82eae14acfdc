"""Formats the gate's outcomes as tables, for the terminal and as Markdown."""

import math
from collections.abc import Iterable, Sequence
from statistics import median

from splitbrain.core.bug import PlantedBug
from splitbrain.gate.task import Kind, Task

NOT_DONE = "not done"
HEADINGS = ("bug", "promise", "found by", "directed", "drawn", "median time", "embedded")
PAIR_HEADINGS = ("pair", "clean", "a run")
NAMED = 5
"""Maximum number of unfinished tasks that are named; the rest are counted."""

Rows = Sequence[Sequence[str]]


def unfinished(tasks: Sequence[Task]) -> Sequence[str]:
    """Return one line for each kind of task that the gate depends on and is unfinished."""
    lines = []
    for kind in Kind:
        left = {
            task.name: len(task.remaining) for task in tasks if task.kind is kind and task.is_gated
        }
        names = [name for name, seeds in left.items() if seeds]
        more = f" and {len(names) - NAMED} more" if len(names) > NAMED else ""
        if names:
            lines.append(f"{kind}, {sum(left.values())} runs: {', '.join(names[:NAMED])}{more}")
    return lines


def bug_rows(bugs: Iterable[PlantedBug], tasks: Sequence[Task]) -> Rows:
    """Return a row for each bug that has outcomes, in the order of the headings."""
    done = {(task.kind, task.name): task for task in tasks if task.outcomes}
    rows = []
    for bug in bugs:
        own = {kind: done[kind, bug.name] for kind in Kind if (kind, bug.name) in done}
        if own:
            cells = {kind: _succeeded(task) for kind, task in own.items()}
            rows.append(
                (
                    bug.name,
                    bug.promise,
                    f"`{bug.checker}`: {bug.anomaly}",
                    cells.get(Kind.DIRECTED, NOT_DONE),
                    cells.get(Kind.DRAWN, NOT_DONE),
                    _median_time(own[Kind.DRAWN]) if Kind.DRAWN in own else "",
                    cells.get(Kind.EMBEDDED, NOT_DONE),
                )
            )
    return rows


def pair_rows(tasks: Sequence[Task]) -> Rows:
    """Return a row for each pair that has outcomes: its name, the valid runs, and the duration."""
    return [
        (
            task.name,
            _succeeded(task),
            f"{median(outcome.real_s for outcome in task.outcomes.values()):.2f} s",
        )
        for task in tasks
        if task.kind is Kind.CORRECT and task.outcomes
    ]


def _succeeded(task: Task) -> str:
    return f"{sum(map(task.succeeded, task.outcomes.values()))}/{len(task.outcomes)}"


def _median_time(task: Task) -> str:
    """Return the median processor time until hunts found something; "" if most did not."""
    times = (it.busy_s if task.succeeded(it) else math.inf for it in task.outcomes.values())
    median_s = median(times)
    return f"{median_s:.0f} s" if median_s < math.inf else ""


def done_columns(headings: Sequence[str], rows: Rows) -> tuple[Sequence[str], Rows]:
    """Remove columns without any outcome, since a terminal has no space for them."""
    kept = [at for at in range(len(headings)) if any(row[at] not in ("", NOT_DONE) for row in rows)]
    return [headings[at] for at in kept], [[row[at] for at in kept] for row in rows]


def as_markdown(headings: Sequence[str], rows: Rows) -> str:
    """Return a table as Markdown."""
    first, *others = (f"| {' | '.join(cells)} |" for cells in (headings, *rows))
    return "\n".join([first, "|" + "---|" * len(headings), *others])
