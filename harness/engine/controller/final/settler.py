"""Waits until a system reports that it has settled.

A system has settled when its method `unsettled` returns None. Until then, that returns a reason
such as "81 jobs are waiting". If the numbers in these reasons keep falling, the system is
*draining* a backlog, and its time limit is extended by `DRAINING_BOUNDS` times the recovery bound.

For example, a system has a recovery bound of 10 s, and declares that settling may take 60 s. A hunt
that waits for only 20 s then gets these outcomes:

    the system                        the wait ends at  has_settled  other fields that are set
    settles at 5 s                    5 s               True
    settles suddenly at 15 s          15 s              True         reason
    drains a backlog until 45 s       45 s              True         reason
    never shows progress              20 s              False        reason, shortened_to_s
"""

import math
from dataclasses import dataclass

from splitbrain.analysis.recovery.progress import DRAINING_BOUNDS, Progress
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.engine.controller.optional_probes import GaveUpError
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.user_code.calls import allowing
from splitbrain.util.polling import pause_after

POLL_S = 0.1
DOWN_PATIENCE_S = 3.0
"""Once a daemon stays down, how long the remaining daemons get to settle, or to answer a final
read."""


@dataclass(frozen=True, slots=True)
class SettleOutcome:
    """How a wait has ended."""

    has_settled: bool
    reason: str | None = None
    """What the system last reported; None if it settled within its recovery bound."""
    is_draining: bool = False
    """Whether it was still working off a backlog when the time was up."""
    shortened_to_s: float | None = None
    """How long a hunt has waited, if it gave up before the system's own limit."""


class Settler:
    """Decides how long a run waits for its system, after the start and after the faults."""

    def __init__(self, run: RunState) -> None:
        self._run = run
        self._bound_s = run.recovery_bound_s()

    @property
    def _topology(self) -> Topology:
        """The system is not asked about the nodes that a test keeps stopped."""
        return self._run.cluster.topology.without(self._run.node_setup.stopped)

    def settle(self, why: str) -> SettleOutcome:
        """Wait until the system has settled or its time is up. A draining backlog adds time.

        why: how the warning about a timeout begins, such as "it did not settle".
        """
        if implemented(self._run.system.unsettled) is None or not self._topology.nodes:
            return SettleOutcome(has_settled=True)
        try:
            return self._poll(why)
        except GaveUpError as error:
            if error.is_explained:  # then it is like a system that cannot tell
                return SettleOutcome(has_settled=True)
            return SettleOutcome(has_settled=False, reason=str(error))

    def _poll(self, warning_prefix: str) -> SettleOutcome:
        """Ask `unsettled` until it reports nothing, time is up, or a daemon stays down."""
        run = self._run
        ask = run.probes.watch(run.system, "unsettled")
        limit_s = self.settle_limit_s()
        from_s = self._running_s()
        down_since_s = math.inf
        progress = Progress(patience_s=self._bound_s / 2)
        outcome_once_settled = SettleOutcome(has_settled=True)
        while True:
            asked_s = self._running_s()
            # Allow this one call into the system's code to take as long as the whole wait.
            with allowing(limit_s):
                reason = ask(self._topology)
            run.progress.show_wait(f"the system to settle: {reason}" if reason else "")
            if reason is None:
                return outcome_once_settled
            if run.control.stopped:
                return SettleOutcome(has_settled=False, reason=reason)

            if run.cannot_settle():
                down_since_s = min(down_since_s, asked_s)
                if asked_s > down_since_s + DOWN_PATIENCE_S * self._topology.pace:
                    return SettleOutcome(has_settled=False, reason=reason)

            progress.note_report(reason, asked_s)
            is_draining = progress.is_draining(asked_s)
            allowed_s = limit_s
            if is_draining:
                allowed_s += DRAINING_BOUNDS * self._bound_s
            if self._running_s() > from_s + allowed_s:
                run.records.note("warning", f"{warning_prefix} within {allowed_s:g} s: {reason}")
                return SettleOutcome(
                    has_settled=False,
                    reason=reason,
                    is_draining=is_draining,
                    shortened_to_s=allowed_s if allowed_s < self.declared_limit_s() else None,
                )

            # The system is late. If it settles after all, the result says what it was busy with.
            if asked_s > from_s + self._bound_s:
                outcome_once_settled = SettleOutcome(has_settled=True, reason=reason)
            usual_s = pause_after(self._running_s() - asked_s, POLL_S)
            waited_s = self._running_s() - from_s
            run.wait(run.timing.choose_pause_s(usual_s, waited_s))

    def _running_s(self) -> float:
        """Return the time on a clock that stands still in a debugger."""
        return self._run.now_s() - self._run.timing.stopped_s()

    def declared_limit_s(self) -> float:
        """Return how long the system says that it may take to settle.

        If a run gives up sooner, it has not proved that the system fails to settle.
        """
        if self._run.system.settle_limit_s is None:
            return self._bound_s
        return self._run.system.settle_limit_s * self._topology.pace

    def settle_limit_s(self) -> float:
        """Return how long this run waits for the system to settle.

        That is the declared limit. To save time, a hunt shortens it to `patience_s`, but not below
        the recovery bound.
        """
        patience_s = self._run.experiment.patience_s
        if patience_s is None:
            return self.declared_limit_s()
        return min(self.declared_limit_s(), max(self._bound_s, patience_s))
