"""The table of faults: kind, nodes, start and duration of each, and which were missed."""

from collections.abc import Sequence

from rich.table import Table
from rich.text import Text

from splitbrain.core.fault_history import FaultLife
from splitbrain.report import builds
from splitbrain.report.explanation.account import Account
from splitbrain.report.fault_text import fault_cells, fault_reasons, fault_state
from splitbrain.report.glyphs import Glyphs
from splitbrain.report.impact import HEADINGS, list_impact_rows
from splitbrain.report.terminal.indented import table_of

_STATE_STYLES = {
    "lease ran out": "magenta",
    "missed": "yellow",
    "unproved": "yellow",
    "not met": "yellow",
    "healed": "dim",
    "not healed": "red",
}


def draw_fault_reasons(faults: Sequence[FaultLife], glyphs: Glyphs) -> list[Text]:
    """Draw why faults were missed, not healed, or not proved."""
    reasons = fault_reasons(faults, glyphs)
    return [Text(reason.text, _STATE_STYLES[reason.state]) for reason in reasons]


def fault_table(account: Account, glyphs: Glyphs) -> Table:
    """Return the table of faults."""
    columns = ("left", "left", "wrapped", "right", "right", "left")
    table = table_of(glyphs, columns, ("", "shape", "nodes", "at", "for", ""))
    for fault in account.injected:
        cells = fault_cells(fault, account, glyphs)
        state = fault_state(fault)
        table.add_row(*map(Text, cells), Text(state, _STATE_STYLES[state]))
    return table


def draw_build_table(account: Account, glyphs: Glyphs) -> Table:
    """Return the table of the builds that the nodes were asked to run, and ran."""
    table = table_of(glyphs, ("left", "right", "wrapped", "wrapped", "wrapped"), builds.HEADINGS)
    for row in builds.list_build_rows(account, glyphs):
        table.add_row(*map(Text, row))
    return table


def draw_impact_table(account: Account, glyphs: Glyphs) -> Table:
    """Return the table of what clients got before, during and after each fault."""
    table = table_of(glyphs, ["right" if heading else "left" for heading in HEADINGS], HEADINGS)
    for row in list_impact_rows(account.impacts, glyphs):
        table.add_row(*map(Text, row))
    return table
