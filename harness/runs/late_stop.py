"""Decides when a run of a hunt stops, once the hunt's time is up.

Just after a fault, a system that is about to recover looks like one that never will. A run that
stopped there would let a hunt end green with a dead cluster. So it goes on until the system
serves, or until the outage is long enough for `verdicts.undecided` to report it. A fault may never
be healed, so the whole wait has a limit too.
"""

import time
from collections.abc import Callable

from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.core.journal import JournalSource
from splitbrain.core.meanings import BUILT_IN_MEANINGS, Meanings
from splitbrain.engine.verdicts.undecided import SUSPICIOUS_SHARE

_BASE_WAIT_S = 60.0
_EXTRA_RECOVERY_BOUNDS = 2
"""The whole wait lasts at most `_BASE_WAIT_S` plus this many recovery bounds."""
_MARGIN_S = 1.0
"""Added to the wait for recovery. Clients pause between operations, so an outage looks shorter in
the history than it really was."""


class LateStop:
    """Follows the journal of one run, to tell when it may stop.

    recovery_bound_s: returns the system's current recovery bound.
    meanings: what the workload's operations do, such as which of them write.
    """

    def __init__(
        self,
        source: JournalSource,
        recovery_bound_s: Callable[[], float],
        clock: Callable[[], float] = time.monotonic,
        meanings: Meanings = BUILT_IN_MEANINGS,
    ) -> None:
        # `resets_at_fault_steps` resets the counts of the watch whenever a fault changes its state,
        # so that earlier successes are not mistaken for a recovery.
        self._service = ServiceWatch(source, resets_at_fault_steps=True, meanings=meanings)
        self._recovery_bound_s = recovery_bound_s
        self._clock = clock
        self._seen_fault_steps = 0
        """How often faults had changed their state, such as from active to healing, when the
        recovery deadline was last set."""
        self._recovery_deadline_s = 0.0
        """The end of the wait for recovery from the latest fault."""
        self._overall_deadline_s: float | None = None
        """The end of the whole wait, even if faults go on."""

    def is_due(self) -> bool:
        """Return whether the run may stop now. The wait begins with the first call."""
        service = self._service
        service.read_new_records()
        has_had_faults = service.fault_steps > 0
        has_ever_succeeded = service.has_worked
        if not has_had_faults or not has_ever_succeeded:
            return True  # there is no recovery to wait for

        # The system has recovered if each kind of operation that once worked has worked again.
        if service.serves_all_kinds():
            return True
        return self._is_past_overall_deadline() or self._has_waited_for_recovery()

    def _is_past_overall_deadline(self) -> bool:
        """Return whether the whole wait is over. The first call sets the deadline."""
        if self._overall_deadline_s is None:
            self._overall_deadline_s = (
                self._clock() + _BASE_WAIT_S + _EXTRA_RECOVERY_BOUNDS * self._recovery_bound_s()
            )
        return self._clock() >= self._overall_deadline_s

    def _has_waited_for_recovery(self) -> bool:
        """Return whether all faults have been healed for so long that an outage is suspicious."""
        service = self._service
        if service.has_faults:
            return False

        # If a fault has ended since the deadline was last set, the wait starts anew.
        if service.fault_steps > self._seen_fault_steps:
            # An outage of this fraction of the bound is too long for a normal failover.
            wait_s = SUSPICIOUS_SHARE * self._recovery_bound_s() + _MARGIN_S
            self._seen_fault_steps = service.fault_steps
            self._recovery_deadline_s = self._clock() + wait_s
        return self._clock() >= self._recovery_deadline_s
