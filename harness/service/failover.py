"""Tells a node that has stopped serving from one that has handed its work over.

A former primary that is now a replica is right to refuse. That shows in the other nodes, which now
serve what they refused before. If all nodes served before the faults, none can have been replaced.
"""

from __future__ import annotations

from splitbrain.core.columns import Booleans
from splitbrain.service.model import NEVER, Outage, Service

SERVING_SHARE = 0.6
"""A node at which more of the operations succeed is no follower, nor one of several shards."""


def others_serve(service: Service, node: str, outage: Outage) -> bool:
    """Return whether other nodes served a kind of operation that failed in a node's outage."""
    return bool(_served_elsewhere(service, node, outage))


def has_handed_over(service: Service, node: str, outage: Outage) -> bool:
    """Return whether others serve in a node's place, and that for each kind which they serve."""
    kinds = _served_elsewhere(service, node, outage)
    return bool(kinds) and all(_is_replaced(service, node, outage, kind) for kind in kinds)


def _served_elsewhere(service: Service, node: str, outage: Outage) -> list[Booleans]:
    served = _meanwhile(service, outage) & service.answered & ~service.nodes[node]
    return [it for it in service.kinds.values() if it[outage.rows].any() and (it & served).any()]


def _meanwhile(service: Service, outage: Outage) -> Booleans:
    until_ns = min(outage.served_ns or NEVER, outage.period.until_ns)
    from_ns = min(outage.from_ns, service.final_ns)
    return service.has_ended & (service.started >= from_ns) & (service.ended <= until_ns)


def _is_replaced(service: Service, node: str, outage: Outage, kind: Booleans) -> bool:
    """Return whether the others' shares of successes grew, together, by half of the node's."""

    def share(rows: Booleans) -> float:
        return int((rows & service.answered).sum()) / max(1, int(rows.sum()))

    now, before = _meanwhile(service, outage) & kind, _baseline(service, node, outage, kind)
    asked = (rows & before for rows in service.nodes.values() if (rows & before).any())
    if all(share(rows) > SERVING_SHARE for rows in asked):
        return False
    lost, gained = share(service.nodes[node] & before), 0.0
    for other, rows in service.nodes.items():
        if other != node and (rows & before).any():
            # A node that nobody asked may have taken over too.
            new = share(_from_first_success(service, rows & now)) if (rows & now).any() else lost
            gained += max(0.0, new - share(rows & before))
    return gained >= lost / 2


def _baseline(service: Service, node: str, outage: Outage, kind: Booleans) -> Booleans:
    """Return the operations that show who served at first; of other kinds if there are none."""
    ended = service.ended
    worked = service.nodes[node] & service.answered & (ended <= service.started[outage.rows[0]])
    tried = service.has_ended & (ended <= ended[worked].max(initial=0))
    earlier = _from_first_success(service, tried)
    before_faults = earlier & (ended <= service.periods[0].until_ns)
    for choice in (before_faults & kind, before_faults):
        if all((choice & rows).any() for rows in service.nodes.values()):
            return choice
    return earlier


def _from_first_success(service: Service, rows: Booleans) -> Booleans:
    """Leave out the failures of the time in which nobody had been elected yet."""
    later: Booleans = rows & (
        service.ended >= service.ended[rows & service.answered].min(initial=NEVER)
    )
    return later
