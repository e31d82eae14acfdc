"""The cards of anomalies in static HTML: explanation, context, drawing and proof."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.suspects import SUSPECTS
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.report.anomaly_card import (
    EXPLANATION_LIMIT,
    OPERATIONS_SHOWN,
    Scene,
    remarks,
)
from splitbrain.report.glyphs import UNICODE
from splitbrain.report.operation_text import operation_text, transaction_text
from splitbrain.report.page.cycle_graph import cycle_graph
from splitbrain.report.page.drawing import Drawing
from splitbrain.report.proof import ROWS_SHOWN, record_text

TEXT_CELLS = 60
TRANSACTION_CELLS = 160

Found = tuple[str, Anomaly]
"""An anomaly with the checker that found it."""


def alike(anomalies: Sequence[Found]) -> Sequence[Sequence[Found]]:
    """Group anomalies by checker, name and signature, in the order of the first ones."""
    groups: dict[tuple[str, str, str | None], list[Found]] = {}
    for checker, anomaly in anomalies:
        groups.setdefault((checker, anomaly.name, anomaly.signature), []).append((checker, anomaly))
    return list(groups.values())


def card(group: Sequence[Found], scene: Scene) -> Mapping[str, object]:
    """Return the card of anomalies that are alike: the first is drawn, and the others are listed.

    For the template; control characters are escaped, not HTML.
    """
    glyphs = scene.glyphs
    (checker, anomaly), *others = group
    operations = anomaly.operations[:OPERATIONS_SHOWN]
    drawing = Drawing(operations, scene.evidence.origin_ns)
    proof = [_proof_text(item) for item in anomaly.evidence[:ROWS_SHOWN]]
    types = anomaly.edges or ("",) * len(anomaly.cycle)
    return {
        **_words(anomaly, scene),
        "name": glyphs.text(anomaly.name, 60),
        "count": len(group),
        "checker": glyphs.text(checker, 40),
        "context_label": SUSPECTS,
        "cycle": [
            {
                "name": f"T{index + 1}",
                "text": transaction_text(anomaly.operations[index], glyphs, TRANSACTION_CELLS),
                "reason": glyphs.text(reason, EXPLANATION_LIMIT),
                "type": kind,
            }
            for (index, reason), kind in zip(anomaly.cycle, types, strict=True)
        ],
        "graph": cycle_graph(anomaly),
        "bars": [*_faults(scene, drawing), *_operations(anomaly, operations, scene, drawing)],
        "breaks": drawing.breaks,
        "axis": drawing.axis(),
        "remarks": list(remarks(anomaly, operations, scene)) if operations else [],
        "proof": proof,
        "more_proof": len(anomaly.evidence) - len(proof),
        "others": [_words(other, scene) for _, other in others],
    }


def _words(anomaly: Anomaly, scene: Scene) -> Mapping[str, object]:
    return {
        "explanation": scene.glyphs.text(anomaly.explanation, EXPLANATION_LIMIT),
        "context": scene.suspects(anomaly),
        "command": scene.look_inside(anomaly),
    }


def _proof_text(item: Value) -> str:
    """Format other proof on one line; a node's trace record begins with the node."""
    node = item.get("node") if isinstance(item, dict) else None
    return f"{UNICODE.key(node, 20)}: {record_text(item)}" if node else record_text(item)


def _faults(scene: Scene, drawing: Drawing) -> Iterator[Mapping[str, object]]:
    """Yield the faults that overlap the operations."""
    for fault in scene.faults:
        place = drawing.fault(fault)
        if place is not None:
            text = scene.glyphs.text(f"{fault.kind} {fault.shape}".strip(), TEXT_CELLS)
            owner = scene.glyphs.text(" ".join(fault.nodes), TEXT_CELLS)
            yield {"text": text, "owner": owner, "kind": "fault", **place}


def _operations(
    anomaly: Anomaly, operations: Sequence[Operation], scene: Scene, drawing: Drawing
) -> Iterator[Mapping[str, object]]:
    names = {index: f"T{index + 1} " for index, _ in anomaly.cycle}
    for index, item in enumerate(operations):
        text = names.get(index) or operation_text(item, scene.glyphs, TEXT_CELLS)
        node = "" if item.node is None else f" {scene.glyphs.text(item.node, 20)}"
        kind = "read" if item.argument is None else "change"
        kind = kind if item.outcome is Outcome.OK else item.outcome.value
        place = drawing.operation(item)
        yield {"text": text, "owner": f"p{item.process}{node}", "kind": kind, **place}
