"""Proves that dependencies and real-time order have no cycle, without a search for one.

Dependencies are the edges of a graph, each from a tail to a head. A node of that graph is a
transaction, numbered by its row in the history, or an auxiliary node with a higher number.

The proof is a moment for each transaction, between its invocation and its completion, such that
every edge leads to a later moment. A moment is an integer on a scale that has room between any two
events of the history. Each node starts at its earliest moment, and is postponed in rounds as long
as an edge requires it. In a valid history only edges between overlapping transactions can require
that, so few rounds are needed.
"""

from collections.abc import Iterable

import numpy as np

from splitbrain.checkers.shared.positions import compute_positions
from splitbrain.core.columns import Codes, Integers
from splitbrain.core.history import OPEN, History

_ROUNDS = 128
"""After this many rounds, the attempt at a proof is given up."""

_MOMENTS_PER_EVENT = _ROUNDS
"""The number of moments from one event to the next, which leaves room to postpone nodes."""

_AT_ONCE = 1 << 16
"""How many edges are filtered at a time, which keeps temporary arrays small."""


def fits_real_time(history: History, edges: Iterable[tuple[Codes, Codes]], nodes: int) -> bool:
    """Return True if each node has a moment that fits all edges. False proves nothing.

    edges: pairs of arrays, with the tails and the heads.
    nodes: the number of nodes, including the auxiliary ones, which may have any moment.
    """
    moment, limit = _compute_intervals(history, nodes)

    # Drop the edges whose tail ended before their head began: any choice of moments fits them.
    overlapping = []
    for all_tails, all_heads in edges:
        for first in range(0, len(all_tails), _AT_ONCE):
            tails = all_tails[first : first + _AT_ONCE]
            heads = all_heads[first : first + _AT_ONCE]
            kept = np.flatnonzero(limit.take(tails) > moment.take(heads))
            overlapping.append((tails.take(kept), heads.take(kept)))

    # In each round, move every head to just after its tail if it is not later already. Only edges
    # whose tail moved in the previous round need another look.
    was_postponed = np.ones(nodes, np.bool_)
    for _ in range(_ROUNDS):
        is_postponed = np.zeros(nodes, np.bool_)
        for kept_tails, kept_heads in overlapping:
            affected = np.flatnonzero(was_postponed.take(kept_tails))
            required = moment.take(kept_tails.take(affected)) + 1
            heads = kept_heads.take(affected)
            too_early = np.flatnonzero(moment.take(heads) < required)
            required = required.take(too_early)
            heads = heads.take(too_early)
            if (required >= limit.take(heads)).any():
                return False  # a transaction would take effect after its completion
            np.maximum.at(moment, heads, required)
            is_postponed[heads] = True

        if not is_postponed.any():
            return True
        was_postponed = is_postponed
    return False


def _compute_intervals(history: History, nodes: int) -> tuple[Integers, Integers]:
    """Return the earliest moment of each node, and the exclusive upper limit of its moments.

    The limit is `OPEN` for auxiliary nodes and for transactions that may still take effect.
    """
    begun, ended = compute_positions(history)
    first = np.zeros(nodes, np.int64)
    limit = np.full(nodes, OPEN)
    first[: len(history)] = begun * _MOMENTS_PER_EVENT
    np.multiply(ended, _MOMENTS_PER_EVENT, out=limit[: len(history)], where=ended != OPEN)
    return first, limit
