"""Tells from the cells that one node stored for one key whether it ever had a certain write.

A *cell* is what a replica holds of a key: its current versions, and `seen`, the set of writes that
it holds or has replaced. `seen` is a vector clock plus single dots. A *dot* identifies a write by
the node that created it (the *actor*) and a counter. A write's *rank* is its timestamp (`stamp`)
followed by its dot. Some keys keep only the version with the highest rank, and others keep all
concurrent versions. A *position*, or `at`, is the index of a record in the node's trace.

A replica need not store a write that is already outdated when it arrives. So a cell *includes* a
write if it holds either that write or something that replaces it.

Searching all cells for each write would take quadratic time, so `StoredCells` keeps first positions
and running maxima instead. For example, a node stores these cells of a key with one version:

    at 2: rank (10, "n1", 1)
    at 6: rank (30, "n1", 2)

It never held the write with the rank (20, "n2", 1). Before position 5 its highest timestamp is 10,
so it had not included that write yet. Before position 7 the highest is 30, so by then it had.
"""

from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import dataclass, field

from splitbrain.checkers.replicas.dump import Dot, Seen

Rank = tuple[int, str, int]
"""A timestamp, an actor and a counter. So `rank[1:]` is the dot."""


@dataclass(frozen=True, slots=True)
class StoredCell:
    """A cell that became durable."""

    at: int
    """The position of the record in the node's trace."""
    seen: Seen
    ranks: tuple[Rank, ...]

    def includes(self, dot: Dot, stamp: int, keeps_one_version: bool | None) -> bool:
        """Return whether the cell holds a write, or something that replaced it.

        That is so in three cases:

        1. One of its versions is the write.
        2. It keeps a single version, and that has a higher rank than the write.
        3. It keeps concurrent versions, and has seen the write.

        `keeps_one_version` is None if no dump shows which kind of cell it is. Both the second and
        the third test are then applied, each as if the cell were of its kind.
        """
        if any((actor, counter) == dot for _, actor, counter in self.ranks):
            return True
        may_keep_one = keeps_one_version is not False
        if may_keep_one and any(rank > (stamp, *dot) for rank in self.ranks):
            return True
        may_keep_several = keeps_one_version is not True
        return may_keep_several and self.seen.covers(dot)


Burial = tuple[int, StoredCell | None]
"""Some time after a key is deleted, a node *drops* its cell, which traces call "buried". This is
the position of that record, and the cell that was stored last before it, or None if none was."""


@dataclass(slots=True)
class _RunningMaximum[T: (int, Rank)]:
    """A running maximum along a trace: the positions where it rose, and its values there."""

    at: list[int] = field(default_factory=list)
    values: list[T] = field(default_factory=list)

    def add(self, at: int, value: T) -> None:
        """Add the value of a record. Records must be added in order."""
        if not self.values or value > self.values[-1]:
            self.at.append(at)
            self.values.append(value)

    def before(self, at: int | None) -> T | None:
        """Return the maximum before a record, or at the end; None if there was none yet."""
        count = len(self.at) if at is None else bisect_left(self.at, at)
        return self.values[count - 1] if count else None


@dataclass(slots=True)
class StoredCells:
    """A summary of the successive cells that one node stored for one key."""

    latest: StoredCell | None = None
    """The cell that was added last."""
    first_held_at: dict[Dot, int] = field(default_factory=dict)
    """For each write, the position of the first cell that held it."""
    last_held_at: dict[Dot, int] = field(default_factory=dict)
    """For each write, the position of the last cell that held it."""
    first_seen_at: dict[Dot, int] = field(default_factory=dict)
    """For each write, the position of the first cell that listed it in `seen.dots`."""
    highest_rank: _RunningMaximum[Rank] = field(default_factory=_RunningMaximum)
    """The highest rank that was held up to each position."""
    highest_counters: dict[str, _RunningMaximum[int]] = field(default_factory=dict)
    """For each actor, the highest counter in `seen.clock` up to each position."""

    def add(self, stored: StoredCell) -> None:
        at = stored.at
        self.latest = stored
        for rank in stored.ranks:
            dot = rank[1:]
            self.first_held_at.setdefault(dot, at)
            self.last_held_at[dot] = at
            self.highest_rank.add(at, rank)
        for actor, number in stored.seen.clock.items():
            self.highest_counters.setdefault(actor, _RunningMaximum()).add(at, number)
        for dot in stored.seen.dots:
            self.first_seen_at.setdefault(dot, at)

    def has_included(
        self, dot: Dot, stamp: int, before: int | None, keeps_one_version: bool | None
    ) -> bool:
        """Return whether a cell included a write before a record, or ever if `before` is None.

        This applies the three tests of `StoredCell.includes` to all stored cells at once.
        """
        # Did a cell hold the write itself?
        if is_before(self.first_held_at.get(dot), before):
            return True

        # Did a cell hold a version of a higher rank?
        may_keep_one = keeps_one_version is not False
        if may_keep_one:
            highest_rank = self.highest_rank.before(before)
            if highest_rank is not None and highest_rank > (stamp, *dot):
                return True
        may_keep_several = keeps_one_version is not True
        if not may_keep_several:
            return False

        # Had a cell seen the write, according to its vector clock or its single dots?
        actor, counter = dot
        actor_clock = self.highest_counters.get(actor)
        highest_seen = None if actor_clock is None else actor_clock.before(before)
        is_covered = highest_seen is not None and highest_seen >= counter
        return is_covered or is_before(self.first_seen_at.get(dot), before)

    def has_dropped(
        self, dot: Dot, stamp: int, burials: Iterable[Burial], keeps_one_version: bool | None
    ) -> bool:
        """Return whether a cell that included a write was dropped, and the write never came back.

        burials: each time that this node dropped its cell of the key.
        """
        # If the node never held the write itself, -1 precedes every burial.
        last_held_at = self.last_held_at.get(dot, -1)
        return any(
            last_held_at < buried_at
            and cell is not None
            and cell.includes(dot, stamp, keeps_one_version)
            for buried_at, cell in burials
        )


def is_before(at: int | None, before: int | None) -> bool:
    """Return whether an event happened before a position.

    `at` is None if the event never happened. `before` is None for the end of the trace.
    """
    return at is not None and (before is None or at < before)
