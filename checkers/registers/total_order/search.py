"""Search for one order of all operations that explains all reads.

The problem is NP-complete (Gibbons and Korach 1997). It is also that of serializability, for
transactions of one operation each that keep the order of their sessions. So this module only
translates: each *entry* of `Accesses` becomes a step of `transactions/serial_order.py`, which
searches, and the steps of a refutation become entries again.
"""

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.causal_order.reads_from import INITIAL, Accesses
from splitbrain.checkers.registers.real_time import measure_spans
from splitbrain.checkers.transactions.serial_order import SerialOrder, Steps, split_by_group
from splitbrain.core.columns import Integers


def find_refutation(past: Past, budget: int) -> Integers | None:
    """Return entries that no order explains even by themselves, or None if all have an order.

    Raises: GaveUpError after `budget` steps.
    """
    spans = measure_spans(past.accesses)
    # Real time does not bind the order, but is the best guess at it.
    goals = np.argsort(spans.visible, kind="stable").tolist()
    proof = SerialOrder(_build_steps(past, spans.key), budget).find_refutation(goals)
    return None if proof is None else _complete_proof(past.accesses, proof)


def _build_steps(past: Past, key: Integers) -> Steps:
    """Return a step for each entry. key: that of each entry, numbered from 0 without gaps."""
    accesses = past.accesses
    initial_step = len(accesses)
    step_count = initial_step + 1
    key_count = int(key.max()) + 1

    # The initial values are numbered like their keys, and the written ones follow.
    writes = np.flatnonzero(accesses.writes)
    value_written = key_count + np.cumsum(accesses.writes) - 1
    latest_reads_first = np.flatnonzero(accesses.reads)[::-1]
    value_read = np.where(accesses.source == INITIAL, key, value_written[accesses.source])

    same_time = [0] * step_count  # so that no step ends before another begins
    return Steps(
        begun=same_time,
        ended=[*same_time[:initial_step], -1],
        predecessors=split_by_group(*_list_forced_pairs(past), step_count),
        writes=split_by_group(value_written[writes], writes, step_count),
        key=[*range(key_count), *key[writes].tolist()],
        writer=[initial_step] * key_count + writes.tolist(),
        readers=split_by_group(
            latest_reads_first, value_read[latest_reads_first], key_count + len(writes)
        ),
    )


def _list_forced_pairs(past: Past) -> tuple[Integers, Integers]:
    """Return pairs of entries whose order is given, as the earlier ones and the later ones.

    A refutation has every entry that the search passes while it goes back along a session. So it
    is first offered a shortcut, as in a skip list: the entry at position 12 follows that at 8,
    which follows that at 0.
    """
    order = past.program.order
    position = past.program.position[order]
    lowest_bit = position & -position
    with_shortcut = np.flatnonzero(lowest_bit > 1)
    shortcuts = order[with_shortcut - lowest_bit[with_shortcut]]

    with_previous = np.flatnonzero(past.previous >= 0)
    readers, sources = past.edges
    return (
        np.concatenate([shortcuts, past.previous[with_previous], sources]),
        np.concatenate([order[with_shortcut], with_previous, readers]),
    )


def _complete_proof(accesses: Accesses, proof: set[int]) -> Integers:
    """Add the entries without which those of a refutation would mean something else.

    A read needs the write that it returned. A write of unknown outcome needs a read of its value,
    since nothing else shows that it took effect.
    """
    source = accesses.source
    reads = np.flatnonzero(source >= 0)
    first_reader = np.full(len(accesses), len(accesses))
    np.minimum.at(first_reader, source[reads], reads)

    pending = list(proof)
    while pending:
        entry = pending.pop()
        needed = [source[entry], first_reader[entry] if accesses.unknown[entry] else -1]
        missing = {int(other) for other in needed if 0 <= other < len(accesses)} - proof
        proof |= missing
        pending += missing
    return np.array(sorted(proof), np.int64)
