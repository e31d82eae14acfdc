"""When faults affected the members of a cluster, and how to convert these times to their clocks.

`Outages` holds the periods of the faults, by the controller's clock. A member is *silent* while a
fault certainly keeps it killed or paused, which the others must detect. A member or a link is
*troubled* while a fault may affect it, so a member that suspects its peer of having failed is not
blamed for that.

Members write their traces by their own monotonic clocks, so `Clock` converts between the two. It
uses the `view` operations, in whose answers a node reports its clock. For example, an operation
runs from 100 to 104 on the controller, and the node reports 50. At the controller's time 110, the
node's clock then shows between 56 and 60, apart from drift.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value

type Spans = Sequence[tuple[int, int]]
"""Pairs (start, end) in nanoseconds of one clock. The end is excluded."""


def unite_spans(spans: Iterable[tuple[int, int]]) -> Spans:
    """Return the union of some spans."""
    union: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if start >= end:
            continue
        if union and start <= union[-1][1]:
            last_start, last_end = union[-1]
            union[-1] = last_start, max(end, last_end)
        else:
            union.append((start, end))
    return union


def without(span: tuple[int, int], holes: Spans) -> Spans:
    """Return the parts of a span that lie outside the holes, which must be sorted."""
    remaining: list[tuple[int, int]] = []
    start, end = span
    for hole_start, hole_end in holes:
        if hole_end <= start:
            continue
        if hole_start >= end:
            break
        if hole_start > start:
            remaining.append((start, hole_start))
        start = max(start, hole_end)
    if start < end:
        remaining.append((start, end))
    return remaining


def touches(span: tuple[int, int], others: Spans) -> bool:
    """Return whether a span overlaps or adjoins any of the others."""
    start, end = span
    return any(other_start <= end and start <= other_end for other_start, other_end in others)


DRIFT = 0.01
"""Assumed maximum drift of a monotonic clock, far more than that of real ones."""


class _Bounds(NamedTuple):
    earliest_ns: int
    latest_ns: int


@dataclass(slots=True)
class Clock:
    """The monotonic clock of one run of a node's process. Both lists have one item per `view`."""

    starts_ns: list[int] = field(default_factory=list)
    """When views were requested, ascending, by the controller's clock."""
    answers: list[tuple[int, int]] = field(default_factory=list)
    """Pairs of the time that the node reported, by its own clock, and the time at which this answer
    arrived, by the controller's clock."""

    def at(self, time_ns: int) -> _Bounds:
        """Return bounds on what the node's clock showed at a time of the controller's clock."""
        # Extrapolate from the views just before and after this time. The node read its clock
        # between a view's start and end: assuming the end gives a lower bound, the start an upper.
        next_view = bisect_right(self.starts_ns, time_ns)
        nearest_views = range(max(0, next_view - 1), min(next_view + 1, len(self.starts_ns)))
        lower_bounds = []
        upper_bounds = []
        for view in nearest_views:
            node_ns, end_ns = self.answers[view]
            start_ns = self.starts_ns[view]
            since_end = time_ns - end_ns
            since_start = time_ns - start_ns
            lower_bounds.append(node_ns + since_end - round(DRIFT * abs(since_end)))
            upper_bounds.append(node_ns + since_start + round(DRIFT * abs(since_start)))

        # Take the tightest bounds. They cross if the clock drifted more than assumed, so sort them.
        least_ns = max(lower_bounds)
        greatest_ns = min(upper_bounds)
        return _Bounds(min(least_ns, greatest_ns), max(least_ns, greatest_ns))

    def certain_span(self, start_ns: int, end_ns: int) -> tuple[int, int]:
        """Return the node's time that certainly lies within a span of the controller's clock."""
        return self.at(start_ns).latest_ns, self.at(end_ns).earliest_ns

    def possible_span(self, start_ns: int, end_ns: int) -> tuple[int, int]:
        """Return all of the node's time that may lie within a span of the controller's clock."""
        return self.at(start_ns).earliest_ns, self.at(end_ns).latest_ns


def clocks_of(history: History) -> Mapping[tuple[str, int], Clock]:
    """Return a clock for each process that a node has run.

    The key is the node and the start time of the process by the node's clock (`since_ns`), so a
    node gets a new `Clock` whenever it is restarted.
    """
    clocks: dict[tuple[str, int], Clock] = {}
    for operation in history.take(history.is_f("view")):
        view = operation.result
        end_ns = operation.end_ns
        if operation.outcome is not Outcome.OK or operation.node is None or end_ns is None:
            continue
        match view:
            case {"at_ns": int(at_ns), "since_ns": int(since_ns)}:
                clock = clocks.setdefault((operation.node, since_ns), Clock())
                clock.starts_ns.append(operation.start_ns)
                clock.answers.append((at_ns, end_ns))
    return clocks


TOLERATED = frozenset({Effect.DELAYS_MESSAGES, Effect.CHANGES_CLOCKS})
"""Effects of faults that do not count as trouble. A failure detector must cope with some late or
lost heartbeats, and it does not use the wall clock."""
AFTERMATH_NS = 2_000_000_000
"""How long a fault counts as trouble after its healing, while nodes start and reconnect."""


type _Link = tuple[str, str]
"""Two nodes, in alphabetical order."""

type _Subject = str | _Link
"""A node or a link."""


def _make_link(node: str, peer: str) -> _Link:
    return min(node, peer), max(node, peer)


@dataclass(slots=True)
class Outages:
    """When members were silent or troubled, by the controller's clock."""

    silent: dict[str, list[tuple[int, int]]] = field(default_factory=dict)
    """By node, when it certainly sent nothing."""
    troubled: dict[_Subject, list[tuple[int, int]]] = field(default_factory=dict)
    """By node or link, when a fault may have affected it."""

    @classmethod
    def of(cls, events: Sequence[tuple[int, FaultEvent]], end_ns: int) -> Outages:
        """Build from the faults of a run. end_ns: when the run ended."""
        outages = cls()
        healing_ns: dict[str, int] = {}
        for _, event in events:
            if event.state == FaultState.HEALING:
                # Healing may be retried. The silence is certain only until the first attempt.
                healing_ns.setdefault(event.fault, event.time_ns)
        for life in fault_lives(events):
            outages._add_fault(life, healing_ns.get(life.id, end_ns), end_ns)
        return outages

    def of_pair(self, one: str, other: str) -> Spans:
        """Return when faults may have kept messages of one member from the other."""
        return self._unite_troubles({one, other, _make_link(one, other)})

    def of_anybody(self, target: str) -> Spans:
        """Return when faults may have kept a member's messages from any node."""
        # A troubled node may miss anybody's messages. A link matters only if it is the target's.
        nodes = [node for node in self.troubled if isinstance(node, str)]
        links = [link for link in self.troubled if isinstance(link, tuple) and target in link]
        return self._unite_troubles([*nodes, *links])

    def _unite_troubles(self, subjects: Iterable[_Subject]) -> Spans:
        return unite_spans(span for subject in subjects for span in self.troubled.get(subject, ()))

    def _add_fault(self, life: FaultLife, healing_began_ns: int, run_end_ns: int) -> None:
        """Add the spans in which one fault made nodes silent, or troubled nodes and links."""
        if life.begun_ns is None:
            return

        # Silence is certain only if there is evidence that the fault took hold. `life.unproved` is
        # the reason why there is none, and `life.hit` returns the nodes that suffered an effect.
        is_proved = life.unproved is None
        if is_proved and life.active_ns is not None:
            for node in sorted(life.hit(Effect.HOLDS_DOWN)):
                self.silent.setdefault(node, []).append((life.active_ns, healing_began_ns))

        healed_ns = run_end_ns if life.healed_ns is None else life.healed_ns
        span = (life.begun_ns, healed_ns + AFTERMATH_NS)
        for subject in _list_troubled(life):
            self.troubled.setdefault(subject, []).append(span)


def _list_troubled(life: FaultLife) -> list[_Subject]:
    """Return the links and the nodes that a fault may affect."""
    cut_links = _list_cut_links(life.resolved)
    node_effects = life.effects.keys() - TOLERATED
    if cut_links:
        # A partition whose links are known troubles only these links, and not their nodes.
        node_effects.discard(Effect.CUTS_MESSAGES)
    return [*cut_links, *sorted(life.hit(*node_effects))]


def _list_cut_links(resolved: Value) -> Sequence[_Link]:
    """Return the pairs that a partition disconnected, in one direction or both."""
    match resolved:
        case {"detail": {"grudge": dict(grudge)}}:
            return [
                _make_link(victim, str(peer))
                for victim, peers in grudge.items()
                if isinstance(peers, list)
                for peer in peers
            ]
    return ()
