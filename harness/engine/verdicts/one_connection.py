"""Adds a note to an anomaly of lost or stale data if only one connection missed the data.

A client whose connection is broken, or cached by a proxy, can miss data that the system still has.
That is still an anomaly, but the user should look for its cause in the connection rather than in
the storage. Each process of the history stands for one connection.
"""

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import ADD, READ, Operation
from splitbrain.core.value import same
from splitbrain.core.verdict import Anomaly, Checker, Verdict
from splitbrain.engine.verdicts.client_fit import is_builtin_with_default_model

MISSED_DATA_ANOMALIES = frozenset({"lost-element", "lost-write", "stale-read"})
LEAST_READS = 2
"""How many reads of the process must have missed the write. A single wrong read necessarily comes
from one connection, so it does not point to that connection as the cause."""
MOST_ANOMALIES = 5
"""How many anomalies are examined. Each takes a pass over the reads of its key."""


def annotate_single_connection_anomalies(
    verdict: Verdict, checker: Checker, history: History | None
) -> Verdict:
    """Return a verdict whose anomalies say if all the wrong reads were those of one process."""
    # With any other checker or model, it is not known what reads mean.
    if not (history and verdict.anomalies and is_builtin_with_default_model(checker)):
        return verdict
    annotated = (
        _note_lone_observer(anomaly, history) for anomaly in verdict.anomalies[:MOST_ANOMALIES]
    )
    return replace(verdict, anomalies=(*annotated, *verdict.anomalies[MOST_ANOMALIES:]))


def _note_lone_observer(anomaly: Anomaly, history: History) -> Anomaly:
    """Add to the explanation if one process missed the write repeatedly, and no other did."""
    pair = _find_wrong_read_and_missed_write(anomaly)
    if pair is None:
        return anomaly
    wrong_read, write = pair
    if write.complete_index is None or write.complete_index > wrong_read.invoke_index:
        return anomaly

    began_after_write = history.invoke_index > write.complete_index
    later_reads = _select_reads_of_same_key(history, wrong_read) & began_after_write
    misses_write = _make_miss_test(wrong_read, write)
    miss_count = 0
    other_reads = 0
    has_node_shown_write = False
    for row in np.flatnonzero(later_reads).tolist():
        read = history[row]
        if read.process == wrong_read.process:
            if misses_write(read):
                miss_count += 1
        elif misses_write(read):
            return anomaly  # another process missed the write too
        else:
            other_reads += 1
            has_node_shown_write |= read.node == wrong_read.node

    # If no other client of its node saw the write, a stale read may be that node's fault.
    if miss_count < LEAST_READS or (anomaly.name == "stale-read" and not has_node_shown_write):
        return anomaly
    text = f"; only one connection saw this: process {wrong_read.process}, in {miss_count:,} reads"
    if other_reads:
        text += f", and none of the {other_reads:,} reads of other clients"
    return replace(anomaly, explanation=anomaly.explanation + text)


def _find_wrong_read_and_missed_write(anomaly: Anomaly) -> tuple[Operation, Operation] | None:
    """Return an anomaly's last read, with its first add to a set or else its last write."""
    if anomaly.name not in MISSED_DATA_ANOMALIES:
        return None

    successes = [operation for operation in anomaly.operations if operation.took_effect]
    successes.sort(key=lambda operation: operation.invoke_index)
    reads = [operation for operation in successes if operation.f == READ.name]
    writes = [operation for operation in successes if operation.f != READ.name]
    if not reads or not writes:
        return None

    missed_write = next((write for write in writes if write.f == ADD.name), writes[-1])
    return reads[-1], missed_write


def _select_reads_of_same_key(history: History, read: Operation) -> Booleans:
    """Return the successful reads of the key that one read has."""
    keys = history.key.codes().items
    has_same_key = np.isin(keys, keys[history.invoke_index == read.invoke_index])
    reads: Booleans = has_same_key & history.is_f(READ.name) & (history.outcome == OK_CODE)
    return reads


def _make_miss_test(wrong: Operation, write: Operation) -> Callable[[Operation], bool]:
    """Return a function that checks whether a read has missed the write.

    A read of a register has missed it if it returned the same value as the `wrong` read. A read of
    a set has missed it if its result lacks the added element.
    """
    if write.f != ADD.name:
        return lambda read: same(read.result, wrong.result)
    return lambda read: not (isinstance(read.result, list) and write.argument in read.result)
