"""Decides when a run of a hunt stops, once the hunt's time is up.

Just after a fault, a system that is about to recover looks like one that never will. A run that
stopped there would let a hunt end green with a dead cluster. So it goes on until an operation
succeeds, or until the outage is long enough for `checking.undecided` to report it.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from splitbrain.checking.undecided import SUSPICIOUS_SHARE
from splitbrain.core.journal import Complete, FaultEvent, FaultState, JournalSource

_UNDER_WAY = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALING)
_MARGIN_S = 1.0
"""Operations are not tried all the time, so the history shows less of an outage than has passed."""


@dataclass(slots=True)
class LateStop:
    """Follows the journal of one run."""

    source: JournalSource
    recovery_bound_s: Callable[[], float]
    clock: Callable[[], float] = time.monotonic
    _offset: int = 0
    _index: int = 0
    _has_worked: bool = False
    _unanswered_since: int | None = None
    """The index of the latest event of a fault, if no operation has begun and succeeded since."""
    _under_way: set[str] = field(default_factory=set)
    _deadline_s: float | None = None

    def is_due(self) -> bool:
        """Return whether the run may stop now. The wait begins with the first call."""
        self._look()
        if self._unanswered_since is None or not self._has_worked:
            return True
        if self._under_way:
            return False
        if self._deadline_s is None:
            wait_s = SUSPICIOUS_SHARE * self.recovery_bound_s() + _MARGIN_S
            self._deadline_s = self.clock() + wait_s
        return self.clock() >= self._deadline_s

    def _look(self) -> None:
        records, self._offset = self.source(self._offset)
        for record in records:
            if isinstance(record, FaultEvent):
                self._note_fault(record)
            elif isinstance(record, Complete) and record.outcome == "ok":
                self._has_worked = True
                if record.invoke > (self._unanswered_since or 0):
                    self._unanswered_since = None
            self._index += 1

    def _note_fault(self, event: FaultEvent) -> None:
        if event.state in _UNDER_WAY:
            self._under_way.add(event.fault)
        elif event.fault in self._under_way:
            self._under_way.remove(event.fault)
        else:
            return  # it never began
        self._unanswered_since, self._deadline_s = self._index, None
