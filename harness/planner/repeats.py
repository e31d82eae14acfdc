"""Steers a hunt away from failures that it has seen, which take time and may hide others."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field

from splitbrain.core.randomness import Keyed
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
    _runs: Counter[str] = field(default_factory=Counter)
    _common: dict[Hashable, set[str]] = field(default_factory=dict)
    _suspected: dict[Hashable, set[str]] = field(default_factory=dict)
    _failed: Counter[Hashable] = field(default_factory=Counter)

    def add(self, traits: set[str], failures: Iterable[Hashable]) -> None:
        """Take note of a run."""
        self._runs.update(traits)
        for failure in failures:
            self._common[failure] = self._common.get(failure, traits) & traits
            self._failed[failure] += 1

    def suspect(self, failure: Hashable, effects: Iterable[str]) -> None:
        """Avoid these effects from the first time on, until the failure occurs without them."""
        self._suspected.setdefault(failure, set()).update(effects)

    def avoided(self, rng: Keyed) -> set[str]:
        """Return the traits that the next run should lack.

        If the workload explains a failure best, no fault is avoided for it.
        """
        traits = {*self.needed}
        for failure, common in self._common.items():
            if common and self._failed[failure] > 1:
                # The rarest trait that all of its runs share explains it best.
                rarest = min(rng.shuffled(sorted(common)), key=self._runs.__getitem__)
                if self._failed[failure] >= FREQUENT * self._runs[rarest]:
                    traits.add(rarest)
        for failure, effects in self._suspected.items():
            traits |= effects & self._common.get(failure, effects)
        return {trait for trait in traits if rng.child(trait).uniform(0, 1) < self.share}
