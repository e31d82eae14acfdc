"""The operations that the page of a long run draws: no browser could hold them all."""

from collections.abc import Sequence

import numpy as np

from splitbrain.core.history import History
from splitbrain.core.verdict import Anomaly

WHOLE_LIMIT = 1_000_000
"""All operations of a history up to this length are drawn."""
STRETCH = 200_000
"""How many consecutive operations of a longer history are drawn."""


def is_long(history: History) -> bool:
    """Return whether only an excerpt of a history is drawn."""
    return len(history) > WHOLE_LIMIT


def excerpt(history: History, anomalies: Sequence[Anomaly]) -> tuple[History, str | None]:
    """Return the operations to draw, and a line that says which if they are not all.

    They are those that prove anomalies, and a stretch around the first anomaly or at the end.
    """
    if not is_long(history):
        return history, None
    proofs = [
        np.searchsorted(history.invoke_index, [item.invoke_index for item in anomaly.operations])
        for anomaly in anomalies
        if anomaly.operations
    ]
    middle = int(proofs[0].max()) if proofs else len(history)
    begin = max(0, min(middle - STRETCH // 2, len(history) - STRETCH))
    rows = np.unique(np.concatenate([np.arange(begin, begin + STRETCH), *proofs]))
    drawn = history.take(rows[rows < len(history)])
    which = "those of the anomalies, and those around the first" if proofs else "the last ones"
    return drawn, f"{len(drawn):,} of {len(history):,} operations are drawn: {which}"
