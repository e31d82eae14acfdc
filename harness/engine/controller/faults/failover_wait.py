"""Decides for how long faults must stay, so that the history shows whether a system fails over.

During an *absence*, faults keep some nodes away, and the system has promised that the *rest* of the
nodes will serve. Healing too early would hide a system that never does. So the faults stay while:

1. The rest does not serve yet.
2. The rest serves, but some keys keep failing, as when one shard has not failed over.
3. The load has used too few keys since the failover to have reached every shard.
4. Operations fail in a way in which they did not on the healthy system.

The last two apply only if the caller asks for them with `samples_keys`.

Each wait has a limit. A failure is *proved* once operations have begun after the recovery bound,
and failed. A *margin* is the time in which an operation can begin and time out. For example, with a
bound of 10 s and a margin of 4 s, a leader is killed at 5 s. If the rest never serves, the fault
stays for the bound and two margins, until 23 s. One such proof is enough, so the run does not wait
for the same kind of failure again.
"""

from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.key_failover import SAMPLED_KEYS
from splitbrain.analysis.recovery.watch import ServiceWatch

SAMPLE_S = 1.0
"""For how long the load is watched after a failover, in order to find shards that are still
down."""
STALL_S = 0.1
"""The load counts as stalled after this long without a success."""


@dataclass(kw_only=True)
class FailoverWait:
    """Follows the failovers of one run."""

    service: ServiceWatch
    """Follows the journal, and counts which operations succeed."""
    now_ns: Callable[[], int]
    pace: float
    recovery_bound_s: float
    outage_proof_s: float
    """The recovery bound plus one margin."""
    _fault_steps_at_poll: int | None = None
    """If `poll` last returned True, the value that `service.fault_steps` had then; otherwise None.
    That counter grows whenever a fault changes its state."""
    _has_missed_failover: bool = False
    """Whether this run has already proved that the rest does not take over."""
    _has_proved_key_outage: bool = False
    """Whether this run has already proved that some keys stay unavailable after a failover."""

    def poll(self, *, samples_keys: bool) -> bool:
        """Read what is new in the journal, and return whether to keep the active faults."""
        self.service.read_new_records()
        keeps_faults = self._should_keep_faults(samples_keys=samples_keys)
        self._fault_steps_at_poll = self.service.fault_steps if keeps_faults else None
        return keeps_faults

    def is_undecided(self) -> bool:
        """Return whether `poll` last returned True, and no fault has changed since."""
        return self._fault_steps_at_poll == self.service.fault_steps

    def _should_keep_faults(self, *, samples_keys: bool) -> bool:
        absence = self.service.current_absence()
        if absence is None or self._has_missed_failover:
            return False

        if not self.service.does_rest_serve(absence):
            deadline_ns = self._find_failover_deadline_ns(absence)
            self._has_missed_failover = self.now_ns() >= deadline_ns
            return not self._has_missed_failover

        # The rest serves, but single shards may still be down.
        if self._has_failing_keys(absence):
            return True
        if not samples_keys:
            return False
        return self._needs_more_keys(absence) or self._has_unusual_failures(absence)

    def _find_failover_deadline_ns(self, absence: Absence) -> float:
        """Return the time at which the failover counts as missed, unless the rest serves by then.

        The time counts from the start of the absence, or from later if the rest first has to
        recover from an earlier fault.
        """
        return absence.find_bound_start_ns(self._bound_ns) + self._failover_proof_ns

    @property
    def _bound_ns(self) -> int:
        return round(self.recovery_bound_s * 1e9)

    @property
    def _failover_proof_ns(self) -> float:
        """How long it takes to prove a missed failover: the recovery bound plus two margins.

        That is one margin more than `outage_proof_s`, since each node has to fail after the bound.
        """
        return (2 * self.outage_proof_s - self.recovery_bound_s) * 1e9

    def _has_failing_keys(self, absence: Absence) -> bool:
        """Return whether some keys are failing, and not yet for long enough to prove an outage."""
        now_ns = self.now_ns()
        # A series is a sequence of keys that began to fail closely after one another, oldest first.
        series = self.service.follow_keys(absence).find_current_series(now_ns, self._bound_ns)
        if not series or self._has_proved_key_outage:
            return False

        # The outage counts from the start of the series, clamped to these two times. Without the
        # upper limit, one new series after another could keep the faults for ever.
        earliest_ns = absence.find_bound_start_ns(self._bound_ns)
        latest_ns = earliest_ns + self._failover_proof_ns
        from_ns = min(max(earliest_ns, series[0].from_ns), latest_ns)
        self._has_proved_key_outage = now_ns >= from_ns + self._failover_proof_ns
        return not self._has_proved_key_outage

    def _needs_more_keys(self, absence: Absence) -> bool:
        """Return whether the load has used too few keys since the failover, and may use more."""
        keys = self.service.follow_keys(absence)
        # Sampling starts at the first successful write. If no key was served by then, the workload
        # does not use keys, and there is nothing to sample.
        if keys.first_write_ns is None or not 0 < keys.served_key_count < SAMPLED_KEYS:
            return False

        now_ns = self.now_ns()
        limit_s = SAMPLE_S * self.pace
        is_stalled = now_ns - keys.last_success_ns > STALL_S * self.pace * 1e9
        if is_stalled or keys.has_failure_since(now_ns - round(limit_s * 1e9)):
            # A stall or a recent failure hints at a dead shard. Watch for one more margin, so that
            # requests to that shard can time out and enough failures can accumulate.
            margin_s = self.outage_proof_s - self.recovery_bound_s
            limit_s += margin_s
        return now_ns < keys.first_write_ns + limit_s * 1e9

    def _has_unusual_failures(self, absence: Absence) -> bool:
        """Return whether there are recent failures of a type that the healthy system lacked."""
        now_ns = self.now_ns()
        if now_ns >= self._find_failover_deadline_ns(absence):
            return False

        # Look only at the last `SAMPLE_S`, and never before the first successful write: failures
        # before that write belong to the election itself.
        served_ns = self.service.follow_keys(absence).first_write_ns or now_ns
        recent_ns = now_ns - SAMPLE_S * self.pace * 1e9
        return self.service.has_new_failure_since(max(served_ns, recent_ns))
