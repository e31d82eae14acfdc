"""Selects the content of a message diagram: messages and operations around an anomaly.

A diagram has a lane, which is a vertical line, for each node and client. A mark is a trace record
that proves the anomaly. The marks and the proof's operations make up the focus. A run has far more
messages than fit, so those are kept whose distance in time from the focus is smallest.
"""

import textwrap
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from splitbrain.core.evidence import Evidence, Message
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event, in_order
from splitbrain.engine.report.explanation.fault_events import fault_events
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.operation_times import end_ns
from splitbrain.engine.report.proof import ProofMark, proof_marks

MARGIN_NS = 20_000_000
"""The time shown around the focus. Distances are also compared in steps of this size."""
REACH_NS = 100_000_000
"""Maximum distance of messages from an anomaly if not all can be shown."""

NODE_LIMIT = 12
CLIENT_LIMIT = 7
MARK_LIMIT = 10
TITLE_LINES = 4
UNRELATED = 3
"""A factor that makes less relevant items seem farther from the focus, so that they are dropped
first. It applies to messages that involve no node of the proof, and to time after the anomaly."""

CLIENT_MESSAGES = ("request", "reply")


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The maximum number of items of each kind in a diagram."""

    messages: int
    operations: int
    faults: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MessageScene:
    """A time window of a run."""

    lanes: tuple[str, ...]
    """Nodes first, then the clients of the operations."""
    messages: tuple[Message, ...]
    operations: tuple[Operation, ...]
    faults: tuple[FaultLife, ...]
    events: tuple[Event, ...] = ()
    """The injections and healings of faults that lie in this window."""
    begin_ns: int
    end_ns: int
    origin_ns: int
    title: str = ""
    """The anomaly and its explanation."""
    marks: tuple[ProofMark, ...] = ()
    """Records that prove it."""
    left_out: tuple[tuple[str, int], ...] = ()
    """How many items of each kind in this window are not shown."""

    def begins_in(self, fault: FaultLife) -> bool:
        """Return whether a fault began in this window, and not before it."""
        return fault.earliest_ns > self.begin_ns

    def title_lines(self, glyphs: Glyphs, cells: int) -> list[str]:
        return glyphs.lines(self.title, cells, TITLE_LINES)

    def left_out_lines(self, glyphs: Glyphs, cells: int) -> list[str]:
        kinds = ", ".join(f"{count:,} {glyphs.text(kind, 24)}" for kind, count in self.left_out)
        return textwrap.wrap(f"not shown: {kinds}" if kinds else "", cells, break_on_hyphens=False)


def client_of(operation: Operation) -> str:
    """Return the client of an operation, as named by the simulator."""
    return f"p{operation.process}"


def message_label(message: Message) -> str:
    """Return the kind of a message, and whether it is a duplicate."""
    # The fate of a message that arrived is "delivered", followed by a note if it is a duplicate.
    duplicate = message.fate.removeprefix("delivered") if message.arrived_ns is not None else ""
    return f"{message.kind}{duplicate}"


def fault_label(fault: FaultLife) -> str:
    """Return the id of a fault, its kind and its variant."""
    return " ".join(filter(None, (fault.id, fault.shown_kind, fault.variant)))


def message_scene(
    evidence: Evidence, anomaly: Anomaly | None, *, limits: Limits, origin_ns: int | None
) -> MessageScene:
    """Select what to show: everything if the run is small, else what is nearest to the anomaly.

    If there are only a few operations all are shown; otherwise those that prove the anomaly, or the
    nearest ones. Proof without a time, such as the final content of a replica, selects the
    operations on its key.
    """
    all_operations = tuple(evidence.history or ())
    sent = evidence.messages or ()
    proof = proof_marks(anomaly, sent)
    marks = proof[:MARK_LIMIT]
    proof_operations = _select_proof(anomaly, marks, all_operations, limits.operations)
    focus = _Focus(marks, proof_operations)
    operations = _select_operations(all_operations, proof_operations, focus, limits.operations)
    lanes = (*_select_nodes(sent, focus.nodes), *dict.fromkeys(map(client_of, operations)))
    messages = _select_nearest(_select_drawable(sent, lanes, operations), focus, limits.messages)

    begin, end = _find_window(focus, operations, messages)
    account = Account.of(evidence)
    faults_in_window = [fault for fault in account.faults if fault.overlaps(begin, end)]
    faults = sorted(faults_in_window, key=focus.measure_fault)[: limits.faults]
    events = in_order(event for fault in faults for event in fault_events(account, fault))

    # Count what lies in the window, but was not selected.
    hidden_by_kind = Counter(
        item.kind for item in sent if arrival_ns(item) >= begin and item.sent_ns <= end
    )
    hidden_by_kind.subtract(item.kind for item in messages)
    operation_count = sum(item.start_ns <= end and end_ns(item) >= begin for item in all_operations)
    left_out = [
        ("other operations", operation_count - len(operations)),
        ("of the faults", len(faults_in_window) - len(faults)),
        ("of the proof", len(proof) - len(marks)),
        *sorted(hidden_by_kind.items()),
    ]
    return MessageScene(
        lanes=lanes,
        messages=messages,
        operations=operations,
        faults=tuple(fault for fault in faults_in_window if fault in faults),
        events=tuple(event for event in events if begin < event.time_ns <= end),
        begin_ns=begin,
        end_ns=end,
        origin_ns=begin if origin_ns is None else origin_ns,
        title="" if anomaly is None else f"{anomaly.name}: {anomaly.explanation}",
        marks=marks,
        left_out=tuple((what, count) for what, count in left_out if count > 0),
    )


def _select_proof(
    anomaly: Anomaly | None,
    marks: Sequence[ProofMark],
    all_operations: Sequence[Operation],
    limit: int,
) -> Sequence[Operation]:
    """Return the first `limit` operations of an anomaly's proof.

    A proof with neither operations nor marks has no time to focus on. In that case, return the last
    operations on the keys that its evidence names.
    """
    if anomaly is None:
        return ()
    operations = anomaly.operations[:limit]
    if operations or marks:
        return operations

    keys = [item["key"] for item in anomaly.evidence if isinstance(item, dict) and "key" in item]
    on_keys = [operation for operation in all_operations if operation.key in keys]
    return on_keys[-limit:]


def _find_window(
    focus: _Focus, operations: Sequence[Operation], messages: Sequence[Message]
) -> tuple[int, int]:
    """Return the beginning and the end of the shortest period that covers all of these."""
    periods = [(begin - MARGIN_NS, end + MARGIN_NS) for begin, end in focus.ranges]
    periods += [(item.start_ns - MARGIN_NS, end_ns(item) + MARGIN_NS) for item in operations]
    periods += [(message.sent_ns, arrival_ns(message)) for message in messages]
    if not periods:
        return 0, 0
    return min(begin for begin, _ in periods), max(end for _, end in periods)


class _Focus:
    """The time ranges and the nodes of an anomaly's proof.

    The `measure` methods return how far something is from the focus, in nanoseconds. Time after a
    range counts `UNRELATED` times as much as time before it, and an overlap has the distance 0.
    """

    def __init__(self, marks: Sequence[ProofMark], operations: Sequence[Operation]) -> None:
        self.ranges = [(mark.time_ns, mark.time_ns) for mark in marks]
        self.ranges += [(item.start_ns, end_ns(item)) for item in operations]
        nodes = [mark.node for mark in marks] + [item.node for item in operations if item.node]
        self.nodes = tuple(dict.fromkeys(nodes))[:NODE_LIMIT]

    def measure_period(self, begin_ns: int, end_ns: int) -> int:
        """Return the distance from the nearest time range; 0 if there is none."""
        return min(
            (max(first - end_ns, UNRELATED * (begin_ns - last), 0) for first, last in self.ranges),
            default=0,
        )

    def measure_message(self, message: Message) -> int:
        """Return the distance of a message; 0 for messages between a client and a node."""
        if message.kind in CLIENT_MESSAGES:
            return 0
        involves_proof_node = message.sender in self.nodes or message.receiver in self.nodes
        focus_distance_ns = self.measure_period(message.sent_ns, arrival_ns(message))
        return focus_distance_ns if involves_proof_node else UNRELATED * focus_distance_ns

    def measure_fault(self, fault: FaultLife) -> int:
        ends = [time_ns for time_ns in (fault.active_ns, fault.healed_ns) if time_ns is not None]
        return min((self.measure_period(time_ns, time_ns) for time_ns in ends), default=0)


def _select_operations(
    all_operations: Sequence[Operation],
    proof_operations: Sequence[Operation],
    focus: _Focus,
    limit: int,
) -> tuple[Operation, ...]:
    """Select all operations if they fit, or else those of the proof, or else the nearest."""

    def focus_distance_ns(item: Operation) -> int:
        return focus.measure_period(item.start_ns, end_ns(item))

    if len(all_operations) <= limit and len(set(map(client_of, all_operations))) <= CLIENT_LIMIT:
        return tuple(all_operations)
    candidates = proof_operations or sorted(
        (item for item in all_operations if focus_distance_ns(item) <= MARGIN_NS),
        key=focus_distance_ns,
    )
    kept: list[Operation] = []
    clients = set[str]()
    for item in candidates:
        if len(kept) < limit and len(clients | {client_of(item)}) <= CLIENT_LIMIT:
            kept.append(item)
            clients.add(client_of(item))
    return tuple(sorted(kept, key=lambda item: item.invoke_index))


def _select_nodes(messages: Iterable[Message], preferred: Collection[str]) -> Iterator[str]:
    """Return the nodes sorted by name; if there are too many, prefer those in `preferred`."""
    nodes = set(preferred)
    for item in messages:
        # The sender of a request and the receiver of a reply are clients, not nodes.
        if item.kind != "request":
            nodes.add(item.sender)
        if item.kind != "reply":
            nodes.add(item.receiver)
    kept = sorted(nodes, key=lambda name: (name not in preferred, len(name), name))[:NODE_LIMIT]
    return iter(sorted(kept, key=lambda name: (len(name), name)))


def _select_drawable(
    messages: Iterable[Message], lanes: Collection[str], operations: Sequence[Operation]
) -> list[Message]:
    """Return the messages between lanes; for clients only those of operations that are shown."""

    def belongs(message: Message, operation: Operation) -> bool:
        ended = operation.end_ns is not None and message.sent_ns > operation.end_ns
        is_client = client_of(operation) in (message.sender, message.receiver)
        return is_client and operation.start_ns <= message.sent_ns and not ended

    return [
        item
        for item in messages
        if item.sender in lanes
        and item.receiver in lanes
        and (item.kind not in CLIENT_MESSAGES or any(belongs(item, shown) for shown in operations))
    ]


def _select_nearest(messages: Sequence[Message], focus: _Focus, limit: int) -> tuple[Message, ...]:
    """Return at most `limit` messages, preferring those nearest to the focus.

    Among messages at a similar distance, rare kinds are preferred to frequent ones like heartbeats.
    """
    if len(messages) <= limit:
        return tuple(messages)
    frequencies = Counter(map(_frequency_group, messages))

    def rank(item: Message) -> tuple[int, int, int, int]:
        distance_ns = focus.measure_message(item)
        return (
            distance_ns // MARGIN_NS,
            frequencies[_frequency_group(item)],
            distance_ns,
            -item.number,
        )

    near = [item for item in messages if focus.measure_message(item) <= REACH_NS]
    return tuple(sorted(sorted(near, key=rank)[:limit], key=lambda item: item.number))


def _frequency_group(message: Message) -> tuple[str, ...]:
    """Return the group in which a message is counted: its kind, or for clients the connection."""
    if message.kind in CLIENT_MESSAGES:
        return message.sender, message.receiver
    return (message.kind,)


def arrival_ns(message: Message) -> int:
    """Return when a message arrived, or when it was sent if it never did."""
    return message.sent_ns if message.arrived_ns is None else message.arrived_ns
