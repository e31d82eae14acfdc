"""Find the last write of a key in the part of a chain that a vector clock covers.

An *entry* is an operation or a transaction, and has a *position* in its *chain* (see `clocks.py`).
The writes are sorted by key, chain and position, so that each question is one binary search.
"""

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.registers.causal_order.clocks import Clocks
from splitbrain.core.columns import Integers

_READS_AT_ONCE = 1 << 15
"""Reads processed at a time, so that their clocks fit into the processor's cache."""


class WriteIndex:
    """The writes of all keys.

    writer, key: for each write, its entry and its key.
    chain, position: by entry.
    """

    def __init__(
        self, writer: Integers, key: Integers, chain: Integers, position: Integers
    ) -> None:
        self._chain_count = int(chain.max(initial=0)) + 1
        # This exceeds every component of a clock, so the packed ranges of chains do not overlap.
        self._slots_per_chain = int(position.max(initial=0)) + 2
        packed = self._pack(key, chain[writer], position[writer])
        order = np.argsort(packed, kind="stable")
        # A search that finds no earlier write ends at the index -1, whose item is in no range.
        self._packed: Integers = np.append(packed[order], -1)
        self._writer = writer[order]

    def _pack(self, key: Integers, chain: Integers | int, position: Integers | int) -> Integers:
        """Pack a key, a chain and a position into one integer that sorts in this order."""
        return (key * self._chain_count + chain) * self._slots_per_chain + position

    def find_last(
        self, key: Integers, chain: Integers | int, since: Integers | int, until: Integers
    ) -> tuple[Integers, Integers]:
        """Find for each key its last write in a chain with `since <= position < until`.

        Returns the indexes of the keys that have such a write, and the writers.
        """
        chain_start = self._pack(key, chain, 0)
        last = np.searchsorted(self._packed[:-1], chain_start + until) - 1
        found = np.flatnonzero(self._packed[last] >= chain_start + since)
        return found, self._writer[last[found]]

    def find_missed(
        self, clocks: Clocks, reader: Integers, key: Integers, source: Integers
    ) -> tuple[Integers, Integers]:
        """Return pairs (index of a read, writer of its key that precedes it but not its source).

        Only the last such writer in each chain is listed, since it follows the others.

        reader, key, source: by read. The source of an initial value is negative.
        """
        by_key = np.argsort(key, kind="stable")
        reads = [by_key[:0]]
        writers = [self._writer[:0]]
        for start in range(0, len(by_key), _READS_AT_ONCE):
            part = by_key[start : start + _READS_AT_ONCE]
            # Transpose the clocks, so that each row holds the components of one chain.
            known_to_readers = np.ascontiguousarray(clocks.get_vectors(reader[part]).T)
            known_to_sources = np.ascontiguousarray(_compute_source_clocks(clocks, source[part]).T)

            # The missed writes lie between the clock of the source and that of the read.
            for chain, (since, until) in enumerate(
                zip(known_to_sources, known_to_readers, strict=True)
            ):
                ahead = np.flatnonzero(until > since)
                found, writer = self.find_last(key[part[ahead]], chain, since[ahead], until[ahead])
                reads.append(part[ahead[found]])
                writers.append(writer)
        return np.concatenate(reads), np.concatenate(writers)


def _compute_source_clocks(clocks: Clocks, source: Integers) -> NDArray[np.int32]:
    """Return the clock of each source, raised so that it counts the source itself.

    The clock of an initial value is all zeros.
    """
    with_writer = np.flatnonzero(source >= 0)
    writers = source[with_writer]
    source_clocks = np.zeros((len(source), clocks.chain_count), np.int32)
    source_clocks[with_writer] = clocks.get_vectors(writers)
    source_clocks[with_writer, clocks.chain[writers]] += 1
    return source_clocks
