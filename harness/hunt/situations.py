"""The situations that a hunt covers: an effect, whom it hits, and what else goes on there.

Nothing here may know about a particular bug, system or version.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.core.effects import Effect
from splitbrain.core.observed import FileOperation
from splitbrain.hunt.fault_kinds import (
    ADMIN,
    ALL,
    ANY,
    CLOCK,
    CRASH,
    DISK,
    DNS,
    FOLLOWER,
    LEADER,
    MEMBERS,
    PACKETS,
    PARTITION,
    PAUSE,
    POWER_CUT,
    REQUESTS,
    SINGLE,
    STRESS,
    FaultKind,
    plainest,
)

SERVING, ELECTED, CATCHING_UP, STARTING = "serving", "just elected", "catching up", "starting"
ELECTION, LAGGING, FAR_BEHIND = "in an election", "a follower lags", "far behind"
SILENCING = (CRASH, PAUSE, PARTITION)
"""The effects that keep a node from taking part for as long as they last."""
_ENDING = (CRASH, POWER_CUT)
_BESIDE: Mapping[str, Sequence[str]] = {
    CRASH: (CLOCK, PACKETS, DISK, ADMIN, PARTITION),
    POWER_CUT: (DISK, ADMIN),
    PAUSE: (CLOCK, PACKETS, PARTITION),
    PARTITION: (CLOCK, PACKETS, DISK, REQUESTS),
    CLOCK: (PARTITION,),
}
"""For an effect, those that a node may have already, and that can change what it does."""
_CRASH_POINTS_WEIGHT = 12.0
"""The most that all crash points of one effect weigh together."""


class Situation(NamedTuple):
    """One cell of the table."""

    effect: str
    who: str
    state: str = SERVING
    """What the node is doing, "with" another effect, or "at" a file operation."""
    role: str | None = None

    @property
    def name(self) -> str:
        who = self.who if self.role is None else f"{self.role} {self.who}"
        return f"{self.effect}: {who}, {self.state}"

    @staticmethod
    def parts_of(name: str) -> tuple[str, str, str]:
        """Return the effect, the nodes and the state in a name."""
        effect, _, rest = name.partition(": ")
        who, _, state = rest.partition(", ")
        return effect, who, state

    @property
    def beside(self) -> str | None:
        return self.state.removeprefix("with ") if self.state.startswith("with ") else None

    @property
    def meets_snapshots(self) -> bool:
        """Whether a node must start from a snapshot that it has just received, or has misdated."""
        return self.effect in _ENDING and (self.state == CATCHING_UP or self.beside == CLOCK)

    @property
    def operation(self) -> str | None:
        return self.state.removeprefix("at ") if self.state.startswith("at ") else None


def situations_of(
    kinds: Sequence[FaultKind], operations: Sequence[FileOperation], leader_weight: float = 1.0
) -> dict[Situation, float]:
    """Return what these kinds can bring about, each with its share of a hunt.

    leader_weight: of those with a failover.
    """
    found: dict[Situation, float] = {}
    for kind in kinds:
        if kind.is_trap and operations:
            who = SINGLE if SINGLE in kind.victims else ANY
            for name, weight in _crash_points(operations).items():
                found[Situation(kind.effect, who, f"at {name}", kind.role)] = weight
            continue
        others = [other for other in kinds if other.role == kind.role]
        for who in kind.victims:
            factor = leader_weight if who == LEADER and kind.effect in (*SILENCING, CLOCK) else 1.0
            for state, weight in _states(kind, who, others):
                found[Situation(kind.effect, who, state, kind.role)] = weight * factor
    return found


def _crash_points(operations: Sequence[FileOperation]) -> Mapping[str, float]:
    """Return their weights. A frequent one meets ever other states; those of a start do not."""
    sizes = {
        one.name: 1.0 if one.at_start else math.log2(1 + max(1, one.count)) for one in operations
    }
    total = sum(sizes.values())
    return {name: min(3.0, _CRASH_POINTS_WEIGHT * sizes[name] / total) for name in sizes}


def _states(kind: FaultKind, who: str, kinds: Sequence[FaultKind]) -> Iterator[tuple[str, float]]:
    effect, is_unknown = kind.effect, Effect.UNKNOWN in kind.effects
    yield SERVING, {STRESS: 0.2, DNS: 0.2, REQUESTS: 2.0, DISK: 2.0, PACKETS: 2.5}.get(effect, 1.0)
    if who == ANY or kind.runs_alone or kind.is_trap:
        return
    is_grave = is_unknown or effect in (*SILENCING, POWER_CUT)
    if effect in _ENDING and who != LEADER and plainest(kinds, CRASH):
        yield STARTING, 1.0
    if len(kind.context.nodes) >= 3 and plainest(kinds, *SILENCING):
        if who == FOLLOWER and (is_grave or effect in (DISK, PACKETS, REQUESTS)):
            yield CATCHING_UP, 3.0 if effect in _ENDING else 1.0
        if who == FOLLOWER and kind in plainest(kinds, CRASH, PARTITION, MEMBERS):
            yield FAR_BEHIND, 1.0
        if who == FOLLOWER and effect in _ENDING:
            yield ELECTION, 2.0
        if who != FOLLOWER and is_grave and (who == LEADER or effect in _ENDING):
            yield from ((ELECTED, 1.0), (LAGGING, 1.0))
    for other in plainest(kinds, *_BESIDE.get(effect, ())):
        if who in other.victims and (who != ALL or effect in _ENDING):
            lives_on = who == LEADER and effect not in _ENDING
            yield f"with {other.effect}", 1.5 if lives_on or other.effect == ADMIN else 0.4
