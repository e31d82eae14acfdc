"""Starts each episode when the one before is over, and prolongs a load that tested too little.

It counts what the checkers `stats` and `faults` will require, and errs on the side of going on.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass

from splitbrain.core.episode import Episode, Episodes
from splitbrain.core.fault import Fault, Nemesis, Schedule
from splitbrain.core.generator import Generator
from splitbrain.core.journal import FaultState
from splitbrain.generators.limits import TimeLimit
from splitbrain.runtime.fault_scheduler import ActiveSchedule
from splitbrain.runtime.recovery_wait import RecoveryWait

OVERTIME = 12.0
"""By how many failovers the load may exceed its time limit, multiplied by the pace."""
RECOVERY = 2.0
"""For how many failovers the next episode waits for an operation to succeed."""
SPARES = 3
_OVER = (FaultState.HEALED, FaultState.MISSED)


@dataclass(frozen=True, slots=True, kw_only=True)
class Overtime:
    """What a run needs to go on after its time limit."""

    episodes: Callable[[Sequence[Nemesis], float], Episodes]
    """Returns the episodes for the nemeses that are available, and the cluster's pace."""
    replaces_schedule: bool
    """The episodes are the run's faults. Otherwise only spare ones are added to its schedule."""
    failover_s: float
    floor: int
    """How many operations must succeed during faults."""
    optional: Collection[str]
    """The kinds that need not take hold."""


class FaultProgress:
    """The scheduler calls `changed` and `direct`; the interpreter calls `goes_on`."""

    has_given_up = False

    def __init__(
        self,
        overtime: Overtime,
        episodes: Episodes,
        *,
        time_limit_s: float,
        pace: float,
        concurrency: int,
        succeeded: Callable[[], int],
        recovery: RecoveryWait | None = None,
    ) -> None:
        """succeeded: returns how many operations have succeeded so far."""
        self._overtime, self._episodes, self._succeeded = overtime, episodes, succeeded
        self._recovery = recovery
        self._limit_s, self._concurrency = time_limit_s, concurrency
        self._failover_s = overtime.failover_s * pace
        self._bound_s = time_limit_s * max(1.0, pace) + OVERTIME * self._failover_s
        self._ahead: Iterator[Episode] = iter(episodes if overtime.replaces_schedule else ())
        self._next = next(self._ahead, None)
        self._planned: Counter[str] = Counter()
        self._held: Counter[str] = Counter()
        """The number of faults that took hold, by kind."""
        self._open: set[str] = set()
        self._active: set[str] = set()
        self._awaited: set[str] = set()
        """The required faults whose healing has not begun."""
        self._spares: Counter[str | None] = Counter()
        self._before = self._at_calm = self._at_start = succeeded()
        self._during = 0
        self._calm_s: float | None = None
        self._lack: str | None = None
        self.reason: str | None = None
        """Why the load went on after its time limit, if it did."""
        self.overtime_s = 0.0

    def changed(self, fault: Fault, state: FaultState) -> None:
        """Take note of a step of a fault."""
        was_active = bool(self._active)
        if state is FaultState.PLANNED:
            self._planned[fault.kind] += 1
            self._open.add(fault.id)
        elif state is FaultState.ACTIVE:
            self._at_start = self._at_start if was_active else self._succeeded()
            self._active.add(fault.id)
            self._held[fault.kind] += 1
        elif state is not FaultState.INJECTING:
            self._during = self._succeeded_during() if self._active == {fault.id} else self._during
            self._active.discard(fault.id)
            self._awaited.discard(fault.id)
        if state in _OVER:
            self._open.discard(fault.id)
        self._lack = self._lacking()  # the next step of the scheduler may take long

    def direct(self, scheduler: ActiveSchedule) -> None:
        if self._recovery is not None:
            self._recovery.direct(scheduler)
            if self._recovery.has_begun:
                return
        scheduler.add(Schedule(tuple(self.next_faults(scheduler.elapsed_s()))))

    def next_faults(self, now_s: float) -> Sequence[Fault]:
        """Return the faults to add to the schedule now."""
        faults = () if self._open else self._due(now_s)
        self._lack = self._lacking()
        return faults

    def goes_on(self, now_s: float) -> bool:
        """Return whether the load is to go on; not for a system that never answered."""
        if self._succeeded() == self._before:
            return False
        lack = self._lack if now_s < self._bound_s else None
        if self._recovery is not None and (lack is None or self._recovery.has_begun):
            kind = self._recovery.awaited(now_s)
            lack = None if kind is None else f"no {kind} had succeeded again"
        if lack is None:
            return False
        self.reason = self.reason or lack
        self.overtime_s = math.ceil(max(0.1, now_s - self._limit_s) * 10) / 10
        return True

    def _due(self, now_s: float) -> Sequence[Fault]:
        if self._calm_s is None:
            self._calm_s, self._at_calm = now_s, self._succeeded()
        episode, wanted = self._next, self._wanted_spares()
        if episode is not None and not episode.is_required:
            start_s = max(now_s, self._calm_s + episode.quiet_s)
            if start_s + episode.length_s / 2 > self._limit_s:
                episode = self._next = None
        if episode is None and wanted:
            episode = self._episodes.spare(self._spares.total() + 1, wanted[0])
            if episode is None:
                self._spares[wanted[0]] = SPARES
        if episode is None or not self._has_rested(now_s - self._calm_s - episode.quiet_s):
            return ()
        self._calm_s = None
        if episode is not self._next:
            self._spares[wanted[0]] += 1
        else:
            self._next = next(self._ahead, None)
        faults = episode.at(now_s, math.inf if episode.is_required else self._limit_s)
        self._awaited |= {faults[0].id} if episode.is_required else set()
        return faults

    def _has_rested(self, late_s: float) -> bool:
        has_answered = self._succeeded() > self._at_calm
        return late_s >= (0.0 if has_answered else RECOVERY * self._failover_s)

    def _succeeded_during(self) -> int:
        """Return a lower bound: the operations in flight when a fault began do not count."""
        since = self._succeeded() - self._at_start - self._concurrency if self._active else 0
        return self._during + max(0, since)

    def _has_too_few(self) -> bool:
        return bool(self._held) and self._succeeded_during() < self._overtime.floor

    def _never_held(self) -> Sequence[str]:
        return sorted(self._planned.keys() - self._held.keys() - {*self._overtime.optional})

    def _wanted_spares(self) -> Sequence[str | None]:
        """Return the kinds that get a second chance, and None if any long fault would help."""
        again = [kind for kind in self._never_held() if not self._spares[kind]]
        return [*again, *([None] if self._has_too_few() and self._spares[None] < SPARES else [])]

    def _lacking(self) -> str | None:
        """Return what was tested too little, if a fault that is still to come can change it."""
        if self._awaited or (self._next is not None and self._next.is_required):
            return "not every kind of fault had had its turn"
        if not (self._open or self._wanted_spares()):
            return None
        if never := self._never_held():
            return f"no fault of the kind {never[0]!r} had taken hold"
        if self._has_too_few():
            return "too few operations had succeeded during faults"
        if self._open and 2 * self._held.total() < self._planned.total():
            return "most faults had not begun"
        return None


def without_time_limit(generator: Generator, limit_s: float) -> Generator:
    """Return a workload's generator without the time limit around it, which the interpreter keeps.

    A generator that uses the limit in any other way, such as for its phases, ends as it planned.
    """
    if isinstance(generator, TimeLimit) and generator.limit_ns == int(limit_s * 1e9):
        return generator.generator
    return generator
