"""Chooses the runs of a hunt on real nodes, by what the earlier ones have shown and covered.

Nothing here may know about a particular bug, system or version.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from statistics import fmean, median

from splitbrain import catalog
from splitbrain.checking.client_fit import unfit_reason
from splitbrain.core.effects import Effect
from splitbrain.core.episode import FAILOVER
from splitbrain.core.errors import UsageError
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Scenario
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Status
from splitbrain.coverage.summary import Tested
from splitbrain.hunt.dealer import Dealer
from splitbrain.hunt.experience import Experience, file_of
from splitbrain.hunt.fault_kinds import (
    ADMIN,
    CLOCK,
    CORRUPTION,
    CRASH,
    DISK,
    PAUSE,
    POWER_CUT,
    REQUESTS,
    SINGLE,
    STRESS,
    FaultKind,
    effect_names,
    experiment_of,
    kinds_of,
    with_recorded,
)
from splitbrain.hunt.loads import LIGHT, RunLoad, load_of
from splitbrain.hunt.repeats import Repeats
from splitbrain.hunt.scenario_writer import Times
from splitbrain.hunt.seeded_plan import plan_of_seed, with_parameter
from splitbrain.hunt.single_node import SingleNode
from splitbrain.hunt.tested import tested
from splitbrain.hunt.trial import TrialResult
from splitbrain.hunt.workload_turns import REGISTER, TRANSACTIONS, WorkloadTurns
from splitbrain.runs.prepare import failover_of

LOAD_PER_OVERHEAD, LOAD_FAILOVERS = 4.0, 5.0
"""A load lasts at least so many times what else a run takes, and so many failovers."""
BEYOND_OVERHEAD_S = 35.0
"""It exceeds the rest by no more than this, or a slow system would get few workloads and loads."""
LONGEST_SHARE, SHORTEST_S = 0.25, 4.0
"""A load lasts at most this share of the hunt, and at least so long."""
SINGLE_FAILOVER_S = 2.0
"""Waits are measured in failovers, of which a single node has none."""
LIGHT_RATE = 0.1
"""The rate of a light load, as a share of the cluster's."""
FEW_CLIENTS = 12
"""Enough for a light load, and for one key: with more, the search for an order takes minutes."""
DAMAGING_SHARES: Mapping[str, float] = {POWER_CUT: 0.65, CLOCK: 0.65, DISK: 0.5, CORRUPTION: 0.15}
DAMAGING_SHARE = 0.35
"""The shares of runs with effects that may leave damage, which would hide what others do."""
SMALL_RUNS = 16
"""So many runs have the usual nodes and parameters: most bugs need no others."""
ATTEMPTS = 2
"""After so many runs in vain, a kind that has never taken hold no longer comes first."""
_GENTLE = (REQUESTS, ADMIN, STRESS)
_MOST_SCENARIOS = 2000


class Planner:
    """The `Chooser` for real nodes.

    plans: one for each workload. fixed: as for `plan_of_seed`. avoided: effects for few runs only.
    """

    def __init__(
        self,
        plans: Sequence[Plan],
        store: Path,
        fixed: Collection[str] = (),
        limit_s: float | None = None,
        avoided: Collection[Effect] = (),
    ) -> None:
        first = plans[0]
        self._plans = {plan.workload: plan for plan in plans}
        self._cluster = catalog.cluster_kind(first.cluster)
        self._fixed = {*fixed, "drawing", "interval_s"}
        self._fixed |= set() if self._cluster.is_local else {"node_count"}
        self._limit_s = limit_s or math.inf
        ready = {plan.workload: experiment_of(plan) for plan in plans}
        self._usual = ready[first.workload]
        self._kinds = kinds_of(self._usual, failover_of(self._usual.system))
        self._kinds_by_set_up: dict[str, Sequence[FaultKind]] = {}
        self._file = file_of(store, first)
        self.experience = Experience.read(self._file)
        self._kinds = with_recorded(self._kinds, self.experience.effects)
        self._effects: dict[str, frozenset[Effect]] = {}
        """What each kind of fault has done in this hunt."""
        functions = {name: one.vocabulary.functions for name, one in ready.items()}
        self._turns = WorkloadTurns(functions, self.experience.turns)
        self._earlier = sum(self.experience.situations.values())
        self._repeats = Repeats(frozenset(effect_names(avoided)))
        self._judged: set[str] = set()
        """The workloads that have had a verdict."""
        self._misses: Counter[str] = Counter()
        """By situation, and by kind."""
        self._left_out: dict[str, str] = {}
        self._under_way: dict[int, Plan] = {}
        self._overheads_s = {is_single: deque[float](maxlen=7) for is_single in (False, True)}
        self._scenarios_s: deque[float] = deque(maxlen=40)
        self._write_shares: deque[float] = deque(maxlen=8)
        """The successful writes of runs, as shares of their rates."""
        has_choice = first.node_count > 1 and "node_count" not in self._fixed
        has_crashes = any(kind.effect == CRASH for kind in self._kinds)
        self._single = SingleNode(has_choice and has_crashes and not self._usual.roles)

    def plan_of(self, seed: int, left_s: float | None = None) -> Plan:
        if seed not in self._under_way:
            self._under_way[seed] = self._planned(seed, self._limit_s if left_s is None else left_s)
        return self._under_way[seed]

    def counts(self, result: TrialResult) -> bool:
        is_own = self._under_way.pop(result.plan.seed, None) is not None
        return not (is_own and self._is_single(result.plan)) or self._single.counts(result)

    def learn(self, result: TrialResult, new: int) -> None:
        plan, played = result.plan, result.played
        self.experience.add(result)
        self._learn_effects(result)
        self.experience.write(self._file)
        self._overheads_s[self._is_single(plan)].append(result.real_s - result.load_s)
        self._write_shares.append(played.writes / max(1.0, result.load_s) / (plan.rate_hz or 1))
        self._scenarios_s.extend(played.took_s.values())
        if not self._is_single(plan):
            self._left_out |= played.left_out
        unfit = unfit_reason(result.run.verdicts) if result.run else None
        if unfit is not None and plan.workload not in self._judged:
            self._turns.unfit[plan.workload] = unfit
        is_judged = result.status is not Status.UNKNOWN
        self._judged |= {plan.workload} if is_judged else set()
        missed = [
            plan.scenarios[at] for at, has in played.took_hold.items() if not (has and is_judged)
        ]
        self._misses.update(one.situation for one in missed)
        self._misses.update({step.kind for one in missed for step in one.injects})
        traits = {plan.workload, *(one.effect for one in self._kinds if one.name in result.faults)}
        failures = [result.findings.get(failure, failure) for failure in result.failures]
        self._repeats.add(
            traits | ({SINGLE} if self._is_single(plan) else set()), dict.fromkeys(failures)
        )

    def tested(self) -> Tested:
        waiting = [name for name in self._plans if name not in self._judged]
        return tested(
            self._usual,
            self._kinds,
            self.experience,
            self._left_out,
            waiting,
            earlier=self._earlier,
            unfit=self._turns.unfit,
        )

    def _learn_effects(self, result: TrialResult) -> None:
        for kind, effects in result.effects.items():
            self._effects[kind] = effects.union(self._effects.get(kind, ()))
        self.experience.effects |= self._effects
        self._kinds = with_recorded(self._kinds, self.experience.effects)

    def _is_single(self, plan: Plan) -> bool:
        return plan.node_count == 1 < self._usual.plan.node_count

    def _planned(self, seed: int, left_s: float) -> Plan:
        rng, number = Keyed.of(seed, "planner"), self._turns.runs.total() + 1
        avoided = self._repeats.avoided(rng.child("avoided"))
        load = load_of(number, failover_of(self._usual.system))
        if (load.is_gentle and TRANSACTIONS not in self._plans) or (
            load.is_single and (SINGLE in avoided or not self._single.is_tried)
        ):
            load = LIGHT
        preferred = load.workloads if number > 1 else (REGISTER,)
        workload = self._turns.take(rng, avoided, preferred, is_heavy=load.is_heavy)
        plan, times = self._varied(self._plans[workload], seed, number, load), self._times()
        if load.is_single:
            times = replace(times, failover_s=min(times.failover_s, SINGLE_FAILOVER_S))
        plan = self._with_load(plan, times, left_s, is_heavy=load.is_heavy or not self._kinds)
        writes_hz = max(1.0, (plan.rate_hz or 1) * median(self._write_shares or [0.0]))
        times = replace(times, writes_hz=writes_hz)
        try:
            kinds = self._kinds_for(plan, times)
        except UsageError:
            return plan  # its run says why it cannot start
        kinds = [kind for kind in kinds if self._may_work(kind)] or kinds
        if load.is_single:
            kinds = [*filter(self._single.allows, kinds)] or kinds
        elif load.is_gentle:
            kinds = [kind for kind in kinds if kind.effect in _GENTLE] or kinds
        kinds = [kind for kind in kinds if kind.effect not in avoided] or kinds
        return self._with_faults(plan, kinds, times, rng, load) if kinds else plan

    def _varied(self, base: Plan, seed: int, number: int, load: RunLoad) -> Plan:
        fixed = self._fixed | ({"rate_hz", "time_limit_s"} if load.is_heavy else set())
        fixed |= {"options"} if load.is_gentle else set()
        # The defaults show most: a variant may lack compare-and-set, or compactions.
        is_early = number <= SMALL_RUNS and not load.lags_far
        if load.is_gentle or is_early or self._turns.runs[base.workload] == 1:
            fixed.add("parameters")
        if load.mostly_writes:
            base = with_parameter(base, "reads", 1)
        if load.has_one_key:
            base = with_parameter(base, "concurrent_keys", 1)
        # Some bugs need several options together.
        plan = plan_of_seed(base, seed, fixed, all_options=load.lags_far or number % 2 == 1)
        if load.is_single or ((load.is_heavy or number <= SMALL_RUNS) and not self._usual.roles):
            return replace(plan, node_count=1 if load.is_single else base.node_count)
        return plan

    def _kinds_for(self, plan: Plan, times: Times) -> Sequence[FaultKind]:
        """What a system survives depends on its options and nodes; finding that out is slow."""
        key = canonical([plan.node_count, {**plan.options}, round(2 * math.log2(times.failover_s))])
        if key not in self._kinds_by_set_up:
            self._kinds_by_set_up[key] = kinds_of(experiment_of(plan), times.failover_s)
        return with_recorded(self._kinds_by_set_up[key], self.experience.effects)

    def _times(self) -> Times:
        system, known = self._usual.system, self.experience
        usual_s, bound_s = failover_of(system), recovery_bound_s(system.facts)
        limit_s = 2 * usual_s + 2 if FAILOVER in system.facts else bound_s
        if known.failovers_s and FAILOVER not in system.facts:
            usual_s = median(known.failovers_s)
            limit_s = min(limit_s, 1.5 * max(known.failovers_s) + 3)
        elif known.no_failovers >= ATTEMPTS and not known.failovers_s:
            usual_s, limit_s = min(usual_s, 1.0), min(usual_s, 2.0)
        return Times(
            failover_s=round(max(0.3, usual_s), 3),
            failover_limit_s=round(limit_s, 3),
            restart_s=round(max(0.1, median(known.restarts_s or [usual_s])), 3),
            observed_writes=known.writes,
        )

    def _with_load(self, plan: Plan, times: Times, left_s: float, *, is_heavy: bool) -> Plan:
        load_s, rate_hz = plan.time_limit_s, plan.rate_hz
        if "time_limit_s" not in self._fixed:
            overhead_s = median(self._overheads_s[self._is_single(plan)] or [0.0])
            # The last scenario and the last crash come after the time limit.
            overtime_s = 2 * max(self._scenario_s(times), times.failover_s)
            worth_s = min(LOAD_PER_OVERHEAD * overhead_s, overhead_s + BEYOND_OVERHEAD_S)
            worth_s = max(worth_s, LOAD_FAILOVERS * times.failover_s)
            load_s = max(load_s, min(worth_s, LONGEST_SHARE * self._limit_s))
            load_s = max(SHORTEST_S, min(load_s, left_s - overhead_s - overtime_s))
        if rate_hz and self._cluster.hunt_rate_hz and not (is_heavy or "rate_hz" in self._fixed):
            rate_hz = round(rate_hz * LIGHT_RATE, 1)
        has_one_key = plan.parameters.get("concurrent_keys") == 1
        clients = (
            plan.concurrency if is_heavy and not has_one_key else min(plan.concurrency, FEW_CLIENTS)
        )
        # Writers that hang at the old leader must come back soon, or nobody notices the new one.
        timeout_s = plan.operation_timeout_s
        if self.experience.failovers_s and not is_heavy and self._usual.own_clients is None:
            timeout_s = min(timeout_s, max(1.0, times.failover_s / 2))
        return replace(
            plan,
            time_limit_s=round(load_s, 1),
            rate_hz=rate_hz,
            concurrency=max(clients, 3 * plan.node_count),
            operation_timeout_s=timeout_s,
            reader_timeout_s=timeout_s / 2,
            patient_timeout_s=round(timeout_s + 4 * times.failover_s + 2, 1),
            observes=True,
            data_dirs=self.experience.observed.data_dirs,
        )

    def _scenario_s(self, times: Times) -> float:
        """Return how long a scenario takes on average."""
        return max(0.3, fmean(self._scenarios_s or [1 + times.failover_s / 2]))

    def _may_work(self, kind: FaultKind) -> bool:
        is_left_out = kind.name in self._left_out and not self.experience.kinds.get(kind.name)
        return not (is_left_out or kind.lacks_files(self.experience.observed))

    def _with_faults(
        self, plan: Plan, kinds: Sequence[FaultKind], times: Times, rng: Keyed, load: RunLoad
    ) -> Plan:
        each_s = self._scenario_s(times)
        expected = [
            scenario
            for other in self._under_way.values()
            for scenario in other.scenarios[: math.ceil(other.time_limit_s / each_s)]
        ]
        had = Counter(self.experience.kinds) + Counter(_kinds_in(expected))
        had.update(kind.name for kind in kinds if self._misses[kind.name] >= ATTEMPTS)
        kinds = _for_one_run(kinds, had, rng.child("kinds"))
        operations = self.experience.observed.file_operations
        dealer = Dealer(
            kinds=kinds,
            operations=self._single.operations(operations) if load.is_single else operations,
            times=times,
            rng=rng.child("dealer"),
            situations=Counter(self.experience.situations)
            + Counter(one.situation for one in expected),
            misses=self._misses,
            had=had,
            load=load,
            may_cut_power=self._turns.runs[plan.workload] > 1,
        )
        count = min(_MOST_SCENARIOS, 8 + round(2 * plan.time_limit_s / min(each_s, 2.0)))
        scenarios = dealer.deal(count)
        used, options = {*_kinds_in(scenarios)}, dict[str, Value]()
        for name in used:
            options |= self._cluster.options_for(name)
        if any(kind.effect == POWER_CUT and kind.name in used for kind in kinds):
            options |= self._cluster.options_for("power")
        return replace(
            plan,
            scenarios=scenarios,
            nemeses=(*dict.fromkeys(kind.requested for kind in kinds if kind.name in used),),
            cluster_options={**options, **plan.cluster_options},
        )


def _kinds_in(scenarios: Sequence[Scenario]) -> list[str]:
    return [step.kind for scenario in scenarios for step in scenario.injects]


def _for_one_run(kinds: Sequence[FaultKind], had: Counter[str], rng: Keyed) -> Sequence[FaultKind]:
    """Return the kinds that leave no damage, those that have not come yet, and some others."""

    def is_drawn(kind: FaultKind) -> bool:
        share = DAMAGING_SHARES.get(kind.effect, DAMAGING_SHARE) if kind.may_damage else 1.0
        return not had[kind.name] or rng.child(kind.effect).uniform(0, 1) < share

    drawn = [*filter(is_drawn, kinds)] or kinds
    others = [kind for kind in drawn if kind.effect != CORRUPTION]
    if len(others) == len(drawn) or not all(had[kind.name] for kind in others):
        return others
    # With damaged files on one node the others must lose nothing, but the leader is to change.
    return [kind for kind in kinds if kind.effect in (CORRUPTION, PAUSE) or kind.is_clean_stop]
