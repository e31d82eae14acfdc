"""The part of a hash ring around a key, with the replicas that a node chose for it.

In consistent hashing, each node owns several points on a ring, and a key is hashed to a point too.
The key's replicas are the first distinct owners from there on, ranked in that order.
"""

import msgspec

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, mark_cell


class _Lookup(msgspec.Struct):
    node: str
    key_point: int
    points: list[tuple[int, str]]
    """The last point before the key's, and those from there on."""
    expected: list[str]
    found: list[str]
    """The replicas that the node chose. `expected` are those that the ring prescribes."""


def ring_picture(_account: Account, anomaly: Anomaly, _glyphs: Glyphs) -> Picture | None:
    """Return the points around a key, if the proof is a wrong lookup."""
    proofs = [
        proof for proof in anomaly.evidence if isinstance(proof, dict) and "key_point" in proof
    ]
    if not proofs:
        return None
    lookup = msgspec.convert(proofs[0], _Lookup)
    owners = [owner for _, owner in lookup.points]
    rows = []
    for at, (point, owner) in enumerate(lookup.points):
        # A node is ranked at the first of its points that the walk from the key reaches.
        # The point at position 0 lies before the key, so the walk reaches it last.
        is_ranked = owner not in (owners[1:at] if at else owners[1:])
        expected = _ranks(owner, lookup.expected) if is_ranked else ""
        actual = _ranks(owner, lookup.found) if is_ranked else ""
        place = f"{point} (the key)" if point == lookup.key_point else str(point)
        chosen = mark_cell(actual or ("skipped" if expected else ""), is_wrong=actual != expected)
        rows.append([Cell(place), Cell(owner), Cell(expected), chosen])
    if all(point != lookup.key_point for point, _ in lookup.points):
        rows.insert(1, [Cell(f"{lookup.key_point} (the key)"), Cell(""), Cell(""), Cell("")])
    return Picture(
        headings=["point", "owner", "by the ring", f"according to {lookup.node}"],
        rows=rows,
        caption="the hash ring: a key's replicas are the first nodes from its point on",
    )


def _ranks(node: str, replicas: list[str]) -> str:
    ranks = [str(rank) for rank, replica in enumerate(replicas, start=1) if replica == node]
    return f"replica {' and '.join(ranks)}" if ranks else ""
