"""The styles of a hunt's runs on real nodes, and which kinds of fault each of them draws.

Some code runs only if several things come together, as when a node misses thousands of writes.
Independent draws would seldom arrange that in the few dozen runs of a hunt; a style does.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain import catalog
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import CATCH_UP, CRASH_LOOP, DAMAGE, DRAWINGS
from splitbrain.hunt.shares import Shares

HARMLESS = frozenset(catalog.PACKAGES["transient"])
"""Kinds of fault after which the same daemons may serve another run."""
_CRASHES = ("kill", "restart", "file-crash")
_ACCUMULATING = ("set", "list-append", "log")
"""Workloads that show every lost write; in a register a later write hides it."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Style:
    """What the runs of a set-up have in common."""

    name: str
    share: float
    """Its weight among the styles."""
    kinds: Mapping[str, float]
    """The weights of the kinds from which a run's first kind is taken."""
    other_kinds: float = 0.0
    """The weight of those that are not listed."""
    then_kinds: tuple[str, ...] = ()
    """The other kinds of each run, if they are not drawn."""
    most_kinds: int = 3
    """In one run."""
    workloads: tuple[str, ...] = ()
    """Those that it prefers; without them, any."""
    drawings: tuple[str, ...] = ("even",)
    usual: tuple[str, ...] = ()
    """Fields of the plan that keep their usual value, and are not drawn."""
    factors: Mapping[str, float] = field(default_factory=dict)
    """Fields that get a multiple of their usual value."""
    nodes: int | None = None
    """Their number, if the style decides that."""
    interval_s: float | None = None
    """The same for the time between faults, with a system that recovers quickly."""
    is_one_run: bool = False
    """Whether a set-up has only one run, however long it takes to start."""


MIXED = Style(
    name="mixed",
    share=3.0,
    # Partitions and crashes expose most bugs of real systems (Yuan et al., OSDI 2014; Alquraan et
    # al., OSDI 2018).
    kinds={
        **dict.fromkeys(("partition", "restart", "file-crash", "admin"), 3.0),
        **dict.fromkeys(("kill", "pause", "power", "file-power"), 2.0),
        **dict.fromkeys(("stop", "reboot", "stress", "dns"), 0.4),
        "corruption": 0.0,  # together with other faults, no system survives it
    },
    other_kinds=1.0,
    drawings=DRAWINGS,
)
LAGGING = Style(
    name="lagging node",
    share=2.5,
    kinds={"partition": 3.0, "membership": 3.0, "restart": 2.0, "wipe": 1.5, "pause": 1.0},
    workloads=(*_ACCUMULATING, "watch", "leases"),
    drawings=(CATCH_UP,),
    usual=("node_count", "concurrency"),
    factors={"time_limit_s": 1.5, "rate_hz": 1.5},
)
"""One node misses much of a heavy load, and has to catch up."""
SINGLE = Style(
    name="single node",
    share=2.5,
    kinds={"file-crash": 3.0, "file-power": 3.0, "power": 2.0, "kill": 0.5},
    most_kinds=1,  # a second one would mostly find the node down
    workloads=_ACCUMULATING,
    drawings=(CRASH_LOOP,),
    usual=("time_limit_s",),
    nodes=1,
    interval_s=1.0,  # no failover is to be awaited
    is_one_run=True,
)
"""A single node crashes again and again; no other node repairs what it loses."""
CALM = Style(
    name="no faults",
    share=1.5,
    kinds={},
    workloads=("list-append", "watch"),
    usual=("node_count", "concurrency", "rate_hz", "interval_s", "options", "parameters"),
    factors={"time_limit_s": 2.0},
    is_one_run=True,
)
"""A long load with default options: races between clients need many operations, not faults."""
BROKEN_REQUESTS = Style(
    name="broken requests",
    share=1.5,
    kinds={"cancel": 1.0, "reset": 1.0},
    workloads=("list-append", "log", "counter"),
    usual=("node_count",),
    factors={"time_limit_s": 1.5},
    interval_s=4.0,
)
"""All nodes work, but requests end half-way; the workloads show one that is repeated or torn."""
DAMAGED = Style(
    name="damaged follower",
    share=2.5,
    kinds={"corruption": 1.0},
    then_kinds=("stop", "membership"),
    workloads=_ACCUMULATING,
    drawings=(DAMAGE,),
    usual=("node_count", "time_limit_s"),
    is_one_run=True,
)
"""Bits flip in the files of one follower, which then becomes the leader."""
STYLES = (MIXED, LAGGING, SINGLE, CALM, BROKEN_REQUESTS, DAMAGED)


class Turns:
    """Whose turn it is among the workloads and kinds of fault of a style."""

    def __init__(self, style: Style, workloads: Mapping[str, float], kinds: Sequence[str]) -> None:
        preferred = {name: workloads[name] for name in style.workloads if name in workloads}
        weights = {kind: style.kinds.get(kind, style.other_kinds) for kind in kinds}
        self.style = style
        self.workloads = Shares(preferred or workloads)
        self.kinds = Shares({kind: weight for kind, weight in weights.items() if weight})
        self.set_ups = 0
        self._then_kinds = [kind for kind in style.then_kinds if kind in kinds]

    def take_kinds(self, rng: Keyed, *, may_damage: bool) -> tuple[str, ...]:
        """Return the kind whose turn it is, and up to two more to coincide with it."""
        shares = self.kinds
        if not shares.weights:
            return ()
        usable = [kind for kind in shares.weights if may_damage or kind in HARMLESS]
        kinds = [shares.take(rng.child("first"), usable or None)]
        if self._then_kinds:
            return (*kinds, *self._then_kinds)
        # The first kind may turn out not to work here; a harmless one nearly always does.
        others = HARMLESS.intersection(usable).difference(kinds)
        kinds.append(shares.draw(rng.child("second"), others or kinds))
        crashes = [kind for kind in _CRASHES if kind in usable]
        needs_crash = "admin" in kinds or rng.child("third").integer(3) == 0
        if crashes and needs_crash and not {*crashes} & {*kinds}:
            kinds.append(shares.draw(rng.child("crash"), crashes))
        return tuple(dict.fromkeys(kinds))[: self.style.most_kinds]

    def learn(
        self, workload: str, kinds: Collection[str], took_hold: Collection[str], gain: float
    ) -> None:
        """Take note of a run; see `Shares.learn`."""
        self.workloads.learn(workload, gain)
        for kind in kinds:
            self.kinds.learn(kind, gain * (kind in took_hold))
