"""Judges whether the nodes ran the builds that upgrades asked for.

Not every node has to change: a load balancer may be the same in both builds. But the programs or
options in which two builds differ must have reached some node, and no node may go on running a file
that the new build replaces.
"""

from collections.abc import Iterator, Sequence

from splitbrain.core.builds import BuildEvidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.moves import RecordedMove, read_moves


def describe_unproved_builds(faults: Sequence[FaultLife]) -> list[str]:
    """Return a reason for each build that the nodes did not run as it was asked for."""
    # A rollback needs its own evidence: `install` may leave a file of the new build behind.
    by_builds: dict[tuple[str, str], list[tuple[RecordedMove, BuildEvidence]]] = {}
    for fault in faults:
        for move in read_moves(fault) or ():
            if move.evidence is not None:
                by_builds.setdefault((move.old, move.new), []).append((move, move.evidence))
    return [reason for moves in by_builds.values() for reason in _describe_doubts(moves)]


def _describe_doubts(moves: Sequence[tuple[RecordedMove, BuildEvidence]]) -> Iterator[str]:
    for move, evidence in moves:
        if evidence.stale is not None:
            yield f"{move.node} was to run {move.new}, but runs {evidence.stale} of {move.old}"
            return

    first, _ = moves[0]
    nodes = " ".join(sorted({move.node for move, _ in moves}))
    changed = {aspect for _, evidence in moves for aspect in evidence.changed}
    unchanged = {aspect for _, evidence in moves for aspect in evidence.unchanged}
    for aspect in sorted(unchanged - changed):
        yield f"going from {first.old} to {first.new} did not change the {aspect} of {nodes}"
