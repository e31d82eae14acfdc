"""The decisions that planted bugs override; see bugs.py. All other code is shared.

A *cell* holds a replica's versions of one key, and a *tombstone* is the cell of a deleted key. A
*dot* identifies a write, and the *context* of a write is the set of writes that its session had
seen. A *hint* is a write that is kept for an unreachable replica. W is the write quorum.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from .cell import EMPTY, CausalWrite, Cell, merge_newest, merge_siblings
from .clocks import Clock, Dot, Seen, is_covered
from .config import Conflict, Level, Options, Replication
from .ring import FirstNodes, Placement, Ring
from .storage import CellKey


class Policy:
    """The correct decisions."""

    writes_back = True
    """Whether a read at the consistency level STRONG ensures that W replicas have its result."""
    persists = True
    """A replica makes a cell durable before it acknowledges."""
    drops_hint = False
    """A hint is deleted as soon as it is sent."""

    def __init__(self, options: Options) -> None:
        self.options = options

    def conflict(self, key: str) -> Conflict:
        """Return how concurrent versions of a key are resolved.

        A key that begins with the name of a `Conflict` and a slash uses that strategy. All other
        keys use the configured one.
        """
        for conflict in Conflict:
            # The key is JSON text, so a string begins with a quote.
            if key.startswith(f'"{conflict}/'):
                return conflict
        return self.options.conflict

    def keeps_newest(self, cell_key: CellKey) -> bool:
        """Return True if a cell keeps only the newest version, False if all concurrent ones.

        Concurrent versions (*siblings*) are kept only at the level EVENTUAL, and only for keys that
        do not use "last write wins" (LWW).
        """
        level, key = cell_key
        return level is not Level.EVENTUAL or self.conflict(key) is Conflict.LWW

    # -- placement of keys

    def placement(self) -> Placement:
        options = self.options
        if options.replication is Replication.SIMPLE:
            return FirstNodes(options.members)
        return Ring(options.members, options.vnodes, options.ring_bits)

    def replica_count(self) -> int:
        return self.options.replicas

    # -- versions

    def merge_cells(self, cell_key: CellKey, first: Cell, second: Cell) -> Cell:
        join = merge_newest if self.keeps_newest(cell_key) else merge_siblings
        return join(first, second)

    def overwrites(self, context: Seen, dot: Dot) -> bool:
        """Return whether a write with this context overwrites the version with this dot."""
        return context.covers(dot)

    # -- quorums

    def write_targets(self, replicas: Sequence[str]) -> Sequence[str]:
        """Return the replicas that a write is sent to: all, since any W of them may be up."""
        return replicas

    def combine_answers(self, cell_key: CellKey, cells: Sequence[Cell]) -> Cell:
        """Return the result of a read from cells in the order of their arrival."""
        chosen = EMPTY
        for cell in cells:
            chosen = self.merge_cells(cell_key, chosen, cell)
        return chosen

    def choose_repair(
        self,
        cells: Sequence[Cell],
        chosen: Cell,
        make_dot: Callable[[], Dot],
    ) -> Cell | None:
        """Return the cell that read repair sends to stale replicas; None: all are equal.

        chosen: the result of `combine_answers`.
        make_dot: creates the id of a new write, which only a planted bug needs.
        """
        return None if all(cell == chosen for cell in cells) else chosen

    # -- persistence

    def may_delete_tombstone(self, age_ns: int, *, confirmed: bool) -> bool:
        """Return whether a tombstone may be deleted. confirmed: all replicas have it."""
        return confirmed and age_ns >= self.options.gc_grace_ns

    # -- causality

    def may_apply(self, write: CausalWrite, applied: Clock) -> bool:
        """Return whether all dependencies of a write are applied here.

        These are the previous write of the node that created it (its origin), and its context.
        applied: for each origin, the number of its last write that this node has applied.
        """
        if applied.get(write.origin, 0) != write.previous:
            return False
        return is_covered(write.version.context.clock, applied)

    def session_is_served(self, seen: Seen, applied: Clock) -> bool:
        """Return whether this node has applied all that a session saw elsewhere."""
        return is_covered(seen.clock, applied)
