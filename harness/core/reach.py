"""Whether a fault reached the system: what the system did that met it.

The proof of a partition or a full disk shows only that a probe of the harness was affected. The
system may still have sent no packet, or keep its files elsewhere. So a facet may count what met a
fault while it was active, and offer `take_reach(layer)`, which returns a `Reach` once the layer is
healed. The scheduler writes that into the journal, as the field "reach" of the healing's proof.

Faults whose proof is about the system itself, such as the processes that a kill ended, need no
count. Nor is anything concluded from a count that is missing, as in the runs of earlier releases.
"""

from collections.abc import Iterable
from typing import Protocol

import msgspec

from splitbrain.core.optional_members import with_defaults

MAY_AVOID_FAULTS = "may_avoid_faults"
"""The fact of a system whose task may be solved by never using what the faults break."""


class Reach(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How far one fault reached the system."""

    met: int | None = None
    """How often the system met it. None if some counts were lost, and the others are 0."""
    counted: str = ""
    """What `met` counts, in the singular, such as "packet of the system"."""
    spared: tuple[str, ...] = ()
    """A phrase for each part of the system that the fault was seen to leave out."""


class ReachDefaults(Protocol):
    """The optional member of every facet that has layers."""

    def take_reach(self, layer: str) -> Reach | None:
        """Return how far a healed layer has reached the system, once; None if it is not counted."""
        return None


def add_up(parts: Iterable[Reach | None]) -> Reach | None:
    """Return the reach of a fault from that on each node or facet; None if none has one."""
    # The facet of a user's cluster may return anything, which must not break the healing.
    known = [part for part in parts if isinstance(part, Reach)]
    if not known:
        return None
    total = sum(part.met or 0 for part in known)
    is_certain = total > 0 or all(part.met is not None for part in known)
    return Reach(
        met=total if is_certain else None,
        counted=known[0].counted,
        spared=tuple(dict.fromkeys(phrase for part in known for phrase in part.spared)),
    )


def take_reach(facets: Iterable[object], layer: str) -> Reach | None:
    """Return what these facets have counted for a healed layer, which they then forget."""
    present = (with_defaults(facet, ReachDefaults) for facet in facets if facet is not None)
    return add_up([facet.take_reach(layer) for facet in present])
