"""Find cycles in a directed graph of operations, and the one that is easiest to explain.

A node is an integer that stands for an operation, and an edge leads from its *tail* to its *head*.
The *cost* of an edge says how much explanation it needs in a report. A step in program order, from
an operation to the next one of its session, is free.

Cycles are found as strongly connected components. Within a component, Dijkstra's algorithm finds
the cheapest cycle.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.shared.numbering import index_distinct
from splitbrain.checkers.shared.positions import Columns
from splitbrain.core.arrays import find_group_starts, invert_order, mark_ranges, split_by_label
from splitbrain.core.columns import Codes, Integers, order_by

_MAX_EDGE_VISITS = 2_000_000
"""Limit on the edges that the search for the shortest cycle visits."""

_FREE_STEP_COST = 2.0**-24
"""The weight of a free edge in the search. It is so small that the number of free edges only breaks
ties between cycles of equal cost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Edges(Columns):
    """Directed edges as parallel arrays."""

    tail: Integers | Codes
    head: Integers | Codes
    cost: Integers
    """0 for steps in program order, which need no explanation."""

    @classmethod
    def concatenate(cls, *parts: tuple[Integers, Integers, int]) -> Edges:
        """Build edges of several kinds from (tails, heads, cost)."""
        return cls(
            tail=np.concatenate([part[0] for part in parts]),
            head=np.concatenate([part[1] for part in parts]),
            cost=np.concatenate([np.full(len(part[0]), part[2], np.int64) for part in parts]),
        )


def find_cyclic_components(edges: Edges, order: Integers) -> Sequence[Edges]:
    """Return the strongly connected components with a cycle, in a graph that is nearly sorted.

    `order` has a position for each node, such that most edges lead forward. A backward edge *spans*
    the positions between its ends: one from 7 to 4 spans 4, 5, 6 and 7. A cycle has to return to
    where it began, so each of its nodes is spanned by a backward edge. Only such nodes are
    searched.
    """
    rank = invert_order(np.argsort(order, kind="stable"))
    is_backward = rank[edges.head] <= rank[edges.tail]
    if not is_backward.any():
        return []

    is_spanned = mark_ranges(
        rank[edges.head[is_backward]], rank[edges.tail[is_backward]] + 1, len(order)
    )
    may_be_cyclic = is_spanned[rank]
    return find_strong_components(edges.take(may_be_cyclic[edges.tail] & may_be_cyclic[edges.head]))


def find_strong_components(edges: Edges) -> Sequence[Edges]:
    """Return the edges of each strongly connected component with a cycle, the smallest first."""
    if not len(edges.tail):
        return []
    nodes, tail, head = _renumber_nodes(edges)
    component = label_components(tail, head, len(nodes))

    # An edge is on a cycle if both its ends are in one component.
    cyclic_edges = np.flatnonzero(component[tail] == component[head])
    groups = split_by_label(cyclic_edges, component[tail[cyclic_edges]])
    return [edges.take(group) for group in sorted(groups, key=len)]


def label_components(tail: Integers | Codes, head: Integers | Codes, node_count: int) -> Integers:
    """Return the number of each node's strongly connected component.

    scipy numbers the components in the order in which a depth-first search finishes them, starting
    from node 0, 1 and so on. So edges between components lead from a higher number to a lower one.
    """
    from scipy.sparse import coo_matrix  # noqa: PLC0415 - only judging needs it, not a run
    from scipy.sparse.csgraph import connected_components  # noqa: PLC0415

    matrix = coo_matrix((np.ones(len(tail), np.bool_), (tail, head)), shape=(node_count,) * 2)
    component: Integers = connected_components(matrix.tocsr(), connection="strong")[1]
    return component


def shortest_cycle(component: Edges) -> list[int]:
    """Return the nodes of the cheapest cycle in order, without repeating the first.

    In a very large component, only the cycles through some of the nodes are compared.
    """
    from scipy.sparse.csgraph import dijkstra  # noqa: PLC0415

    # A cycle is a closing edge plus a path from that edge's head back to its tail. Try each edge
    # with a cost as the closing edge, or the first edge if all are free.
    graph = _Graph(component)
    closing_edges = np.flatnonzero(component.cost > 0)
    if not len(closing_edges):
        closing_edges = np.arange(1)

    # The search from each start may visit every edge, so limit the number of starts.
    max_starts = max(1, _MAX_EDGE_VISITS // len(component.tail))
    starts = np.unique(graph.head[closing_edges])[:max_starts]
    distances, predecessors = dijkstra(graph.matrix, indices=starts, return_predecessors=True)

    # `starts` is sorted, and may have been cut short. Drop the closing edges whose heads were cut
    # off. `distances` and `predecessors` have a row for each start.
    closing_edges = closing_edges[graph.head[closing_edges] <= starts[-1]]
    start_index = np.searchsorted(starts, graph.head[closing_edges])
    cycle_costs = distances[start_index, graph.tail[closing_edges]] + graph.weight[closing_edges]
    best = int(np.argmin(cycle_costs))
    last_node = int(graph.tail[closing_edges[best]])
    return graph.trace_path(predecessors[start_index[best]], last_node)


def _renumber_nodes(edges: Edges) -> tuple[Integers, Integers, Integers]:
    """Return the sorted nodes that have edges, and the tails and heads as indexes among them."""
    nodes, both = index_distinct(np.concatenate([edges.tail, edges.head]))
    return nodes, both[: len(edges.tail)], both[len(edges.tail) :]


class _Graph:
    """A graph in the form that scipy needs.

    nodes: the original numbers of the nodes.
    tail, head: the ends of each edge, as indexes in `nodes`.
    weight: the cost of each edge, which is always positive.
    """

    def __init__(self, edges: Edges) -> None:
        self.nodes, self.tail, self.head = _renumber_nodes(edges)
        self.weight = np.where(edges.cost > 0, edges.cost, _FREE_STEP_COST)

        from scipy.sparse import csr_matrix  # noqa: PLC0415

        # scipy adds up the weights of edges with the same ends, so pass only the cheapest one.
        kept = self._find_cheapest_edges()
        shape = (len(self.nodes), len(self.nodes))
        self.matrix = csr_matrix(
            (self.weight[kept], (self.tail[kept], self.head[kept])), shape=shape
        )

    def _find_cheapest_edges(self) -> Integers:
        """Return the index of the cheapest edge for each pair of a tail and a head."""
        # Sort by tail, then head, then weight. `order_by` is stable, and its last column is the
        # primary key.
        by_weight = np.argsort(self.weight, kind="stable")
        by_ends: Integers = by_weight[order_by((self.head[by_weight], self.tail[by_weight]))]
        is_first_of_pair = find_group_starts(self.tail[by_ends], self.head[by_ends])
        return by_ends[is_first_of_pair]

    def trace_path(self, predecessors: NDArray[np.int32], end: int) -> list[int]:
        """Return the original nodes of the path to `end`, given Dijkstra's predecessors."""
        backwards = [end]
        while predecessors[backwards[-1]] >= 0:
            backwards.append(int(predecessors[backwards[-1]]))
        return [int(self.nodes[node]) for node in reversed(backwards)]
