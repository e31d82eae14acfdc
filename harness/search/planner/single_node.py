"""Tracks whether a hunt can test a clustered system on a single node, and with which faults.

A hunt reduces some of its runs to one node. The system may then behave differently: it may
reject admin commands, or not serve clients at all.
"""

from dataclasses import dataclass, field

from splitbrain.core.verdict import Status
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.fault_kinds import ADMIN, CRASH, DISK, POWER_CUT, FaultKind


@dataclass(slots=True)
class SingleNode:
    """Tracks the runs in which a system that usually has several nodes has only one."""

    is_allowed: bool
    """Whether further runs may have a single node."""
    _works: bool = False
    """Whether a run on one node was valid, or served and showed an anomaly."""
    _tried_kinds: set[str] = field(default_factory=set)
    """The kinds of fault in all scenarios that began on one node."""
    _kinds_that_took_hold: set[str] = field(default_factory=set)
    """The kinds of which at least one fault took effect on one node."""

    def record_run(self, result: TrialResult) -> bool:
        """Record a run on one node, and return whether its result counts.

        If the system has never served clients on one node, the result is ignored and no further
        such runs are allowed, because needing several nodes is not a bug.
        """
        # `played.took_hold` has a key for every scenario that began, whether it took hold or not.
        # `result.faults`, in contrast, counts only the faults that took effect.
        begun = (result.plan.scenarios[index] for index in result.played.took_hold)
        self._tried_kinds |= {step.kind for scenario in begun for step in scenario.injects}
        self._kinds_that_took_hold |= result.faults.keys()
        # A failure without a checker is an error of the run itself, such as a failed start.
        has_anomalies = any(failure.checker for failure in result.failures)
        if result.status is Status.VALID or (has_anomalies and result.has_served):
            self._works = True

        can_serve_alone = self._works or result.has_served
        if not can_serve_alone:
            self.is_allowed = False
        return can_serve_alone

    def allows(self, kind: FaultKind) -> bool:
        """Return whether a kind of fault may be used on one node.

        An admin command that was tried but never took effect is left out: it may need a cluster.
        """
        if kind.effect == ADMIN:
            return kind.name not in self._tried_kinds - self._kinds_that_took_hold
        return kind.effect in (CRASH, POWER_CUT, DISK)
