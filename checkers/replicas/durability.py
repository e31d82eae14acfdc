"""Durability: the final dumps hold each acknowledged write, or one that rightly replaced it.

The traces list the writes that were acknowledged. This checker looks for each of them in the dump
of each replica of its key. It does so only if the system had settled.

The terms are:

- *level*: the consistency level at which a key was written, such as `strong` or `eventual`.
- *cell*: what one replica holds of one key. It has one or more *versions*, each from one write.
- *dot*: the identifier of a write. It is a pair of the node that created the write (the *actor*)
  and that node's counter, such as ("n1", 7).
- *context*: the writes that a writer had seen when it wrote.
- *rank*: a version's timestamp (`stamp`), followed by its dot to break ties.
- *tombstone*: the version that a delete writes. Each replica drops it after a while.

A version replaces every write that its writer had seen, directly or through other writes. In a cell
that keeps a single version, it also replaces every write of a lower rank.

There are three anomalies:

- `lost-write`: no replica holds the write or a replacement. It is also reported if the write was
  outranked by an earlier one, for example because of a skewed clock.
- `forgotten-write`: a replica lacks the write, although it had reported it as durable.
- `under-replicated`: a replica that never reported the write as durable lacks it, although the
  system promises to repair replicas.

A replica is not blamed if the write was deleted and its tombstone dropped, or if missing evidence
may hide the reason. In the second case the verdict is unknown. `KeyEvidence.is_excused_by_delete`
and `KeyEvidence.may_gap_hide_excuse` have the exact rules.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.checkers.replicas.dump import Cell, Dot, KeyAtLevel, Seen, Version, format_dot
from splitbrain.checkers.replicas.replica_evidence import (
    KeyEvidence,
    ReplicaEvidence,
    are_repaired,
    join_nodes,
    quorums_overlap,
    show_cell,
)
from splitbrain.checkers.replicas.trace import Acked
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector, unsettled_reason
from splitbrain.checkers.shared.observations import precedes
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict, unknown


class Durability(DataclassChecker):
    """Checker that replicas hold every acknowledged write, or a version that replaced it."""

    name = "durability"
    needs = frozenset({Need.HISTORY, Need.DUMPS, Need.TRACES, Need.PHASES})

    def check(self, evidence: Evidence) -> Verdict:
        assert evidence.history is not None
        replica_evidence = ReplicaEvidence.read(evidence)
        findings = AnomalyCollector(reasons=[*replica_evidence.missing])
        unsettled = unsettled_reason(evidence)
        untraced_count = 0

        # To save memory, the keys are examined in groups, called buckets. `acked` has the writes as
        # the nodes traced them, and `client_writes` as the history recorded them.
        for bucket in replica_evidence.split_by_bucket(evidence.history):
            assert bucket.history is not None
            acked = bucket.writes.acked
            client_writes = _index_unique_writes(bucket.history)
            untraced_count += _count_untraced(client_writes, acked, evidence.facts)

            if unsettled is None:
                audit = _WriteAudit(
                    bucket, client_writes, evidence.facts, _index_contexts(acked), findings
                )
                for write in acked:
                    audit.look_for(write)

        # Any reason turns a valid verdict into an unknown one.
        if untraced_count:
            findings.reasons.append(f"{untraced_count} acknowledged writes are in no trace")
        if unsettled is not None:
            return unknown(unsettled, *findings.reasons[:10])
        return findings.verdict(
            replica_evidence.traces.acked_count,
            "no write was acknowledged: there was nothing to lose",
            acknowledged=replica_evidence.traces.acked_count,
            keys=len(replica_evidence.dumps.cells),
        )


@dataclass(frozen=True, slots=True)
class Contexts:
    """The causal contexts of the writes to one key."""

    by_actor: Mapping[str, tuple[Sequence[int], Sequence[Seen]]]
    """For each actor, the counters of its writes in ascending order, and the context of each."""

    @classmethod
    def of(cls, writes: Iterable[Acked]) -> Contexts:
        by_actor: dict[str, tuple[list[int], list[Seen]]] = {}
        for write in sorted(writes, key=lambda write: write.dot):
            actor, number = write.dot
            numbers, contexts = by_actor.setdefault(actor, ([], []))
            numbers.append(number)
            contexts.append(write.context)
        return cls(by_actor)

    def between(self, actor: str, above: int, last: int) -> Sequence[Seen]:
        """Return the contexts of an actor's writes numbered above `above`, up to `last`."""
        numbers, contexts = self.by_actor.get(actor, ((), ()))
        return contexts[bisect_right(numbers, above) : bisect_right(numbers, last)]


@dataclass(slots=True)
class Past:
    """The writes that a cell holds, and their causal past.

    For example, a cell holds only the write C. Its writer had seen B, whose writer had seen A. The
    past then covers all three, so neither A nor B is lost. A single context (`Seen`) has the same
    two fields as this class.
    """

    clock: dict[str, int] = field(default_factory=dict)
    """For each actor, the counter up to which all its writes are included."""
    dots: set[Dot] = field(default_factory=set)
    """Further writes that are included one by one."""

    @classmethod
    def of(cls, cell: Cell, contexts: Contexts) -> Past:
        """Start at the versions of a cell, and follow contexts until no further write is added."""
        past = cls()
        pending = [Seen({}, frozenset(version.dot for version in cell.versions))]
        pending += [version.context for version in cell.versions]
        while pending:
            pending += past._add(pending.pop(), contexts)
        return past

    def covers(self, dot: Dot) -> bool:
        actor, number = dot
        return dot in self.dots or self.clock.get(actor, 0) >= number

    def _add(self, seen: Seen, contexts: Contexts) -> list[Seen]:
        """Add what was seen, and return the contexts of the newly added writes."""
        added: list[Seen] = []
        for actor, number in seen.clock.items():
            before = self.clock.get(actor, 0)
            if number > before:
                self.clock[actor] = number
                added += contexts.between(actor, before, number)
        for dot in seen.dots - self.dots:
            self.dots.add(dot)
            actor, number = dot

            # This range contains only the write with this dot.
            added += contexts.between(actor, number - 1, number)
        return added


def _count_untraced(
    client_writes: Mapping[tuple[str, str], Operation],
    acked: Iterable[Acked],
    facts: Mapping[str, Value],
) -> int:
    """Count the writes that a client saw acknowledged, but that no trace mentions.

    Writes at the level `sequential` never have such a record, so they are not counted.
    """
    traced = {(write.key_text, canonical(write.value)) for write in acked}
    return sum(
        operation.took_effect
        and key_and_value not in traced
        and not _is_sequential(operation.key, facts)
        for key_and_value, operation in client_writes.items()
    )


def _index_contexts(acked: Iterable[Acked]) -> Mapping[KeyAtLevel, Contexts]:
    """Group the contexts of the acknowledged writes by level and key."""
    by_key: dict[KeyAtLevel, list[Acked]] = defaultdict(list)
    for write in acked:
        by_key[write.name].append(write)
    return {name: Contexts.of(writes) for name, writes in by_key.items()}


def _index_unique_writes(history: History) -> Mapping[tuple[str, str], Operation]:
    """Return the writes by key and value, where these identify a single operation."""
    by_key_and_value: dict[tuple[str, str], list[Operation]] = defaultdict(list)
    for write in history.take(history.is_f("write")):
        by_key_and_value[canonical(write.key), canonical(write.argument)].append(write)
    return {name: writes[0] for name, writes in by_key_and_value.items() if len(writes) == 1}


def _is_sequential(key: Value, facts: Mapping[str, Value]) -> bool:
    """Return whether a key has the level `sequential`, which uses a log instead of versions.

    A key may name its level in a prefix, as in "sequential/x". Other keys have the default level.
    """
    levels = Facts(facts).level_prefixes
    prefix = key.partition("/")[0] if isinstance(key, str) and "/" in key else None
    if prefix is not None and prefix in levels:
        return prefix == "sequential"
    return Facts(facts).default_level == "sequential"


@dataclass(frozen=True, slots=True)
class _ReplicaStates:
    """The replicas of a key, sorted into four lists by what their dumps show of one write."""

    holders: list[str] = field(default_factory=list)
    """The nodes that hold the write, or a version that replaced it."""
    dropped: list[str] = field(default_factory=list)
    """The nodes that need not hold it, since it was deleted and tombstones are dropped."""
    unknown: list[str] = field(default_factory=list)
    """The nodes that cannot be judged, since a dump or part of a trace is missing."""
    lacking: list[str] = field(default_factory=list)
    """The remaining nodes, which hold neither the write nor a replacement."""

    def describe_others(self) -> str:
        """Describe the replicas outside `lacking`, as in "n2 still does" (hold the write)."""
        if self.holders:
            return f"{join_nodes(self.holders)} still {'does' if len(self.holders) == 1 else 'do'}"
        if self.dropped:
            return f"{join_nodes(self.dropped)} had it, and dropped it as it was deleted"
        return f"whether {join_nodes(self.unknown)} did is unknown"


class _Loss(NamedTuple):
    anomaly_name: str
    detail: str
    """The end of the anomaly's explanation."""
    node: str
    """A replica that lacks the write."""


@dataclass(frozen=True, slots=True)
class _WriteAudit:
    """Looks for the acknowledged writes of one bucket in the dumps, and reports missing ones."""

    evidence: KeyEvidence
    client_writes: Mapping[tuple[str, str], Operation]
    """The clients' write operations, by key and value."""
    facts: Mapping[str, Value]
    contexts: Mapping[KeyAtLevel, Contexts]
    findings: AnomalyCollector
    pasts: dict[tuple[str, KeyAtLevel], Past] = field(default_factory=dict)
    """Causal pasts of the cells examined so far, by node and key."""

    def look_for(self, write: Acked) -> None:
        """Report an acknowledged write if replicas lack it, or if an earlier one replaced it."""
        dumps = self.evidence.dumps
        # The `name` of a write or a cell is the pair of its level and its key.
        level, _ = write.name
        cells = dumps.cells.get(write.name, {})

        # Only the client's operation shows when the write began. It is found by its value, which a
        # delete does not have.
        operation = None if write.deleted else self._find_operation(write.name, write.value)

        # If no dump names the replicas of the key, examine all nodes.
        nodes = dumps.find_replicas(write.name) or sorted(self.evidence.nodes)
        replicas = _ReplicaStates()
        for node in nodes:
            cell = cells.get(node)
            survivor = None if cell is None else self._find_survivor(write, cell)
            if cell is None or survivor is None:
                self._classify_non_holder(write, node, replicas)
                continue
            replicas.holders.append(node)

            earlier_winner = self._find_earlier_winner(write, operation, cell, survivor)
            if earlier_winner is not None:
                detail = _describe_wrong_winner(node, write, survivor)
                self._report("lost-write", write, detail, cell, operation, earlier_winner)
                return

        # Replicas can only be repaired if some node still holds the key.
        is_key_held = bool(cells)
        expects_repair = is_key_held and are_repaired(level, self.facts)
        loss = _classify_loss(
            write, replicas, is_key_held=is_key_held, expects_repair=expects_repair
        )
        if loss is not None:
            self._report(loss.anomaly_name, write, loss.detail, cells.get(loss.node), operation)

    def _find_earlier_winner(
        self, write: Acked, operation: Operation | None, cell: Cell, survivor: Version
    ) -> Operation | None:
        """Return the operation that wrote `survivor`, if it wrongly replaced a later write.

        For example, x=1 succeeds at a node whose clock is ahead. Afterwards x=2 gets a lower
        timestamp at another node. The replicas keep 1, so the write of 2 is lost.

        operation: the client's operation for `write`, if it is known.
        """
        is_replaced = survivor.dot != write.dot
        if not is_replaced or not _must_later_write_win(cell, self.facts, write, survivor):
            return None

        survivor_operation = self._find_operation(write.name, survivor.value)
        if operation and survivor_operation and _had_ended(survivor_operation, operation):
            return survivor_operation
        return None

    def _report(
        self,
        anomaly_name: str,
        write: Acked,
        detail: str,
        cell: Cell | None,
        *proof: Operation | None,
    ) -> None:
        """Report an anomaly with the write's trace record, and any given cell and operations."""
        level, key = write.name
        records = [self.evidence.traces.read_record(write)]
        if cell is not None:
            records.append(show_cell(cell))
        self.findings.add(
            anomaly_name,
            f"the write {format_dot(write.dot)} to key {key} ({level}) was acknowledged by "
            f"{write.node}, and {detail}",
            tuple(records),
            filter(None, proof),
        )

    def _find_operation(self, name: KeyAtLevel, value: Value) -> Operation | None:
        """Return the operation that wrote a value to a key, or None unless exactly one did."""
        _, key = name
        return self.client_writes.get((key, canonical(value)))

    def _find_survivor(self, write: Acked, cell: Cell) -> Version | None:
        """Return the *survivor*: a version that is this write or replaced it, if the cell has one.

        A cell with several concurrent versions is tested as a whole, and its first version stands
        for all of them. The caller examines the version only if the cell keeps a single one.
        """
        if not cell.versions:
            return None
        survivor = cell.versions[0]
        if cell.keeps_one_version:
            survivor = max(cell.versions, key=lambda version: version.rank)
            if survivor.rank >= (write.stamp, *write.dot):
                return survivor

        # Ranks do not decide it, so the write must be in the causal past of the cell.
        cache_key = cell.node, cell.name
        if cache_key not in self.pasts:
            self.pasts[cache_key] = Past.of(cell, self.contexts[write.name])
        return survivor if self.pasts[cache_key].covers(write.dot) else None

    def _classify_non_holder(self, write: Acked, node: str, replicas: _ReplicaStates) -> None:
        """Add to `replicas` a node that shows neither a write nor a replacement."""
        has_dump = node in self.evidence.dumps.members
        if not has_dump:
            replicas.unknown.append(node)
        elif self.evidence.is_excused_by_delete(write, node):
            replicas.dropped.append(node)
        elif self.evidence.may_gap_hide_excuse(write, node):
            replicas.unknown.append(node)
        else:
            replicas.lacking.append(node)


def _had_ended(first: Operation, second: Operation) -> bool:
    """Return whether the first operation had succeeded before the second one began."""
    return first.outcome is Outcome.OK and precedes(first, second)


def _describe_wrong_winner(node: str, write: Acked, survivor: Version) -> str:
    return (
        f"on {node} it is outranked by {format_dot(survivor.dot)}, which had ended "
        f"before it began: the stamp {survivor.stamp} is greater than "
        f"{write.stamp}, and the later write is gone"
    )


def _classify_loss(
    write: Acked, replicas: _ReplicaStates, *, is_key_held: bool, expects_repair: bool
) -> _Loss | None:
    """Return how a write was lost, or None if it is missing only where it may be.

    expects_repair: whether replicas that missed a write must receive it later.
    """
    if not replicas.lacking:
        return None
    first_lacking = replicas.lacking[0]
    if not (replicas.holders or replicas.dropped or replicas.unknown):
        detail = "it or anything that replaced it" if is_key_held else "the key"
        return _Loss("lost-write", f"no replica holds {detail}", first_lacking)

    lacks_write = f"holds neither it nor anything that replaced it; {replicas.describe_others()}"
    for node in replicas.lacking:
        if node in write.acks:
            detail = f"{node}, which had reported it as durable, {lacks_write}"
            return _Loss("forgotten-write", detail, node)
    if not expects_repair:
        return None
    return _Loss(
        "under-replicated",
        f"{first_lacking}, a replica of the key, {lacks_write}",
        first_lacking,
    )


def _must_later_write_win(
    cell: Cell, facts: Mapping[str, Value], write: Acked, survivor: Version
) -> bool:
    """Return whether `write` counts as lost if `survivor` turns out to have been made earlier."""
    # The question arises only if the survivor won by its rank. A version whose writer had seen the
    # write replaced it, whatever the timestamps say.
    if survivor.context.covers(write.dot) or not cell.keeps_one_version:
        return False

    if cell.level == "strong":
        return True
    if cell.level != "eventual":
        # This is `causal`, whose Lamport clocks promise nothing about real time.
        return False

    # At `eventual`, it depends on where timestamps come from. Wall clocks are meant to follow real
    # time, and a write that loses because of their skew is reported.
    if Facts(facts).timestamps == "wall":
        return True

    # With "quorum", a write asks a read quorum for the newest timestamp and takes a greater one. It
    # is sure to learn of every earlier write only if read and write quorums overlap.
    return Facts(facts).timestamps == "quorum" and quorums_overlap(facts)
