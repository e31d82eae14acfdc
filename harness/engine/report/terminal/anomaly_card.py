"""The cards of anomalies, with explanation and proof, and of minimal histories.

A card is the block of a report about one anomaly. Some kinds of anomaly have a picture of their own
(see `report/pictures`). The general drawings are a cycle of transactions, a timeline of operations,
the longest legal order, and a table of other proof.

The `Scene` has the run around the anomaly, and the terminal's width and characters (`glyphs`).
`glyphs.text(text, n)` escapes a text from the run, and shortens it to n columns.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from rich.console import Group, RenderableType
from rich.segment import Segment, Segments
from rich.text import Text

from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.operation import Operation
from splitbrain.core.run import MinimalHistory
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.commands import command_to_repeat
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.choice import picture_of
from splitbrain.engine.report.proof import BOOKKEEPING, ROWS_SHOWN
from splitbrain.engine.report.scene import EXPLANATION_LIMIT, OPERATIONS_SHOWN, Scene, remarks
from splitbrain.engine.report.terminal.indented import INDENT, Indented, Paragraph
from splitbrain.engine.report.terminal.legal_order import order_lines
from splitbrain.engine.report.terminal.picture import picture_lines
from splitbrain.engine.report.terminal.proof_table import proof_table
from splitbrain.engine.report.terminal.timeline import LEAST_AREA, draw
from splitbrain.engine.report.transaction_text import named_elements, transaction_text

PROSE_WIDTH = 100
DRAWING_WIDTH = 130
OPERATIONS_SHOWN_VERBOSE = 60

_LEAST_TEXT_WIDTH = 8
_MOST_REASON_LINES = 3
_CYCLE_UNICODE = ("╭▸", "│ ", "╰──", "↓")
_CYCLE_ASCII = ("+>", "| ", "+--", "v")


def anomaly_card(anomaly: Anomaly, checker: str, scene: Scene, needs: str = "") -> RenderableType:
    """Return the card of an anomaly.

    needs: a sentence on the faults that shrinking has proved necessary. If it is given, it is shown
    instead of the suspected faults.
    """
    text = scene.glyphs.text
    head = _head(text(anomaly.name, 60), "red", text(checker, 40))
    explanation = Paragraph(text(anomaly.explanation, EXPLANATION_LIMIT), most=PROSE_WIDTH)
    faults = [Paragraph(scene.glyphs.text(needs))] if needs else card_suspects(anomaly, scene)
    return Group(head, explanation, *faults, *card_drawings(anomaly, scene))


def card_suspects(anomaly: Anomaly, scene: Scene) -> Sequence[RenderableType]:
    """Return the line with the suspected faults, if any came before the anomaly."""
    if not (suspects := scene.suspects(anomaly)):
        return ()
    line = Text(f"{SUSPECTS}: ", style="dim").append(suspects, "not dim")
    return [Indented(line, most=PROSE_WIDTH)]


def card_drawings(anomaly: Anomaly, scene: Scene) -> Sequence[RenderableType]:
    """Return the drawings and tables that prove an anomaly, each after an empty line.

    Unless the scene is verbose, a picture replaces the general drawings. Trace records with a known
    time are then left out too, since the list of what happened shows them.
    """
    drawings: list[RenderableType] = []
    if picture := picture_of(scene.account, anomaly, scene.glyphs):
        lines = picture_lines(picture, scene.glyphs, max(LEAST_AREA, scene.width - INDENT))
        drawings.append(_join_unwrapped(lines))
    if scene.verbose or picture is None:
        drawings += _proof_drawings(anomaly, scene)
    return [part for drawing in drawings for part in ("", Indented(drawing))]


def _proof_drawings(anomaly: Anomaly, scene: Scene) -> Sequence[RenderableType]:
    drawings: list[RenderableType] = []
    if anomaly.cycle:
        drawings.append(_cycle(anomaly, scene.glyphs, min(scene.width, PROSE_WIDTH) - INDENT))
    if anomaly.operations:
        drawings.append(_timeline_with_remarks(anomaly, scene))
    if anomaly.order:
        lines = order_lines(anomaly.order, min(scene.width, DRAWING_WIDTH) - INDENT, scene.glyphs)
        drawings.append(_join_unwrapped(lines))
    if not scene.verbose:
        not_shown_elsewhere = (
            proof
            for proof in anomaly.evidence
            if not (_is_dated_record(proof, scene) or _only_names_daemon(proof))
        )
        anomaly = replace(anomaly, evidence=tuple(not_shown_elsewhere))
    if anomaly.evidence:
        drawings.append(_evidence_table(anomaly, scene))
    return drawings


def _is_dated_record(proof: Value, scene: Scene) -> bool:
    """Return whether a piece of proof is a record from a node's trace whose time is known."""
    is_record = isinstance(proof, dict) and "event" in proof
    return is_record and scene.account.records.span_of(proof) is not None


def _only_names_daemon(proof: Value) -> bool:
    """Return whether a piece of proof has no more than the explanation of its anomaly."""
    return isinstance(proof, dict) and proof.keys() - BOOKKEEPING == {"node", "daemon"}


def minimal_card(minimal: MinimalHistory, scene: Scene) -> RenderableType:
    """Return the card of a minimal history, with the command that checks it."""
    glyphs = scene.glyphs
    about = f"{glyphs.text(minimal.anomaly, 60)} by {glyphs.text(minimal.checker, 40)}"
    summary = f"{len(minimal.operations):,} of {minimal.total:,} operations: " + (
        "removing any one of them removes the anomaly"
        if minimal.is_minimal
        else "the search ended early, and more may be removable"
    )
    shown = minimal.operations[:OPERATIONS_SHOWN_VERBOSE]
    parts: list[RenderableType] = [
        _head("minimal history", "default", about),
        Indented(Text(summary, style="dim"), most=PROSE_WIDTH),
        "",
        Indented(_timeline(shown, scene)),
    ]
    if len(shown) < len(minimal.operations):
        more = len(minimal.operations) - len(shown)
        parts.append(Indented(Text(f"and {more:,} more", style="dim")))
    command = command_to_repeat(minimal.path, is_run=False, glyphs=glyphs)
    return Group(*parts, Segments([Segment(f"  {command}\n")]))


def _join_unwrapped(lines: Iterable[Text]) -> Text:
    """Join the lines of a drawing. Long ones are cropped, since wrapping would distort it."""
    return Text("\n", no_wrap=True, overflow="crop").join(lines)


def _head(name: str, colour: str, about: str) -> Text:
    return Text(name, style=f"bold {colour}").append(f"  {about}", "dim not bold default")


def _cycle(anomaly: Anomaly, glyphs: Glyphs, width: int) -> Text:
    """Draw the transactions of a cycle, one per line, with the reasons for their order between.

    The last transaction is connected to the first:

        +> T1  (its reads and writes)
        |    v why T1 precedes T2
        |  T2  (its reads and writes)
        +-- why T2 precedes T1
    """
    top, side, bottom, down = _CYCLE_ASCII if glyphs.ascii_only else _CYCLE_UNICODE
    lines: list[Text] = []
    for number, (index, reason) in enumerate(anomaly.cycle, start=1):
        name = f" T{index + 1}  "
        cells = max(_LEAST_TEXT_WIDTH, width - len(name) - len(side))
        text = transaction_text(anomaly.operations[index], glyphs, cells, named_elements(anomaly))
        line = Text((side if lines else top), style="dim")
        lines.append(line.append(name, "bold not dim").append(text, "not dim"))

        is_last = number == len(anomaly.cycle)
        edge = f"{bottom} " if is_last else f"{side}   {down} "
        reason_width = max(_LEAST_TEXT_WIDTH, width - len(edge))
        first, *rest = glyphs.lines(reason, reason_width, _MOST_REASON_LINES) or [""]
        lines.append(Text(edge, "dim").append(first, "cyan not dim"))
        continuation = " " * len(edge) if is_last else side.ljust(len(edge))
        lines += [Text(continuation, "dim").append(more, "cyan not dim") for more in rest]
    return _join_unwrapped(lines)


def _timeline(
    operations: Sequence[Operation], scene: Scene, anomaly: Anomaly | None = None
) -> Text:
    width = min(scene.width, DRAWING_WIDTH) - INDENT
    lines = draw(
        operations,
        scene.faults,
        width,
        glyphs=scene.glyphs,
        origin_ns=scene.evidence.origin_ns,
        anomaly=anomaly,
    )
    return _join_unwrapped(lines)


def _timeline_with_remarks(anomaly: Anomaly, scene: Scene) -> RenderableType:
    limit = OPERATIONS_SHOWN_VERBOSE if scene.verbose else OPERATIONS_SHOWN
    operations = anomaly.operations[:limit]
    shown = (Text(remark, style="dim") for remark in remarks(anomaly, operations, scene))
    return Group(_timeline(operations, scene, anomaly), *shown)


def _evidence_table(anomaly: Anomaly, scene: Scene) -> RenderableType:
    items = anomaly.evidence if scene.verbose else anomaly.evidence[:ROWS_SHOWN]
    table = proof_table(items, scene.glyphs, scene.width - INDENT)
    left_out = len(anomaly.evidence) - len(items)
    return Group(table, Text(f"and {left_out:,} more", style="dim")) if left_out else table
