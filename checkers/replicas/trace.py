"""Traces of all replicas: what each made durable, and what coordinators acknowledged.

`Traces` reads the records once, and hashes their keys into *buckets*, so that a long run can be
judged one bucket at a time. `Writes` answers two questions about a write in a bucket: did a node
make it durable, and which nodes dropped it after a delete?

The terms are:

- *coordinator*: the node that receives a client's write and sends it to the replicas.
- *level*: the consistency level of a key. A level and a key together are a `name`.
- *cell*: what one replica holds of one key. It is *stored* when it becomes durable. A delete leaves
  a marker in it, a *tombstone*, and later the replica *drops* the cell. Traces call that "buried".
- *dot*: the identifier of a write, a pair of the node that created it (the *actor*) and a counter.
- *rank*: a write's timestamp (`stamp`), followed by its dot. If a cell keeps only one version, the
  highest rank wins.
- *hint*: a cell that a node keeps on behalf of an unreachable replica, its *owner*.
- *position*, or `at`: the index of a record in its node's trace.
- *gap*: a place where records are missing or unreadable. If a trace has a gap, the absence of a
  record proves nothing.

For example, the trace of n1 may have these records about the key x:

    at 4: stored, with the version ("n1", 7)
    at 5: acked, with the dot ("n1", 7)
    at 8: stored, with only a tombstone ("n2", 3) that replaces it
    at 9: buried

The write ("n1", 7) was durable on n1 in time, since 4 is before 5. And n1 has dropped it, since the
cell that was buried had replaced it. Each "stored" record becomes a `StoredCell`. `StoredCells`
summarises those of one node and key, and `_CellIndex` holds these summaries for a whole bucket.
"""

import weakref
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from operator import is_
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from splitbrain.checkers.replicas.buckets import Buckets
from splitbrain.checkers.replicas.dump import Dot, KeyAtLevel, Level, Natural, Seen, format_dot
from splitbrain.checkers.replicas.stored_cells import Burial, StoredCell, StoredCells, is_before
from splitbrain.core.evidence import Trace
from splitbrain.core.value import Value, canonical

RECORDS_IN_BUCKET = 100_000
"""The approximate number of records, over all traces, that are judged together."""

_OWN_CELL: Final = None
"""Used in place of an owner to look up a node's own cell, rather than a hint that it keeps."""


class _Record(msgspec.Struct, tag_field="event"):
    """A record of the events that matter here. Other fields and events are ignored."""


class _BootRecord(_Record, tag="boot"):
    """The node started. The dots that it creates from now on have counters above `number`."""

    number: int


class _AppliedRecord(_Record, tag="applied"):
    """The node applied a write of the level `causal`, and made it durable."""

    dot: Dot


class _CellRecord(_Record):
    """The common fields of the events that concern one cell."""

    level: Level
    key: Any

    @property
    def name(self) -> KeyAtLevel:
        return self.level, canonical(self.key)


class _DroppedRecord(_CellRecord, tag="buried"):
    """The node dropped its cell of a deleted key."""


class _StoredRecord(_CellRecord, tag="stored"):
    """The node made a cell durable, which replaces its previous cell of the key."""

    seen: Seen
    """The writes that the cell holds, and those that they replaced."""
    versions: tuple[tuple[str, Natural, int], ...]
    """The actor, counter and timestamp of each version in the cell."""
    owner: str | None = msgspec.field(name="for")
    """The owner if the cell is a hint, or None if it is the node's own cell."""


class Acked(_Record, tag="acked"):
    """A coordinator's record, written before it acknowledged a write to its client.

    `node` and `at` are not in the record. `Traces` fills them in with the coordinator, and with the
    record's position in its trace.
    """

    level: Level
    key: Any
    dot: Dot
    stamp: int
    context: Seen
    """The writes that the writer had seen."""
    value: Any
    deleted: bool
    sent_to: tuple[str, ...] = msgspec.field(name="asked")
    acks: tuple[str, ...]
    """The replicas that reported the write as durable."""
    hints: dict[str, str]
    """Maps each node that stored the write as a hint to the owner of that hint."""
    needed: int
    """How many acknowledgements the coordinator required."""
    node: str = ""
    at: int = 0
    name: KeyAtLevel = "", ""
    """The level and the key."""

    def __post_init__(self) -> None:
        self.name = self.level, canonical(self.key)

    @property
    def key_text(self) -> str:
        """The key as canonical JSON."""
        return self.name[1]


_EVENTS = frozenset({"boot", "stored", "applied", "buried", "acked"})
_AnyRecord = _BootRecord | _StoredRecord | _AppliedRecord | _DroppedRecord | Acked


_LocatedCellRecord = tuple[str, int, _CellRecord]
"""A node, a position in its trace, and the record of a cell that was stored or dropped."""


def _find_folder(traces: Sequence[Trace]) -> Path | None:
    """Return the directory of the traces, or None if none of them is read from a file."""
    for trace in traces:
        path: Path | None = getattr(trace.records, "path", None)
        if path is not None:
            return path.parent
    return None


class Boot(NamedTuple):
    """One start of a node."""

    counter: int
    """From now on, the node creates dots with counters above this one."""
    highest_write: Acked | None
    """The write with the highest counter that the node had created and acknowledged before this
    start, or None if there was none."""


class Traces:
    """An index of the traces of all nodes. Build it with `read` or `read_cached`."""

    def __init__(self, traces: Sequence[Trace]) -> None:
        self.bucket_count = 1 + sum(len(trace.records) for trace in traces) // RECORDS_IN_BUCKET
        self.acked_count = 0
        self.applied: dict[str, dict[Dot, int]] = {}
        """The writes of `causal` that a node made durable, with their positions in its trace."""
        self.boots: dict[str, list[Boot]] = {}
        self.dropped_keys: set[str] = set()
        """The keys of which a cell was dropped."""

        self.gaps: list[str] = []
        """A description of each gap."""
        self.nodes_with_gaps: set[str] = set()
        self.nodes = {trace.node for trace in traces}
        self.known_nodes = set(self.nodes)
        """All nodes that have a trace or are named by a coordinator."""

        self._records = {trace.node: trace.records for trace in traces}
        self._highest_own_write: dict[str, Acked] = {}
        """For each node, the write with the highest counter so far, among those that the node both
        created and acknowledged."""
        self.folder = _find_folder(traces)
        """The directory for temporary files."""

        # Each acknowledged write is filed twice: by its key, and by its dot. The second copy brings
        # together writes that wrongly share a dot, even if their keys differ.
        self._acked_by_key = Buckets[Acked](self.bucket_count, self.folder)
        self._acked_by_dot = Buckets[Acked](self.bucket_count, self.folder)
        self._cell_records = Buckets[_LocatedCellRecord](self.bucket_count, self.folder)
        self._cached_writes: Writes | None = None
        """The result of `writes`, which is kept if there is only one bucket."""

    @classmethod
    def read(cls, traces: Iterable[Trace]) -> Traces:
        all_traces = tuple(traces)
        index = cls(all_traces)
        for trace in all_traces:
            for gap in trace.gaps:
                index._add_gap(trace.node, gap)
            if not trace.records:
                index._add_gap(trace.node, "it is empty")
            index._read(trace)
        return index

    @classmethod
    def read_cached(cls, traces: Iterable[Trace]) -> Traces:
        """Read the traces, or return the earlier result for the same traces. Do not modify it.

        Several checkers check one run, and reading is most of their work. The last result is kept
        as long as its traces exist.
        """
        all_traces = tuple(traces)
        # `_last` is the cache at the end of this module. It has at most one entry.
        for references, index in _last:
            cached = [reference() for reference in references]
            if len(cached) == len(all_traces) and all(map(is_, cached, all_traces, strict=False)):
                return index
        index = cls.read(all_traces)
        _last[:] = [(tuple(weakref.ref(trace, _clear_shared_cache) for trace in all_traces), index)]
        return index

    def writes(self, bucket: int) -> Writes:
        """Return what the traces show of the keys in a bucket. Do not modify it."""
        if self._cached_writes is not None:
            return self._cached_writes
        writes = Writes(
            acked=[*self._acked_by_key.records(bucket)],
            _load_cell_records=partial(self._cell_records.records, bucket),
            _applied=self.applied,
            _dropped_keys=self.dropped_keys,
        )
        if self.bucket_count == 1:
            self._cached_writes = writes
        return writes

    def acked_by_dot(self, bucket: int) -> Iterable[Acked]:
        """Return the acknowledged writes whose dot, rather than key, hashes to this bucket."""
        return self._acked_by_dot.records(bucket)

    def read_record(self, write: Acked) -> Value:
        """Read the original record of a write again, since a long run has too many to keep."""
        return dict(self._records[write.node][write.at])

    def _read(self, trace: Trace) -> None:
        """Index the records of one trace, and note missing and unreadable ones as gaps."""
        boot = None
        expected_seq = 0

        # Unreadable records are grouped by event and error, and each group becomes one gap.
        unreadable: dict[tuple[str, str], list[str]] = {}
        for at, record in enumerate(trace.records):
            # Sequence numbers restart at 0 with each boot.
            if record.get("boot") != boot:
                boot = record.get("boot")
                expected_seq = 0
            seq = record.get("seq")
            event = record.get("event")
            if seq != expected_seq:
                gap = f"boot {str(boot)[:40]}: record {seq!r} where {expected_seq} was due"
                self._add_gap(trace.node, gap)
            expected_seq = seq + 1 if type(seq) is int else expected_seq + 1

            if isinstance(event, str) and event in _EVENTS:
                try:
                    self._add(trace.node, at, record)
                except msgspec.ValidationError as error:
                    label = f"boot {str(boot)[:40]}, record {str(seq)[:40]}"
                    unreadable.setdefault((str(event), str(error)), []).append(label)

        for (event, problem), labels in unreadable.items():
            more = f", and {len(labels) - 1} more like it" if len(labels) > 1 else ""
            gap = f"{labels[0]} ({event}) cannot be read: {problem}{more}"
            self._add_gap(trace.node, gap)

    def _add_gap(self, node: str, text: str) -> None:
        self.gaps.append(f"the trace of {node}: {text}")
        self.nodes_with_gaps.add(node)

    def _add(self, node: str, at: int, raw: Mapping[str, Value]) -> None:
        """Decode a record and index it. Raises: ValidationError if it is malformed."""
        record: _AnyRecord = msgspec.convert(raw, _AnyRecord)
        if isinstance(record, _BootRecord):
            self.boots.setdefault(node, []).append(
                Boot(record.number, self._highest_own_write.get(node))
            )
        elif isinstance(record, _AppliedRecord):
            self.applied.setdefault(node, {}).setdefault(record.dot, at)
        elif isinstance(record, _CellRecord):
            _, key = record.name
            self._cell_records.add(key, (node, at, record))
            if isinstance(record, _DroppedRecord):
                self.dropped_keys.add(key)
        else:
            record.node = node
            record.at = at
            self._add_write(record)

    def _add_write(self, write: Acked) -> None:
        self.acked_count += 1
        self._acked_by_key.add(write.key_text, write)
        self._acked_by_dot.add(format_dot(write.dot), write)
        self.known_nodes.update(write.sent_to, write.acks, write.hints, write.hints.values())

        actor, _ = write.dot
        highest = self._highest_own_write.get(write.node)
        if actor == write.node and (highest is None or write.dot > highest.dot):
            self._highest_own_write[write.node] = write


@dataclass(frozen=True, slots=True)
class _CellIndex:
    """The cells that nodes stored and dropped."""

    stored: dict[tuple[str, KeyAtLevel, str | None], StoredCells] = field(default_factory=dict)
    """The durable cells by node, key and owner. The owner is the replica for which the node kept a
    hint, or None for the node's own cell."""
    burials: dict[KeyAtLevel, dict[str, list[Burial]]] = field(default_factory=dict)
    """The dropped tombstones of each key, by node."""

    def add(self, node: str, at: int, record: _CellRecord) -> None:
        if isinstance(record, _StoredRecord):
            ranks = tuple((stamp, actor, number) for actor, number, stamp in record.versions)
            cell_id = node, record.name, record.owner
            cells = self.stored.get(cell_id)
            if cells is None:
                cells = StoredCells()
                self.stored[cell_id] = cells
            cells.add(StoredCell(at, record.seen, ranks))
        else:
            # The cell was dropped. Remember what it contained at that time.
            own_cells = self.stored.get((node, record.name, _OWN_CELL))
            burial = at, None if own_cells is None else own_cells.latest
            self.burials.setdefault(record.name, {}).setdefault(node, []).append(burial)


@dataclass(frozen=True)
class Writes:
    """What the traces show of some keys."""

    acked: Sequence[Acked]
    _load_cell_records: Callable[[], Iterable[_LocatedCellRecord]]
    """Loads the records of stored and dropped cells."""
    _applied: Mapping[str, Mapping[Dot, int]]
    """The same as `Traces.applied`."""
    _dropped_keys: Container[str]
    """The keys of which a cell was dropped. For other keys, `find_droppers` loads no cells."""

    @cached_property
    def _cells(self) -> _CellIndex:
        """The index of the cells, built on first use since their records are most of a trace."""
        cells = _CellIndex()
        for node, at, record in self._load_cell_records():
            cells.add(node, at, record)
        return cells

    def find_droppers(self, write: Acked, *, keeps_one_version: bool | None) -> set[str]:
        """Return the nodes that dropped a cell in which tombstones had overwritten a write.

        Nodes that stored the write again afterwards are left out.
        """
        droppers: set[str] = set()
        if write.key_text not in self._dropped_keys:
            return droppers
        for node, burials in self._cells.burials.get(write.name, {}).items():
            cells = self._cells.stored.get((node, write.name, _OWN_CELL))
            if cells is not None and cells.has_dropped(
                write.dot, write.stamp, burials, keeps_one_version
            ):
                droppers.add(node)
        return droppers

    def is_durable(
        self, node: str, write: Acked, *, keeps_one_version: bool | None, hint_for: str | None
    ) -> bool:
        """Return whether a node's trace shows that it made a write durable.

        On the coordinator, the record must precede the acknowledgement. Positions in different
        traces cannot be compared, so on any other node a record anywhere in the trace counts.

        hint_for: the owner of the hint to look in, or None to look in the node's own cell.
        """
        before = write.at if node == write.node else None
        if write.level == "causal":
            return is_before(self._applied.get(node, {}).get(write.dot), before)
        cells = self._cells.stored.get((node, write.name, hint_for))
        return cells is not None and cells.has_included(
            write.dot, write.stamp, before, keeps_one_version
        )


_last: list[tuple[tuple[weakref.ref[Trace], ...], Traces]] = []
"""The cache of `Traces.read_cached`: at most one result, with weak references to its traces."""


def _clear_shared_cache(_: object) -> None:
    """Drop the cached result. This is called when one of its traces is garbage-collected."""
    _last.clear()
