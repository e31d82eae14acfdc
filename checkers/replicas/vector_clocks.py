"""Vector clocks: clocks and dots follow their rules, in every dump and along every trace.

Vector clocks follow Fidge 1988 and Mattern 1989, and dots follow Preguiça et al. 2012.

A *dot* names a write by the node that coordinated it and that node's counter. The *context* of a
write is the set of writes that its writer had seen. A *cell* is what one replica holds of one key:
its current versions, and a clock (`seen`) that covers them and the writes that they replaced.

The rules are:

- A dot is never used for two different writes.
- A node's counter only increases, also across restarts.
- A write is not in its own context.
- The clock of a cell covers all versions in the cell.
- The versions in a cell are concurrent (an *antichain*): none is in the context of another.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from splitbrain.checkers.replicas.buckets import Buckets
from splitbrain.checkers.replicas.dump import Cell, Dot, Version, format_dot
from splitbrain.checkers.replicas.replica_evidence import (
    ReplicaEvidence,
    show_cell,
)
from splitbrain.checkers.replicas.trace import Acked, Traces
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.value import canonical, same
from splitbrain.core.verdict import Verdict


class VectorClocks(DataclassChecker):
    """Checker for dots, contexts and antichains of versions."""

    name = "vector-clocks"
    needs = frozenset({Need.DUMPS, Need.TRACES})

    def check(self, evidence: Evidence) -> Verdict:
        replicas = ReplicaEvidence.read(evidence)
        traces = replicas.traces
        versions = 0
        findings = AnomalyCollector(reasons=[*replicas.missing])

        # Spread the versions over buckets on disk by their dot. All uses of a dot then land in the
        # same bucket, so duplicates can be found one bucket at a time.
        held = Buckets[tuple[Version, Cell]](traces.bucket_count, traces.folder)
        for cell in replicas.dumps.all_cells():
            _check_cell(cell, findings)
            versions += len(cell.versions)
            for version in cell.versions:
                held.add(format_dot(version.dot), (version, cell))

        for bucket in range(traces.bucket_count):
            acked = [*traces.acked_by_dot(bucket)]
            _check_duplicates(traces, acked, held.records(bucket), findings)
            _check_contexts(traces, acked, findings)
        _check_restarts(traces, findings)
        return findings.verdict(
            versions + traces.acked_count,
            "there is no version, and no write was acknowledged: there were no clocks",
            versions=versions,
            acknowledged=traces.acked_count,
        )


def _check_cell(cell: Cell, findings: AnomalyCollector) -> None:
    """Check that a cell's clock covers its versions, and that they are all concurrent."""
    where = f"{cell.node}'s key {canonical(cell.key)} ({cell.level})"
    for version in cell.versions:
        if not cell.seen.covers(version.dot):
            findings.add(
                "clock-behind-version",
                f"{where} holds the version {format_dot(version.dot)}, which its clock does not "
                "cover",
                (show_cell(cell),),
            )
        for other in cell.versions:
            if other.dot != version.dot and other.context.covers(version.dot):
                findings.add(
                    "dominated-version",
                    f"{where} holds both {format_dot(version.dot)} and {format_dot(other.dot)}, "
                    "whose writer had seen the former: only concurrent versions are kept together",
                    (show_cell(cell),),
                )


def _check_contexts(traces: Traces, acked: Sequence[Acked], findings: AnomalyCollector) -> None:
    """Check that no write is in its own past."""
    for write in acked:
        if write.context.covers(write.dot):
            findings.add(
                "clock-not-above-context",
                f"{write.node} gave a write to key {write.key_text} the dot "
                f"{format_dot(write.dot)}, which its writer had seen already",
                (traces.read_record(write),),
            )


def _check_duplicates(
    traces: Traces,
    acked: Sequence[Acked],
    held: Iterable[tuple[Version, Cell]],
    findings: AnomalyCollector,
) -> None:
    """Check that each dot identifies one key and one value."""
    # A use of a dot is a pair of a write and its container. The container of a `Version` is its
    # cell. An `Acked` trace record is both the write and its container. The `name` of a container
    # is its consistency level and key.
    uses: Iterator[tuple[Acked | Version, Acked | Cell]] = chain(
        ((write, write) for write in acked), held
    )
    first_uses: dict[Dot, tuple[Acked | Version, Acked | Cell]] = {}
    for write, container in uses:
        first_write, first_container = first_uses.setdefault(write.dot, (write, container))
        if first_write is write:
            continue
        is_same_key = first_container.name == container.name
        if is_same_key and same(
            [first_write.value, first_write.deleted], [write.value, write.deleted]
        ):
            continue

        _, first_key = first_container.name
        _, second_key = container.name
        findings.add(
            "duplicate-dot",
            f"the dot {format_dot(write.dot)} identifies two writes: one to key "
            f"{first_key} and another to key {second_key}",
            (
                traces.read_record(origin) if isinstance(origin, Acked) else show_cell(origin)
                for origin in (first_container, container)
            ),
        )


def _check_restarts(traces: Traces, findings: AnomalyCollector) -> None:
    """Check that each boot of a node gives higher numbers than the boots before it.

    Writes are acknowledged out of order, so numbers are compared only between boots.
    `_check_duplicates` finds numbers that were used twice.
    """
    for node, boots in traces.boots.items():
        # Each boot has the counter above which it creates dots, and the node's own write with the
        # highest counter before that boot, if any. The first boot is no restart.
        for counter, highest_write in boots[1:]:
            if highest_write is not None and highest_write.dot[1] > counter:
                findings.add(
                    "counter-went-back",
                    f"{node} started again and gives numbers above {counter}, although it had "
                    f"acknowledged {format_dot(highest_write.dot)}",
                    (traces.read_record(highest_write),),
                )
