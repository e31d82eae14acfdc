"""The tables of figures that a report shows."""

from io import StringIO

from rich.console import Console

from splitbrain.core.verdict import valid
from splitbrain.engine.report.checker_text import FIGURE_TABLES
from splitbrain.engine.report.glyphs import glyphs_for
from splitbrain.engine.report.terminal.checker_table import draw_figure_table


def test_phi_thresholds_have_one_row_each() -> None:
    rows = {
        "1": {"detection": 105.7, "longest": 142.4, "mistakes": 1146, "an hour": 8.5, "mistake": 4},
        "8": {"detection": None, "longest": None, "mistakes": 0, "an hour": 0.0, "mistake": None},
    }
    buffered_output = StringIO()
    console = Console(width=80, file=buffered_output)
    (table,) = [
        found
        for figures in FIGURE_TABLES
        if (
            found := draw_figure_table(
                figures, {"membership": valid(thresholds=rows)}, glyphs_for(console)
            )
        )
    ]
    console.print(table)
    lines = [line.split() for line in buffered_output.getvalue().splitlines()]
    assert lines == [
        ["detection", "longest", "mistakes", "an", "hour", "mistake"],
        ["1", "105.7", "142.4", "1,146", "8.50", "4.00"],
        ["8", "-", "-", "0", "0.00", "-"],
    ]
