"""The few operations that tell the story of an anomaly, and what was wrong with the answer.

If a read fails to show an earlier write, this module adds the expected value, as in ", not 5". For
other anomalies only the checker knows what was expected, and reports print its explanation.

The proof of an anomaly may have hundreds of operations, while its story (see `what_happened.py`)
has room for about four. These are the "told" operations, and each family of anomalies has its own
way to select them. A change is any operation that writes. A read misses a change if it began after
the change was acknowledged, and does not show its value.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice, pairwise
from typing import NamedTuple

import numpy as np

from splitbrain.analysis.error_counts import mask_urls
from splitbrain.core.columns import Integers
from splitbrain.core.findings import OUTAGES
from splitbrain.core.history import INFO_CODE, OK_CODE, History
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, same
from splitbrain.core.verdict import Anomaly, Severity, severity_of
from splitbrain.engine.report.explanation.account import Account, Loss
from splitbrain.engine.report.explanation.causal_chain import CausalChain
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.operation_words import (
    ERROR_LIMIT,
    is_change,
    operation_sentence,
    value_text,
)
from splitbrain.engine.report.explanation.refused_write import find_refused_write
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.transaction_text import transaction_names
from splitbrain.util.plurals import count_text

CHANGES_COMPARED = 10
"""How many of a proof's last changes are compared with its reads, to limit the cost."""
MOST_TOLD = 4
_OVERWRITES = ("write", "cas", "delete")
_FLIP_READS = 3
_ADDS = ("add", "append", "broadcast")


class Told(NamedTuple):
    """An operation that was selected for a story, with additions to its sentence."""

    operation: Operation
    remark: str = ""
    """Follows the sentence about it, such as ", not 5"."""
    name: str | None = None
    """What to call it instead of its function and key, such as "T1" for a transaction."""


def operation_events(account: Account, anomaly: Anomaly) -> Iterator[Event]:
    """Yield an event for each of the `told_operations`. Its node is the one that answered."""
    for operation, remark, name in told_operations(account, anomaly):
        end_ns = operation.start_ns if operation.end_ns is None else operation.end_ns
        knows_server = account.evidence.knows_servers and operation.outcome is Outcome.OK
        node = operation.node if knows_server else None
        # A label is a node with its role and its version at that time, such as "n3 (broker)".
        label = partial(account.label, during=(operation.start_ns, end_ns))
        server = node and label(node, account.leaders_at(operation.start_ns, end_ns))

        # The brief sentence omits the client's node and the text of a failure.
        bare = replace(
            operation, node=None, error=operation.error if operation.outcome is Outcome.OK else None
        )
        yield Event(
            source=Source.CLIENT,
            earliest_ns=operation.start_ns,
            latest_ns=end_ns,
            kind=EventKind.PROOF,
            text=operation_sentence(operation, server, name, account.meanings, label) + remark,
            brief=operation_sentence(bare, node, name, account.meanings) + remark,
            node=node,
            operation=operation,
        )


def told_operations(account: Account, anomaly: Anomaly) -> Sequence[Told]:
    """Return a few operations that show an anomaly; not all need be part of its proof.

    The proof is `anomaly.operations`, as the checker gave it. `account` has the whole run, from
    which further operations may be taken. The first family that fits decides:

        a lost value     its write, the last read with it, and the first read without it
        an outage        the last success, the first failure, and a typical failure
        a cycle          its first transactions
        a causal chain   a write, how a session came to depend on it, and the read that missed it
        any other        see `_select_from_proof`
    """
    operations = anomaly.operations
    if not operations:
        return ()
    if loss := account.loss(anomaly):
        return _select_from_loss(loss)
    if anomaly.name in OUTAGES:
        return _select_from_outage(account.evidence.history, anomaly)
    if anomaly.cycle:
        return [Told(operations[at], name=f"T{at + 1}") for at, _ in anomaly.cycle[:MOST_TOLD]]
    if (chain := CausalChain.of(anomaly)) and chain.missed is not None:
        return _select_from_chain(chain, operations[chain.missed])
    return _select_from_proof(account, anomaly)


def _select_from_loss(loss: Loss) -> Sequence[Told]:
    """Return a lost write, the last read that saw it after that, and the first that missed it."""
    told = [Told(loss.write)]
    acknowledged_ns = loss.write.end_ns if loss.write.took_effect else None
    was_seen_later = (loss.last_seen.end_ns or 0) > (acknowledged_ns or 0)
    if loss.last_seen != loss.write and was_seen_later:
        told.append(Told(loss.last_seen, ", the last read with that value"))

    remark = _describe_miss(loss.write, loss.first_missed) or ", without that value"
    return [*told, Told(loss.first_missed, remark)]


def _select_from_proof(account: Account, anomaly: Anomaly) -> Sequence[Told]:
    """Return a change and the read that missed it, or else the first operations and the last."""
    operations = anomaly.operations
    if reads := flipping_reads(anomaly):
        first, second, third = reads
        writes = [
            write
            for write in operations
            if write.f == "write" and same(write.argument, first.result)
        ]
        return [*map(Told, writes[-1:]), Told(first), Told(second), Told(third, " again")]

    if refused := find_refused_write(account.evidence.history, anomaly):
        return [Told(refused), Told(operations[0])]

    severity = severity_of(anomaly.name)[0]
    is_missing = severity in (Severity.LOST, Severity.STALE)
    if is_missing and (pair := missed_change(operations, account.meanings)):
        return pair
    return _select_first_and_last(anomaly)


def _select_first_and_last(anomaly: Anomaly) -> Sequence[Told]:
    """Return the first few operations of a proof and its last one, in the order of their ends."""
    count = len(anomaly.operations)
    first_positions = range(min(count, MOST_TOLD) - 1)
    is_numbered = bool(transaction_names(anomaly))
    selected = [
        Told(anomaly.operations[position], name=f"T{position + 1}" if is_numbered else None)
        for position in (*first_positions, count - 1)
    ]
    selected.sort(key=lambda told: told.operation.end_ns or told.operation.start_ns)
    *earlier, last = selected
    return [*earlier, last._replace(remark=_describe_duplicate(anomaly, last.operation))]


def flipping_reads(anomaly: Anomaly) -> Sequence[Operation]:
    """Return three reads in a row that returned A, B and A again, if they prove a stale read."""
    answered = (item for item in anomaly.operations if item.f == "read" and item.took_effect)
    # Take one read more than needed, to notice a proof that has too many.
    reads = [*islice(answered, _FLIP_READS + 1)]
    if anomaly.name != "stale-read" or len(reads) != _FLIP_READS:
        return ()
    first, second, third = reads
    is_in_a_row = all(
        same(earlier.key, later.key) and (earlier.complete_index or 0) < later.invoke_index
        for earlier, later in pairwise(reads)
    )
    flips = same(first.result, third.result) and not same(first.result, second.result)
    return reads if is_in_a_row and flips else ()


def unknown_outcomes(account: Account, anomaly: Anomaly) -> str:
    """Count the unknown outcomes before a proof that is a single read, such as a wrong total.

    Such a proof names no write, but a write with an unknown outcome is a likely cause: it may have
    been applied in part, or twice. The result is a sentence, or "" if there is nothing to report.
    """
    history = account.evidence.history
    if history is None or len(anomaly.operations) != 1 or anomaly.name in OUTAGES:
        return ""
    (read,) = anomaly.operations
    read_row = _find_row(history, read)
    if read.argument is not None or read.key is None or read_row >= len(history):
        return ""

    keys = history.key.codes().items  # by row, a number that stands for its key
    is_unknown = (history.outcome[:read_row] == INFO_CODE) & (keys[:read_row] == keys[read_row])
    unknown_rows = np.flatnonzero(is_unknown & ~history.is_f(read.f)[:read_row])
    if not len(unknown_rows):
        return ""

    first = history[int(unknown_rows[0])]
    count = len(unknown_rows)
    subject = count_text(count, "earlier operation")
    return (
        f"{subject} on that key had an unknown outcome, first {UNICODE.text(first.f)}"
        f"({value_text(first.argument)}) at {account.moment(first.start_ns)}"
    )


def _describe_duplicate(anomaly: Anomaly, last: Operation) -> str:
    """Return a remark such as ", which has 5 twice" for a read with a duplicate; else nothing."""
    if anomaly.name == "duplicate-elements" and last.f == "read" and isinstance(last.result, list):
        added = anomaly.operations[0].argument
        items = [*map(canonical, last.result)]
        if (count := items.count(canonical(added))) > 1:
            return f", which has {value_text(added)} {'twice' if count == 2 else f'{count} times'}"
    return ""


def _select_from_chain(chain: CausalChain, missed: Operation) -> Sequence[Told]:
    """Return a missed write, how a session came to depend on it, and the read that missed it."""
    read = chain.operations[-1]
    # The session depends on the missed write through its previous operation and, if that is a read,
    # through the write whose value it returned. Both are positions in the chain.
    before = chain.previous(len(chain.operations) - 1)
    links = [] if before is None else [chain.source(before), before]
    between = [chain.operations[at] for at in links if at is not None and at != chain.missed]
    return [Told(missed), *map(Told, between), Told(read, _describe_miss(missed, read))]


def _select_from_outage(history: History | None, outage: Anomaly) -> Sequence[Told]:
    """Return the last success before an outage, the first failure, and a typical one.

    The proof of an outage often begins only when the system has had its time to recover.
    Its explanation quotes the most frequent error.
    """
    first_of_proof = min(outage.operations, key=lambda item: item.invoke_index)
    typical = _find_quoted_failure(outage) or first_of_proof
    last_success, first_failure = _find_onset(history, outage, first_of_proof)
    if first_failure is None and typical is not first_of_proof:
        first_failure = first_of_proof

    told = []
    if last_success is not None:
        told.append(Told(last_success, ", the last such success"))
    if first_failure is not None:
        told.append(Told(first_failure))
    return [*told, Told(typical)]


def _find_quoted_failure(outage: Anomaly) -> Operation | None:
    """Return the first operation of an outage whose error its explanation quotes."""
    explanation = mask_urls(outage.explanation)
    for failure in outage.operations:
        if failure.error and f"ended with: {mask_urls(failure.error)[:ERROR_LIMIT]}" in explanation:
            return failure
    return None


def _find_onset(
    history: History | None, outage: Anomaly, first_of_proof: Operation
) -> tuple[Operation | None, Operation | None]:
    """Return the last success before the proof of an outage, and the failure that followed it."""
    if history is None:
        return None, None

    rows = _find_earlier_similar_rows(history, outage, first_of_proof)
    is_success = history.outcome[rows] == OK_CODE
    if not first_of_proof.applied:  # in this outage, "not applied" counts as a failure
        is_success &= history.applied[rows]
    if not is_success.any():
        return None, None

    success_row = int(rows[is_success][-1])
    failure_rows = rows[rows > success_row]
    first_failure = history[int(failure_rows[0])] if len(failure_rows) else None
    return history[success_row], first_failure


def _find_earlier_similar_rows(history: History, outage: Anomaly, operation: Operation) -> Integers:
    """Return the rows before an operation that have its function.

    If the outage is of one key or one node, they must have that key or node too.
    """
    operation_row = _find_row(history, operation)
    rows = np.flatnonzero(history.is_f(operation.f)[:operation_row])
    is_of_one_key = outage.name == "unavailable-key"
    is_of_one_node = len({failure.node for failure in outage.operations}) == 1
    for column, must_match in ((history.key, is_of_one_key), (history.node, is_of_one_node)):
        if must_match and operation_row < len(history):
            codes = column.codes().items
            rows = rows[codes[rows] == codes[operation_row]]
    return rows


def _find_row(history: History, operation: Operation) -> int:
    """Return the row of an operation, or the history's length if it began after all rows."""
    return int(np.searchsorted(history.invoke_index, operation.invoke_index))


def missed_change(operations: Sequence[Operation], meanings: Meanings) -> Sequence[Told]:
    """Return the last acknowledged change that a later read misses, and the first such read.

    For example, `write 5` is followed by a read of 3. If a `write 3` may have taken effect after
    `write 5`, those two operations alone show nothing wrong. They are then returned only if another
    read returned 5 before the read of 3 began, with that read between them.
    """
    completed = [
        item for item in operations if item.took_effect and item.complete_index is not None
    ]
    completed.sort(key=lambda item: item.invoke_index)
    changes = [item for item in completed if item.f != "read" and is_change(item, meanings)]
    for change in reversed(changes[-CHANGES_COMPARED:]):
        completed_on_key = [other for other in completed if same(other.key, change.key)]
        for read, remark in _find_misses(change, completed_on_key):
            if not any(_may_overwrite(other, change, read) for other in operations):
                return Told(change), Told(read, remark)
            if witness := _find_witness(change, read, completed_on_key):
                return Told(change), Told(witness), Told(read, remark)
    return ()


def _find_misses(
    change: Operation, completed_on_key: Sequence[Operation]
) -> Iterator[tuple[Operation, str]]:
    """Yield each read that misses a change, with a remark that says so."""
    for read in completed_on_key:
        is_later = read.invoke_index > (change.complete_index or 0)
        if is_later and (remark := _describe_miss(change, read)):
            yield read, remark


def _find_witness(
    change: Operation, missing_read: Operation, completed_on_key: Sequence[Operation]
) -> Operation | None:
    """Return a read that saw the value of a change before another read missed it."""
    for witness in completed_on_key:
        is_earlier = (witness.complete_index or 0) < missing_read.invoke_index
        if is_earlier and witness.f == "read" and same(witness.result, _get_written_value(change)):
            return witness
    return None


def _may_overwrite(other: Operation, change: Operation, read: Operation) -> bool:
    """Return whether another operation may have written what a read found, after a change."""
    is_earlier = other.took_effect and (other.complete_index or 0) < change.invoke_index
    return (
        other.f in _OVERWRITES
        and same(other.key, change.key)
        and not is_earlier
        and same(_get_written_value(other), _get_observed_value(read))
    )


def _get_observed_value(read: Operation) -> Value:
    """Return what a read returned, or what a successful compare-and-set expected."""
    pair = read.argument
    observed: Value = (
        pair[0] if read.f == "cas" and isinstance(pair, list) and pair else read.result
    )
    return observed


def _describe_miss(change: Operation, read: Operation) -> str:
    """Return ", not 5" or ", without 5" if a read does not show a change; else nothing."""
    value = _get_written_value(change)
    if read.f == "cas" and change.f in _OVERWRITES and not same(_get_observed_value(read), value):
        return f", so the value was not {value_text(value)}"
    if read.f != "read":
        return ""
    if change.f in _OVERWRITES and not same(read.result, value):
        return f", not {value_text(value)}"
    if change.f in _ADDS and isinstance(read.result, list):
        is_there = any(same(item, value) for item in read.result)
        return "" if is_there else f", without {value_text(value)}"
    return ""


def _get_written_value(change: Operation) -> Value:
    value: Value = change.argument
    return value[-1] if change.f == "cas" and isinstance(value, list) and value else value
