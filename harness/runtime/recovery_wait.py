"""Prolongs a load at whose end the system serves some kinds of operation, but not all.

Final reads cannot show whether writes come back. So the faults are healed, and the load goes on
until they do, or for long enough that the checker `recovery` can say that they do not.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.runtime.fault_scheduler import ActiveSchedule
from splitbrain.runtime.service_watch import ServiceWatch


@dataclass(kw_only=True)
class RecoveryWait:
    """The scheduler's thread calls `direct`, and the interpreter's `awaited`."""

    service: ServiceWatch
    limit_s: float
    """For how long after healing operations must fail to prove an outage."""
    has_down_daemon: Callable[[], bool]
    _stalled: str | None = None
    _began_s: float | None = None
    _faulty_s: float = 0.0
    """When a fault was last under way."""

    @property
    def has_begun(self) -> bool:
        return self._began_s is not None

    def direct(self, scheduler: ActiveSchedule) -> None:
        """Follow the journal; once the wait has begun, heal all faults."""
        self.service.look()
        if self.service.has_faults:
            self._faulty_s = scheduler.elapsed_s()
        stalled = self.service.stalled_kind()
        if self.has_begun:
            for fault in scheduler.faults():
                scheduler.heal_now(fault.id)
            if self.has_down_daemon():
                stalled = None
        self._stalled = stalled

    def awaited(self, now_s: float) -> str | None:
        """Return the kind for which the load is to go on, now that it would end; None for none."""
        stalled = self._stalled
        if stalled is None or now_s > self._faulty_s + self.limit_s:
            return None
        if self._began_s is None:
            self._began_s = now_s
        # Healing gets as long again, and may never succeed.
        return stalled if now_s < self._began_s + 2 * self.limit_s else None
