"""Explain a key that `register_route` proved not linearizable, with a small counterexample.

A *row* is the index of an operation in the history. A *cluster* is the operation that set a value,
with those that saw it. A compare-and-set *takes* the value that it replaces, which links two
clusters into a *chain*. A *block* is a whole chain, or a cluster outside any chain. In a
linearization the operations of a block are contiguous.

For example, write(1), cas(1, 2) and cas(2, 3) are one chain. If a read of 3 ended before a read of
1 began, the counterexample is these two reads with the three operations that link their values.

Where possible, the rules in diagnosis.py name the violation, so that its name does not depend on
the algorithm that found it. A `RegisterCase` applies them to a list of *suspects*, and looks for
evidence in a second list of operations. The rules do not follow chains, so this module explains
violations that involve a chain, and shows the compare-and-sets that link the conflicting
operations.

The violations themselves come from `ClusterResults`. Most are *conflicts* with real time, as in the
example. `ConflictFinder` cuts each down to one or two *segments*, which are short parts of blocks.
A segment's `early_row` ended too early (the read of 3), and its `late_row` began too late.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain

import numpy as np

from splitbrain.checkers.registers.linearizability.cluster_lookup import ClusterLookup
from splitbrain.checkers.registers.linearizability.diagnosis import SMALL_KEY_LIMIT, RegisterCase
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults
from splitbrain.checkers.registers.linearizability.time_conflicts import (
    MAX_CANDIDATES,
    Conflict,
    ConflictFinder,
    Segment,
)
from splitbrain.checkers.shared.findings import anomaly
from splitbrain.checkers.shared.numbering import mask_equal
from splitbrain.checkers.shared.observations import (
    drop_end_if_unknown,
    get_observed_value,
    get_written_value,
    is_well_formed,
)
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.history import FAIL_CODE, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, same
from splitbrain.core.verdict import Anomaly, severity_of

BROKEN_CHAIN = "broken-cas-chain"


_LINKS_SHOWN = 6
_MAX_EVIDENCE_ROWS = 2000
"""In a key with at most this many operations, the rules look for evidence in all of them. In a
longer key, this also limits how many failed compare-and-sets are searched."""

_OBSERVERS_LIMIT = 100
"""In a longer key, at most this many observers of each value are examined."""


class Witness:
    """Explains why one key, given by its number, is not linearizable.

    A counterexample may rely on an operation with an unknown outcome only together with a *proof
    of effect*. If write(1) timed out, a read that returned 1 is such a proof. `_lookup` finds these
    proofs, and the rows that set, saw or took the value of a cluster.

    judged: the clusters, chains and violations that were found, for all keys.
    initial: the value of the key before the first operation.
    phrases: puts operations and their times into words.
    """

    def __init__(
        self, history: History, judged: ClusterResults, initial: Value, phrases: Phrases, key: int
    ) -> None:
        self._history = history
        self._judged = judged
        self._clusters = judged.clusters
        self._initial = initial
        self._phrases = phrases
        self._lookup = ClusterLookup(history, judged, key)
        self._conflict_finder = ConflictFinder(history, judged, key, self._lookup)
        self._is_key_row = judged.parts.key == key
        self._key_size = int(self._is_key_row.sum())

    def anomaly(self) -> Anomaly:
        """Return the best explanation, with its operations as they were recorded."""
        violation = next(self._generate_explanations())
        # `_get_operation` has removed the ends of some operations, so look up the originals.
        invoked = [operation.invoke_index for operation in violation.operations]
        rows = np.unique(np.searchsorted(self._history.invoke_index, invoked))
        return replace(violation, operations=tuple(self._history[row] for row in rows.tolist()))

    def _generate_explanations(self) -> Iterator[Anomaly]:
        """Yield explanations lazily, the clearest first. There is always at least one."""
        # In a small key every operation is a suspect, so that the most severe violation is found.
        if self._key_size <= SMALL_KEY_LIMIT:
            everything = self._list_key_operations()
            case = RegisterCase(everything, everything, self._initial, self._phrases)
            yield from case.find_violations()[:1]

        yield from self._explain_taken_twice()
        yield from self._explain_unwritten()
        yield from self._explain_cycle()

        # What remains are conflicts with real time, within one chain or between two blocks.
        conflicts = self._conflict_finder.find_conflicts()
        named: list[Anomaly] = []
        for segments in conflicts:
            named += self._apply_rules(self._collect_rows(segments))
        named.sort(key=lambda violation: (severity_of(violation.name), len(violation.operations)))
        yield from named

        # The caller takes only the first explanation, so this is reached if no rule applied.
        smallest = min(conflicts, key=lambda segments: len(self._collect_rows(segments)))
        yield self._explain_broken_chain(smallest)

    def _apply_rules(self, rows: Sequence[int]) -> Iterator[Anomaly]:
        """Yield the most severe violation that the rules find with these suspects, if any."""
        suspects = [self._get_operation(row) for row in rows]
        case = RegisterCase(suspects, self._collect_relevant(rows), self._initial, self._phrases)
        yield from case.find_violations()[:1]

    # -- violations

    def _explain_unwritten(self) -> Iterator[Anomaly]:
        """Yield anomalies in which a value was seen that was never set, or set only later."""
        rows = self._judged.violations.unwritten
        rows = np.unique(rows[self._is_key_row[rows]])
        rows = rows[np.argsort(self._lookup.get_ends(rows), kind="stable")][:MAX_CANDIDATES]
        for row in rows.tolist():
            yield from self._apply_rules([row])

        # The rules do not examine compare-and-sets whose outcome is unknown.
        for row in rows.tolist():
            yield self._make_anomaly(
                f"{self._describe_effect(row)}, but the value that it expected was never there",
                [row, *self._lookup.find_proof_of_effect(row)],
            )

    def _explain_taken_twice(self) -> Iterator[Anomaly]:
        """Yield pairs of compare-and-sets that took the same value."""
        taken_twice = self._lookup.filter_by_key(self._judged.violations.taken_twice)
        for cluster in taken_twice[:MAX_CANDIDATES]:
            first, second = self._lookup.find_takers(cluster)[:2]
            yield from self._apply_rules([first, second])
            yield self._make_anomaly(
                f"{self._name(first)} and {self._name(second)} both took "
                f"{self._format_value(cluster)}, which was there only once",
                [
                    *self._lookup.list_setter_if_any(cluster),
                    *self._lookup.add_proofs([first, second]),
                ],
                name="lost-update",
            )

    def _explain_cycle(self) -> Iterator[Anomaly]:
        """Yield an anomaly if values have only each other as sources: cas(1, 2) and cas(2, 1)."""
        cyclic = self._lookup.filter_by_key(self._judged.chains.cyclic)
        if not cyclic:
            return

        cycle = self._trace_cycle(cyclic[0])
        values = " from ".join(map(self._format_value, [*cycle, cycle[0]]))
        rows = self._lookup.get_setters(cycle)
        yield self._make_anomaly(
            f"compare-and-sets made {values}, and nobody else wrote any of these: the first of "
            "them found a value that was not there yet",
            [*rows, *self._lookup.find_proof_of_effect(rows[0])],
        )

    def _trace_cycle(self, cluster: int) -> list[int]:
        """Return the clusters of the cycle that a cluster is in, or leads to."""
        path: list[int] = []
        while cluster not in path:
            path.append(cluster)
            cluster = int(self._clusters.taken[cluster])  # the value that this one replaced
        return path[path.index(cluster) :]

    def _collect_rows(self, segments: Iterable[Segment]) -> list[int]:
        """Return the operations that a report must show for these segments."""
        rows: list[int] = []
        for segment in segments:
            if segment.early_row is not None:
                rows.append(segment.early_row)
            rows.append(segment.late_row)
            rows += self._lookup.get_setters(segment.clusters)
        return self._lookup.add_proofs(rows)

    # -- explanations

    def _explain_broken_chain(self, segments: Conflict) -> Anomaly:
        """Describe a violation that the rules for single values do not name.

        With one segment, a later value of a chain was seen before an earlier one. With two, each
        block has an operation that ended before one of the other began, so neither can come first.
        """
        chains = ", and ".join(
            self._describe_chain(segment.clusters)
            for segment in segments
            if len(segment.clusters) > 1
        )
        if len(segments) == 1:
            (only,) = segments
            explanation = (
                f"{self._describe_order(only.early_row, only.late_row)}; but {chains}, "
                "so that the earlier value cannot be there after the later one"
            )
        else:
            left, right = segments
            explanation = (
                f"{self._describe_order(left.early_row, right.late_row)}, and "
                f"{self._describe_order(right.early_row, left.late_row)}; but {chains}, and "
                "nothing can have been there in between"
            )

        setters = chain.from_iterable(
            self._lookup.get_setters(segment.clusters) for segment in segments
        )
        proofs = [
            self._describe_effect(row) for row in setters if self._lookup.find_proof_of_effect(row)
        ]
        if proofs:
            explanation += f" ({', and '.join(proofs)})"
        return self._make_anomaly(explanation, self._collect_rows(segments))

    def _describe_chain(self, clusters: Sequence[int]) -> str:
        values = [self._format_value(cluster) for cluster in clusters]
        if len(values) > _LINKS_SHOWN:
            values = [*values[:2], f"{len(values) - 3} more", values[-1]]
        return f"compare-and-sets made {' into '.join(values)}"

    def _describe_order(self, first: int | None, second: int) -> str:
        """Describe that one row ended before another began. None stands for the initial value."""
        if first is None:
            return f"{shown(self._initial)} was there before {self._name(second)} began"
        earlier = self._get_operation(first)
        gap = self._phrases.describe_gap(earlier, self._get_operation(second))
        return f"{self._phrases.describe(earlier)} {gap} {self._name(second)} began"

    def _name(self, row: int) -> str:
        return self._phrases.name(self._get_operation(row))

    def _describe_effect(self, row: int) -> str:
        proof = self._lookup.find_proof_of_effect(row)
        how = f"as {self._name(proof[0])} shows" if proof else "as it reported"
        return f"{self._name(row)} took effect, {how}"

    def _make_anomaly(
        self, explanation: str, rows: Sequence[int], *, name: str = BROKEN_CHAIN
    ) -> Anomaly:
        return anomaly(name, explanation, map(self._get_operation, rows))

    # -- operations and their values

    def _get_operation(self, row: int) -> Operation:
        """Return an operation, without its end if its outcome is unknown: it may still apply."""
        return drop_end_if_unknown(self._history[row])

    def _format_value(self, cluster: int) -> str:
        """Return the value of a cluster as text."""
        rows = self._lookup.list_setter_if_any(cluster)
        return shown(get_written_value(self._history[rows[0]]) if rows else self._initial)

    def _collect_relevant(self, rows: Sequence[int]) -> list[Operation]:
        """Return all operations that set, saw or failed to set the values of these operations.

        For a short key, these are simply all its operations.
        """
        if self._key_size <= _MAX_EVIDENCE_ROWS:
            return self._list_key_operations()

        values = [_get_value_used(self._history[row]) for row in rows]
        relevant_rows = {*rows, *self._find_failed_setters(values)}
        for cluster in set(chain.from_iterable(map(self._lookup.find_clusters, rows))):
            relevant_rows.update(self._lookup.list_setter_if_any(cluster))
            relevant_rows.update(self._lookup.find_takers(cluster)[:_OBSERVERS_LIMIT])
            relevant_rows.update(self._lookup.find_observers(cluster)[:_OBSERVERS_LIMIT])
        return self._list_supported_operations(sorted(relevant_rows))

    def _list_key_operations(self) -> list[Operation]:
        return self._list_supported_operations(np.flatnonzero(self._is_key_row).tolist())

    def _list_supported_operations(self, rows: Iterable[int]) -> list[Operation]:
        operations = [self._get_operation(row) for row in rows]
        supported = ("read", "write", "cas")
        return [
            operation
            for operation in operations
            if operation.f in supported and is_well_formed(operation)
        ]

    def _find_failed_setters(self, values: Sequence[Value]) -> list[int]:
        """Return the rows of operations that failed to set one of these values."""
        failed = self._is_key_row & (self._history.outcome == FAIL_CODE)
        writes = failed & self._history.is_f("write")
        rows: list[int] = []
        for value in values:
            rows += np.flatnonzero(writes & mask_equal(self._history.argument, value)).tolist()

        updates = np.flatnonzero(failed & self._history.is_f("cas")).tolist()
        for row in updates[:_MAX_EVIDENCE_ROWS]:
            operation = self._history[row]
            if is_well_formed(operation) and any(
                same(get_written_value(operation), wanted) for wanted in values
            ):
                rows.append(row)
        return rows


def _get_value_used(operation: Operation) -> Value:
    """Return the value that an operation saw, or else set."""
    return operation.argument if operation.f == "write" else get_observed_value(operation)
