"""Tells a node that has stopped serving from one that has handed its work over.

A former primary that is now a replica is right to refuse. That shows in two ways: its errors send
the client on to a leader, or other nodes now serve what they refused before.
"""

from __future__ import annotations

import re

from splitbrain.core.columns import Booleans
from splitbrain.service.model import NEVER, Outage, Service

_REDIRECT = re.compile(
    r"not[ _-]?(?:the |a )?(?:current |writable ?)?(?:leader|primary|master)|redirect|\bmoved\b"
    r"|(?:leader|primary|master) is (?!un|not|down|lost|gone|dead)|read[ -]?only (?:replica|slave)"
    r"|\b(?:is|am) an? (?:replica|standby|secondary|follower|backup)\b",
    re.IGNORECASE,
)


def others_serve(service: Service, node: str, outage: Outage) -> bool:
    """Return whether other nodes served a kind of operation that failed in a node's outage."""
    return bool(_served_elsewhere(service, node, outage))


def has_handed_over(service: Service, node: str, outage: Outage) -> bool:
    """Return whether a node mostly redirects, or was replaced for each kind that others serve."""
    if 2 * service.has_error(_REDIRECT)[outage.rows].sum() >= len(outage.rows):
        return True
    kinds = _served_elsewhere(service, node, outage)
    return all(_is_replaced(service, node, outage, kind) for kind in kinds)


def _served_elsewhere(service: Service, node: str, outage: Outage) -> list[Booleans]:
    served = _meanwhile(service, outage) & service.ok & ~service.nodes[node]
    return [it for it in service.kinds.values() if it[outage.rows].any() and (it & served).any()]


def _meanwhile(service: Service, outage: Outage) -> Booleans:
    until_ns = min(outage.served_ns or NEVER, outage.period.until_ns)
    tried = service.ok | service.unserved
    return tried & (service.started >= outage.from_ns) & (service.ended <= until_ns)


def _is_replaced(service: Service, node: str, outage: Outage, kind: Booleans) -> bool:
    """Return whether the others' shares of successes grew, together, by half of the node's."""

    def share(rows: Booleans) -> float:
        return int((rows & service.ok).sum()) / max(1, int(rows.sum()))

    now, before = _meanwhile(service, outage) & kind, _baseline(service, node, outage, kind)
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
    worked = service.nodes[node] & service.ok & (ended <= service.started[outage.rows[0]])
    tried = (service.ok | service.unserved) & (ended <= ended[worked].max(initial=0))
    earlier = _from_first_success(service, tried)
    before_faults = earlier & (ended <= service.periods[0].until_ns)
    for choice in (before_faults & kind, before_faults):
        if all((choice & rows).any() for rows in service.nodes.values()):
            return choice
    return earlier


def _from_first_success(service: Service, rows: Booleans) -> Booleans:
    """Leave out the failures of the time in which nobody had been elected yet."""
    later: Booleans = rows & (service.ended >= service.ended[rows & service.ok].min(initial=NEVER))
    return later
