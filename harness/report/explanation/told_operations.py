"""The few operations that tell the story of an anomaly, and what a node did in each, in words."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from splitbrain.core.columns import Integers
from splitbrain.core.findings import OUTAGES
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import same
from splitbrain.core.verdict import Anomaly
from splitbrain.report.explanation.account import Account
from splitbrain.report.glyphs import UNICODE

TRANSACTION = "txn"
CHANGES_WITHOUT_ARGUMENT = frozenset({"delete"})
CHANGES_COMPARED = 10
MOST_TOLD = 4
VALUE_LIMIT = 24
ERROR_LIMIT = 60

Told = tuple[Operation, str]
"""An operation, and what its node did, such as "acknowledged the write of 5 to key 2"."""


def told_operations(account: Account, anomaly: Anomaly) -> Sequence[Told]:
    """Return a few operations that show an anomaly; not all need be part of its proof."""
    operations, history = anomaly.operations, account.evidence.history
    if loss := account.loss(anomaly):
        told = [(loss.write, _did(loss.write))]
        if loss.last_seen != loss.write:
            told.append((loss.last_seen, "returned that value for the last time"))
        return [*told, (loss.first_missed, f"answered {_name(loss.first_missed, 'a')} without it")]
    if anomaly.name in OUTAGES and operations:
        return _of_outage(history, anomaly)
    if anomaly.cycle:
        indexes = [index for index, _ in anomaly.cycle[:MOST_TOLD]]
        return [(operations[at], _did(operations[at], f"T{at + 1}")) for at in indexes]
    return [(item, _did(item)) for item in _decisive(operations)]


def is_change(operation: Operation) -> bool:
    """Return whether an operation is a write of any kind, other than a transaction."""
    has_argument = operation.argument is not None and operation.f != TRANSACTION
    return has_argument or operation.f in CHANGES_WITHOUT_ARGUMENT


def _of_outage(history: History | None, outage: Anomaly) -> Sequence[Told]:
    """Return the last success before an outage, the first failure, and the first of its proof.

    The proof of an outage often begins only when the system has had its time to recover.
    """
    proof = min(outage.operations, key=lambda item: item.invoke_index)
    told: list[Told] = []
    if history is not None:
        rows = _earlier_alike(history, outage, proof)
        successes = np.flatnonzero(history.outcome[rows] == OK_CODE)
        for at in successes[-1:].tolist():
            last = history[int(rows[at])]
            told.append((last, f"last completed {_name(last, 'a')}"))
            told += [(history[row], _did(history[row])) for row in rows[at + 1 :][:1].tolist()]
    return [*told, (proof, _did(proof))]


def _earlier_alike(history: History, outage: Anomaly, operation: Operation) -> Integers:
    """Return the rows before an operation with its function, and the key or node that is out."""
    own_row = int(np.searchsorted(history.invoke_index, operation.invoke_index))
    rows = np.flatnonzero(history.is_f(operation.f)[:own_row])
    nodes = {item.node for item in outage.operations}
    for column, is_shared in (
        (history.key, outage.name == "unavailable-key"),
        (history.node, len(nodes) == 1),
    ):
        if is_shared and own_row < len(history):
            codes = column.codes().items
            rows = rows[codes[rows] == codes[own_row]]
    return rows


def _decisive(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Return the last acknowledged change that a read should have seen, and the first such read.

    If there are none, return the first two if they conflict as those of locks do, all if they are
    few, and else the first and the last one.
    """
    if len(operations) <= 2:
        return operations
    sure = [item for item in operations if item.took_effect and item.complete_index is not None]
    reads = [item for item in sure if not is_change(item)]
    changes = [item for item in sure if is_change(item)]
    for change in sorted(changes, key=lambda item: -item.invoke_index)[:CHANGES_COMPARED]:
        late = (
            read
            for read in reads
            if read.invoke_index > (change.complete_index or 0) and same(read.key, change.key)
        )
        missing = [read for read in late if not _has_seen(read, change)]
        if missing:
            return change, min(missing, key=lambda item: item.invoke_index)
    is_conflict = all(item.argument is None and item.f != "read" for item in operations)
    if is_conflict:
        return operations[:2]
    return operations if len(operations) <= MOST_TOLD else (operations[0], operations[-1])


def _has_seen(read: Operation, change: Operation) -> bool:
    """Return whether a read returned the value of a change, alone or among others."""
    value = change.argument
    if change.f == "cas" and isinstance(value, list):
        value = value[-1]
    seen = read.result if isinstance(read.result, list) else [read.result]
    return any(same(item, value) for item in seen)


def _did(operation: Operation, name: str | None = None) -> str:
    """Return what the node did with an operation. name: instead of its function and its key."""
    name = name or _name(operation)
    error = f": {UNICODE.text(operation.error, ERROR_LIMIT)}" if operation.error else ""
    if operation.outcome is Outcome.FAIL:
        return f"was asked for {name}, which failed{error}"
    if operation.outcome is Outcome.INFO:
        return f"was asked for {name}, whose outcome is unknown{error}"
    if not operation.applied:
        return f"did not apply {name}"
    if operation.f == TRANSACTION:
        return f"committed {name}"
    if is_change(operation):
        return f"acknowledged {name}"
    result = UNICODE.value(operation.result, VALUE_LIMIT + 1)
    has_result = operation.result is not None or operation.f == "read"
    is_shown = has_result and len(result) <= VALUE_LIMIT
    return f"answered {name} with {result}" if is_shown else f"answered {name}"


def _name(operation: Operation, article: str = "the") -> str:
    """Return "the write of 5 to key 2" or "the read of key 2"; long values are left out."""
    if operation.f == TRANSACTION:
        return "a transaction"
    words, preposition = [article, operation.f], "of"
    if article == "a" and operation.f.startswith(("a", "e", "i", "o", "u")):
        words[0] = "an"
    argument = UNICODE.value(operation.argument, VALUE_LIMIT + 1)
    if operation.argument is not None and len(argument) <= VALUE_LIMIT:
        words.append(f"of {argument}")
        preposition = "to" if operation.f in ("write", "add", "append", "send", "enqueue") else "on"
    if operation.key is not None:
        words.append(f"{preposition} key {UNICODE.key(operation.key, VALUE_LIMIT)}")
    return " ".join(words)
