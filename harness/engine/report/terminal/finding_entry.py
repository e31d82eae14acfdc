"""Prints one finding of a hunt in full."""

from collections.abc import Sequence

from rich.console import Console
from rich.table import Table
from rich.text import Text

from splitbrain.core.verdict import Status
from splitbrain.engine.report.findings import LINE_LIMIT, Entry, time_and_text
from splitbrain.engine.report.glyphs import Glyphs, glyphs_for
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.indented import INDENT, Indented, Paragraph, table_of


def show_entry(console: Console, entry: Entry) -> None:
    """Print all that an entry has, after an empty line."""
    glyphs = glyphs_for(console)
    style = "bold" if entry.is_accepted else f"bold {STATUS_STYLES[Status.INVALID]}"
    console.print()
    console.print(Paragraph(glyphs.text(entry.title, LINE_LIMIT), style, 0), crop=False)
    for line in entry.lines:
        console.print(Paragraph(glyphs.text(line, LINE_LIMIT)), crop=False)
    for heading, lines in entry.sections:
        console.print(Indented(Text(heading, "dim")))
        console.print(Indented(_evidence_table(lines, glyphs), 2 * INDENT))
    if entry.command:  # without line breaks, so that it can be copied
        console.print(Text(f"  {glyphs.text(entry.command)}", "cyan"), soft_wrap=True)


def _evidence_table(lines: Sequence[str], glyphs: Glyphs) -> Table:
    """Return lines that begin with a time as a table, so that long ones wrap beside the times."""
    rows = ([glyphs.text(cell, LINE_LIMIT) for cell in time_and_text(line)] for line in lines)
    return table_of(glyphs, ["right", "wrapped"], rows=rows)
