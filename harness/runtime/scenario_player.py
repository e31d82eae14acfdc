"""Plays the scenarios of a run, by telling its scheduler which fault to inject or heal next."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias, TypeVar

from splitbrain.core.fault import Fault
from splitbrain.core.journal import FaultState
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitRecovery,
    AwaitWrites,
    Heal,
    Inject,
    Played,
    ProbeOutage,
    Scenario,
    Sleep,
    Step,
)
from splitbrain.runtime.fault_scheduler import ActiveSchedule
from splitbrain.runtime.outage_probe import OutageProbe
from splitbrain.runtime.service_watch import ServiceWatch

T = TypeVar("T")
Waiting: TypeAlias = Generator[None, None, T]
"""Yields whenever it has to wait for the scheduler's next step."""

SERVED_WRITES, REST_S = 5, 0.3
"""The system serves again after so many writes; the next scenario begins so much later."""
LEAD_IN, REST_SHARE = 0.5, 0.3
"""It serves for this share of a failover before the first fault, and of each outage after it. One
that fails over slowly would otherwise hardly get operations, or data to lose."""
NOTICE = 1.5
"""For how many failovers a fault of the leader lasts if the system just serves on."""
LEAST_ON_SLOW = 3
"""On emulated processors one scenario may fill the time limit, so the load goes on for more."""
LEAST_OUTAGE_S = 0.15
_ASK_EVERY_S = 0.25
_BEGINNING = (FaultState.PLANNED, FaultState.INJECTING)
_OVER = (FaultState.HEALED, FaultState.MISSED)


@dataclass(kw_only=True)
class ScenarioPlayer:
    """The `Director` of a run with scenarios."""

    scenarios: Sequence[Scenario]
    service: ServiceWatch
    time_limit_s: float
    failover_s: float
    """As the system declares it, on plain hardware."""
    recovery_bound_s: float
    outage_proof_s: float
    """For how long after healing operations must fail to prove an outage."""
    floor: int | None = None
    """How many operations must succeed during faults; None if the load must end in time."""
    leaders: Callable[[], Sequence[str]] = tuple
    """Asks a system that can tell who leads."""
    has_down_daemon: Callable[[], bool] = bool
    has_exited_daemon: Callable[[], bool] = bool
    """Does not wait to see whether it stays down."""
    played: Played = field(default_factory=Played)
    reason: str | None = None
    overtime_s: float = 0.0
    has_given_up: bool = False
    """Whether the system has stopped serving, so that more load would test nothing."""
    _playing: Waiting[None] | None = None
    _is_over: bool = False
    _has_outage: bool = False
    _awaits_recovery: bool = False

    def changed(self, fault: Fault, state: FaultState) -> None:
        """Do nothing: the player asks the scheduler for the faults that it waits for."""

    def direct(self, scheduler: ActiveSchedule) -> None:
        """Take the steps that need no more waiting."""
        self._scheduler = scheduler
        self._playing = self._playing or self._play_all()
        self.service.look()
        self.played.writes = self.service.all_writes
        next(self._playing, None)

    def goes_on(self, now_s: float) -> bool:
        """Return whether the load is to go on after its time limit."""
        bound_s = 2 * (self.time_limit_s + self.recovery_bound_s)
        if self._awaits_recovery:
            bound_s += 2 * self.outage_proof_s
        if self._is_over or self.floor is None or now_s > bound_s:
            return False
        self.reason = "the last scenario was not over"
        self.overtime_s = math.ceil(max(0.1, now_s - self.time_limit_s) * 10) / 10
        return True

    def _play_all(self) -> Waiting[None]:
        """A system that stops serving is left alone: a further fault might repair it."""
        serves = yield from self._await_service()
        lead_in_s = min(LEAD_IN * self.failover_s, self.time_limit_s / 3 / self._scheduler.pace)
        yield from self._take(Sleep(lead_in_s))
        for index, scenario in enumerate(self.scenarios):
            kinds = {step.kind for step in scenario.injects}
            is_due = scenario.when == "last" or self._has_time()
            if serves and is_due and kinds <= self._scheduler.nemeses.keys():
                began_s = self._now_s()
                self.played.took_hold[index] = yield from self._play(scenario)
                if scenario.when != "throughout":
                    serves = (yield from self._end(scenario)) and (yield from self._await_service())
                self.played.took_s[index] = round(self._now_s() - began_s, 3)
        self._is_over = True
        self.has_given_up = not serves and bool(self.played.took_hold) and self.floor is not None

    def _has_time(self) -> bool:
        if self.floor is None:  # time for this one and the last
            longest_s = max(self.played.took_s.values(), default=0.0)
            return self._now_s() + 2 * longest_s < self.time_limit_s
        least = LEAST_ON_SLOW if self._scheduler.pace > 1 else 1
        is_tested = sum(self.played.took_hold.values()) >= least
        is_tested &= self.service.during_faults >= self.floor
        return self._now_s() < self.time_limit_s + (0 if is_tested else self.recovery_bound_s)

    def _play(self, scenario: Scenario) -> Waiting[bool]:
        """Take the steps of a scenario; return whether its situation came about."""
        needs_failover = scenario.needs_failover
        for step in scenario.steps:
            if isinstance(step, AwaitFailover):
                if not (yield from self._await_failover(step)) and needs_failover:
                    return False
                needs_failover = False
            elif not (yield from self._take(step)):
                return False
        return True

    def _take(self, step: Step) -> Waiting[bool]:
        """Take one step; return whether the scenario can go on."""
        scheduler = self._scheduler
        match step:
            case Inject():
                scheduler.inject_now(step.fault(self._now_s()))
            case Heal(fault, within_s):
                scheduler.heal_now(fault)
                entry = scheduler.entry(fault)
                yield from self._until(lambda: entry.state in _OVER, within_s)
                self.service.restart()
            case AwaitFault(fault, within_s):
                entry = scheduler.entry(fault)
                yield from self._until(lambda: entry.state not in _BEGINNING, within_s)
                return entry.active_s is not None
            case AwaitWrites():
                return (yield from self._await_writes(step))
            case ProbeOutage():
                yield from self._probe(step)
            case AwaitRecovery():
                yield from self._await_recovery(self.has_exited_daemon)
                return not self._has_outage
            case Sleep(s):
                yield from self._until(lambda: False, s)
        return True

    def _await_writes(self, step: AwaitWrites) -> Waiting[bool]:
        """Wait for writes; return False if they stall, and the step does not allow for that."""
        service, pace = self.service, self._scheduler.pace
        service.restart()
        deadline_s = self._now_s() + step.within_s * pace
        writes, written_s = 0, self._now_s()
        while service.writes < step.count and self._now_s() < deadline_s:
            if service.writes > writes:
                writes, written_s = service.writes, self._now_s()
            if step.stall_s is not None and self._now_s() - written_s > step.stall_s * pace:
                return False
            yield
        return True

    def _probe(self, step: ProbeOutage) -> Waiting[None]:
        down, pace = self._scheduler.entry(step.fault).nodes, self._scheduler.pace
        probe = OutageProbe(service=self.service, until=self._until, now_s=self._now_s, pace=pace)
        self.played.service_without[down[0]] = yield from probe.measure(down, step.within_s)

    def _await_failover(self, step: AwaitFailover) -> Waiting[bool]:
        service, pace, began_s = self.service, self._scheduler.pace, self._now_s()
        service.restart()
        if not (yield from self._until(lambda: service.writes > 0, step.within_s)):
            self.played.no_failovers += step.is_silenced
            return False
        while True:
            outage_s = service.outage_s / pace
            had_outage = outage_s >= max(LEAST_OUTAGE_S, step.usual_s / 5)
            if (had_outage and step.is_silenced) or self._has_other_leader(step.fault):
                passed_s = (self._now_s() - began_s) / pace
                self.played.failovers_s.append(round(max(outage_s, passed_s), 3))
                return True
            if self._now_s() - began_s > min(NOTICE * step.usual_s, step.within_s) * pace:
                return False
            yield from self._take(Sleep(_ASK_EVERY_S))

    def _has_other_leader(self, fault: str) -> bool:
        with contextlib.suppress(Exception):  # the system's own code, asked during a fault
            return self.leaders()[0] not in self._scheduler.entry(fault).nodes
        return False

    def _end(self, scenario: Scenario) -> Waiting[bool]:
        """Heal the faults of a scenario; return whether that worked within the recovery bound."""
        scheduler, began_s = self._scheduler, self._now_s()
        begun = {fault.id for fault in scheduler.faults()}
        entries = [scheduler.entry(step.id) for step in scenario.injects if step.id in begun]
        for entry in reversed(entries):
            scheduler.heal_now(entry.fault.id)
        restarts = any(entry.is_starting for entry in entries)
        is_healed = yield from self._until(
            lambda: all(entry.state in _OVER for entry in entries),
            self.recovery_bound_s / scheduler.pace,
        )
        if restarts and is_healed:
            self.played.restarts_s.append(round((self._now_s() - began_s) / scheduler.pace, 3))
        return is_healed

    def _await_service(self) -> Waiting[bool]:
        """Let the system serve for a moment; return whether it can take further faults."""
        if self._has_outage:
            return False
        yield from self._take(AwaitWrites(SERVED_WRITES, 2 * self.failover_s))
        yield from self._await_recovery(self.has_down_daemon)
        outage_s = min(self.service.outage_s / self._scheduler.pace, self.failover_s)
        yield from self._take(Sleep(max(REST_S, REST_SHARE * outage_s)))
        # Rarer kinds of operation have been tried only now.
        yield from self._await_recovery(self.has_down_daemon)
        return self.service.replies > 0 and not self._has_outage

    def _await_recovery(self, is_futile: Callable[[], bool]) -> Waiting[None]:
        """Wait until each kind of operation works, waiting is futile, or an outage is proved."""
        if self._has_outage:
            return
        self._awaits_recovery = True
        self._has_outage = yield from self._outlasts_bound(is_futile)
        if self._has_outage and self.service.has_faults:
            # A fault that lasts throughout the load would excuse the outage.
            for fault in self._scheduler.faults():
                self._scheduler.heal_now(fault.id)
            bound_s = self.recovery_bound_s / self._scheduler.pace
            yield from self._until(lambda: not self.service.has_faults, bound_s)
            yield from self._outlasts_bound(is_futile)
        self._awaits_recovery = False

    def _outlasts_bound(self, is_futile: Callable[[], bool]) -> Waiting[bool]:
        deadline_s = self._now_s() + self.outage_proof_s
        while self._now_s() < deadline_s:
            if (yield from self._until(self.service.serves_all_kinds, _ASK_EVERY_S)) or is_futile():
                return False
        return True

    def _until(self, holds: Callable[[], bool], within_s: float) -> Waiting[bool]:
        deadline_s = self._now_s() + within_s * self._scheduler.pace
        while not holds() and self._now_s() < deadline_s:
            yield
        return holds()

    def _now_s(self) -> float:
        return self._scheduler.elapsed_s()
