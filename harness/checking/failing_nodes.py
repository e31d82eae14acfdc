"""Tells a run, while its nodes are still up, which of them it must ask again.

The load may end long before the recovery bound, and final reads are content with any node. Then a
node that never serves again would look like one that needs another second.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.every_run.node_outages import Service
from splitbrain.checkers.every_run.outages import NEVER, NS, rows_by_kind
from splitbrain.core.client import ABSENT
from splitbrain.core.evidence import Evidence
from splitbrain.core.generator import Invocation
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import READ
from splitbrain.core.operation_kinds import READ_ONLY_TXN
from splitbrain.runtime.experiment import Probe


def probe_of(evidence: Evidence, bound_s: float) -> Probe | None:
    """Return how to ask the nodes that must serve again; None if the workload has no plain read."""
    history = evidence.history
    if not history or (read := _last_read(history)) is None:
        return None
    service = Service(history, evidence, bound_s)
    deadlines_s = dict.fromkeys(service.not_asked_again(), 0.0) | {
        outage.node: outage.from_ns / NS + bound_s
        for outage in service.outages()
        if outage.served_ns is None and outage.period.until_ns == NEVER
        # "Does not exist" is an answer about data, which the checks for lost keys wait for.
        if not (history[int(outage.rows[-1])].error or "").startswith(ABSENT)
    }
    return Probe(read, deadlines_s)


def _last_read(history: History) -> Invocation | None:
    for kind, rows in rows_by_kind(history):
        succeeded = np.flatnonzero(rows & (history.outcome == OK_CODE))
        if kind in (READ.name, READ_ONLY_TXN) and len(succeeded):
            read = history[int(succeeded[-1])]
            return Invocation(read.f, read.key, read.argument)
    return None
