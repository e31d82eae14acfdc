"""What goes into a run, and what comes out of it."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.cluster import Cluster
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Schedule
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.journal import JournalSource
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.operation import Vocabulary
from splitbrain.core.roles import Roles
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.sizes import ValueSettings
from splitbrain.core.workload import Load
from splitbrain.engine.controller.faults.episode_player import Overtime
from splitbrain.engine.controller.script.setting import ScriptSetting
from splitbrain.workloads.shared.workload import Workload


@dataclass(frozen=True, slots=True)
class MissingData:
    """What a checker misses in the final reads so far."""

    keys: Sequence[Value] = ()
    """The keys that lack data; empty if the checker cannot tell which."""
    anomalies: int = 0
    """How many anomalies the checker has found; if they become fewer, a backlog is draining."""
    needs_bound: bool = False
    """Whether the data may take the whole recovery bound to appear, even in a settled system."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Experiment:
    """Everything that a run consists of, built and validated."""

    plan: Plan
    cluster: Cluster
    system: System
    workload: Workload
    has_users_workload: bool = False
    """Whether the workload is not built in, so that its generators are watched."""
    tolerates_old_data: bool = True
    """Whether the run may use the daemons and data of an earlier one, with new keys."""
    earlier_faults: Sequence[FaultLife] = ()
    """The faults of the earlier runs whose daemons it uses."""
    workload_with_clients: Workload | None = None
    """The workload, if it brings its own clients; None if it uses the clients of the system."""
    vocabulary: Vocabulary
    """The workload's operations that the system supports."""
    load: Load
    values: ValueSettings | None = None
    """How the workload's integers are turned into texts; None if clients get the integers."""
    nemeses: Mapping[str, Nemesis]
    schedule: Schedule
    """The faults, given by the user or generated."""
    optional: frozenset[str] = frozenset()
    """Kinds of fault that are left out where the cluster does not support them."""
    client_module: str = ""
    """The module with the function `main` of client processes."""
    facts: Mapping[str, Value] = field(default_factory=dict)
    """Facts in addition to those of the system and of the workload."""
    checkers: tuple[str, ...] = ()
    """Names of the checkers that will judge the run."""
    roles: Roles = field(default_factory=dict)
    """The roles of the system, each with its nodes."""
    worker_timeouts_s: Mapping[int, float] = field(default_factory=dict)
    """By worker, the timeouts that replace the plan's during the load."""
    overtime: Overtime | None = None
    """The settings for a load that may exceed its time limit; None if it must end in time."""
    missing_data: Callable[[Evidence], MissingData | None] | None = None
    """Returns what the checkers miss in the evidence so far, so that it can be read again."""
    patience_s: float | None = None
    """In a hunt, the longest wait for the system to settle; None outside of hunts. It never cuts
    the wait below the recovery bound. If the system has not settled by then, the final reads get
    less time too."""
    watch_for_violation: Callable[[JournalSource], Callable[[], str | None]] | None = None
    """Given the journal, returns a function that explains a violation once the journal proves one.
    A run with scenarios then ends its load early. Only hunts with `--fail-fast` set it."""
    script: ScriptSetting | None = None
    """None unless the plan has a script."""

    @property
    def has_workload(self) -> bool:
        """False for the workload `none`."""
        return Facts(self.workload.facts).has_workload

    def awaits_test(self) -> bool:
        """Return whether the run is waiting for the next step of its test just now."""
        return self.script is not None and self.script.source.is_awaiting_call


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOutcome:
    """What a run leaves: its evidence and, if it failed, the reason in one line."""

    evidence: Evidence
    schedule: Schedule | None
    failure: str | None = None
    refused: bool = False
    """Whether the failure is a usage error, such as a fault that this cluster does not support."""
    interrupted: bool = False
    plan: Plan | None = None
    """The plan as it was at the end of the run, including any steps that a test took."""
