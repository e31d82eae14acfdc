"""Dependencies between transactions over lists, inferred from their reads (Elle, section 4).

Each appended element makes a new version of its list. `Versions` has the order of the elements that
reads show, and `States` the version that each read saw. The WW, WR and RW edges (see `cycles`)
follow from these two. An append is unseen if it took effect but no read shows it: it follows all
versions that were read, in an unknown order. An entry is an index in `Accesses.appends`.

For example, if the longest reads of the keys 0 and 1 are [a, b] and [c], then a, b and c have the
*positions* 0, 1 and 2, and `order.key_start` is [0, 2, 3]. `order.append_entry[1]` is the entry
that appended b. `state.length_before_txn` is the length of each read without its own transaction's
appends: it is 1 for a read of [a], which saw position 0 and missed position 1.

An edge leads from a transaction that must come first to one that must come later:

- WW leads from the writer of a version to the writer of the next version.
- WR leads from the writer of a version to its reader.
- RW leads from a reader to the writer of a version that it missed.

An ONWARD edge is no dependency by itself. It extends another edge through an auxiliary node: the
path `reader -RW-> auxiliary node -ONWARD-> writer` counts as a single RW dependency.

The *proof* of an edge is a number that tells the report from which element the edge follows.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.registers.causal_order import graphs
from splitbrain.checkers.transactions.accesses import Accesses
from splitbrain.checkers.transactions.cycles import (
    NONE,
    ONWARD,
    RW,
    WR,
    WW,
    Cycle,
    Edges,
    GraphBuilder,
)
from splitbrain.checkers.transactions.versions import States, Versions
from splitbrain.core.arrays import pair_neighbours, take_or
from splitbrain.core.columns import Integers

MAX_COMPONENTS = 100
"""Limit on the strongly connected components that are searched for violations of monotonic view."""

SHOWN = 8
"""Limit on the violations of monotonic view that are reported."""


def build_dependency_graph(
    accesses: Accesses,
    order: Versions,
    state: States,
    *,
    guess: Integers | None = None,
    has_time: bool = True,
) -> Edges:
    """Return the edges of the dependency graph, including process order and real-time order.

    No edges are returned if real time already shows that the graph has no cycle.

    The proof of an edge is the position of an element, or the encoded entry of an unseen append.

    accesses: the `reads` and the `appends` of all transactions. Each of the two has parallel
    arrays, among them `key` and `txn`. A transaction's number is its row, and also its node.
    guess: a time for each transaction, such as its start or its end. If it is given, the unseen
    appends to a key are assumed to have happened in the order of these times.
    has_time: whether the history has real-time order.
    """
    edges = GraphBuilder(len(accesses.history))
    reads_of_last_version = _add_seen(accesses, order, state, edges)
    _add_unseen(accesses, order, edges, reads_of_last_version, guess=guess)
    return edges.build_with_orders(accesses, has_time=has_time)


def _add_seen(accesses: Accesses, order: Versions, state: States, edges: GraphBuilder) -> Integers:
    """Add the edges of the versions that reads show; return the reads of a key's last version."""
    reads = accesses.reads
    # `edges.add` skips the edges that have `NONE` at one end.
    writer = np.where(
        order.is_order_reliable, _get_transactions(accesses, order.append_entry), NONE
    )
    _add_replacements(order, writer, edges)

    # A read follows the writer of its last element. The reads are handled in parts, so that the
    # temporary arrays fit into the processor's cache.
    parts = [part for part, _ in accesses.split_into_parts()]
    for part in parts:
        nonempty_reads = part.start + np.flatnonzero(state.length_before_txn[part] > 0)
        position = (
            order.key_start[reads.key[nonempty_reads]] + state.length_before_txn[nonempty_reads] - 1
        )
        edges.add(WR, writer[position], reads.txn[nonempty_reads], position)

    # A read precedes the writer of the next element. Only a transaction's first read of a key
    # counts, and only if it is sound, that is, not an anomaly by itself.
    reads_of_last_version = []
    for part in parts:
        first_reads = part.start + np.flatnonzero(state.is_sound[part] & state.is_first_read[part])
        position = order.key_start[reads.key[first_reads]] + state.length_before_txn[first_reads]
        has_next = position < order.key_start[reads.key[first_reads] + 1]
        edges.add(
            RW, reads.txn[first_reads[has_next]], writer[position[has_next]], position[has_next]
        )
        reads_of_last_version.append(first_reads[~has_next])
    return np.concatenate(reads_of_last_version)


def _add_replacements(order: Versions, writer: Integers, edges: GraphBuilder) -> None:
    """Add WW edges between the writers of consecutive versions.

    writer: for each position, the transaction that appended its element, or `NONE`.
    """
    with_writer = np.flatnonzero(writer >= 0)
    is_same_key = np.diff(order.key[with_writer]) == 0
    later = with_writer[1:][is_same_key]
    edges.add(WW, writer[with_writer[:-1][is_same_key]], writer[later], later)


def encode_write_proof(entry: Integers) -> Integers:
    """Convert an index in `Accesses.appends` to the proof of an edge.

    Proofs from 0 on are indexes of elements, and -1 is `NONE`. So appends use the numbers from -2
    down.
    """
    return -2 - entry


def decode_write_proof(proof: int) -> int:
    """Return the index in `Accesses.appends` that `encode_write_proof` was given."""
    return -2 - proof


def is_write_proof(proof: int) -> bool:
    """Return whether a proof comes from `encode_write_proof`."""
    return proof < NONE


def _get_transactions(accesses: Accesses, entry: Integers) -> Integers:
    """Return the transaction of each append; `NONE` where the entry is `NONE`."""
    return take_or(accesses.appends.txn, entry, default=NONE)


def _add_unseen(
    accesses: Accesses,
    order: Versions,
    edges: GraphBuilder,
    last_reads: Integers,
    *,
    guess: Integers | None,
) -> None:
    """Order appends that took effect, but that no read shows, after all versions that were read.

    last_reads: the reads of their key's last version.

    For example, T1 appends a, T2 reads [a], and T3 and T4 append elements that nobody reads. Then
    T3 and T4 each get a WW edge from T1 and an RW edge from T2. Only a `guess` orders T3 and T4.
    """
    entry = order.unseen_appends
    if not len(entry):
        return

    entry = _keep_one_per_key_and_transaction(accesses, entry)
    key = accesses.appends.key[entry]
    txn = accesses.appends.txn[entry]

    # These appends follow the writer of the key's last version.
    keys, replaced_version = np.unique(key, return_inverse=True)
    ends = order.key_start[keys + 1]
    has_versions = ends > order.key_start[keys]
    last_writer = np.full(len(keys), NONE, np.int64)
    last_writer[has_versions] = _get_transactions(
        accesses, order.append_entry[ends[has_versions] - 1]
    )
    edges.add(WW, last_writer[replaced_version], txn, encode_write_proof(entry))

    # They also follow the readers of that version, which is numbered by its index in `keys`.
    # "Anti-dependency" is Adya's name for an RW edge.
    last_reads = last_reads[np.isin(accesses.reads.key[last_reads], keys)]
    reader = accesses.reads.txn[last_reads]
    read_version = np.searchsorted(keys, accesses.reads.key[last_reads])
    edges.add_anti_dependencies(
        (reader, read_version), (txn, replaced_version), encode_write_proof(entry), len(keys)
    )
    if guess is not None:
        before, after = _pair_by_time(accesses, entry, guess)
        edges.add(
            WW, accesses.appends.txn[before], accesses.appends.txn[after], encode_write_proof(after)
        )


def _keep_one_per_key_and_transaction(accesses: Accesses, entry: Integers) -> Integers:
    """Return each transaction's first of these appends to each key, sorted by key."""
    pairs = accesses.appends.key[entry] * len(accesses.history) + accesses.appends.txn[entry]
    _, first_of_pair = np.unique(pairs, return_index=True)
    return entry[first_of_pair]


def _pair_by_time(
    accesses: Accesses, entry: Integers, moment: Integers
) -> tuple[Integers, Integers]:
    """Return pairs of appends to one key whose transactions have consecutive moments.

    entry: the appends to consider.
    """
    appends = accesses.appends
    earlier, later = pair_neighbours(appends.key[entry], by=moment[appends.txn[entry]])
    return entry[earlier], entry[later]


def find_nonmonotonic_views(
    accesses: Accesses, order: Versions, state: States, *, guess: Integers | None = None
) -> Iterator[Cycle]:
    """Yield cycles in which a read missed a write that its transaction already depended on.

    Monotonic view means that a transaction keeps seeing what it has seen (Adya 1999, section
    4.2.1). G-monotonic is a cycle with a single RW edge, from a read that follows an operation
    which depends on the write that the read missed. So each operation of a transaction is a node of
    its own: to read an old state first and a newer one later does not violate monotonic view.

    guess: as in `build_dependency_graph`.
    """
    edges, owner = _build_operation_graph(accesses, order, state, guess=guess)
    shown = 0
    # RW edges cost 1 and all others 0, so the search prefers cycles with few RW edges.
    components = graphs.find_strong_components(edges.with_costs(edges.kind == RW))
    for component in components[:MAX_COMPONENTS]:
        if component.cost.any() and shown < SHOWN:
            cycle = Cycle.of(edges, graphs.shortest_cycle(component), owner)
            # A cycle that passes a transaction twice is not "simple". It contains a cycle without
            # RW edges (G0 or G1c), which is reported under that name instead.
            if cycle.is_simple and sum(step.kind == RW for step in cycle.steps) == 1:
                shown += 1
                yield cycle


def _build_operation_graph(
    accesses: Accesses, order: Versions, state: States, *, guess: Integers | None
) -> tuple[Edges, Integers]:
    """Return the edges of an `_OperationGraph`, and the transaction of each node."""
    graph = _OperationGraph(accesses, order, state)
    graph.add_program_order()
    graph.add_consecutive_versions()
    graph.add_unseen_appends(guess)
    graph.add_versions_read()
    graph.add_versions_missed()
    return graph.edges.build(), graph.list_owners()


class _OperationGraph:
    """A dependency graph with a node for each transaction, and for each of its reads and appends.

    WW and WR edges start at the node of a whole transaction, and RW edges at that of a single read.
    Each key has an auxiliary node that leads to the transactions of its unseen appends.
    """

    def __init__(self, accesses: Accesses, order: Versions, state: States) -> None:
        self._accesses = accesses
        self._order = order
        self._state = state
        self.edges = GraphBuilder(len(accesses.history))
        self._read_node = self.edges.add_nodes(len(accesses.reads.txn))
        self._append_node = self.edges.add_nodes(len(accesses.appends.txn))
        self._key_node = self.edges.add_nodes(accesses.key_limit)
        self._entry = np.where(order.is_order_reliable, order.append_entry, NONE)
        """By position, the entry that appended it; `NONE` if that or the order is not known."""
        self._writer = _get_transactions(accesses, self._entry)
        """By position, the transaction of that entry."""
        self._next_position = order.key_start[accesses.reads.key] + state.length_before_txn
        """By read, the position after the last element that it saw."""

    def list_owners(self) -> Integers:
        """Return the transaction of each node, or `NONE` for the node of a key."""
        accesses = self._accesses
        rows = np.arange(len(accesses.history))
        no_owners = np.full(accesses.key_limit, NONE)
        return np.concatenate([rows, accesses.reads.txn, accesses.appends.txn, no_owners])

    def add_program_order(self) -> None:
        """Link each read or append to the next one of its transaction."""
        reads = self._accesses.reads
        appends = self._accesses.appends
        txn = np.concatenate([reads.txn, appends.txn])
        earlier, later = pair_neighbours(txn, by=np.concatenate([reads.index, appends.index]))
        nodes = np.concatenate([self._read_node, self._append_node])
        self.edges.add(ONWARD, nodes[earlier], nodes[later])

    def add_consecutive_versions(self) -> None:
        """Add WW edges from the writer of each element to the append of the next one."""
        key = self._order.key
        position = 1 + np.flatnonzero((key[1:] == key[:-1]) & (self._entry[1:] != NONE))
        self._add_edges_to_appends(self._writer[position - 1], self._entry[position], position)

    def add_unseen_appends(self, guess: Integers | None) -> None:
        """Add WW edges from the last version of each key to its unseen appends."""
        order = self._order
        appends = self._accesses.appends
        key = appends.key[order.unseen_appends]
        last_position = order.key_start[key + 1] - 1
        has_versions = last_position >= order.key_start[key]
        entry = order.unseen_appends[has_versions]
        self._add_edges_to_appends(
            self._writer[last_position[has_versions]], entry, encode_write_proof(entry)
        )

        if guess is not None:
            earlier, later = _pair_by_time(self._accesses, order.unseen_appends, guess)
            self._add_edges_to_appends(appends.txn[earlier], later, encode_write_proof(later))

    def add_versions_read(self) -> None:
        """Add WR edges to each read from the writer of the last element that it saw."""
        read = np.flatnonzero(self._state.length_before_txn > 0)
        position = self._next_position[read] - 1
        reader = self._accesses.reads.txn[read]
        self._add_dependencies(WR, self._writer[position], reader, self._read_node[read], position)

    def add_versions_missed(self) -> None:
        """Add RW edges from each read to the writer of the next element, or to unseen appends."""
        order = self._order
        reads = self._accesses.reads
        appends = self._accesses.appends
        # A key has no order of versions if its reads conflict, as [a, b] and [b, a] do.
        is_ordered_key = np.ones(self._accesses.key_limit, np.bool_)
        is_ordered_key[reads.key[order.conflicting_reads]] = False
        has_order = is_ordered_key[reads.key]
        has_next = self._next_position < order.key_start[reads.key + 1]

        read = np.flatnonzero(has_order & has_next)
        is_own_append = self._writer[self._next_position[read]] == reads.txn[read]
        read = read[~is_own_append]
        position = self._next_position[read]
        self.edges.add(RW, self._read_node[read], self._writer[position], position)

        # A read of the last version missed all unseen appends. Going through the key's node saves
        # an edge for each pair of such a read and such an append.
        last_read = np.flatnonzero(has_order & ~has_next)
        self.edges.add(RW, self._read_node[last_read], self._key_node[reads.key[last_read]])
        entry = order.unseen_appends
        self.edges.add(
            ONWARD,
            self._key_node[appends.key[entry]],
            appends.txn[entry],
            encode_write_proof(entry),
        )

    def _add_edges_to_appends(self, tail: Integers, entry: Integers, proof: Integers) -> None:
        txn = self._accesses.appends.txn[entry]
        self._add_dependencies(WW, tail, txn, self._append_node[entry], proof)

    def _add_dependencies(
        self, kind: int, tail: Integers, txn: Integers, operation_node: Integers, proof: Integers
    ) -> None:
        """Add edges from each transaction in `tail` to `txn`, and to `operation_node`.

        `operation_node` is the read or append of `txn` that depends on `tail`. Neither edge is
        added where `tail` and `txn` are the same transaction.
        """
        self.edges.add(kind, tail, txn, proof)
        self.edges.add(kind, np.where(tail == txn, NONE, tail), operation_node, proof)
