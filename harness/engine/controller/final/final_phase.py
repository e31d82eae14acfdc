"""The final phase: proves that the system has kept its data, and that it serves again.

The problem: the load ends at a random moment. It may not have touched what is still broken, and
what looks lost may only be on its way.

The method: first the load goes on until it is as good as before the faults (`sampler.py`). All keys
are read. Then one loop looks at the evidence so far, does what is still open,
and looks again, until nothing is open or the recovery bound has passed. Open are the keys that
could not be read, those whose data a checker misses, and the items of `recovery/checklist.py` that
have not worked since healing. `recovery/progress.py` extends the wait while a backlog drains.

If the load has hardly written since the last healing, its writes could hide a loss. It then goes on
only after the reads, which keep its clients so that a defect of old connections still shows.

Each pass of the loop performs one *round*, a batch of reads or of retries. It is the first of these
that is needed. The checks are costly, so each is made only if those before it pass:

    _await_answer         no read was answered, or all nodes deny that a key exists
    _read_other_servers   a server behind a load balancer has not answered the reads
    _await_keys           the reads of some keys have failed
    _read_returned_node   a node is back that may have lost what it held
    _await_data           a checker misses data in the final reads
    _retry                items of the checklist have neither passed nor failed
    _sample               the load could not go on before the reads, or has not reached some keys
    _read_back            retries have written keys

The invariant: `_retry` and `_sample` are chosen only while no key is unread and no data is known to
be missing, because a new write could hide a loss.

A *retry* sends a kind of operation again, writes included, to see whether it works; a *probe* says
which kind, and where. A *sweep* repeats the reads of a round until each server behind a load
balancer has answered.

Two deadlines limit the loop, each of one recovery bound:

- `_service_deadline` is for operations that fail. It counts from the end of the first reads, and
  anew from the first rounds of retries.
- `_backlog` is for a system that answers no read, or whose answers lack data. It counts from the
  healing, and anew from each retry and each sign that the system is still catching up.

For example, the first reads fail for the key x, and miss an element of the set y. `_await_keys`
reads x until that works. Only then does a checker notice the element, and `_await_data` reads y
until it appears. Now a write can no longer hide a loss, so `_retry` tries writes, and `_read_back`
reads them. If the element never appears, the phase ends without retries, and checkers report it.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property, partial

from splitbrain.analysis.recovery.checklist import Checklist, Item
from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.node_events import NodeEvents
from splitbrain.analysis.recovery.probes import Probe
from splitbrain.analysis.recovery.progress import DRAINING_BOUNDS, Progress
from splitbrain.analysis.recovery.reads import count_unread_keys
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.cluster import daemons_facet
from splitbrain.core.generator import Generator
from splitbrain.core.load_meter import NS
from splitbrain.core.plugin import implemented
from splitbrain.core.run import PlannedOperation
from splitbrain.core.system import compares_replicas
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.engine.controller.experiment import MissingData
from splitbrain.engine.controller.final.deadline import Deadline
from splitbrain.engine.controller.final.prober import Prober
from splitbrain.engine.controller.final.reader import ALL_KEYS, Reader, list_failed_reads
from splitbrain.engine.controller.final.sampler import Sampler
from splitbrain.engine.controller.final.server_sweep import ServerSweep
from splitbrain.engine.controller.final.settler import DOWN_PATIENCE_S, SettleOutcome, Settler
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.store.evidence_so_far import EvidenceSoFar
from splitbrain.generators.replay import replay
from splitbrain.user_code.role_systems import reports_settling

FINAL_LIMIT_S = 60.0
"""The time for reading all keys once."""
FINAL_SHARE = 1 / 30
"""A long run has more keys to read: that may take this share of the load's time."""
UNSETTLED_FINAL_S = 15.0
"""The time for reading all keys in a hunt, if the system has not settled."""
QUICK_ROUNDS = 2
"""The rounds of retries that need no pause: the first may only have found a stale connection."""
STILL_CHANGING = "the final reads or the replicas were still changing"
_AS_BEFORE = "operations to succeed as often as before the faults"
_ALL_OPERATIONS = "all operations to work again"

type _Round = Callable[[], None]


class FinalPhase:
    """The final phase of one run. Create it right after the load, and call `perform` once."""

    def __init__(self, run: RunState, load: Load, replicas: ReplicaEvidence) -> None:
        assert run.workers is not None
        self.run = run
        self.workers = run.workers
        """The clients, which perform the operations."""
        self._settler = Settler(run)
        self._journal = EvidenceSoFar(run.directory)
        """The phase reads the growing journal repeatedly, to see what is left to try."""
        self.record = run.store_final_record
        """Stores facts of this phase for the checkers. Each call adds the fields that are set."""
        self._replicas = replicas
        self._replica_reader = replicas.make_reader()
        """Shows whether replicas still advance, for a system that does not report its settling."""
        self._experiment = experiment = run.experiment
        self._bound_s = run.recovery_bound_s()
        self._now_s = run.now_s
        self._now_ns = run.timing.now_ns
        self._reports_settling = reports_settling(experiment.system)
        self._round_limit_s = max(FINAL_LIMIT_S, load.time_limit_s * FINAL_SHARE)

        self._reader = Reader(experiment, load, self.workers, self._run_generator)
        """Performs the reads. It `has_lost_key` if all nodes have said in the last round that a
        written key does not exist."""
        self._prober = Prober(experiment, load, self.workers, self._run_generator, self._now_ns)
        """Chooses and performs the retries."""
        self._sampler = Sampler(
            experiment=experiment,
            prober=self._prober,
            build_service=self._build_service,
            now_ns=self._now_ns,
            record=self.record,
            renew_clients=self.workers.renew_clients,
            must_end=lambda: self._must_end() or self.workers.has_lost_key,
        )
        self._service_deadline = Deadline(run.healed_s, self._bound_s)
        """Until when operations that fail are repeated."""
        self._backlog = Progress(patience_s=self._bound_s, advanced_s=run.healed_s)
        """Follows the system's signs of work. The backlog *is draining*, and missing data may still
        arrive, until one recovery bound after the last of them."""
        self._tests_recovery = experiment.workload_with_clients is None
        """False if the run only reads the data, as with a workload that brings its own clients."""

        # What a round leaves for later ones.
        self._sweep: ServerSweep | None = None
        """The sweep for the last round of reads; None if there is none to finish."""
        self._reads_each_server = experiment.plan.operations is None
        self._is_data_late = False
        """Whether data was missing at the last check, and still had time to arrive."""
        self._postpones_writes = False
        """Whether the retries have only been reads so far, because a node is yet to return."""
        self._has_begun_retries = False
        self._is_as_before: bool | None = None
        """What the samples have shown; None until they are taken."""
        self._old_clients_until_s = math.inf
        """Until when the load's clients are kept, if the load has yet to go on."""
        self._last_round_s = -math.inf
        self._has_gone_on = False
        self._has_open_outage = False
        """Whether no read worked at the last check, or something failed that no rule excuses."""

    def perform(self) -> bool:
        """Perform the phase; return whether the system is fit for another run."""
        if self._sampler.may_precede_reads:
            self._await_daemons()
            self._sampler.sample_load(self._stretch_before_reads)
        has_settled = self._settle()
        if self._experiment.plan.operations is None:
            self._read_and_retry()
        else:
            self._replay(self._experiment.plan.operations)
        return has_settled and self._settle_for_dumps() and self._serves_again()

    def _settle(self) -> bool:
        """Wait for the system to settle; record and return whether it did."""
        self.run.enter_phase("settle", limit_s=self._settler.settle_limit_s())
        self._await_daemons()
        settled = self._settler.settle("it did not settle")
        self.run.control.raise_if_stopped()
        if settled.is_draining:
            self.record(FinalRecord(draining=settled.reason))
        self._record_shortened_wait(settled)

        is_in_hunt = self._experiment.patience_s is not None
        if is_in_hunt and not settled.has_settled:
            self._round_limit_s = UNSETTLED_FINAL_S
        self.run.enter_phase(
            "final", limit_s=self._round_limit_s, settled=settled.has_settled, reason=settled.reason
        )
        return settled.has_settled

    def _read_and_retry(self) -> None:
        """Read all keys, and then perform rounds until nothing is open."""
        began_s = self._now_s()
        self._read_round(ALL_KEYS)
        was_read_cut_short = self._now_s() - began_s >= self._round_limit_s
        # Reads that have failed get one recovery bound from now.
        self._service_deadline = Deadline(self._now_s(), self._bound_s)
        self._old_clients_until_s = self._service_deadline.at_s

        while not (had_to_end := self._must_end()) and (perform_round := self._choose_round()):
            perform_round()

        self._end_sweep()
        # If the phase had to end while missing data was still arriving, tell the checkers so.
        if had_to_end and self._is_data_late and self._backlog.has_changed:
            self.record(FinalRecord(draining=STILL_CHANGING))
        if self._reader.has_unread_writes and not self.run.control.stopped:
            self._read_back()
        # Likewise, tell them how many written keys the reads had no time for.
        if was_read_cut_short and not self._must_end():
            unread, written = count_unread_keys(self._build_service())
            if unread:
                self.record(FinalRecord(unread_keys=(unread, written)))

    def _replay(self, operations: Sequence[PlannedOperation]) -> None:
        """Read, and perform the retries of a plan that lists its operations, as after shrinking."""
        self._reader.read(ALL_KEYS)
        if retries := [operation for operation in operations if operation.phase == "retry"]:
            self._begin_retries()
            self._run_generator(replay(retries), self._round_limit_s + 2 * self._bound_s)

    def _serves_again(self) -> bool:
        """Return whether the keys could be read, and nothing fails without an excuse."""
        has_failed = self._reader.has_lost_key or self._has_open_outage
        return not has_failed and self._is_as_before is not False

    # Choosing a round.

    def _choose_round(self) -> _Round | None:
        """Find from the history what has not worked since healing; return the round for it."""
        service = self._build_service()
        if not service.history:
            return None
        awaits_server = self._advance_sweep(service)
        has_lost_key = self._reader.has_lost_key
        is_silent = self._reader.has_read and not service.is_ok[service.is_final].any()
        self._has_open_outage = is_silent
        if (is_silent or has_lost_key) and self._has_time_to_answer(service):
            return self._await_answer
        is_down = is_silent and not service.has_success_since_healing
        if is_down or has_lost_key or not self._tests_recovery:
            return None

        checklist = Checklist(service)
        self._has_open_outage |= checklist.has_open_outage
        return self._read_other_servers if awaits_server else self._choose_by_checklist(checklist)

    def _choose_by_checklist(self, checklist: Checklist) -> _Round | None:
        """Return the next round for a system that answers."""
        failed_reads = list_failed_reads(checklist)
        is_decided = self._is_decided(checklist, failed_reads)
        if any(item.is_pending for item in failed_reads) and not is_decided:
            return partial(self._await_keys, checklist)
        if self._postpones_writes and not checklist.awaits_node:
            return self._read_returned_node

        missing = self._find_missing_data(checklist.service)
        self._is_data_late = missing is not None and self._may_data_arrive(
            missing, checklist.service
        )
        if missing is not None and self._is_data_late:
            return partial(self._await_data, missing.keys)

        may_write = missing is None and all(item.is_excused for item in failed_reads)
        if may_write and not is_decided and (probes := self._prober.choose_probes(checklist)):
            return partial(self._retry, probes, checklist.service)
        may_be_valid = all(item.is_excused or item.is_pending for item in checklist.open_items)
        if may_write and may_be_valid and self._is_as_before is None:
            return self._sample
        return self._read_back if self._reader.has_unread_writes else None

    # The rounds.

    def _await_answer(self) -> None:
        if self._pause("the system to answer"):
            self._repeat_reads(ALL_KEYS)

    def _read_other_servers(self) -> None:
        assert self._sweep is not None
        what = f"a read to reach {', '.join(self._sweep.unread_servers)}"
        if self._pause(what, self._sweep.pause_s, needs_new_clients=True):
            self._reader.read(self._sweep.choose_keys())

    def _await_keys(self, checklist: Checklist) -> None:
        if self._pause("keys to be readable again"):
            self._service_deadline.count_round(self._now_s())
            keys = self._reader.choose_failed_keys(checklist)
            self._repeat_reads(keys)
            self._reader.read_control(checklist.service, keys)

    def _read_returned_node(self) -> None:
        """Read all keys again, because a node is back that may have lost what it held."""
        self._postpones_writes = False
        if self._pause(_ALL_OPERATIONS):
            self._repeat_reads(ALL_KEYS)

    def _await_data(self, keys: Sequence[Value]) -> None:
        if self._pause("missing data to come back", needs_new_clients=True):
            self._repeat_reads(keys)

    def _retry(self, probes: Sequence[Probe], service: Service) -> None:
        """Perform one round of retries, and note the keys that must be read back.

        While a node is still expected back, the prober chooses only reads, since a write could hide
        what that node has lost.
        """
        self._postpones_writes = self._prober.first_writing_round is None
        self._announce_wait(_ALL_OPERATIONS)
        are_probes_new = (
            self._prober.rounds < (self._prober.first_writing_round or 0) + QUICK_ROUNDS
        )
        if not are_probes_new and not self._pause(_ALL_OPERATIONS):
            return
        self._service_deadline.count_round(self._now_s())
        with self._round_of_retries():
            self._prober.perform(probes, self._round_limit_s)

        # Restart the waits: what was just written may take a recovery bound to become readable, and
        # probes that were only just chosen may take one to succeed.
        self._backlog.note_advance(self._now_s())
        if are_probes_new:
            self._service_deadline = Deadline(self._now_s(), self._bound_s)

    def _sample(self) -> None:
        """Test whether the system fails more often than before the faults."""
        self._is_as_before = self._sampler.sample_rest(self._stretch_after_reads)

    def _read_back(self) -> None:
        """Read the keys that retries have written."""
        self._read_round(self._reader.take_written_keys())

    # What is open.

    def _build_service(self) -> Service:
        """Return an analysis of which operations the system has served so far."""
        evidence = replace(self._journal.read(), facts=self.run.collect_facts())
        return Service(evidence.history, evidence, self._bound_s)

    def _has_time_to_answer(self, service: Service) -> bool:
        """Return whether to keep waiting for a system that is silent or denies having a key."""
        if self._reader.has_lost_key and self._reports_settling and not service.unsettled_reason:
            return False  # by its own account, the system has nothing left to load
        # Judge by when the last repeated round of reads began, so that the wait ends only after a
        # round that began when the system's time was over.
        asked_s = self._reader.last_repeat_s if self._reader.has_repeated else self._now_s()
        awaits_new_clients = self._sampler.keeps_clients and not self._reader.has_lost_key
        return self._backlog.is_draining(asked_s) or awaits_new_clients

    def _advance_sweep(self, service: Service) -> bool:
        """Return whether to read again for a server that the last round has missed."""
        if self._sweep is not None and self._sweep.needs_attempt(service, self._now_s()):
            return True
        self._end_sweep()
        return False

    def _end_sweep(self) -> None:
        """Drop the current sweep, and record the servers that it has not reached."""
        if self._sweep is not None and self._sweep.unread_servers:
            self.record(FinalRecord(unread_servers=self._sweep.unread_servers))
            self._reads_each_server = False  # the run can no longer be valid
        self._sweep = None

    def _is_decided(self, checklist: Checklist, failed_reads: Sequence[Item]) -> bool:
        """Return whether further attempts are pointless.

        They are if an item has failed for good, or enough rounds have begun after the bound.
        """
        # Before the retries, this phase has tried only reads. An item without a rule has failed for
        # good: no rule excuses it or leaves it in doubt.
        tried_items = checklist.open_items if self._has_begun_retries else failed_reads
        has_pending_reads = any(item.is_pending for item in failed_reads)
        # A worse sample decides too, unless further reads can show that some keys are its cause.
        has_failed = any(item.rule is None for item in tried_items) or (
            self._is_as_before is False
            and (not has_pending_reads or checklist.are_failures_scattered)
            and not all(item.is_excused for item in checklist.partial_items)
        )
        return has_failed or self._service_deadline.is_exhausted

    def _find_missing_data(self, service: Service) -> MissingData | None:
        """Ask the checkers whether the final reads lack data, unless those are out of date."""
        find_missing = self._experiment.missing_data
        are_reads_current = self._reader.has_read and not self._reader.has_unread_writes
        return find_missing(service.evidence) if find_missing and are_reads_current else None

    def _may_data_arrive(self, missing: MissingData, service: Service) -> bool:
        """Return whether missing data may still appear, and so should be read once more.

        In general it may, until one recovery bound after the system's last sign of work.
        """
        # Data that `needs_bound` may take the whole recovery bound even in a settled system.
        was_due_when_settled = self._reports_settling and not missing.needs_bound
        if was_due_when_settled and not self._has_begun_retries:
            # The system has had its time to settle. Now only a broken connection may hide data, so
            # one more read is enough. The simulator has no broken connections, and needs none.
            is_simulated = self._experiment.cluster.cluster_kind.is_simulated
            return not is_simulated and not self._reader.has_repeated

        self._note_progress(missing, service)
        read_s = self._reader.last_repeat_s
        if not self._backlog.is_draining(read_s):
            return False
        # Even a backlog that still shrinks gets only a limited number of further bounds.
        if read_s > self._service_deadline.at_s + DRAINING_BOUNDS * self._bound_s:
            self.record(FinalRecord(draining=STILL_CHANGING))
            return False
        return True

    def _note_progress(self, missing: MissingData, service: Service) -> None:
        """Look for signs of work: less missing data, new answers, or replicas that advance."""
        is_less_missing = self._backlog.note_missing(missing.anomalies, self._reader.last_repeat_s)
        if not is_less_missing:
            self._backlog.note_answers(service)

        # A replica that advances prolongs the wait. Replicas that have all caught up do not end the
        # wait, because the missing data may still appear.
        topology = self._experiment.cluster.topology
        if not self._reports_settling and compares_replicas(self._experiment.system, topology):
            self._backlog.note_advance(self._replica_reader.poll_last_advance_s())

    # Waiting.

    def _announce_wait(self, what: str) -> None:
        self.run.progress.show_wait(f"{what}, up to {self._bound_s:g} s")

    def _must_end(self) -> bool:
        if self.run.control.stopped:
            return True
        return self.run.cannot_settle() and not self._may_lose_daemon

    @cached_property
    def _may_lose_daemon(self) -> bool:
        """Whether a node may stop because its files were damaged. The others must then serve."""
        nodes = NodeEvents(self._build_service())
        return not nodes.exempt.isdisjoint(nodes.damaged)

    def _pause(
        self, what: str, pause_s: float | None = None, *, needs_new_clients: bool = False
    ) -> bool:
        """Wait for the next round, and show what for; return False if the run must end."""
        self._announce_wait(what)
        now_s = self._now_s()
        if pause_s is None:
            pause_s = self._service_deadline.take_pause_s(now_s, self._backlog.stalls_at_s)

        until_s = now_s + pause_s
        while (left_s := until_s - self._now_s()) > 0.001:
            if self._must_end():
                return False
            self.run.wait(min(left_s, 1.0))

        # A broken connection is no failure of the system, unless it outlasts the recovery bound.
        self._sampler.keeps_clients &= not needs_new_clients
        if not self._sampler.keeps_clients:
            self.workers.renew_clients()
        elif self._last_round_s > self._old_clients_until_s:
            self._sampler.give_up_clients()
        self._last_round_s = self._now_s()
        return True

    def _await_daemons(self) -> None:
        """Wait until all restarted daemons run, since the return of a node may destroy data."""
        start_ns = daemons_facet(self._experiment.cluster).last_start_ns()
        if start_ns is None or self._experiment.plan.operations is not None:
            return

        self.record(FinalRecord(last_start_ns=start_ns))
        left_ns = start_ns - self._now_ns()
        if left_ns > 0:
            self.run.wait(left_ns / NS)

    def _settle_for_dumps(self) -> bool:
        """Let the retries reach all replicas, if checkers will read dumps or traces.

        Return False only if this wait was needed and the system did not settle.
        """
        system = self._experiment.system
        is_inspected = implemented(system.dump) or implemented(system.trace_path)
        if not (self._has_begun_retries and is_inspected) or self.run.control.stopped:
            return True

        settled = self._settler.settle("it did not settle after the retries")
        self._record_shortened_wait(settled)
        if not settled.has_settled:
            self.run.enter_phase("settle", settled=False, reason=settled.reason)
        return settled.has_settled

    def _record_shortened_wait(self, settled: SettleOutcome) -> None:
        if settled.shortened_to_s is not None:
            waits_s = (settled.shortened_to_s, self._settler.declared_limit_s())
            self.record(FinalRecord(shortened_wait_s=waits_s))

    # Operations.

    def _repeat_reads(self, keys: Sequence[Value]) -> None:
        if not self._has_begun_retries:
            self.record(FinalRecord(last_reads_ns=self._now_ns()))
        self._reader.last_repeat_s = self._now_s()
        self._read_round(keys)

    def _read_round(self, keys: Sequence[Value]) -> None:
        """Read keys, and start a sweep that repeats these reads until each server has answered."""
        from_ns = self._now_ns()
        self._reader.read(keys)
        if self._reads_each_server:
            self._sweep = ServerSweep(from_ns, self._now_ns(), self._bound_s)

    @contextmanager
    def _stretch_before_reads(self) -> Iterator[None]:
        if not self._has_gone_on:
            self._has_gone_on = True
            self.run.enter_phase("recover", limit_s=self._bound_s)
        self._announce_wait(_AS_BEFORE)
        yield
        self._backlog.note_advance(self._now_s())

    @contextmanager
    def _stretch_after_reads(self) -> Iterator[None]:
        with self._round_of_retries():
            self._announce_wait(_AS_BEFORE)
            yield
        self._backlog.note_advance(self._now_s())
        self._service_deadline = Deadline(self._now_s(), self._bound_s)

    def _begin_retries(self) -> None:
        self._has_begun_retries = True
        self._replicas.read_before_writes()  # a retry may overwrite a difference between them
        self.run.enter_phase("retry", limit_s=self._bound_s)

    @contextmanager
    def _round_of_retries(self) -> Iterator[None]:
        """Record the retries of this block, and note the keys that they write."""
        if not self._has_begun_retries:
            self._begin_retries()
        self.record(FinalRecord(last_retries_ns=self._now_ns()))
        with self.workers.collecting_written_keys() as written_keys:
            yield
        # The retries of these kinds were built so that a healthy system accepts them. The others
        # resume the load, whose requests may rightly be refused.
        self.record(FinalRecord(sure_retries=tuple(sorted(self._prober.direct_kinds))))
        self._reader.note_writes(written_keys)

    def _run_generator(self, generator: Generator, limit_s: float | None = None) -> None:
        """Perform a generator, but give up if a key is lost, or a down daemon stops all service."""
        experiment = self._experiment
        timeout_s = experiment.plan.operation_timeout_s * experiment.cluster.topology.pace
        successes = -1  # below any count, so that the first check sets `last_success_s`
        last_success_s = 0.0

        def is_futile() -> bool:
            nonlocal successes, last_success_s
            if self.run.control.stopped or self.workers.has_lost_key:
                return True
            if (count := self.workers.count_outcomes().get("ok", 0)) > successes:
                successes = count
                last_success_s = self._now_s()
            is_stuck = self._now_s() > last_success_s + DOWN_PATIENCE_S + timeout_s
            return is_stuck and self.run.cannot_settle()

        limit_s = limit_s or self._round_limit_s
        generator = self._sampler.brake.apply(generator)
        self.run.timing.run_phase(self.workers, generator, limit_s, is_futile)
