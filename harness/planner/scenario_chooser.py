"""Chooses the scenarios of one run.

Terms in this module:

- A *kind* is a nemesis for one role. It is *new* while its count in `count_by_kind` is 0. The
  *simplest* kind of an effect is its basic one, such as `kill` for a crash.
- A *survey* takes each node down in turn, to learn whether the system has a leader.
- A *chain* is a scenario in which several leaders fail in a row. Each failure is a *link*.
- A *trap* is a fault that crashes a node at a file operation.
- A situation's *weight* is its wanted share of all scenarios. The most *urgent* situation is the
  one with the fewest tries for its weight.
- To *write* a scenario is to generate the steps that bring a situation about.
- `situation.who` names the nodes to hit. `kind.victims` lists those that a kind can hit.
- `SILENCING_EFFECTS` are crashes, pauses and partitions. `CRASH_EFFECTS` include power cuts.
- `situation.state` says what else goes on. With `SERVING` the fault comes alone, with `AT_FILE` it
  is a trap, and with `NEEDED` each node is taken away in turn at the end of the run.

Nobody knows beforehand how many scenarios a run has time for, so it gets more than enough, the
most urgent first:

1. A survey, if one is due.
2. The user's own scenarios. Then one scenario, without other faults, for each new kind that the
   user wrote or that has one of the `PRODUCTIVE_EFFECTS`. Parts 1 and 2 are the *opening*.
3. The most urgent situations. They alternate with the remaining new kinds, so that a short hunt
   reaches sequences of faults too.

Slow links or short pauses of threads may be active during all these scenarios, and a crash of all
nodes may end the run. If the system declares `tolerates`, some runs take each node away in turn
before they end.

Two sorts of run differ from this. A *run for chains* has only chains in part 3. A *run for races*
looks for race conditions: it begins with nothing but short pauses of threads, and continues with
situations in which a single thread is paused for long.

The argument `number` of a random draw only labels it, so that draws from one `rng` are independent.
"""

from __future__ import annotations

import heapq
import itertools
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.fault import restrict_to_role
from splitbrain.core.observed import FileOperation
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import Scenario
from splitbrain.planner.chain_writer import CHAIN_LENGTHS, ChainWriter
from splitbrain.planner.fault_kinds import (
    ADMIN,
    ALL,
    CORRUPTION,
    CRASH,
    DISK,
    LEADER,
    ONLY_NODE,
    POWER_CUT,
    RANDOM_NODE,
    THREAD_PAUSE,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.planner.profiles import Profile
from splitbrain.planner.scenario_writer import RARE_INTERVAL_S, ScenarioWriter, is_write_under_load
from splitbrain.planner.situations import (
    CRASH_EFFECTS,
    SILENCING_EFFECTS,
    Situation,
    State,
    weigh_situations,
)
from splitbrain.planner.step_writer import StepWriter
from splitbrain.planner.times import Times
from splitbrain.planner.weights import Weights

Writer = TypeVar("Writer", bound=StepWriter)
Weighted = Mapping[Situation, float]
"""Situations, each with its weight."""

QUICK_FAILOVER_S = 1.5
"""If a failover takes longer than this, the weight of failovers is reduced in proportion, so that
they use about the same share of the time as in a quicker system."""
LEAST_FAILOVER_WEIGHT = 0.5
"""Even the slowest failovers are too important to become rare."""
CONSTANT_S = 1.0
"""A file operation with at most this interval counts as constant: a trap for it fires quickly."""
CONSTANT_FACTOR = 2.5
"""The weight factor for crashes at such operations: they are quick, so there is time for more."""
RARE_FACTOR = 0.1
"""The weight factor for a file operation that this load is unlikely to reach in time."""
PRODUCTIVE_EFFECTS = (*SILENCING_EFFECTS, DISK, POWER_CUT)
"""The effects that often find a bug without a second fault."""
SURELY_PLAYED = 3
"""The number of scenarios that every run plays, if need be after its time limit."""
ALONE_SHARE = 0.6
"""For this part of a run for races, nothing but short pauses disturbs the load."""
IN_TURN_SHARE = 0.25
"""The share of runs that take each node away in turn."""
IN_TURN_ATTEMPTS = 3
"""At the start of a hunt, every run takes each node away in turn, until that scenario has come
about once or has been missed this many times."""
LEAST_HEAD_START = 0.3
"""A random number between this and 1 is added to each count, so that runs differ. With a minimum of
0, short hunts would often begin with situations of low weight."""


@dataclass(slots=True, kw_only=True)
class ScenarioChooser:
    """Chooses for one run. Its counts include unfinished runs, so that parallel runs differ."""

    kinds: Sequence[FaultKind]
    times: Times
    profile: Profile
    weights: Weights
    rng: Keyed
    count_by_situation: Counter[Situation]
    count_by_kind: Counter[str]
    misses: Counter[Situation]
    """How often each situation was tried but did not come about. Misses count as tries, or a
    situation that cannot be reached would always be the most urgent."""
    may_end_with_power_cut: bool
    load_s: float = 0.0
    has_peers: bool = True
    """Whether the system usually has several nodes, even if this run has one."""
    knows_files: bool = True
    """Whether an earlier run of the hunt has ended, and so has traced the daemons to find their
    data directories."""
    survey_kind: FaultKind | None = None
    """The kind that takes each of its nodes down in turn, if this run is to do that."""
    tolerant_roles: Collection[str | None] = ()
    """The roles that promise to serve without one of their nodes. None stands for a system without
    roles."""
    user_scenarios: Mapping[Situation, Scenario] = field(default_factory=dict)
    """The scenarios that the user has written."""
    situation_by_name: dict[str, Situation] = field(default_factory=dict)
    """Filled with the situations of the chosen scenarios."""
    _fault_numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    _scenario_count: int = 0

    def choose(self, count: int) -> tuple[Scenario, ...]:
        """Return about `count` scenarios, plus those that open and end the run."""
        races, without_races = _split(
            self._weigh_situations(), lambda situation: situation.pauses_thread
        )
        if races and (self.profile.pauses_threads or not without_races):
            return self._write_race_run(races, count)

        chains, ordinary = _split_off_state(without_races, State.CHAIN)
        opening = [*self._write_survey(), *self._choose_user_scenarios()]
        new_kinds = self._list_new_kinds()
        opening += [
            self._write_alone(kind, ordinary) for kind in new_kinds if self._opens_run(kind)
        ]
        if chains and self.profile.has_chains:
            return self._write_chain_run(opening, chains, count)

        untried = [
            self._write_alone(kind, ordinary) for kind in new_kinds if not self._opens_run(kind)
        ]
        return self._write_ordinary_run(opening, untried, ordinary, count)

    @property
    def _damages_files(self) -> bool:
        return any(kind.effect == CORRUPTION for kind in self.kinds)

    def _write_race_run(self, races: Weighted, count: int) -> tuple[Scenario, ...]:
        """Return short pauses of threads throughout, then long ones, and perhaps a last crash."""
        return (
            *self._write_thread_pauses(alone_s=ALONE_SHARE * self.load_s),
            *self._write_most_urgent(races, count),
            *self._write_last_crash(),
        )

    def _write_chain_run(
        self, opening: Sequence[Scenario], chains: Weighted, count: int
    ) -> tuple[Scenario, ...]:
        # A chain has several failovers, so fewer scenarios fill the run.
        chain_count = count // min(CHAIN_LENGTHS) + 1
        return (
            *opening,
            *self._write_most_urgent(chains, chain_count),
            *self._write_ending(opening),
        )

    def _write_ordinary_run(
        self,
        opening: Sequence[Scenario],
        untried: Sequence[Scenario],
        weighted: Weighted,
        count: int,
    ) -> tuple[Scenario, ...]:
        """Return the scenarios of a run that is neither for races nor for chains.

        untried: a scenario for each new kind that is not in the opening.
        """
        if self._damages_files:
            weighted = dict.fromkeys(_select_after_damage([*weighted]), 1.0)

        # These two states take most of a run, so only a load that is meant for them gets one.
        far_behind, weighted = _split_off_state(weighted, State.FAR_BEHIND)
        idle, weighted = _split_off_state(weighted, State.IDLE)
        if self.profile.leaves_follower_far_behind:
            opening = [*opening, *self._write_most_urgent(far_behind, 1)]
        if self.profile.idles:
            opening = [*opening, *self._write_most_urgent(idle, 1)]

        scenarios = [*opening, *self._alternate_with_urgent(untried, weighted, count)]
        self._move_servable_scenario_forward(scenarios)

        # Faults that last throughout the load have to begin first.
        if self._draws_slowdown(has_opening=bool(opening)):
            scenarios = [*self._write_slowdown(), *scenarios]
        if self._draws_thread_pauses():
            scenarios = [*self._write_thread_pauses(), *scenarios]
        if not self._damages_files:
            scenarios = [*scenarios, *self._write_ending(scenarios)]
        return tuple(scenarios)

    def _write_most_urgent(self, weighted: Weighted, count: int) -> list[Scenario]:
        return [*itertools.islice(self._write_by_urgency(weighted), count)]

    def _count_tries(self, situation: Situation) -> int:
        return self.count_by_situation[situation] + self.misses[situation]

    def _alternate_with_urgent(
        self, untried: Sequence[Scenario], weighted: Weighted, count: int
    ) -> list[Scenario]:
        """Write the `count` most urgent scenarios, and interleave the untried ones with them."""
        streams = [self._write_by_urgency(group) for group in self._split_into_groups(weighted)]
        round_robin = itertools.chain.from_iterable(zip(*streams, strict=True))
        urgent = itertools.islice(round_robin, count)

        scenarios = []
        for scenario in untried:
            scenarios.append(scenario)
            scenarios.extend(itertools.islice(urgent, 1))
        scenarios.extend(urgent)
        return scenarios

    def _write_ending(self, scenarios: Sequence[Scenario]) -> Iterator[Scenario]:
        """Yield the scenarios that come after the time limit. scenarios: the earlier ones."""
        if all(scenario.when != "throughout" for scenario in scenarios):
            yield from self._write_each_in_turn()
        yield from self._write_last_crash()

    def _move_servable_scenario_forward(self, scenarios: list[Scenario]) -> None:
        """Move a scenario during which the system can answer to one of the first places.

        The run gets no verdict unless some operations succeed during a fault.
        """
        for index, scenario in enumerate(scenarios):
            if self.situation_by_name[scenario.situation].lets_system_serve:
                scenarios.insert(min(index, SURELY_PLAYED - 1), scenarios.pop(index))
                return

    def _weigh_situations(self) -> dict[Situation, float]:
        """Return the possible situations, with weights adjusted to this run's load and times."""
        failover = self.weights.failover * min(1.0, QUICK_FAILOVER_S / self.times.failover_s)
        weights = replace(self.weights, failover=max(LEAST_FAILOVER_WEIGHT, failover))
        return {
            situation: weight * self._factor_for_load(situation) * self._factor_for_kinds(situation)
            for situation, weight in weigh_situations(self.kinds, weights).items()
        }

    def _factor_for_kinds(self, situation: Situation) -> float:
        """Return a weight factor for situations with faults that do not test storage; else 1."""
        used = (kind for kind in self.kinds if kind.effect in (situation.effect, situation.other))
        return 1.0 if all(kind.tests_storage for kind in used) else self.weights.beside_storage

    def _factor_for_load(self, situation: Situation) -> float:
        """Return a weight factor for how well a situation suits this run's load.

        Heavy loads are costly, so they favour the situations that light loads rarely reach, such as
        a restart from a snapshot.
        """
        heavy_factor = self.weights.needs_heavy_load if self.profile.is_heavy else 1.0
        # On a single node, repeated crashes get no extra weight: crash points are more precise.
        if situation.state is State.REPEATED:
            return 1.0 if self.profile.uses_one_node else heavy_factor
        if situation.state is not State.AT_FILE:
            return heavy_factor if situation.tests_restart_from_snapshot else 1.0
        return self._factor_for_crash_point(situation, heavy_factor)

    def _factor_for_crash_point(self, situation: Situation, heavy_factor: float) -> float:
        """Return a weight factor by how soon the file operation `situation.other` will come."""
        if any(
            situation.other in admin.operations_caused_by_admin
            for admin in select_simplest_kinds(self.kinds, ADMIN)
        ):
            return CONSTANT_FACTOR  # an admin command can cause the operation at any time

        operation = self._list_file_operations(situation)[0]
        every_s = self.times.estimate_interval_s(operation)
        if every_s > (2 * RARE_INTERVAL_S if self.profile.is_heavy else RARE_INTERVAL_S):
            return RARE_FACTOR
        if every_s > CONSTANT_S:
            return heavy_factor
        return 1.0 if operation.at_start else CONSTANT_FACTOR

    def _list_file_operations(self, situation: Situation) -> Sequence[FileOperation]:
        """Return the file operations with the name `situation.other`.

        There can be several, since different daemons may have an operation of the same name.
        """
        kind = next(kind for kind in self.kinds if kind.is_trap and kind.role == situation.role)
        return [operation for operation in kind.operations if operation.name == situation.other]

    def _split_into_groups(self, weighted: Weighted) -> Sequence[Weighted]:
        """Split the situations into groups that take turns. A cluster has only one group.

        On a single node, quick crashes form a group, so that the run does not only wait for rare
        file operations. If the system never has more nodes, disk errors form another.
        """
        if self.has_peers and not self.profile.uses_one_node:
            return (weighted,)
        disks = {
            key: weighted[key] for key in weighted if key.effect == DISK and not self.has_peers
        }
        quick = {key: weight for key, weight in weighted.items() if self._is_quick_crash(key)}
        others = {key: weight for key, weight in weighted.items() if key not in disks | quick}
        return [group for group in (disks, quick, others) if group]

    def _is_quick_crash(self, situation: Situation) -> bool:
        """Return whether a situation is a plain power cut, or a crash at a very frequent write."""
        if situation.state is not State.AT_FILE:
            return situation.effect == POWER_CUT and situation.state is State.SERVING
        operation = self._list_file_operations(situation)[0]
        is_constant = self.times.estimate_interval_s(operation) <= CONSTANT_S
        return is_constant and is_write_under_load(operation, has_peers=self.has_peers)

    def _write_survey(self) -> Iterator[Scenario]:
        if (kind := self.survey_kind) is not None:
            yield self._write(Situation(kind.effect, RANDOM_NODE, State.SURVEY, kind.role), kind)

    def _choose_user_scenarios(self) -> Iterator[Scenario]:
        """Yield the user's scenarios that were never tried, or else the one with fewest tries."""
        if self._damages_files:
            return

        by_tries = sorted(self.user_scenarios, key=self._count_tries)
        untried = [situation for situation in by_tries if self._count_tries(situation) == 0]
        for situation in untried or by_tries[:1]:
            self.situation_by_name[situation.name] = situation
            yield self.user_scenarios[situation]

    def _opens_run(self, kind: FaultKind) -> bool:
        """Return whether a new kind is tried first in the run, before any sequence of faults.

        That is so for the user's kinds, and for those that often find a bug alone. On a single node
        it is so for all kinds, since there are no failovers that they would delay.
        """
        if self.profile.has_chains:
            return not kind.is_built_in
        is_single = self.profile.uses_one_node or not self.has_peers
        often_finds_bug_alone = (
            kind.effect in (CORRUPTION, *PRODUCTIVE_EFFECTS) and not kind.seldom_matters
        )
        return is_single or often_finds_bug_alone or not kind.is_built_in

    def _write_alone(self, kind: FaultKind, situations: Collection[Situation]) -> Scenario:
        return self._write(self._choose_first_situation(kind, situations), kind)

    def _list_new_kinds(self) -> Sequence[FaultKind]:
        """Return corruption, if the run has it, and each kind that has not come yet."""
        by_name: dict[str, FaultKind] = {}
        for kind in self.kinds:  # the role that matters most comes first
            is_new = self.count_by_kind[kind.name] == 0 and not self._is_other_way_to_crash(kind)
            if (is_new and kind.effect != THREAD_PAUSE) or kind.effect == CORRUPTION:
                by_name.setdefault(kind.name, kind)

        new_kinds = sorted(self.rng.shuffled([*by_name.values()]), key=_rank_new_kind, reverse=True)
        if self.has_peers:
            return new_kinds

        # A system of one node gets only one new kind that does not test storage. That is the last
        # and mildest one, under which the node can still serve.
        storage_kinds = [kind for kind in new_kinds if kind.tests_storage]
        other_kinds = [kind for kind in new_kinds if not kind.tests_storage]
        return storage_kinds + other_kinds[-1:]

    def _is_other_way_to_crash(self, kind: FaultKind) -> bool:
        """Return whether a kind is another built-in way to crash, such as `stop` beside `kill`.

        It needs no scenario of its own, since `_choose_kind` takes it for the next crash.
        """
        plain = select_simplest_kinds(self.kinds, CRASH)
        is_other_crash = kind.effect == CRASH and bool(plain) and kind.name != plain[0].name
        return is_other_crash and kind.is_built_in and not kind.is_trap

    def _choose_first_situation(
        self, kind: FaultKind, situations: Collection[Situation]
    ) -> Situation:
        """Return the situation in which a new kind is first tried, without any other fault.

        The simplest crash hits the leader. So do pauses and partitions if failovers are quick.
        """
        fitting = [situation for situation in situations if _fits(kind, situation)]
        serving = [situation for situation in fitting if situation.state is State.SERVING]
        fails_over_quickly = self.times.failover_s <= 2 * QUICK_FAILOVER_S
        effects_for_leader = SILENCING_EFFECTS if fails_over_quickly else (CRASH,)
        if kind in select_simplest_kinds(self.kinds, *effects_for_leader):
            serving = [situation for situation in serving if situation.who == LEADER] or serving
        if kind.effect == DISK:  # otherwise a healthy replica may hide what a node does wrong
            serving = [situation for situation in serving if situation.who == ALL] or serving
        if not serving:
            # The kind is a trap. Its crash points are listed with the most frequent one last.
            return fitting[-1]
        return self.rng.child(kind.name).choice(serving)

    def _write_by_urgency(self, weighted: Weighted) -> Iterator[Scenario]:
        """Yield scenarios without end, each for the situation with the least count per weight."""
        situations = [*weighted]

        def make_heap_entry(index: int) -> tuple[float, int]:
            situation = situations[index]
            tries = self._count_tries(situation)
            head_start = self.rng.child(index).uniform(LEAST_HEAD_START, 1, number=tries)
            return (tries + head_start) / weighted[situation], index

        queue = sorted(map(make_heap_entry, range(len(situations))))
        while queue:
            _, index = queue[0]
            yield self._write(situations[index], self._choose_kind(situations[index]))
            # Writing has counted another try, so the situation moves back in the queue.
            heapq.heapreplace(queue, make_heap_entry(index))

    def _choose_kind(self, situation: Situation) -> FaultKind:
        """Return a kind that has not come yet; else the simplest or the rarest, by equal chance."""
        kinds = [kind for kind in self.kinds if _fits(kind, situation)]
        if situation.state is State.CHAIN:
            return select_simplest_kinds(kinds, situation.effect)[0]
        if situation.state in (State.FAR_BEHIND, State.IDLE, State.REPEATED, State.OVERLAPPING):
            return kinds[0]

        rarest = min(kinds, key=lambda kind: self.count_by_kind[kind.name])
        if self.count_by_kind[rarest.name] == 0:
            return rarest
        return self.rng.child("kind").choice((rarest, kinds[0]), number=self._scenario_count)

    def _write(self, situation: Situation, kind: FaultKind) -> Scenario:
        """Write the scenario of a situation, and count it as tried for the following choices."""
        if situation.state is State.CHAIN:
            scenario = self._make_writer(ChainWriter, situation, kind).write(self.load_s)
        elif situation.state is State.AT_FILE:
            writer = self._make_writer(ScenarioWriter, situation, kind)
            operation = writer.rng.choice(self._list_file_operations(situation))
            scenario = writer.write_crash_point(
                operation, self._count_misses(situation, kind, operation)
            )
        else:
            scenario = self._make_writer(ScenarioWriter, situation, kind).write()
        self.count_by_situation[situation] += 1
        self.count_by_kind.update(step.kind for step in scenario.injects)
        return scenario

    def _count_misses(self, point: Situation, kind: FaultKind, operation: FileOperation) -> int:
        """Count the missed crash points at all operations on the same files as `operation`.

        They are counted together because such operations, like the write and the rename of a file,
        occur together.
        """
        names = {other.name for other in kind.operations if other.files == operation.files}
        return sum(
            self.misses[structs.replace(point, effect=effect, other=name)]
            for name in names
            for effect in CRASH_EFFECTS
        )

    def _make_writer(self, make: type[Writer], situation: Situation, kind: FaultKind) -> Writer:
        self._scenario_count += 1
        self.situation_by_name[situation.name] = situation
        return make(
            situation=situation,
            kind=kind,
            all_kinds=self.kinds,
            times=self.times,
            is_heavy=self.profile.is_heavy,
            rng=self.rng.child("scenario", self._scenario_count),
            fault_numbers=self._fault_numbers,
            turn=self._count_tries(situation),
            has_peers=self.has_peers,
        )

    def _draws_slowdown(self, *, has_opening: bool) -> bool:
        """Decide whether this run has slow links or disks throughout."""
        if any(kind.runs_alone for kind in self.kinds):
            return False
        if self.profile.uses_one_node or self.profile.idles:
            # A verdict needs answers during a fault, and a lone node gives none under other faults.
            return True
        # A slowdown would throttle a heavy load, and distort the times that the opening measures.
        if self.profile.is_heavy or has_opening:
            return False
        return self.rng.child("is slow").uniform(0, 1) < self.weights.slow_share

    def _write_slowdown(self) -> Iterator[Scenario]:
        rng = self.rng.child("slow")
        mild = [
            (kind, params)
            for kind in self.kinds
            if (params := kind.draw_mild_parameters(rng.child(2)))
        ]
        if mild:
            kind, params = rng.choice(mild, number=1)
            situation = Situation(kind.effect, ALL, State.THROUGHOUT, kind.role)
            yield self._make_writer(ScenarioWriter, situation, kind).write_throughout(params)

    def _draws_thread_pauses(self) -> bool:
        """Decide whether this run has short pauses of threads throughout."""
        if any(kind.runs_alone for kind in self.kinds) or self.profile.leaves_follower_far_behind:
            return False
        # Pauses would disturb a survey, or the tracing that finds the data directories.
        if self.survey_kind is not None or not self.knows_files:
            return False
        return self.rng.child("is paused").uniform(0, 1) < self.weights.paused_share

    def _write_thread_pauses(self, alone_s: float = 0.0) -> Iterator[Scenario]:
        """Yield a scenario for each role that pauses threads briefly throughout the load.

        alone_s: for how long these pauses run before any other fault begins. Only the last scenario
        waits for that time, so that the pauses of all roles have begun.
        """
        rng = self.rng.child("pauses")
        pausing = [
            (kind, params) for kind in self.kinds if (params := kind.draw_repeated_parameters(rng))
        ]
        for index, (kind, params) in enumerate(pausing, 1):
            situation = Situation(kind.effect, ALL, State.THROUGHOUT, kind.role)
            writer = self._make_writer(ScenarioWriter, situation, kind)
            yield writer.write_throughout(params, alone_s=alone_s if index == len(pausing) else 0.0)

    def _write_each_in_turn(self) -> Iterator[Scenario]:
        """In some runs, yield a final scenario that takes each node away in turn.

        It tests whether the system, after all other faults, can still do without any one node.
        """
        kinds = [
            kind
            for role in self.tolerant_roles
            for kind in select_simplest_kinds(filter_by_role(self.kinds, role), *SILENCING_EFFECTS)
            if kind.is_built_in and len(kind.context.nodes) > 1
            if kind.effects & {Effect.HOLDS_DOWN, Effect.CUTS_MESSAGES}
        ]
        if not kinds or self.survey_kind is not None:
            return

        done = _count_in_state(self.count_by_situation, State.NEEDED)
        missed = _count_in_state(self.misses, State.NEEDED)
        rng = self.rng.child("in turn")
        awaits_first_success = done == 0 and missed < IN_TURN_ATTEMPTS
        if awaits_first_success or rng.uniform(0, 1) < IN_TURN_SHARE:
            kind = rng.choice(kinds, number=1)
            scenario = self._write(
                Situation(kind.effect, RANDOM_NODE, State.NEEDED, kind.role), kind
            )
            yield structs.replace(scenario, when="last")

    def _write_last_crash(self) -> Iterator[Scenario]:
        """Yield a final crash of all nodes in some runs, so that final reads test the disks."""
        if self.rng.child("last").uniform(0, 1) >= self.weights.last_crash_share:
            return
        effects = (POWER_CUT, CRASH) if self.may_end_with_power_cut else (CRASH,)
        for kind in select_simplest_kinds(self.kinds, *effects):
            who = ONLY_NODE if ONLY_NODE in kind.victims else ALL
            if who in kind.victims:
                # It hits all roles, unless the user has aimed this kind at some.
                role = kind.role if kind.name in kind.context.aims else None
                situation = Situation(kind.effect, who, role=kind.role)
                yield self._make_writer(ScenarioWriter, situation, kind).write_last(
                    restrict_to_role(role, "all")
                )
                return


def _split(weighted: Weighted, matches: Callable[[Situation], bool]) -> tuple[Weighted, Weighted]:
    """Return the situations that match, and the rest."""
    matching: dict[Situation, float] = {}
    rest: dict[Situation, float] = {}
    for situation, weight in weighted.items():
        part = matching if matches(situation) else rest
        part[situation] = weight
    return matching, rest


def _split_off_state(weighted: Weighted, state: State) -> tuple[Weighted, Weighted]:
    """Return the situations with this state, and the rest."""
    return _split(weighted, lambda situation: situation.state is state)


def _rank_new_kind(kind: FaultKind) -> tuple[bool, ...]:
    """Return a sort key by which the most urgent kind is the greatest."""
    is_corruption = kind.effect == CORRUPTION
    is_from_user = not kind.is_built_in
    can_wait = kind.is_trap or kind.seldom_matters
    is_productive = kind.effect in PRODUCTIVE_EFFECTS
    causes_failovers = kind.effect in SILENCING_EFFECTS  # the hunt should time those early
    return is_corruption, is_from_user, not can_wait, is_productive, causes_failovers


def _select_after_damage(situations: Sequence[Situation]) -> Sequence[Situation]:
    """Return the situations that may follow damaged files, without deposing the damaged node."""
    # Damage on a second node, or a crash of all others, is more than systems promise.
    tolerated = [
        situation
        for situation in situations
        if situation.state is State.SERVING
        and situation.who != ALL
        and situation.effect != CORRUPTION
    ]
    return [situation for situation in tolerated if situation.who != LEADER] or tolerated


def _count_in_state(counts: Counter[Situation], state: State) -> int:
    return sum(count for situation, count in counts.items() if situation.state is state)


def _fits(kind: FaultKind, situation: Situation) -> bool:
    """Return whether a kind of fault can bring a situation about."""
    if (kind.effect, kind.role) != (situation.effect, situation.role):
        return False
    if situation.state is State.AT_FILE:
        return kind.is_trap
    if (kind.is_trap or kind.runs_alone) and situation.state is not State.SERVING:
        return False
    if situation.state is State.PARTIAL and not kind.can_deliver_partly:
        return False
    if situation.state is State.ROLE_CUT and not kind.can_cut_one_role:
        return False
    # A trap whose file operations are known is used only for `AT_FILE`, which was handled above.
    return situation.who in kind.victims and not (kind.is_trap and kind.operations)
