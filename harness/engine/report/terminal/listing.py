"""Prints the tables of `splitbrain list` (names or stored runs) and of `splitbrain doctor`."""

from collections.abc import Mapping, Sequence
from typing import Any

from rich.console import Console
from rich.text import Text

from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import Glyphs, glyphs_for
from splitbrain.engine.report.output import buffered_output
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.indented import Indented, Paragraph, table_of

DoctorRow = tuple[str, str, Sequence[tuple[str, str]]]
"""A cluster, its status (OK, DEGRADED, MISSING), and what it lacks, each with a solution."""

_STYLES = {"OK": "bold green", "DEGRADED": "bold yellow", "MISSING": "bold red"}
NAME_LIMIT = 40
SUMMARY_LIMIT = 400
DESCRIPTION_LIMIT = 1000


def show_listing(console: Console, title: str, rows: Mapping[str, str]) -> None:
    """Print names with a description each."""
    glyphs = glyphs_for(console)
    table = table_of(glyphs, ["left", "wrapped"])
    for name, summary in rows.items():
        table.add_row(
            Text(glyphs.text(name, NAME_LIMIT), style="bold"),
            Text(glyphs.text(summary, DESCRIPTION_LIMIT)),
        )
    body = table if rows else Text("none", style="dim")
    with buffered_output(console):
        console.print(Text(glyphs.text(title, NAME_LIMIT), style="dim"))
        console.print(Indented(body))


def show_runs(console: Console, rows: Sequence[Mapping[str, Any]]) -> None:
    """Print runs with their verdicts. rows: from `Listing.rows`, one for each run, hunt or series.

    The columns are aligned by hand, because a Rich table would break words and paths to fit the
    terminal. On a terminal, the test, options and faults of a run get a second line. In a pipe each
    run has one line, for tools such as grep.
    """
    if not rows:
        console.print(Text("no runs", style="dim"))
        return
    glyphs = glyphs_for(console)
    headings = [Text(word, style="dim") for word in ("verdict", "run", "seed", "found")]
    lines = [headings, *(_cells_of_run(row, glyphs) for row in rows)]
    plans = ["", *(_describe_plan(row, glyphs) for row in rows)]
    widths = [max(cell.cell_len for cell in column) for column in zip(*lines, strict=True)]

    with buffered_output(console):
        for cells, plan in zip(lines, plans, strict=True):
            for cell, width in zip(cells, widths, strict=True):
                cell.align("left", width)
            line = Text("  ").join(cells if console.is_terminal else [*cells, Text(plan)])
            line.rstrip()
            console.print(line, soft_wrap=True)
            if plan and console.is_terminal:
                console.print(Paragraph(plan, "dim", widths[0] + 2), crop=False)


def _describe_plan(row: Mapping[str, Any], glyphs: Glyphs) -> str:
    """Return what tells a run from others of the same system and workload."""
    parts = [row["test"], row["options"]]
    parts += [f"{column}: {row[column]}" for column in ("bug", "faults") if row[column]]
    return f" {glyphs.dot} ".join(glyphs.text(part, SUMMARY_LIMIT) for part in parts if part)


def _cells_of_run(row: Mapping[str, Any], glyphs: Glyphs) -> list[Text]:
    """Return a run's verdict, its path in the store, its seed, and the problems that it found."""
    # Only a hunt or a series of seeds has counts, such as "3 of 20 invalid".
    verdict = row["counts"] or row["verdict"]
    if row["matches"] == "unknown":
        verdict = "unknown match"  # it is not known whether the run matches the user's search

    is_judged = row["verdict"] in [*Status]
    style = STATUS_STYLES[Status(row["verdict"])] if is_judged else ""
    texts = (f"{row['family']}/{row['name']}", row["seed"], ", ".join(row["found"]))
    cells = (Text(glyphs.text(text, SUMMARY_LIMIT)) for text in texts)
    return [Text(glyphs.text(verdict, NAME_LIMIT), style=style), *cells]


def show_doctor(console: Console, rows: Sequence[DoctorRow]) -> None:
    """Print the state of each cluster; commands are on lines of their own, without line breaks."""
    glyphs = glyphs_for(console)
    width = max((len(glyphs.text(name, NAME_LIMIT)) for name, _, _ in rows), default=0)
    with buffered_output(console):
        for name, status, missing in rows:
            line = Text(glyphs.text(name, NAME_LIMIT).ljust(width + 2), style="bold")
            line.append(glyphs.text(status, NAME_LIMIT), _STYLES.get(status, ""))
            console.print(line, soft_wrap=True)
            for what, advice in missing:
                console.print(Indented(Text(glyphs.text(what, SUMMARY_LIMIT))))
                if advice:
                    line = Text(f"    {glyphs.right} ", style="dim")
                    console.print(line.append(glyphs.text(advice), "not dim"), soft_wrap=True)
