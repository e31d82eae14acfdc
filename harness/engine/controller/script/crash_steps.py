"""Takes the steps that restore crash images and check the recovery; see `core/crash_states.py`.

A screening keeps the operations on each image in a journal in memory, and has only those judged.
A run with one image writes them to its own journal, at their original pace, since checkers of
leases look at times. Its final phase and its checkers then decide, unless the system has not even
come back within its bounds. That outage is stored as a fact, which the checker `recovery` reports.

Methods that return `Waiting` yield whenever they have to wait, so that the scheduler can go on.
"""

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from msgspec import structs, to_builtins

from splitbrain.core.crash_states import (
    RECOVERIES,
    CrashStep,
    JudgeRecovery,
    Recovery,
    RestoreImage,
    Trouble,
)
from splitbrain.core.effects import BUILT_IN_FAULTS
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Log, from_journal
from splitbrain.core.facets import KEPT_DOWN, Testbed
from splitbrain.core.fault import Injection, ResolvedFault
from splitbrain.core.journal import Phase
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.scenario import Inject
from splitbrain.core.script import Answer
from splitbrain.engine.controller.clients.event_interpreter import UnfinishedPhase
from splitbrain.engine.controller.evidence.file_recording import list_inferred_folders
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.script.client_steps import ClientSteps
from splitbrain.engine.controller.script.daemon_steps import DaemonSteps
from splitbrain.engine.controller.script.image_archive import write_archives
from splitbrain.engine.controller.script.node_setup import require_operated_daemons
from splitbrain.engine.controller.script.node_steps import await_thread
from splitbrain.engine.controller.script.recovery_check import RecoveryCheck, TroubleError
from splitbrain.engine.controller.script.recovery_operations import RecoveryOperations
from splitbrain.engine.store.journal_file import Journal, MemoryJournal

_PATIENCE_IN_STARTS = 4
"""A screening waits at least so many times as long as the slowest start that has succeeded."""
_VARYING = re.compile(r"\b[0-9a-f]{8,}\b|\d+")


class ImageCrash(Nemesis):
    """Only records a crash. `CrashSteps` brings it about."""

    kind = "image-crash"
    effects = BUILT_IN_FAULTS[kind]

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        return Injection(resolved=resolved, proof={**resolved.fault.params})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Do nothing: the next step starts the daemons."""


class ImagePowerCut(ImageCrash):
    """Only records a power cut."""

    kind = "image-power"
    effects = BUILT_IN_FAULTS[kind]


@dataclass(kw_only=True)
class CrashSteps:
    """Each method raises UsageError for an invalid step."""

    run: RunState
    replicas: ReplicaEvidence
    read_new_logs: Callable[[], Sequence[Log]]
    pacer: Pacer
    _recoveries: list[Recovery] = field(default_factory=list)
    _image: RestoreImage | None = None
    _start_count: int = 0
    """How often the daemons were started on that image."""
    _fault_count: int = 0
    _slowest_s: float = 0.0
    _screen: MemoryJournal | None = None
    _own_journal: Journal | None = None
    """That of the run, while the clients write to `_screen`."""

    def take(self, step: CrashStep, daemons: DaemonSteps, clients: ClientSteps) -> Waiting[Answer]:
        if isinstance(step, RestoreImage):
            yield from self._restore(step, daemons, clients)
            return Answer(f"restored the files after {step.crash}")
        if self._image is None:
            raise UsageError("no image was restored")

        if self._recoveries[-1].trouble is None:
            try:
                if isinstance(step, JudgeRecovery):
                    yield from await_thread(self._judge)
                else:
                    yield from self._recover(self._image)
                    clients.restart_recovery_bound()
            except TroubleError as error:
                self._note_trouble(error.trouble)
        recovery = self._recoveries[-1]
        text = "the system recovered" if recovery.trouble is None else recovery.trouble.text
        return Answer(text, value=to_builtins(recovery))

    def finish(self) -> None:
        """Prepare the rest of the run, once the load is over."""
        workers = self.run.workers
        if self._image is None or workers is None:
            return
        if self._own_journal is not None:
            workers.switch_journal(self._own_journal)
        workers.unfinished = UnfinishedPhase()  # the load would repeat the recorded run's values
        self.run.store_fact(RECOVERIES, to_builtins(self._recoveries))
        trouble = self._recoveries[-1].trouble
        is_decided = trouble is not None and trouble.is_outage
        can_be_judged = self._screen is None and self._image.checks_data
        self.run.needs_final_phase = can_be_judged and not is_decided
        self.run.is_reusable = False

    def _restore(
        self, step: RestoreImage, daemons: DaemonSteps, clients: ClientSteps
    ) -> Waiting[None]:
        run = self.run
        assert run.workers is not None
        require_operated_daemons(run.cluster, "a crash image")
        if unknown := {*step.images, *step.layout.stopped} - {*run.cluster.topology.nodes}:
            raise UsageError(f"the image is for the node {min(unknown)!r}, which this run lacks")
        if self._image is not None and None in (step.patience_s, self._image.patience_s):
            raise UsageError("only a screening can restore several images")
        self._image, self._start_count = step, 0
        self._recoveries.append(Recovery(is_screened=step.patience_s is not None))
        self._operations = RecoveryOperations(run.experiment, run.workers)

        span_ns = -step.history[0].time_ns if step.history else 0
        if step.patience_s is None:
            if any(run.count_outcomes().values()):  # the workload's setup has written
                yield from clients.reset_history(has_open_records=False)
            crash_ns = run.timing.now_ns() + span_ns
            yield from await_thread(partial(write_archives, step.images, run.directory.path))
        else:
            crash_ns = run.timing.now_ns()
            self._screen = MemoryJournal()
            former = run.workers.switch_journal(self._screen)
            self._own_journal = self._own_journal or former
            self._screen.append(Phase(name="main", time_ns=crash_ns - span_ns))

        def wait_until(time_ns: int) -> None:
            run.control.raise_if_stopped()
            time.sleep(max(0, time_ns - run.timing.now_ns()) / 1e9)

        journal_history = self._operations.journal_history
        yield from await_thread(partial(journal_history, step.history, crash_ns, wait_until))
        yield from self._crash(ImagePowerCut() if step.is_power_cut else ImageCrash(), step.crash)
        daemons.adopt(step.layout)
        yield from await_thread(partial(self._put_files, step))

    def _put_files(self, step: RestoreImage) -> None:
        cluster = self.run.cluster
        daemons: Any = cluster.daemons
        for put in step.layout.files:
            cluster.put_for_test(put.node, put.content.data, put.path, mode=put.mode)

        def restore(node: str) -> None:
            inferred = list_inferred_folders(self.run, node)
            folders = {
                path: it.name
                for it in daemons.get_specs(node)
                for path in (*(it.data_dirs or inferred.get(it.name, ())), *it.rewritten_dirs)
            }
            request = {"folders": folders, **to_builtins(step.images[node])}
            daemons.ask_about_files(node, "restore-files", request)

        self.run.timing.on_nodes(step.images, restore)
        if self._screen is not None:
            self.read_new_logs()  # those of the previous image

    def _crash(self, nemesis: ImageCrash, text: str) -> Waiting[None]:
        """Kill all daemons, and hold them down."""
        scheduler, nodes = self.pacer.scheduler, self.run.cluster.topology.nodes
        scheduler.nemeses = {**scheduler.nemeses, nemesis.kind: nemesis}
        self._fault_count += 1
        self._fault = Inject(f"crash-{self._fault_count}", nemesis.kind, [*nodes], {"at": text})
        self._event_count = len(scheduler.events)
        scheduler.inject_now(self._fault.fault(self.pacer.now_s()))
        yield from await_thread(partial(self.run.cluster.daemons.kill, KEPT_DOWN, nodes))

    def _recover(self, image: RestoreImage) -> Waiting[None]:
        run, scheduler = self.run, self.pacer.scheduler
        if self._start_count:
            yield from self._crash(ImageCrash(), "a kill after the recovery")
        self._start_count += 1
        scheduler.heal_now(self._fault.id)
        for event in scheduler.events[self._event_count :] if self._screen else ():
            assert self._screen is not None
            self._screen.append(event)

        usual_s = max(self._slowest_s, run.node_setup.slowest_start_s)
        patience_s = image.patience_s and max(
            image.patience_s * self.pacer.pace,
            min(_PATIENCE_IN_STARTS * usual_s, run.recovery_bound_s()),
        )
        check = RecoveryCheck(
            run=run,
            image=image,
            operations=self._operations,
            replicas=self.replicas,
            needs_set_up=self._start_count == 1 and not image.layout.is_set_up,
            patience_s=patience_s,
            begin_reads=self._begin_reads,
            judge_reads=self._judge,
        )
        began_s = time.monotonic()
        try:
            yield from await_thread(check.perform)
        finally:
            first_exit = self._recoveries[-1].first_exit or check.first_exit
            self._recoveries[-1] = structs.replace(
                self._recoveries[-1], first_exit=first_exit, has_read=self._operations.has_read
            )
        if check.first_exit is None:
            self._slowest_s = max(self._slowest_s, time.monotonic() - began_s)

    def _begin_reads(self) -> None:
        """In a screening, make the checkers take the next reads for the final ones."""
        if self._screen is not None:
            with self._screen.lock:
                now_ns = self.run.timing.now_ns()
                self._screen.append(Phase(name="final", time_ns=now_ns, settled=True))

    def _judge(self) -> None:
        """In a screening, raise TroubleError if a checker finds an anomaly."""
        run = self.run
        if self._screen is None:
            return
        assert run.experiment.script is not None
        evidence = replace(from_journal(self._screen.read()), facts=run.collect_facts())
        logs = tuple(self.read_new_logs())
        if self._recoveries[-1].first_exit is None:  # which the logs would show as a crash
            evidence = replace(evidence, logs=logs)
        if (anomaly := run.experiment.script.find_anomaly(evidence)) is not None:
            # One loss has several names, such as lost-write and stale-read.
            text, signature = anomaly.explanation, anomaly.signature or "wrong data"
            raise TroubleError(Trouble(symptom=anomaly.name, text=text, signature=signature))

    def _note_trouble(self, trouble: Trouble) -> None:
        when = "after a second restart, " if self._start_count > 1 else ""
        signature = when + _VARYING.sub("N", trouble.signature)
        trouble = structs.replace(trouble, text=when + trouble.text, signature=signature)
        self._recoveries[-1] = structs.replace(self._recoveries[-1], trouble=trouble)
