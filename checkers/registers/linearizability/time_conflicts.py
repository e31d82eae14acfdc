"""Cut the conflicts with real time that `register_route` found down to the few operations at fault.

A *cluster* is the operation that set a value, with those that saw it. `first_end` and `last_start`
are the earliest end and the latest start among them. Compare-and-sets link clusters into a *chain*.
A *block* is a whole chain, or a *lone* cluster outside any chain. In a linearization the operations
of a block are contiguous.

For example, write(1), cas(1, 2), cas(2, 3) and so on up to 100 are one chain. It can have two kinds
of conflict:

- Within the chain: a read of 3 ended before a read of 1 began.
- With another block: write(0) began after a read of 1 had ended, and ended before a read of 3
  began. So it must come both after and before the chain.

A report need not show all 100 values. In both cases the *segment* from 1 to 3 is enough.
"""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.linearizability.cluster_lookup import ClusterLookup
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import History

MAX_CANDIDATES = 8
"""Limit on the violations of a key that are examined, the earliest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Segment:
    """The part of a block that is involved in a conflict with real time.

    In the module's first case, `early_row` is the read of 3, `late_row` is the read of 1, and
    `clusters` are those of the values 1, 2 and 3.
    """

    early_row: int | None
    """The operation whose end is too early. None if the cluster is that of the initial value, and
    no operation observed it."""
    late_row: int
    """The operation whose start is too late."""
    clusters: tuple[int, ...]
    """The clusters between their values along the chain, both included."""


Conflict = tuple[Segment, ...]
"""One segment whose order contradicts real time, or two that must each precede the other."""


class ConflictFinder:
    """Narrows down the conflicts of the key with this number.

    judged: the clusters and conflicts of all keys. A cluster is a number, which indexes the arrays
        of `judged.clusters`, such as `key` and `first_end`.
    lookup: finds the operations of a cluster, as rows of the history.

    With the lone cluster 9, and the chains 4 -> 7 and 5 -> 6 -> 8, `judged` has these arrays:

        lone                 [9]
        chains.members       [4, 7, 5, 6, 8]
        chains.starts        [0, 2]
        list_block_heads()   [9, 4, 5]    the first clusters of the blocks 0, 1 and 2
        violations.late      [4]          if `members[4]`, cluster 8, ended before 5 or 6 began
        violations.blocks    ([0], [2])   if the blocks 0 and 2 must each precede the other
    """

    def __init__(
        self, history: History, judged: ClusterResults, key: int, lookup: ClusterLookup
    ) -> None:
        self._history = history
        self._judged = judged
        self._clusters = judged.clusters
        self._key = key
        self._lookup = lookup

    def find_conflicts(self) -> list[Conflict]:
        """Return the earliest conflicts within a chain, and then those between two blocks."""
        return [*self._find_chain_conflicts(), *self._find_block_conflicts()]

    def _find_chain_conflicts(self) -> Iterator[Conflict]:
        """Yield conflicts in which a cluster had ended before an older one of its chain began."""
        members = self._judged.chains.members
        member_indexes = self._judged.violations.late
        in_key = self._clusters.key[members[member_indexes]] == self._key
        member_indexes = member_indexes[in_key]

        by_end = np.argsort(self._clusters.first_end[members[member_indexes]], kind="stable")
        for member_index in member_indexes[by_end[:MAX_CANDIDATES]].tolist():
            yield (self._trace_back(member_index),)

    def _trace_back(self, member_index: int) -> Segment:
        """Follow a chain from a member back to the nearest cluster that began after it ended."""
        chains = self._judged.chains
        chain_number = np.searchsorted(chains.starts, member_index, "right") - 1
        chain_so_far = chains.members[int(chains.starts[chain_number]) : member_index + 1]
        older_clusters = chain_so_far[:-1]
        newest = int(chain_so_far[-1])

        began_too_late = (
            self._clusters.last_start[older_clusters] > self._clusters.first_end[newest]
        )
        nearest = int(np.flatnonzero(began_too_late)[-1])
        return self._make_segment(newest, int(chain_so_far[nearest]), chain_so_far[nearest:])

    def _find_block_conflicts(self) -> Iterator[Conflict]:
        """Yield the key's earliest conflicts in which two blocks must each precede the other."""
        first_cluster_by_block = self._judged.list_block_heads()
        left_blocks, right_blocks = self._judged.violations.blocks
        in_key = self._clusters.key[first_cluster_by_block[left_blocks]] == self._key
        left_blocks = left_blocks[in_key]
        right_blocks = right_blocks[in_key]

        left_end = self._clusters.first_end[first_cluster_by_block[left_blocks]]
        right_end = self._clusters.first_end[first_cluster_by_block[right_blocks]]
        earliest_first = np.argsort(np.maximum(left_end, right_end))
        for pair in earliest_first[:MAX_CANDIDATES].tolist():
            left = self._get_block(int(left_blocks[pair]))
            right = self._get_block(int(right_blocks[pair]))
            yield self._narrow_conflict(left, right)

    def _get_block(self, number: int) -> Integers:
        """Return the clusters of a block in order. Lone clusters are numbered before chains."""
        lone = self._judged.lone
        chains = self._judged.chains
        if number < len(lone):
            return lone[number : number + 1]
        return np.split(chains.members, chains.starts[1:])[number - len(lone)]

    def _narrow_conflict(self, left: Integers, right: Integers) -> Conflict:
        """Return a short segment of each of two blocks, such that the segments still conflict.

        Each segment's early end must precede the other's late start.
        """
        first_end = self._clusters.first_end
        last_start = self._clusters.last_start

        # First narrow the left block so that it still conflicts with the whole right block. Then
        # narrow the right block so that it still conflicts with the left segment.
        left_early, left_late, left_clusters = self._narrow_block(
            left, int(np.min(first_end[right])), int(np.max(last_start[right]))
        )
        right_early, right_late, right_clusters = self._narrow_block(
            right, int(first_end[left_early]), int(last_start[left_late])
        )
        return (
            self._make_segment(left_early, left_late, left_clusters),
            self._make_segment(right_early, right_late, right_clusters),
        )

    def _narrow_block(
        self, block: Integers, other_first_end: int, other_last_start: int
    ) -> tuple[int, int, Integers]:
        """Find the shortest part of a block that must come both before and after another block.

        Returns its cluster that ends too early, the one that starts too late, and all its clusters.
        """
        ends_before_other = self._clusters.first_end[block] < other_last_start
        starts_after_other = self._clusters.last_start[block] > other_first_end
        early, late = _find_closest_pair(ends_before_other, starts_after_other)
        return int(block[early]), int(block[late]), block[min(early, late) : max(early, late) + 1]

    def _make_segment(self, early_cluster: int, late_cluster: int, clusters: Integers) -> Segment:
        """Pick the first operation to end in one cluster, and the last to begin in another."""
        early_rows = self._lookup.find_cluster_rows(early_cluster)
        early_row = None
        if len(early_rows):
            early_row = int(early_rows[np.argmin(self._lookup.get_ends(early_rows))])

        late_rows = self._lookup.find_cluster_rows(late_cluster)
        late_row = int(late_rows[np.argmax(self._history.invoke_index[late_rows])])
        return Segment(early_row=early_row, late_row=late_row, clusters=tuple(clusters.tolist()))


def _find_closest_pair(left_mask: Booleans, right_mask: Booleans) -> tuple[int, int]:
    """Return the two closest indexes, one from each mask."""
    left = np.flatnonzero(left_mask)
    right = np.flatnonzero(right_mask)

    # The closest partner of a left index is the right index just before it or just after it.
    insertion = np.searchsorted(right, left)
    after = right[np.minimum(insertion, len(right) - 1)]
    before = right[np.maximum(insertion - 1, 0)]
    partner = np.where(np.abs(after - left) < np.abs(before - left), after, before)
    best = int(np.argmin(np.abs(partner - left)))
    return int(left[best]), int(partner[best])
