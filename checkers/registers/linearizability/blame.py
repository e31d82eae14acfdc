"""Blame a read for a violation that the updates of its key do not have without their reads.

A stale read makes a correct update look like one of an old value, and the name `lost-update` would
send people to the write path.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.longest_order import searched
from splitbrain.checkers.registers.models import Model
from splitbrain.checkers.shared.observations import effect, is_well_formed, observation, without_end
from splitbrain.checkers.shared.phrases import Phrases, listed
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly

_NAMES = ("lost-update", "broken-cas-chain")
_CONFIGURATIONS = 20_000
_UPDATES_LIMIT = 2000
"""Of a key with more updates only the proof is examined."""
_OTHERS_SHOWN = 6


def blamed(found: Anomaly, key: History, model: Model, initial: Value, phrases: Phrases) -> Anomaly:
    """Return the anomaly as that of a read, if one is to blame. key: its whole history."""

    def has_order(operations: Sequence[Operation]) -> bool | None:
        founded = _founded(operations, initial)
        return linearizable(founded, model, initial, Budget(_CONFIGURATIONS))

    proof = [without_end(item) for item in found.operations]
    reads = [item for item in reversed(proof) if item.f == "read"]
    if found.name not in _NAMES or not reads or has_order(proof) is not False:
        return found
    updates = key.take(~key.is_f("read"))
    known = updates if len(updates) <= _UPDATES_LIMIT else ()
    if has_order([without_end(item) for item in known if is_well_formed(item)]) is False:
        return found

    def others(read: Operation) -> list[Operation]:
        return [item for item in proof if item is not read]

    def as_that_of(read: Operation, name: str, why: str) -> Anomaly:
        rest = [phrases.describe(item) for item in others(read)]
        more = len(rest) - _OTHERS_SHOWN
        rest[_OTHERS_SHOWN:] = [f"{more} more"] if more > 0 else []
        text = f"{phrases.describe(read)}{phrases.at(read)}, {why}; without this read the others"
        return replace(found, name=name, explanation=f"{text} have an order: {listed(rest)}")

    recorded = {item.invoke_index: item for item in found.operations}
    before_all = min(item.invoke_index for item in proof) - 1
    for read in reads:
        if has_order([replace(read, invoke_index=before_all), *others(read)]):
            return as_that_of(read, "stale-read", "which had been replaced before the read began")
    for read in reads if found.name == "lost-update" else ():
        if has_order(others(read)):
            named = as_that_of(read, "nonlinearizable", "which cannot have been there at that time")
            order = searched(_founded(proof, initial), model, initial)
            order = order and order.with_operations(lambda item: recorded[item.invoke_index])
            return replace(named, order=order)
    return found


def _founded(operations: Sequence[Operation], initial: Value) -> Sequence[Operation]:
    """Turn compare-and-sets into writes if what they found is left out, as a proof may do."""
    left = (effect(item) for item in operations if item.f != "read")
    written = {canonical(value) for value in (initial, *left)}
    return [
        replace(item, f="write", argument=effect(item))
        if item.f == "cas" and item.applied and canonical(observation(item)) not in written
        else item
        for item in operations
    ]
