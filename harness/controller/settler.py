"""Waits for a system to settle, and performs the final operations once it has."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count

from splitbrain.controller.control import Control
from splitbrain.controller.experiment import Experiment
from splitbrain.controller.timing import Timing, Workers
from splitbrain.core.evidence import Evidence
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators import DONE, Invocation, limit, once, repeat, reserve, until_ok
from splitbrain.plugins.calls import allowing
from splitbrain.service.kinds import ATTEMPTS
from splitbrain.util.polling import pause_after

SETTLE_POLL_S = 0.1
FINAL_LIMIT_S = 60.0
FINAL_SHARE = 1 / 30
"""A long run has more keys to read: its final phase may take this share of the load's time."""
UNSETTLED_FINAL_S = 15.0
FIRST_REREAD_S = 0.5
"""The pause before missing data is read again. It doubles, so that the history stays short."""
PROBE_TRIES = 4
"""How often in a row a node that fails at the end is asked."""
DOWN_PATIENCE_S = 3.0
"""How long the others get to settle, or to answer a final read, once a daemon stays down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settler:
    """Decides how long a run waits for its system, after the start and after the faults."""

    experiment: Experiment
    system: System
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

    @property
    def _is_simulated(self) -> bool:
        return self.experiment.cluster.cluster_kind.is_simulated

    @property
    def _is_fixed(self) -> bool:
        """Whether the plan allows no operations beyond the final ones."""
        plan = self.experiment.plan
        return plan.operations is not None or not plan.awaits_recovery

    def settle(self, why: str) -> tuple[bool, str | None]:
        """Wait until the system has settled; return whether it did, and the reason for a delay.

        The reason is None if the system settled within its recovery bound.
        """
        if implemented(self.system.unsettled) is None:
            return True, None
        limit_s, late, down_s = self.settle_limit_s(), None, math.inf
        deadline, bound_s = self.now_s() + limit_s, self.now_s() + self.bound_s
        while True:
            began_s = self.now_s()
            with allowing(limit_s):
                reason = self.system.unsettled(self._topology)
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
        if self.system.settle_limit_s is None:
            return bound_s
        limit_s = self.system.settle_limit_s * self._topology.pace
        return limit_s if patience_s is None else min(limit_s, max(bound_s, patience_s))

    def final_limit_s(self, load: Load, *, is_settled: bool) -> float:
        if not is_settled and self.experiment.patience_s is not None:
            return UNSETTLED_FINAL_S
        return max(FINAL_LIMIT_S, load.time_limit_s * FINAL_SHARE)

    def finish(
        self, workers: Workers, load: Load, limit_s: float, *, healed_s: float, is_sound: bool
    ) -> bool:
        """Perform the final operations; if all fail, repeat them until the recovery bound.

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
            answered = is_sound and implemented(self.system.unsettled) is not None
        if answered or not has_final or left_s < 0 or self.experiment.plan.operations is not None:
            return not has_lost_key
        is_sparse = has_lost_key or not self.experiment.plan.awaits_recovery
        for _ in self._rounds(healed_s + self.bound_s, only_last=is_sparse):
            self._perform_final(workers, load, limit_s)
            if workers.counts().get("ok", 0) > before:
                break
        return not has_lost_key

    def read_failed_keys_again(self, workers: Workers, load: Load, limit_s: float) -> bool:
        """Repeat the final reads that only failed, until they succeed or their bound has passed.

        Each round has new clients, since a broken connection is no failure of the key.
        Returns: False if keys stay unreadable; no other run can use these daemons then.
        """
        find = self.experiment.unread_keys
        if find is None or self._is_fixed or not workers.has_failed or workers.has_lost_key:
            return True
        unread = find(self.evidence(), self.bound_s)
        if unread is None or unread.is_decided:
            return unread is None
        self.wait_for(f"keys to be readable again, up to {self.bound_s:g} s")
        # A workload may try each key only once in a round.
        for _ in self._rounds(unread.deadline_s, late=ATTEMPTS):
            workers.renew_clients()
            self._perform_final(workers, load, limit_s, unread.keys)
            unread = find(self.evidence(), self.bound_s)
            if unread is None or unread.is_decided:
                break
        return unread is None

    def _rounds(
        self, deadline_s: float, *, late: int = 1, only_last: bool = False
    ) -> Iterator[None]:
        """Yield whenever it is time to ask again: up to a deadline, and `late` times after it.

        The pauses shorten towards the deadline, so that a system that is just in time is seen to
        be. There are no more rounds once the run is stopped, or a daemon stays down.
        """
        pause_s = FIRST_REREAD_S
        while late:
            left_s = deadline_s - self.now_s()
            until_s = self.now_s() + min(pause_s, left_s / 2)
            if only_last or left_s < 2 * SETTLE_POLL_S:
                until_s, late = max(self.now_s(), deadline_s) + SETTLE_POLL_S, late - 1
            while (left_s := until_s - self.now_s()) > 0.001:
                if self.control.stopped or self.has_down_daemon():
                    return
                self.timing.wait(self.control, min(left_s, 1.0))
            yield
            pause_s = self._longer(pause_s)

    def _longer(self, pause_s: float) -> float:
        return max(FIRST_REREAD_S, min(2 * pause_s, self.bound_s / 8))

    def ask_failing_nodes(self, workers: Workers, limit_s: float, *, healed_s: float) -> None:
        """Read at each node that has not served again, until it does or the bound has passed.

        Each round has new clients, since a broken connection is no failure of the node.
        """
        # A simulated run must stay as its seed made it, unless a node has failed after healing.
        since_ns = round(healed_s * 1e9) if self._is_simulated else 0
        asked_s, pause_s, probe = -math.inf, 0.0, None
        for number in count():
            failing = workers.failing_nodes(since_ns)
            if not failing or self._is_fixed or self.control.stopped or self.has_down_daemon():
                break
            if number <= 1 and self.experiment.probe:  # the first answers may show a new leader
                probe = self.experiment.probe(self.evidence(), self.bound_s)
            deadlines_s = probe.deadlines_s if probe else {}
            due = [node for node in failing if deadlines_s.get(node, asked_s) > asked_s]
            if probe is None or not due:
                break
            self.wait_for(f"{', '.join(due)} to serve again, up to {self.bound_s:g} s")
            left_s = max(deadlines_s[node] for node in due) + SETTLE_POLL_S - self.now_s()
            self.timing.wait(self.control, max(0.0, min(pause_s, left_s)))
            asked_s, pause_s = self.now_s(), self._longer(pause_s)
            self._read_at(due, probe.read, workers, limit_s)

    def _read_at(
        self, due: Sequence[str], read: Invocation, workers: Workers, limit_s: float
    ) -> None:
        """Let the first worker of each of these nodes read, with a new client."""
        nodes = self._topology.client_nodes
        workers.renew_clients([nodes.index(node) for node in due])
        tries = until_ok(limit(repeat(once(read.f, read.key, read.argument)), PROBE_TRIES))
        reads = reserve(*((1, tries if node in due else DONE) for node in nodes), rest=DONE)
        self.timing.run_phase(workers, reads, limit_s, lambda: self.control.stopped)

    def read_missing_again(
        self, workers: Workers, load: Load, limit_s: float, *, healed_s: float
    ) -> None:
        """Read the keys that lack data until it is back, or the recovery bound has passed.

        Each round has new clients, since a broken connection may hide data that is there. A system
        that reports when it has settled has had its time before the final reads, so it gets one
        round; none in the simulator, which has no connections.
        """
        missing_keys, has_had_time = (
            self.experiment.missing_keys,
            bool(implemented(self.system.unsettled)),
        )
        if missing_keys is None or self._is_fixed or (has_had_time and self._is_simulated):
            return
        deadline_s, pause_s = healed_s + (0.0 if has_had_time else self.bound_s), FIRST_REREAD_S
        is_last = False
        while not (is_last or self.control.stopped or workers.has_lost_key):
            keys = missing_keys(self.evidence(), workers.keys_used())
            if not keys or self.has_down_daemon():
                break
            self.wait_for(f"missing data to come back, up to {self.bound_s:g} s after healing")
            left_s = max(0.0, deadline_s + 0.001 - self.now_s())
            is_last = left_s <= pause_s
            self.timing.wait(self.control, min(pause_s, left_s))
            workers.renew_clients()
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
            if (so_far := workers.counts().get("ok", 0)) > succeeded:
                succeeded, succeeded_s = so_far, self.now_s()
            is_stuck = self.now_s() > succeeded_s + patience_s
            return workers.has_lost_key or (is_stuck and self.has_down_daemon())

        if final is not None:
            self.timing.run_phase(
                workers, final, limit_s, lambda: self.control.stopped or is_futile()
            )
        return final is not None
