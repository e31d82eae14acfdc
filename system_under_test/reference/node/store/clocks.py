"""Vector clocks, and vector clocks with additional single dots.

A dot (actor, number) identifies one write. A vector clock {actor: number} covers all writes of an
actor up to a number. That cannot express everything that a session or a replica may have seen: a
session that wrote at n1 knows that write, but not n1's earlier ones. `Seen` is exact: a clock and
dots.

An actor is the node that created a write. For example, the clock {"n1": 3} with the dot ("n1", 7)
covers the writes of n1 up to number 3, and its write 7, but not its write 5.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from ..canonical import Json
from ..codec import decoder

Dot: TypeAlias = tuple[str, int]
"""The id of a write: its creator, and a number that increases with each write of that actor."""

Clock: TypeAlias = Mapping[str, int]
"""Covers an actor's writes up to a number; an absent actor counts as 0."""

ACTORS_LIMIT = 10_000
"""Maximum number of actors and dots accepted from clients and nodes."""

_decode_clock = decoder(Clock)
_decode_dots = decoder(tuple[Dot, ...])


def merge_clocks(clock: Clock, other: Clock) -> dict[str, int]:
    """Return the smallest clock that covers what either covers."""
    union = dict(clock)
    for actor, number in other.items():
        if number > union.get(actor, 0):
            union[actor] = number
    return union


def is_covered(clock: Clock, other: Clock) -> bool:
    """Return whether `other` covers all that `clock` covers."""
    return all(number <= other.get(actor, 0) for actor, number in clock.items())


@dataclass(frozen=True, slots=True)
class Seen:
    """The exact set of writes that were seen."""

    clock: Clock = field(default_factory=dict)
    dots: frozenset[Dot] = frozenset()
    """The single writes that the clock does not cover."""

    def covers(self, dot: Dot) -> bool:
        actor, number = dot
        return number <= self.clock.get(actor, 0) or dot in self.dots

    def union(self, other: Seen) -> Seen:
        """Return the writes that are in either set."""
        clock = merge_clocks(self.clock, other.clock)
        dots = self.dots | other.dots
        uncovered = [(actor, number) for actor, number in dots if number > clock.get(actor, 0)]
        return Seen(clock, frozenset(uncovered))

    def with_dot(self, dot: Dot) -> Seen:
        """Return the set with this write added, but not the earlier writes of its actor."""
        return self if self.covers(dot) else Seen(self.clock, self.dots | {dot})

    def up_to(self, dot: Dot) -> Seen:
        """Return the set with this write and all earlier ones of its actor added."""
        actor, number = dot
        return self.union(Seen({actor: number}))

    def to_json(self) -> Json:
        """Return the JSON form, which is the same for equal values."""
        return {
            "clock": dict(sorted(self.clock.items())),
            "dots": [list(dot) for dot in sorted(self.dots)],
        }

    @classmethod
    def from_json(cls, value: Json) -> Seen:
        """Decode the JSON form. Raises: ValueError when it is invalid."""
        match value:
            case {"clock": dict() as clock, "dots": list() as dots} if (
                len(clock) + len(dots) <= ACTORS_LIMIT
            ):
                return cls(_decode_clock(clock), frozenset(_decode_dots(dots)))
            case _:
                raise ValueError("a context must be an object with a clock and dots")


NOTHING = Seen()
