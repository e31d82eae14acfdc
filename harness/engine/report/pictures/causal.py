"""The operations of a causal anomaly, each with the earlier ones that it depends on."""

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.causal_chain import CausalChain
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.operation_text import operation_text
from splitbrain.engine.report.pictures.picture import Cell, Picture, Tone, mark_cell

OPERATIONS_SHOWN = 9
OPERATION_LIMIT = 32


def causal_picture(_account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the chain of dependencies that leads to the wrong read."""
    chain = CausalChain.of(anomaly)
    if chain is None or len(chain.operations) > OPERATIONS_SHOWN:
        return None
    rows = []
    for at, operation in enumerate(chain.operations):
        is_wrong = chain.missed is not None and operation is chain.operations[-1]
        links = {
            "follows": chain.previous(at),
            "sees": chain.source(at),
            "misses": chain.missed if is_wrong else None,
        }
        order = ", ".join(f"{verb} #{to + 1}" for verb, to in links.items() if to is not None)
        rows.append(
            [
                Cell(f"#{at + 1}", Tone.QUIET),
                Cell(str(operation.session)),
                Cell(operation.node or ""),
                mark_cell(operation_text(operation, glyphs, OPERATION_LIMIT), is_wrong=is_wrong),
                mark_cell(order, is_wrong=is_wrong),
            ]
        )
    return Picture(headings=["", "client", "node", "operation", "causal order"], rows=rows)
