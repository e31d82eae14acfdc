"""Rename an anomaly that seems to be about updates if a read is really at fault.

A stale read can make a correct compare-and-set look as if it had updated an old value. The name
`lost-update` would then send people to the write path. So if the updates of the key are
linearizable by themselves, this module looks for a read to report instead. A read is at fault if
the operations that the anomaly lists (its *proof*) become linearizable once that read begins
earlier or is removed. An *update* is any operation but a read.
"""

from collections.abc import Sequence
from dataclasses import replace

from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.longest_order import find_longest_order
from splitbrain.checkers.registers.models import Model
from splitbrain.checkers.shared.observations import (
    drop_end_if_unknown,
    get_observed_value,
    get_written_value,
    is_well_formed,
)
from splitbrain.checkers.shared.phrases import Phrases, listed
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly

_UPDATE_ANOMALIES = ("lost-update", "broken-cas-chain")
_MAX_CONFIGURATIONS = 20_000
_UPDATES_LIMIT = 2000
"""If a key has more updates, only those in the anomaly's proof are examined."""
_OTHERS_SHOWN = 6


def blame_read(
    anomaly: Anomaly, key_history: History, model: Model, initial: Value, phrases: Phrases
) -> Anomaly:
    """Return the anomaly reworded to accuse a read, or unchanged if no read is at fault."""

    def has_order(operations: Sequence[Operation]) -> bool | None:
        """Return whether the operations are linearizable, or None if the search gave up."""
        self_contained = _make_self_contained(operations, initial)
        return linearizable(self_contained, model, initial, Budget(_MAX_CONFIGURATIONS))

    # An operation with an unknown outcome may take effect at any later time, so it loses its end.
    proof = [drop_end_if_unknown(operation) for operation in anomaly.operations]
    reads = [operation for operation in reversed(proof) if operation.f == "read"]

    # The experiments below mean something only if the proof is certainly illegal by itself.
    if anomaly.name not in _UPDATE_ANOMALIES or not reads or has_order(proof) is not False:
        return anomaly

    # If the updates contradict each other without any read, the original name is right.
    updates = key_history.take(~key_history.is_f("read"))
    examined = updates if len(updates) <= _UPDATES_LIMIT else ()
    well_formed = [drop_end_if_unknown(update) for update in examined if is_well_formed(update)]
    if has_order(well_formed) is False:
        return anomaly

    def omit_from_proof(read: Operation) -> list[Operation]:
        return [operation for operation in proof if operation is not read]

    def accuse(read: Operation, name: str, why: str) -> Anomaly:
        text = f"{phrases.describe(read)}{phrases.at(read)}, {why}; without this read the others"
        rest = _describe_operations(omit_from_proof(read), phrases)
        return replace(anomaly, name=name, explanation=f"{text} have an order: {rest}")

    # A read is stale if it would have been correct had it begun earlier.
    before_all = min(operation.invoke_index for operation in proof) - 1
    for read in reads:
        if has_order([replace(read, invoke_index=before_all), *omit_from_proof(read)]):
            return accuse(read, "stale-read", "which had been replaced before the read began")
    if anomaly.name != "lost-update":
        return anomaly

    # Otherwise, accuse a read without which the proof is linearizable.
    culprit = next((read for read in reads if has_order(omit_from_proof(read))), None)
    if culprit is None:
        return anomaly
    renamed = accuse(culprit, "nonlinearizable", "which cannot have been there at that time")
    # For the report, find how far a legal order gets. The search works on rewritten copies of the
    # operations, so put the recorded ones back into its result.
    recorded = {operation.invoke_index: operation for operation in anomaly.operations}
    order = find_longest_order(_make_self_contained(proof, initial), model, initial)
    order = order and order.with_operations(lambda operation: recorded[operation.invoke_index])
    return replace(renamed, order=order)


def _describe_operations(operations: Sequence[Operation], phrases: Phrases) -> str:
    texts = [phrases.describe(operation) for operation in operations[:_OTHERS_SHOWN]]
    if len(operations) > _OTHERS_SHOWN:
        texts.append(f"{len(operations) - _OTHERS_SHOWN} more")
    return listed(texts)


def _make_self_contained(operations: Sequence[Operation], initial: Value) -> Sequence[Operation]:
    """Turn each applied compare-and-set into a write if nothing here wrote its expected value.

    A proof may omit that writer, and the omission must not count as a violation.
    """
    new_values = (get_written_value(operation) for operation in operations if operation.f != "read")
    written = {canonical(value) for value in (initial, *new_values)}

    self_contained = []
    for operation in operations:
        is_applied_cas = operation.f == "cas" and operation.applied
        if is_applied_cas and canonical(get_observed_value(operation)) not in written:
            self_contained.append(
                replace(operation, f="write", argument=get_written_value(operation))
            )
        else:
            self_contained.append(operation)
    return self_contained
