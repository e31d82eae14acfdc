"""The dumps and traces of all replicas, what is missing from them, and how they are shown.

The evidence of a long run does not fit into memory. Keys are therefore hashed into *buckets*,
and checkers get one `KeyEvidence` for each bucket. A *cell* is what one replica holds of one key.
When a key is deleted, its cell holds a *tombstone*, which the replica later *drops*.
A *dot* is the id of a write. The `name` of a cell or write is its consistency level and its key.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.replicas.buckets import choose_bucket
from splitbrain.checkers.replicas.dump import Cell, Dumps, KeyAtLevel
from splitbrain.checkers.replicas.trace import Acked, Traces, Writes
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical


@dataclass(frozen=True, slots=True)
class ReplicaEvidence:
    """The evidence left by replicas."""

    dumps: Dumps
    traces: Traces
    nodes: frozenset[str]
    """All nodes named by dumps, traces and acknowledgements."""
    fully_traced_nodes: frozenset[str]
    """Nodes whose trace is complete."""
    missing: tuple[str, ...]
    """A line for each thing that is missing or cannot be read."""

    @classmethod
    def read(cls, evidence: Evidence) -> ReplicaEvidence:
        traces = Traces.read_cached((evidence.traces or {}).values())
        dumps = Dumps.parse(evidence.dumps or {}, traces.known_nodes)
        members = {name for names in dumps.members.values() for name in names}
        nodes = frozenset(members | set(dumps.members) | traces.known_nodes)
        untraced = [f"the trace of {node} is missing" for node in sorted(nodes - traces.nodes)]
        return cls(
            dumps=dumps,
            traces=traces,
            nodes=nodes,
            fully_traced_nodes=frozenset(traces.nodes - traces.nodes_with_gaps),
            missing=(*dumps.missing, *untraced, *traces.gaps),
        )

    def split_by_bucket(self, history: History | None = None) -> Iterator[KeyEvidence]:
        """Yield the evidence of some keys at a time, with their part of a history."""
        count = self.traces.bucket_count
        names: list[list[KeyAtLevel]] = [[] for _ in range(count)]
        for name in self.dumps.cells:
            _, key = name
            names[choose_bucket(key, count)].append(name)

        for bucket, operations in enumerate(_split_history(history, count)):
            writes = self.traces.writes(bucket)
            cells = {name: self.dumps.cells[name] for name in names[bucket]}
            yield KeyEvidence(
                dumps=replace(self.dumps, cells=cells),
                traces=self.traces,
                nodes=self.nodes,
                fully_traced_nodes=self.fully_traced_nodes,
                missing=self.missing,
                writes=writes,
                history=operations,
                deleted=_find_deleted_keys(operations, writes),
            )


@dataclass(frozen=True, slots=True)
class KeyEvidence(ReplicaEvidence):
    """The evidence of some keys; the dumps have only their cells."""

    writes: Writes
    history: History | None
    deleted: frozenset[str]
    """Keys that were deleted, or may have been."""

    def is_excused_by_delete(self, write: Acked, node: str) -> bool:
        """Return whether a replica need not hold a write, since it was deleted and dropped.

        A replica that acknowledged the write is excused only if its own trace shows the drop. Any
        other replica may never have received the write, so a drop elsewhere excuses it too.
        """
        droppers = self.writes.find_droppers(
            write, keeps_one_version=self.dumps.keeps_one_version(write.name)
        )
        if node in droppers:
            return True
        if node in write.acks:
            return False

        # This node may never have received the write. It is excused if another node dropped the
        # write, or if it lacks the key and the other nodes hold only tombstones.
        cells = self.dumps.cells.get(write.name, {})
        return bool(droppers) or (node not in cells and self.dumps.is_being_dropped(write.name))

    def may_gap_hide_excuse(self, write: Acked, node: str) -> bool:
        """Return whether missing records may hide the reason why a replica does not hold a write.

        A gap in the traces can hide two such reasons: another write replaced this one, or the key
        was deleted and its tombstone dropped.
        """
        # If every trace is complete, nothing is hidden.
        if self.nodes <= self.fully_traced_nodes:
            return False

        # If the replica has seen the write, the record of its replacement may be missing.
        cell = self.dumps.cells.get(write.name, {}).get(node)
        if cell is not None and cell.seen.covers(write.dot):
            return True

        # A replica that acknowledged the write must have dropped it itself, and its own complete
        # trace would show that.
        if node in self.fully_traced_nodes and node in write.acks:
            return False

        # Otherwise a drop may be hidden, provided that anything points to a delete of the key.
        _, key = write.name
        return key in self.deleted or key in self.traces.dropped_keys


def _split_history(history: History | None, bucket_count: int) -> Iterator[History | None]:
    """Yield the operations on the keys of each bucket."""
    if history is None or bucket_count == 1:
        yield from [history] * bucket_count
        return
    keys = history.key.codes()

    # A null key has the code -1, which selects the extra text at the end.
    key_texts = (*keys.dictionary, canonical(None))
    buckets = np.array([choose_bucket(text, bucket_count) for text in key_texts], np.int32)[
        keys.items
    ]
    for bucket in range(bucket_count):
        yield history.take(buckets == bucket)


def _find_deleted_keys(history: History | None, writes: Writes) -> frozenset[str]:
    keys = {write.key_text for write in writes.acked if write.deleted}
    if history is not None:
        rows = (history.is_f("delete") & history.may_take_effect).nonzero()[0]
        keys |= {canonical(history[int(row)].key) for row in rows}
    return frozenset(keys)


def are_repaired(level: str, facts: Mapping[str, Value]) -> bool:
    """Return whether replicas that missed a write receive it in the end.

    At the consistency level `causal` they always do. At other levels they do unless the system
    declares that nothing repairs replicas, by setting the fact `mends` to false.
    """
    return level == "causal" or Facts(facts).repairs_replicas


def quorums_overlap(facts: Mapping[str, Value]) -> bool:
    """Return whether every read quorum shares a replica with every write quorum.

    That needs R + W > N, and quorums that are not sloppy. In a sloppy quorum, other nodes may stand
    in for replicas that cannot be reached.
    """
    settings = Facts(facts)
    n = settings.replica_count
    r = settings.read_quorum
    w = settings.write_quorum
    if n is None or r is None or w is None:
        return False
    return r + w > n and not settings.is_sloppy


def show_cell(cell: Cell) -> Value:
    """Return a cell as evidence for an anomaly."""
    versions: list[Value] = [
        {
            "dot": list(version.dot),
            "stamp": version.stamp,
            "value": version.value,
            "deleted": version.deleted,
        }
        for version in cell.versions
    ]
    dots: list[Value] = [list(dot) for dot in sorted(cell.seen.dots)]
    return {
        "node": cell.node,
        "level": cell.level,
        "key": cell.key,
        "seen": {"clock": dict(cell.seen.clock), "dots": dots},
        "versions": versions,
    }


def join_nodes(names: Sequence[str]) -> str:
    """Return names separated by commas."""
    return ", ".join(names) or "no node"
