"""Lets runs in emulated machines stop at a rare state, from which the next runs continue."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from splitbrain.core.fault import BRANCH, Condition, Fault, Schedule, When
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.hunt.trial import Ending, TrialResult

LEARNING_RUNS = 3
"""After so many runs a hunt knows what is rare."""


@dataclass(slots=True)
class Branches:
    """The `Chooser` for clusters on which a seed determines its run."""

    from_start: Callable[[int], Plan]
    """Returns the plan of a seed for a run from the start."""
    most: int = 0
    """How many runs continue from a state, while each of them shows something new; 0 for none."""
    _seen: Counter[Ending] = field(default_factory=Counter)
    """In how many runs an operation ended like this."""
    _learned: int = 0
    """The number of runs so far."""
    _plan: Plan | None = None
    """The plan whose branch the next run continues from."""
    _continued: int = 0

    def plan_of(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan of the next run, which continues from a branch or saves one if it can."""
        if self._plan is not None:
            return replace(self._plan, seed=seed)
        plan = self.from_start(seed)
        rare = self._rare(seed)
        if not self.most or self._learned < LEARNING_RUNS or rare is None:
            return plan
        start = When(rare, within_s=plan.time_limit_s)
        fault = Fault(id="rare", kind=BRANCH, start=start, duration_s=0, params={"seed": seed})
        return replace(plan, schedule=Schedule((fault,)))

    def counts(self, result: TrialResult) -> bool:
        return True

    def tested(self) -> None:
        return None

    def learn(self, result: TrialResult, new: int) -> None:
        """Decide where the next run starts. new: the number of new behaviours of the last one."""
        self._seen.update(result.endings)
        self._learned += 1
        self._continued = 0 if self._plan is None else self._continued + 1
        goes_on = result.branched and new > 0 and self._continued < self.most
        self._plan = result.plan if goes_on else None

    def _rare(self, seed: int) -> Condition | None:
        """Return the condition that an operation ends as in few runs: the fewer, the likelier."""
        rng = Keyed.of(seed, "branch")
        runs = {
            ending: count * rng.child(*ending).uniform(0, 1)
            for ending, count in self._seen.items()
            if 2 * count <= self._learned
        }
        if not runs:
            return None
        outcome, name, value = min(runs, key=lambda ending: runs[ending])
        match = {"type": "complete", "outcome": outcome, name: value}
        return Condition(source="journal", match=match)
