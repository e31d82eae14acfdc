"""Steers a hunt away from failures that it has seen, which take time and may hide others.

A trait is a property of a run: its workload, the effect of one of its faults, or that it has a
single node. If all runs with some failure share a trait, most later runs go without that trait.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from splitbrain.core.randomness import Keyed
from splitbrain.findings.triggers import list_effects_with_trigger
from splitbrain.hunt.trial import TrialResult
from splitbrain.planner.fault_kinds import ONLY_NODE, FaultKind, list_effect_labels
from splitbrain.planner.weights import USUAL_WEIGHTS

FREQUENT = 1 / 3
"""A trait is avoided if this share of its runs has the failure. A rarer failure hides little, and
its few runs mostly share a trait by chance."""


@dataclass(slots=True)
class Repeats:
    """Finds what the runs with a failure have in common: a workload, an effect, a single node."""

    needed: frozenset[str] = frozenset()
    """The effects that accepted findings need: these are avoided without a repeat."""
    share: float = USUAL_WEIGHTS.avoided_share
    """The probability that a run avoids such a trait."""
    _runs_by_trait: Counter[str] = field(default_factory=Counter)
    _common_traits: dict[Hashable, set[str]] = field(default_factory=dict)
    _suspected_effects: dict[Hashable, set[str]] = field(default_factory=dict)
    _runs_by_failure: Counter[Hashable] = field(default_factory=Counter)

    def learn(
        self, result: TrialResult, hunt_kinds: Sequence[FaultKind], *, is_reduced_to_one_node: bool
    ) -> None:
        """Record what this run's failures may depend on, so that later runs can avoid them."""
        kinds = [kind for kind in hunt_kinds if kind.name in result.faults]
        traits = {result.plan.workload, *(kind.effect for kind in kinds)}
        if is_reduced_to_one_node:
            traits.add(ONLY_NODE)

        # Failures that the same known finding explains count as one, under that finding's name.
        failures = [result.findings.get(failure, failure) for failure in result.failures]
        self.add(traits, dict.fromkeys(failures))
        # Later runs avoid the effects behind the likeliest trigger of each failure at once, but
        # only those that can leave damage. Most scenarios need crashes and partitions, so one
        # suspicion is not enough to give those up.
        dispensable = {kind.effect for kind in kinds if kind.may_damage}
        for incident in result.incidents:
            suspects = list_effect_labels(list_effects_with_trigger(incident.triggers[0]))
            failure = incident.symptoms[0].failure
            self.suspect(result.findings.get(failure, failure), dispensable.intersection(suspects))

    def add(self, traits: set[str], failures: Iterable[Hashable]) -> None:
        """Record the traits and the failures of a run."""
        self._runs_by_trait.update(traits)
        for failure in failures:
            self._common_traits[failure] = self._common_traits.get(failure, traits) & traits
            self._runs_by_failure[failure] += 1

    def suspect(self, failure: Hashable, effects: Iterable[str]) -> None:
        """Avoid these effects from the first time on, until the failure occurs without them."""
        self._suspected_effects.setdefault(failure, set()).update(effects)

    def draw_avoided_traits(self, rng: Keyed) -> set[str]:
        """Return the traits that the next run should lack.

        If the workload explains a failure best, no fault is avoided for it.
        """
        traits = {*self.needed}
        for failure, common in self._common_traits.items():
            if common and self._runs_by_failure[failure] > 1:
                # The rarest trait that all of its runs share explains it best.
                rarest = min(rng.shuffled(sorted(common)), key=self._runs_by_trait.__getitem__)
                if self._runs_by_failure[failure] >= FREQUENT * self._runs_by_trait[rarest]:
                    traits.add(rarest)
        for failure, effects in self._suspected_effects.items():
            traits |= effects & self._common_traits.get(failure, effects)
        return {trait for trait in traits if rng.child(trait).uniform(0, 1) < self.share}
