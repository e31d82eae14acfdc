"""Reachability in a graph of operations, for histories with too many sessions for vector clocks.

A vector clock has a number for each session, and each timeout can begin a new session. So this
module sorts the graph topologically instead. The *rank* of a node is its position in that order,
and a path stays between the ranks of its two ends. An edge leads from its *tail* to its *head*.

A *query* asks which writes of a key are ancestors of a read, but not of the read's *source*, the
write that it returned. Each write that some query is about gets one bit. The bits are propagated
along the edges, but only up to the last query that needs them. The time therefore depends on how
stale the reads are, and the memory is linear.

For example, in write(1) -> write(2) -> read, the writes get the bits 0b01 and 0b10, and the read
collects 0b11. If it returned 1, the bits of its source, 0b01, are removed. What remains is
write(2).

Public methods take and return nodes, while the propagation works with ranks. It encodes a write as
one integer, its *code*: `key * number of nodes + rank`. Among sorted codes, the writes that a query
is about are a contiguous range.

The work has three layers, each of which calls the next:

1. `find_missed` decides how far back each query has to look.
2. `_find_latest_missed` splits the writes in those ranges into batches of `BITS`.
3. `_propagate_bits` answers the queries for one batch, in one pass over the edges.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

import numpy as np

from splitbrain.checkers.registers.causal_order.graphs import label_components
from splitbrain.checkers.shared.positions import Columns
from splitbrain.core.arrays import compute_suffix_minima, invert_order, mark_ranges
from splitbrain.core.columns import Booleans, Integers, order_by

BITS = 1 << 13
"""The batch size: how many writes get a bit in one pass, and how many nodes are visited before
unused bits are freed."""

_NO_SOURCE = -1
"""The source of a read that returned an initial value."""

_LOOKBACK_FACTOR = 4
"""When `Ancestry.find_missed` must repeat a query to cover earlier writes, it extends the range of
ranks this many times as far as necessary, so that fewer repetitions are needed."""

Pairs = tuple[Integers, Integers]
"""Two parallel arrays."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Queries(Columns):
    """Queries as parallel arrays."""

    number: Integers
    """The index of the read in the caller's arrays."""
    read_rank: Integers
    key: Integers
    source_rank: Integers
    """The rank of the source, which is a direct predecessor of the read, or `_NO_SOURCE`."""
    since_rank: Integers
    """The query is about the writes of `key` from this rank up to the read."""


class Ancestry:
    """The transitive closure of a graph. If there is a cycle, some of its edges are ignored.

    edges: the tails and the heads.
    hint: a preferred position for each node, which the ranks follow as far as the edges allow.
    others: further edges that the ranks must respect, but that are not part of the closure.
    """

    def __init__(self, edges: Pairs, hint: Integers, others: Pairs | None = None) -> None:
        self._constraints = edges if others is None else _concatenate_pairs(edges, others)
        self.rank, self.is_cyclic = _rank_topologically(self._constraints, hint)
        self._node_by_rank = invert_order(self.rank)

        # Keep the forward edges as ranks, sorted by head.
        tail = self.rank[edges[0]]
        head = self.rank[edges[1]]
        edge_indexes = order_by((head,))
        edge_indexes = edge_indexes[tail[edge_indexes] < head[edge_indexes]]
        self._tail_rank = tail[edge_indexes]
        self._head_rank = head[edge_indexes]

    def follows(self, later: Integers, earlier: Integers) -> Booleans:
        """Return, pair by pair, whether the earlier node precedes the later one."""
        # Treat each earlier node as the only write of a key, and the later node as a read of that
        # key without a source. The query then finds the write exactly if it is an ancestor.
        nodes = np.unique(earlier)
        no_source = np.full(len(later), _NO_SOURCE)
        since_start = np.zeros_like(no_source)
        reachable, _ = self._find_latest_missed(
            writes=(nodes, nodes), reads=(later, earlier), source=no_source, since_rank=since_start
        )

        is_reachable = np.zeros(len(later), np.bool_)
        is_reachable[reachable] = True
        return is_reachable

    def find_descendants(self, start: int, until: int) -> dict[int, int]:
        """Map each descendant of `start`, up to the rank of `until`, to its parent on a path."""
        span = slice(*np.searchsorted(self._head_rank, self.rank[[start, until]], side="right"))
        tails = self._node_by_rank[self._tail_rank[span]]
        heads = self._node_by_rank[self._head_rank[span]]
        parents = {start: start}
        for tail, head in zip(tails.tolist(), heads.tolist(), strict=True):
            if tail in parents and head not in parents:
                parents[head] = tail
        del parents[start]
        return parents

    def find_missed(self, writes: Pairs, reads: Pairs, source: Integers) -> Pairs:
        """Return pairs (index of a read, write of its key that precedes it but not its source).

        The read *missed* such a write. The write is an ancestor of the read, and yet the read
        returned the source's value, so the source must have overwritten it. Callers add an edge
        from each missed write to the source, and look for a cycle.

        There may be very many pairs, so those that cannot matter are left out. If all pairs
        together would form a cycle, so do those returned. A read that missed a descendant of its
        own source always gets a pair.

        The method first skips all writes that are ranked before the source, because their edges
        agree with the ranks. It then sorts the graph again with the edges found. If that may have
        moved a skipped write behind a source, it repeats the query further back, and so on.

        For example, the writes A and B are concurrent, and A is ranked first. Two reads follow
        both, and one returned A, the other B:

        1. The read of A missed B, which gives the edge B -> A. The query for the read of B skips A.
        2. With that edge, A is sorted after B, so the query for the read of B is repeated.
        3. It now finds A. The edge A -> B closes a cycle, and both pairs are returned.

        writes, reads: their nodes and their keys.
        source: for each read, the node whose value it returned, or -1 for an initial value.
        """
        read_node, read_key = reads
        has_source = source >= 0
        source_rank = self.rank[source]
        since_rank = np.where(has_source, source_rank + 1, 0)
        read_index, write = self._find_latest_missed(writes, reads, source, since_rank)

        # A read of an initial value that missed a write is a violation, and ends the search.
        while len(read_index) and has_source[read_index].all():
            edges = _concatenate_pairs(self._constraints, (write, source[read_index]))
            new_rank, is_cyclic = _rank_topologically(edges, self.rank)
            if is_cyclic:
                break

            # Each query must cover all the nodes that now come after its source.
            needed_rank = self._find_lowest_rank_from(source, new_rank)
            skipped_too_much = has_source & (needed_rank < np.minimum(since_rank, source_rank))
            repeated = np.flatnonzero(skipped_too_much)
            if not len(repeated):
                break

            lookback = _LOOKBACK_FACTOR * (source_rank[repeated] - needed_rank[repeated])
            since_rank[repeated] = np.maximum(0, source_rank[repeated] - lookback)
            index_in_repeated, new_write = self._find_latest_missed(
                writes,
                (read_node[repeated], read_key[repeated]),
                source[repeated],
                since_rank[repeated],
            )

            # Replace the earlier answers of the repeated queries.
            is_kept = ~np.isin(read_index, repeated)
            read_index = np.concatenate([read_index[is_kept], repeated[index_in_repeated]])
            write = np.concatenate([write[is_kept], new_write])
        return read_index, write

    def _find_lowest_rank_from(self, nodes: Integers, new_rank: Integers) -> Integers:
        """Return the lowest `self.rank` among each node and those that `new_rank` puts after it.

        For example, if the new order has the old ranks 0, 3, 1, 2, the result for the node with the
        old rank 3 is 1. A query with that source must now look back to rank 1.
        """
        old_ranks_in_new_order = self.rank[invert_order(new_rank)]
        return compute_suffix_minima(old_ranks_in_new_order)[new_rank[nodes]]

    def _find_latest_missed(
        self, writes: Pairs, reads: Pairs, source: Integers, since_rank: Integers
    ) -> Pairs:
        """Return pairs (index of a read, missed write) for the writes from `since_rank` on.

        A missed write is usually left out if it is an ancestor of another missed write.
        """
        write_node, write_key = writes
        read_node, read_key = reads
        codes = np.sort(self._encode(write_key, self.rank[write_node]))
        queries = _Queries(
            number=np.arange(len(source)),
            read_rank=self.rank[read_node],
            key=read_key,
            source_rank=np.where(source < 0, _NO_SOURCE, self.rank[source]),
            since_rank=since_rank,
        )
        queries = queries.take(order_by((queries.read_rank,)))

        # Keep only the writes that some query is about, sorted by rank.
        queries, low, high = self._select_queries(queries, codes)
        first_write_rank = self._decode_rank(codes[low])
        last_write_rank = self._decode_rank(codes[high - 1])
        codes = codes[mark_ranges(low, high, len(codes))]
        codes = codes[order_by((self._decode_rank(codes),))]

        # Begin with two empty arrays, so that there is something to join even without a batch.
        no_answers = source[:0], source[:0]
        answers = [no_answers]
        for offset in range(0, len(codes), BITS):
            batch = codes[offset : offset + BITS]
            ranks = self._decode_rank(batch)
            overlaps_batch = (first_write_rank <= ranks[-1]) & (last_write_rank >= ranks[0])
            pairs = self._propagate_bits(np.sort(batch), queries.take(overlaps_batch))
            read_index, write_rank = _unzip(pairs)
            answers.append((read_index, self._node_by_rank[write_rank]))
        return _concatenate_pairs(*answers)

    def _encode(self, key: Integers, rank: Integers) -> Integers:
        return key * len(self.rank) + rank

    def _decode_rank(self, codes: Integers) -> Integers:
        return codes % len(self.rank)

    def _select_queries(
        self, queries: _Queries, codes: Integers
    ) -> tuple[_Queries, Integers, Integers]:
        """Return the queries that are about any of the sorted codes, with `low` and `high`.

        Query i is about `codes[low[i] : high[i]]`.
        """
        low = np.searchsorted(codes, self._encode(queries.key, queries.since_rank))
        high = np.searchsorted(codes, self._encode(queries.key, queries.read_rank))
        has_writes = low < high
        return queries.take(has_writes), low[has_writes], high[has_writes]

    def _propagate_bits(self, codes: Integers, queries: _Queries) -> Iterator[tuple[int, int]]:
        """Yield pairs (number of a query, rank of a missed write) for one batch of writes.

        The codes are sorted, and the write `codes[i]` gets bit i. No node before the batch's first
        write matters, so a node is identified by its *slot*: its rank minus that of this write.

        For example, key x has the writes with the bits 0 and 1, and key y those with 2, 3 and 4. A
        query about all writes of y has `low_bit` 2 and `high_bit` 5. If its read has collected
        0b11101, that range is 0b111. Removing the source, say bit 2, leaves 0b110. The write with
        bit 4 is reported, and that with bit 3 too unless it is an ancestor of the former.
        """
        queries, low_bits, high_bits = self._select_queries(queries, codes)
        write_ranks = self._decode_rank(codes)
        first_rank = int(write_ranks.min())
        write_slots = write_ranks - first_rank
        read_slots = queries.read_rank - first_rank
        # A source before the first slot has none of these bits, so it is treated as no source.
        source_slots = np.maximum(queries.source_rank - first_rank, _NO_SOURCE)
        slot_count = max(int(write_slots.max()), int(read_slots[-1])) + 1

        # Only the nodes between a write and a query about it need to carry bits.
        carries_bits = mark_ranges(write_slots[low_bits], read_slots + 1, slot_count)
        tail_slots, head_slots = self._select_edges(first_rank, carries_bits)
        slots_to_free, free_after = _plan_freeing(carries_bits, tail_slots, head_slots, write_slots)

        # `bits[slot]` is the set of writes among a node and its ancestors. The extra item at the
        # end is `bits[_NO_SOURCE]`, and stays empty.
        bits = [0] * (slot_count + 1)
        slot_by_bit = write_slots.tolist()
        for bit, slot in enumerate(slot_by_bit):
            bits[slot] |= 1 << bit

        # Visit `BITS` slots at a time: follow their edges, answer their queries, and free memory.
        query_columns = queries.number, read_slots, source_slots, low_bits, high_bits
        for offset in range(0, slot_count, BITS):
            for tail, head in _slice_rows((tail_slots, head_slots), offset, by=head_slots):
                bits[head] |= bits[tail]

            due_queries = _slice_rows(query_columns, offset, by=read_slots)
            for number, read_slot, source_slot, low_bit, high_bit in due_queries:
                # `missed` has only the bits from `low_bit` up to `high_bit`, shifted down to 0.
                missed = (bits[read_slot] >> low_bit) & ((1 << (high_bit - low_bit)) - 1)
                if not missed:
                    continue
                missed &= ~(bits[source_slot] >> low_bit)

                # Report the latest write that is left, and remove it together with its ancestors.
                while missed:
                    latest_slot = slot_by_bit[low_bit + missed.bit_length() - 1]
                    yield number, first_rank + latest_slot
                    missed &= ~(bits[latest_slot] >> low_bit)

            for (slot,) in _slice_rows((slots_to_free,), offset, by=free_after):
                bits[slot] = 0

    def _select_edges(self, first_rank: int, carries_bits: Booleans) -> Pairs:
        """Return the edges between the slots that carry bits: tails and heads, sorted by head."""
        low, high = np.searchsorted(self._head_rank, [first_rank, first_rank + len(carries_bits)])
        tail_slots = self._tail_rank[low:high] - first_rank
        head_slots = self._head_rank[low:high] - first_rank
        tail_carries_bits = (tail_slots >= 0) & carries_bits[np.maximum(tail_slots, 0)]
        is_kept = tail_carries_bits & carries_bits[head_slots]
        return tail_slots[is_kept], head_slots[is_kept]


def _plan_freeing(
    carries_bits: Booleans, tail_slots: Integers, head_slots: Integers, write_slots: Integers
) -> Pairs:
    """Return the slots in the order in which to free their bits, and the slot after which to do so.

    The bits of a node are needed until its last successor has them. Those of a write are kept,
    since any query that reports the write needs them.
    """
    slot_count = len(carries_bits)
    never = slot_count + BITS
    needed_until = np.where(carries_bits, np.arange(slot_count), never)
    np.maximum.at(needed_until, tail_slots, head_slots)
    needed_until[write_slots] = never
    slots = order_by((needed_until,))
    return slots, needed_until[slots]


def _slice_rows(
    columns: tuple[Integers, ...], first: int, *, by: Integers
) -> Iterator[tuple[int, ...]]:
    """Return the rows of `columns` for which `first <= by < first + BITS`. `by` must be sorted."""
    span = slice(*np.searchsorted(by, [first, first + BITS]))
    return zip(*(column[span].tolist() for column in columns), strict=True)


def _unzip(pairs: Iterator[tuple[int, int]]) -> Pairs:
    """Return an array of the first items of the pairs, and one of their second items."""
    alternating = np.fromiter(chain.from_iterable(pairs), np.int64)
    return alternating[::2], alternating[1::2]


def _rank_topologically(edges: Pairs, hint: Integers) -> tuple[Integers, bool]:
    """Return ranks that grow along the edges, and whether cycles prevent that.

    Nodes are ranked in the order of the hint. If a node has ancestors that the hint puts later,
    these are moved in front of it.
    """
    hint_rank = invert_order(order_by((hint,)))
    tail = hint_rank[edges[0]]
    head = hint_rank[edges[1]]
    if (tail < head).all():
        return hint_rank, False

    # With the edges reversed, the numbers of the components put predecessors first.
    component = label_components(head, tail, len(hint_rank))
    final_rank = invert_order(order_by((component.astype(np.int64),)))
    is_cyclic = not (final_rank[tail] < final_rank[head]).all()
    return final_rank[hint_rank], is_cyclic


def _concatenate_pairs(*parts: Pairs) -> Pairs:
    left, right = map(np.concatenate, zip(*parts, strict=True))
    return left, right
