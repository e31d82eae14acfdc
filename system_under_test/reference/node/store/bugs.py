"""Planted bugs: each overrides a part of the correct policy.

`reference/store/bugs.py` describes what each one breaks, with the schedule that
triggers it.

Small bugs use `overriding`, which creates a subclass of `Policy` with the given members. A lambda
replaces a method, and so gets the policy as its first argument. If a constant is given for a
method, as in `session_is_served=True`, the method always returns that constant.

A *cell* holds a replica's versions of one key. A *dot* (actor, number) identifies a write, and the
*context* of a write is the set of writes that its client had seen.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from ..planted import overriding
from .cell import Cell, Version, in_order
from .clocks import Dot
from .policy import Policy
from .ring import Ring
from .storage import CellKey


class DominatedVersions(Policy):
    """Merging cells keeps versions that were overwritten."""

    def merge_cells(self, cell_key: CellKey, first: Cell, second: Cell) -> Cell:
        if self.keeps_newest(cell_key):
            return super().merge_cells(cell_key, first, second)
        versions = {version.dot: version for version in (*first.versions, *second.versions)}
        return Cell(in_order(list(versions.values())), first.seen.union(second.seen))


class ArbitraryRepair(Policy):
    """Read repair writes back an arbitrary version of some replica, as if it were new."""

    def choose_repair(
        self, cells: Sequence[Cell], chosen: Cell, make_dot: Callable[[], Dot]
    ) -> Cell | None:
        stale_versions = [cell.newest for cell in cells if cell != chosen and cell.versions]
        if not stale_versions or chosen.newest is None:
            return super().choose_repair(cells, chosen, make_dot)

        picked: Version | None = stale_versions[0]
        assert picked is not None
        # The bug: the stale value gets a new id and the greatest stamp, and so replaces newer ones.
        dot = make_dot()
        seen = chosen.seen.up_to(dot)
        version = replace(picked, dot=dot, stamp=chosen.stamp + 1, context=chosen.seen)
        return Cell((version,), seen)


class _SkippingRing(Ring):
    """A ring lookup that skips a virtual node exactly at the key's point."""

    def first_at(self, point: int) -> int:
        return bisect_right(self._starts, point) % len(self._starts)


BUGS: Mapping[str, type[Policy]] = {
    # A read returns the first replica's answer, instead of merging those of its quorum.
    "first-answer": overriding(Policy, combine_answers=lambda _, _cell_key, cells: cells[0]),
    # A write is sent to only as many replicas as must acknowledge it.
    "first-replicas": overriding(
        Policy,
        write_targets=lambda policy, replicas: replicas[: policy.options.write_quorum],
    ),
    # A write also overwrites each version whose actor (`dot[0]`) is missing from its context,
    # although its client has not seen that version.
    "absent-entries": overriding(
        Policy,
        overwrites=lambda _, context, dot: dot[0] not in context.clock or context.covers(dot),
    ),
    "dominated-versions": DominatedVersions,
    "arbitrary-repair": ArbitraryRepair,
    "exact-hit": overriding(
        Policy,
        placement=lambda policy: _SkippingRing(
            policy.options.members, policy.options.vnodes, policy.options.ring_bits
        ),
    ),
    # The number of points per node on the ring is mistaken for the number of replicas.
    "replicas-are-vnodes": overriding(
        Policy,
        replica_count=lambda policy: min(policy.options.vnodes, len(policy.options.members)),
    ),
    # A hint is a write that a node keeps for an unreachable replica. It is deleted as soon as it is
    # sent, without waiting for the replica to acknowledge it.
    "dropped-hint": overriding(Policy, drops_hint=True),
    # The record of a delete is removed at once, although a replica may still have the value.
    "forgotten-tombstone": overriding(Policy, may_delete_tombstone=True),
    # A node applies a write as soon as it has the previous write of the same origin node, ignoring
    # its other dependencies. It also serves a session before it has applied all that the session
    # saw elsewhere.
    "early-effect": overriding(
        Policy,
        may_apply=lambda _, write, applied: applied.get(write.origin, 0) == write.previous,
        session_is_served=True,
    ),
    # A read returns a value without first writing it back to a quorum.
    "no-write-back": overriding(Policy, writes_back=False),
    # A replica acknowledges writes that it has not made durable.
    "unsynced-ack": overriding(Policy, persists=False),
}
"""The planted bugs by their name in a configuration."""
