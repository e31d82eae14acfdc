"""Which replicas took part in a quorum write or read, and what each of them held.

The picture is taken from traces in the format of the reference store. They identify a version of a
key by its *dot*: the pair of the writer's name and that writer's counter. The picture shows the
version's value if an "acked" record has it, and otherwise the dot.

The coordinator is the node that performs an operation for a client. It records "acked" for a write
and "answered" for a read. A replica records "stored" when its versions of a key change, and
"buried" when it removes a tombstone. Siblings are concurrent versions of one key. A hint is a copy
that a node keeps for a replica that cannot be reached.

A picture is a table in the report of an anomaly. `read_picture` has a column for each of the last
few operations. `write_picture` follows one write, here a 5 that was lost:

    replica  write of 5           held then  held at the end
    n1       acknowledged         5          4
    n2       sent, no answer yet  4          4
"""

from collections.abc import Iterable, Sequence
from math import inf
from typing import Any, Final, NamedTuple

import msgspec

from splitbrain.analysis.trace_events import event_of
from splitbrain.core.facts import Facts
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, same
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, mark_cell, nodes_shown
from splitbrain.engine.report.pictures.versions import VectorClock, told_apart, write_id

VALUE_LIMIT = 18
QUORUMS_SHOWN = 3
VERSIONS_SHOWN = 3
COLUMN_WIDTH = 21
"""If no entry is wider than this, the table fits into 80 characters. Otherwise only the last two
operations are shown."""

_EMPTY_CLOCKS = (None, VectorClock({}))
type _Version = tuple[str, int, int]
"""The two parts of a dot, and a timestamp."""
_AT_END: Final = None
"""Given instead of a time to mean the end of the run."""


def _get_dot(version: _Version) -> tuple[str, int]:
    return version[:2]


class _Arrival(NamedTuple):
    """The moment at which a replica stored a version that it did not have."""

    time_ns: int
    node: str
    version: _Version


class _Record(msgspec.Struct):
    """A record `stored`, `buried`, `acked`, `answered` or `boot`."""

    event: str
    node: str = ""
    key: Any = None
    value: Any = None
    deleted: bool = False
    dot: tuple[str, int] | None = None
    """The version that a write created. `dots` has those that a read returned."""
    dots: tuple[tuple[str, int], ...] | None = None
    versions: tuple[_Version, ...] = ()
    hint_for: str | None = msgspec.field(default=None, name="for")
    asked: tuple[str, ...] = ()
    """The replicas to which the request was sent. Those in `acks` acknowledged a write."""
    acks: tuple[str, ...] = ()
    hints: dict[str, str] = {}
    """For each node that took a hint, the replica for which it did."""
    nodes: tuple[str, ...] = ()
    """The replicas whose answers a read counted."""
    needed: int = 0
    stamp: int | None = None
    """A write's timestamp."""
    context: VectorClock | None = None
    """The writes that the writer had seen. `seen` is the same for a replica."""
    seen: VectorClock | None = None

    @property
    def sets_versions(self) -> bool:
        """Whether `versions` is what the replica holds from now on.

        A "boot" record has no versions, and so resets the replica. The node then records "stored"
        for all that it has found on its disk.
        """
        return self.event in ("stored", "buried", "boot") and not self.hint_for


class _KeyTraces:
    """What all nodes recorded about one key.

    `_records` has each node's records with their times, and `_writes_by_dot` the acknowledged
    writes. `holders` are the nodes that ever stored the key as its replica. A picture first passes
    its values to `keep_distinct`, so that `shorten_value` can keep the part in which they differ.
    """

    def __init__(self, account: Account, key: Value, glyphs: Glyphs) -> None:
        self._account = account
        self._glyphs = glyphs
        events = ("stored", "buried", "acked", "answered", "boot")
        self._records = {
            node: [
                (span.latest_ns, msgspec.convert({**record, "node": node}, _Record))
                for span, record in account.records.list_dated(node, events)
                if record["event"] == "boot" or same(record.get("key"), key)
            ]
            for node in account.evidence.traces or ()
        }
        self._writes_by_dot = {
            record.dot: record for record in self.list_records("acked", -inf, inf)
        }
        self._shown_values: list[str] = []
        self.holders = {
            node
            for node, records in self._records.items()
            if any(record.event == "stored" and not record.hint_for for _, record in records)
        }

    def list_records(self, event: str, from_ns: float, until_ns: float) -> Sequence[_Record]:
        """Return the records of an event in a period, of all nodes."""
        return [
            record
            for records in self._records.values()
            for time_ns, record in records
            if record.event == event and from_ns <= time_ns <= until_ns
        ]

    def find_quorum(self, operation: Operation) -> _Record | None:
        """Return the coordinator's record of an operation; None if it is missing or ambiguous.

        Overlapping operations are told apart by their value, and by the node that got the request.
        """
        period = operation.start_ns, operation.end_ns or inf
        if not operation.took_effect:
            return None
        if operation.f == "read":
            reads = self.list_records("answered", *period)
            matches = [record for record in reads if self._may_return(record, operation.result)]
        else:
            writes = self.list_records("acked", *period)
            matches = [record for record in writes if same(record.value, operation.argument)]
        matches = [record for record in matches if record.node == operation.node] or matches
        quorums = {(match.dot, match.nodes) for match in matches}
        return matches[0] if len(quorums) == 1 else None

    def _may_return(self, read: _Record, result: Value) -> bool:
        """Return whether an "answered" record may belong to a read that returned `result`.

        In doubt the answer is True: if the value of some dot is unknown, or if the result is a
        list, which may have been merged from several siblings.
        """
        if read.dots is None or isinstance(result, list):
            return True
        if any(dot not in self._writes_by_dot for dot in read.dots):
            return True
        writes = [self._writes_by_dot[dot] for dot in read.dots]
        values = [write.value for write in writes if not write.deleted]
        return any(same(value, result) for value in values or [None])

    def describe_arrivals(self, from_ns: int, until_ns: int) -> Sequence[str]:
        """Return a sentence for each version held in a period, on when each replica stored it.

        Only the last few versions are described, and none if all arrived before the period.
        """
        arrivals = self._find_arrivals(from_ns, until_ns)
        if all(arrival.time_ns <= from_ns for arrival in arrivals):
            return ()

        versions = list(dict.fromkeys(arrival.version for arrival in arrivals))
        return [self._describe_spread(version, arrivals) for version in versions[-VERSIONS_SHOWN:]]

    def _find_arrivals(self, from_ns: int, until_ns: int) -> list[_Arrival]:
        """Return, in order, the arrivals of the versions that some replica held in a period."""
        arrivals: list[_Arrival] = []
        held_in_period = set[_Version]()
        for node in self.holders:
            if not (self._is_known(node, from_ns) and self._is_known(node, until_ns)):
                continue

            current: Sequence[_Version] = ()
            for time_ns, record in self._records[node]:
                if time_ns > until_ns or not record.sets_versions:
                    continue
                added = [version for version in record.versions if version not in current]
                arrivals += [_Arrival(time_ns, node, version) for version in added]
                if time_ns > from_ns:  # the versions that it replaces lasted into the period
                    held_in_period.update(current)
                current = record.versions
            held_in_period.update(current)
        return sorted(arrival for arrival in arrivals if arrival.version in held_in_period)

    def _describe_spread(self, version: _Version, arrivals: Sequence[_Arrival]) -> str:
        """Return "5 (timestamp 17) was stored on n1 n2 at 1.200 s, on n3 at 1.450 s"."""
        nodes_by_time: dict[str, list[str]] = {}
        for arrival in arrivals:
            if arrival.version == version:
                time = self._account.seconds(arrival.time_ns)
                nodes_by_time.setdefault(time, []).append(arrival.node)

        places = [
            f"on {' '.join(sorted(nodes))} at {time}" for time, nodes in nodes_by_time.items()
        ]
        _, _, stamp = version
        value = self.describe_write(_get_dot(version))
        return f"{value} (timestamp {stamp}) was stored {', '.join(places)}"

    def _is_known(self, node: str, time_ns: int | None) -> bool:
        """Return whether a node's state at a time can be derived from its trace.

        The trace must have no gaps, and it must be known which records came before that time. A
        clock fault can make that uncertain.
        """
        trace = (self._account.evidence.traces or {}).get(node)
        is_whole = trace is not None and not trace.gaps
        return is_whole and self._account.records.can_date(node, time_ns)

    def find_stored_record(self, node: str, time_ns: int | None) -> _Record | None:
        """Return the record of what a node held at a time, or at the end, if that is known."""
        if not self._is_known(node, time_ns):
            return None
        last = _Record("boot")  # before its first record, a node holds no versions
        for at_ns, record in self._records[node]:
            if time_ns is not None and at_ns > time_ns:
                break
            if record.sets_versions:
                last = record
        return last

    def describe_held(self, node: str, time_ns: int | None) -> str:
        """Return what a node had stored by a time, or by the end; "?" if that is not known."""
        if (stored := self.find_stored_record(node, time_ns)) is None:
            return "?"
        text = ", ".join(self.describe_write(_get_dot(version)) for version in stored.versions)
        return self._glyphs.text(text or "nothing", VALUE_LIMIT)

    def list_held_writes(self, time_ns: int | None) -> Sequence[_Record]:
        """Return the acknowledged writes that some replica held at a time, or at the end."""
        records = (self.find_stored_record(node, time_ns) for node in sorted(self.holders))
        dots = dict.fromkeys(
            _get_dot(version) for record in records if record for version in record.versions
        )
        return [self._writes_by_dot[dot] for dot in dots if dot in self._writes_by_dot]

    def find_write(self, value: Value) -> _Record | None:
        """Return the acknowledged write of a value, if there is exactly one."""
        matches = [write for write in self._writes_by_dot.values() if same(write.value, value)]
        return matches[0] if len(matches) == 1 else None

    def keep_distinct(self, values: Iterable[Value]) -> None:
        """Register values of the picture, so that `shorten_value` keeps them distinguishable."""
        self._shown_values += map(self._glyphs.value, values)

    def shorten_value(self, value: Value) -> str:
        return told_apart(self._glyphs.value(value), self._shown_values, VALUE_LIMIT)

    def describe_write(self, dot: tuple[str, int]) -> str:
        """Return the value that was written with a dot, or else the dot."""
        if (write := self._writes_by_dot.get(dot)) is None:
            return f"write {write_id(dot)}"
        return "a tombstone" if write.deleted else self.shorten_value(write.value)

    def describe_origins(self, writes: Iterable[_Record]) -> list[str]:
        """Return each write's id, coordinator and timestamp, and what its writer had seen."""
        return [
            f"{self.describe_write(write.dot)} is write {write_id(write.dot)}, "
            f"coordinated by {write.node}, timestamp {write.stamp}"
            + (
                f"; its writer had seen {write.context}"
                if write.context not in _EMPTY_CLOCKS
                else ""
            )
            for write in writes
            if write.dot is not None and write.stamp is not None
        ]


def write_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return what became of a write on each replica, if its acknowledgement is in the proof."""
    acks = (
        proof
        for proof in anomaly.evidence
        if isinstance(proof, dict) and event_of(proof) == "acked"
    )
    record = next(acks, None)
    # `span` has the earliest and the latest time at which the record may have been written.
    if (span := account.records.span_of(record)) is None:
        return None
    write = msgspec.convert(record, _Record)
    traces = _KeyTraces(account, write.key, glyphs)
    if write.dot is None or not traces.holders:
        return None

    survivors = [other for other in traces.list_held_writes(_AT_END) if other.dot != write.dot]
    traces.keep_distinct(
        other.value for other in (write, *survivors, *traces.list_held_writes(span.latest_ns))
    )
    notes = _describe_rivals(traces, write, survivors[0]) if survivors else []
    rows = [
        [
            Cell(node),
            _describe_part_in_write(node, write),
            Cell(traces.describe_held(node, span.latest_ns)),
            Cell(traces.describe_held(node, _AT_END)),
        ]
        for node in nodes_shown({*traces.holders, *write.asked, *write.hints}, write.acks)
    ]
    return Picture(
        headings=[
            "replica",
            f"write of {traces.describe_write(write.dot)}",
            "held then",
            "held at the end",
        ],
        rows=rows,
        caption=_caption(account, write.key, glyphs),
        notes=notes,
    )


def _describe_rivals(traces: _KeyTraces, write: _Record, survivor: _Record) -> list[str]:
    """Describe the origins of a write and of another one that replicas hold at the end."""
    notes = traces.describe_origins([write, survivor])
    if not notes:
        return []

    last = traces.find_stored_record(write.node, _AT_END)
    if last is not None and last.seen not in _EMPTY_CLOCKS:
        notes.append(f"{write.node}'s vector clock of the key at the end: {last.seen}")
    return notes


def read_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the quorums of the last read in a proof and of the operations before it."""
    successes = [operation for operation in anomaly.operations if operation.took_effect]
    if not successes or successes[-1].f != "read":
        return None
    if "r" not in Facts(account.evidence.facts).quorum_settings:  # the size of a read quorum
        return None
    last_read = successes[-1]
    key = last_read.key
    traces = _KeyTraces(account, key, glyphs)
    if not traces.holders or traces.find_quorum(last_read) is None:
        return None

    writes = [write for write in successes if write.f == "write" and same(write.key, key)]
    shown = _select_operations(successes, writes)
    traces.keep_distinct(
        operation.result if operation.f == "read" else operation.argument for operation in shown
    )
    quorums = [
        (operation, record)
        for operation in shown
        if same(operation.key, key) and (record := traces.find_quorum(operation))
    ]
    headings, rows = _tabulate_quorums(quorums, traces, glyphs)

    # The notes say when versions arrived meanwhile, or else where the last two writes came from.
    first, _ = quorums[0]
    notes = traces.describe_arrivals(first.end_ns or first.start_ns, last_read.start_ns)
    if not notes and len(writes) > 1:
        records = [traces.find_write(write.argument) for write in writes[-2:]]
        notes = traces.describe_origins(filter(None, records))
    caption = _caption(account, key, glyphs)
    return Picture(headings=headings, rows=rows, caption=caption, notes=notes)


def _select_operations(
    successes: Sequence[Operation], writes: Sequence[Operation]
) -> Sequence[Operation]:
    """Return the operations that get a column: the last `QUORUMS_SHOWN` successful ones.

    If these are all reads with the same result, the last write is shown instead of the first read.
    """
    latest = successes[-QUORUMS_SHOWN:]
    if writes and all(read.f == "read" and same(read.result, latest[0].result) for read in latest):
        return [writes[-1], *latest[1:]]
    return latest


def _tabulate_quorums(
    quorums: Sequence[tuple[Operation, _Record]], traces: _KeyTraces, glyphs: Glyphs
) -> tuple[list[str], list[list[Cell]]]:
    """Return headings and rows: a column for each operation, and a row for each replica."""
    asked = {
        node for _, quorum in quorums for node in (*quorum.asked, *quorum.nodes, *quorum.hints)
    }
    headings = ["replica", *(_heading(operation, traces, glyphs) for operation, _ in quorums)]
    rows = []
    for node in nodes_shown(traces.holders | asked, asked):
        row = [Cell(node)]
        for operation, record in quorums:
            if operation.f == "read":
                part = "counted" if node in record.nodes else "not counted"
                row.append(Cell(f"held {traces.describe_held(node, operation.start_ns)}, {part}"))
            else:
                row.append(_describe_part_in_write(node, record))
        rows.append(row)

    if any(len(cell.text) > COLUMN_WIDTH for row in rows for cell in row):
        # Keep the replicas' names and the last two operations.
        del headings[1:-2]
        for row in rows:
            del row[1:-2]
    return headings, rows


def _heading(operation: Operation, traces: _KeyTraces, glyphs: Glyphs) -> str:
    if operation.f == "read":
        return f"read {glyphs.right} {traces.shorten_value(operation.result)}"
    if operation.argument is None:
        return operation.f
    return f"{operation.f} {glyphs.left} {traces.shorten_value(operation.argument)}"


def _describe_part_in_write(node: str, write: _Record) -> Cell:
    if node in write.acks:
        return Cell("acknowledged")
    if node in write.hints:
        return Cell(f"took a hint for {write.hints[node]}")
    is_sent = node in write.asked
    return mark_cell("sent, no answer yet" if is_sent else "not sent", is_wrong=not is_sent)


def _caption(account: Account, key: Value, glyphs: Glyphs) -> str:
    settings = Facts(account.evidence.facts).quorum_settings
    sizes = "".join(f", {name.upper()}={size}" for name, size in settings.items())
    return f"the quorums of key {glyphs.key(key, VALUE_LIMIT)}{sizes}"
