"""Siblings: a key must end up with exactly the versions that no later write has replaced.

*Siblings* are concurrent versions of a key that are kept side by side. A *cell* is what one replica
holds of one key, and a *dot* identifies a write by the node that created it (the *actor*) and that
node's counter. The *context* of a write is sent by its client, and names the versions that this
client had seen. The write replaces these versions.

The causal order is rebuilt from the contexts, not from the decisions of the replicas. A write that
is in no other write's context is *maximal*, and must be neither lost nor replaced. A replaced write
must not come back, and every version must have been written by a client. For example, if
two clients both read A, and then write B and C, the key must end up with B and C, and without A.

If the system does not repair replicas (the fact `mends` is false), a replica may have missed a
write and still hold the older version. Each replica is then checked only against the writes that it
has acknowledged or seen.

See Preguiça et al., "Dotted Version Vectors", 2012, and Almeida et al. 2014.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.checkers.replicas.dump import (
    Cell,
    Dot,
    Dumps,
    KeyAtLevel,
    Seen,
    Version,
    format_dot,
)
from splitbrain.checkers.replicas.replica_evidence import (
    KeyEvidence,
    ReplicaEvidence,
    are_repaired,
    show_cell,
)
from splitbrain.checkers.replicas.trace import Acked
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector, unsettled_reason
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict, unknown


@dataclass(frozen=True, slots=True)
class Write:
    """A known write."""

    dot: Dot
    context: Seen
    """The set of writes that its client had seen. `covers(dot)` tests for a member."""
    acks: Sequence[str] = ()
    """The nodes that acknowledged it as durable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _KeyExpectation:
    """What the replicas of one key must hold."""

    evidence: KeyEvidence
    writes: Sequence[Write]
    unreplaced: frozenset[Dot]
    """Writes that no writer had seen."""
    acked: Sequence[Acked]
    """The acknowledged writes, according to the nodes' traces."""
    written_values: set[str] | None
    """The values that may have been written; None if unknown."""
    is_repaired: bool
    """Whether the system promises that replicas receive the writes that they missed."""

    def _must_have_received(self, cell: Cell, write: Write | Acked) -> bool:
        """Return whether the node of a cell must have received a write."""
        return self.is_repaired or cell.node in write.acks or cell.seen.covers(write.dot)

    def _find_replacement(self, cell: Cell, dot: Dot) -> Write | None:
        """Return a write that replaced a version, and that the cell's node must have received."""
        if dot in self.unreplaced:
            return None
        for write in self.writes:
            replaces_version = write.dot != dot and write.context.covers(dot)
            if replaces_version and self._must_have_received(cell, write):
                return write
        return None

    def check(self, cell: Cell, findings: AnomalyCollector) -> None:
        held = {version.dot: version for version in cell.versions}
        self._report_lost_writes(cell, held, findings)
        self._report_wrong_versions(cell, held, findings)

    def _report_lost_writes(
        self, cell: Cell, held: Mapping[Dot, Version], findings: AnomalyCollector
    ) -> None:
        """Report each acknowledged write that nothing replaced, and that the cell lacks."""
        evidence = self.evidence
        for write in self.acked:
            if write.dot not in self.unreplaced or write.dot in held:
                continue

            if not self._must_have_received(cell, write):
                continue
            # A deleted key leaves no version behind once its tombstone has been dropped.
            if evidence.is_excused_by_delete(write, cell.node):
                continue
            # A gap in the traces may hide such a delete, or a write that replaced this one.
            if not evidence.may_gap_hide_excuse(write, cell.node):
                key = canonical(cell.key)
                findings.add(
                    "lost-sibling",
                    f"the write {format_dot(write.dot)} to key {key} was acknowledged, no later "
                    f"writer had seen it, and {cell.node} does not hold it",
                    (show_cell(cell),),
                )

    def _report_wrong_versions(
        self, cell: Cell, held: Mapping[Dot, Version], findings: AnomalyCollector
    ) -> None:
        """Report each version in the cell that was replaced, or that nobody wrote."""
        key = canonical(cell.key)
        for dot, version in held.items():
            newer = self._find_replacement(cell, dot)
            if newer is not None:
                findings.add(
                    "false-conflict" if newer.dot in held else "resurrected-sibling",
                    f"{cell.node} holds the version {format_dot(dot)} of key {key}, although the "
                    f"writer of {format_dot(newer.dot)} had seen and replaced it",
                    (show_cell(cell),),
                )
            if self.written_values is None or version.deleted:
                continue
            if canonical(version.value) not in self.written_values:
                findings.add(
                    "invented-sibling",
                    f"{cell.node} holds the version {format_dot(dot)} of key {key} with a value "
                    "that was never written",
                    (show_cell(cell),),
                )


class Siblings(DataclassChecker):
    """Checker that the versions of each key are those that no writer had seen."""

    name = "siblings"
    needs = frozenset({Need.HISTORY, Need.DUMPS, Need.TRACES, Need.PHASES})

    def check(self, evidence: Evidence) -> Verdict:
        unsettled = unsettled_reason(evidence)
        if unsettled is not None:
            return unknown(unsettled)
        assert evidence.history is not None
        replica_evidence = ReplicaEvidence.read(evidence)
        findings = AnomalyCollector(reasons=[*replica_evidence.missing])
        # A bucket is the evidence for a subset of the keys.
        for bucket in replica_evidence.split_by_bucket(evidence.history):
            _check_keys(bucket, evidence.facts, findings)

        sibling_counts = [
            max(len(cell.versions) for cell in cells)
            for cells in _select_sibling_cells(replica_evidence.dumps)
        ]
        return findings.verdict(
            len(sibling_counts),
            "no key keeps siblings: there was nothing to compare",
            keys=len(sibling_counts),
            most=max(sibling_counts, default=0),
        )


def _select_sibling_cells(dumps: Dumps) -> Iterator[Sequence[Cell]]:
    """Yield the cells of each key that keeps siblings."""
    for by_node in dumps.cells.values():
        if not all(cell.keeps_one_version for cell in by_node.values()):
            yield [*by_node.values()]


def _check_keys(
    bucket: KeyEvidence, facts: Mapping[str, Value], findings: AnomalyCollector
) -> None:
    """Compare each replica's cells with what the writes to their keys should have left."""
    assert bucket.history is not None
    written_values = _collect_written_values(bucket.history)
    # Each consistency level has its own keys, so the `name` of a write or cell is (level, key).
    acked: dict[KeyAtLevel, list[Acked]] = defaultdict(list)
    for write in bucket.writes.acked:
        acked[write.name].append(write)

    for cells in _select_sibling_cells(bucket.dumps):
        level_and_key = cells[0].name
        level, key_text = level_and_key
        writes = _collect_writes(acked[level_and_key], cells)
        expectation = _KeyExpectation(
            evidence=bucket,
            writes=writes,
            unreplaced=find_maximal(writes),
            acked=acked[level_and_key],
            written_values=written_values.get(key_text),
            is_repaired=are_repaired(level, facts),
        )
        for cell in cells:
            if cell.node in bucket.dumps.find_replicas(level_and_key):
                expectation.check(cell, findings)


def find_maximal(writes: Iterable[Write]) -> frozenset[Dot]:
    """Return the writes that no other write's context includes.

    A context includes a write either by listing its dot, or by a vector clock that reaches its
    counter. Both are indexed first, so that not all pairs of writes have to be compared.
    """
    all_writes = list(writes)
    # For each dot, the writes whose context lists it.
    listed_by: dict[Dot, list[Dot]] = defaultdict(list)
    # For each actor, pairs of a counter in some context and the write that has this context.
    top_clocks: dict[str, list[tuple[int, Dot]]] = defaultdict(list)
    for write in all_writes:
        for dot in write.context.dots:
            listed_by[dot].append(write.dot)
        for actor, seen_counter in write.context.clock.items():
            # Keep the two highest clocks for each actor, since a write's own context does not
            # count, and that may be the highest.
            top_clocks[actor] = sorted(
                [*top_clocks[actor], (seen_counter, write.dot)], reverse=True
            )[:2]

    def is_seen(dot: Dot) -> bool:
        actor, counter = dot
        covered_by = (
            other_dot
            for seen_counter, other_dot in top_clocks.get(actor, ())
            if seen_counter >= counter
        )
        return any(other_dot != dot for other_dot in (*listed_by.get(dot, ()), *covered_by))

    return frozenset(write.dot for write in all_writes if not is_seen(write.dot))


def _collect_writes(acked: Iterable[Acked], cells: Iterable[Cell]) -> Sequence[Write]:
    """Return all known writes of a key, including those with an unknown outcome."""
    writes = {write.dot: Write(write.dot, write.context, write.acks) for write in acked}
    for cell in cells:
        for version in cell.versions:
            writes.setdefault(version.dot, Write(version.dot, version.context))
    return [*writes.values()]


def _collect_written_values(history: History) -> dict[str, set[str]]:
    """Return the values that may have been written to each key, according to the operations.

    Keys that were changed by anything but `write` and `delete` are left out. For example, `add`
    puts an item into a shopping cart, but the history does not show the whole cart that is stored.
    """
    values: dict[str, set[str]] = {canonical(key): set() for key, _ in history.by_key()}
    for operation in history.take(history.may_take_effect):
        if operation.f == "write" and canonical(operation.key) in values:
            values[canonical(operation.key)].add(canonical(operation.argument))
        elif operation.f not in ("read", "write", "delete"):
            values.pop(canonical(operation.key), None)
    return values
