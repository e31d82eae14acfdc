"""Finds the keys on which a kind of operation still fails in the final phase.

Checkers of consistency pass over an operation that failed, so a store that answers only errors for
its old data, or for one shard, would satisfy them all. An operation on several keys counts for each
of them.

The recovery bound of a key begins with its own first failure. A few failures long after healing may
be a passing election. Only if the system has reported all along that it has not settled does the
bound begin with the healing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.value import Value, canonical
from splitbrain.service.model import Outage, Service

EVEN_SHARE = 0.02
"""If no more of a kind's operations failed before the faults, every node serves every key."""


def key_outages(service: Service) -> Iterator[Outage]:
    """Yield an outage for each key that has only failed, or that one node has failed to serve."""
    for kind, own in service.kinds.items():
        if not service.ok[own].any() and not service.reports_problem:
            continue  # the client may be at fault, which the checker `stats` says
        attempts = own & service.is_final & service.has_ended & _at_serving_nodes(service, kind)
        failed = attempts & _failures(service, kind)
        if failed.any():
            yield from _of_kind(service, kind, attempts, failed)


def keys_of(outages: Iterable[Outage]) -> Sequence[Value]:
    """Return the keys of these outages, each once."""
    return [*{canonical(key): key for outage in outages for key in outage.keys or ()}.values()]


def _at_serving_nodes(service: Service, kind: str) -> Booleans:
    """Leave out the nodes that serve no key at all: they are judged as nodes."""
    serving = [service.nodes[node] for node in service.serving_nodes(kind)]
    rows: Booleans = np.logical_or.reduce(serving) if serving else service.has_ended
    return rows


def _failures(service: Service, kind: str) -> Booleans:
    function = service.meanings[kind]
    if function.is_declared and function.may_be_refused and not service.reports_problem:
        return service.unserved | ~service.completed
    if function.only_reads and not service.reports_problem:
        # A client may fail for a key that was never written.
        return ~service.ok & np.isin(service.keys, service.keys[service.history.took_effect])
    return ~(service.ok if function.may_be_refused else service.worked)


def _of_kind(service: Service, kind: str, attempts: Booleans, failed: Booleans) -> Iterator[Outage]:
    rows_by_key: dict[str, list[int]] = defaultdict(list)
    keys: dict[str, tuple[Value, ...]] = {}
    all_data = [None] if service.meanings[kind].reads else []
    for row in np.flatnonzero(attempts).tolist():
        for key in service.keys_at(row) or all_data:
            rows_by_key[name := canonical(key)].append(row)
            if failed[row]:
                keys[name] = () if key is None else (key,)
    usual = service.usual_failures(kind, served=True)
    of_load = None if service.is_final[service.kinds[kind]].all() else kind
    is_even = service.usual_failures(of_load) <= EVEN_SHARE
    for name, key_or_none in keys.items():
        rows = np.array(rows_by_key[name])
        # A key that was read before the retries must also be readable after them.
        is_retry = service.started[rows] >= service.retry_ns
        places: dict[str | None, Integers] = (
            {None: rows} if failed[rows[is_retry == is_retry[-1]]].all() else {}
        )
        if not places and is_even:
            places = {node: rows[own[rows]] for node, own in service.nodes.items()}
        for node, own in places.items():
            last = own[np.flatnonzero(~failed[own]).max(initial=-1) + 1 :]
            if len(last):
                outage = service.open_outage(kind, node, last, chance=usual ** len(last))
                yield replace(outage, keys=key_or_none)
