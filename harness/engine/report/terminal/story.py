"""The terminal's blocks on the course of an anomaly: what happened, clues, and logs."""

from collections.abc import Iterator, Sequence

from rich.cells import cell_len
from rich.console import Group, RenderableType
from rich.text import Text

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation import log_excerpt, what_happened
from splitbrain.engine.report.explanation.clues import clue_sections
from splitbrain.engine.report.explanation.event import EventKind
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.indented import INDENT, Indented, Paragraph, table_of

STEP_LIMIT = 300
CLUE_LIMIT = 400
SOURCE_LIMIT = 24

STEP_STYLES = {
    EventKind.FAULT: "magenta",
    EventKind.HEALING: "dim",
    EventKind.LEADER: "",
    EventKind.PROOF: "bold",
    EventKind.REMARK: "dim",
}


def steps_block(anomaly: Anomaly, scene: Scene) -> RenderableType | None:
    """Return what happened around an anomaly; None if nothing is known beside its proof."""
    steps = what_happened.what_happened(scene.account, anomaly)
    table = table_of(scene.glyphs, ["right", "wrapped"])
    for step in steps:
        text = Text(scene.glyphs.text(step.text, STEP_LIMIT), style=STEP_STYLES[step.kind])
        table.add_row(Text(scene.account.when(step), style="dim"), text)
    return _section(what_happened.HEADING, table) if steps else None


def clue_blocks(anomaly: Anomaly, scene: Scene) -> Iterator[RenderableType]:
    """Yield what faults did to files, and the unusual log lines, if there are any."""
    for heading, rows in clue_sections(scene.clues(anomaly)):
        cells = [(row.time, row.nodes, row.text, "") for row in rows]
        yield _lines_section(heading, cells, CLUE_LIMIT, scene)


def logs_block(anomaly: Anomaly, scene: Scene) -> RenderableType | None:
    """Return the logs from the fault to an anomaly; None if nothing was logged."""
    rows = log_excerpt.log_excerpt(scene.account, anomaly)
    cells = [
        (row.time, row.source, row.text, STEP_STYLES[row.kind] if row.kind else "") for row in rows
    ]
    if not rows:
        return None
    return _lines_section(log_excerpt.HEADING, cells, log_excerpt.LINE_LIMIT, scene)


def _lines_section(
    heading: str, rows: Sequence[tuple[str, str, str, str]], limit: int, scene: Scene
) -> RenderableType:
    """Return rows of time, nodes, text and the text's style. limit: of the text, in cells.

    If a table would break a path, each text stands below its time and nodes.
    """
    glyphs = scene.glyphs
    rows = [
        (time, glyphs.text(nodes, SOURCE_LIMIT), glyphs.text(text, limit), style)
        for time, nodes, text, style in rows
    ]

    # Where the text would begin in a table: after the widest time and the widest list of nodes.
    text_column = INDENT + sum(max(cell_len(row[at]) for row in rows) + INDENT for at in (0, 1))
    paths = (word for _, _, text, _ in rows for word in text.split(" ") if "/" in word)
    if any(text_column + cell_len(path) > scene.width for path in paths):
        parts: list[RenderableType] = [Text(heading, style="bold")]
        for time, nodes, text, style in rows:
            parts.append(Indented(Text(f"{time}  {nodes}".strip(), style="dim")))
            parts.append(Paragraph(text, style, 2 * INDENT))
        return Group(*parts)
    table = table_of(glyphs, ["right", "left", "wrapped"])
    for time, nodes, text, style in rows:
        table.add_row(Text(time, style="dim"), Text(nodes), Text(text, style=style))
    return _section(heading, table)


def _section(heading: str, body: RenderableType) -> RenderableType:
    return Group(Text(heading, style="bold"), Indented(body))
