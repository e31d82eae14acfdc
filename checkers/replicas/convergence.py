"""Convergence: after healing, all replicas of a key are equal, as their dumps show.

This is Dynamo's anti-entropy (DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store",
SOSP 2007, section 4.7). Replicas may lag during faults, so nothing is reported unless the system
had settled. If nothing repairs replicas (the fact `mends`), they need not be equal: those that
differ are only counted. A *tombstone*, the marker that a delete leaves, may be missing, since
replicas drop theirs one after the other. `durability` decides whether it was lost instead.

This module compares the versions in the dumps. Dumps that come from `System.read_replica` have no
versions, and are compared by `readings.py` instead.

A *cell* is what one replica holds of one key, and a *level* is the consistency level at which
the key was written. A *hint* is a write that a node keeps for a replica that was unreachable.
"""

from splitbrain.checkers.replicas.dump import Cell, Dumps, KeyAtLevel
from splitbrain.checkers.replicas.readings import compare_readings
from splitbrain.checkers.replicas.replica_evidence import are_repaired, join_nodes, show_cell
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector, unsettled_reason
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Verdict, unknown


class Convergence(DataclassChecker):
    """Checker that the replicas of each key hold the same versions, and that no hint is left."""

    name = "convergence"
    needs = frozenset({Need.DUMPS, Need.PHASES})

    def check(self, evidence: Evidence) -> Verdict:
        # `compare_readings` returns None unless the dumps come from `read_replica`.
        if (verdict := compare_readings(evidence)) is not None:
            return verdict
        unsettled = unsettled_reason(evidence)
        if unsettled is not None:
            return unknown(unsettled)

        dumps = Dumps.parse(evidence.dumps or {}, evidence.traces or {})
        findings = AnomalyCollector(reasons=dumps.missing)
        differing_keys = 0
        for level_and_key in dumps.cells:
            level, _ = level_and_key
            if are_repaired(level, evidence.facts):
                _compare_replicas(dumps, level_and_key, findings)
            else:
                absent, present = _split_replicas(dumps, level_and_key)
                if absent or any(not _are_equal(present[0], cell) for cell in present[1:]):
                    differing_keys += 1
        if differing_keys:
            keys = "1 key" if differing_keys == 1 else f"{differing_keys} keys"
            findings.notes.append(
                f"the replicas of {keys} differ, which is no error: without anti-entropy nothing "
                "repairs replicas that missed a write"
            )

        _check_hints(dumps, findings)
        _check_applied_writes(dumps, findings)
        return findings.verdict(
            len(dumps.cells) + len(dumps.applied),
            "no replica holds a key: there was nothing to compare",
            keys=len(dumps.cells),
            nodes=len(dumps.members),
        )


def _check_hints(dumps: Dumps, findings: AnomalyCollector) -> None:
    """Report each hint that was never delivered."""
    for node, hints in dumps.hints.items():
        for hint in hints:
            findings.add(
                "undelivered-hint",
                f"{node} still holds key {canonical(hint.get('key'))} for {hint.get('for')}, "
                "although all faults are healed and the system has settled",
                (hint,),
            )


def _check_applied_writes(dumps: Dumps, findings: AnomalyCollector) -> None:
    """Check that all nodes have applied the same writes at the levels that track this.

    At the level `causal`, a node reports how many writes of each node it has applied. At
    `sequential`, it reports its position in the replicated log.
    """
    for level, applied in dumps.applied.items():
        # Log positions may differ by a new leader's empty entry, which changes no value. So
        # compare the values instead, if every node shows them.
        has_values = level == "sequential" and set(dumps.stores) == set(applied)
        states = dumps.stores if has_values else applied
        if len({canonical(state) for state in states.values()}) > 1:
            findings.add(
                "diverged-replicas",
                f"the nodes have not applied the same writes of {level!r}: the evidence shows "
                "what each has applied",
                ({"level": level, "applied": dict(applied)},),
            )


def _split_replicas(dumps: Dumps, level_and_key: KeyAtLevel) -> tuple[list[str], list[Cell]]:
    """Return the replicas that lack a key, and the cells of those that hold it.

    If only tombstones of the key are left, no replica counts as lacking it: they are being dropped.
    """
    held = dumps.cells[level_and_key]

    # `dumps.members` has an entry for each node that left a readable dump.
    replicas = [node for node in dumps.find_replicas(level_and_key) if node in dumps.members]
    absent = (
        []
        if dumps.is_being_dropped(level_and_key)
        else [node for node in replicas if node not in held]
    )
    return absent, [held[node] for node in replicas if node in held]


def _compare_replicas(dumps: Dumps, level_and_key: KeyAtLevel, findings: AnomalyCollector) -> None:
    """Report the replicas that lack a key, and the first two that disagree about it."""
    level, key = level_and_key
    absent, present = _split_replicas(dumps, level_and_key)
    if absent:
        example = (
            present[0]
            if present
            else min(dumps.cells[level_and_key].values(), key=lambda cell: cell.node)
        )
        holder = example.node if present else f"{example.node}, which is none of its replicas,"
        findings.add(
            "missing-replica",
            f"{join_nodes(absent)} must hold key {key} ({level}) but "
            f"{'does' if len(absent) == 1 else 'do'} not, although {holder} does, all faults are "
            "healed and the system has settled",
            (show_cell(example),),
        )

    for other in present[1:]:
        if not _are_equal(present[0], other):
            findings.add(
                "diverged-replicas",
                f"{present[0].node} and {other.node} hold different versions of key {key} "
                f"({level}), although all faults are healed and the system has settled",
                map(show_cell, (present[0], other)),
            )
            return


def _are_equal(first: Cell, second: Cell) -> bool:
    """Return whether two cells hold the same versions, and have seen the same writes."""
    return _index_versions(first) == _index_versions(second) and first.seen.has_same_writes(
        second.seen
    )


def _index_versions(cell: Cell) -> dict[tuple[str, int], tuple[int, str, bool]]:
    """Return the timestamp, value and tombstone flag of each version in a cell, by its dot.

    A *dot* identifies a write by the node that created it and that node's counter.
    """
    return {
        version.dot: (version.stamp, canonical(version.value), version.deleted)
        for version in cell.versions
    }
