"""The table of faults: kind, nodes, start and duration of each, and which were missed."""

from collections.abc import Sequence

from rich.table import Table
from rich.text import Text

from splitbrain.core.fault_history import FaultLife
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.fault_text import fault_cells, fault_reasons, fault_state
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.terminal.indented import table_of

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
