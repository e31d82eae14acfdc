"""Combined coverage of many runs: new behaviours, and goals that were never reached.

A behaviour is an event with the faults that were active; see `behaviour.py`. A goal is a condition
that some run should reach; see `goals.py`.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import nsmallest
from math import ceil
from typing import NamedTuple

from splitbrain.analysis.coverage.behaviour import RUN_LIMIT, Behaviour, behaviours_of
from splitbrain.analysis.coverage.goals import Goal, reached
from splitbrain.analysis.coverage.summary import CoverageSummary, GoalReached, NewBehaviour
from splitbrain.core.evidence import Evidence
from splitbrain.core.missing_evidence import missing_evidence

LIMIT = 100_000
"""The most behaviours that are kept. Beyond it, `Coverage` keeps a sample."""
# New behaviours are counted and predicted for groups of this many runs.
HUNDRED = 100
LATEST = 20
"""How many of the newest behaviours a summary lists."""
EXHAUSTED_SHARE = 0.01
"""Coverage is exhausted if another hundred runs are expected to add less than this share."""


class Seen(NamedTuple):
    """The number of runs that showed something, and the lowest of their seeds."""

    runs: int
    first: int


@dataclass(frozen=True, slots=True)
class RunCoverage:
    """The behaviours of a run, and the names of the goals that it reached; a few KB."""

    shown: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For each event (`Behaviour.what`), the combinations of faults during which it occurred."""
    reached: tuple[str, ...] = ()
    complete: bool = False
    """Whether all behaviours are known. Otherwise nothing can be said about those not listed."""
    learned: Mapping[str, bool] = field(default_factory=dict)
    """The goals that checkers discovered during the run, and whether it reached each."""

    @classmethod
    def of(cls, evidence: Evidence, goals: Sequence[Goal] = ()) -> RunCoverage:
        """Extract the coverage from a run's evidence."""
        shown: dict[str, list[str]] = {}
        behaviours = behaviours_of(evidence)
        for what, faults in sorted(behaviours):
            shown.setdefault(what, []).append(faults)
        return cls(
            {what: tuple(faults) for what, faults in shown.items()},
            reached(goals, evidence),
            # At most `RUN_LIMIT` behaviours are collected, so a run with that many may have more.
            complete=len(behaviours) < RUN_LIMIT and _is_whole(evidence),
        )

    def __iter__(self) -> Iterator[Behaviour]:
        return (Behaviour(what, name) for what, faults in self.shown.items() for name in faults)

    def saw(self, text: str, faults: str = "") -> bool | None:
        """Return whether the name of an event or of a reached goal contains `text`.

        Return None instead of False if the run's behaviours are not all known.

        text: must be in lower case. faults: if given, only events count, and only those whose
        active faults have this text in their names.
        """
        for what, combinations in self.shown.items():
            if text in what.lower() and any(faults in active for active in combinations):
                return True
        if not faults and any(text in f"goal {name}".lower() for name in self.reached):
            return True
        return False if self.complete else None


def _is_whole(evidence: Evidence) -> bool:
    """Return whether no part of the evidence is missing."""
    traces = evidence.traces or {}
    logs = evidence.logs or ()
    is_cut = any(trace.gaps for trace in traces.values()) or any(log.truncated for log in logs)
    return not is_cut and not missing_evidence(evidence)


@dataclass(slots=True)
class Coverage:
    """The combined coverage of runs, independent of their order.

    To bound memory, about half of the behaviours are dropped whenever there are more than `limit`.
    Their hash decides which, so a dropped one never returns. After `_halvings` such steps, each
    kept behaviour stands for 2**_halvings, and counts are scaled up accordingly.
    """

    goals: Sequence[Goal] = ()
    limit: int = LIMIT
    _seeds: list[int] = field(default_factory=list)
    _seen: dict[Behaviour, Seen] = field(default_factory=dict)
    _reached: dict[str, Seen] = field(default_factory=dict)
    _halvings: int = 0
    _learned: set[str] = field(default_factory=set)

    def add(self, seed: int, run: RunCoverage) -> tuple[Behaviour, ...]:
        """Add the coverage of a run, and return its new behaviours."""
        self._seeds.append(seed)
        self._learned.update(run.learned)
        learned_and_reached = [name for name, is_reached in run.learned.items() if is_reached]
        for name in {*run.reached, *learned_and_reached}:
            self._reached[name] = _count_run(self._reached.get(name), seed)
        new = []
        for behaviour in run:
            if self._halvings and not self._is_in_sample(behaviour):
                continue
            previous = self._seen.get(behaviour)
            if previous is None:
                new.append(behaviour)
            self._seen[behaviour] = _count_run(previous, seed)
        while len(self._seen) > self.limit:
            self._halvings += 1
            self._seen = {
                tracked: seen for tracked, seen in self._seen.items() if self._is_in_sample(tracked)
            }
        return tuple(new)

    def _is_in_sample(self, behaviour: Behaviour) -> bool:
        """Return whether the top `_halvings` bits of a behaviour's 32-bit hash are zero."""
        return behaviour.rank >> (32 - self._halvings) == 0

    @property
    def _sample_weight(self) -> int:
        """The number of behaviours for which each kept one stands."""
        return 1 << self._halvings

    @property
    def runs(self) -> int:
        return len(self._seeds)

    @property
    def goal_names(self) -> Sequence[str]:
        return [*dict.fromkeys((*(goal.name for goal in self.goals), *sorted(self._learned)))]

    @property
    def goals_reached(self) -> int:
        return len(self._reached)

    def __len__(self) -> int:
        """Return the number of behaviours; an estimate if only a sample is kept."""
        return len(self._seen) * self._sample_weight

    def __iter__(self) -> Iterator[tuple[Behaviour, Seen]]:
        return iter(self._seen.items())

    def new_by_hundred(self) -> Sequence[int]:
        """Return the number of new behaviours in the first hundred runs, the second, and so on.

        Runs are ordered by their seeds, not by their completion.
        """
        seeds = sorted(self._seeds)
        counts = [0] * ceil(len(seeds) / HUNDRED)
        weight = self._sample_weight
        for seen in self._seen.values():
            run_number = bisect_left(seeds, seen.first)
            counts[run_number // HUNDRED] += weight
        return counts

    def expected_new(self) -> float:
        """Estimate how many new behaviours another hundred runs would show.

        The estimate uses the numbers of behaviours seen in one run and in two (Chao 1987; Boehme
        2018 for fuzzers).
        """
        seen_once, seen_twice = (
            sum(seen.runs == runs for seen in self._seen.values()) for runs in (1, 2)
        )
        if not seen_once:
            return 0.0

        # Estimate how many behaviours no run has shown, and the chance that one more run shows a
        # given one of them.
        unseen = max(seen_once * (seen_once - 1) / (2 * (seen_twice + 1)), seen_once / self.runs)
        chance = seen_once / (self.runs * unseen + seen_once)
        estimate: float = unseen * (1 - (1 - chance) ** HUNDRED)
        return estimate * self._sample_weight

    @property
    def is_exhausted(self) -> bool:
        """Whether almost no new behaviours are expected: see `expected_new`."""
        least = max(1.0, EXHAUSTED_SHARE * len(self))
        return self.runs >= HUNDRED and self.expected_new() < least

    def summary(self) -> CoverageSummary:
        """Return the figures, the latest new behaviours, and how often each goal was reached."""
        reached = [(name, self._reached.get(name)) for name in self.goal_names]
        return CoverageSummary(
            runs=self.runs,
            behaviours=len(self),
            new_by_hundred=self.new_by_hundred(),
            expected_new=round(self.expected_new(), 1),
            exhausted=self.is_exhausted,
            latest=self._latest(),
            goals=[GoalReached(name, *(seen or ())) for name, seen in reached],
        )

    def _latest(self) -> Sequence[NewBehaviour]:
        """Return the events that were discovered last, each with its first seed and faults."""
        first_sightings: dict[str, tuple[int, str]] = {}
        for (what, faults), seen in self._seen.items():
            sighting = (seen.first, faults)
            if what not in first_sightings or sighting < first_sightings[what]:
                first_sightings[what] = sighting

        events = (
            NewBehaviour(what, faults, seed) for what, (seed, faults) in first_sightings.items()
        )
        return nsmallest(LATEST, events, key=lambda event: (-event.seed, event.what))


def _count_run(previous: Seen | None, seed: int) -> Seen:
    return Seen(1, seed) if previous is None else Seen(previous.runs + 1, min(previous.first, seed))
