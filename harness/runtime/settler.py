"""Waits for a system to settle, and performs the final operations once it has."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from splitbrain.core.abilities import Abilities
from splitbrain.core.evidence import Evidence
from splitbrain.core.host import Topology
from splitbrain.core.polling import pause_after
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.runtime.control import Control
from splitbrain.runtime.experiment import Experiment
from splitbrain.runtime.timing import Timing, Workers

SETTLE_POLL_S = 0.1
FINAL_LIMIT_S = 60.0
FINAL_SHARE = 1 / 30
"""A long run has more keys to read: its final phase may take this share of the load's time."""
UNSETTLED_FINAL_S = 15.0
FIRST_REREAD_S = 0.5
"""The pause before missing data is read again. It doubles, so that the history stays short."""
DOWN_PATIENCE_S = 3.0
"""How long the others get to settle, or to answer a final read, once a daemon stays down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settler:
    """Decides how long a run waits for its system, after the start and after the faults."""

    experiment: Experiment
    abilities: Abilities
    timing: Timing
    control: Control
    bound_s: float
    now_s: Callable[[], float]
    has_down_daemon: Callable[[], bool]
    evidence: Callable[[], Evidence]
    """Returns what the journal has so far."""
    wait_for: Callable[[str], None]
    warn: Callable[[str], None]

    @property
    def _topology(self) -> Topology:
        return self.experiment.cluster.topology

    def settle(self, why: str) -> tuple[bool, str | None]:
        """Wait until the system has settled; return whether it did, and the reason for a delay.

        The reason is None if the system settled within its recovery bound.
        """
        if self.abilities.unsettled is None:
            return True, None
        limit_s, late, down_s = self.settle_limit_s(), None, math.inf
        deadline, bound_s = self.now_s() + limit_s, self.now_s() + self.bound_s
        while True:
            began_s = self.now_s()
            reason = self.abilities.unsettled(self._topology)
            self.wait_for(f"the system to settle: {reason}" if reason else "")
            if reason is None or self.control.stopped:
                return reason is None, reason or late
            if self.has_down_daemon():
                down_s = min(down_s, began_s)
                if began_s > down_s + DOWN_PATIENCE_S * self._topology.pace:
                    return False, reason
            if self.now_s() > deadline:
                self.warn(f"{why} within {limit_s:g} s: {reason}")
                return False, reason
            late = reason if began_s > bound_s else None
            pause_s = pause_after(self.now_s() - began_s, SETTLE_POLL_S)
            self.timing.wait(self.control, pause_s)

    def settle_limit_s(self) -> float:
        bound_s, patience_s = self.bound_s, self.experiment.patience_s
        if self.abilities.settle_limit_s is None:
            return bound_s
        limit_s = self.abilities.settle_limit_s * self._topology.pace
        return limit_s if patience_s is None else min(limit_s, max(bound_s, patience_s))

    def final_limit_s(self, load: Load, *, is_settled: bool) -> float:
        if not is_settled and self.experiment.patience_s is not None:
            return UNSETTLED_FINAL_S
        return max(FINAL_LIMIT_S, load.time_limit_s * FINAL_SHARE)

    def finish(
        self, workers: Workers, load: Load, limit_s: float, *, healed_s: float, is_sound: bool
    ) -> bool:
        """Perform the final operations; if all fail, repeat them after the recovery bound.

        A system that refuses requests at once is only queried for a moment, and may be about to
        recover. They end once every node says that a key does not exist, and then are repeated
        only if the system has not said that it has settled.

        Returns: False if a key is lost; no other run can use these daemons then.
        """
        before = workers.counts().get("ok", 0)
        has_final = self._perform_final(workers, load, limit_s)
        left_s = healed_s + self.bound_s - self.now_s()
        answered = workers.counts().get("ok", 0) > before
        if has_lost_key := workers.has_lost_key:
            answered = is_sound and self.abilities.unsettled is not None
        if answered or not has_final or left_s < 0 or self.experiment.plan.operations is not None:
            return not has_lost_key
        until_s = self.now_s() + left_s + SETTLE_POLL_S
        while (left_s := until_s - self.now_s()) > 0.001 and not self.control.stopped:
            if self.has_down_daemon():
                return not has_lost_key
            self.timing.wait(self.control, min(left_s, 1.0))
        self._perform_final(workers, load, limit_s)
        return not has_lost_key

    def read_missing_again(
        self, workers: Workers, load: Load, limit_s: float, *, healed_s: float
    ) -> None:
        """Read the keys that lack data until it is back, or the recovery bound has passed.

        A system that reports when it has settled has had its time before the final reads.
        """
        plan, missing_keys = self.experiment.plan, self.experiment.missing_keys
        is_fixed = plan.operations is not None or not plan.awaits_recovery
        if missing_keys is None or is_fixed or self.abilities.unsettled is not None:
            return
        deadline_s, pause_s = healed_s + self.bound_s, FIRST_REREAD_S
        is_last = False
        while not (is_last or self.control.stopped or workers.has_lost_key):
            keys = missing_keys(self.evidence(), workers.keys_used())
            if not keys or self.has_down_daemon():
                break
            self.wait_for(f"missing data to come back, up to {self.bound_s:g} s after healing")
            left_s = max(0.0, deadline_s - self.now_s())
            is_last = left_s <= pause_s
            self.timing.wait(self.control, min(pause_s, left_s))
            self._perform_final(workers, load, limit_s, keys)
            pause_s *= 2

    def _perform_final(
        self, workers: Workers, load: Load, limit_s: float, keys: Sequence[Value] = ()
    ) -> bool:
        final = self.experiment.workload.final(load, keys or workers.keys_used())
        succeeded, succeeded_s = -1, 0.0
        patience_s = (
            DOWN_PATIENCE_S + self.experiment.plan.operation_timeout_s * self._topology.pace
        )

        def is_futile() -> bool:
            nonlocal succeeded, succeeded_s
            if (count := workers.counts().get("ok", 0)) > succeeded:
                succeeded, succeeded_s = count, self.now_s()
            is_stuck = self.now_s() > succeeded_s + patience_s
            return workers.has_lost_key or (is_stuck and self.has_down_daemon())

        if final is not None:
            workers.run(final, limit_s=limit_s, stopped=lambda: self.control.stopped or is_futile())
        return final is not None
