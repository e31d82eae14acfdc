"""Finds the times in which some nodes were away, and the rest had to serve without them.

The problem: faults overlap, take time to inject and to heal, and leave nodes behind that are not
healthy. A system promises to fail over only if nothing else is wrong.

The method: the run is cut into intervals wherever a fault begins, takes hold, begins to heal or is
healed. An interval is an `Absence` if both of these are true:

- All its faults have taken hold, and do nothing but keep nodes down or cut links.
- The remaining nodes are a quorum, not counting nodes whose disks an earlier fault has harmed.

For example, if n1 of three nodes is dead from 5 s to 9 s, and links are slow from 8 s on, there is
one absence from 5 s to 8 s. In it n1 is away, and the rest are n2 and n3.

The pacer and the checker both use this module. So the periods in which a run waits for a failover
are the same as those in which the checker later demands one.
"""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise, product
from typing import NamedTuple

from splitbrain.analysis.recovery.blocking import find_cut_links
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife, fault_lives, nodes_hit
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.quorum import Quorum

_NOT_ENDED_NS = 2**63 - 1
_HOLDING = frozenset({Effect.ENDS_PROCESS, Effect.PAUSES_PROCESS, Effect.HOLDS_DOWN})
"""The effects of killing or pausing a node. `HOLDS_DOWN` says that this lasts until healing."""
_HARMING = (Effect.DAMAGES_FILES, Effect.LOSES_ALL_DATA, Effect.DENIES_WRITES)
"""The effects after which a node is not counted on for the remainder of the run, unless it has
caught up after a promised wipe."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Absence:
    """A time with the same faults, which leave enough nodes healthy and connected."""

    faults: tuple[str, ...]
    from_ns: int
    until_ns: int
    away: frozenset[str]
    isolated: frozenset[str]
    """The nodes in `away` that run, but reach no node in `rest`. Their answers do not count."""
    rest: frozenset[str]
    """The healthy, connected nodes, which have to serve."""
    is_tolerance_declared: bool
    """Whether the system has declared that it tolerates this loss."""
    have_members_changed: bool
    healed_ns: int | None
    """When the last earlier fault that hit one of the rest was healed; None if none hit them."""

    def find_bound_start_ns(self, bound_ns: int) -> int:
        """Return when the time allowed for the failover begins.

        If an earlier fault hit the remaining nodes, they first get `bound_ns`, counted from its
        healing, to recover from that fault.
        """
        if self.healed_ns is None:
            return self.from_ns
        return max(self.from_ns, self.healed_ns + bound_ns)


class _Aftermath:
    """What the faults that are healed so far have left behind."""

    def __init__(self, quorum: Quorum, first_fault_ns: int) -> None:
        self._quorum = quorum
        self.harmed: set[str] = set()
        """The nodes whose disks or files a fault has harmed."""
        self.not_rejoined = set(quorum.hit_in_earlier_runs)
        """The nodes that had a fault, and whose return the system has not confirmed."""
        self.have_members_changed = False
        # Faults of earlier runs on the same daemons count as healed just before this run's first.
        self._healed_ns_by_node = dict.fromkeys(quorum.hit_in_earlier_runs, first_fault_ns)

    def note_healing(self, life: FaultLife, healed_ns: int) -> None:
        self.harmed |= frozenset() if life.is_refilled else life.hit(*_HARMING)
        self.have_members_changed |= bool(life.changed_members)
        disturbed = find_disturbed_nodes(life, self._quorum)
        self._healed_ns_by_node |= dict.fromkeys(disturbed, healed_ns)
        self.not_rejoined |= disturbed

    def find_last_healing_ns(self, nodes: frozenset[str]) -> int | None:
        """Return when the last fault on any of these nodes was healed; None if they had none."""
        times_ns = (at_ns for node, at_ns in self._healed_ns_by_node.items() if node in nodes)
        return max(times_ns, default=None)


class _Group(NamedTuple):
    """Running nodes that all reach each other, and the running nodes that reach none of them."""

    connected: frozenset[str]
    isolated: frozenset[str]


def find_absences(lives: Sequence[FaultLife], quorum: Quorum) -> Iterator[Absence]:
    """Yield the absences of a run in their order. The last one may still go on."""
    # A stack of the faults that have not begun yet, with the next one on top.
    upcoming = [life for life in lives if life.begun_ns is not None and life.effects]
    upcoming.sort(key=lambda life: life.begun_ns or 0, reverse=True)
    steps_ns = _list_step_times(upcoming)

    active: list[FaultLife] = []
    aftermath = _Aftermath(quorum, first_fault_ns=min(steps_ns, default=0))
    for from_ns, until_ns in pairwise([*steps_ns, _NOT_ENDED_NS]):
        while upcoming and upcoming[-1].begun_ns == from_ns:
            new_fault = upcoming.pop()
            active.append(new_fault)
            if new_fault.follows_rejoin:
                # The system confirmed before this fault that all nodes were back.
                aftermath.not_rejoined.clear()
        if any(Effect.UNKNOWN in life.effects for life in active):
            return  # from here on, nobody knows which nodes are healthy

        just_healed = [life for life in active if life.healed_ns == from_ns]
        for life in just_healed:
            active.remove(life)
            aftermath.note_healing(life, from_ns)

        absence = _build_absence(active, aftermath, quorum, from_ns, until_ns)
        if absence is not None:
            yield absence


def _build_absence(
    active: Sequence[FaultLife], aftermath: _Aftermath, quorum: Quorum, from_ns: int, until_ns: int
) -> Absence | None:
    """Return an interval with these active faults as an absence, or None if it is not one."""
    if not active or not all(_only_takes_nodes_out(life, from_ns) for life in active):
        return None

    # The largest group of connected nodes that is a quorum has to serve. `quorum.allows` assumes
    # that a minority may be lost if the system declares no limit, whereas `quorum.promises` accepts
    # only a loss that the system has declared to tolerate.
    for group in _find_connected_groups(active, quorum):
        away = quorum.nodes - group.connected
        rest = group.connected - aftermath.harmed
        unusable = away | aftermath.harmed
        # Some systems count on a node that had a fault only once it has provably rejoined.
        can_count_on_rest = quorum.holds_after_faults or rest.isdisjoint(aftermath.not_rejoined)
        if away and can_count_on_rest and quorum.allows(unusable):
            return Absence(
                faults=tuple(life.id for life in active),
                from_ns=from_ns,
                until_ns=until_ns,
                away=away,
                isolated=group.isolated,
                rest=rest,
                # After a change of members, the declared quorum may no longer be the real one.
                is_tolerance_declared=quorum.promises(unusable)
                and not aftermath.have_members_changed,
                have_members_changed=aftermath.have_members_changed,
                healed_ns=aftermath.find_last_healing_ns(rest),
            )
    return None


def _list_step_times(lives: Sequence[FaultLife]) -> list[int]:
    """Return the times at which a fault began, took hold, began to heal or was healed, in order."""
    times_ns: set[int | None] = set()
    for life in lives:
        times_ns.update((life.begun_ns, life.proved_ns, life.healing_ns, life.healed_ns))
    return sorted(at_ns for at_ns in times_ns if at_ns is not None)


def find_current_absence(lives: Sequence[FaultLife], quorum: Quorum) -> Absence | None:
    """Return which nodes are away now, if the system promises to serve without them."""
    for absence in find_absences(lives, quorum):
        if absence.until_ns == _NOT_ENDED_NS and absence.is_tolerance_declared:
            return absence
    return None


@dataclass(slots=True)
class AbsenceWatch:
    """Follows the faults of a run that goes on, to tell which nodes are away now.

    That is asked after each step of a fault, so the work must not grow with the number of faults. A
    healed fault counts only by what it has left behind, and a later one with the same effects on
    the same nodes leaves the same. So only the latest of these is kept.
    """

    _events: dict[str, list[tuple[int, FaultEvent]]] = field(default_factory=dict)
    _kept: dict[str, FaultLife] = field(default_factory=dict)
    """The faults that have begun, and that no later one stands for."""
    _latest_by_aftermath: dict[Hashable, FaultLife] = field(default_factory=dict)

    def note(self, event: FaultEvent, index: int) -> FaultLife:
        """Take note of an event, and return the life of its fault so far."""
        events = self._events.setdefault(event.fault, [])
        events.append((index, event))
        (life,) = fault_lives(events)
        if life.begun_ns is not None:
            self._kept[life.id] = life
            if event.state == FaultState.HEALED:
                self._forget_earlier_equal(life)
        return life

    def find_current(self, quorum: Quorum) -> Absence | None:
        """Return what `find_current_absence` would for all faults so far."""
        return find_current_absence([*self._kept.values()], quorum)

    def _forget_earlier_equal(self, life: FaultLife) -> None:
        effects = frozenset((effect, frozenset(nodes)) for effect, nodes in life.effects.items())
        aftermath = (effects, life.is_refilled, life.changed_members, life.follows_rejoin)
        earlier = self._latest_by_aftermath.get(aftermath)
        self._latest_by_aftermath[aftermath] = life
        if earlier is None or (earlier.begun_ns or 0) >= (life.begun_ns or 0):
            return
        # The first fault stays, since the faults of earlier runs count as healed when it began.
        with_effects = (other for other in self._kept.values() if other.effects)
        first = min(with_effects, key=lambda other: other.begun_ns or 0, default=None)
        if first is None or first.id != earlier.id:
            self._kept.pop(earlier.id, None)


def find_disturbed_nodes(fault: FaultLife, quorum: Quorum) -> frozenset[str]:
    """Return the nodes that have to recover from a fault."""
    if Effect.CHANGES_MEMBERS in fault.effects:
        # An operator's request names one node, but the leader and all voters take part.
        return quorum.nodes
    return fault.hit(*Effect)  # the nodes that it hit with any effect


def _only_takes_nodes_out(life: FaultLife, at_ns: int) -> bool:
    """Return whether a fault certainly holds whole nodes down or cuts links, and does no more."""
    # Ignore a fault that never took hold, or that the system escaped, as when packets got around a
    # partition.
    if life.proved_ns is None or life.is_bypassed:
        return False
    is_in_force = life.proved_ns <= at_ns < (life.healing_ns or _NOT_ENDED_NS)
    if not is_in_force:
        return False
    if life.effects.keys() == {Effect.CUTS_MESSAGES}:
        return bool(find_cut_links(life))
    match life.resolved:
        case {"detail": {"daemon": str()}}:
            # Only one daemon was hit. Other daemons on its node may still report the node as
            # healthy.
            return False
        case _:
            # Every node that was killed or paused must stay so until healing.
            is_held = life.hit(Effect.HOLDS_DOWN) == life.hit(*_HOLDING)
            return is_held and life.effects.keys() <= _HOLDING


def _find_connected_groups(faults: Sequence[FaultLife], quorum: Quorum) -> Sequence[_Group]:
    """Return groups of running nodes that all reach each other, with the nodes cut off from each.

    The largest group comes first. A partition is partial if some node is neither in the group nor
    wholly cut off from it. Then this greedy search may miss a group, which only leaves the
    partition unjudged.
    """
    cut = {link for life in faults for link in find_cut_links(life)}
    if not quorum.nodes.issuperset(end for link in cut for end in link):
        return ()  # a cut link ends outside the nodes, so clients are cut off
    running = sorted(quorum.nodes - nodes_hit(faults, Effect.HOLDS_DOWN))

    def list_links(node: str, group: set[str]) -> set[tuple[str, str]]:
        return {*product([node], group), *product(group, [node])}

    groups = []
    for start_node in running:
        group = {start_node}
        for node in running:
            if cut.isdisjoint(list_links(node, group)):
                group.add(node)
        isolated = {node for node in running if list_links(node, group) <= cut}
        is_partial_partition = group | isolated != set(running)
        if quorum.covers_partial_partitions or not is_partial_partition:
            groups.append(_Group(frozenset(group), frozenset(isolated)))
    return sorted(groups, key=lambda group: -len(group.connected))
