"""Paces the faults of a run by how the system serves, and decides when the load ends.

Fixed times suit no real system: a fault may hit before the system has recovered from the last one,
healing may end an outage before it has lasted long enough to count, and the time limit may pass
before anything was tested.

So a `Player` chooses the faults, and waits for the system between them. Its `play` is a Python
generator that yields whenever it has to wait, because it runs in the scheduler's thread, which must
go on healing faults, and because virtual time must pass. The pacer has three jobs:

- It drives the player. The scheduler calls `direct` many times a second, which reads what is new in
  the journal and resumes the player.
- It offers the player ways to wait: `wait_until`, `sleep`, `await_recovery` and `awaits_failover`.
- It ends the load. After the time limit, the thread of the clients keeps asking `should_prolong`.
  The load goes on while the player has something left to test. Then comes the *last wait*, without
  faults, if the faults have left some kind of operation no chance to succeed.

A *kind* is a kind of operation, such as reads or writes. An outage is *proved* once operations have
begun after the recovery bound, and failed. The *hard limit* is the time at which the load ends even
if the player has not finished. Only a check or an undecided failover may exceed it.

For example, the time limit is 30 s, and proving an outage takes 14 s. The player heals its last
fault at 33 s, so the load goes on until then. No write has succeeded yet, so the last wait begins.
The load ends with the first successful write, or else at 47 s, when the outage is proved.
"""

import math
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Protocol

from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.core.fault import Fault
from splitbrain.core.journal import FaultState
from splitbrain.engine.controller.faults.failover_wait import FailoverWait
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule

type Waiting[T] = Generator[None, None, T]
"""A wait, to be used with `yield from`. It yields until it is over, and then returns a `T`."""
type Condition = Callable[[], bool]

ASK_EVERY_S = 0.25
"""The interval for checking conditions that query the nodes. They are too expensive to check on
every call of `Pacer.direct`."""
FINISHED_STATES = (FaultState.HEALED, FaultState.MISSED)
"""The states of a fault that needs no further action."""


class Player(Protocol):
    """Chooses the faults of a run."""

    def play(self) -> Waiting[None]:
        """Add the faults to the pacer's scheduler, each at its time."""

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        """Take note that a fault has entered a new state."""

    def explain_unfinished(self) -> str | None:
        """Return why the load must go on, or None. The thread that runs the clients calls this."""

    def latest_end_s(self) -> float:
        """Return when the load ends even if the player has not finished."""


@dataclass(kw_only=True)
class Pacer:
    """The `Director` of a run's scheduler. Call `set_player` before the load."""

    service: ServiceWatch
    """Follows the journal, and counts which operations succeed."""
    time_limit_s: float
    pace: float
    recovery_bound_s: float
    outage_proof_s: float
    """How long it takes to prove an outage: the recovery bound, plus a margin in which operations
    can begin and time out."""
    has_down_daemon: Condition
    """Returns whether a daemon has stayed down beyond its grace period, so that waiting for
    recovery is futile."""

    # What the run records after the load.
    overtime_s: float = 0.0
    """By how much the load has exceeded its time limit, rounded up to a tenth of a second."""
    overtime_reason: str | None = None
    """The first reason for which the load was prolonged; None if it was not."""

    # What the pacer shares with its player.
    has_outage: bool = False
    """Whether `await_recovery` has waited `outage_proof_s` without the system recovering."""
    should_end_load: bool = False
    """Set by the player to end the load early, since more of it would test nothing."""
    is_checking: bool = False
    """Set by the player during a check, which the end of the load must not cut short."""

    # What `should_prolong` needs in order to end the load.
    _is_recovering: bool = False
    """Whether `await_recovery` or the last wait is in progress."""
    _is_last_wait: bool = False
    """Whether the last wait has replaced the player."""
    _missing_kind: str | None = None
    """The kind of operation for which a last wait would be needed now; else None."""
    _last_fault_s: float = 0.0
    """The last time at which a fault was seen that was not healed yet."""

    def __post_init__(self) -> None:
        self._failover = FailoverWait(
            service=self.service,
            now_ns=self._now_ns,
            pace=self.pace,
            recovery_bound_s=self.recovery_bound_s,
            outage_proof_s=self.outage_proof_s,
        )

    def set_player(self, player: Player, *, awaits_kinds: bool = False) -> None:
        """Set the player.

        awaits_kinds: prolong a load in which a kind of operation has not succeeded yet. This is
            for players that do not call `await_recovery`.
        """
        self._awaits_kinds = awaits_kinds
        self._player = player
        self._current_wait = player.play()
        self._latest_end_s = player.latest_end_s()

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        self._player.note_fault_state(fault, state)

    def direct(self, scheduler: ActiveSchedule) -> None:
        """Read what is new in the journal, and resume the player until it waits again."""
        self.scheduler = scheduler
        self.service.read_new_records()
        if self.service.has_faults:
            self._last_fault_s = self.now_s()
        self._missing_kind = self.service.find_untested_kind()
        next(self._current_wait, None)

    # Ending the load.

    def should_prolong(self, now_s: float) -> bool:
        """Return whether the load is to go on after its time limit."""
        reason = self._explain_unfinished(now_s) or self._prolong_for_missing_kind(now_s)
        if reason is None:
            return False

        self.overtime_reason = self.overtime_reason or reason
        self.overtime_s = math.ceil(max(0.1, now_s - self.time_limit_s) * 10) / 10
        return True

    def _explain_unfinished(self, now_s: float) -> str | None:
        """Return why the player still needs the load, or None if it gets no more time."""
        if self._failover.is_undecided():
            return "the system had not failed over yet"
        if self.is_checking:
            return "the nodes were still being checked"
        if self._is_last_wait or not self._is_within_hard_limit(now_s):
            return None
        return self._player.explain_unfinished()

    def _is_within_hard_limit(self, now_s: float) -> bool:
        # A wait for recovery gets extra time: one `outage_proof_s` for healing the faults, which
        # may never succeed, and one for proving the outage afterwards.
        extra_s = 2 * self.outage_proof_s if self._is_recovering else 0.0
        return now_s < self._latest_end_s + extra_s

    def _prolong_for_missing_kind(self, now_s: float) -> str | None:
        """Begin or continue the last wait, if a kind of operation needs it; return the reason."""
        kind = self._missing_kind
        is_outage_proved = now_s > self._last_fault_s + self.outage_proof_s
        if not self._awaits_kinds or not kind or is_outage_proved:
            return None

        if not self._is_last_wait:
            self._begin_last_wait(now_s)
        return f"no {kind} had succeeded yet" if self._is_within_hard_limit(now_s) else None

    def _begin_last_wait(self, now_s: float) -> None:
        """Let `direct` resume the last wait instead of the player, with a hard limit from now."""
        self._is_last_wait = True
        self._is_recovering = True
        self._current_wait = self._heal_and_await_kinds()
        self._latest_end_s = now_s

    def _heal_and_await_kinds(self) -> Waiting[None]:
        yield from self._heal_and_wait(lambda: not self._missing_kind, self.has_down_daemon)
        self._is_recovering = False

    # Waits for the player.

    def now_s(self) -> float:
        return self.scheduler.elapsed_s()

    def _now_ns(self) -> int:
        return self.scheduler.now_ns()

    def wait_until(self, holds: Condition, within_s: float) -> Waiting[bool]:
        """Wait up to `within_s` times the pace for a condition; return whether it holds."""
        deadline_s = self.now_s() + within_s * self.pace
        while not holds() and self.now_s() < deadline_s:
            yield
        return holds()

    def sleep(self, duration_s: float) -> Waiting[None]:
        yield from self.wait_until(lambda: False, duration_s)

    def await_recovery(self, is_futile: Condition) -> Waiting[None]:
        """Wait until each kind of operation works, waiting is futile, or an outage is proved."""
        if self.has_outage:
            return
        self._is_recovering = True
        self.has_outage = yield from self._watch_for_outage(
            self.service.serves_all_kinds, is_futile
        )
        # The outage may be due to faults that are still active. Heal them and wait once more, to
        # see whether it persists without them.
        if self.has_outage and self.service.has_faults:
            yield from self._heal_and_wait(self.service.serves_all_kinds, is_futile)
        self._is_recovering = False

    def _heal_and_wait(self, serves: Condition, is_futile: Condition) -> Waiting[None]:
        """Wait for recovery without faults, since any fault would excuse the outage."""
        for fault in self.scheduler.get_full_schedule():
            self.scheduler.heal_now(fault.id)
        # The bound already includes the pace, by which `wait_until` multiplies again.
        bound_s = self.recovery_bound_s / self.pace
        yield from self.wait_until(lambda: not self.service.has_faults, bound_s)
        yield from self._watch_for_outage(serves, is_futile)

    def _watch_for_outage(self, serves: Condition, is_futile: Condition) -> Waiting[bool]:
        """Wait for service; return True if it stayed away long enough to prove an outage."""
        deadline_s = self.now_s() + self.outage_proof_s
        while self.now_s() < deadline_s:
            if (yield from self.wait_until(serves, ASK_EVERY_S)) or is_futile():
                return False
        return True

    def awaits_failover(self, *, samples_keys: bool = False) -> bool:
        """Return whether to keep the active faults, because the failover is not decided yet.

        Healing them now would hide a system that never fails over. So the caller asks again and
        again, until the rest serves each kind and key, or has failed for long enough to prove that
        it does not. Proving a missed failover takes long, and one proof is enough. After that, this
        method returns False for the remainder of the run.

        samples_keys: also keep the faults until the load has used enough keys to reach every shard,
            and while failures occur of a type that the healthy system did not have.
        """
        return self._failover.poll(samples_keys=samples_keys)
