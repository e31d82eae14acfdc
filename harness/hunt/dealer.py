"""Deals the scenarios of one run: kinds that have not come yet, then the rarest situations."""

from __future__ import annotations

import heapq
import itertools
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from splitbrain.core.fault import in_role
from splitbrain.core.observed import FileOperation
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import AwaitFault, Inject, Scenario
from splitbrain.hunt.fault_kinds import (
    ALL,
    CORRUPTION,
    CRASH,
    LEADER,
    POWER_CUT,
    SINGLE,
    FaultKind,
    plainest,
)
from splitbrain.hunt.loads import RunLoad
from splitbrain.hunt.scenario_writer import INJECT_S, RARE_S, ScenarioWriter, Times
from splitbrain.hunt.situations import FAR_BEHIND, SERVING, SILENCING, Situation, situations_of

QUICK_FAILOVER_S = 1.5
"""A system that fails over so quickly gets twice the share of failovers; slower ones get less."""
HEAVY_WEIGHT, RARE_WEIGHT = 8.0, 0.1
"""Factors for what needs many writes: under a heavy load, and where it would take too long."""
NEVER_WEIGHT = 0.5
CONSTANT_S, CONSTANT_WEIGHT = 1.0, 2.5
"""A file operation that comes more often needs no heavy load, and a crash at it costs little."""
SLOW_SHARE, LAST_CRASH_SHARE = 0.6, 0.7
"""The shares of runs with slow links or disks throughout, and with a crash of all at the end."""


@dataclass(slots=True, kw_only=True)
class Dealer:
    """The counts include what runs under way are expected to add."""

    kinds: Sequence[FaultKind]
    operations: Sequence[FileOperation]
    times: Times
    rng: Keyed
    situations: Counter[str]
    misses: Counter[str]
    """How often a situation did not come about; that counts too, or it would take all time."""
    had: Counter[str]
    """How often each kind has come."""
    load: RunLoad
    may_cut_power: bool
    """At the end. Not in a workload's first run: what a power cut loses would hide all else."""
    _numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    _written: int = 0

    def deal(self, count: int) -> tuple[Scenario, ...]:
        """Return so many scenarios, and those that open and end the run."""
        weight = min(2.0, max(0.5, 2 * QUICK_FAILOVER_S / self.times.failover_s))
        weights = situations_of(self.kinds, self.operations, weight)
        weights = {one: weights[one] * self._for_load(one) for one in weights}
        # A second node with damaged files, or a crash of all others, is more than systems promise.
        damaging = [kind for kind in self.kinds if kind.effect == CORRUPTION]
        new = [kind for kind in self.rng.shuffled(self.kinds) if not self.had[kind.name]]
        # Failovers are timed first, and reboots may take minutes.
        new.sort(key=lambda kind: (kind.ends_by_itself, kind.effect not in SILENCING))
        once = {kind.name: kind for kind in (*damaging, *new)}
        first = [self._first_of(kind, [*weights]) for kind in once.values()]
        if damaging:
            weights = {
                one: 1.0
                for one in weights
                if one.state == SERVING and one.who != ALL and one.effect != CORRUPTION
            }
        far = {one: weights.pop(one) for one in [*weights] if one.state == FAR_BEHIND}
        first += itertools.islice(self._rarest(far), self.load.lags_far)
        turns = zip(*map(self._rarest, self._groups(weights)), strict=True)
        found = [*first, *itertools.islice(itertools.chain.from_iterable(turns), count)]
        is_slow = self.rng.child("is slow").uniform(0, 1) < SLOW_SHARE
        # A single node answers under no other fault.
        is_slow = self.load.is_single or (is_slow and not (self.load.is_heavy or first))
        slow = self._slow() if is_slow else ()
        return (*slow, *found, *(() if damaging else self._last()))

    def _groups(self, weights: dict[Situation, float]) -> Sequence[dict[Situation, float]]:
        """Return those that take turns. A single node is not to wait for rare crash points only."""
        quick = {one: weights[one] for one in weights if self._is_quick_crash(one)}
        others = {one: weights[one] for one in weights if one not in quick}
        return (quick, others) if self.load.is_single and quick and others else (weights,)

    def _is_quick_crash(self, situation: Situation) -> bool:
        if situation.operation is None:
            return (situation.effect, situation.state) == (POWER_CUT, SERVING)
        operation = self._operation_of(situation)
        is_constant = self.times.every_s(operation) <= CONSTANT_S
        return is_constant and operation.call == "write" and not operation.at_start

    def _never_comes(self, situation: Situation) -> bool:
        """Return whether a crash point was awaited more than once, and always in vain."""
        names = [situation._replace(effect=effect).name for effect in (CRASH, POWER_CUT)]
        return sum(self.misses[name] for name in names) > 1 and not any(
            self.situations[name] for name in names
        )

    def _for_load(self, situation: Situation) -> float:
        """Return a factor for the weight: heavy loads are for what light ones cannot reach."""
        if situation.operation is not None:
            operation = self._operation_of(situation)
            every_s = self.times.every_s(operation)
            if every_s > RARE_S * (2 if self.load.is_heavy else 1):
                return RARE_WEIGHT
            if self._never_comes(situation):
                return NEVER_WEIGHT
            if every_s <= CONSTANT_S:
                return 1.0 if operation.at_start else CONSTANT_WEIGHT
            return HEAVY_WEIGHT if self.load.is_heavy else 1.0
        return HEAVY_WEIGHT if self.load.is_heavy and situation.meets_snapshots else 1.0

    def _operation_of(self, situation: Situation) -> FileOperation:
        return next(one for one in self.operations if one.name == situation.operation)

    def _first_of(self, kind: FaultKind, situations: Sequence[Situation]) -> Scenario:
        """Return a scenario with this kind alone; a failover if it can cause one, to time that."""
        own = [one for one in situations if self._fits(kind, one)]
        plain = [one for one in own if one.state == SERVING] or own[-1:]
        deposing = [one for one in plain if one.who == LEADER and one.effect in SILENCING]
        is_quick = self.times.failover_s <= 2 * QUICK_FAILOVER_S or kind in plainest(
            self.kinds, CRASH
        )
        return self._write(self.rng.child(kind.name).choice((is_quick and deposing) or plain), kind)

    def _rarest(self, weights: dict[Situation, float]) -> Iterator[Scenario]:
        situations = [*weights]

        def due(index: int) -> tuple[float, int]:
            one = situations[index]
            count = self.situations[one.name] + self.misses[one.name]
            # Not from 0: a short hunt has time only for those that weigh most.
            ahead = self.rng.child(index).uniform(0.3, 1, int(count))
            return (count + ahead) / weights[one], index

        ahead = sorted(map(due, range(len(situations))))
        while ahead:
            situation = situations[index := ahead[0][1]]
            yield self._write(situation, self._kind_for(situation))
            heapq.heapreplace(ahead, due(index))

    def _kind_for(self, situation: Situation) -> FaultKind:
        """Return half the time the plainest kind with the effect, and otherwise the rarest."""
        kinds = [kind for kind in self.kinds if self._fits(kind, situation)]
        if situation.state == FAR_BEHIND or self.rng.child("kind").integer(2, self._written):
            return kinds[0]
        return min(kinds, key=lambda kind: self.had[kind.name])

    def _fits(self, kind: FaultKind, situation: Situation) -> bool:
        if (kind.effect, kind.role) != (situation.effect, situation.role):
            return False
        if situation.operation is not None:
            return kind.is_trap
        if (kind.is_trap or kind.runs_alone) and situation.state != SERVING:
            return False
        return situation.who in kind.victims and not (kind.is_trap and self.operations)

    def _write(self, situation: Situation, kind: FaultKind) -> Scenario:
        writer, name = self._writer(kind), situation.name
        if situation.operation is None:
            scenario = writer.write(situation, kind)
        else:
            operation = self._operation_of(situation)
            scenario = writer.crash_point(situation, kind, operation, self.misses[name])
        self.situations[name] += 1
        self.had.update(step.kind for step in scenario.injects)
        return scenario

    def _writer(self, kind: FaultKind) -> ScenarioWriter:
        self._written += 1
        kinds = [other for other in self.kinds if other.role == kind.role]
        rng = self.rng.child("scenario", self._written)
        return ScenarioWriter(kinds, self.operations, self.times, self.load, rng, self._numbers)

    def _slow(self) -> Sequence[Scenario]:
        """Return slow links or disks: without them most races last only a millisecond."""
        rng = self.rng.child("slow")
        mild = [(kind, found) for kind in self.kinds if (found := kind.mild(rng.child(2)))]
        if not mild or any(one.runs_alone for one in self.kinds):
            return ()
        kind, parameters = rng.choice(mild, 1)
        fault = Inject(f"{kind.name}-0", kind.name, in_role(kind.role, "all"), parameters)
        name = Situation(kind.effect, ALL, "throughout", kind.role).name
        return [Scenario(name, (fault, AwaitFault(fault.id, INJECT_S)), "throughout")]

    def _last(self) -> Sequence[Scenario]:
        """Return a crash of all nodes, so that the final reads show what is on their disks."""
        for kind in plainest(self.kinds, *[POWER_CUT] * self.may_cut_power, CRASH):
            who = next((who for who in (ALL, SINGLE) if who in kind.victims), None)
            if who is not None and self.rng.child("last").uniform(0, 1) < LAST_CRASH_SHARE:
                role = kind.role if kind.name in kind.context.aims else None
                situation = Situation(kind.effect, who, role=kind.role)
                return [self._writer(kind).last(situation, kind, in_role(role, "all"))]
            if who is not None:
                break
        return ()
