"""The step `CompareReplicas`: compares the replicas in the middle of the load.

The problem: at the end of a run, a later write has often replaced the value that differed, and a
later snapshot or restart has freed the replica that was stuck.

The method: the clients are *held*, that is, kept from sending, and the replicas are read. To save
time, this step waits for the system to settle only if the replicas seem to have diverged. For
example, a deposed primary may differ from the others until it has rolled back its last writes.

If the readings prove an anomaly, they are stored as the dumps of the run, and the load ends. The
checker then judges them just like dumps from the end of a run.

A replica may have caught up by receiving a snapshot, and still be unable to follow the log. So if
the replicas are equal, one write is let through, and they are compared once more. Resuming the full
load instead would soon cause another snapshot, which would hide the stuck replica.

Replicas have *diverged* if they differ although they have applied the same part of the log. One is
*stuck* if it stays behind the others without progress.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
`pacer.service` follows the clients' operations: its `writes` are those that have succeeded since
the last call of `count_from_now`.
"""

from dataclasses import replace

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.engine.controller.evidence.replica_reader import ReplicaReader
from splitbrain.engine.controller.faults.pacer import ASK_EVERY_S, Pacer, Waiting
from splitbrain.engine.controller.final.settler import Settler
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.user_code.calls import allowing

DRAIN_S = 0.25
"""The longest wait for operations in flight. Some may not end soon, such as one that waits at an
empty queue."""
TRICKLE = 2
"""How many operations are let through at a time, until a write succeeds."""
TRICKLE_S = 1.0
"""How long to wait for that write."""


class ReplicaCheck:
    """Compares the replicas of a system with `read_replica`, whenever a scenario asks for it."""

    def __init__(self, pacer: Pacer, run: RunState, replicas: ReplicaEvidence) -> None:
        assert run.workers is not None
        self.pacer = pacer
        self.workers = run.workers
        self._run = run
        self._replicas = replicas
        self.settle_limit_s = Settler(run).settle_limit_s()
        """This run's limit on the wait for settling. Lagging replicas get this long even if the
        system reports that it has settled."""
        self.declared_limit_s = Settler(run).declared_limit_s()
        """The time that the system declares for settling. A hunt may set `settle_limit_s` lower."""
        self._held_until_ns: list[int] = []
        """For each comparison so far, the time until which the clients were held."""

    def perform(self, healing: Waiting[bool]) -> Waiting[None]:
        """Hold the clients, heal the faults, and compare the replicas.

        healing: a generator that yields until healing is over, and returns whether all faults were
        healed.
        """
        pacer = self.pacer
        if pacer.service.uses_locks:  # the lease of a client that we hold could expire
            yield from healing
            return

        self.workers.is_paused_for_check = True
        self._held_until_ns.append(pacer.scheduler.now_ns())
        is_healed = yield from healing
        has_anomaly = False
        if is_healed:
            has_anomaly = yield from self._compare()
        self._record_hold()
        self.workers.is_paused_for_check = False
        if has_anomaly:
            # Before the load ends, let each kind of operation succeed once more. Otherwise the
            # checker `recovery` would have no success after the pause by which to judge the run.
            pacer.service.count_from_now()
            yield from pacer.wait_until(pacer.service.serves_all_kinds, TRICKLE_S)
            pacer.should_end_load = True

    def _record_hold(self) -> None:
        """Store that the clients were held until now.

        This is called after every sleep, because a hunt may stop the run before the hold ends.
        """
        self._held_until_ns[-1] = self.pacer.scheduler.now_ns()
        self._run.store_final_record(FinalRecord(clients_held_until_ns=tuple(self._held_until_ns)))

    def _compare(self) -> Waiting[bool]:
        """Return whether a replica has diverged or is stuck."""
        reader = yield from self._read()
        if reader.are_equal:
            yield from self._let_write_through()
            reader = yield from self._read()
        if reader.has_diverged:
            yield from self._settle(reader)
            reader = yield from self._read()

        has_anomaly = reader.has_diverged or reader.has_stuck_replica
        if has_anomaly:
            self._replicas.keep_failed_check(reader.get_last_dumps())
            self._run.store_final_record(
                FinalRecord(compared_in_load_ns=self.pacer.scheduler.now_ns())
            )
        return has_anomaly

    def _let_write_through(self) -> Waiting[None]:
        """Let the held clients send a few operations at a time, until a write has succeeded."""
        pacer = self.pacer
        pacer.service.count_from_now()
        deadline_s = pacer.now_s() + TRICKLE_S * pacer.pace
        while not pacer.service.writes and pacer.now_s() < deadline_s:
            self.workers.operations_to_admit = TRICKLE
            yield
        self.workers.operations_to_admit = 0

    def _read(self) -> Waiting[ReplicaReader]:
        """Read the replicas until they are equal, diverged or stuck, or time is up.

        Return the reader, whose attributes have the result.
        """
        yield from self.pacer.wait_until(lambda: not self.pacer.service.open_requests(), DRAIN_S)

        # The reader's times are meant for the end of a run. Here they must count from now, and
        # include the wait for settling, which has not taken place.
        bound_s = self.pacer.recovery_bound_s
        reader = replace(self._replicas.make_reader(), bound_s=max(bound_s, self.settle_limit_s))
        reader.settled_by_s = reader.now_s() + self.declared_limit_s

        for pause_s in reader.read_in_rounds(catch_up_s=bound_s):
            yield from self.pacer.sleep(pause_s / self.pacer.pace)  # `sleep` multiplies by the pace
            self._record_hold()
        return reader

    def _settle(self, reader: ReplicaReader) -> Waiting[None]:
        """Wait until the system reports that it has settled, for up to `declared_limit_s`."""
        deadline_s = self.pacer.now_s() + self.declared_limit_s
        while self.pacer.now_s() < deadline_s:
            yield from self.pacer.sleep(ASK_EVERY_S)
            self._record_hold()
            with allowing(self.declared_limit_s):  # a single call may take the whole time
                if reader.has_settled():
                    return
