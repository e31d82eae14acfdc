"""The short reports for failing tests: the reason first, and then as much evidence as fits."""

from collections.abc import Sequence
from pathlib import Path

from rich.cells import cell_len

from splitbrain.core.run import RunResult
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.overview import hunt_overview
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.engine.report.terminal.short_report import ShortReport
from splitbrain.engine.report.terminal.short_summary import ShortSummary
from splitbrain.engine.report.terminal.step_table import draw_last_lines, draw_last_steps
from splitbrain.engine.store.summary_file import HuntSummary
from splitbrain.util.plurals import count_text

ROWS = 25
"""The height of a report. With pytest's own output, a failing test then takes at most 35 rows."""
STEP_ROWS = 7
LOG_LINES = 4


def brief_run(result: RunResult, width: int, rows_taken: int = 0) -> str:
    """Return why a run has its verdict, and the command that shows all of it.

    rows_taken: by how many rows the report should be shorter than usual.
    """
    commands = {}
    if result.path.exists():
        commands["next"] = command_line("show", short_path(result.path))
    report = ShortReport(result, Screen(width, UNICODE), subject_of(result))
    rows = max(ROWS - rows_taken, ROWS // 2)
    return "\n".join(line.plain for line in report.lines(commands, rows, has_verdict=False))


def describe_last_steps(result: RunResult, width: int) -> str:
    """Return what a test and its nodes did before its own code failed, and where to see more."""
    account = Account.of(result.evidence)
    screen = Screen(width, UNICODE)
    lines = ["the checkers found no anomaly; the last steps:"]
    lines += [step.plain for step in draw_last_steps(account, screen, STEP_ROWS)]
    if logged := draw_last_lines(account, screen, LOG_LINES):
        lines += ["from the nodes' logs:", *(line.plain for line in logged)]
    command = command_line("show", "--html", short_path(result.path))
    return "\n".join([*lines, f"page  {command}"])


def brief_hunt(summary: HuntSummary, store: Path, width: int) -> str:
    """Return the findings of a hunt or why it proves too little, and the command to type next."""
    report = ShortSummary(hunt_overview(summary, store, UNICODE), Screen(width, UNICODE))
    return "\n".join(line.plain for line in report.lines(ROWS, has_verdict=False)).lstrip()


def rows_of(lines: Sequence[str], width: int) -> int:
    """Return how many rows of a terminal these lines take."""
    # -(-a // b) divides and rounds up.
    return sum(max(1, -(-cell_len(line) // width)) for line in lines)


def fitted(lines: Sequence[str], width: int, rows: int) -> Sequence[str]:
    """Return the lines that fit so many rows; if some do not, the last one counts them."""
    if rows_of(lines, width) <= rows:
        return lines
    kept = [*lines[: max(0, rows)]]

    # Leave one row for the count.
    while kept and rows_of(kept, width) >= rows:
        kept.pop()
    return [*kept, f"({count_text(len(lines) - len(kept), 'more line')})"]
