"""What a hunt learns about a system on one node, where it may run other code, or not at all."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.core.observed import FileOperation
from splitbrain.core.verdict import Status
from splitbrain.hunt.trial import TrialResult
from splitbrain.planner.fault_kinds import ADMIN, CRASH, DISK, POWER_CUT, FaultKind

_AT_FIRST = 8
"""About so many crash points fit into one run."""


@dataclass(slots=True)
class SingleNode:
    """is_tried: whether further runs may have a single node."""

    is_tried: bool
    _works: bool = False
    _operations: set[str] = field(default_factory=set)
    _tried: set[str] = field(default_factory=set)
    _held: set[str] = field(default_factory=set)

    def counts(self, result: TrialResult) -> bool:
        """Take note of such a run. A system may need several nodes, and is not accused of that."""
        scenarios = (result.plan.scenarios[at] for at in result.played.took_hold)
        self._tried |= {step.kind for one in scenarios for step in one.injects}
        self._held |= result.faults.keys()
        self._operations |= {one.name for one in result.observed.file_operations}
        has_anomalies = any(failure.checker for failure in result.failures)
        self._works |= result.status is Status.VALID or (has_anomalies and result.has_served)
        self.is_tried &= self._works or result.has_served
        return self._works or result.has_served

    def allows(self, kind: FaultKind) -> bool:
        """Admin commands may need a cluster."""
        if kind.effect == ADMIN:
            return kind.name not in self._tried - self._held
        return kind.effect in (CRASH, POWER_CUT, DISK)

    def operations(self, known: Sequence[FileOperation]) -> Sequence[FileOperation]:
        """Of many file operations, return those that it has shown; at first the most frequent."""
        shown = [one for one in known if one.name in self._operations]
        if shown and len(known) > _AT_FIRST:
            return shown
        return sorted(known, key=lambda one: -one.count)[:_AT_FIRST]
