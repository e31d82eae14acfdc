"""Scripts: the steps that a test took in a `splitbrain.start` block, as data.

Each call in the block becomes one or two steps. The run takes a step, and sends the test an
`Answer`. The plan stores the steps as a `Script`, so that the run can be replayed and shrunk
without the test file. The results of the steps form a `Transcript`, which is stored among the facts
of the run and shown in reports.

The steps for faults, such as `Inject` and `Heal`, come from `core/scenario.py`, and those for
files, commands and daemons from `core/operating.py`. Times in steps are meant for hardware of
normal speed, and the run multiplies them by the cluster's pace.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Annotated, Any, Literal

import msgspec

from splitbrain.core.crash_states import CrashStep
from splitbrain.core.errors import UsageError
from splitbrain.core.facts import read_record
from splitbrain.core.fault import Seconds
from splitbrain.core.objectives import ObjectiveResult, Objectives
from splitbrain.core.operating import AwaitArmed, DaemonStep, HostStep, MessageStep, SpecChanges
from splitbrain.core.operating import RunCommand as RunCommand  # noqa: PLC0414 - for written tests
from splitbrain.core.scenario import AwaitFault, AwaitQuorum, Heal, Inject, Sleep
from splitbrain.core.value import Value

TRANSCRIPT = "transcript"
"""The name of the fact that holds the `Transcript`."""
HISTORY_RESETS = "history_resets_ns"
"""The name of the fact with the times at which a test began a new history, if it ever did."""
SESSIONS_PER_NODE = 4
"""How many clients a test has at each node, besides those of the workload."""
FIRST_RECORDED_PROCESS = 1_000_000
"""The first process of `cluster.record`, far above the numbers of the workload's processes."""
LEAST_HEAL_TIMEOUT_S = 30.0
"""A test waits this long for a healing, or for the recovery bound if that is longer."""
STEP_LIMIT = 100_000
"""The most steps that one test may take."""

Count = Annotated[int, msgspec.Meta(ge=1)]
Session = Annotated[int, msgspec.Meta(ge=0, lt=SESSIONS_PER_NODE)]


class InjectBriefly(Inject, frozen=True, tag="inject-briefly"):
    """Begin to inject a fault that heals by itself, some time after it has taken hold."""

    duration_s: Seconds = 0.0


class AwaitLeader(msgspec.Struct, frozen=True, tag="await-leader"):
    """Wait until a node reports that it is the leader."""

    timeout_s: Seconds
    other_than: tuple[str, ...] = ()
    role: str | None = None


class AwaitOperations(msgspec.Struct, frozen=True, tag="await-operations"):
    """Wait until a number of new operations have succeeded."""

    count: Count
    f: str | None = None
    node: str | None = None
    timeout_s: Seconds | None = None
    """With None, the wait goes on until no such operation has succeeded for the recovery bound."""


class AwaitSettled(msgspec.Struct, frozen=True, tag="await-settled"):
    """Wait until the system's `unsettled` reports no pending work."""

    timeout_s: Seconds


class WatchLog(msgspec.Struct, frozen=True, tag="watch-log"):
    """Begin to look for log lines that contain a text."""

    id: int
    text: str
    node: str | None = None
    count: Count = 1
    skips_old_lines: bool = True


class AwaitLog(msgspec.Struct, frozen=True, tag="await-log"):
    """Wait until an earlier `WatchLog` has found its lines."""

    watch: int
    """The id of the `WatchLog`."""
    timeout_s: Seconds


class Send(msgspec.Struct, frozen=True, tag="send"):
    """Begin an operation with one of the test's clients."""

    id: int
    node: str
    session: Session
    f: str
    key: Any = None
    argument: Any = None
    stays: bool = False
    """Whether only `node` may answer."""


class AwaitReply(msgspec.Struct, frozen=True, tag="await-reply"):
    """Wait until the operation of an earlier `Send` has ended, at the latest by its timeout."""

    operation: int
    """The id of the `Send`."""


class BeginOperation(msgspec.Struct, frozen=True, tag="begin-operation"):
    """Record that the test's own driver is about to send an operation."""

    id: int
    thread: int
    f: str
    key: Any = None
    argument: Any = None
    node: str | None = None


class EndOperation(msgspec.Struct, frozen=True, tag="end-operation"):
    """Record the outcome of an earlier `BeginOperation`."""

    operation: int
    """The id of the `BeginOperation`."""
    outcome: Literal["ok", "fail", "info"]
    has_result: bool = False
    result: Any = None
    applied: bool | None = None
    error: str | None = None


class UseAddress(msgspec.Struct, frozen=True, tag="use-address", omit_defaults=True):
    """Note that the test reaches a node with a driver of its own, whose calls are no steps."""

    node: str
    aliases: dict[str, str] = {}
    """By node, the loopback address that the test has for it, if the run does not know these."""


class PauseLoad(msgspec.Struct, frozen=True, tag="pause-load"):
    """Let the workload begin no more operations, and wait for those that are in flight."""

    id: int = 0


class ResumeLoad(msgspec.Struct, frozen=True, tag="resume-load"):
    """Let the workload go on, whatever has paused it."""


class EndPause(msgspec.Struct, frozen=True, tag="end-pause"):
    """Undo one `PauseLoad`. The load stays paused if it was so before, or another pause lasts."""

    pause: int
    """The id of the `PauseLoad`."""


# This step and `EndObjectives` enclose a part of the test whose requests must meet the objectives.
# Both wait for the requests in flight, so that a fault after this part cannot hit a request that
# began in it. `block`, `blocks` and `RequiredBlock` below refer to such parts, not to the whole
# `splitbrain.start` block.
class BeginObjectives(msgspec.Struct, frozen=True, tag="begin-objectives"):
    """Require objectives of the requests from now on, and wait for the earlier ones to end."""

    id: int
    objectives: Objectives


class EndObjectives(msgspec.Struct, frozen=True, tag="end-objectives"):
    """End an earlier `BeginObjectives`, and wait for its requests: later faults must miss them."""

    block: int
    """The id of the `BeginObjectives`."""


class TryCondition(msgspec.Struct, frozen=True, tag="try-condition"):
    """Note that the test begins to try a condition of its own. The answer tells it the time."""

    timeout_s: Seconds


class Remark(msgspec.Struct, frozen=True, tag="remark"):
    """Report what is probably a mistake in the test, as a warning of the run."""

    text: str
    spoils_test: bool = False
    """Whether the mistake is certain, and the test's situation never happened."""


class BeginSharing(msgspec.Struct, frozen=True, tag="begin-sharing"):
    """Note that a fixture has set up a cluster, which several tests will now use."""


class BeginTest(msgspec.Struct, frozen=True, tag="begin-test"):
    """Begin the part of the next test that uses a shared cluster."""

    test: str
    """pytest's id of the test."""
    resumes_load: bool = False


class ResetHistory(msgspec.Struct, frozen=True, tag="reset-history"):
    """Note that the test has emptied the store, so that later operations are a new history."""


class Checkpoint(msgspec.Struct, frozen=True, tag="checkpoint"):
    """End one of the tests that share a cluster: heal its faults, and check what it has left."""

    allows_stopped: bool = False
    """Whether nodes may be stopped, since a teardown and another checkpoint follow."""
    only_heals: bool = False
    """Whether the test has failed, so that the nodes are only made fit for its teardown."""


class CheckpointResult(msgspec.Struct, frozen=True):
    """The value of the answer to a `Checkpoint`."""

    suspicion: str | None = None
    """Why the run should end here and be judged; None if it can serve the next test."""
    part: int | None = None
    """The position of the test among the `parts` of the transcript."""
    has_history: bool = False
    passed_checkers: list[str] = []
    doubts: dict[str, str] = {}
    """By checker, why the test would be unknown on a cluster of its own."""
    warnings: list[str] = []
    warning_rules: list[str] = []
    """The names of the rules that gave some of the warnings."""
    guards: list[str] = []
    """The probable mistakes that checkers have noticed."""
    faults: list[str] = []
    """The kind of each fault that took hold in the test's part."""
    outage_s: float | None = None
    objectives: list[ObjectiveResult] = []
    healed: list[str] = []
    """The ids of the faults that were still active."""


class End(msgspec.Struct, frozen=True, tag="end"):
    """Leave the block. A script without this step was interrupted."""

    error: str | None = None
    """The exception that ended the block, such as a failed assertion."""
    has_epilogue: bool = False
    """Whether only the judged part ends. Further steps follow after the final phase."""


ScriptStep = (
    Inject
    | InjectBriefly
    | AwaitFault
    | Heal
    | AwaitQuorum
    | Sleep
    | AwaitLeader
    | AwaitOperations
    | AwaitSettled
    | WatchLog
    | AwaitLog
    | Send
    | AwaitReply
    | BeginOperation
    | EndOperation
    | UseAddress
    | HostStep
    | DaemonStep
    | MessageStep
    | CrashStep
    | AwaitArmed
    | PauseLoad
    | ResumeLoad
    | EndPause
    | BeginObjectives
    | EndObjectives
    | TryCondition
    | Remark
    | BeginSharing
    | BeginTest
    | ResetHistory
    | Checkpoint
    | End
)


class SourceLine(msgspec.Struct, frozen=True):
    """A line of a test."""

    file: str
    number: int
    code: str

    def __str__(self) -> str:
        return f"{self.file}:{self.number}"


class Call(msgspec.Struct, frozen=True, omit_defaults=True):
    """A step, the line that asked for it, and what a replay must know about how it went."""

    step: ScriptStep
    line: SourceLine
    delay_s: Seconds = 0.0
    """The time from the last beginning or end of a step until this one."""
    nodes: tuple[str, ...] = ()
    """The nodes that the step told the test, such as the leader."""
    # A test may catch the error of a step and go on. The same failure must not spoil its replay.
    may_fail: bool = False
    """Whether a replay can be valid if the step fails, for example because it failed before."""
    id: int = 0
    """Tells the calls of a test apart. Scripts of tests that could not use threads have none."""
    beside: tuple[int, ...] = ()
    """The ids of the calls of other threads that were under way when this one began."""
    threads: int = 1
    """How many threads of the test could take steps at that time."""
    unrepeatable: str | None = None
    """Why a replay cannot repeat the step. It then skips the step, says so, and is not valid."""
    handling: str | None = None
    """The exception that the test was handling, as when it leaves the block of a fault."""


class Script(msgspec.Struct, frozen=True, kw_only=True):
    """The steps of one block. The plan of a test that is still running has none yet."""

    test: str
    """pytest's id of the test."""
    starts_load: bool = True
    """Whether the workload runs from the beginning. Otherwise the load starts paused."""
    calls: tuple[Call, ...] = ()
    stopped: tuple[str, ...] = ()
    """The nodes that do not start with the others; also roles, or "all"."""
    changes: SpecChanges | None = {}
    """How the test has changed the daemons before their start; None if it is yet to be asked."""
    subnet: Annotated[int, msgspec.Meta(ge=0, lt=1 << 16)] = 0
    """The number of the subnet of embedded hosts, whose addresses may be part of the calls."""
    line: SourceLine | None = None
    """Where the test has called `start`."""
    watches_messages: bool = False
    """Whether the nodes follow each connection from its start, for later steps with messages."""
    records_files: bool = False
    """Like `Plan.records_files`."""

    @property
    def has_load(self) -> bool:
        """Whether the workload runs at any time."""
        return self.starts_load or any(isinstance(call.step, ResumeLoad) for call in self.calls)

    @property
    def injects(self) -> list[Inject]:
        return [call.step for call in self.calls if isinstance(call.step, Inject)]

    @property
    def commands(self) -> list[RunCommand]:
        return [call.step for call in self.calls if isinstance(call.step, RunCommand)]


class StepStatus(StrEnum):
    """How a step ended."""

    DONE = "done"
    TIMED_OUT = "timed-out"
    FAILED = "failed"
    REFUSED = "refused"
    """The step made no sense, such as a fault of a node that does not exist. Nothing was done."""


class Answer(msgspec.Struct, frozen=True):
    """The result of a step, which the run sends to the test."""

    text: str = ""
    """The result or the error, in a few words for people."""
    status: StepStatus = StepStatus.DONE
    nodes: tuple[str, ...] = ()
    value: Any = None
    """What the call returns besides nodes, as JSON."""
    invoke_index: int | None = None
    """For an operation, its position in the journal."""
    now_s: float = 0.0
    """The time since the load began, divided by the cluster's pace."""
    call: int = 0
    """The id of the `Call`."""
    output: str = ""
    """For a command, its words and the end of its output, for reports."""
    guards: tuple[str, ...] = ()
    """The warnings that the run has added to its transcript since the last answer."""
    has_daemon_exited: bool = False
    """For a healing that has failed, as in `StepError`."""


class ClusterDescription(msgspec.Struct, frozen=True, kw_only=True):
    """What a run tells its test once the block can begin."""

    nodes: tuple[str, ...]
    client_nodes: tuple[str, ...]
    roles: dict[str, tuple[str, ...]]
    recovery_bound_s: float
    pace: float
    run_path: str = ""
    """The directory in which the run is stored."""
    peer_addresses: dict[str, str] = {}
    """By node, the address at which the other nodes and the run's clients reach it."""
    network: int | None = None
    """Identifies the network of the run's clients; None in the simulator."""
    secrets: tuple[str, ...] = ()
    """Those that the run knows, so that the test's process masks them too."""


class TakenStep(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One step as reports show it. Its times are those of the journal."""

    line: SourceLine
    begin_ns: int
    end_ns: int
    text: str = ""
    has_failed: bool = False
    injected: str | None = None
    """The id of the fault that the step injected."""
    healed: str | None = None
    """The id of the fault that the step healed."""
    invoke_index: int | None = None
    output: str = ""
    handling: str | None = None
    """These two are those of the `Answer` and of the `Call`."""


class RequiredBlock(msgspec.Struct):
    """The time in which a test required some objectives."""

    objectives: Objectives
    line: SourceLine
    begin_ns: int
    end_ns: int | None = None
    """None if it lasted until the end of the load."""


class TestPart(msgspec.Struct, kw_only=True):
    """The part of a run on a shared cluster that belongs to one test. Times are the journal's."""

    test: str
    """pytest's id of the test."""
    line: SourceLine
    begin_ns: int
    end_ns: int | None = None
    """None if the run ended within this test, whose verdict is then that of the run."""
    first_step: int = 0
    """The position of its first step in the transcript. Its steps go up to the next part's."""
    doubts: list[str] = []
    """Why the test would be unknown on a cluster of its own."""
    warnings: list[str] = []


class Transcript(msgspec.Struct, kw_only=True):
    """The record of how the steps of a script went."""

    steps: list[TakenStep] = []
    parts: list[TestPart] = []
    """Those of the tests that have shared the cluster, if any."""
    blocks: list[RequiredBlock] = []
    pauses_ns: list[tuple[int, int]] = []
    """The start and the end of each pause of the load."""
    duration_s: float = 0.0
    problem: str | None = None
    """Why the run did not test what the script describes. It cannot be valid then."""
    is_partial: bool = False
    """Whether the nodes may have been prepared for other faults than those of the judged steps:
    for an epilogue, or for tests of a shared cluster that did not run."""
    missed_situations: list[str] = []
    """What the test has set up, and then not tested. The checker `stats` reports these."""
    warnings: list[str] = []
    """What is probably a mistake in the test. A live test gets each as a guard."""
    stopped_nodes: list[str] = []
    """The nodes that the test has left stopped, and that need not serve in the end."""

    def to_value(self) -> Value:
        value: Value = msgspec.to_builtins(self)
        return value


def read_missed_situations(facts: Mapping[str, Value]) -> Sequence[str]:
    """Return a reason for each situation that a test's steps have set up, but not tested."""
    transcript = read_transcript(facts)
    return () if transcript is None else transcript.missed_situations


def read_history_resets(facts: Mapping[str, Value]) -> Sequence[int]:
    """Return the times at which a test began a new history."""
    return read_record(facts, HISTORY_RESETS, list[int], default=[])


def read_stopped_nodes(facts: Mapping[str, Value]) -> Sequence[str]:
    """Return the nodes that a test has never started, or has stopped for good."""
    transcript = read_transcript(facts)
    return () if transcript is None else transcript.stopped_nodes


def read_transcript(facts: Mapping[str, Value]) -> Transcript | None:
    """Return the transcript in the facts of a run; None if the run had no script."""
    if TRANSCRIPT not in facts:
        return None
    try:
        return msgspec.convert(facts[TRANSCRIPT], Transcript)
    except (msgspec.ValidationError, UsageError) as error:
        return Transcript(problem=f"the steps of the test in facts.json cannot be read: {error}")
