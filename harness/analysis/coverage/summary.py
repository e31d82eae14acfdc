"""The summary of coverage over many runs, for reports and as JSON.

Coverage shows how much the runs have exercised, and so whether more of them are worthwhile.
`CoverageSummary` counts what the system did, and `Tested` which faults a hunt has tried on it.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

import msgspec


class NewBehaviour(msgspec.Struct, frozen=True):
    """A behaviour that no earlier run had shown, with the seed of the run that first did.

    A behaviour is a kind of event, such as a log line or a client error (`what`), together with the
    kinds of fault that were active then (`faults`).
    """

    what: str
    faults: str
    seed: int


class GoalReached(msgspec.Struct, frozen=True):
    """The number of runs that reached a goal, and the lowest of their seeds.

    A goal is a named state that runs are meant to reach at least once.
    """

    goal: str
    runs: int = 0
    seed: int | None = None


class CoverageSummary(msgspec.Struct, frozen=True, kw_only=True):
    """The coverage figures of many runs, such as a series of seeds."""

    runs: int
    behaviours: int = 0
    new_by_hundred: Sequence[int] = ()
    """New behaviours in the first hundred runs, the second, and so on."""
    expected_new: float = 0.0
    """How many the next hundred are expected to add."""
    exhausted: bool = False
    """Whether that is almost none."""
    latest: Sequence[NewBehaviour] = ()
    """The latest new behaviours, newest first."""
    goals: Sequence[GoalReached] = ()

    @property
    def never_reached(self) -> Sequence[str]:
        """The names of the goals that no run reached."""
        return [goal.goal for goal in self.goals if not goal.runs]


def of_goals(runs: Sequence[tuple[int, Mapping[str, bool]]]) -> CoverageSummary:
    """Return a summary of goals only. runs: the seed of each, and whether it reached each goal."""
    seeds: dict[str, list[int]] = {}
    for seed, goals in runs:
        for name, is_reached in goals.items():
            seeds.setdefault(name, [])
            if is_reached:
                seeds[name].append(seed)
    reached = [
        GoalReached(name, len(goal_seeds), min(goal_seeds, default=None))
        for name, goal_seeds in seeds.items()
    ]
    return CoverageSummary(runs=len(runs), goals=reached)


class Group(StrEnum):
    """The parts of the table of situations."""

    STATE = "state"
    """A fault meets the system in some state, such as "catching up"."""
    PAIR = "pair"
    """A fault involves a second fault or another role, as in "with clock skew"."""
    CRASH_POINT = "crash-point"
    """A node is crashed at a file operation."""


class Covered(msgspec.Struct, frozen=True):
    """How often a situation came about, in runs with a verdict.

    For example, `Covered("crash", "leader", "idle", 3)` counts three crashes of an idle leader.
    """

    effect: str
    node: str
    state: str
    count: int
    group: Group | None = None

    def __post_init__(self) -> None:
        if self.group is None:  # in summaries of release 0.4.0 only the wording tells
            by_word = {"with": Group.PAIR, "at": Group.CRASH_POINT}
            group = by_word.get(self.state.partition(" ")[0], Group.STATE)
            msgspec.structs.force_setattr(self, "group", group)


# Values of `Tested.observed`, for "leader" and for "design" (such as an elected leader, or shards).
REPORTED_LEADER = "as the system reports it"
UNKNOWN_DESIGN = "not known"


class Tested(msgspec.Struct, frozen=True, kw_only=True):
    """What the hunts of a store have tested on real nodes."""

    observed: dict[str, str] = {}
    """What was learned about the system, in words, such as {"failover": "1.2 s"}."""
    situations: Sequence[Covered] = ()
    failovers: int = 0
    may_have_leader: bool = True
    """False if no part of the system is replicated: reports then name no design or failover."""
    earlier: int = 0
    """How much of the counts is from earlier hunts."""
    untested: dict[str, str] = {}
    """What was not tested, each with the reason or what to add; the most useful first."""

    @property
    def covered(self) -> int:
        """How many of the situations have come about."""
        return sum(situation.count > 0 for situation in self.situations)
