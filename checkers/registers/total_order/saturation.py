"""Find edges that every total order must have, as far as two rules show them.

A read of w1 precedes any write that overwrote w1. So for two writes w1 and w2 of a key: if w2
precedes a read of w1, it precedes w1; and if w2 follows w1, it follows all reads of w1. Both rules
are applied until nothing new follows. A cycle proves that there is no order; the absence of one
does not prove that there is (Zennou and others, "Gradual consistency checking", CAV 2019).

For example, session A writes 1 and then reads 2, and session B writes 2 and then reads 1. In A,
write(1) precedes a read of 2, so the first rule puts it before write(2). In B, the same rule puts
write(2) before write(1). That is a cycle, so the history is not sequentially consistent.

`Accesses` holds the operations in parallel arrays, and an *entry* is an index into them. The
*source* of a read is the entry that wrote its value, or negative for the initial value.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import (
    DerivedEdges,
    Past,
    approximate_order,
    find_missed_writes,
    find_preceding_values,
)
from splitbrain.checkers.registers.causal_order.clocks import Clocks
from splitbrain.checkers.registers.causal_order.graphs import find_cyclic_components, shortest_cycle
from splitbrain.checkers.registers.causal_order.reads_from import Accesses
from splitbrain.core.columns import Integers, expand_ranges

_MAX_ROUNDS = 30
"""How often the rules are applied at most. The later search for a total order has to do without the
edges that further rounds would find."""


class Saturation:
    """Extends causal order by the edges that follow from it.

    past: the order so far. Causal order puts each operation after the earlier ones of its session,
    and each read after its source. `past.clocks` are its vector clocks, which tell whether one
    entry precedes another, and which entries are in or after a cycle (`cyclic`).
    """

    def __init__(self, past: Past) -> None:
        self._accesses = past.accesses
        self.past = past
        self._derived = DerivedEdges(past.accesses)

    def run(self) -> bool:
        """Replace `past` with the extended order, and return whether that has no cycle.

        Raises: ClocksTooLarge if the vector clocks do not fit into memory.
        """
        for _ in range(_MAX_ROUNDS):
            if len(self.past.clocks.cyclic):
                return False
            if not self._derive():
                return True
            self.past = self._derived.build_past()
        return not len(self.past.clocks.cyclic)

    def _derive(self) -> bool:
        """Add the edges that follow from the order so far; return whether there were any."""
        accesses = self._accesses
        clocks = self.past.clocks

        # First rule: a write that precedes a read also precedes the read's source.
        # `missed` has the pairs of a read and a write of its key that still lack this edge.
        missed = find_missed_writes(accesses, clocks, np.flatnonzero(accesses.reads))
        source = accesses.source[missed.read]
        # A read of an initial value has no source. The second rule orders it before the writes of
        # its key, which yields a cycle if one of them precedes the read.
        has_writer = source >= 0

        # Second rule: a write that follows a read's source also follows the read.
        read, write = _order_reads_before_overwrites(accesses, clocks)

        # Each new edge leads from `before` to `after`. It was inferred from the path from `start`
        # to `end`, which is kept for the proof.
        self._derived.add(
            before=np.concatenate([missed.write[has_writer], read]),
            after=np.concatenate([source[has_writer], write]),
            start=np.concatenate([missed.write[has_writer], accesses.source[read]]),
            end=np.concatenate([missed.read[has_writer], write]),
        )
        return bool(has_writer.any() or len(read))

    def build_proof(self) -> Integers:
        """Return a set of entries that cannot be ordered, even without the rest of the history.

        Call this only after `run` has found a contradiction.
        """
        # Look for a cycle that is easy to explain: an edge within a session costs 0, one from a
        # source to its read 1, and a derived edge 2.
        edges = self.past.build_graph((self._derived.before, self._derived.after, 2))
        components = find_cyclic_components(edges, approximate_order(self._accesses))
        cycle = shortest_cycle(components[0])

        # Add the entries on the paths from which the cycle's derived edges were inferred.
        steps = zip(cycle, [*cycle[1:], cycle[0]], strict=True)
        return self._add_sources({*cycle, *self._derived.collect_proof(steps)})

    def _add_sources(self, entries: set[int]) -> Integers:
        """Add the writers of values read, and a read of each write with an unknown outcome.

        The proof must stand alone: a read needs the write that it returned, and only a read shows
        that a write with an unknown outcome took effect.
        """
        accesses = self._accesses
        pending = list(entries)
        while pending:
            entry = pending.pop()
            needed = {int(accesses.source[entry])} if accesses.source[entry] >= 0 else set()
            if accesses.unknown[entry]:
                readers = np.flatnonzero(accesses.source == entry).tolist()
                if entries.isdisjoint(readers):
                    needed.update(readers[:1])
            pending += needed - entries
            entries |= needed
        return np.array(sorted(entries), np.int64)


def _order_reads_before_overwrites(accesses: Accesses, clocks: Clocks) -> tuple[Integers, Integers]:
    """Return pairs (read, write) in which the write follows the source, but not yet the read.

    The clocks divide the entries into ordered *chains*, usually one for each session. In each
    chain, only the last read of a value and the last value before a write are used. The other pairs
    follow by transitivity.
    """
    last_reads, values_read = _find_last_reads(accesses, clocks)
    all_reads = []
    all_writes = []
    for overwriters, overwritten_values in find_preceding_values(accesses, clocks):
        # Pair each write with every read of the value that it overwrote.
        first_read = np.searchsorted(values_read, overwritten_values)
        read_count = np.searchsorted(values_read, overwritten_values, side="right") - first_read
        reads = last_reads[expand_ranges(first_read, read_count)]
        writes = np.repeat(overwriters, read_count)

        # A compare-and-set can be both the read and the write of a pair.
        is_new = (reads != writes) & ~clocks.follows(later=writes, earlier=reads)
        all_reads.append(reads[is_new])
        all_writes.append(writes[is_new])
    return np.concatenate(all_reads), np.concatenate(all_writes)


def _find_last_reads(accesses: Accesses, clocks: Clocks) -> tuple[Integers, Integers]:
    """Return the last read of each value in each chain, and the values, sorted by value.

    A value is identified by the entry that wrote it. Initial values are numbered after the entries,
    by key.
    """
    reads = np.flatnonzero(accesses.reads)
    initial_value = len(accesses) + accesses.key
    values = np.where(accesses.source >= 0, accesses.source, initial_value)[reads]
    by_value_chain_and_position = np.lexsort((clocks.position[reads], clocks.chain[reads], values))
    reads = reads[by_value_chain_and_position]
    values = values[by_value_chain_and_position]

    is_last = np.ones(len(reads), np.bool_)
    is_last[:-1] = (np.diff(values) != 0) | (np.diff(clocks.chain[reads]) != 0)
    return reads[is_last], values[is_last]
