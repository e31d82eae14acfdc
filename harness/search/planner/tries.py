"""Counts how often a hunt has tried each situation and each kind of fault.

The planner prefers what has been tried least. It takes the counts of earlier runs from
`count_tries`, and calls `Tries.add` for each scenario that it plans for the next run.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.fault_kinds import ONLY_NODE, FaultKind
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.situations import Outage, Situation, State, find_outage

KIND_ATTEMPTS = 2
"""Untried kinds come first in a run. A kind loses that priority after missing in this many runs."""


@dataclass(slots=True, kw_only=True)
class Tries:
    """The counts by which a run chooses what is most overdue."""

    by_situation: Counter[Situation]
    """How often each situation has come about, or is expected to in a planned scenario."""
    by_kind: Counter[str]
    """The same for the faults of each kind. A kind with a count of 0 is *new*, and comes first."""
    misses: Counter[Situation]
    """How often each situation was tried but did not come about."""
    outages: set[Outage] = field(default_factory=set)
    """The outages of roles that have come about, are expected to, or keep missing."""

    def copy(self) -> Tries:
        return Tries(
            by_situation=self.by_situation.copy(),
            by_kind=self.by_kind.copy(),
            misses=self.misses.copy(),
            outages=self.outages.copy(),
        )

    def add(self, situation: Situation, scenario: Scenario) -> None:
        self.by_situation[situation] += 1
        self.by_kind.update(step.kind for step in scenario.injects)

    def count(self, situation: Situation) -> int:
        """Count a situation's tries. Misses count, or an unreachable one would always be due."""
        return self.by_situation[situation] + self.misses[situation]


def count_tries(
    knowledge: Knowledge,
    kinds: Sequence[FaultKind],
    expected: Sequence[Scenario],
    situation_by_name: Mapping[str, Situation],
) -> Tries:
    """Return the tries so far, for a run with these kinds of fault.

    knowledge: what the hunt has learned from its finished runs.
    expected: what unfinished runs will probably play. It counts too, so that parallel runs differ.
    """
    by_situation = knowledge.count_by_situation()
    by_situation.update(situation_by_name[scenario.situation] for scenario in expected)
    by_kind = _count_by_kind(knowledge, kinds, expected, by_situation)
    outages = {
        *knowledge.experience.outages,
        *(outage for outage, count in knowledge.missed_outages.items() if count >= KIND_ATTEMPTS),
    }
    for scenario in expected:
        if outage := find_outage(situation_by_name[scenario.situation], scenario):
            outages.add(outage)
    return Tries(
        by_situation=by_situation, by_kind=by_kind, misses=knowledge.misses.copy(), outages=outages
    )


def _count_by_kind(
    knowledge: Knowledge,
    kinds: Sequence[FaultKind],
    expected: Sequence[Scenario],
    situations: Collection[Situation],
) -> Counter[str]:
    """Return how many faults of each kind have taken hold, or are expected in unfinished runs.

    A run treats a kind with a count of 0 as new, and gives it priority. So the counts are adjusted
    in two ways. A kind that keeps missing gets at least 1, and a kind whose effect has not yet been
    tested on a cluster gets 0.
    """
    expected_faults = [step.kind for scenario in expected for step in scenario.injects]
    counts = Counter(knowledge.experience.kinds) + Counter(expected_faults)
    # A fault on a single node, or a mild one in the background, has not tested the cluster.
    effects_on_cluster = {
        situation.effect
        for situation in situations
        if situation.who != ONLY_NODE and situation.state is not State.THROUGHOUT
    }
    for kind in kinds:
        keeps_missing = knowledge.missed_runs_by_kind[kind.name] >= KIND_ATTEMPTS
        has_several_nodes = len(kind.context.nodes) > 1
        if keeps_missing:
            counts[kind.name] += 1
        elif has_several_nodes and kind.effect not in effects_on_cluster:
            counts[kind.name] = 0
    return counts
