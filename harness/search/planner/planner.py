"""Chooses the runs of a hunt, by what the earlier ones have shown and covered.

The problem: a run on real nodes takes many seconds, so a hunt has time for a few hundred faults.
Most bugs need a fault at a rare moment, such as a crash of a node that is catching up. Faults at
random times spend nearly all of that budget on a cluster that is serving quietly, or is down.

The method: list the moments that matter, bring each about on purpose, and count what really
happened. The planner knows nothing about the system at first, and learns while it tests:

1. `_outline_run` decides which sort of run comes next, and its workload. The sort includes a
   *profile*: what the clients do, and which faults go with that. Most runs *avoid* the faults that
   led to earlier findings, since a frequent bug hides the rare ones.
2. `_plan_run` draws the nodes and options, and fits the load to the speed of the system.
3. `_add_faults` writes scenarios for the situations that are furthest behind their shares.
4. The run plays as many as it has time for. `learn` counts a situation only if its faults took
   hold, and the run had a verdict. It also notes how long failovers take, and where the data is.

`file_sweep.py` puts the runs of a sweep between these.

All of this only aims faults: a wrong guess wastes time, and cannot change a verdict. Nothing here
may know about a particular bug, system or version. `make planner` measures a change.

A *kind* is a nemesis for the nodes of one role. A *survey* takes each node down in turn, to learn
whether one leads. *Usual* means as the user configured the hunt, before a run varies anything.
`__init__.py` has a map of the modules, and lists the ways in which runs differ.
"""

import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from splitbrain.analysis.coverage.summary import Tested
from splitbrain.core.effects import Effect
from splitbrain.core.errors import UsageError
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Scenario
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.verdicts.client_fit import explain_unfit_client
from splitbrain.runs.preparation.upgrade_path import with_upgrade_path
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner import filling, own_scenarios
from splitbrain.search.planner.design import Leadership
from splitbrain.search.planner.experience import Experience, locate_experience_file
from splitbrain.search.planner.fault_kinds import (
    ONLY_NODE,
    UNAIMED,
    UPGRADE,
    prepare_without_faults,
)
from splitbrain.search.planner.hunt_settings import make_hunt_settings
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.load_fitting import (
    fit_clients,
    fit_length,
    make_time_to_fill_or_idle,
)
from splitbrain.search.planner.profile_chooser import ProfileChooser
from splitbrain.search.planner.profiles import HEAVY
from splitbrain.search.planner.repeats import Repeats
from splitbrain.search.planner.rotation import (
    Rotation,
    choose_faultless_interval,
    is_short_run_worthwhile,
)
from splitbrain.search.planner.run_faults import draw_faults, with_scenarios
from splitbrain.search.planner.run_kinds import list_allowed_kinds
from splitbrain.search.planner.run_outline import RunOutline
from splitbrain.search.planner.single_node import SingleNode
from splitbrain.search.planner.situations import Situation, State
from splitbrain.search.planner.surveys import choose_survey_kind
from splitbrain.search.planner.tested import summarize_hunt
from splitbrain.search.planner.times import SHORTEST_LOAD_S, RunCosts, Times
from splitbrain.search.planner.tries import count_tries
from splitbrain.search.planner.variation import vary_plan
from splitbrain.search.planner.weights import USUAL_WEIGHTS, Weights
from splitbrain.search.planner.workload_turns import REGISTER, WorkloadTurns


class Planner:
    """Plans the runs of a hunt; it implements the protocol `Chooser` of `hunt.py`.

    The hunt calls `choose_plan` to start a run. When the run has ended, it calls `admit_result`,
    and then `learn` if the run counts. Several runs may be under way at once.

    plans: the usual plan of each workload.
    store: the directory of saved runs, which also holds what earlier hunts have learned.
    fixed: the fields of the plans that must not be varied.
    limit_s: the length of the hunt; None if it has no limit.
    avoided: the effects that accepted findings need.
    has_accepted: whether the user has accepted any finding; some runs then have no faults.
    """

    def __init__(
        self,
        plans: Sequence[Plan],
        store: Path,
        fixed: Collection[str] = (),
        limit_s: float | None = None,
        avoided: Collection[Effect] = (),
        *,
        has_accepted: bool = False,
        weights: Weights = USUAL_WEIGHTS,
    ) -> None:
        experiments = {plan.workload: prepare_without_faults(plan) for plan in plans}
        usual = experiments[plans[0].workload]
        self.hunt = make_hunt_settings(plans, usual, fixed, limit_s, weights)

        # What finished runs have shown.
        self.knowledge = Knowledge(usual, locate_experience_file(store, plans[0]))
        self.experience = self.knowledge.experience
        kinds = self.knowledge.list_usual_kinds()
        self._repeats = Repeats(frozenset(avoided), weights.avoided_share)
        self._costs = RunCosts()
        self.single_node = SingleNode(is_allowed=self.hunt.may_reduce_to_one_node(kinds))
        self._judged_workloads: set[str] = set()
        """The workloads that have had a run with a verdict in this hunt."""

        # What has been planned.
        self.workloads = _make_workload_turns(experiments, self.experience)
        self._surveys_by_role: Counter[str | None] = Counter()
        self._under_way: dict[int, Plan] = {}
        """The plans of the unfinished runs, by seed."""
        self._situation_by_name: dict[str, Situation] = {}
        """The situations of all planned scenarios. A scenario itself has only the name."""

        # What stays the same throughout the hunt.
        self._has_faults = bool(kinds)
        self._user_scenarios = own_scenarios.draw_scenarios(
            usual, Keyed.of(plans[0].seed), self.knowledge.estimate_times().failover_s
        )
        # Faults of files cannot be planned until a run has shown where the system keeps its data.
        lacks_files = any(kind.explain_missing_files(self.experience.observed) for kind in kinds)
        self._rotation = Rotation(
            hunt=self.hunt,
            runs_before_hunt=self.workloads.runs.total(),
            faultless_every=choose_faultless_interval(kinds, avoided, has_accepted=has_accepted),
            has_short_first_run=lacks_files and is_short_run_worthwhile(self.hunt),
        )

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan for a seed, which stays the same until its run has ended.

        left_s: the time that the hunt has left; None stands for all of its time.
        """
        if seed not in self._under_way:
            outline = self._outline_run(seed, self.hunt.limit_s if left_s is None else left_s)
            self._under_way[seed] = self._add_upgrade(self._plan_run(outline))
        return self._under_way[seed]

    def list_doubts(self) -> Sequence[str]:
        """Return none: each failure of the planner's runs counts."""
        return ()

    def admit_result(self, result: TrialResult) -> bool:
        """Note that a run has ended, and return whether its result counts.

        A run that was reduced to one node does not count if the system cannot serve that way.
        """
        was_planned_here = self._under_way.pop(result.plan.seed, None) is not None
        if was_planned_here and self.hunt.is_reduced_to_one_node(result.plan):
            return self.single_node.record_run(result)
        return True

    def learn(self, result: TrialResult, new: int) -> None:
        """Learn from a run that counts. `new` belongs to the protocol, and is not needed here."""
        workload = result.plan.workload
        self.knowledge.add(result, self._situation_by_name)
        self._costs.add(result)
        # Drop a workload that the system's client does not fit, unless it has had a verdict.
        unfit = explain_unfit_client(result.run.verdicts) if result.run is not None else None
        if unfit is not None and workload not in self._judged_workloads:
            self.workloads.unfit[workload] = unfit
        if result.status is not Status.UNKNOWN:
            self._judged_workloads.add(workload)
        self._repeats.learn(
            result,
            self.knowledge.list_usual_kinds(),
            is_reduced_to_one_node=self.hunt.is_reduced_to_one_node(result.plan),
        )

    def summarize_tested(self) -> Tested:
        """Return the part of the hunt's report that says what was tested, and what was not."""
        unjudged_workloads = [
            name for name in self.hunt.plans if name not in self._judged_workloads
        ]
        return summarize_hunt(
            self.knowledge,
            self.hunt.weights,
            unjudged_workloads,
            self.workloads.unfit,
            self._user_scenarios,
        )

    def _outline_run(self, seed: int, left_s: float) -> RunOutline:
        """Decide on the sort, survey and workload of the next run, and count them as started."""
        rng = Keyed.of(seed, "planner")
        started_runs = self.workloads.runs.total()
        # A trait is a property of a run, such as the effect of one of its faults, or having only
        # one node. Those that the runs with a frequent failure share are usually avoided.
        avoided = self._repeats.draw_avoided_traits(rng.child("avoided"))
        profiles = ProfileChooser(
            hunt=self.hunt,
            kinds=self.knowledge.list_usable_kinds(),
            avoided=avoided,
            left_s=left_s,
            may_use_one_node=self.single_node.is_allowed and ONLY_NODE not in avoided,
            is_leaderless=self.knowledge.leaders.decide_design(None).leadership is Leadership.NONE,
        )
        # The run's number decides its sort: its profile, and whether it is short or has no faults.
        sort = self._rotation.choose_sort(started_runs + 1, profiles)

        survey_kind = None
        if sort.profile.allows_survey and not sort.is_faultless and not self._is_surveying():
            survey_kind = choose_survey_kind(
                self.knowledge, avoided, self._surveys_by_role, started_runs
            )
        preferred = sort.preferred_workloads
        if survey_kind is not None:
            self._surveys_by_role[survey_kind.role] += 1
            preferred = (REGISTER,)  # its keys spread over all shards

        # A workload is not avoided after a failure, since code with one bug often has more.
        workload = self.workloads.assign_next_run(rng, preferred, is_heavy=sort.profile.is_heavy)
        return RunOutline(
            seed=seed,
            sort=sort,
            workload=workload,
            is_first_of_workload=self.workloads.runs[workload] == 1,
            available_s=min(left_s, SHORTEST_LOAD_S) if sort.is_short else left_s,
            avoided=avoided,
            survey_kind=survey_kind,
        )

    def _plan_run(self, outline: RunOutline) -> Plan:
        """Turn an outline into a full plan: its nodes and options, its load, and its faults."""
        plan = vary_plan(self.hunt, outline)
        # An observing run infers the leader and data directories.
        plan = replace(plan, observes=True, data_dirs=self.experience.observed.data_dirs)
        times = self.knowledge.estimate_times()
        if outline.sort.is_faultless:
            return replace(self._fit_load(plan, outline, times), nemeses=(), upgrade_to=None)

        if plan.node_count == 1:
            times = times.for_one_node()
        plan = self._fit_load(plan, outline, times)
        times = replace(times, writes_hz=self._costs.estimate_writes_hz(plan.rate_hz))
        return self._add_faults(plan, outline, times)

    def _fit_load(self, plan: Plan, outline: RunOutline, times: Times) -> Plan:
        """Set the length and clients of a run. times: estimates, such as that of a failover."""
        hunt = self.hunt
        # A hunt without any faults always sends at the full rate.
        profile = outline.profile if self._has_faults else HEAVY
        plan = make_time_to_fill_or_idle(hunt, plan, outline.sort)
        plan = fit_length(hunt, plan, profile, times, costs=self._costs, left_s=outline.available_s)
        has_timed_failover = self.knowledge.leaders.has_timed_failover
        return fit_clients(hunt, plan, profile, times, has_timed_failover=has_timed_failover)

    def _add_faults(self, plan: Plan, outline: RunOutline, times: Times) -> Plan:
        """Return a plan with its scenarios, and remember their situations."""
        knowledge = self.knowledge
        try:
            all_kinds = knowledge.list_kinds_for_plan(plan, times.failover_s)
        except UsageError:
            return plan  # the run will meet the same error, and report it
        if not all_kinds:
            return plan

        workloads = self.hunt.plans.keys() - self.workloads.unfit.keys()
        kinds = list_allowed_kinds(all_kinds, outline, knowledge, self.single_node, workloads)
        scenario_s = self._costs.estimate_scenario_s(times)
        # What unfinished runs will probably play counts as tried, so that parallel runs differ.
        expected = self._list_expected_scenarios(scenario_s)
        chosen = draw_faults(
            self.hunt,
            outline,
            plan,
            kinds=kinds,
            tries=count_tries(knowledge, kinds, expected, self._situation_by_name),
            times=times,
            scenario_s=scenario_s,
            knows_files=knowledge.knows_files(),
        )
        self._situation_by_name.update(chosen.situation_by_name)

        plan = with_scenarios(self.hunt, plan, chosen.scenarios, kinds)
        return filling.delay_faults_until_filled(plan) if outline.profile.fills_first else plan

    def _add_upgrade(self, plan: Plan) -> Plan:
        """Return a plan with the scenarios for `--upgrade-to`, if that option is set."""
        try:
            plan = with_upgrade_path(plan)
        except UsageError:
            return plan  # the run will meet the same error, and report it

        # Only the scenarios that were just added have no situation yet. They are counted by name,
        # like those that a user has written (`State.OWN`).
        for scenario in plan.scenarios:
            if scenario.situation not in self._situation_by_name:
                situation = Situation(UPGRADE, UNAIMED, State.OWN, other=scenario.situation)
                self._situation_by_name[scenario.situation] = situation
        return plan

    def _is_surveying(self) -> bool:
        """Return whether an unfinished run has a survey."""
        scenarios = (scenario for plan in self._under_way.values() for scenario in plan.scenarios)
        return any(self._get_situation(scenario).state is State.SURVEY for scenario in scenarios)

    def _get_situation(self, scenario: Scenario) -> Situation:
        return self._situation_by_name[scenario.situation]

    def _list_expected_scenarios(self, scenario_s: float) -> list[Scenario]:
        """Return the scenarios for which the unfinished runs will probably have time."""
        expected: list[Scenario] = []
        for plan in self._under_way.values():
            expected += plan.scenarios[: math.ceil(plan.time_limit_s / scenario_s)]
        return expected


def _make_workload_turns(
    by_workload: Mapping[str, Experiment], experience: Experience
) -> WorkloadTurns:
    functions = {name: experiment.vocabulary.functions for name, experiment in by_workload.items()}
    user_workloads = [
        name for name, experiment in by_workload.items() if experiment.has_users_workload
    ]
    return WorkloadTurns(functions, experience.turns, user_workloads)
