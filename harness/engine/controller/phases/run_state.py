"""What the phases of a run share: its inputs, its journal, its facts, and what has been started."""

import logging
from collections.abc import Callable, Mapping

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import LEFTOVER_FACT
from splitbrain.core.generator import Generator
from splitbrain.core.journal import Phase
from splitbrain.core.plugin import implements
from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Monitor, Plan
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.core.workload import merge_facts
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.evidence.daemon_watch import DaemonWatch
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.optional_probes import OptionalProbes
from splitbrain.engine.controller.phases.failures import RunFailures
from splitbrain.engine.controller.progress import ProgressReporter
from splitbrain.engine.controller.run_journal import RunJournal
from splitbrain.engine.controller.script.node_setup import NodeSetup
from splitbrain.engine.controller.shown_journal import RecordMonitor, ShownJournal
from splitbrain.engine.controller.timing import Workers, make_timing
from splitbrain.engine.store.journal_file import Journal
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.util.masking import mask_value

logger = logging.getLogger(__name__)


class RunState:
    """The state of one run that more than one phase needs."""

    def __init__(
        self,
        experiment: Experiment,
        directory: RunDirectory | MemoryRun,
        monitor: Monitor,
        control: Control,
    ) -> None:
        self.experiment = experiment
        """The plan, and the objects built from it. Phases may replace the experiment, but the
        cluster and the system stay the same."""
        self.cluster = experiment.cluster
        self.system = experiment.system
        self.directory = directory
        self.monitor = monitor
        """Shows progress and messages to the user."""
        self.control = control
        """Lets another thread stop the run."""
        self.timing = make_timing(experiment)
        """The clock and the ways to wait, in real or virtual time."""

        self.journal: Journal = directory.create_journal()
        if implements(monitor, RecordMonitor):  # `--debug` shows each record
            self.journal = ShownJournal(self.journal, monitor)
        self.records = RunJournal(self.journal, self.timing, control)
        """Writes the controller's own records, such as phases and notes, to the journal."""
        self.failures = RunFailures(
            self.records, monitor, control, has_load_begun=lambda: self.scheduler is not None
        )
        self.progress = ProgressReporter(
            monitor=monitor,
            now_s=self.now_s,
            count_outcomes=self.count_outcomes,
            describe_faults=self._describe_active_faults,
            awaited_daemons=self._describe_awaited_daemons,
            describe_boot_step=self.cluster.current_step,
        )

        self.specs: Specs = {}
        """By node, the daemons whose start has begun."""
        self.node_setup = NodeSetup()
        """The nodes that a test keeps stopped, and its changes to their daemons."""
        self.probes = OptionalProbes(
            has_workload=experiment.has_workload,
            setup=self.node_setup,
            now_s=self.now_s,
            get_bound_s=self.recovery_bound_s,
            count_fault_events=lambda: len(self.scheduler.events) if self.scheduler else 0,
            note=self.records.note,
        )
        """Ends the waits for an included database whose layout the test has changed."""
        self.workers: Workers | None = None
        """None until the phase `setup`."""
        self.daemon_watch: DaemonWatch | None = None
        """None until the phase `main`."""
        self.scheduler: ActiveSchedule | None = None
        """None until the phase `main`."""
        self.healed_s = 0.0
        """When the last fault was healed, which is when the recovery bound begins."""
        self.needs_final_phase = True
        """False once the steps of a script have left nothing for it to decide."""
        self.is_reusable = True
        """False once the system is in a state for which the next run on it might be blamed."""
        self.measured_facts: dict[str, Value] = {}
        """The facts that the run itself has found, such as the system's version."""

    @property
    def plan(self) -> Plan:
        return self.experiment.plan

    def now_s(self) -> float:
        return self.timing.now_ns() / 1e9

    def wait(self, duration_s: float) -> None:
        """Let real or virtual time pass, unless the run is stopped."""
        self.timing.wait(self.control, duration_s)

    def enter_phase(
        self,
        name: str,
        *,
        limit_s: float | None = None,
        settled: bool | None = None,
        reason: str | None = None,
        expected: Value = None,
    ) -> None:
        """Show and journal the start of a phase.

        settled: whether the system had settled, if that was checked.
        reason: why it settled late or not at all. For the phase "done", why the run ended early.
        expected: for the phase "setup", the evidence that the run must leave.
        """
        DEBUG_CLOCK.wait_for_debugger()
        self.progress.enter_phase(name, limit_s)
        logger.info("phase %s", name)
        now_ns = self.timing.now_ns()
        self.records.append(
            Phase(name=name, time_ns=now_ns, settled=settled, reason=reason, expected=expected)
        )

    def run_generator(
        self,
        generator: Generator | None,
        limit_s: float,
        should_end: Callable[[], bool] = lambda: False,
    ) -> None:
        """Let the workers perform the operations of a generator, if the workload has one."""
        if generator is not None and self.workers is not None:
            self.timing.run_phase(
                self.workers, generator, limit_s, lambda: self.control.stopped or should_end()
            )

    # Facts.

    def collect_facts(self) -> dict[str, Value]:
        """Return the facts for checkers: the declared ones, the measured ones, and the pace.

        The pace is included because it multiplies the time bounds that a system declares.
        """
        pace: Value = self.cluster.topology.pace
        declared = merge_facts(self.system.facts, self.experiment.workload.facts)
        return {**declared, **self.experiment.facts, **self.measured_facts, "pace": pace}

    def store_facts(self, measured: Mapping[str, Value]) -> None:
        """Add these measurements, and store all facts right away, since the controller may die."""
        self.measured_facts |= mask_value(measured)
        self.directory.write_json("facts.json", self.collect_facts())

    def store_fact(self, name: str, value: Value) -> None:
        self.store_facts({name: value})

    def store_final_record(self, record: FinalRecord) -> None:
        self.store_facts(record.to_facts())

    # The state of the system.

    def recovery_bound_s(self) -> float:
        return recovery_bound_s(self.collect_facts())

    def has_down_daemon(self) -> bool:
        """Return whether some daemon has stayed down for longer than its grace period."""
        return self.daemon_watch is not None and bool(self.daemon_watch.list_staying_down())

    def cannot_settle(self) -> bool:
        """Return whether daemons are missing for so long that a full wait would be in vain."""
        if self.has_down_daemon():
            return True
        # A workload's final reads are worth the wait, since a test may have shrunk its cluster.
        if self.experiment.has_workload or not self.node_setup.stopped:
            return False
        return not Quorum.of(self.experiment.facts).allows(self.node_setup.stopped)

    def require_no_leftover(self) -> None:
        """Raise UsageError if the daemons have used data from before this run.

        This is also stored as a fact, so that the system is not blamed for anomalies of the run.
        """
        if leftover := self.cluster.leftover():
            self.store_fact(LEFTOVER_FACT, leftover)
            error = UsageError(leftover)
            self.failures.error = error  # replaces any earlier failure, which the old data caused
            raise error

    # Progress.

    def count_outcomes(self) -> Mapping[str, int]:
        """Return the number of completed operations, by outcome."""
        return {} if self.workers is None else self.workers.count_outcomes()

    def _describe_active_faults(self) -> tuple[str, ...]:
        return () if self.scheduler is None else self.scheduler.describe_active_faults()

    def _describe_awaited_daemons(self) -> str:
        return "" if self.scheduler is None else self.scheduler.describe_awaited_daemons()
