"""Steers a hunt away from failures that it has seen, which take time and may hide others.

A trait is a property of a run: its workload, the effect of one of its faults, or that it has a
single node. If all runs with some failure share a trait, most later runs go without that trait.

For example, 4 runs have lost a write, and all 4 had the workload `register` and a power cut. The
hunt has made 40 runs with that workload, but only 6 with a power cut, so the power cut explains the
failure best. It is avoided, since 4 of 6 is more than `FREQUENT`.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from splitbrain.core.randomness import Keyed
from splitbrain.engine.findings.triggers import list_effects_with_trigger
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.fault_kinds import ONLY_NODE, FaultKind, list_effect_labels
from splitbrain.search.planner.weights import USUAL_WEIGHTS

FREQUENT = 1 / 3
"""A trait is avoided if this share of its runs has the failure. A rarer failure hides little, and
its few runs mostly share a trait by chance."""


@dataclass(slots=True)
class Repeats:
    """Finds what the runs with a failure have in common: a workload, an effect, a single node."""

    needed: frozenset[str] = frozenset()
    """The effects that accepted findings need. They are avoided even before any run has failed."""
    share: float = USUAL_WEIGHTS.avoided_share
    """The probability that a run goes without a trait that is to be avoided."""
    _runs_by_trait: Counter[str] = field(default_factory=Counter)
    _common_traits: dict[Hashable, set[str]] = field(default_factory=dict)
    """For each failure, the traits that all runs with it have had."""
    _suspected_effects: dict[Hashable, set[str]] = field(default_factory=dict)
    """For each failure, the effects to avoid without waiting for it to repeat."""
    _runs_by_failure: Counter[Hashable] = field(default_factory=Counter)

    def learn(
        self, result: TrialResult, hunt_kinds: Sequence[FaultKind], *, is_reduced_to_one_node: bool
    ) -> None:
        """Record what this run's failures may depend on, so that later runs can avoid them.

        hunt_kinds: all kinds of fault of the hunt. Only those that took hold in this run count.
        """
        kinds = [kind for kind in hunt_kinds if kind.name in result.faults]
        traits = {result.plan.workload, *(kind.effect for kind in kinds)}
        if is_reduced_to_one_node:
            traits.add(ONLY_NODE)

        # Failures that the same known finding explains count as one, under that finding's name.
        failures = [result.findings.get(failure, failure) for failure in result.failures]
        self.add(traits, dict.fromkeys(failures))
        self._suspect_damaging_faults(result, kinds)

    def _suspect_damaging_faults(self, result: TrialResult, kinds: Sequence[FaultKind]) -> None:
        """Suspect the likeliest cause of each failure, if it can leave damage after healing.

        Most scenarios need crashes and partitions, so one suspicion is not enough to give those up.
        """
        damaging_effects = {kind.effect for kind in kinds if kind.may_damage}
        # An incident is a group of anomalies of the run that seem to have one cause.
        for incident in result.incidents:
            likeliest_trigger = incident.triggers[0]
            suspects = list_effect_labels(list_effects_with_trigger(likeliest_trigger))
            worst_failure = incident.symptoms[0].failure
            failure = result.findings.get(worst_failure, worst_failure)
            self.suspect(failure, damaging_effects.intersection(suspects))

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
                # The rarest common trait explains the failure best. Shuffling breaks ties.
                rarest = min(rng.shuffled(sorted(common)), key=self._runs_by_trait.__getitem__)
                if self._runs_by_failure[failure] >= FREQUENT * self._runs_by_trait[rarest]:
                    traits.add(rarest)
        for failure, effects in self._suspected_effects.items():
            # An effect stays suspected only while every run with the failure has had it.
            traits |= effects & self._common_traits.get(failure, effects)
        return {trait for trait in traits if rng.child(trait).uniform(0, 1) < self.share}
