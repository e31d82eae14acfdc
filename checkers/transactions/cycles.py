"""The dependency graph of transactions (Adya 1999, section 4), and its cycles.

An edge means that the tail must precede the head:

- WW: the head replaced a version that the tail wrote.
- WR: the head read what the tail wrote.
- RW: the head replaced what the tail read.
- RWW: the tail read a version and replaced it, and the head replaced that version too. Unless an
  update was lost, the head's write came after the tail's.
- PROCESS: the same process executed both.
- REALTIME: the tail completed before the head was invoked.

Transactions are rows of the history. Auxiliary nodes stand for many edges at once, such as those
from all transactions completed by some moment. An ONWARD edge out of an auxiliary node continues
the edge that led there: T1 -RW-> auxiliary -ONWARD-> T2 means T1 -RW-> T2.

The *proof* of an edge is a number by which the caller can later find the read or write that shows
the edge. This module only passes it on.

A cycle means that no serial order exists. Its edges decide its class, as Jepsen's Elle names it:

    G0                  only WW
    G1c                 WR, and perhaps WW
    G-single-item       one RW edge, or none but some RWW
    G-nonadjacent-item  several RW edges, of which no two are adjacent
    G2-item             two adjacent RW edges

Serializability forbids all cycles. Snapshot isolation allows only G2-item (Cerone and Gotsman, JACM
2018, theorem 4.3). An example is write skew: T1 reads x and writes y, while T2 reads y and writes
x. If neither sees the other's write, the cycle is T1 -RW-> T2 -RW-> T1.

`GraphBuilder` collects the edges, and `find_cycles` searches them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.registers.causal_order import graphs
from splitbrain.checkers.transactions.accesses import Accesses
from splitbrain.checkers.transactions.real_time import fits_real_time
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import Booleans, Codes, Integers, lengths_to_offsets
from splitbrain.core.history import OPEN, History
from splitbrain.util.resource_limits import give_back_memory

Kinds = NDArray[np.int8]
WW, WR, RW, RWW, PROCESS, REALTIME, ONWARD = range(7)
EDGE_NAMES = {WW: "ww", WR: "wr", RW: "rw", RWW: "rw", PROCESS: "process", REALTIME: "realtime"}
"""The names of edges in reports."""
NONE = -1
"""No transaction, or no proof."""

MAX_COMPONENTS = 8
"""Limit on the strongly connected components that are searched for a cycle of each class."""

_MAX_EDGES_WITHOUT_SCIPY = 500_000
"""A graph with at most this many edges is first sorted topologically in plain Python, which takes
less time than importing scipy."""

_TRIM_MEMORY_ABOVE = 50_000
"""With more transactions than this, freed memory is returned to the operating system before the
edges are collected."""

_CLASSES: Sequence[tuple[int, ...]] = ((WW,), (WW, WR), (WW, WR, RWW, RW))
"""The kinds of edges that each search may use: for G0, for G1c, and for cycles with RW edges.
The search looks for cycles that contain the last kind in the tuple, such as WR for G1c."""
_ORDERS: Sequence[int | None] = (None, PROCESS, REALTIME)
"""Each class is searched by itself, then with process order, then with real-time order."""
_SUFFIX = {None: "", PROCESS: "-process", REALTIME: "-realtime"}

Versioned = tuple[Integers, Integers]
"""Transactions, and the number of a version for each."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Edges:
    """Edges as columns.

    Numbers have 32 bits, which halves the memory and is enough for the rows of a history.
    """

    tail: Codes
    head: Codes
    kind: Kinds
    proof: Codes
    """Number of the evidence for an edge, `NONE` if its kind is enough."""
    transactions: int
    """Nodes below this number are rows of the history."""

    def take(self, rows: Integers | Booleans) -> Edges:
        names = ("tail", "head", "kind", "proof")
        return replace(self, **{name: getattr(self, name)[rows] for name in names})

    def with_costs(self, cost: Booleans) -> graphs.Edges:
        """Return the edges for a search of the cheapest cycle. cost: which edges cost 1, not 0."""
        return graphs.Edges(tail=self.tail, head=self.head, cost=cost.astype(np.int64))


class _DerivedGraph(NamedTuple):
    """A graph in which each edge is a copy of an edge of the dependency graph."""

    edges: Edges
    original_edge: Integers
    """For each edge, the index of the edge that it copies."""

    @classmethod
    def unchanged(cls, edges: Edges) -> _DerivedGraph:
        return cls(edges, np.arange(len(edges.tail)))


class GraphBuilder:
    """Collects edges. nodes: the number of nodes so far, auxiliary ones included."""

    def __init__(self, transactions: int) -> None:
        if transactions > _TRIM_MEMORY_ABOVE:
            give_back_memory()
        self.nodes = transactions
        self._transactions = transactions
        self._tails: list[Codes] = []
        self._heads: list[Codes] = []
        self._kinds: list[Kinds] = []
        self._proofs: list[Codes] = []

    def add(self, kind: int, tail: Integers, head: Integers, proof: Integers | int = NONE) -> None:
        """Add edges, except loops and those with a missing end."""
        kept = (tail != head) & (tail >= 0) & (head >= 0)
        proofs = np.broadcast_to(np.asarray(proof, np.int32), tail.shape)
        self._tails.append(tail[kept].astype(np.int32))
        self._heads.append(head[kept].astype(np.int32))
        self._kinds.append(np.full(int(kept.sum()), kind, np.int8))
        self._proofs.append(proofs[kept])

    def add_nodes(self, count: int) -> Integers:
        first = self.nodes
        self.nodes = self.nodes + count
        return np.arange(first, self.nodes)

    def add_anti_dependencies(
        self, reads: Versioned, writes: Versioned, proof: Integers, versions: int
    ) -> None:
        """Order the readers of a version before the transactions that wrote a later one.

        An *updater* of a version both read and replaced it, while a *blind writer* replaced it
        without reading it. An updater must not get a path to itself, so it needs other edges than
        a transaction that only read.

        reads, writes: transactions, each with the number of the version that it read or replaced,
        at most once. The writes are sorted by version.
        proof: the proof for each write.
        versions: the number of versions.
        """
        reader, read_version = reads
        writer, replaced_version = writes
        only_read = ~self._are_among(reads, writes)
        is_updater = self._are_among(writes, reads)
        is_blind = ~is_updater

        # A transaction that only read a version precedes all that replaced it.
        to_all_writers = self.add_nodes(versions)
        self.add(RW, reader[only_read], to_all_writers[read_version[only_read]])
        self.add(ONWARD, to_all_writers[replaced_version], writer, proof)

        # An updater precedes the blind writers.
        to_blind_writers = self.add_nodes(versions)
        self.add(RW, reader[~only_read], to_blind_writers[read_version[~only_read]])
        self.add(
            ONWARD, to_blind_writers[replaced_version[is_blind]], writer[is_blind], proof[is_blind]
        )

        updater = writer[is_updater]
        updated_version = replaced_version[is_updater]
        self._add_lost_updates(updater, updated_version, proof[is_updater])

        # One updater of each version also gets direct RWW edges to the blind writers. Unlike RW,
        # these never count as adjacent RW edges, so they expose more cycles that snapshot isolation
        # forbids.
        updater_by_version = np.full(versions, NONE, np.int64)
        updater_by_version[updated_version] = updater
        tail = updater_by_version[replaced_version[is_blind]]
        self.add(RWW, tail, writer[is_blind], proof[is_blind])

    def _are_among(self, pairs: Versioned, others: Versioned) -> Booleans:
        """Return which pairs of a transaction and a version also occur in `others`."""
        txn, version = pairs
        other_txn, other_version = others
        size = self._transactions
        return np.isin(version * size + txn, other_version * size + other_txn)

    def _add_lost_updates(self, updater: Integers, version: Integers, proof: Integers) -> None:
        """Add edges in both directions between neighbours that updated the same version.

        Each has replaced what the other read, so the two form a cycle. The arrays are sorted by
        version, and neighbours are consecutive entries in them.
        """
        first = np.flatnonzero(version[1:] == version[:-1])
        second = first + 1
        self.add(RW, updater[first], updater[second], proof[second])
        self.add(RW, updater[second], updater[first], proof[first])

    def build_with_orders(self, accesses: Accesses, *, has_time: bool) -> Edges:
        """Return the edges with the order of each process and, with `has_time`, real-time order.

        As a shortcut, the result is empty if each transaction can be given a moment during its
        execution so that all edges point forward in time. There is then no cycle to search for.
        """
        self.add_process_order(accesses)
        if has_time:
            parts = zip(self._tails, self._heads, strict=True)
            if fits_real_time(accesses.history, parts, self.nodes):
                none = np.zeros(0, np.int32)
                return Edges(
                    tail=none,
                    head=none,
                    kind=np.zeros(0, np.int8),
                    proof=none,
                    transactions=self._transactions,
                )
            self.add_realtime(
                accesses.history,
                np.flatnonzero(~accesses.aborted),
                np.flatnonzero(accesses.committed),
            )
        return self.build()

    def add_process_order(self, accesses: Accesses) -> None:
        """Order the transactions of each process that took effect."""
        history = accesses.history
        rows = np.flatnonzero(~accesses.aborted)
        earlier, later = pair_neighbours(history.process[rows], by=history.invoke_index[rows])
        self.add(PROCESS, rows[earlier], rows[later])

    def add_realtime(self, history: History, rows: Integers, ended: Integers) -> None:
        """Add real-time order with linearly many edges, through one node per completion.

        ended: the rows that had certainly taken effect at their completion.
        """
        ended = ended[history.complete_index[ended] != OPEN]
        ended = ended[np.argsort(history.complete_index[ended])]
        completion_node = self.add_nodes(len(ended))
        self.add(REALTIME, ended, completion_node)
        self.add(ONWARD, completion_node[:-1], completion_node[1:])

        # Each row follows the last completion before its invocation.
        previous_completion = (
            np.searchsorted(history.complete_index[ended], history.invoke_index[rows]) - 1
        )
        has_previous = previous_completion >= 0
        self.add(ONWARD, completion_node[previous_completion[has_previous]], rows[has_previous])

    def build(self) -> Edges:
        """Return all edges and release the parts.

        With millions of edges, a second copy would set the peak of memory.
        """
        return Edges(
            tail=_concatenate_and_clear(self._tails),
            head=_concatenate_and_clear(self._heads),
            kind=_concatenate_and_clear(self._kinds),
            proof=_concatenate_and_clear(self._proofs),
            transactions=self._transactions,
        )


def _concatenate_and_clear[N: np.generic](parts: list[NDArray[N]]) -> NDArray[N]:
    whole = np.concatenate(parts)
    parts.clear()
    return whole


@dataclass(frozen=True, slots=True)
class Step:
    """An edge of a cycle: this transaction must precede the next one."""

    txn: int
    kind: int
    proof: int
    """As in `Edges`."""


@dataclass(frozen=True, slots=True)
class Cycle:
    """A cycle in the dependency graph: each transaction must precede the next."""

    steps: tuple[Step, ...]

    @classmethod
    def of(
        cls,
        edges: Edges,
        nodes: Sequence[int],
        owner: Integers | None = None,
        copies: _DerivedGraph | None = None,
    ) -> Cycle:
        """Build from the nodes of a cycle, skipping auxiliary nodes.

        owner: the transaction to which each node belongs. None if the nodes of `edges`, other than
            the auxiliary ones, are transactions themselves.
        copies: the graph in which the cycle was found, if that is not `edges` itself.
        """
        graph, original_edge = copies or _DerivedGraph.unchanged(edges)
        steps: list[Step] = []

        # Rotate the cycle so that it starts at a transaction.
        first = next(index for index, node in enumerate(nodes) if node < graph.transactions)
        nodes = [*nodes[first:], *nodes[:first]]

        # Of parallel edges take the lowest kind, which gives the most severe class of cycle.
        outgoing = np.flatnonzero(np.isin(graph.tail, nodes))
        tails = graph.tail[outgoing]
        heads = graph.head[outgoing]
        for tail, head in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            parallel_edges = original_edge[outgoing[(tails == tail) & (heads == head)]]
            edge = parallel_edges[np.argmin(edges.kind[parallel_edges])]
            kind = int(edges.kind[edge])
            proof = int(edges.proof[edge])
            if kind != ONWARD:
                txn = edges.tail[edge] if owner is None else owner[tail]
                steps.append(Step(int(txn), kind, proof))
            elif proof != NONE:
                # An ONWARD edge adds no step, but may supply the proof of the step before it.
                steps[-1] = Step(steps[-1].txn, steps[-1].kind, proof)
        return cls(tuple(steps))

    @property
    def name(self) -> str:
        """Name of the anomaly, from the kinds of its edges, as in Elle."""
        kinds = [step.kind for step in self.steps]
        order = next((kind for kind in (REALTIME, PROCESS) if kind in kinds), None)
        is_rw = [kind == RW for kind in kinds]
        has_adjacent_rw = any(is_rw[step - 1] and is_rw[step] for step in range(len(kinds)))
        if not any(is_rw) and RWW not in kinds:
            name = "G1c" if WR in kinds else "G0"
        elif sum(is_rw) <= 1:
            name = "G-single-item"
        elif has_adjacent_rw:
            name = "G2-item"
        else:
            name = "G-nonadjacent-item"
        return name + _SUFFIX[order]

    @property
    def is_simple(self) -> bool:
        """Whether the cycle passes each of its transactions only once."""
        return len({step.txn for step in self.steps}) == len(self.steps)


def find_cycles(edges: Edges) -> list[Cycle]:
    """Return cycles of every class that occurs, a few of each."""
    edges = _within_components(edges)
    if not len(edges.tail):
        return []

    # A cycle that exists without process or real-time order is not reported again with it.
    distinct_cycles: dict[tuple[str, frozenset[int]], Cycle] = {}
    for order in _ORDERS:
        for cycle in _find_cycles_with_order(edges, order):
            plain_name = cycle.name.removesuffix("-process").removesuffix("-realtime")
            txns = frozenset(step.txn for step in cycle.steps)
            distinct_cycles.setdefault((plain_name, txns), cycle)
    return list(distinct_cycles.values())


def _find_cycles_with_order(edges: Edges, order: int | None) -> Iterator[Cycle]:
    """Yield cycles of each class that need `PROCESS` edges, `REALTIME` edges or (None) neither."""
    for kinds in _CLASSES:
        allowed = [*kinds, ONWARD]
        needed = kinds[-1]
        if order is not None:
            allowed.append(order)
            needed = order
        for cycle in _find_cycles_of_class(edges.take(np.isin(edges.kind, allowed)), needed):
            if cycle.name.endswith(_SUFFIX[order]):
                yield cycle


def is_acyclic(edges: Edges) -> bool:
    """Return whether there is no cycle, which is much faster than to find the shortest ones."""
    return not len(_within_components(edges).tail)


def _within_components(edges: Edges) -> Edges:
    """Return the edges within strongly connected components. Most histories have none."""
    if not len(edges.tail):
        return edges
    label = number_components(edges)
    return edges.take(label[edges.tail] == label[edges.head])


def number_components(edges: Edges) -> Integers:
    """Return the number of each node's strongly connected component.

    Edges between components lead from a lower number to a higher one.
    """
    last = max(edges.tail.max(initial=0), edges.head.max(initial=0))
    size = max(int(last) + 1, edges.transactions)
    if len(edges.tail) <= _MAX_EDGES_WITHOUT_SCIPY:
        # If a topological sort reaches all nodes, each node is a component by itself.
        order = _sort_topologically(edges, size)
        if len(order) == size:
            label = np.empty(size, np.int64)
            label[order] = np.arange(size)
            return label
    else:
        give_back_memory()

    last_first = graphs.label_components(edges.tail, edges.head, size)
    return int(last_first.max()) + 1 - last_first


def _sort_topologically(edges: Edges, size: int) -> Sequence[int]:
    """Return the nodes in topological order, omitting those on a cycle or reachable from one."""
    by_tail = np.argsort(edges.tail, kind="stable")
    heads = edges.head[by_tail].tolist()
    first_edge = lengths_to_offsets(np.bincount(edges.tail, minlength=size)).tolist()
    counted = np.bincount(edges.head, minlength=size)
    order = np.flatnonzero(counted == 0).tolist()
    in_degree = counted.tolist()
    for node in order:  # the loop appends to this list (Kahn's algorithm)
        for head in heads[first_edge[node] : first_edge[node + 1]]:
            in_degree[head] -= 1
            if not in_degree[head]:
                order.append(head)
    return order


def _find_cycles_of_class(edges: Edges, needed: int) -> Iterator[Cycle]:
    """Yield cycles with as few edges of the needed kind as possible, but at least one."""
    # Search without adjacent RW edges first: such cycles also violate snapshot isolation.
    derived_graphs = [_DerivedGraph.unchanged(edges)]
    if (edges.kind == RW).any():
        derived_graphs.insert(0, _without_adjacent_rw(edges))

    for graph in derived_graphs:
        # These edges cost 1, and all others 0. A component without any cost has no wanted cycle.
        is_counted = np.isin(graph.edges.kind, (needed, RWW))
        all_components = graphs.find_strong_components(graph.edges.with_costs(is_counted))
        candidates = [component for component in all_components if component.cost.any()]
        for component in candidates[:MAX_COMPONENTS]:
            cycle = Cycle.of(edges, graphs.shortest_cycle(component), copies=graph)
            # A cycle that is not simple contains a shorter one, of another class.
            if cycle.is_simple:
                yield cycle


def _without_adjacent_rw(edges: Edges) -> _DerivedGraph:
    """Return a graph with two copies of each node, in which no RW edge follows another.

    Node 2v stands for v reached by an edge other than RW, 2v+1 for v reached by RW.
    """
    rw = np.flatnonzero(edges.kind == RW)
    on = np.flatnonzero(edges.kind == ONWARD)
    other = np.flatnonzero((edges.kind != RW) & (edges.kind != ONWARD))

    # An RW edge leaves only the even copy, so it cannot follow another RW edge. Other edges lead
    # from both copies to the even one. ONWARD edges continue an edge, and so keep the copy.
    even, odd = range(2)
    groups = [
        (rw, even, odd),
        (other, even, even),
        (other, odd, even),
        (on, even, even),
        (on, odd, odd),
    ]
    original_edge = np.concatenate([indexes for indexes, _, _ in groups])
    sizes = [len(indexes) for indexes, _, _ in groups]
    tail_copy = np.repeat(np.array([tail for _, tail, _ in groups], np.int32), sizes)
    head_copy = np.repeat(np.array([head for _, _, head in groups], np.int32), sizes)
    part = edges.take(original_edge)
    graph = Edges(
        tail=2 * part.tail + tail_copy,
        head=2 * part.head + head_copy,
        kind=part.kind,
        proof=part.proof,
        transactions=2 * part.transactions,
    )
    return _DerivedGraph(graph, original_edge)
