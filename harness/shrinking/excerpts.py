"""Makes short plans with some of the faults of a run on real nodes.

Such a run never repeats exactly: another node leads, and a failover takes longer or less long. An
excerpt therefore keeps what the faults were aimed at and waited for, such as "the leader", a
failover or a number of writes, and not the nodes and times that they happened to have. It keeps the
seed too, so that a random target is the same node again.

A `Candidate` says which faults to keep, and an excerpt is the plan that `Excerpts.plan_of` makes
for it. There is a subclass for each source of faults: a test's script, a hunt's scenarios, and a
schedule. A place is a source line or system call at which a thread is paused.

A scenario's `when` is "throughout" if it runs beside the others, "in-turn" if it runs after the
previous one while there is time, and "last" if it runs even after the time limit.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from msgspec import structs

from splitbrain import catalog
from splitbrain.core.crash_states import CrashStep
from splitbrain.core.effects import Effect
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.fault import After, Fault, Same, Schedule, When, parse_fault_reference
from splitbrain.core.fault_history import fault_lives, sort_by_beginning
from splitbrain.core.observed import read_observed
from splitbrain.core.operating import AskHit, AwaitArmed
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import (
    STEPS_NAMING_A_FAULT,
    AwaitFailover,
    AwaitFault,
    CheckService,
    CompareReplicas,
    Heal,
    Inject,
    Played,
    Scenario,
    Sleep,
    Step,
)
from splitbrain.core.script import Call, End, Script
from splitbrain.core.value import Value
from splitbrain.shrinking.plan_edits import at_fixed_time, with_faults, with_fixed_targets

LEAD_S = 2.0
"""The load before a fault, so that there is data to lose."""
TAIL_S = 2.0
"""The load after the last fault, in which clients can see what it did."""
FEW_PLACES_S = 4.0
"""The longest sleep of a "throughout" scenario once thread pauses are limited to a few places. Each
place then gets many pauses in a short time."""
RESTART_S = 10.0
"""How long a scenario waits for daemons that were killed in place of a power cut."""
KILLS: Mapping[str, str] = {"power": "kill", "reboot": "kill", "file-power": "file-crash"}
"""For each kind that restarts machines, the kind that only kills their daemons."""
MOST_COMPANIONS = 4
"""The most faults that make up one situation. A scenario with more is a series of situations, or a
burst of faults."""

_ROUND = re.compile(r"-round\d+$")


@dataclass(frozen=True, slots=True)
class Candidate:
    """Some faults of a run, by id, and how they are injected."""

    faults: frozenset[str]
    rounds: int = 1
    """How often the faults are injected in one run. Further rounds give a race more chances, and
    cost less than further runs."""
    is_late: bool = False
    """Whether the faults start as late as in the original run, instead of after `LEAD_S`. Some bugs
    need a long log, or a snapshot."""
    only_kills: bool = False
    """Whether the kinds in `KILLS` are replaced."""
    places: tuple[str, ...] = ()
    """The places to which faults with repeated thread pauses are limited; empty means no limit."""


class _Span(NamedTuple):
    """When a fault was active in the original run, in seconds since the load began."""

    begun_s: float
    healed_s: float


def id_in_first_round(fault: str) -> str:
    """Return the id of the fault that this one repeats, or else its own."""
    return _ROUND.sub("", fault)


def always_played(scenario: Scenario) -> Scenario:
    """Return a scenario that is played even if the time limit of the load is over."""
    return scenario if scenario.when == "throughout" else structs.replace(scenario, when="last")


def excerpts_of(plan: Plan, run: RunResult) -> Excerpts:
    """Return the excerpts of a stored run. plan: its plan, with the time that the load took."""
    if plan.script is not None:
        return _ScriptExcerpts(plan, run)
    return _ScenarioExcerpts(plan, run) if plan.plays_scenarios else _ScheduleExcerpts(plan, run)


class Excerpts(ABC):
    """The plans that can be made from one run."""

    def __init__(self, plan: Plan, run: RunResult) -> None:
        self._plan = replace(
            plan,
            # Reuse the data directories that the original run inferred: a fault that now comes
            # early cannot wait until they have been inferred again.
            data_dirs=read_observed(run.evidence).data_dirs or plan.data_dirs,
            # Overtime lets the shortened load go on until its faults are over, or an outage is
            # proved. It is not turned on for an attached service, which others may be using.
            overtime=plan.overtime or not plan.cluster_options.get("attach"),
            awaits_recovery=True,
        )
        self._run = run
        planned = {fault.id for fault in run.schedule or ()}
        self.lives = {
            life.id: life
            for life in sort_by_beginning(fault_lives(run.evidence.faults))
            if life.id in planned and life.begun_ns is not None and life.kind != KEPT_DOWN
        }
        """The faults that began, by id and in that order. Nodes that a test keeps down stay so."""

    @property
    def has_rounds(self) -> bool:
        """Whether `Candidate.rounds` may be more than 1."""
        return False

    def plan_of(self, candidate: Candidate) -> Plan:
        """Return the plan that has the faults of a candidate, and no others."""
        if candidate.faults:
            return self._with_faults(candidate)
        load_s = self._plan.time_limit_s
        if not candidate.is_late:
            load_s = min(load_s, LEAD_S + TAIL_S)
        return without_faults(replace(self._plan, time_limit_s=load_s))

    def pauses_repeatedly(self, fault: str) -> bool:
        """Return whether a fault paused threads at several places, and so can be narrowed down."""
        return bool(self.lives[fault].hit(Effect.PAUSES_THREADS)) and not self.lives[fault].place

    def _choose_params(self, fault: Fault | Inject, candidate: Candidate) -> Mapping[str, Value]:
        """Return the parameters of a fault, with the places at which it is to pause threads.

        A fault with a single pause keeps its recorded place. One with repeated pauses is limited to
        the candidate's places.
        """
        if candidate.only_kills and fault.kind == "power":
            return {}  # the kill in its place has none of its parameters
        if place := self.lives[fault.id].place:
            return {**fault.params, "at": place}
        if candidate.places and self.pauses_repeatedly(fault.id):
            places: list[Value] = [*candidate.places]
            return {**fault.params, "at": places if len(places) > 1 else places[0]}
        return fault.params

    @abstractmethod
    def companions(self, fault: str) -> frozenset[str]:
        """Return the ids of a fault and of the faults that may have set the stage for it.

        An example is a partition that was still active when a node was killed.
        """

    @abstractmethod
    def _with_faults(self, candidate: Candidate) -> Plan: ...

    def _find_span(self, fault: str) -> _Span:
        """Return when a fault was active, up to the end of the load."""
        life = self.lives[fault]
        load_s = self._plan.time_limit_s
        main_ns = self._run.evidence.phase_start_ns("main") or 0
        begun_s = ((life.begun_ns or main_ns) - main_ns) / 1e9
        healed_s = load_s if life.healed_ns is None else (life.healed_ns - main_ns) / 1e9
        return _Span(begun_s, max(begun_s, min(healed_s, load_s)))

    def _nemeses_for(self, kinds: Sequence[str]) -> tuple[str, ...]:
        """Return the names of the nemeses with these kinds; users' own are named by their files."""
        names, _ = catalog.expanded(self._plan.nemeses)
        by_kind = {catalog.nemesis(name).kind: name for name in names}
        return tuple(dict.fromkeys(by_kind.get(kind, kind) for kind in kinds))


def without_faults(plan: Plan) -> Plan:
    """Return the plan with the same load and no fault."""
    if plan.script is not None:
        script = _keep_faults(plan.script, frozenset())
        calls = tuple(call for call in script.calls if not isinstance(call.step, CrashStep))
        return replace(plan, nemeses=(), script=structs.replace(script, calls=calls))
    return replace(plan, nemeses=(), scenarios=(), schedule=Schedule(), resolved=None)


class _ScriptExcerpts(Excerpts):
    """Excerpts of a test's run: all its steps, except those of the other faults."""

    def companions(self, fault: str) -> frozenset[str]:
        return frozenset(self.lives)  # the test's author has put them together

    def _with_faults(self, candidate: Candidate) -> Plan:
        assert self._plan.script is not None
        script = _keep_faults(self._plan.script, candidate.faults)
        injects = {step.id: step for step in script.injects}
        calls = [new for call in script.calls for new in self._adapt(call, injects, candidate)]
        script = structs.replace(script, calls=tuple(calls))
        nemeses = self._nemeses_for([step.kind for step in script.injects])
        return replace(self._plan, script=script, nemeses=nemeses)

    def _adapt(
        self, call: Call, injects: Mapping[str, Inject], candidate: Candidate
    ) -> Iterator[Call]:
        """Yield a call with the kind and the parameters that a candidate asks for."""
        kills = KILLS if candidate.only_kills else {}
        step = call.step
        if isinstance(step, Inject):
            kind = kills.get(step.kind, step.kind)
            step = structs.replace(step, kind=kind, params=self._choose_params(step, candidate))
        yield structs.replace(call, step=step)
        if isinstance(step, AwaitFault) and _restarts_at_once(injects[step.fault], kills):
            # A restarted machine comes back by itself, but a killed daemon must be healed.
            yield Call(Heal(step.fault, RESTART_S), call.line, beside=call.beside)


def _stays_off(fault: Fault | Inject) -> bool:
    """Return whether a fault is a power cut that keeps its nodes down until it is healed."""
    return fault.kind == "power" and bool(fault.params.get("stay_off"))


def _restarts_at_once(fault: Inject, kills: Mapping[str, str]) -> bool:
    """Return whether a kill replaces a fault whose nodes came back by themselves."""
    return fault.kind in kills and not _stays_off(fault)


def _keep_faults(script: Script, faults: frozenset[str]) -> Script:
    """Return a script with only these faults, and without a failed assertion at its end."""
    keeps_all_faults = all(step.id in faults for step in script.injects)
    calls = []
    for call in script.calls:
        step = call.step
        if isinstance(step, Inject | AwaitArmed | AskHit | AwaitFault | Heal):
            fault_id = step.id if isinstance(step, Inject) else step.fault
            if fault_id in faults:
                calls.append(call)
        elif isinstance(step, End):
            calls.append(structs.replace(call, step=End()))
            break  # an epilogue is not judged, and so cannot matter
        else:
            # This step may wait for the result of a removed fault, such as a new leader. So it is
            # allowed to fail if any fault was removed.
            calls.append(call if keeps_all_faults else structs.replace(call, may_fail=True))
    return structs.replace(script, calls=tuple(calls))


class _ScenarioExcerpts(Excerpts):
    """Excerpts of a hunt's run: its scenarios, without the steps of the other faults.

    A scenario is a list of steps. `Inject` starts a fault, and the `STEPS_NAMING_A_FAULT` refer to
    it by its id: `AwaitFault` waits until it takes hold, `AwaitFailover` until another node has
    taken over, and `Heal` ends it. For a candidate with only the fault b and two rounds:

        original  Inject a, AwaitFailover a, Inject b, Sleep, Heal a, Heal b
        round 1   Inject b, Sleep, Heal b
        round 2   Inject b-round2, Sleep, Heal b-round2

    A scenario with `needs_failover` brings its situation about only if a failover is really seen.
    """

    @property
    def has_rounds(self) -> bool:
        # If the run has rounds already, the ids of new ones would clash with theirs.
        return not any(_ROUND.search(fault) for fault in self.lives)

    def companions(self, fault: str) -> frozenset[str]:
        together = {fault}
        for scenario in self._plan.scenarios:
            faults = [step.id for step in scenario.injects]
            if fault in faults and len(faults) > MOST_COMPANIONS:
                # Of a long scenario, keep the fault, the one after it, and those just before it.
                next_position = faults.index(fault) + 1
                up_to_next = faults[: next_position + 1]
                faults = up_to_next[-MOST_COMPANIONS:]
            if fault in faults or scenario.when == "throughout":
                together |= {id_ for id_ in self.lives.keys() & faults if self.lives[id_].took_hold}
        return frozenset(together)

    def _with_faults(self, candidate: Candidate) -> Plan:
        """Return a plan whose scenarios are cut down to the candidate's faults.

        The sequential scenarios make up one round, which is assumed to take as long as their faults
        took in the original run.
        """
        throughout, sequential = self._select_scenarios(candidate)
        round_s = 0.0
        for scenario in sequential:
            round_s += self._measure_faults_s(scenario)
        load_s = LEAD_S + candidate.rounds * round_s + TAIL_S

        later_rounds: list[Scenario] = []
        for number in range(2, candidate.rounds + 1):
            later_rounds += [_in_round(scenario, number) for scenario in sequential]

        if candidate.is_late:
            load_s = max(load_s, self._plan.time_limit_s)
            if sequential:  # delaying the first one delays all that follow it
                sequential[0] = self._delay_to_recorded_start(sequential[0])

        scenarios = (*throughout, *sequential, *later_rounds)
        kinds = [step.kind for scenario in scenarios for step in scenario.injects]
        return replace(
            self._plan,
            scenarios=scenarios,
            nemeses=self._nemeses_for(kinds),
            time_limit_s=round(load_s, 1),
        )

    def _select_scenarios(self, candidate: Candidate) -> tuple[list[Scenario], list[Scenario]]:
        """Return the "throughout" scenarios and the sequential ones, with the candidate's faults.

        A scenario without any of them is dropped, but its checks move to the previous one.
        """
        # For each scenario that began in the original run: whether its situation came about.
        took_hold_by_index = Played.of(self._run.evidence.facts).took_hold
        throughout: list[Scenario] = []
        sequential: list[Scenario] = []
        for index, original in enumerate(self._plan.scenarios):
            was_played = index in took_hold_by_index
            scenario = self._cut_scenario(original, candidate)
            if not took_hold_by_index.get(index):
                # The scenario did not bring about its situation in the original run, which failed
                # all the same. So the excerpt does not require the failover either.
                scenario = structs.replace(scenario, needs_failover=False)

            if not scenario.injects:
                if was_played and sequential:
                    sequential[-1] = _move_checks(scenario, sequential[-1])
            elif scenario.when == "throughout":
                throughout.append(scenario)
            else:
                sequential.append(always_played(scenario))
        return throughout, sequential

    def _measure_faults_s(self, scenario: Scenario) -> float:
        """Return the time from a scenario's first fault to its last healing in the original run."""
        spans = [self._find_span(step.id) for step in scenario.injects]
        return max(span.healed_s for span in spans) - spans[0].begun_s

    def _delay_to_recorded_start(self, scenario: Scenario) -> Scenario:
        """Return a scenario that first sleeps until about the time at which it originally began."""
        wait_s = round(self._find_span(scenario.injects[0].id).begun_s - LEAD_S, 1)
        if wait_s < LEAD_S or isinstance(scenario.steps[0], Sleep):
            return scenario
        return structs.replace(scenario, steps=(Sleep(wait_s), *scenario.steps))

    def _cut_scenario(self, scenario: Scenario, candidate: Candidate) -> Scenario:
        """Return a scenario with only the candidate's faults.

        `needs_failover` stays set only if the first `AwaitFailover` step is kept. If the faults
        have changed, the name in `situation` no longer fits, and becomes a list of their kinds,
        such as "kill and pause".
        """
        steps = tuple(self._select_steps(scenario, candidate))
        failovers = [step for step in scenario.steps if isinstance(step, AwaitFailover)]
        needs_failover = scenario.needs_failover and bool(failovers) and failovers[0] in steps
        part = structs.replace(scenario, steps=steps, needs_failover=needs_failover)
        if part.injects == scenario.injects:
            return part
        return structs.replace(part, situation=" and ".join(step.kind for step in part.injects))

    def _select_steps(self, scenario: Scenario, candidate: Candidate) -> Iterator[Step]:
        """Yield the steps about the candidate's faults, and those that are about no fault."""
        injects = {step.id: step for step in scenario.injects}
        kills = KILLS if candidate.only_kills else {}
        for step in scenario.steps:
            if isinstance(step, Inject):
                if step.id in candidate.faults:
                    kind = kills.get(step.kind, step.kind)
                    target = self._choose_target(step, injects, candidate)
                    params = self._choose_params(step, candidate)
                    yield structs.replace(step, kind=kind, target=target, params=params)
            elif isinstance(step, Sleep) and scenario.when == "throughout" and candidate.places:
                yield Sleep(min(step.s, FEW_PLACES_S))
            elif not isinstance(step, STEPS_NAMING_A_FAULT):
                yield step
            elif step.fault in candidate.faults:
                yield step
                if isinstance(step, AwaitFault) and _restarts_at_once(injects[step.fault], kills):
                    # A restarted machine comes back by itself, but a killed daemon must be healed.
                    yield Heal(step.fault, RESTART_S)

    def _choose_target(
        self, step: Inject, injects: Mapping[str, Inject], candidate: Candidate
    ) -> Value:
        """Return the target of a fault, without a reference to a fault that is left out.

        If the target is "the same nodes as fault X" and X is left out, X's own target is used. Any
        other such reference is replaced with the nodes that were hit in the original run.
        """
        reference = parse_fault_reference(step.target)
        if reference is None or reference.fault in candidate.faults:
            target: Value = step.target
            return target
        if isinstance(reference, Same) and reference.fault in injects:
            return self._choose_target(injects[reference.fault], injects, candidate)
        return [*self.lives[step.id].nodes]


def _move_checks(dropped: Scenario, earlier: Scenario) -> Scenario:
    """Move the checks of a scenario to an earlier one, whose damage they may have found."""
    checks = (step for step in dropped.steps if isinstance(step, CheckService | CompareReplicas))

    # Do not repeat the checks with which the earlier scenario already ends. There are two types of
    # check, so look at its last two steps.
    added = [step for step in dict.fromkeys(checks) if step not in earlier.steps[-2:]]
    return structs.replace(earlier, steps=(*earlier.steps, *added))


def _in_round(scenario: Scenario, number: int) -> Scenario:
    """Return a scenario whose faults have new ids."""
    return scenario.with_suffix(f"-round{number}")


class _ScheduleExcerpts(Excerpts):
    """Excerpts of a run with a schedule: its faults, without the long quiet times between them."""

    def companions(self, fault: str) -> frozenset[str]:
        begun_s, _ = self._find_span(fault)
        spans = {
            life.id: self._find_span(life.id) for life in self.lives.values() if life.took_hold
        }
        active = {other for other, (start_s, end_s) in spans.items() if start_s <= begun_s < end_s}
        return frozenset({fault, *active})

    def _with_faults(self, candidate: Candidate) -> Plan:
        """Return a plan with the candidate's faults, moved earlier where that is possible.

        Each quiet period before a fault is cut to `LEAD_S`, and `skipped_s` adds up the time that
        was cut. A fault whose start condition can still be met keeps that condition.

        For example, faults from 10 s to 13 s and from 30 s to 31 s now begin at 2 s and at 7 s, and
        the load ends at 10 s.
        """
        chosen = [fault for fault in self._run.schedule or () if fault.id in candidate.faults]
        chosen.sort(key=lambda fault: self._find_span(fault.id))
        # Faults cannot be moved earlier if operations are replayed at recorded times, or if a fault
        # waits for an event (`When`): those operations and events would not move along.
        can_move = not (
            candidate.is_late
            or self._plan.operations is not None
            or any(isinstance(fault.start, When) for fault in chosen)
        )
        faults = []
        skipped_s = 0.0
        quiet_since_s = 0.0
        for fault in with_fixed_targets(chosen, self._run.evidence):
            begun_s, healed_s = self._find_span(fault.id)
            moved = structs.replace(fault, params=self._choose_params(fault, candidate))
            if not _can_keep_start_condition(fault, candidate):
                if can_move:
                    skipped_s += max(0.0, begun_s - quiet_since_s - LEAD_S)
                start_s = round(begun_s - skipped_s, 2)
                moved = at_fixed_time(moved, start_s, self.lives[fault.id].nodes)
            quiet_since_s = max(quiet_since_s, healed_s)
            if candidate.only_kills and fault.kind in KILLS:
                duration_s = fault.duration_s if _stays_off(fault) else 0.0
                moved = structs.replace(moved, kind=KILLS[fault.kind], duration_s=duration_s)
            faults.append(moved)
        load_s = quiet_since_s - skipped_s + TAIL_S if can_move else self._plan.time_limit_s
        return replace(
            with_faults(self._plan, faults),
            scenarios=(),
            nemeses=self._nemeses_for([fault.kind for fault in faults]),
            time_limit_s=round(load_s, 1),
        )


def _can_keep_start_condition(fault: Fault, candidate: Candidate) -> bool:
    """Return whether a fault waits for an event or another fault that the candidate still has."""
    if isinstance(fault.start, After):
        return fault.start.fault in candidate.faults
    if isinstance(fault.start, When):
        return fault.start.after is None or fault.start.after in candidate.faults
    return False
