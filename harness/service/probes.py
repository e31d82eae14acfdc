"""Chooses what the final phase retries: the items of the checklist that have not passed yet."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.generator import Invocation
from splitbrain.core.operation import RELEASE
from splitbrain.core.value import canonical
from splitbrain.service.checklist import Checklist
from splitbrain.service.exemptions import find_exemption
from splitbrain.service.model import Service

SAMPLED_KEYS = 64
"""How many keys each kind of write is tried on. All of them would take as long as the load."""
SAMPLED_IF_CONDITIONAL = 16
EXAMPLES = 16


@dataclass(frozen=True, slots=True)
class Probe:
    """A kind of operation that is to succeed once."""

    kind: str
    examples: Sequence[Invocation]
    """Earlier operations of this kind. Attempts take them in turn, since a key may be broken."""
    node: str | None = None
    """None if any node will do."""
    keys: frozenset[str] = frozenset()
    """Those that it is about, in canonical form; empty if any key will do."""
    steps: Sequence[Invocation] = ()
    """The operations of an attempt, if the workload is not to choose them."""


def of_nodes(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for each kind at each node that has not tried it since healing.

    A kind that is failing is tried at all nodes, because another one may have taken over.
    """
    service = checklist.service
    pending = [it.outage for it in checklist.items if it.is_pending or it.rule is None]
    failing = {outage.kind for outage in pending if outage.keys is None and outage.is_open}
    absent = {outage.node for outage in pending if outage.kind is None and outage.is_open}
    is_healed = service.started >= service.rejoined_ns
    for kind, own in _retried_kinds(service):
        tried = own & is_healed & (service.is_final | service.history.took_effect)
        has_worked = (own & is_healed & service.worked).any()
        nodes = checklist.circumstances.nodes.expected if has_worked else service.nodes
        due = [
            it
            for it in nodes
            if kind in failing or it in absent or not tried[service.nodes[it]].any()
        ]
        examples = _examples(service, own) if due else []
        for number, node in enumerate(due):
            first = number % len(examples)
            yield Probe(kind, [*examples[first:], *examples[:first]], node)


def of_failing_keys(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for each key that has failed in the final phase without an excuse."""
    for outage in checklist.failing_keys:
        if outage.outlasts_bound:
            continue
        exemption = find_exemption(checklist.circumstances, outage)
        if exemption is None or exemption.is_guess:
            example = checklist.service.invocation(int(outage.rows[-1]))
            keys = frozenset(map(canonical, outage.keys or ()))
            yield Probe(str(outage.kind), [example], outage.node, keys)


def probe_stuck_locks(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for some of the locks that are refused after their release."""
    outages = [
        item.outage for item in checklist.items if item.outage.is_of_free_lock and item.is_pending
    ]
    for outage in outages[:SAMPLED_IF_CONDITIONAL]:
        acquire = checklist.service.invocation(int(outage.rows[-1]))
        release = Invocation(RELEASE.name, acquire.key)
        keys = frozenset(map(canonical, outage.keys or ()))
        yield Probe(acquire.f, [acquire], keys=keys, steps=[acquire, release])


def of_untried_keys(service: Service, *, only_failed: bool) -> Iterator[Probe]:
    """Yield probes for a sample of the keys that a kind has not worked on since healing.

    Those that have failed since then come first.
    """
    is_healed = service.started >= service.rejoined_ns
    for kind, own in _retried_kinds(service):
        function = service.meanings[kind]
        if function.only_reads and service.rejoined_ns <= service.final_ns:
            continue  # the final reads have been there
        is_conditional = function.is_declared and function.may_be_refused
        count = SAMPLED_IF_CONDITIONAL if is_conditional else SAMPLED_KEYS
        last = _last_on_each_key(service, own)
        rows = _sample(last[is_healed[last] & ~service.answered[last]], count // 2)
        if function.only_reads or not only_failed:
            rows += _sample(last[~is_healed[last]], count - len(rows))
        seen: set[str] = set()
        for row in rows:
            if keys := frozenset(map(canonical, service.keys_at(row))) - seen:
                seen |= keys
                yield Probe(kind, [service.invocation(row)], keys=keys)


def untried_writes(service: Service) -> Sequence[str]:
    """Return the kinds that write, if none of them was tried since healing."""
    writes = {kind: own for kind, own in _retried_kinds(service) if service.meanings[kind].writes}
    is_healed = service.started >= service.healed_ns
    return () if any(is_healed[own].any() for own in writes.values()) else [*writes]


def _retried_kinds(service: Service) -> Iterator[tuple[str, Booleans]]:
    """Yield the kinds that have worked during the load, and the reads that have since."""
    worked = service.ok & (service.started >= service.periods[0].from_ns)
    for kind, own in service.kinds.items():
        if (own & worked & (~service.is_final | service.meanings[kind].only_reads)).any():
            yield kind, own


def _examples(service: Service, own: Booleans) -> list[Invocation]:
    """Return successful operations, the oldest first: the last faults have hit the newest keys."""
    rows = _last_on_each_key(service, own & service.ok)
    return [service.invocation(row) for row in sorted(_sample(rows, EXAMPLES))]


def _last_on_each_key(service: Service, own: Booleans) -> Integers:
    """Return the last row for each key, in order; all rows if the keys are in the arguments."""
    rows = np.flatnonzero(own)
    if service.invocation(int(rows[-1])).key is None:
        return rows
    return np.sort(rows[::-1][np.unique(service.keys[rows[::-1]], return_index=True)[1]])


def _sample(rows: Integers, count: int) -> list[int]:
    """Return some of the rows in random order. Even steps could miss every fourth shard."""
    return [int(row) for row in np.random.RandomState(0).permutation(rows)[:count]]
