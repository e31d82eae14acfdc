"""The evidence of a run, which its checkers judge.

Evidence is the history, the other records of the journal, and what was collected from the nodes.
Before its load, a run records which evidence it must leave (`ExpectedEvidence`).
`core/missing_evidence.py` compares the two, so that a run which lost some of it is never valid.

The module begins with the names of the facts that a run records. Then come the kinds of evidence,
the class `Evidence` that holds them, and the functions that build it from a journal.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import chain, count
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.journal import (
    ClockSample,
    Complete,
    FaultEvent,
    Header,
    Invoke,
    Note,
    Observe,
    Phase,
    Record,
)
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, require_value

if TYPE_CHECKING:
    from splitbrain.core.history import History

    type UnlessNeeded = Any
    """Read `X | UnlessNeeded` as `X | None`. A checker always gets the evidence that it `needs`,
    so this alias keeps type checkers from demanding a test for None before each use."""
else:
    UnlessNeeded = None


# The names under which a run writes facts. `Facts` reads them.
VERSION_FACT = "system_version"
"""The name of the fact that records what `System.version` returned."""
LEFTOVER_FACT = "leftover"
"""The fact that names old data which existed before the run, and which the daemons have used."""
DISTURBED_FACT = "disturbed"
"""The fact that says how splitbrain itself may have harmed the daemons, beyond its faults."""
REFUSED_CALL_FACT = "refused_call"
"""The fact that names a daemon's call which the file system for disk faults does not support."""
PLAN_WARNINGS = "plan_warnings"
"""The name of the fact that lists the warnings from before the run, if there were any."""
READY_TIMES_FACT = "ready_s"
"""The name of the fact that records how many seconds each node took to be ready."""
OVERTIME_FACT = "overtime_s"
"""The name of the fact that records for how many seconds the load went on after its time limit."""
CLIENTS_FACT = "clients"
"""The fact with the number of client workers ("concurrency"), and the "nodes" to which they were
assigned in turn. The history does not show that, since an operation names the node that
answered."""
LOG_LENGTHS = "log_lengths"
"""The fact with the number of lines of each log, by "node/daemon", before daemons were stopped."""
OLD_DATA = "old_data"
"""The fact that a user's workload ran on a system that may have had data of earlier runs."""
ADDED_OPERATIONS = "added_operations"
"""The name of the fact with the operations that a run added to those of its workload."""
NO_WORKLOAD = "no_workload"
"""The fact that is set if the only operations of a run are those that its test has recorded."""
OWN_CLIENTS = "own_clients"
"""The fact that is set if operations can succeed without reaching the system, as a user's test
commands can."""
LEAVE_OPERATION = "leave_operation"
"""The fact that names the workload's operation which takes a node out of service. The key of such
an operation is the node."""
FINAL_READ_NAME_FACT = "own_read"
"""The name of the fact that has a workload's `final_read`, if that is not "read"."""
RETRIES_FACT = "retries"
"""The fact that is present if the final phase retries the operations that have not worked since
healing. Its field `timeout_s` is the timeout of operations."""
MACHINE = "machine"
"""The name of the fact that identifies the emulated machine of a run: the hashes of its image and
of splitbrain's sources in it, and when it was made."""


class Need(StrEnum):
    """The kinds of evidence.

    HISTORY: the operations. OBSERVATIONS: messages pushed to subscribers. FAULTS: the states of
    each fault. PHASES: the phases of the run. CLOCKS: measured clock offsets. TRACES: the nodes'
    traces. DUMPS: the final content of the replicas. LOGS: the daemons' logs.
    """

    HISTORY = "history"
    OBSERVATIONS = "observations"
    FAULTS = "faults"
    PHASES = "phases"
    CLOCKS = "clocks"
    TRACES = "traces"
    DUMPS = "dumps"
    LOGS = "logs"


@dataclass(frozen=True, slots=True, kw_only=True, weakref_slot=True)
class Trace:
    """The trace that one node wrote."""

    node: str
    records: Sequence[Mapping[str, Value]]
    """JSON objects in the order of the file. Those of a stored trace are read on each use."""
    gaps: tuple[str, ...] = ()
    """One line for each place where records are missing or cannot be read."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Log:
    """The log of one daemon."""

    node: str
    daemon: str
    text: str
    """The content of the log, or only a part if it exceeds 16 MiB. Bytes that are not valid UTF-8
    are decoded as Latin-1."""
    truncated: bool = False
    """Whether `text` is only a part of the log."""
    whole: Iterable[str] | None = None
    """The whole of a long log, in pieces that are read on each use; then `text` is its end."""
    original: bytes | None = field(default=None, compare=False, repr=False)
    """The bytes of `text` if they are not UTF-8, so that the log is stored as it was written."""

    @property
    def is_cut(self) -> bool:
        """Whether the end of the log is lost. A `truncated` log may be complete in `whole`."""
        return self.truncated and self.whole is None

    def pieces(self) -> Iterable[str]:
        """Return all that was collected, in pieces; only very long lines span several."""
        return (self.text,) if self.whole is None else self.whole


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedLog:
    """The log of a daemon, identified as in `Log`."""

    node: str
    daemon: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedEvidence:
    """The evidence that a run must leave, recorded before its load and compared at every check."""

    nodes: tuple[str, ...] = ()
    traces: tuple[str, ...] = ()
    """The nodes that write a trace."""
    logs: tuple[ExpectedLog, ...] = ()
    dumps: bool = False
    """Whether replicas can be dumped."""
    checkers: tuple[str, ...] = ()
    """The names of the run's checkers."""
    faults: tuple[str, ...] = ()
    """The ids of the planned faults."""
    marks_exits: bool = False
    """Whether only the harness restarts daemons, and says in their logs when they exit."""

    def to_value(self) -> Value:
        """Return the expectation as JSON."""
        return require_value(msgspec.to_builtins(self))

    @classmethod
    def from_value(cls, value: Value) -> ExpectedEvidence:
        """Read the expectation from JSON; fields of newer versions are ignored.

        Raises: UsageError when the value is something else.
        """
        try:
            return msgspec.convert(value, cls)
        except msgspec.ValidationError as error:
            raise UsageError(f"the expected evidence of the run cannot be read: {error}") from error


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """One message of a run, for diagrams.

    boot_ns, wall_ns: the clocks of the sending node, as in its trace.
    """

    number: int
    """The position of the message in the order of sending."""
    sender: str
    receiver: str
    kind: str
    """The system's name for it; "request" and "reply" between clients and nodes."""
    sent_ns: int
    arrived_ns: int | None
    """None if it never arrived."""
    fate: str
    """Whether the message was delivered, possibly as a duplicate, or else why not."""
    boot_ns: int | None = None
    wall_ns: int | None = None

    def to_value(self) -> Value:
        value: Value = msgspec.to_builtins(self)
        return value

    @classmethod
    def from_value(cls, value: Value) -> Message:
        """Read a message from JSON. Raises: ValueError when it is something else."""
        return msgspec.convert(value, cls)


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What checkers judge. None means that this kind of evidence is missing, not that it is empty.

    faults, phases, clocks, notes: the journal's records, each with its index in the journal.
    """

    history: History | UnlessNeeded = None
    observations: tuple[tuple[int, Observe], ...] | UnlessNeeded = None
    """Messages pushed to subscribers, each with its index in the journal."""
    faults: tuple[tuple[int, FaultEvent], ...] | UnlessNeeded = None
    phases: tuple[tuple[int, Phase], ...] | UnlessNeeded = None
    clocks: tuple[tuple[int, ClockSample], ...] | UnlessNeeded = None
    notes: tuple[tuple[int, Note], ...] = ()
    traces: Mapping[str, Trace] | UnlessNeeded = None
    """The trace of each node."""
    dumps: Mapping[str, Value] | UnlessNeeded = None
    """By node, what the system's `dump` returned."""
    logs: tuple[Log, ...] | UnlessNeeded = None
    """The logs of all daemons."""
    messages: tuple[Message, ...] | None = None
    """All messages that were sent, if a simulator kept them."""
    epoch_ns: int | None = None
    """The wall-clock time when the run's clock was at 0, None if it was not recorded."""
    facts: Mapping[str, Value] = field(default_factory=dict)
    """Values declared for checkers, such as initial values, quorum sizes, guarantees and bounds."""
    expected: ExpectedEvidence | None = None
    """The evidence that the run had to leave; None for files, and for runs of releases that did not
    record it."""
    changed_files: Mapping[str, str] = field(default_factory=dict)
    """Stored files that were cut or changed since the run, each with a description of the
    difference."""
    knows_servers: bool = False
    """Whether clients reported which node answered. If not, `Operation.node` is the node that was
    assigned to the client, although the client may have talked to another one."""
    fixed_origin_ns: int | None = None
    """The `origin_ns` of the whole history, if `history` is only a part of it."""

    def with_history(self, history: History) -> Evidence:
        """Return the evidence with a part of its history. Times keep their origin."""
        return replace(self, history=history, fixed_origin_ns=self.origin_ns)

    def missing(self, needs: Iterable[Need]) -> tuple[Need, ...]:
        """Return the kinds of evidence among `needs` that are missing."""
        return tuple(sorted(need for need in needs if getattr(self, need.value) is None))

    def phase_start_ns(self, name: str) -> int | None:
        """Return when a phase began, on the controller's monotonic clock; None if it never did."""
        return next((phase.time_ns for _, phase in self.phases or () if phase.name == name), None)

    @property
    def settled(self) -> bool:
        """Whether the system had finished its background work, as far as the run could see."""
        # A run records this in its phases. A history file can only state it as a fact.
        reports = [phase.settled for _, phase in self.phases or () if phase.settled is not None]
        has_settled = all(reports) if reports else Facts(self.facts).is_settled
        # `is_draining` means that background work still went on when the run stopped waiting.
        return has_settled and not Facts(self.facts).is_draining

    @property
    def origin_ns(self) -> int | None:
        """The zero of the times in reports: the start of the main phase, or of the history."""
        if self.fixed_origin_ns is not None:
            return self.fixed_origin_ns
        main_ns = self.phase_start_ns("main")
        if main_ns is None and self.history is not None and len(self.history):
            return int(self.history.start_ns[0])
        return main_ns


def from_history(history: History, **facts: Value) -> Evidence:
    """Return evidence that holds only a history."""
    return Evidence(history=history, facts=facts)


def from_journal(
    records: Iterable[Record], join: Callable[[Iterable[History]], History] | None = None
) -> Evidence:
    """Build evidence from a journal; operations that never completed become INFO.

    join: combines the chunks of the history into one. The default is `join_history_parts`.
    Raises: MalformedHistoryError when the records break a rule of histories.
    """
    return GrowingEvidence(join).add_records(records)


class GrowingEvidence:
    """Builds evidence from a journal that is still being written.

    Each call of `add_records` takes the records since the previous call, and returns all evidence
    so far. Call it only when no operation is open: an open one is taken as never completed.

    join: combines the chunks of the history into one. The default is `join_history_parts`.
    """

    def __init__(self, join: Callable[[Iterable[History]], History] | None = None) -> None:
        self._join = join
        self._indexes = count()
        """Numbers the records, across all calls."""
        self._history: History | None = None
        """The operations of all previous calls."""
        self._other_records: list[tuple[int, Record]] = []
        self._knows_servers = False
        """Whether any completion has named the node that answered."""

    def add_records(self, records: Iterable[Record]) -> Evidence:
        """Return the evidence with these further records. Raises: MalformedHistoryError."""
        from splitbrain.core.history import build_history_parts, join_history_parts  # noqa: PLC0415 - numpy is slow to import

        earlier_parts = [self._history] if self._history else []
        new_parts = build_history_parts(self._pair_records(records))
        join = self._join or join_history_parts
        self._history = join(chain(earlier_parts, new_parts))

        evidence = from_columns(self._history, self._other_records)
        return replace(evidence, knows_servers=self._knows_servers)

    def forget(self) -> None:
        """Leave the records so far out of later evidence, except the header and the phases."""
        self._history = None
        self._other_records = [
            it for it in self._other_records if isinstance(it[1], Header | Phase)
        ]

    def _pair_records(self, records: Iterable[Record]) -> Iterator[Operation]:
        """Pair each invocation with its completion, and yield the operations.

        Operations that never completed come last. All other records go to `_other_records`.
        """
        open_invokes: dict[int, Invoke] = {}
        for record, index in zip(records, self._indexes, strict=False):
            if isinstance(record, Invoke):
                open_invokes[index] = record
            elif isinstance(record, Complete):
                invoke = open_invokes.pop(record.invoke, None)
                if invoke is None:
                    message = f"a completion names record {record.invoke}, which is not open"
                    raise MalformedHistoryError(message, operation=index)
                if record.served_by:
                    self._knows_servers = True
                yield operation_from_records(record.invoke, invoke, (index, record))
            else:
                self._other_records.append((index, record))
        for index, invoke in open_invokes.items():
            yield operation_from_records(index, invoke, None)


def from_columns(history: History, others: Iterable[tuple[int, Record]]) -> Evidence:
    """Build evidence from a history and the other records of its journal, each with its index."""
    by_kind: dict[type, list[tuple[int, Any]]] = {}
    for index, record in others:
        by_kind.setdefault(type(record), []).append((index, record))

    def select[R: Record](kind: type[R]) -> tuple[tuple[int, R], ...]:
        return tuple(by_kind.get(kind, ()))

    phases = select(Phase)
    expected = next((phase.expected for _, phase in phases if phase.expected is not None), None)
    return Evidence(
        epoch_ns=_compute_epoch_ns(header for _, header in select(Header)),
        history=history,
        observations=select(Observe),
        faults=select(FaultEvent),
        phases=phases,
        clocks=select(ClockSample),
        notes=select(Note),
        expected=None if expected is None else ExpectedEvidence.from_value(expected),
    )


def _compute_epoch_ns(headers: Iterable[Header]) -> int | None:
    """Return the wall-clock time at which the run's clock was 0, if a header has both clocks."""
    for header in headers:
        if header.wall_s:
            return int(header.wall_s * 1e9) - header.time_ns
    return None


def operation_from_records(
    index: int, invoke: Invoke, completed: tuple[int, Complete] | None
) -> Operation:
    """Build an operation from its records, each with its index; INFO if it never completed."""
    complete_index, completion = completed or (None, None)
    return Operation(
        process=invoke.process,
        session=invoke.session,
        f=invoke.f,
        node=(completion.served_by if completion and completion.served_by else invoke.node),
        key=invoke.key,
        argument=invoke.argument,
        invoke_index=index,
        start_ns=invoke.time_ns,
        complete_index=complete_index,
        outcome=Outcome(completion.outcome) if completion else Outcome.INFO,
        result=completion.result if completion else None,
        applied=completion.applied if completion else True,
        version=completion.version if completion else None,
        end_ns=completion.time_ns if completion else None,
        error=completion.error if completion else None,
    )
