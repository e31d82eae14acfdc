"""What a hunt knows about its system, and which kinds of fault are therefore worth trying.

`Experience` is the part that the store keeps. The rest holds for this hunt only, such as the
situations that did not come about: the user may have repaired their cause since.

A *kind* is a nemesis for the nodes of one role. A *survey* takes each node down in turn to learn a
role's *design*, such as an elected leader. The role None stands for a system without roles.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.run import Plan
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.design import Design, infer_design
from splitbrain.search.planner.experience import Experience
from splitbrain.search.planner.fault_kinds import (
    FOLLOWER,
    LEADER,
    RANDOM_NODE,
    FaultKind,
    add_recorded_effects,
    list_fault_kinds,
    prepare_without_faults,
)
from splitbrain.search.planner.leaders import Leaders
from splitbrain.search.planner.situations import Outage, Situation, State, find_outage
from splitbrain.search.planner.times import Times, estimate_times


class Knowledge:
    """Collects the results of a hunt's runs with `add`, and answers questions about them.

    usual: the experiment as the user configured it, before a run varies anything.
    file: where the `Experience` is kept.
    """

    def __init__(self, usual: Experiment, file: Path) -> None:
        self.usual_experiment = usual
        self._file = file
        self.experience = Experience.read(file)
        self.leaders = Leaders(usual, self.experience)
        """Decides on each role's design, and knows whether the system reports its leader."""
        self.earlier_situation_count = self.experience.count_by_situation().total()
        """How many situations came about in earlier hunts."""
        self.misses: Counter[Situation] = Counter()
        """How often each situation was played, but missed or had no verdict."""
        self.missed_runs_by_kind: Counter[str] = Counter()
        """For each kind of fault, the runs in which its scenario was missed or had no verdict."""
        self.missed_outages: Counter[Outage] = Counter()
        """The same for each kind of fault that came alone on a role."""
        self.unsupported_kinds: dict[str, str] = {}
        """The kinds that cannot work on the cluster, each with the reason."""
        self._effects: dict[str, frozenset[Effect]] = {}
        """What each kind did in this hunt. That replaces what it did in earlier hunts."""
        self._kinds_by_set_up: dict[str, Sequence[FaultKind]] = {}

    def add(self, result: TrialResult, situation_by_name: Mapping[str, Situation]) -> None:
        """Learn from a run, and write the `Experience`."""
        covered = self._add_scenarios(result, situation_by_name)
        if not self._was_reduced_to_one_node(result):
            self.unsupported_kinds |= result.played.left_out  # what the cluster could not inject
        for kind, effects in result.effects.items():
            self._effects[kind] = effects.union(self._effects.get(kind, ()))

        self.experience.effects |= self._effects
        self.experience.add(result, covered)
        self.save()

    def save(self) -> None:
        self.experience.write(self._file)

    def _add_scenarios(
        self, result: TrialResult, situation_by_name: Mapping[str, Situation]
    ) -> list[Situation]:
        """Learn from each scenario that a run has played. Return the situations that it covered.

        Each scenario aims at one situation. That is *covered* if it came about, as
        `played.took_hold` says for each scenario that began, and if the run has a verdict.
        """
        has_verdict = result.status is not Status.UNKNOWN
        covered = []
        missed_kinds = set[str]()
        for index, took_hold in result.played.took_hold.items():
            scenario = result.plan.scenarios[index]
            situation = situation_by_name[scenario.situation]
            if took_hold and has_verdict:
                covered.append(situation)
            else:
                self.misses[situation] += 1
                missed_kinds.update(step.kind for step in scenario.injects)

            outage = find_outage(situation, scenario)
            if outage is not None and outage not in self.experience.outages:
                if took_hold and has_verdict:
                    self.experience.outages.append(outage)
                else:
                    self.missed_outages[outage] += 1

            if situation.state is State.SURVEY and took_hold:
                # `service_without` says for each node how the system served while it was down.
                design = infer_design(result.played.service_without)
                self.experience.add_survey(situation.role, design)

        self.missed_runs_by_kind.update(missed_kinds)
        return covered

    def _was_reduced_to_one_node(self, result: TrialResult) -> bool:
        """Return whether a run lacked the usual peers. Faults that missed in it may still work."""
        return result.plan.node_count == 1 and self.usual_experiment.plan.node_count > 1

    def count_by_situation(self) -> Counter[Situation]:
        """Count the covered situations, corrected by what is now known about the design.

        For example, in a system without a leader, a fault for "the leader" hit an ordinary node.
        Two fields of a situation may change: `who` was hit, and in which `state` they were.
        """
        counts: Counter[Situation] = Counter()
        designs = {
            role: self.leaders.decide_design(role) for role in (None, *self.usual_experiment.roles)
        }
        for planned, count in self.experience.covered:
            design = designs.get(planned.role, Design())
            who = planned.who
            state = planned.state
            if who in (LEADER, FOLLOWER) and not design.may_have_leader:
                who = RANDOM_NODE
            # These three states hit nodes during or after the election of a new leader. Without
            # failovers there was no election, so the faults merely overlapped.
            if state in (State.ELECTED, State.ELECTION, State.CHAIN) and not design.may_fail_over:
                state = State.OVERLAPPING
            counts[structs.replace(planned, who=who, state=state)] += count
        return counts

    def estimate_times(self) -> Times:
        return estimate_times(
            self.usual_experiment.system,
            self.experience,
            may_fail_over=self.leaders.designs_allow_failover(),
        )

    def knows_files(self) -> bool:
        """Return whether a run has looked for the data directories, even if it found none."""
        return bool(self.experience.observed.data_dirs) or self.experience.has_tested_faults

    def list_usual_kinds(self) -> list[FaultKind]:
        """Return the kinds of fault of the user's own plan, whether or not they can take hold."""
        return self.list_kinds_for_plan(
            self.usual_experiment.plan, self.estimate_times().failover_s
        )

    def list_usable_kinds(self) -> list[FaultKind]:
        return [kind for kind in self.list_usual_kinds() if self.may_take_hold(kind)]

    def may_take_hold(self, kind: FaultKind) -> bool:
        """Return whether nothing so far shows that a kind of fault cannot take hold."""
        if kind.name in self.unsupported_kinds and not self.experience.has_taken_hold(kind.name):
            return False
        return not kind.explain_missing_files(self.experience.observed)

    def explain_obstacle(self, kind: FaultKind) -> str | None:
        """Return which condition of `may_take_hold` a kind fails, in words; None if none."""
        unsupported = self.unsupported_kinds.get(kind.name)
        return unsupported or kind.explain_missing_files(self.experience.observed)

    def list_kinds_for_plan(self, plan: Plan, failover_s: float) -> list[FaultKind]:
        """Return a plan's kinds of fault, with the effects and designs learned.

        Raises: as `prepare`.
        """
        kinds = add_recorded_effects(self._load_kinds(plan, failover_s), self.experience.effects)
        roles = {kind.role for kind in kinds}
        designs = {role: self.leaders.decide_design(role) for role in roles}
        # If the system reports its leader, faults ask it instead of using a survey's primary.
        if self.leaders.is_reported:
            designs = {role: structs.replace(designs[role], primary=None) for role in roles}
        return [replace(kind, design=designs[kind.role]) for kind in kinds]

    def _load_kinds(self, plan: Plan, failover_s: float) -> Sequence[FaultKind]:
        """Return the kinds of fault of a plan, from a cache if possible.

        What a system survives depends on its options and nodes, and finding that out is slow.
        """
        # Similar failover times share an entry. There are two buckets for each doubling.
        failover_bucket = round(2 * math.log2(failover_s))
        set_up = canonical([plan.node_count, {**plan.options}, failover_bucket])
        if set_up not in self._kinds_by_set_up:
            experiment = prepare_without_faults(plan)
            self._kinds_by_set_up[set_up] = list_fault_kinds(experiment, failover_s)
        return self._kinds_by_set_up[set_up]
