"""A run as plain values: its plan, its result, and its progress.

A `Plan` is stored with its run. The same release repeats the run from it; a later one performs its
faults and operations by its own rules. `plan_migration` reads the plans of earlier releases.

To draw a schedule is to generate random faults from the seed; a drawing is a strategy for that.
Times "on plain hardware" are multiplied by the pace of a slower cluster.
"""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Protocol

import msgspec

from splitbrain.core.builds import Build
from splitbrain.core.crash_states import RestoreImage
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import ResolvedFault, Schedule
from splitbrain.core.findings import Needs
from splitbrain.core.objectives import Objectives
from splitbrain.core.operation import Operation
from splitbrain.core.plan_migration import AcceptsSwitches
from splitbrain.core.roles import split_aim
from splitbrain.core.rules import AppliedRule
from splitbrain.core.scenario import Scenario
from splitbrain.core.script import SESSIONS_PER_NODE, Script
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict, sort_worst_first

if TYPE_CHECKING:
    import pandas as pd

_WEEK_S = 7 * 24 * 3600.0
DRAWINGS = ("even", "mixed", "episodes", "events")
"""The strategies for drawing a schedule that hunts use in turn."""
FOR_FAILOVER = "failover"
"""The strategy whose faults last as long as the system needs to fail over."""
CATCH_UP = "catch-up"
"""The strategy in which one node misses most of the load."""
ALL_DRAWINGS = (*DRAWINGS, FOR_FAILOVER, CATCH_UP, "crash-loop", "damage")


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan(AcceptsSwitches):
    """The parameters of a run; picklable, and sufficient to repeat it."""

    system: str
    """The system, by its name in the catalogue or as file.py:Name. The workload, the nemeses and
    the cluster are named in the same way."""
    workload: str
    nemeses: tuple[str, ...] = ()
    cluster: str = "embedded"
    node_count: int = field(default=5, metadata={"limits": (1, 50)})
    time_limit_s: float = field(default=30.0, metadata={"limits": (0.1, _WEEK_S)})
    concurrency: int = field(default=10, metadata={"limits": (1, 1000)})
    contended: bool = True
    """Whether several clients of each node share a key, and start operations together."""
    integer_values: bool = False
    """Whether the load writes plain integers, although the system can store texts."""
    fill_bytes: int = 0
    """If set, most values are large until so many bytes were sent. Needs `max_value_bytes`."""
    client_processes: int = field(default=1, metadata={"limits": (1, 64)})
    """How many processes run the clients. With 1 they run in the controller's own process, as they
    do in the simulator."""
    rate_hz: float | None = field(default=None, metadata={"limits": (0.001, 1e6)})
    interval_s: float | None = field(default=None, metadata={"limits": (0.1, _WEEK_S)})
    drawing: str = DRAWINGS[0]
    """How a schedule is drawn: one of `ALL_DRAWINGS`."""
    overtime: bool = False
    """Whether the load goes on after its time limit while too little was tested."""
    operation_timeout_s: float = field(default=2.0, metadata={"limits": (0.01, 3600.0)})
    """Time after which the outcome of an operation is unknown, on plain hardware."""
    plugin_timeout_s: float | None = field(default=None, metadata={"limits": (0.1, _WEEK_S)})
    """Time limit for a call into your own code, on plain hardware; None for the usual ones."""
    patient_timeout_s: float | None = None
    """If set, one client of each node has this long timeout during the load, so that its requests
    outlast faults."""
    reader_timeout_s: float | None = None
    """If set, one client of each node only reads during the load, with this timeout."""
    observes: bool = False
    """Whether a leader and data directories that the system does not declare are inferred."""
    data_dirs: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The inferred data directories of the daemons that declare none, by daemon. In a path, {node}
    stands for the node's name, and a * in the last part selects some files of a shared directory.
    Hosts that outlive the run ignore this field."""
    failover_s: float | None = None
    """The failover time that hunts measured, if the system declares none. Random faults outlast
    it."""
    seed: int = 0
    bug: str | None = None
    checkers: tuple[str, ...] = ()
    """Names of checkers beside the workload's own."""
    objectives: Objectives | None = None
    """Limits for the whole load, beside the system's own."""
    schedule: Schedule | None = None
    """The faults; None draws them from the seed."""
    schedule_is_written: bool = False
    """Whether the user wrote `schedule`, and so expects all of it to happen. A schedule that
    was drawn, shrunk, or taken from a run or a planted bug may have faults that never happen."""
    resolved: tuple[ResolvedFault, ...] | None = None
    """Faults with the exact nodes that they hit, instead of a schedule."""
    scenarios: tuple[Scenario, ...] = ()
    """The scenarios that a hunt chose instead of a drawn schedule. They use the kinds in
    `nemeses`."""
    options: Mapping[str, Value] = field(default_factory=dict)
    """The system's options, by name."""
    parameters: Mapping[str, Value] = field(default_factory=dict)
    """The workload's parameters, by name."""
    cluster_options: Mapping[str, Value] = field(default_factory=dict)
    """The cluster's options, by name, such as `disk`."""
    home: str | None = None
    """The absolute path of the system's programs, instead of installed ones."""
    release: str | None = None
    """A version to fetch and use as `home`."""
    upgrade_to: Build | None = None
    """The build that an `upgrade` fault installs, unless the fault names a build itself."""
    keeps_old_data: bool = False
    """Whether the first keys are left alone, and read after each upgrade."""
    mounts: tuple[str, ...] = ()
    """Absolute paths of files and directories that hosts need."""
    operations: tuple[PlannedOperation, ...] | None = None
    """The workers' operations, one by one; None for those that the workload generates."""
    records_files: bool = False
    """Whether all changes of the data files are stored in order, for a sweep."""
    script: Script | None = None
    """The steps of a test. They replace all other faults, and the load lasts as long as they do."""
    test: str = field(default="", compare=False)
    """pytest's id of the test that asked for the run. It only names the run in reports."""

    @property
    def worker_count(self) -> int:
        """The number of the workload's clients, and of those that are reserved for a script."""
        if self.script is None:
            return self.concurrency
        return self.concurrency + SESSIONS_PER_NODE * self.node_count

    @property
    def is_recording_files(self) -> bool:
        return self.records_files or (self.script is not None and self.script.records_files)

    @property
    def crash_image(self) -> RestoreImage | None:
        """The first image that the run restores; None unless it belongs to a sweep of files."""
        steps = (call.step for call in self.script.calls) if self.script else ()
        return next((step for step in steps if isinstance(step, RestoreImage)), None)

    @property
    def is_of_file_sweep(self) -> bool:
        """Whether a hunt's sweep needs the run: to record the files, or to start on an image."""
        return self.records_files or self.crash_image is not None

    @property
    def plays_scenarios(self) -> bool:
        """Whether the faults come from `scenarios`: a schedule or resolved faults replace them."""
        is_replaced = self.schedule is not None or self.resolved is not None
        return bool(self.scenarios and self.nemeses) and not is_replaced

    def kinds(self) -> tuple[str, ...]:
        """Return the kind of each fault in `schedule` and `resolved`, with repetitions."""
        faults = [*(self.schedule or ()), *(item.fault for item in self.resolved or ())]
        return tuple(fault.kind for fault in faults)

    def names(self) -> tuple[str, ...]:
        """Return all names that the run looks up in the catalogue."""
        # A nemesis may be aimed at a role. Only the name without that aim is in the catalogue.
        nemeses = [split_aim(name)[0] for name in self.nemeses]
        named = (self.system, self.workload, *nemeses, *self.checkers, self.cluster)
        return (*named, *self.kinds())

    def files(self) -> tuple[str, ...]:
        """Return the paths of this machine's files that the hosts need."""
        if self.home is None:
            return tuple(self.mounts)
        return (self.home, *self.mounts)


LIMITS: Mapping[str, tuple[float, float]] = {
    item.name: item.metadata["limits"] for item in fields(Plan) if "limits" in item.metadata
}
"""The minimum and maximum of a plan's numbers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MinimalHistory:
    """The few operations of a history in which a checker finds the same anomaly.

    path: the JSON Lines file that holds them. total: number of operations in the history.
    is_minimal: False if time ran out before it was certain that none of them can be removed.
    """

    checker: str
    anomaly: str
    path: Path
    operations: tuple[Operation, ...]
    total: int
    is_minimal: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class MatchedFinding:
    """A known finding of a database whose anomalies and conditions match those of a run.

    name, claim, source, repaired_in: as in `KnownFinding`. failures: each as "checker: anomaly".
    avoided: how to avoid it, as "with --option cp=true"; None if no known setting avoids it.
    """

    name: str
    failures: tuple[str, ...]
    claim: str
    source: str
    avoided: str | None
    repaired_in: tuple[str, ...]
    nature: str | None = None
    """As in `KnownFinding`."""
    remedy: tuple[str, ...] = ()
    """The arguments with which a replay should not show it, such as ("--release", "2.9.21")."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """The result of a run, or of checking a history again. It is true only if it is valid."""

    label: str
    """A name for people: `raft register`, or a file's name."""
    path: Path
    """The run directory, or the file that was checked."""
    status: Status
    verdicts: Mapping[str, Verdict]
    """By checker; those with the most severe anomalies come first."""
    evidence: Evidence
    rules: tuple[AppliedRule, ...] = field(default=(), kw_only=True)
    """A record of each time that a rule excused something, or kept a verdict from being valid."""
    plan: Plan | None = None
    schedule: Schedule | None = None
    failure: str | None = None
    """One line if the harness itself failed."""
    refused: bool = False
    """Whether the failure is a usage error: something unsupported was requested."""
    mistake: str | None = None
    """How the user's own code failed first, if it did. Further runs would only repeat that."""
    interrupted: bool = False
    notes: tuple[str, ...] = ()
    """Remarks, such as what was dropped, or what was assumed about a file."""
    warnings: tuple[str, ...] = ()
    """What limits the run even if it is valid, such as missed faults."""
    warning_names: Mapping[str, str] = field(default_factory=dict)
    """The name of each warning about the user's code, by its text. No rule gives these."""
    trace_hash: str | None = None
    """A hash of the journal and all traces, on clusters where equal seeds give equal runs."""
    minimal: tuple[MinimalHistory, ...] = ()
    """The minimal histories that were requested."""
    goals: Mapping[str, bool] = field(default_factory=dict)
    """The goals that the system declares, and whether the run reached each."""
    repetitions: tuple[str, ...] = ()
    """The trace hashes of runs that repeated this one."""
    known_findings: tuple[MatchedFinding, ...] = ()
    """The known findings that explain the run's anomalies."""
    check_options: tuple[str, ...] = ()
    """The options of `splitbrain check` that led to this result, as words of its command line."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "verdicts", sort_worst_first(self.verdicts))
        # A run that did not finish is never valid, even if its checkers found nothing.
        if self.status is Status.VALID and (self.failure is not None or self.interrupted):
            object.__setattr__(self, "status", Status.UNKNOWN)

    @property
    def valid(self) -> bool:
        """True if every verdict is valid and the harness did not fail."""
        return self.status is Status.VALID and self.failure is None

    def __bool__(self) -> bool:
        return self.valid

    @property
    def impact(self) -> pd.DataFrame:
        """Failures, outages, throughput and latency: a row before, during and after each fault."""
        from splitbrain.core.fault_impact import build_impact_frame, measure_impact  # noqa: PLC0415 - slow to import

        return build_impact_frame(measure_impact(self.evidence))

    def bare(self) -> RunResult:
        """Return the result without its large fields, so that thousands can be kept."""
        return replace(self, evidence=Evidence(), schedule=None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """A snapshot of a run's progress, for monitors.

    phase: its name. elapsed_s: since the run began. phase_elapsed_s, phase_limit_s: of the phase;
    the limit is None if there is none. counts: operations by outcome so far. rates_hz: by outcome
    over about the last second. active: one line for each active fault. waits_for: what the run
    is waiting for, if anything.
    """

    phase: str
    elapsed_s: float
    phase_elapsed_s: float = 0.0
    phase_limit_s: float | None = None
    counts: Mapping[str, int] = field(default_factory=dict)
    rates_hz: Mapping[str, float] = field(default_factory=dict)
    active: tuple[str, ...] = ()
    waits_for: str = ""


class Activity(str):
    """A message that only says what the run is doing now, so that later progress may replace it."""

    __slots__ = ()


class Monitor(Protocol):
    """Observes a run; its methods return at once and never raise."""

    def started(self, plan: Plan, path: Path) -> None:
        """Called when the run has a directory and begins."""

    def progress(self, moment: Progress) -> None:
        """Called with a snapshot of the progress, a few times a second."""

    def message(self, text: str) -> None:
        """Called with a line that should be shown now."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shrunk:
    """A minimal failing run.

    checker, anomaly: what was preserved. faults, operations, nodes: numbers before and after.
    """

    result: RunResult
    """The result of the minimal run, which is stored."""
    checker: str
    anomaly: str
    runs: int
    """Number of runs that were tried."""
    seconds: float
    faults: tuple[int, int]
    operations: tuple[int, int]
    nodes: tuple[int, int]
    is_minimal: bool
    """False if time ran out before it was certain that nothing else can be removed."""
    has_hosts: bool
    """Whether the system can run on hosts."""
    needs: Needs
    """The faults that are left, and how often it failed with them and without."""
    interrupted: bool = False


PHASES = ("setup", "main", "final", "retry")
"""The phases of a run in which clients send operations."""

_Phase = Annotated[str, msgspec.Meta(pattern=f"^({'|'.join(PHASES)})$")]


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedOperation:
    """One operation to perform."""

    phase: _Phase
    worker: Annotated[int, msgspec.Meta(ge=0)]
    at_ns: int
    """Earliest start, since its phase began."""
    f: str
    key: Value = None
    argument: Value = None

    def to_value(self) -> Value:
        return asdict(self)

    @classmethod
    def from_value(cls, value: Value) -> PlannedOperation:
        """Read an operation from JSON. Raises: UsageError when it is something else."""
        try:
            return msgspec.convert(value, cls)
        except msgspec.ValidationError as error:
            raise UsageError(f"this is not a planned operation: {error}") from error


def planned_of(evidence: Evidence, concurrency: int) -> tuple[PlannedOperation, ...]:
    """Return the operations of a run as a plan to perform them again.

    concurrency: the number of the run's workers. After an unknown outcome, a worker continues as a
    new process, whose number is higher by the concurrency. So the worker of an operation is its
    process modulo the concurrency.
    """
    phase_starts = [
        (index, phase) for index, phase in evidence.phases or () if phase.name in PHASES
    ]
    planned = []
    for operation in evidence.history or ():
        begun_phases = [phase for index, phase in phase_starts if index < operation.invoke_index]
        if not begun_phases:
            continue

        current_phase = begun_phases[-1]
        planned.append(
            PlannedOperation(
                phase=current_phase.name,
                worker=operation.process % concurrency,
                at_ns=max(0, operation.start_ns - current_phase.time_ns),
                f=operation.f,
                key=operation.key,
                argument=operation.argument,
            )
        )
    return tuple(planned)
