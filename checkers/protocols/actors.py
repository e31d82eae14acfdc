"""Guarantees of an actor system, checked against the traces that its nodes wrote.

A message is handled at most once. Messages from one actor to another are handled in the order sent.
An actor handles one message at a time, and none after it was stopped (Agha 1986). A request ends
exactly once, with an answer or a timeout.

A failure has the effect that the supervisor's strategy defines, children are stopped before their
parents, and a watcher is notified once when the watched actor is gone, and only then (Armstrong
2003). Timestamps are compared only within the trace of one node, so clocks need not agree.
reference/actors/README.md has the format of the traces.

An actor is named by its *path*, below that of its parent. A *life* is one actor from its start to
its stop, including restarts. An *ask* is a message that expects an answer by a deadline. A
*directive* is what a supervisor does about a failed child. A *notice* tells a watcher that the
watched actor has stopped. A *dead letter* is a message that could not be delivered.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, cast

from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector, unsettled_reason
from splitbrain.core.evidence import Evidence, Need, Trace
from splitbrain.core.verdict import Verdict

type Record = dict[str, Any]

type Identifier = tuple[str, int, int]
"""Names a message, life, ask or watch: the node that made it, the number of that node's boot, and a
serial number."""

_DIRECTIVES = ("resume", "restart", "stop", "escalate")


class Actors(DataclassChecker):
    """Checker for traces in the format of system_under_test/reference/actors/README.md."""

    name = "actors"
    needs = frozenset({Need.TRACES})

    def check(self, evidence: Evidence) -> Verdict:
        """Check every guarantee. Traces with gaps are left out."""
        findings = AnomalyCollector()
        complete: dict[str, Trace] = {}
        for node, trace in sorted((evidence.traces or {}).items()):
            findings.reasons += [f"the trace of {node}: {gap}" for gap in trace.gaps]
            if not trace.gaps:
                complete[node] = trace

        traces = complete.values()
        senders = {
            _read_id(record, "id"): str(record["sender"])
            for record in _list_records(traces, "sent")
        }
        nodes = {node: _Node(findings, senders) for node in complete}
        for node, trace in complete.items():
            for record in _list_records([trace]):
                nodes[node].process(record)

        notified_watches = _check_notices(traces, nodes, findings)
        # Before the system has settled, a notice may still be on its way.
        if unsettled_reason(evidence) is None:
            _check_missing_notices(traces, nodes, notified_watches, findings)

        handled = sum(len(node.handled) for node in nodes.values())
        return findings.verdict(
            handled,
            "no actor ever handled a message",
            handled=handled,
            lives=sum(len(node.lives) for node in nodes.values()),
            dead_letters=len(_list_records(traces, "dead-letter")),
            failures=len(_list_records(traces, "failed")),
            notices=len(_list_records(traces, "notified")),
        )


def _read_id(record: Record, name: str) -> Identifier:
    node, boot_number, number = record[name]
    return node, boot_number, number


def _format_id(identifier: Identifier) -> str:
    return ".".join(map(str, identifier))


def _list_records(traces: Iterable[Trace], event: str | None = None) -> list[Record]:
    records = (cast("Record", record) for trace in traces for record in trace.records)
    return [record for record in records if event is None or record["event"] == event]


def _check_notices(
    traces: Iterable[Trace], nodes: Mapping[str, _Node], findings: AnomalyCollector
) -> set[Identifier]:
    """Check that no notice is repeated or false, and return the watches that got one."""
    notices: dict[Identifier, Record] = {}
    for record in _list_records(traces, "notified"):
        target = record["target"]
        first = notices.setdefault(_read_id(record, "watch"), record)
        if first is not record:
            findings.add(
                "notified-twice",
                f"{record['path']} was notified twice of the termination of {target}: a watch ends "
                "with its notice",
                (first, record),
            )
        if record["target_life"] and _find_fate(nodes, _read_id(record, "target_life")) == "alive":
            findings.add(
                "false-notice",
                f"{record['path']} was notified of the termination of {target}, which is alive",
                (record,),
            )
    return set(notices)


def _check_missing_notices(
    traces: Iterable[Trace],
    nodes: Mapping[str, _Node],
    notified_watches: set[Identifier],
    findings: AnomalyCollector,
) -> None:
    """Check that each watcher that is still alive was notified if its target has ended."""
    for record in _list_records(traces, "watched"):
        target = _read_id(record, "target_life")
        if _read_id(record, "watch") in notified_watches:
            continue
        watcher = _read_id(record, "life")
        if _find_fate(nodes, watcher) == "alive" and _find_fate(nodes, target) == "ended":
            findings.add(
                "missing-notice",
                f"{record['path']} was never notified of the termination of {record['target']}, "
                f"life {_format_id(target)}",
                (record,),
            )


def _find_fate(
    nodes: Mapping[str, _Node], life: Identifier
) -> Literal["alive", "ended", "unknown"]:
    """Return the state of a life at the end of its node's trace."""
    node_name, boot_number, _ = life
    node = nodes.get(node_name)
    if node is None or life not in node.lives:
        return "unknown"
    has_node_restarted = boot_number != node.boot_number
    if has_node_restarted or node.lives[life].stopped is not None:
        return "ended"
    return "alive"


@dataclass(slots=True, kw_only=True)
class _Life:
    """One life of an actor."""

    path: str
    started: Record
    stopped: Record | None = None
    waiting: dict[Identifier, bool] = field(default_factory=dict)
    """Messages delivered and not yet handled, and whether the actor sent them itself."""
    in_progress: dict[Identifier, Record] = field(default_factory=dict)
    """Messages whose handling has begun and not ended."""
    last_handled: dict[str, tuple[Identifier, Record]] = field(default_factory=dict)
    """By sender, its last message that was handled."""
    open_failure: Record | None = None
    """The record of a failure whose directive was not yet carried out."""
    restarts: list[int] = field(default_factory=list)
    """Times of the restarts that count towards the limit."""

    def count_failure(self, record: Record, boot: Record) -> str:
        """Record a failure, and return the directive that the supervisor should choose for it.

        `boot` is the node's boot record, which says how many restarts are allowed in what period.
        """
        failure = record["failure"]
        at_ns = record["at_ns"]

        # A failure that names a directive gets it. Any other leads to a restart, and too many
        # restarts within the period lead to a stop.
        directive = failure if failure in _DIRECTIVES else "restart"
        if directive == "restart":
            since_ns = at_ns - boot["restart_within_ns"]
            self.restarts = [*(ns for ns in self.restarts if ns > since_ns), at_ns]
            if len(self.restarts) > boot["restart_limit"]:
                return "stop"
        return directive


class _Node:
    """Processes the records of a node in order, and finds violations.

    senders: by message, the path of the actor that sent it. It is "" if no actor did.
    """

    def __init__(self, findings: AnomalyCollector, senders: Mapping[Identifier, str]) -> None:
        self.lives: dict[Identifier, _Life] = {}
        self.boot_number = 0
        """The number of the node's current boot."""
        self.handled: dict[Identifier, Record] = {}
        self._alive: dict[str, _Life] = {}
        self._findings = findings
        self._senders = senders
        self._boot: Record = {}
        """The latest boot record, which has the node's options."""
        self._last_ends: dict[str, Record] = {}
        """By path, the `end` record of the last message that the actor finished handling. It has
        the version that the actor's state had reached."""
        self._open_asks: dict[Identifier, Record] = {}
        """The asks of this boot that have not ended."""
        self._unchecked_asks: deque[Record] = deque()
        """The asks whose deadline has not been checked yet, the oldest first."""

    def process(self, record: Record) -> None:
        """Pass a record to the method `_on_EVENT`. Events without one are ignored."""
        method = getattr(self, f"_on_{str(record['event']).replace('-', '_')}", None)
        if method is not None:
            method(record)

    def _get_life(self, record: Record) -> _Life:
        return self.lives[_read_id(record, "life")]

    # -- lives

    def _on_boot(self, record: Record) -> None:
        self._boot = record
        self.boot_number = record["start"]
        self._alive.clear()
        self._open_asks.clear()
        self._unchecked_asks.clear()

    def _on_started(self, record: Record) -> None:
        path = record["path"]
        other = self._alive.get(record["path"])
        if other is not None:
            self._findings.add(
                "two-under-one-name",
                f"{path} was started while another actor with this path was alive",
                (other.started, record),
            )

        last_end = self._last_ends.get(path)
        # A path begins with the kind of its actor, as in "counter/7".
        kind, _, _ = path.partition("/")
        if last_end and kind in self._boot["persisted"] and record["version"] < last_end["version"]:
            self._findings.add(
                "forgotten-state",
                f"{path} began with version {record['version']} of its state, although it had "
                f"reached {last_end['version']}: the state of {kind} persists",
                (last_end, record),
            )

        life = _Life(path=path, started=record)
        self.lives[_read_id(record, "life")] = self._alive[path] = life

    def _on_restarted(self, record: Record) -> None:
        self._get_life(record).open_failure = None

    def _on_stopped(self, record: Record) -> None:
        life = self._get_life(record)
        life.stopped = record
        life.open_failure = None
        if self._alive.get(life.path) is life:
            del self._alive[life.path]
        for path, child in self._alive.items():
            if path.startswith(f"{life.path}/"):
                self._findings.add(
                    "parent-stopped-first",
                    f"{life.path} was stopped while its child {path} was alive: children are "
                    "stopped before their parents",
                    (child.started, record),
                )

    # -- messages

    def _on_delivered(self, record: Record) -> None:
        life = self._get_life(record)
        life.waiting[_read_id(record, "id")] = record["own"]

        # Messages that an actor sends to itself do not count towards the limit of its mailbox.
        waiting = sum(not is_own_message for is_own_message in life.waiting.values())
        if not record["own"] and waiting > self._boot["mailbox"]:
            self._findings.add(
                "mailbox-overflow",
                f"{waiting} messages wait for {life.path}, whose mailbox holds "
                f"{self._boot['mailbox']}",
                (record,),
            )

    def _on_dead_letter(self, record: Record) -> None:
        life = self._alive.get(record["to"])
        if life is not None:
            life.waiting.pop(_read_id(record, "id"), None)

    def _on_begin(self, record: Record) -> None:
        """Check that an actor may begin to handle a message."""
        message = _read_id(record, "id")
        life = self._get_life(record)
        life.waiting.pop(message, None)
        first_begin = self.handled.setdefault(message, record)
        if first_begin is not record:
            self._findings.add(
                "handled-twice",
                f"{life.path} handled the message {_format_id(message)} twice: delivery is at "
                "most once",
                (first_begin, record),
            )
        if life.stopped is not None:
            self._findings.add(
                "handled-after-stop",
                f"{life.path} handled the message {_format_id(message)} after it was stopped",
                (life.stopped, record),
            )
        for other, begun in life.in_progress.items():
            self._findings.add(
                "overlapping-handling",
                f"{life.path} began to handle the message {_format_id(message)} before it had "
                f"finished {_format_id(other)}: an actor handles one at a time",
                (begun, record),
            )
        if life.open_failure is not None:
            self._findings.add(
                "directive-ignored",
                f"{life.path} failed with the directive {life.open_failure['directive']}, and "
                "continued as it was",
                (life.open_failure, record),
            )

        life.in_progress[message] = record
        self._check_order(life, message, record)
        self._check_ask_deadlines(record)

    def _check_order(self, life: _Life, message: Identifier, record: Record) -> None:
        """Check that the messages of one sender are handled in order, as long as both live."""
        sender = self._senders.get(message)
        if not sender:
            return
        previous = life.last_handled.get(sender)
        life.last_handled[sender] = message, record
        if previous is None:
            return

        previous_message, previous_record = previous
        previous_node, previous_boot, previous_serial = previous_message
        node, boot, serial = message
        # Serial numbers show the order of sending only within one boot of one node.
        if node == previous_node and boot == previous_boot and serial < previous_serial:
            self._findings.add(
                "reordered",
                f"{life.path} handled {_format_id(previous_message)} before {_format_id(message)}, "
                f"although {sender} had sent them in the opposite order",
                (previous_record, record),
            )

    def _on_end(self, record: Record) -> None:
        self._get_life(record).in_progress.pop(_read_id(record, "id"), None)
        self._last_ends[record["path"]] = record

    # -- supervision

    def _on_failed(self, record: Record) -> None:
        life = self._get_life(record)
        directive = record["directive"]
        expected = life.count_failure(record, self._boot)
        # After "resume" the actor simply goes on. After any other directive, it must be restarted
        # or stopped before it handles another message.
        life.open_failure = record if directive in ("restart", "stop", "escalate") else None
        if directive != expected:
            has_ignored_limit = expected == "stop" and directive == "restart"
            self._findings.add(
                "restart-limit-ignored" if has_ignored_limit else "wrong-directive",
                f"{life.path} failed ({record['failure']}): the directive was {directive}, but by "
                f"the strategy of its supervisor it is {expected}",
                (record,),
            )

    # -- asks

    def _on_asked(self, record: Record) -> None:
        self._open_asks[_read_id(record, "ask")] = record
        self._unchecked_asks.append(record)

    def _on_resolved(self, record: Record) -> None:
        ask = _read_id(record, "ask")
        if self._open_asks.pop(ask, None) is None:
            self._findings.add(
                "answered-twice",
                f"the ask {_format_id(ask)} ended twice: it is answered once, or times out",
                (record,),
            )

    def _check_ask_deadlines(self, record: Record) -> None:
        """Check that every ask whose deadline has passed at a record has ended."""
        while self._unchecked_asks and self._unchecked_asks[0]["due_ns"] < record["at_ns"]:
            asked = self._unchecked_asks.popleft()
            ask = _read_id(asked, "ask")
            if self._open_asks.get(ask) is asked:
                self._findings.add(
                    "unanswered-ask",
                    f"the ask {_format_id(ask)} was neither answered, nor did it time out",
                    (asked, record),
                )
