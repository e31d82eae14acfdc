"""The steps of a test in a terminal, one line of the test in each row, and the last log lines."""

from rich.cells import cell_len, set_cell_size
from rich.console import RenderableType
from rich.text import Text

from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.last_lines import choose_last_lines
from splitbrain.engine.report.explanation.script_steps import list_step_rows
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.terminal.indented import table_of
from splitbrain.engine.report.terminal.screen import Screen

ROW_LIMIT = 200
LOCATION_LIMIT = 40
CODE_LIMIT = 100


def draw_last_steps(account: Account, screen: Screen, height: int) -> list[Text]:
    """Draw as many steps as fit, up to a failure: each with its result, or else its code."""
    first_own = account.test_parts[-1].first_step if len(account.test_parts) > 1 else 0
    rows = [row for row in list_step_rows(account) if row.position >= first_own]
    rows = rows[: next((at + 1 for at, row in enumerate(rows) if row.is_failure), None)]
    lines = []
    if len(rows) > height:
        hidden = len(rows) - height + 1
        rows = rows[hidden:]
        lines.append(Text(f"  {hidden:,} earlier steps not shown; see --verbose", "dim"))

    times = [account.seconds(row.shown_ns) for row in rows]
    locations = [screen.glyphs.text(str(row.line), LOCATION_LIMIT) for row in rows]
    time_width = max(map(len, times), default=0)
    location_width = max(map(cell_len, locations), default=0)
    for row, time, location in zip(rows, times, locations, strict=True):
        label = Text(f"  {time:>{time_width}}  {set_cell_size(location, location_width)}  ", "dim")
        style = "red" if row.has_failed else ""
        lines += screen.paragraph(row.result or row.code, 1, label=label, style=style)
    return lines


def draw_last_lines(account: Account, screen: Screen, count: int) -> list[Text]:
    """Draw the most telling lines that the nodes logged before a test failed, in 2 rows or 1."""
    failure_ns = next((row.end_ns for row in list_step_rows(account) if row.is_failure), None)
    lines = choose_last_lines(account, failure_ns, count)
    times = ["" if line.time_ns is None else account.seconds(line.time_ns) for line in lines]
    sources = [screen.glyphs.text(line.source, LOCATION_LIMIT) for line in lines]
    time_width = max(map(len, times), default=0)
    source_width = max(map(cell_len, sources), default=0)

    rows = []
    for line, time, source in zip(lines, times, sources, strict=True):
        label = Text(f"  {time:>{time_width}}  {set_cell_size(source, source_width)}  ", "dim")
        repeats = f"({screen.glyphs.times}{line.count:,}) " if line.count > 1 else ""
        rows += screen.paragraph(repeats + line.text, 2 if line.level else 1, label=label)
    return rows


def draw_step_table(account: Account, glyphs: Glyphs) -> RenderableType:
    """Draw the steps with their code and their results."""
    rows = list_step_rows(account)
    table = table_of(glyphs, ["right", "left", "wrapped"])
    if len(rows) > ROW_LIMIT:
        table.add_row("", "", Text(f"{len(rows) - ROW_LIMIT:,} earlier steps are in facts.json"))
    for row in rows[-ROW_LIMIT:]:
        text = Text(glyphs.text(row.code, CODE_LIMIT))
        if row.rounds > 1:
            text.append(f"  {glyphs.times}{row.rounds:,}", "dim")
        if row.result:
            text.append(f"\n  {glyphs.text(row.result)}", "red" if row.has_failed else "dim")
        location = glyphs.text(str(row.line), LOCATION_LIMIT)
        table.add_row(Text(account.seconds(row.shown_ns), "dim"), Text(location, "dim"), text)
    return table
