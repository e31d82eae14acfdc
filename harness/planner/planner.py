"""Chooses the runs of a hunt, by what the earlier ones have shown and covered.

The problem: a run on real nodes takes many seconds, so a hunt has time for a few hundred faults.
Most bugs need a fault at a rare moment, such as a crash of a node that is catching up. Faults at
random times spend nearly all of that budget on a cluster that is serving quietly, or is down.

The method: list the moments that matter, bring each about on purpose, and count what really
happened. The planner knows nothing about the system at first, and learns while it tests:

1. `knowledge.py` holds what runs have shown: the design of the system (`design.py`), how long a
   failover takes (`times.py`), which files the daemons write, and which faults take hold.
2. `situations.py` derives from that a table of what can happen: an effect, whom it hits, and the
   state that they are in. `weights.py` gives each its share.
3. For each run, this module picks a load (`profiles.py`), a workload (`workload_turns.py`), options
   (`seeded_plan.py`), and the kinds of fault. Most runs leave out the faults that led to earlier
   findings (`repeats.py`), since a frequent bug hides the rare ones.
4. `scenario_chooser.py` takes the situations that are furthest behind their shares, and
   `scenario_writer.py` writes the steps to each.
5. The run plays as many as it has time for. A situation counts only if its faults took hold, and
   the run had a verdict.

Runs also differ in ways that make bugs easier to see:

- If the system may elect leaders, the runs 1, 3, 5 and so on only make one leader after another
  fail (`chain_writer.py`). The frequencies below, such as "every fifth", count the other runs.
- Many of the other runs without a heavy load have slow links or disks throughout.
- On each node, one client only reads, and another has a timeout longer than the faults.
- Some runs *fill the store*: they write large values into the system under test. From the third run
  on, that is every fifth run, or every twelfth if the system has several nodes. Half of them aim at
  0.5 to 1.5 GB, divided by the number of nodes. All end with a crash and a read of every key.
- Most runs have the system's `usual_nodes`, or three. On embedded hosts every sixth has only one
  node, so that no replica hides lost data.
- A system of one node gets mostly disk errors, crashes and paused threads, and only four clients in
  two runs of five. It is also started on a failing disk. To test periodic flushes, it is sometimes
  left idle for about half a minute and then crashed.
- Faults that can leave damage come only in some runs, and corruption has runs of its own.
- With `--upgrade-to`, the scenarios come while half of the nodes are upgraded (`upgrade_path.py`).

All of this only aims faults: a wrong guess wastes time, and cannot change a verdict. Nothing here
may know about a particular bug, system or version. `make planner` measures a change.

Terms in this module:

- A *kind* is a nemesis for the nodes of one role (`FaultKind`).
- A *load* is a profile for a run (`Profile`): what its clients do, and which faults go with that. A
  *heavy* load sends at the cluster's full rate, and a *light* one at a lower rate.
- A *chain* is a scenario in which several leaders fail in a row. A *chain run* consists of those.
- A *survey* takes each node down in turn, to learn whether the system has a leader.
- *Usual* means as the user configured the hunt, before a run varies anything.
- `fixed` holds the names of the fields of a `Plan` that must not be varied.
- `avoided` holds what a run should go without, so as not to repeat a finding: effects of faults, or
  `ONLY_NODE` for running on one node.
- A run's *turn* is its position, from 1, among the runs of its series. Chain runs are one series,
  and the other runs are another. Both continue from earlier hunts with the same `store`, which is
  the directory of saved runs.

For example, the first runs of a system that elects leaders are counted like this:

    run_number          1  2  3  4  5  6
    turn, with chains   1     2     3
    turn, without          1     2     3
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from splitbrain import catalog
from splitbrain.controller.experiment import Experiment
from splitbrain.core.effects import Effect
from splitbrain.core.errors import UsageError
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Scenario
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.coverage.summary import Tested
from splitbrain.findings.triggers import list_effects_with_trigger
from splitbrain.hunt.seeded_plan import declared_rate_hz, vary_plan_by_seed, with_default_parameter
from splitbrain.hunt.trial import TrialResult
from splitbrain.planner import filling, own_scenarios
from splitbrain.planner.design import Leadership
from splitbrain.planner.experience import Experience, locate_experience_file
from splitbrain.planner.fault_kinds import (
    CLOCK,
    CORRUPTION,
    CRASH,
    ONLY_NODE,
    PAUSE,
    POWER_CUT,
    UNAIMED,
    UPGRADE,
    FaultKind,
    list_effect_labels,
    prepare_without_faults,
    select_simplest_kinds,
)
from splitbrain.planner.knowledge import Knowledge
from splitbrain.planner.profiles import (
    CHAIN_PROFILES,
    CRASH_CHAINS,
    HEAVY,
    LIGHT,
    RACING_TRANSACTIONS,
    WRITING,
    Profile,
    choose_by_share,
)
from splitbrain.planner.repeats import Repeats
from splitbrain.planner.scenario_chooser import PRODUCTIVE_EFFECTS, ScenarioChooser
from splitbrain.planner.scenario_writer import IDLE_S
from splitbrain.planner.single_node import SingleNode
from splitbrain.planner.situations import SILENCING_EFFECTS, Situation, State
from splitbrain.planner.tested import summarize_hunt
from splitbrain.planner.times import MAX_LOAD_SHARE_OF_HUNT, SHORTEST_LOAD_S, RunCosts, Times
from splitbrain.planner.weights import USUAL_WEIGHTS, Weights
from splitbrain.planner.workload_turns import (
    ACCUMULATING_WORKLOADS,
    REGISTER,
    TRANSACTIONS,
    WorkloadTurns,
)
from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.runs.preparation.upgrade_path import with_upgrade_path
from splitbrain.verdicts.client_fit import explain_unfit_client

LIGHT_RATE_HZ = 150.0
"""At this rate a fault usually meets an operation, and several clusters fit on a core."""
CHAIN_LOAD_FAILOVERS = 12
"""The length of a load with chains, in failovers. That is time for several chains, so that each
deposed leader comes to lead again."""
CHAIN_LOAD_S = 25.0
"""The limit up to which a load is lengthened for chains."""
FEW_CLIENTS = 12
"""The number of clients to which a light load is limited. It also limits a load on one key, since
with more clients the check for linearizability takes minutes."""
FEWEST_CLIENTS = 4
"""The clients of a run for which `_has_fewest_clients` is true. One of them only reads, and two
can race while the request of the fourth is held up."""
STORM_CLIENTS = 60
"""The clients of a run that looks for retry storms. They are enough to keep requests coming during
a stall, and stay within the common limit of 100 connections."""
CLIENTS_PER_NODE = 3
"""The least number of clients for each node: one that only reads, one whose timeout is longer than
the faults, and an ordinary one that times out and tries again."""
LEAST_TIMEOUT_S = 1.0
"""The planner shortens no operation timeout below this, or a busy machine would cause timeouts."""
SINGLE_FAILOVER_S = 2.0
"""The longest failover time that is assumed for a single node. Such a node never fails over, but
scenarios use the failover time as the unit of their waits."""
IDLE_RUN_S = IDLE_S + 10
"""The time that a hunt must have left for a run that leaves the system idle and then crashes it."""
SMALL_RUNS = 16
"""How many of the first runs keep the usual nodes and parameters. Most bugs need no others."""
KIND_ATTEMPTS = 2
"""Untried kinds come first in a run. A kind loses that priority after missing in this many runs."""
SPARE_SCENARIOS = 8
"""The extra scenarios of a run, in case some end at once."""
MOST_SCENARIOS = 2000
"""The limit on a run's scenarios, which keeps its plan readable."""
FAULTLESS_EVERY = 8
"""Once a finding is accepted, one run in this many has no faults, beginning with the second. During
faults, a bug that needs none may look like the accepted finding."""
FAULTLESS_IF_ALL_AVOIDED = 2
"""Replaces `FAULTLESS_EVERY` if each kind of fault in the hunt is needed by an accepted finding.
Any run with faults may then repeat such a finding, so more runs go without faults."""


class Planner:
    """Plans the runs of a hunt; it implements the protocol `Chooser` of `hunt.py`.

    The hunt calls `choose_plan` to start a run. When the run has ended, it calls `admit_result`,
    and then `learn` if the run counts. Several runs may be under way at once. `_plan_run` has the
    main steps.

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
        usual_plan = plans[0]
        self._plans = {plan.workload: plan for plan in plans}
        self._cluster = catalog.cluster_kind(usual_plan.cluster)
        self._fixed = {*fixed, *_list_unvarying_fields(usual_plan)}
        self._limit_s = limit_s or math.inf
        self._has_peers = usual_plan.node_count > 1
        """Whether the system usually has several nodes."""
        self._weights = weights if self._has_peers else weights.for_one_node()

        experiments = {plan.workload: prepare_without_faults(plan) for plan in plans}
        self._usual_experiment = experiments[usual_plan.workload]
        """The system, workload and cluster of the first plan, with nothing varied."""
        self._knowledge = Knowledge(
            self._usual_experiment, locate_experience_file(store, usual_plan)
        )
        self.experience = self._knowledge.experience
        self._workloads = _make_workload_turns(experiments, self.experience)
        self._runs_before_hunt = self._workloads.runs.total()
        """The number of runs that earlier hunts in this store have started."""

        self._repeats = Repeats(frozenset(avoided), weights.avoided_share)
        self._costs = RunCosts()
        self._judged_workloads: set[str] = set()
        """The workloads that have had a run with a verdict in this hunt."""
        self._under_way: dict[int, Plan] = {}
        """The plans of the unfinished runs, by seed."""
        self._situation_by_name: dict[str, Situation] = {}
        """The situations of all planned scenarios. A scenario itself has only the name."""

        kinds = self._knowledge.list_usual_kinds()
        self._has_faults = bool(kinds)
        failover_s = self._knowledge.times().failover_s
        self._user_scenarios = own_scenarios.draw_scenarios(
            self._usual_experiment, Keyed.of(usual_plan.seed), failover_s
        )
        lacks_files = any(kind.explain_missing_files(self.experience.observed) for kind in kinds)
        self._has_short_first_run = lacks_files and not self._has_peers
        """Whether the first run is a short extra one that finds the data files. The most useful
        faults for a system of one node cannot be planned until those are known."""
        self._faultless_every = _choose_faultless_interval(
            kinds, avoided, has_accepted=has_accepted
        )
        """One run in this many has no faults; None if there are no such runs."""

        self._single_node = SingleNode(is_allowed=self._may_reduce_to_one_node(kinds))

    def choose_plan(self, seed: int, left_s: float | None = None) -> Plan:
        """Return the plan for a seed, which stays the same until its run has ended.

        left_s: the time that the hunt has left; None stands for all of its time.
        """
        if seed not in self._under_way:
            plan = self._plan_run(seed, self._limit_s if left_s is None else left_s)
            self._under_way[seed] = self._add_upgrade(plan)
        return self._under_way[seed]

    def admit_result(self, result: TrialResult) -> bool:
        """Note that a run has ended, and return whether its result counts.

        A run that was reduced to one node does not count if the system cannot serve that way.
        """
        was_planned_here = self._under_way.pop(result.plan.seed, None) is not None
        if was_planned_here and self._is_reduced_to_one_node(result.plan):
            return self._single_node.record_run(result)
        return True

    def learn(self, result: TrialResult, new: int) -> None:
        """Learn from a run that counts. `new` belongs to the protocol, and is not needed here."""
        workload = result.plan.workload
        self._knowledge.add(result, self._situation_by_name)
        self._costs.add(result)
        # Drop a workload that the system's client does not fit, unless it has had a verdict.
        unfit = explain_unfit_client(result.run.verdicts) if result.run is not None else None
        if unfit is not None and workload not in self._judged_workloads:
            self._workloads.unfit[workload] = unfit
        if result.status is not Status.UNKNOWN:
            self._judged_workloads.add(workload)
        self._learn_failures(result)

    def summarize_tested(self) -> Tested:
        """Return the part of the hunt's report that says what was tested, and what was not."""
        unjudged_workloads = [name for name in self._plans if name not in self._judged_workloads]
        return summarize_hunt(
            self._knowledge,
            self._weights,
            unjudged_workloads,
            self._workloads.unfit,
            self._user_scenarios,
        )

    def _learn_failures(self, result: TrialResult) -> None:
        """Record what this run's failures may depend on, so that later runs can avoid them."""
        kinds = [kind for kind in self._knowledge.list_usual_kinds() if kind.name in result.faults]
        traits = {result.plan.workload, *(kind.effect for kind in kinds)}
        if self._is_reduced_to_one_node(result.plan):
            traits.add(ONLY_NODE)

        # Failures that the same known finding explains count as one, under that finding's name.
        failures = [result.findings.get(failure, failure) for failure in result.failures]
        self._repeats.add(traits, dict.fromkeys(failures))
        # Later runs avoid the effects behind the likeliest trigger of each failure at once, but
        # only those that can leave damage. Most scenarios need crashes and partitions, so one
        # suspicion is not enough to give those up.
        dispensable = {kind.effect for kind in kinds if kind.may_damage}
        for incident in result.incidents:
            suspects = list_effect_labels(list_effects_with_trigger(incident.triggers[0]))
            failure = incident.symptoms[0].failure
            self._repeats.suspect(
                result.findings.get(failure, failure), dispensable.intersection(suspects)
            )

    def _is_reduced_to_one_node(self, plan: Plan) -> bool:
        """Return whether a plan has one node, although the system usually has several."""
        return plan.node_count == 1 and self._has_peers

    def _may_reduce_to_one_node(self, kinds: Sequence[FaultKind]) -> bool:
        """Return whether some runs may have one node, although the system usually has several."""
        if not self._has_peers or "node_count" in self._fixed or self._usual_experiment.roles:
            return False
        if self._usual_experiment.plan.upgrade_to is not None:
            return False  # one node cannot have mixed versions
        return any(kind.effect == CRASH for kind in kinds)

    def _plan_run(self, seed: int, left_s: float) -> Plan:
        """Plan the next run: first its load and workload, then its settings, then its faults."""
        rng = Keyed.of(seed, "planner")
        started_runs = self._workloads.runs.total()
        run_number = started_runs + 1
        if self._is_faultless(run_number):
            return self._plan_without_faults(seed, run_number, left_s)

        avoided = self._repeats.draw_avoided_traits(rng.child("avoided"))
        profile, turn = self._choose_load_and_turn(run_number, avoided, left_s)
        if turn == 1 and self._has_short_first_run:
            left_s = min(left_s, SHORTEST_LOAD_S)
        survey_kind = self._start_survey_if_due(profile, avoided, started_runs)
        is_survey = survey_kind is not None
        workload = self._choose_workload(rng, turn, profile, is_survey=is_survey)

        plan = self._vary_plan(workload, seed, turn, profile, is_survey=is_survey)
        times = self._estimate_times(plan)
        plan = self._make_time_to_fill_or_idle(plan, turn, profile)
        # A hunt without any faults always sends at the full rate.
        plan = self._apply_load(plan, times, left_s, profile if self._has_faults else HEAVY)
        times = replace(times, writes_hz=self._costs.estimate_writes_hz(plan.rate_hz))

        kinds = self._list_allowed_kinds(plan, times, profile, avoided)
        if not kinds:
            return plan
        plan = self._add_faults(plan, kinds, times, profile, survey_kind)
        return filling.delay_faults_until_filled(plan) if profile.fills_first else plan

    def _is_faultless(self, run_number: int) -> bool:
        """Return whether a run is to have no faults.

        Such runs begin with the second of this hunt, since a short hunt may have time for only one.
        """
        if self._faultless_every is None:
            return False
        second_run_of_hunt = self._runs_before_hunt + 2
        return (run_number - second_run_of_hunt) % self._faultless_every == 0

    def _choose_workload(self, rng: Keyed, turn: int, profile: Profile, *, is_survey: bool) -> str:
        """Choose the workload of a run, and count the run as started.

        A workload is not avoided after a failure, since code with one bug often has more.
        """
        preferred = profile.workloads
        is_first_without_chains = turn == 1 and not profile.has_chains
        if is_first_without_chains or is_survey:
            # The register workload has the strictest checker, and its keys spread over all shards.
            preferred = (REGISTER,)
        return self._workloads.assign_next_run(rng, preferred, is_heavy=profile.is_heavy)

    def _estimate_times(self, plan: Plan) -> Times:
        """Return how long failovers and restarts are expected to take in a run."""
        times = self._knowledge.times()
        if plan.node_count == 1:
            return replace(times, failover_s=min(times.failover_s, SINGLE_FAILOVER_S))
        return times

    def _make_time_to_fill_or_idle(self, plan: Plan, turn: int, profile: Profile) -> Plan:
        """Lengthen a run that fills the store or leaves the system idle. Set the bytes to fill."""
        if profile.fills:
            fill_number = self._count_fills_until(turn)
            most_bytes = self._usual_experiment.system.max_fill_bytes
            plan = filling.with_fill_size_and_time(
                plan, fill_number, most_bytes, self._fixed, self._limit_s
            )
        if profile.idles and "time_limit_s" not in self._fixed:
            plan = replace(plan, time_limit_s=max(plan.time_limit_s, IDLE_S))
        return plan

    def _list_allowed_kinds(
        self, plan: Plan, times: Times, profile: Profile, avoided: Collection[str]
    ) -> Sequence[FaultKind]:
        """Return the kinds of fault from which the scenarios of a run may be built."""
        try:
            kinds = self._knowledge.list_kinds_for_plan(plan, times.failover_s)
        except UsageError:
            return []  # the run will meet the same error, and report it

        if not self._can_test_corruption(plan.workload, profile):
            avoided = {*avoided, CORRUPTION}
        return self._filter_kinds(
            self._knowledge.narrow_to_workload(kinds, plan.workload), profile, avoided
        )

    def _start_survey_if_due(
        self, profile: Profile, avoided: Collection[str], started_runs: int
    ) -> FaultKind | None:
        """Return the kind with which this run's survey takes nodes down; None if it has no survey.

        A survey needs an ordinary light load. The very first run has none, and only one is under
        way at a time.
        """
        is_plain = not (profile.is_heavy or profile.fills or profile.has_chains)
        if not started_runs or not is_plain or self._is_surveying():
            return None

        usable = [
            kind
            for kind in self._knowledge.list_usual_kinds()
            if self._knowledge.may_take_hold(kind) and not kind.is_avoided(avoided)
        ]
        return self._knowledge.start_survey_if_due(usable, started_runs)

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

    def _plan_without_faults(self, seed: int, run_number: int, left_s: float) -> Plan:
        workload = self._workloads.assign_next_run(
            Keyed.of(seed, "planner"), LIGHT.workloads, is_heavy=False
        )
        plan = self._vary_plan(workload, seed, run_number, LIGHT, is_survey=False)
        plan = self._apply_load(plan, self._knowledge.times(), left_s, LIGHT)
        return replace(plan, nemeses=(), upgrade_to=None)

    def _choose_load_and_turn(
        self, run_number: int, avoided: Collection[str], left_s: float
    ) -> tuple[Profile, int]:
        """Return the load of a run, and its turn among the runs with or without chains."""
        chain_runs = self._count_chain_runs_until(run_number)
        # This is a chain run if the count of chain runs rises with it.
        if chain_runs > self._count_chain_runs_until(run_number - 1):
            return self._choose_chain_load(chain_runs, avoided), chain_runs

        turn = run_number - chain_runs
        return self._choose_load_without_chains(turn, avoided, left_s), turn

    def _count_chain_runs_until(self, run_number: int) -> int:
        """Return how many runs have chains, up to and including the one of this number."""
        return math.ceil(run_number * self._weights.chain_share) if self._list_chain_kinds() else 0

    def _list_chain_kinds(self) -> Sequence[FaultKind]:
        """Return the simplest crash, pause and partition, as far as they can depose leaders."""
        kinds = [*filter(self._knowledge.may_take_hold, self._knowledge.list_usual_kinds())]
        return [kind for kind in select_simplest_kinds(kinds, *SILENCING_EFFECTS) if kind.can_chain]

    def _choose_chain_load(self, turn: int, avoided: Collection[str]) -> Profile:
        """Return the chain load for this turn.

        Some chain loads exclude crashes. If that leaves no usable kind that can depose a leader,
        the load is changed to allow crashes.
        """
        profile = CHAIN_PROFILES[(turn - 1) % len(CHAIN_PROFILES)]
        if any(
            profile.allows(kind) and not kind.is_avoided(avoided)
            for kind in self._list_chain_kinds()
        ):
            return profile
        return replace(profile, effects=CRASH_CHAINS.effects)

    def _count_fills_until(self, turn: int) -> int:
        """Return how many runs fill the store, up to and including the one with this turn."""
        can_fill = filling.can_fill(self._usual_experiment)
        return filling.count_fills_until(turn, has_peers=self._has_peers) if can_fill else 0

    def _choose_load_without_chains(
        self, turn: int, avoided: Collection[str], left_s: float
    ) -> Profile:
        """Return a load that fills the store if one is due, and else the next usual load."""
        fills = self._count_fills_until(turn)
        if fills > self._count_fills_until(turn - 1):
            return filling.choose_fill_profile(fills)

        # Runs that fill, and the short first run, take no place in the rotation of usual loads.
        extra_runs = fills + 1 if self._has_short_first_run else fills
        profile = self._choose_usual_load(max(1, turn - extra_runs), avoided)
        return WRITING if profile.idles and left_s < IDLE_RUN_S else profile

    def _choose_usual_load(self, position: int, avoided: Collection[str]) -> Profile:
        """Return the load at this position of the rotation, or a substitute if it cannot work.

        `HEAVY` sends mostly writes at the full rate, and `WRITING` does so at the light rate.
        `LIGHT` sends the workload's usual mix of operations at the light rate.
        """
        # The loads that look for races need a kind that pauses threads.
        thread_kinds = self._list_thread_kinds()
        weights = self._weights if thread_kinds else replace(self._weights, race_runs=0)
        profile = choose_by_share(position, get_failover_s(self._usual_experiment.system), weights)

        if profile.pauses_threads and all(kind.is_avoided(avoided) for kind in thread_kinds):
            return HEAVY
        if profile is RACING_TRANSACTIONS and TRANSACTIONS not in self._plans:
            return LIGHT
        if profile.uses_one_node and (ONLY_NODE in avoided or not self._single_node.is_allowed):
            return LIGHT
        if profile is HEAVY and (self._usual_experiment.plan.rate_hz or math.inf) <= LIGHT_RATE_HZ:
            # At so low a rate, the scenarios of a heavy load would wait for writes in vain.
            return WRITING
        if profile is LIGHT and self._knowledge.decide_design(None).leadership is Leadership.NONE:
            # Without a leader, only reads that race on one key show that replicas differ.
            return replace(profile, has_one_key=True)
        return profile

    def _list_thread_kinds(self) -> Sequence[FaultKind]:
        """Return the usable kinds that can pause threads again and again throughout a run."""
        kinds = self._knowledge.list_usual_kinds()
        return [
            kind
            for kind in kinds
            if kind.can_pause_repeatedly and self._knowledge.may_take_hold(kind)
        ]

    def _can_test_corruption(self, workload: str, profile: Profile) -> bool:
        """Return whether a run would notice that a damaged file has lost an old write."""
        # Loads that keep a follower away for thousands of writes, or that fill the
        # store, come with faults of their own.
        if profile.leaves_follower_far_behind or profile.fills:
            return False

        usable = self._plans.keys() - self._workloads.unfit.keys()
        # Accumulating workloads, such as a set, never overwrite a value, and so show every lost
        # write. Another workload will do only if the hunt has none of those.
        return workload in ACCUMULATING_WORKLOADS or usable.isdisjoint(ACCUMULATING_WORKLOADS)

    def _is_surveying(self) -> bool:
        """Return whether an unfinished run has a survey."""
        scenarios = (scenario for plan in self._under_way.values() for scenario in plan.scenarios)
        return any(self._get_situation(scenario).state is State.SURVEY for scenario in scenarios)

    def _get_situation(self, scenario: Scenario) -> Situation:
        return self._situation_by_name[scenario.situation]

    def _vary_plan(
        self, workload: str, seed: int, turn: int, profile: Profile, *, is_survey: bool
    ) -> Plan:
        """Return a plan with the nodes, options and parameters of a run.

        This sets the workload parameters that the load needs, and lets `vary_plan_by_seed` draw the
        rest. `with_default_parameter` does nothing if the parameter is already set, or if the
        workload does not offer the value.
        """
        base = self._plans[workload]
        fixed = self._list_fixed_fields(workload, turn, profile, is_survey=is_survey)
        for name, weight in profile.operation_weights:
            base = with_default_parameter(base, name, weight)

        if self._has_fewest_clients(workload, turn, profile):
            # So few clients race only if they share a key.
            fixed |= {"concurrency", "parameters"}
            base = replace(base, concurrency=FEWEST_CLIENTS)
            base = _with_short_lived_keys(base, concurrent_keys=1)
        if profile.has_one_key and not is_survey:
            base = with_default_parameter(base, "concurrent_keys", 1)
        if profile.has_many_keys and "concurrency" not in fixed:  # each key needs a client
            base = _with_short_lived_keys(base, concurrent_keys=5)

        # Some bugs need several options together, so these runs draw a value for every option of
        # the system. In the other runs, each option keeps its default half of the time.
        all_options = profile.leaves_follower_far_behind or turn % 2 == 1
        plan = vary_plan_by_seed(base, seed, fixed, all_options=all_options)
        if (profile.pauses_threads or profile.fills) and "concurrency" not in fixed:
            plan = replace(plan, concurrency=max(plan.concurrency, FEW_CLIENTS))
        return replace(plan, node_count=1) if profile.uses_one_node else plan

    def _list_fixed_fields(
        self, workload: str, turn: int, profile: Profile, *, is_survey: bool
    ) -> set[str]:
        """Return the fields of the plan that keep their usual values in this run."""
        is_early = turn <= SMALL_RUNS
        fixed = {*self._fixed, *profile.fixed}
        if profile.is_heavy:
            fixed |= {"node_count", "rate_hz", "time_limit_s"}
        if is_survey:
            fixed |= {"node_count", "options", "parameters"}
        if is_early:
            fixed.add("node_count")

        # The default parameters test the most: a variant may lack compare-and-set, or compactions.
        # The count is 1 in a workload's first run, since this run has already been counted.
        is_first_of_workload = self._workloads.runs[workload] == 1
        if is_first_of_workload or (is_early and not profile.leaves_follower_far_behind):
            fixed.add("parameters")
        return fixed

    def _has_fewest_clients(self, workload: str, turn: int, profile: Profile) -> bool:
        """Return whether a run gets `FEWEST_CLIENTS`."""
        if profile.fills or profile.has_many_clients or "concurrency" in self._fixed:
            return False
        if self._plans[workload].parameters or not catalog.is_builtin("workload", workload):
            return False  # the user's parameters and workloads may need all their clients

        # Spread such runs evenly over those that do not fill the store. A share of 0.4 selects the
        # positions 3, 5, 8, 10 and so on.
        position = turn - self._count_fills_until(turn)
        share = self._weights.few_clients_share
        return int(position * share) > int((position - 1) * share)

    def _may_add_clients(self, plan: Plan) -> bool:
        """Return whether more clients would leave the rate, and the clients per key, as they are.

        A service that was already running (`--attach`) never gets more clients, since its other
        users may need the connections.
        """
        if "concurrency" in self._fixed or plan.cluster_options.get("attach"):
            return False
        has_fixed_keys = bool(plan.parameters.get("concurrent_keys"))
        return (
            bool(plan.rate_hz)
            and not has_fixed_keys
            and self._usual_experiment.workload_with_clients is None
        )

    def _apply_load(self, plan: Plan, times: Times, left_s: float, profile: Profile) -> Plan:
        """Return a plan with the length, rate, clients and timeouts of its load."""
        timeout_s = self._choose_timeout_s(plan, times, profile)
        # This estimate is for the patient client of each node, whose requests outlast the faults.
        longest_scenario_s = 4 * times.failover_s + 2
        return replace(
            plan,
            time_limit_s=self._choose_length_s(plan, times, left_s, profile),
            # With overtime, the load continues past its limit while too little has been tested.
            overtime=plan.overtime or self._cluster.is_simulated,
            rate_hz=self._choose_rate_hz(plan, profile),
            concurrency=self._choose_client_count(plan, profile),
            operation_timeout_s=timeout_s,
            reader_timeout_s=timeout_s / 2,
            patient_timeout_s=round(timeout_s + longest_scenario_s, 1),
            observes=True,  # record file operations, and infer the leader and data directories
            data_dirs=self.experience.observed.data_dirs,
        )

    def _choose_length_s(self, plan: Plan, times: Times, left_s: float, profile: Profile) -> float:
        """Return a time limit that is worth a run's set-up, and fits what the hunt has left."""
        if "time_limit_s" in self._fixed:
            return plan.time_limit_s

        wanted_s = plan.time_limit_s
        if profile.has_chains:
            longest_s = min(CHAIN_LOAD_S, MAX_LOAD_SHARE_OF_HUNT * self._limit_s)
            chains_s = min(CHAIN_LOAD_FAILOVERS * times.failover_s, longest_s)
            wanted_s = max(wanted_s, chains_s)
        return self._costs.choose_load_s(
            wanted_s, times, node_count=plan.node_count, hunt_s=self._limit_s, left_s=left_s
        )

    def _choose_rate_hz(self, plan: Plan, profile: Profile) -> float | None:
        """Return the plan's rate, scaled down if the load is a light one."""
        full_hz = self._cluster.hunt_rate_hz
        is_fixed = "rate_hz" in self._fixed or declared_rate_hz(plan.workload) is not None
        if is_fixed or profile.is_heavy or not plan.rate_hz or not full_hz:
            return plan.rate_hz

        # The drawn rate varies around the cluster's full rate. Make it vary around the light rate.
        light_hz = profile.rate_share * LIGHT_RATE_HZ
        return round(plan.rate_hz * min(1.0, light_hz / full_hz), 1)

    def _choose_client_count(self, plan: Plan, profile: Profile) -> int:
        has_one_key = plan.parameters.get("concurrent_keys") == 1
        if profile.has_many_clients and self._may_add_clients(plan):
            clients = STORM_CLIENTS
        elif profile.is_heavy and not has_one_key:
            clients = plan.concurrency
        else:
            clients = min(plan.concurrency, FEW_CLIENTS)
        return max(clients, CLIENTS_PER_NODE * plan.node_count)

    def _choose_timeout_s(self, plan: Plan, times: Times, profile: Profile) -> float:
        """Return the timeout of operations. In a light load, shorten it to half of a failover.

        Writers that hang at the old leader must give up soon, or nobody notices the new one.
        """
        has_timed_failover = bool(self.experience.failovers_s)
        workload_has_own_clients = self._usual_experiment.workload_with_clients is not None
        if profile.is_heavy or workload_has_own_clients or not has_timed_failover:
            return plan.operation_timeout_s
        return min(plan.operation_timeout_s, max(LEAST_TIMEOUT_S, times.failover_s / 2))

    def _filter_kinds(
        self, kinds: Sequence[FaultKind], profile: Profile, avoided: Collection[str]
    ) -> Sequence[FaultKind]:
        """Narrow the kinds down for a run. A rule that would leave none is ignored."""
        kinds = [kind for kind in kinds if self._knowledge.may_take_hold(kind)] or kinds
        # A chain run drops the avoided kinds first, even if it can then have no chains.
        if profile.has_chains:
            kinds = [kind for kind in kinds if not kind.is_avoided(avoided)] or kinds
        kinds = [*filter(profile.allows, kinds)] or kinds
        if profile.uses_one_node:
            kinds = [
                replace(kind, operations=self._single_node.choose_crash_points(kind.operations))
                for kind in kinds
                if self._single_node.allows(kind)
            ] or kinds
        return [kind for kind in kinds if not kind.is_avoided(avoided)] or kinds

    def _knows_files(self) -> bool:
        """Return whether an earlier run has already looked for the daemons' data directories."""
        # Counted faults (`kinds`) show that a run has ended, even if it found no directory.
        return bool(self.experience.observed.data_dirs or self.experience.kinds)

    def _add_faults(
        self,
        plan: Plan,
        kinds: Sequence[FaultKind],
        times: Times,
        profile: Profile,
        survey_kind: FaultKind | None,
    ) -> Plan:
        """Return a plan with its scenarios, and the nemeses and disks that they need."""
        # Write twice as many scenarios as are expected to fit, and at least one for each second.
        scenarios_per_s = max(1.0, 2 / self._costs.estimate_scenario_s(times))
        scenario_count = SPARE_SCENARIOS + round(plan.time_limit_s * scenarios_per_s)
        chooser = self._make_chooser(plan, kinds, times, profile, survey_kind)
        scenarios = chooser.choose(min(MOST_SCENARIOS, scenario_count))

        injected_names = {*_list_injected_kinds(scenarios)}
        used_kinds = [kind for kind in kinds if kind.name in injected_names]
        return replace(
            plan,
            scenarios=scenarios,
            nemeses=tuple(dict.fromkeys(kind.name_in_plan for kind in used_kinds)),
            cluster_options={**self._collect_cluster_options(used_kinds), **plan.cluster_options},
        )

    def _collect_cluster_options(self, kinds: Sequence[FaultKind]) -> dict[str, Value]:
        """Return the options of the cluster that these kinds of fault need."""
        options: dict[str, Value] = {}
        for kind in kinds:
            options |= self._cluster.options_for(kind.name)
            if kind.effect == POWER_CUT:
                options |= self._cluster.options_for("power")
        return options

    def _list_expected_scenarios(self, times: Times) -> list[Scenario]:
        """Return the scenarios for which the unfinished runs will probably have time."""
        scenario_s = self._costs.estimate_scenario_s(times)
        expected: list[Scenario] = []
        for plan in self._under_way.values():
            expected += plan.scenarios[: math.ceil(plan.time_limit_s / scenario_s)]
        return expected

    def _make_chooser(
        self,
        plan: Plan,
        kinds: Sequence[FaultKind],
        times: Times,
        profile: Profile,
        survey_kind: FaultKind | None,
    ) -> ScenarioChooser:
        """Return the chooser of a run's scenarios, which knows what has been covered so far."""
        rng = Keyed.of(plan.seed, "planner")
        # Count what unfinished runs will probably play, so that parallel runs differ.
        expected_scenarios = self._list_expected_scenarios(times)
        count_by_situation = self._knowledge.count_by_situation()
        count_by_situation.update(map(self._get_situation, expected_scenarios))
        count_by_kind = self._count_by_kind(kinds, expected_scenarios, count_by_situation)

        user_scenarios: Sequence[Scenario] = ()
        if plan.node_count == self._usual_experiment.plan.node_count:
            user_scenarios = own_scenarios.draw_scenarios(
                self._usual_experiment, rng.child("own"), times.failover_s
            )

        rationed_kinds = (
            kinds
            if profile.has_chains
            else self._ration_kinds(kinds, count_by_kind, rng.child("kinds"))
        )
        return ScenarioChooser(
            kinds=rationed_kinds,
            user_scenarios=own_scenarios.index_playable_scenarios(user_scenarios, kinds),
            times=times,
            profile=profile,
            # A run that fills the store always ends with a crash of all nodes.
            weights=replace(self._weights, last_crash_share=1) if profile.fills else self._weights,
            rng=rng.child("scenarios"),
            count_by_situation=count_by_situation,
            count_by_kind=count_by_kind,
            misses=self._knowledge.misses,
            # A workload's first run does not end with a power cut, since data lost by it would hide
            # the run's other failures.
            may_end_with_power_cut=self._workloads.runs[plan.workload] > 1,
            survey_kind=survey_kind,
            tolerant_roles=self._knowledge.tolerant_roles(),
            load_s=plan.time_limit_s,
            has_peers=self._has_peers,
            knows_files=self._knows_files(),
            situation_by_name=self._situation_by_name,
        )

    def _count_by_kind(
        self,
        kinds: Sequence[FaultKind],
        expected: Sequence[Scenario],
        situations: Collection[Situation],
    ) -> Counter[str]:
        """Return how many faults of each kind have taken hold, or are expected in unfinished runs.

        `ScenarioChooser` treats a kind with a count of 0 as untried, and gives it priority. So the
        counts are adjusted in two ways. A kind that keeps missing gets at least 1, and a kind whose
        effect has not yet been tested on a cluster gets 0.
        """
        counts = Counter(self.experience.kinds) + Counter(_list_injected_kinds(expected))
        # A fault on a single node, or a mild one in the background, has not tested the cluster.
        effects_on_cluster = {
            situation.effect
            for situation in situations
            if situation.who != ONLY_NODE and situation.state is not State.THROUGHOUT
        }
        for kind in kinds:
            if self._knowledge.missed_runs_by_kind[kind.name] >= KIND_ATTEMPTS:
                counts[kind.name] += 1
            elif len(kind.context.nodes) > 1 and kind.effect not in effects_on_cluster:
                counts[kind.name] = 0
        return counts

    def _ration_kinds(
        self, kinds: Sequence[FaultKind], count_by_kind: Counter[str], rng: Keyed
    ) -> Sequence[FaultKind]:
        """Choose the kinds of a run. Damage can hide other bugs, so only some runs have it.

        Kinds that leave no damage, or have not been tried, always pass the draw. Corruption gets a
        run of its own, but only after the kinds that find most bugs have been tried.
        """
        weights = self._weights
        shares = dict.fromkeys((POWER_CUT, CLOCK), weights.power_cut_share)
        shares[CORRUPTION] = weights.corruption_share

        def is_drawn(kind: FaultKind) -> bool:
            if not kind.may_damage or count_by_kind[kind.name] == 0:
                return True
            share = shares.get(kind.effect, weights.damage_share)
            return rng.child(kind.effect).uniform(0, 1) < share

        drawn = [*filter(is_drawn, kinds)] or kinds
        without_corruption = [kind for kind in drawn if kind.effect != CORRUPTION]
        has_corruption = len(without_corruption) < len(drawn)
        has_tried_best_kinds = all(
            count_by_kind[kind.name]
            for kind in select_simplest_kinds(without_corruption, *PRODUCTIVE_EFFECTS)
        )
        if not (has_corruption and has_tried_best_kinds):
            return without_corruption
        # This is a run for corruption. While one node has damaged files, the others must lose
        # nothing. So only pauses and clean stops are kept, as a way to change the leader.
        return [kind for kind in kinds if kind.effect in (CORRUPTION, PAUSE) or kind.is_clean_stop]


def _list_unvarying_fields(usual: Plan) -> set[str]:
    """Return the fields of a plan that no run on its cluster can vary."""
    # These two shape random schedules, and the planner writes scenarios instead.
    fields = {"drawing", "interval_s"}
    cluster = catalog.cluster_kind(usual.cluster)
    if not (cluster.is_local or cluster.is_simulated):
        fields.add("node_count")
    if usual.cluster_options.get("attach"):
        # A service that is already running has its own members and settings.
        fields |= {"node_count", "options"}
    return fields


def _make_workload_turns(
    by_workload: Mapping[str, Experiment], experience: Experience
) -> WorkloadTurns:
    functions = {name: experiment.vocabulary.functions for name, experiment in by_workload.items()}
    user_workloads = [
        name for name, experiment in by_workload.items() if experiment.has_users_workload
    ]
    return WorkloadTurns(functions, experience.turns, user_workloads)


def _choose_faultless_interval(
    kinds: Sequence[FaultKind], avoided: Collection[str], *, has_accepted: bool
) -> int | None:
    """Return the interval between runs without faults; None if the hunt needs no such runs."""
    if not kinds or not (has_accepted or avoided):
        return None
    if all(kind.is_avoided(avoided) for kind in kinds):
        return FAULTLESS_IF_ALL_AVOIDED
    return FAULTLESS_EVERY


def _with_short_lived_keys(plan: Plan, concurrent_keys: int) -> Plan:
    """Return a plan that uses this many keys at a time, each for only a few operations."""
    plan = with_default_parameter(plan, "concurrent_keys", concurrent_keys)
    return with_default_parameter(plan, "ops_per_key", 10)


def _list_injected_kinds(scenarios: Sequence[Scenario]) -> list[str]:
    return [step.kind for scenario in scenarios for step in scenario.injects]
