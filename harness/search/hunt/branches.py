"""Lets runs in emulated machines continue from a rare state that an earlier run has reached.

A branch is a snapshot of the machine. A state counts as rare if an operation has just ended in a
way (an `Ending`) that at most half of the runs have seen. One run saves a branch at such a moment,
and the next runs start from it with other seeds, as long as they show new behaviours.

A *behaviour* is an event together with the faults that were active. For example, with `most` = 2:

    runs 1 to 3  start from the beginning. Only one of them sees the error "no leader".
    run 4        starts from the beginning, and saves a branch when it sees that error.
    runs 5, 6    continue from the branch, each only if the run before it showed a new behaviour.
    run 7        starts from the beginning again, and may save another branch.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from splitbrain.core.fault import BRANCH, Condition, Fault, Schedule, When
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.search.hunt.trial import Ending, TrialResult

LEARNING_RUNS = 3
"""The number of runs that are needed to tell which endings are rare."""


@dataclass(slots=True)
class Branches:
    """Chooses the runs of a hunt on deterministic clusters. It implements `Chooser`."""

    from_start: Callable[[int], Plan]
    """Returns the plan of a seed for a run from the start."""
    most: int = 0
    """The most runs that continue from one branch; 0 turns branching off."""
    _runs_by_ending: Counter[Ending] = field(default_factory=Counter)
    """For each ending, the number of runs in which it occurred."""
    _run_count: int = 0
    """The number of runs so far."""
    _branch_plan: Plan | None = None
    """The plan whose branch the next run continues from."""
    _continued_runs: int = 0
    """The number of runs that have continued from that branch."""

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan of the next run, which continues from a branch or saves one if it can."""
        if self._branch_plan is not None:
            return replace(self._branch_plan, seed=seed)

        plan = self.from_start(seed)
        condition = self._choose_rare_condition(seed)
        if not self.most or self._run_count < LEARNING_RUNS or condition is None:
            return plan

        # The snapshot is scheduled as a fault of the kind `BRANCH`, which waits for the ending.
        start = When(condition, within_s=plan.time_limit_s)
        fault = Fault(id="rare", kind=BRANCH, start=start, duration_s=0, params={"seed": seed})
        return replace(plan, schedule=Schedule((fault,)))

    def list_doubts(self) -> tuple[str, ...]:
        """Return none, since each failure counts."""
        return ()

    def admit_result(self, result: TrialResult) -> bool:
        """Return True: this chooser takes every run to say something about the system."""
        return True

    def summarize_tested(self) -> None:
        """Return None, since this chooser does not track what has been tested."""

    def learn(self, result: TrialResult, new: int) -> None:
        """Record a finished run, and decide whether the next one continues from its branch.

        new: how many behaviours this run was the first to show.
        """
        self._runs_by_ending.update(result.endings)
        self._run_count += 1

        if self._branch_plan is None:
            self._continued_runs = 0
        else:
            self._continued_runs += 1

        # `branched` means that the run has saved a branch, or has continued from one.
        keeps_branch = result.branched and new > 0 and self._continued_runs < self.most
        self._branch_plan = result.plan if keeps_branch else None

    def _choose_rare_condition(self, seed: int) -> Condition | None:
        """Return the condition that a rare ending occurs. Rarer ones are chosen more often."""
        rng = Keyed.of(seed, "branch")
        # The lowest score wins. The random factor gives each rare ending a chance.
        scores = {
            ending: count * rng.child(*ending).uniform(0, 1)
            for ending, count in self._runs_by_ending.items()
            if 2 * count <= self._run_count
        }
        if not scores:
            return None

        # An ending is an outcome, a field of the event ("error" or "served_by"), and its value.
        outcome, name, value = min(scores, key=lambda ending: scores[ending])
        match = {"type": "complete", "outcome": outcome, name: value}
        return Condition(source="journal", match=match)
