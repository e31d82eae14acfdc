"""The cards of anomalies in static HTML: explanation, drawing, proof, what happened, logs.

A card is the box about one anomaly on the page. These functions return the values that the template
card.html inserts. A `Scene` holds what is known about the run, and a `Drawing` gives each operation
and fault its position as a bar on a time axis.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from splitbrain.analysis.suspects import SUSPECTS
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, LegalOrder
from splitbrain.engine.report.explanation.clues import clue_sections
from splitbrain.engine.report.explanation.fault_events import date_fault
from splitbrain.engine.report.explanation.log_excerpt import LINE_LIMIT, log_excerpt
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.explanation.what_happened import what_happened
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.operation_text import operation_text
from splitbrain.engine.report.order_marks import NOT_POSSIBLE, beginning_text, marks_of
from splitbrain.engine.report.page.cycle_graph import cycle_graph
from splitbrain.engine.report.page.drawing import WIDTH, Drawing
from splitbrain.engine.report.pictures.picture import Cell
from splitbrain.engine.report.proof import ROWS_SHOWN, record_text
from splitbrain.engine.report.scene import EXPLANATION_LIMIT, OPERATIONS_SHOWN, Scene, remarks
from splitbrain.engine.report.transaction_text import named_elements, transaction_text

# The widths, in character cells, to which `glyphs.text` shortens labels and transactions.
TEXT_CELLS = 60
TRANSACTION_CELLS = 160
# Entries of a Raft log are coloured by their term, cycling through this many colours.
TERM_COLOURS = 4
MARK_GAP = 1.5
"""Between the marks of a legal order, as a percentage of the width."""

Found = tuple[str, Anomaly]
"""An anomaly with the checker that found it."""


def alike(anomalies: Sequence[Found]) -> Sequence[Sequence[Found]]:
    """Group anomalies by checker, name and signature, in the order of the first ones.

    A daemon that stays down is found by two checkers, by its exit and by its log. Both anomalies
    join the same group.
    """
    groups: dict[tuple[str, str, str | None], list[Found]] = {}
    key_by_crash: dict[tuple[str, str, str | None], tuple[str, str, str | None]] = {}
    for checker, anomaly in anomalies:
        key = (checker, anomaly.name, anomaly.signature)
        match anomaly.evidence:
            case [{"node": str(node), "daemon": str(daemon)}] if anomaly.signature:
                key = key_by_crash.setdefault((node, daemon, anomaly.signature), key)
        groups.setdefault(key, []).append((checker, anomaly))
    return list(groups.values())


def card(
    group: Sequence[Found], scene: Scene, *, has_logs: bool = True, needs: str = ""
) -> Mapping[str, object]:
    """Return the card of anomalies that are alike: the first is drawn, and the others are listed.

    Control characters in the values are escaped here. Escaping HTML is left to the template.

    has_logs: whether it shows a picture, clues and logs, for which traces and logs are searched.
    needs: the faults that shrinking has proved necessary. Without them, the card's "context" names
        the suspects: the faults that may have caused the anomaly.
    """
    glyphs = scene.glyphs
    (checker, anomaly), *others = group
    operations = anomaly.operations[:OPERATIONS_SHOWN]
    drawing = Drawing(operations, scene.evidence.origin_ns, scene.faults)
    proof = [_proof_text(item) for item in anomaly.evidence[:ROWS_SHOWN]]
    return {
        **_describe_anomaly(anomaly, scene, needs),
        "name": glyphs.text(anomaly.name, 60),
        "count": len(group),
        "checker": glyphs.text(checker, 40),
        "context_label": "tested by shrinking" if needs else SUSPECTS,
        "cycle": _list_cycle_steps(anomaly, scene),
        "picture": _build_picture(anomaly, scene) if has_logs else None,
        "graph": cycle_graph(anomaly),
        "bars": [
            *_draw_faults(scene, drawing),
            *_draw_operations(anomaly, operations, scene, drawing),
        ],
        "breaks": drawing.breaks,  # where the time axis leaves out a long gap
        "axis": drawing.axis(),
        "remarks": list(remarks(anomaly, operations, scene)) if operations else [],
        "proof": proof,  # evidence other than operations, such as records of traces
        "more_proof": len(anomaly.evidence) - len(proof),
        "order": anomaly.order and _draw_legal_order(anomaly.order, scene),
        "clues": _list_clues(anomaly, scene) if has_logs else [],
        "logs": _list_log_rows(anomaly, scene) if has_logs else [],
        "others": [_describe_anomaly(other, scene, needs) for _, other in others],
    }


def _list_cycle_steps(anomaly: Anomaly, scene: Scene) -> list[Mapping[str, object]]:
    """Return the transactions that must each precede the next; empty if there is no such cycle.

    Each has a name such as T1, and the reason and type (such as "ww") of its edge to the next.
    """
    glyphs = scene.glyphs
    edge_types = anomaly.edges or ("",) * len(anomaly.cycle)  # earlier releases stored no types
    return [
        {
            "name": f"T{index + 1}",
            "text": transaction_text(
                anomaly.operations[index], glyphs, TRANSACTION_CELLS, named_elements(anomaly)
            ),
            "reason": glyphs.text(reason, EXPLANATION_LIMIT),
            "type": edge_type,
        }
        for (index, reason), edge_type in zip(anomaly.cycle, edge_types, strict=True)
    ]


def _describe_anomaly(anomaly: Anomaly, scene: Scene, needs: str) -> Mapping[str, object]:
    """Return the texts about an anomaly, which are shown even if it is not drawn."""
    return {
        "sentence": scene.glyphs.text(sentence(scene.account, anomaly), EXPLANATION_LIMIT),
        "explanation": scene.glyphs.text(anomaly.explanation, EXPLANATION_LIMIT),
        "context": scene.glyphs.text(needs) or scene.suspects(anomaly),
        "command": scene.look_inside(anomaly),  # opens a shell in an emulated run; else empty
        "steps": [
            (
                scene.account.when(step),
                step.kind,
                scene.glyphs.text(step.text, LINE_LIMIT),
            )
            for step in what_happened(scene.account, anomaly)
        ],
    }


def _build_picture(anomaly: Anomaly, scene: Scene) -> Mapping[str, object] | None:
    """Return the table that illustrates this kind of anomaly; None if there is none."""
    from splitbrain.engine.report.pictures.choice import picture_of  # noqa: PLC0415 - only anomalies need it

    picture = picture_of(scene.account, anomaly, scene.glyphs)
    if picture is None:
        return None

    def format_cell(cell: Cell) -> tuple[str, str]:
        """Return the text of a cell, and its CSS classes."""
        style = cell.tone if cell.term is None else f"entry term-{cell.term % TERM_COLOURS}"
        return scene.glyphs.text(cell.text, TRANSACTION_CELLS), style

    return {
        "headings": [*map(scene.glyphs.text, picture.headings)],
        "rows": [[*map(format_cell, row)] for row in picture.rows],
        "caption": scene.glyphs.text(picture.caption),
        "notes": [*map(scene.glyphs.text, picture.notes)],
    }


def _list_clues(anomaly: Anomaly, scene: Scene) -> Sequence[tuple[str, Sequence[Sequence[str]]]]:
    """Return a heading and rows for each hint at the cause, such as unusual log lines."""
    return [
        (heading, [[scene.glyphs.text(cell, LINE_LIMIT) for cell in row] for row in rows])
        for heading, rows in clue_sections(scene.clues(anomaly))
    ]


def _list_log_rows(anomaly: Anomaly, scene: Scene) -> Sequence[Sequence[str]]:
    text = scene.glyphs.text
    return [
        (row.time, text(row.source, TEXT_CELLS), text(row.text, LINE_LIMIT), row.kind or "")
        for row in log_excerpt(scene.account, anomaly)
    ]


def _draw_legal_order(order: LegalOrder, scene: Scene) -> Mapping[str, object]:
    """Return the rows of a longest legal order: operation, bar, its mark, and state.

    That is the longest order of operations that the checker could explain. A mark shows where each
    took effect. The last row is the operation that could not come next, so it has no mark.
    """
    operations = [*(step.operation for step in order.steps), order.blocked]
    drawing = Drawing(operations, scene.evidence.origin_ns)
    bars: list[Any] = [drawing.operation(item) for item in operations]
    # The bar of an operation with an unknown outcome is open: it reaches the right edge.
    extents = [
        (bar["left"], WIDTH if bar["is_open"] else bar["left"] + bar["width"]) for bar in bars
    ]
    marks = [*marks_of(extents[:-1], gap=MARK_GAP), None]
    states = [*(step.state for step in order.steps), NOT_POSSIBLE]
    rows = [
        {**_label_operation(item, scene), **bar, "mark": mark, "state": scene.glyphs.text(state)}
        for item, bar, mark, state in zip(operations, bars, marks, states, strict=True)
    ]
    beginning = {"text": beginning_text(order), "state": scene.glyphs.text(order.state)}
    return {"beginning": beginning, "rows": rows, "breaks": drawing.breaks}


def _proof_text(item: Value) -> str:
    """Format an item of `Anomaly.evidence` on one line, beginning with its node if it has one."""
    node = item.get("node") if isinstance(item, dict) else None
    return f"{UNICODE.key(node, 20)}: {record_text(item)}" if node else record_text(item)


def _draw_faults(scene: Scene, drawing: Drawing) -> Iterator[Mapping[str, object]]:
    """Yield the faults that overlap the operations."""
    for fault in scene.faults:
        place = drawing.fault(fault)
        if place is not None:
            text = scene.glyphs.text(f"{fault.shown_kind} {fault.variant}".strip(), TEXT_CELLS)
            text += f" from {_describe_period(scene, fault)}"  # its bar may be cut off
            owner = scene.glyphs.text(" ".join(fault.nodes), TEXT_CELLS)
            yield {"text": text, "owner": owner, "kind": "fault", **place}


def _describe_period(scene: Scene, fault: FaultLife) -> str:
    """Return when a fault was active, in the times of the axis: "0.010 to 0.500 s"."""
    begin_ns, end_ns = date_fault(scene.account, fault)
    begin = scene.account.seconds(begin_ns)
    if end_ns is None:
        return begin
    return f"{begin.removesuffix(' s')} to {scene.account.seconds(end_ns)}"


def _draw_operations(
    anomaly: Anomaly, operations: Sequence[Operation], scene: Scene, drawing: Drawing
) -> Iterator[Mapping[str, object]]:
    """Yield a bar for each operation. Those of a cycle are labelled only by name, such as T1."""
    names = {index: f"T{index + 1} " for index, _ in anomaly.cycle}
    for index, item in enumerate(operations):
        named = {"text": names[index]} if index in names else {}
        yield {**_label_operation(item, scene), **named, **drawing.operation(item)}


def _label_operation(item: Operation, scene: Scene) -> Mapping[str, object]:
    """Return the labels of an operation's bar, and as "kind" the CSS class that colours it."""
    node = "" if item.node is None else f" {scene.glyphs.text(item.node, 20)}"
    meanings = scene.account.meanings
    function = meanings[meanings.kind(item.f, item.argument)]
    # If the meaning of the operation is not declared, assume that one with an argument writes.
    changes = function.writes if function.is_declared else item.argument is not None
    kind = "change" if changes else "read"
    return {
        "text": operation_text(item, scene.glyphs, TEXT_CELLS),
        "owner": f"p{item.process}{node}",
        "kind": kind if item.outcome is Outcome.OK else item.outcome.value,
    }
