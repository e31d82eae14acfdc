"""Tells a run, while its nodes are still up, which nodes and keys it must ask again.

The load may end long before the recovery bound, and final reads are content with any node and give
up after a few tries. Then a node or a key that never serves again would look like one that needs
another second.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.every_run.outages import node_outages, nodes_expected_back
from splitbrain.checkers.every_run.unavailable_keys import unexcused_reads
from splitbrain.controller.experiment import Probe, UnreadKeys
from splitbrain.core.evidence import Evidence
from splitbrain.core.generator import Invocation
from splitbrain.core.operation import READ
from splitbrain.service.keys import IS_ABSENT, keys_of
from splitbrain.service.kinds import READ_ONLY_TXN
from splitbrain.service.model import NS, Service


def probe_of(evidence: Evidence, bound_s: float) -> Probe | None:
    """Return how to ask the nodes that must serve again; None if the workload has no plain read."""
    if not evidence.history:
        return None
    service = Service(evidence.history, evidence, bound_s)
    if (read := _last_read(service)) is None:
        return None
    is_absent = service.has_error(IS_ABSENT)
    deadlines_s = dict.fromkeys(not_asked_again(service), 0.0) | {
        node: outage.from_ns / NS + bound_s
        for node, outage in node_outages(service).items()
        if outage.is_open and not is_absent[outage.rows[-1]]
    }
    return Probe(read, deadlines_s)


def not_asked_again(service: Service) -> list[str]:
    """Return the nodes that have served, and got no operation since the last healing."""
    healed = service.started >= service.healed_ns
    return [it for it in nodes_expected_back(service) if not (service.nodes[it] & healed).any()]


def unread_keys(evidence: Evidence, bound_s: float) -> UnreadKeys | None:
    """Return the keys that must be readable and were not; None if there are none."""
    if not evidence.history:
        return None
    reads = unexcused_reads(Service(evidence.history, evidence, bound_s))
    if not reads:
        return None
    return UnreadKeys(
        keys=() if any(it.kind == READ_ONLY_TXN or not it.keys for it in reads) else keys_of(reads),
        deadline_s=max(read.from_ns for read in reads) / NS + bound_s,
        is_decided=any(read.outlasts_bound for read in reads),
    )


def _last_read(service: Service) -> Invocation | None:
    for kind, rows in service.kinds.items():
        succeeded = np.flatnonzero(rows & service.ok)
        if kind in (READ.name, READ_ONLY_TXN) and len(succeeded):
            read = service.history[int(succeeded[-1])]
            return Invocation(read.f, read.key, read.argument)
    return None
