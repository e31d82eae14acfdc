"""The causal past of operations: how one precedes another, and which writes a read missed.

Causal order is the transitive closure of program order (the order within a session) and
reads-from. It is computed with vector clocks, or with `Ancestry` if there are many sessions.

An *entry* is the index of an operation in the parallel arrays of `Accesses`, such as `key`, its
`row` in the history, and the masks `reads`, `writes` and `unknown` (for an unknown outcome). The
`source` of a read is the write that it returned, or negative for the initial value. A read *missed*
a write of its key if that write is in its past, but not in the past of its source.

For example, one session writes x=1, x=2 and y=3, and another reads y=3 and then x=1. The last read
missed x=2, which is in its past through y=3, but not in the past of its source, x=1.

For vector clocks, the entries are divided into sequences called *chains*, usually one for each
session. The *position* of an entry is its index in its chain. An entry with the clock [2, 0] has
the first two entries of chain 0 in its past, and none of chain 1.
"""

from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise

import numpy as np

from splitbrain.checkers.registers.causal_order.ancestry import Ancestry
from splitbrain.checkers.registers.causal_order.clocks import Clocks, compute_clocks
from splitbrain.checkers.registers.causal_order.graphs import Edges
from splitbrain.checkers.registers.causal_order.program_order import build_program
from splitbrain.checkers.registers.causal_order.reads_from import Accesses
from splitbrain.checkers.registers.causal_order.write_index import WriteIndex
from splitbrain.checkers.shared.findings import PROOFS_SHOWN
from splitbrain.core.columns import Integers
from splitbrain.core.history import OPEN

_MAX_CANDIDATES = 100
"""The most pairs that `pick_closest_pairs` returns."""
_MAX_SPANNED_ENTRIES = 1_000_000
"""The limit on the total distance of those pairs. A pair's distance is the difference of its two
entries, and the time to find a path between them grows with it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MissedWrites:
    """Pairs of a read and a write of its key that is in its past, but not in its source's past.

    Only the last such write in each chain is listed, since it follows the others.
    """

    read: Integers
    write: Integers
    stale: Integers
    """The indexes of the pairs whose write follows the source, or whose source is the initial
    value. Such a read returned a value although its past has the write that replaced it."""

    @property
    def concurrent(self) -> tuple[Integers, Integers]:
        """The pairs (read, write) whose write and source are concurrent."""
        keep = np.ones(len(self.read), np.bool_)
        keep[self.stale] = False
        return self.read[keep], self.write[keep]


class Past:
    """Causal order of a history: the transitive closure of program order and reads-from.

    The attribute `edges` holds the edges other than program order, as two parallel arrays: first
    the later ends, such as reads, then the earlier ends, such as the writes that they returned.

    extra: further edges in the same form, for an order that extends causal order.
    """

    def __init__(self, accesses: Accesses, extra: tuple[Integers, Integers] | None = None) -> None:
        self.accesses = accesses
        self.program = build_program(accesses.session, accesses.unknown)
        later_ends = np.flatnonzero(accesses.source >= 0)
        earlier_ends = accesses.source[later_ends]
        if extra is not None:
            later_ends = np.concatenate([later_ends, extra[0]])
            earlier_ends = np.concatenate([earlier_ends, extra[1]])
        self.edges = later_ends, earlier_ends

    @cached_property
    def clocks(self) -> Clocks:
        """The vector clocks of the entries, computed on first use.

        Raises: ClocksTooLarge.
        """
        return compute_clocks(self.program, *self.edges, approximate_order(self.accesses))

    @cached_property
    def previous(self) -> Integers:
        """For each entry, its predecessor in its session, or -1."""
        return self.program.previous

    @cached_property
    def ancestry(self) -> Ancestry:
        """Causal order as a reachability index, which needs no vector clocks."""
        history = self.accesses.history
        row = self.accesses.row
        edge_later_ends, edge_earlier_ends = self.edges
        with_previous = np.flatnonzero(self.previous >= 0)
        earlier_ends = np.append(self.previous[with_previous], edge_earlier_ends)
        later_ends = np.append(with_previous, edge_later_ends)

        # Suggest an order with reads at their start and writes at their end, which leaves the
        # fewest writes between a read and its source. `OPEN` sorts after every other index.
        end_index = np.where(self.accesses.unknown, OPEN, history.complete_index[row])
        hint = np.where(self.accesses.writes, end_index, history.invoke_index[row])
        return Ancestry((earlier_ends, later_ends), hint)

    def find_missed(self) -> MissedWrites | None:
        """Return the writes that reads missed, or None if causal order has a cycle.

        With too many sessions for vector clocks (`has_many_chains`), pairs that cannot matter for
        finding a violation are left out.
        """
        accesses = self.accesses
        reads = np.flatnonzero(self.accesses.reads)
        if not self.program.has_many_chains:
            if len(self.clocks.cyclic):
                return None
            return find_missed_writes(accesses, self.clocks, reads)

        if self.ancestry.is_cyclic:
            return None
        writes = np.flatnonzero(accesses.writes)
        key = accesses.key
        index_in_reads, write = self.ancestry.find_missed(
            (writes, key[writes]), (reads, key[reads]), accesses.source[reads]
        )
        return _classify_missed(accesses, self.ancestry, reads[index_in_reads], write)

    def build_graph(self, *more: tuple[Integers, Integers, int]) -> Edges:
        """Return program order and reads-from as a graph.

        The cost of an edge says how much explanation it needs in a report. It is 0 for program
        order and 1 for reads-from.

        more: further groups of edges, each as (earlier ends, later ends, cost).
        """
        with_previous = np.flatnonzero(self.previous >= 0)
        reads = np.flatnonzero(self.accesses.source >= 0)
        return Edges.concatenate(
            (self.previous[with_previous], with_previous, 0),
            (self.accesses.source[reads], reads, 1),
            *more,
        )

    def find_path(self, earlier: int, later: int) -> list[int]:
        """Return a causal path from `earlier` to `later`, or an empty list if there is none.

        Each entry follows the one before it in program order, or read from it. Consecutive steps in
        program order are merged into one. So if one session does a, b, c, and another does d, e, f,
        and d read from c, the path from a to f is [a, c, d, f].
        """
        # This maps each entry that `earlier` leads to onto the entry before it on the way.
        parents = self.ancestry.find_descendants(earlier, later)
        if later not in parents:
            return []

        # Walk backwards, and keep both ends of each edge that is not in program order.
        path = [later]
        entry = later
        while entry in parents:
            parent = parents[entry]
            if parent != self.previous[entry]:
                if path[-1] != entry:
                    path.append(entry)
                path.append(parent)
            entry = parent

        if path[-1] != earlier:
            path.append(earlier)
        return path[::-1]


def pick_closest_pairs(earlier: Integers, later: Integers) -> list[int]:
    """Return the indexes of the few pairs of entries whose paths are the quickest to find."""
    distance = np.abs(later - earlier)
    by_distance = np.argsort(distance, kind="stable")[:_MAX_CANDIDATES]
    total_distance = np.cumsum(distance[by_distance])
    count_within_limit = int(np.searchsorted(total_distance, _MAX_SPANNED_ENTRIES))
    # Even beyond that limit, return as many pairs as a report shows.
    count = max(PROOFS_SHOWN, count_within_limit)
    return sorted(by_distance[:count].tolist())


class DerivedEdges:
    """Edges that a checker infers and adds to causal order, with the reason for each.

    Edges are added in rounds. Each is inferred from a path that uses only causal order and the
    edges of earlier rounds. For example, if there is a path from write(x=1) to a read of x=2, a
    checker may infer the edge from write(x=1) to write(x=2).

    before, after: the two ends of each edge.
    start, end: the two ends of the path from which it was inferred. A start of -1 is an initial
    value.
    """

    def __init__(self, accesses: Accesses) -> None:
        self._accesses = accesses
        self.before = self.after = self.start = self.end = np.zeros(0, np.int64)
        self._round_starts: list[int] = []

    def add(self, before: Integers, after: Integers, start: Integers, end: Integers) -> None:
        """Add the edges of a round."""
        self._round_starts.append(len(self.before))
        self.before = np.concatenate([self.before, before])
        self.after = np.concatenate([self.after, after])
        self.start = np.concatenate([self.start, start])
        self.end = np.concatenate([self.end, end])

    def build_past(self, count: int | None = None) -> Past:
        """Return causal order with the first `count` edges, or all of them."""
        return Past(self._accesses, (self.after[:count], self.before[:count]))

    def find_among(self, steps: Iterable[tuple[int, int]]) -> list[int]:
        """Return the index of a derived edge for each step (before, after) that matches one."""
        edges = []
        for before, after in steps:
            matching = np.flatnonzero((self.before == before) & (self.after == after))
            if len(matching):
                edges.append(int(matching[0]))
        return edges

    def _find_round_start(self, edge: int) -> int:
        """Return the index of the first edge that was added in the same round as this one."""
        return self._round_starts[bisect_right(self._round_starts, edge) - 1]

    def collect_proof(self, steps: Iterable[tuple[int, int]]) -> set[int]:
        """Return the entries that justify the derived edges among these steps of a path."""
        entries: set[int] = set()
        pending = set(self.find_among(steps))
        while pending:
            # Take the pending edges of the latest round, and rebuild the order that they followed
            # from. Their paths may use edges of earlier rounds, which then need a proof too.
            round_start = self._find_round_start(max(pending))
            round_edges = {edge for edge in pending if edge >= round_start}
            pending -= round_edges
            past = self.build_past(round_start)
            for edge in round_edges:
                entries |= {int(self.before[edge]), int(self.after[edge])}
                if self.start[edge] >= 0:
                    path = past.find_path(int(self.start[edge]), int(self.end[edge]))
                    entries.update(path)
                    pending.update(self.find_among(pairwise(path)))
        return entries


def approximate_order(accesses: Accesses) -> Integers:
    """Return a number for each entry that usually grows along program order and reads-from.

    A write can be read from its start on; a read has seen its source by its end.
    """
    history = accesses.history
    row = accesses.row
    by_start = accesses.writes | accesses.unknown
    numbers: Integers = np.where(by_start, history.invoke_index[row], history.complete_index[row])
    return numbers


def find_missed_writes(accesses: Accesses, clocks: Clocks, reads: Integers) -> MissedWrites:
    """Return the writes that these reads missed. Each read must have a source."""
    writes = np.flatnonzero(accesses.writes)
    index = WriteIndex(writes, accesses.key[writes], clocks.chain, clocks.position)
    missing, write = index.find_missed(clocks, reads, accesses.key[reads], accesses.source[reads])
    return _classify_missed(accesses, clocks, reads[missing], write)


def _classify_missed(
    accesses: Accesses, order: Clocks | Ancestry, read: Integers, write: Integers
) -> MissedWrites:
    """Build `MissedWrites` from pairs of a read and a write, and mark the stale pairs."""
    source = accesses.source[read]
    stale = source < 0
    with_writer = np.flatnonzero(~stale)
    stale[with_writer] = order.follows(write[with_writer], source[with_writer])
    return MissedWrites(read=read, write=write, stale=np.flatnonzero(stale))
