"""Chooses the runs of a hunt on real nodes, where each takes many seconds.

First every workload has a short run without faults. Then each run has a style, a workload and a few
kinds of fault: with all kinds at once, each would come too seldom. Those that show new behaviours
get more runs. Nothing here may know about a particular bug, system or version.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import fmean

from splitbrain import catalog
from splitbrain.core.abilities import abilities_of
from splitbrain.core.operation import TXN
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import FOR_FAILOVER, Plan
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.hunt.faults import slowness_of
from splitbrain.hunt.hunt import Hunt
from splitbrain.hunt.seeded_plan import plan_of_seed
from splitbrain.hunt.shares import Shares
from splitbrain.hunt.styles import CALM, DAMAGED, MIXED, SINGLE, STYLES, Style, Turns
from splitbrain.hunt.trial import TrialResult
from splitbrain.runs.plan import nodes_of_roles
from splitbrain.runs.prepare import prepare
from splitbrain.runtime.lifecycle import Experiment
from splitbrain.runtime.testbed import make_testbed

SURVEY_SHARE, SURVEY_S = 0.1, (2.0, 10.0)
"""The part of a hunt for the loads of the first runs, and the least and most for each."""
LOAD_PER_SET_UP = 4.0
"""Nodes and options stay until their loads have taken this many times as long as the set-up."""
ALL_OPTIONS_EVERY = 2
"""The first set-up of a style, and one in so many, draws every option: some bugs need several."""
_TXN_OPERATIONS = 3
"""As how many operations a transaction counts: it reads, writes and commits."""
LONG_EVERY, LONG_FACTOR, LONG_SHARE = 7, 3.0, 0.12
"""One in so many mixed runs, and its faults, are so much longer, up to this share of the hunt."""
SHORTEST_S = 4.0
_RECENT = 6


@dataclass(slots=True)
class _SetUp:
    """Nodes and options that several runs in a row have, so that they can share daemons."""

    seed: int
    turns: Turns
    all_options: bool
    last_kinds: tuple[str, ...]
    """Of its last run, which may leave damage; the hosts are chosen for them."""
    load_s: float = 0.0


class Strategy:
    """The plans of a hunt. `plan_of` is called for consecutive seeds, and `learn` with results.

    plans: one for each workload. fixed: as for `plan_of_seed`. limit_s: of the hunt.
    """

    def __init__(
        self, plans: Sequence[Plan], fixed: Collection[str] = (), limit_s: float | None = None
    ) -> None:
        first = plans[0]
        self.left_s: Callable[[], float | None] = lambda: None
        """Returns for how long runs may still go on, if that is limited."""
        self._plans = {plan.workload: plan for plan in plans}
        self._fixed, self._limit_s = fixed, limit_s or math.inf
        self._has_own_time = "time_limit_s" not in fixed
        self._cluster = catalog.cluster_kind(first.cluster)
        ready = {plan.workload: prepare(plan).experiment for plan in plans}
        functions = {name: [*one.vocabulary.functions] for name, one in ready.items()}
        self._slowness = slowness_of(ready[first.workload].system)
        self._kinds = _kinds_of(ready[first.workload]) if first.nemeses == ("all",) else ()
        weights = _by_operations(functions)
        self._turns = {style: Turns(style, weights, self._kinds) for style in STYLES}
        self._styles = Shares({style.name: style.share for style in STYLES})
        # Workloads with keys come first, since they can share daemons.
        surveyed = sorted(plans, key=lambda plan: not ready[plan.workload].vocabulary.keyed)
        self._unsurveyed = deque(surveyed if len(plans) > 1 else ())
        has_styles = self._cluster.keeps_hosts and bool(self._kinds) and first.node_count > 1
        possible = [one for one in STYLES if self._turns[one].kinds.weights or not one.kinds]
        self._usable = possible if has_styles else [MIXED]
        if not self._plans.keys() & {*CALM.workloads}:
            self._give_up(CALM)
        if "node_count" in fixed or nodes_of_roles(first) is not None:
            self._give_up(SINGLE)
        if ready[first.workload].roles:
            self._give_up(DAMAGED)
        self._single_works = False
        self._set_up: _SetUp | None = None
        self._mixed_runs = 0
        self._set_up_s: deque[float] = deque(maxlen=_RECENT)
        self._rates: deque[float] = deque(maxlen=_RECENT)
        """New behaviours a second in the latest runs with faults."""
        self._chosen: dict[int, Plan] = {}
        self._turns_of: dict[int, Turns] = {}

    def lead(self, hunt: Hunt) -> None:
        """Choose the runs of a hunt from now on."""
        self.left_s = hunt.left_s
        hunt.plan_of, hunt.learn, hunt.counts_run = self.plan_of, self.learn, self.counts

    def plan_of(self, seed: int) -> Plan:
        """Return the plan of the next run; the same seed gets the same plan again."""
        if seed not in self._chosen:
            self._chosen[seed] = self._surveyed(seed) if self._unsurveyed else self._varied(seed)
        return self._chosen[seed]

    def counts(self, result: TrialResult) -> bool:
        """Return whether a run says something about the system, which may need several nodes."""
        is_single = result.plan.node_count == 1 < self._plans[result.plan.workload].node_count
        if not is_single or self._single_works:
            return True
        has_anomalies = any(failure.checker for failure in result.failures)
        self._single_works = result.status is Status.VALID or (has_anomalies and result.has_served)
        if not (self._single_works or result.has_served):
            self._give_up(SINGLE)
            return False
        return True

    def _give_up(self, style: Style) -> None:
        self._usable = [other for other in self._usable if other is not style]

    def learn(self, result: TrialResult, new: int) -> None:
        """Give more time to what showed something new. new: the number of such behaviours."""
        self._set_up_s.append(result.set_up_s)
        turns = self._turns_of.get(result.plan.seed)
        if turns is None:
            return
        plan = self._chosen[result.plan.seed]
        rate = new / max(1.0, result.real_s - result.set_up_s)
        gain = rate / fmean(self._rates) if any(self._rates) else 1.0
        self._rates.append(rate)
        gain *= result.status is not Status.UNKNOWN
        kinds = catalog.expanded(plan.nemeses)[0] if self._kinds else ()
        turns.learn(plan.workload, kinds, result.faults, gain)

    def _surveyed(self, seed: int) -> Plan:
        plan = replace(self._unsurveyed.popleft(), seed=seed, nemeses=())
        least_s, most_s = SURVEY_S
        share_s = SURVEY_SHARE * self._limit_s / len(self._plans)
        time_limit_s = round(min(max(share_s, least_s), most_s, plan.time_limit_s), 1)
        return replace(plan, time_limit_s=time_limit_s)

    def _varied(self, seed: int) -> Plan:
        rng, set_up = Keyed.of(seed, "strategy"), self._set_up or self._new_set_up(seed)
        turns = self._turns_of[seed] = set_up.turns
        base = self._plans[turns.workloads.take(rng.child("workload"))]
        plan = plan_of_seed(base, seed, self._fixed, set_up.seed, all_options=set_up.all_options)
        plan = self._styled(plan, turns.style)
        plan = self._in_time(self._sometimes_long(plan) if turns.style is MIXED else plan)
        set_up.load_s += plan.time_limit_s
        is_last = set_up.load_s >= LOAD_PER_SET_UP * max(self._set_up_s, default=0.0)
        is_last |= turns.style.is_one_run or not self._cluster.keeps_hosts
        self._set_up = None if is_last else set_up
        if self._kinds:
            kinds = set_up.last_kinds if is_last else turns.take_kinds(rng, may_damage=False)
            needed: dict[str, Value] = {}
            for kind in set_up.last_kinds:
                needed |= self._cluster.options_for(kind)
            plan = replace(
                plan,
                nemeses=tuple(f"{kind}?" for kind in kinds),
                cluster_options={**needed, **plan.cluster_options},
            )
        # Only kept hosts fit the other drawings to what real nodes can inject and notice.
        fits = self._cluster.keeps_hosts or not self._kinds
        drawing = rng.child("drawing").choice(turns.style.drawings) if fits else FOR_FAILOVER
        return replace(plan, drawing=drawing)

    def _styled(self, plan: Plan, style: Style) -> Plan:
        """Return a plan with the load and nodes of a style, as far as they are not fixed."""
        base = self._plans[plan.workload]
        changes = {name: getattr(base, name) for name in style.usual}
        for name, factor in style.factors.items():
            usual = getattr(base, name)
            changes[name] = usual and round(factor * usual, 1)
        if style.nodes is not None:
            changes["node_count"] = style.nodes
        if style.interval_s is not None:
            changes["interval_s"] = round(style.interval_s * self._slowness, 1)
        return replace(plan, **{name: changes[name] for name in changes.keys() - {*self._fixed}})

    def _sometimes_long(self, plan: Plan) -> Plan:
        self._mixed_runs += 1
        if self._mixed_runs % LONG_EVERY != LONG_EVERY // 2 or not self._has_own_time:
            return plan
        usual_s = self._plans[plan.workload].time_limit_s
        long_s = min(LONG_FACTOR * usual_s, LONG_SHARE * self._limit_s)
        return _lasting(plan, max(plan.time_limit_s, long_s))

    def _new_set_up(self, seed: int) -> _SetUp:
        usable = {style.name: self._turns[style] for style in self._usable}
        rng = Keyed.of(seed, "set-up")
        turns = usable[self._styles.take(rng.child("style"), usable)]
        all_options = turns.set_ups % ALL_OPTIONS_EVERY == 0
        turns.set_ups += 1
        last_kinds = turns.take_kinds(rng, may_damage=True) if self._kinds else ()
        return _SetUp(seed, turns, all_options, last_kinds)

    def _in_time(self, plan: Plan) -> Plan:
        """Return a plan that ends before the hunt does."""
        if (left_s := self.left_s()) is None or not self._has_own_time:
            return plan
        most_s = max(SHORTEST_S, left_s - 2 * max(self._set_up_s, default=0.0))
        return _lasting(plan, min(plan.time_limit_s, most_s))


def _lasting(plan: Plan, load_s: float) -> Plan:
    """Return a plan with another time limit, and as many faults."""
    interval_s = plan.interval_s and round(plan.interval_s * load_s / plan.time_limit_s, 1)
    return replace(plan, time_limit_s=round(load_s, 1), interval_s=interval_s)


def _kinds_of(experiment: Experiment) -> Sequence[str]:
    """Return the kinds of fault that the system has the means for, and should survive."""
    has_members = make_testbed(experiment.system, experiment.cluster).members is not None
    kinds = [kind for kind in experiment.nemeses if has_members or kind != "membership"]
    survives = abilities_of(experiment.system).survives_corruption
    return kinds + ["corruption"] * bool(survives and survives(experiment.cluster.topology))


def _by_operations(functions: Mapping[str, Sequence[str]]) -> Mapping[str, float]:
    """Return weights of workloads such that each operation of the system gets the same time.

    Five workloads that only read and write test much the same code; one with watches does not.
    """
    users = Counter(name for names in functions.values() for name in names)
    shares = {name: (_TXN_OPERATIONS if name == TXN.name else 1) / users[name] for name in users}
    return {workload: sum(map(shares.__getitem__, names)) for workload, names in functions.items()}
