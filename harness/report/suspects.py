"""Names the faults that most likely led to an anomaly of one run."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import NeededFault
from splitbrain.core.suspects import gravest_effect, likeliest
from splitbrain.core.verdict import Anomaly
from splitbrain.report.durations import moment_text
from splitbrain.report.fault_effect import NAMES_SHOWN

SUSPECTS = "suspected, not tested"


def suspects_text(anomaly: Anomaly, faults: Sequence[FaultLife], origin_ns: int | None) -> str:
    """Return a text such as "a partition of n1 at 3.2 s"; empty if no fault came before it."""
    texts = []
    for fault in likeliest(anomaly, faults):
        count = len(fault.nodes)
        nodes = " ".join(fault.nodes) if count <= NAMES_SHOWN else f"{count} nodes"
        moment = moment_text((fault.begun_ns or fault.active_ns or 0) - (origin_ns or 0))
        texts.append(f"{NeededFault(fault.kind, gravest_effect(fault), count, nodes)} at {moment}")
    return ", ".join(texts)
