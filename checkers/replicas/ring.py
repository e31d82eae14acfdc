"""Hash ring: all nodes agree on it, it fits the options, and membership changes move few keys.

Each node has `vnodes` *points* on a ring of hash values. The replicas of a key are the first N
distinct nodes from the key's own point onwards, and a node's *share* is the fraction of the ring
for which it comes first. A *cell* is what one replica holds of one key.

With `replication: simple` the ring has no points, and the first N nodes by name hold every key.

Each point should be the hash of only a node's name and a number, so that a node that joins or
leaves moves its own keys and no others (Karger et al. 1997; DeCandia et al., "Dynamo", SOSP 2007,
section 4.2). If the ring has exactly these points, its shares are only reported as statistics.
Other points are an anomaly, and the shares are then also compared with those of a random ring, in
which the share of one of n nodes with V points each has the distribution Beta(V, (n-1)V).
"""

import hashlib
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Annotated

import msgspec

from splitbrain.checkers.replicas.dump import Cell, Dumps, Natural
from splitbrain.checkers.replicas.replica_evidence import join_nodes, show_cell
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict

CHANCE = 1e-9
"""Probability below which the shares of a random ring are reported as unbalanced."""

_MIN_SLOTS_PER_POINT = 16
"""Balance is checked only if the ring has at least this many positions for each point. With fewer,
points collide, which distorts the shares."""

_POINTS_SHOWN = 6

Points = tuple[tuple[Natural, str], ...]
"""Pairs of a hash value and the node that owns it, in ascending order."""


class _RingView(msgspec.Struct, frozen=True):
    """A node's view of the ring."""

    bits: Annotated[int, msgspec.Meta(ge=1, le=64)]
    """The number of bits in a hash value, so the ring has `2**bits` positions."""
    vnodes: Annotated[int, msgspec.Meta(ge=1, le=1 << 16)]
    n: int
    """Number of replicas of a key."""
    points: Points

    @classmethod
    def of(cls, value: Mapping[str, object]) -> _RingView | None:
        """Read the ring in a dump; None if it does not have its format."""
        try:
            ring = msgspec.convert(value, cls)
        except msgspec.ValidationError:
            return None
        return ring if all(point < 1 << ring.bits for point, _ in ring.points) else None


class Ring(DataclassChecker):
    """Checker for the points of the ring and the replicas of every key."""

    name = "ring"
    needs = frozenset({Need.DUMPS})

    def check(self, evidence: Evidence) -> Verdict:
        dumps = Dumps.parse(evidence.dumps or {}, evidence.traces or {})
        findings = AnomalyCollector(reasons=dumps.missing)
        members = sorted({name for view in dumps.members.values() for name in view})

        rings = _read_rings(dumps, findings)
        if not rings:
            return findings.verdict(0, "no node shows a ring: there was nothing to check")

        # Differences between the rings are reported here, so the later checks use only one ring.
        _check_agreement(rings, findings)
        ring = next(iter(rings.values()))
        replica_count = _check_options(ring, len(members), evidence.facts, findings)
        _check_points(ring, members, findings)

        # Check where each key is placed. The level `causal` does not use the ring.
        checked_cells = 0
        for cell in dumps.all_cells():
            if cell.level != "causal":
                checked_cells += 1
                _check_replicas(cell, ring, members, replica_count, findings)

        # `findings.verdict` takes the number of things checked, and the reason for an unknown
        # verdict in case that is 0. Simple replication has no points to count, so the rings that
        # were compared count instead.
        is_simple = Facts(evidence.facts).replication == "simple"
        checked_layout = len(rings) if is_simple else len(ring.points)
        return findings.verdict(
            checked_cells + checked_layout,
            "there are neither points nor keys: there was nothing to check",
            nodes=len(members),
            points=len(ring.points),
            keys=sum(level != "causal" for level, _ in dumps.cells),
            shares={node: round(part, 4) for node, part in shares(ring.points, ring.bits).items()},
        )


def _read_rings(dumps: Dumps, findings: AnomalyCollector) -> dict[str, _RingView]:
    """Return the ring of each node. One that cannot be read makes the verdict unknown."""
    rings: dict[str, _RingView] = {}
    for node in dumps.members:
        if node not in dumps.rings:
            findings.reasons.append(f"the dump of {node} shows no ring")
        elif (ring := _RingView.of(dumps.rings[node])) is None:
            findings.reasons.append(f"the ring of {node} cannot be read")
        else:
            rings[node] = ring
    return rings


def _check_points(ring: _RingView, members: Sequence[str], findings: AnomalyCollector) -> None:
    """Compare the points with the hashes of the members. If they differ, check the balance too."""
    if not ring.points:
        return
    expected_points = compute_points(members, ring.vnodes, ring.bits)
    if ring.points != expected_points:
        findings.add(
            "points-of-others",
            "the points of the ring do not follow from the nodes' own names: a node that joins "
            "or leaves moves keys of others",
            ({"first difference": _find_first_difference(ring.points, expected_points)},),
        )
        _check_balance(ring.points, members, ring.vnodes, ring.bits, findings)


def hash_to_point(text: str, bits: int) -> int:
    """Return the point of a text on a ring with points of `bits` bits."""
    digest = hashlib.blake2b(text.encode(), digest_size=8).digest()
    return int.from_bytes(digest, "big") >> (64 - bits)


def compute_points(members: Sequence[str], vnodes: int, bits: int) -> Points:
    """Return the points of nodes. If two nodes share a point, the lesser name gets it."""
    owners: dict[int, str] = {}
    for node in members:
        for number in range(vnodes):
            point = hash_to_point(f"{node}#{number}", bits)
            owners[point] = min(owners.get(point, node), node)
    return tuple(sorted(owners.items()))


def replicas_of(key: Value, points: Points, members: Sequence[str], bits: int, n: int) -> list[str]:
    """Return the replicas of a key, the primary first."""
    if not points:
        return sorted(members)[:n]
    first = bisect_left(points, (hash_to_point(canonical(key), bits), ""))
    clockwise = dict.fromkeys(node for _, node in (*points[first:], *points[:first]))
    return [*clockwise, *sorted(set(members) - set(clockwise))][:n]


def shares(points: Points, bits: int) -> dict[str, float]:
    """Return the share of the ring for which each node is the primary."""
    whole = 1 << bits
    parts: dict[str, int] = {}

    # Each point owns the arc that ends at it. The first arc wraps around from the last point.
    before = points[-1][0] - whole if points else 0
    for point, node in points:
        parts[node] = parts.get(node, 0) + point - before
        before = point
    return {node: part / whole for node, part in sorted(parts.items())}


def _check_agreement(rings: Mapping[str, _RingView], findings: AnomalyCollector) -> None:
    first, *others = sorted(rings)
    for other in others:
        if rings[other] != rings[first]:
            findings.add(
                "rings-differ",
                f"{first} and {other} do not have the same ring: they look for keys on different "
                "nodes",
                (
                    {
                        "first difference": _find_first_difference(
                            rings[first].points, rings[other].points
                        )
                    },
                ),
            )
            return


def _check_options(
    ring: _RingView, node_count: int, facts: Mapping[str, Value], findings: AnomalyCollector
) -> int:
    """Compare a ring with the options, and return how many replicas a key must have."""
    settings = Facts(facts)
    n = settings.quorum_settings.get("n")
    options = (
        ("N", ring.n, min(n, node_count) if isinstance(n, int) else n),
        ("points a node", ring.vnodes, settings.vnodes),
        ("bits a point", ring.bits, settings.ring_bits),
    )
    mismatches = [
        f"{name}: {actual}, and not {expected}"
        for name, actual, expected in options
        if isinstance(expected, int) and actual != expected
    ]

    replication = settings.replication
    needs_points = replication != "simple"
    if replication is not None and bool(ring.points) != needs_points:
        has = "has points" if ring.points else "has no points"
        mismatches.append(f"replication is {replication!r}, and the ring {has}")
    if mismatches:
        findings.add(
            "ring-not-promised",
            f"the ring of the nodes does not have its options: {'; '.join(mismatches)}",
            ({"bits": ring.bits, "vnodes": ring.vnodes, "n": ring.n},),
        )
    return min(n if isinstance(n, int) else ring.n, node_count)


def _check_balance(
    points: Points, members: Sequence[str], vnodes: int, bits: int, findings: AnomalyCollector
) -> None:
    """Check whether chance explains each node's share, if the ring has far more room than points.

    With many nodes, one of them may be unlucky, so the threshold is divided by their number.
    """
    from scipy.special import betainc, betaincc  # noqa: PLC0415 - slow to import, and rarely needed

    count = len(members)
    if not points or count < 2 or (1 << bits) < _MIN_SLOTS_PER_POINT * count * vnodes:
        return

    even = 1 / count
    other_points = (count - 1) * vnodes
    node_shares = shares(points, bits)
    for node in members:
        share = node_shares.get(node, 0.0)

        # The tail of the Beta distribution is the probability of a share at least this extreme.
        tail = betaincc if share > even else betainc
        if tail(vnodes, other_points, min(max(share, 0.0), 1.0)) < CHANCE / count:
            findings.add(
                "unbalanced-ring",
                f"{node} has {share:.1%} of the ring, and {even:.1%} is even: with {vnodes} points "
                f"a node, this happens by chance in less than one of {count / CHANCE:.0e} rings",
                ({"shares": dict(node_shares)},),
            )


def _check_replicas(
    cell: Cell, ring: _RingView, members: Sequence[str], n: int, findings: AnomalyCollector
) -> None:
    expected = replicas_of(cell.key, ring.points, members, ring.bits, n)
    actual = list(cell.replicas)
    if actual == expected and len(set(actual)) == len(actual) == n:
        return

    if len(set(actual)) < len(actual):
        name = "replicas-not-distinct"
        why = "a node that is listed twice keeps one copy"
    elif len(actual) != n:
        name = "wrong-number-of-replicas"
        why = f"N is {n}, and there are {len(members)} nodes"
    else:
        name = "wrong-replicas"
        why = f"by the ring it is {join_nodes(expected)}"

    explanation = (
        f"at the end of the run, {cell.node} looks for key {canonical(cell.key)} on "
        f"{join_nodes(actual)}: {why}"
    )
    lookup = [_show_lookup(cell, ring, expected)] if ring.points else []
    findings.add(name, explanation, (show_cell(cell), *lookup))


def _show_lookup(cell: Cell, ring: _RingView, expected: Sequence[str]) -> Value:
    """Return the point of a key, the ring's point before it, and the next few, as evidence."""
    point = hash_to_point(canonical(cell.key), ring.bits)
    count = len(ring.points)
    first = bisect_left(ring.points, (point, ""))
    around = range(first - 1, first + min(count, _POINTS_SHOWN))
    return {
        "node": cell.node,
        "key_point": point,
        "points": [list(ring.points[index % count]) for index in around],
        "expected": list(expected),
        "found": list(cell.replicas),
    }


def _find_first_difference(first: Points, second: Points) -> Value:
    for left, right in zip_longest(first, second):
        if left != right:
            return [None if point is None else list(point) for point in (left, right)]
    return None
