"""The table of checkers, and tables of figures from single checkers, such as latencies."""

from collections.abc import Iterator, Mapping

from rich.table import Table
from rich.text import Text

from splitbrain.core.verdict import Status, Verdict
from splitbrain.engine.report.checker_text import (
    REASON_LIMIT,
    FigureTable,
    anomaly_names,
    describe_all_stats,
    list_checker_marks,
    name_status,
    sort_worst_first,
)
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.terminal.indented import table_of

STATUS_STYLES: Mapping[Status, str] = {
    Status.VALID: "green",
    Status.UNKNOWN: "yellow",
    Status.INVALID: "red",
}
NAME_LIMIT = 20


def checker_table(
    verdicts: Mapping[str, Verdict],
    glyphs: Glyphs,
    *,
    reasons_shown: bool = False,
) -> Table:
    """Return the table of verdicts, the worst first.

    reasons_shown: the report has the reasons of unknown verdicts already.
    """
    table = table_of(glyphs, ["left", "left", "wrapped"])
    for name, verdict in sort_worst_first(verdicts):
        details = _draw_details(name, verdict, glyphs, reasons_shown=reasons_shown)
        if verdict.judges or details:
            table.add_row(Text(glyphs.text(name, NAME_LIMIT)), status_text(verdict), details)
    return table


def checker_marks(verdicts: Mapping[str, Verdict], glyphs: Glyphs) -> Iterator[Text]:
    """Yield each checker with a tick or a cross, and then its anomalies or its measurements."""
    for mark in list_checker_marks(verdicts, glyphs):
        items = [Text(text) for text in mark.anomalies]
        items += [Text(text, "dim") for text in mark.measurements]
        head = Text.assemble((mark.sign, STATUS_STYLES[mark.status]), f" {mark.name}")

        # Yield pieces between which a line may break, such as "x set: lost," and "stale ". The last
        # one's blank widens the gap before the next checker.
        *first, last = [Text(": ").join([head, *items[:1]]), *items[1:]]
        yield from (item.append(",") for item in first)
        yield last.append(" ")


def status_text(verdict: Verdict) -> Text:
    """Return the status as one coloured word; "statistics" if it judges nothing."""
    if not verdict.judges:
        return Text(name_status(verdict), style="dim")
    return Text(verdict.status.value.upper(), style=f"bold {STATUS_STYLES[verdict.status]}")


def _draw_details(checker: str, verdict: Verdict, glyphs: Glyphs, *, reasons_shown: bool) -> Text:
    lines: list[Text] = []
    if verdict.anomalies:
        lines.append(Text(anomaly_names(checker, verdict, glyphs)))
    if reasons_shown and verdict.status is Status.UNKNOWN:
        lines.append(Text("for the reason above", style="dim"))
    else:
        lines += [Text(glyphs.text(reason, REASON_LIMIT)) for reason in verdict.reasons]
    lines += [Text(line, "dim") for line in describe_all_stats(checker, verdict, glyphs)]
    return Text("\n").join(lines)


def draw_figure_table(
    figures: FigureTable, verdicts: Mapping[str, Verdict], glyphs: Glyphs
) -> Table | None:
    """Draw a table of figures; return None if its checker has no such figures."""
    rows = figures.rows(verdicts, glyphs)
    columns = ["left", *["right"] * len(figures.columns)]
    return table_of(glyphs, columns, ["", *figures.columns], rows) if rows else None
