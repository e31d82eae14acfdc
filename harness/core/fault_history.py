"""The life of each fault, built from its events in the journal.

The journal has one event for each state of a fault: planned, injecting, active, healing, healed or
missed. `fault_lives` folds them into one `FaultLife` per fault. A fault took hold if it became
active, and its proof is the nemesis's evidence for that. A trap is a fault that waits for a
daemon's file operation, holds that call, and then crashes the daemon.

A life stores five times, each of which is None until the fault gets that far. In their order:

- `begun_ns`: the nemesis began to inject the fault.
- `active_ns`: the fault took hold.
- `proved_ns`: the proof arrived. This equals `active_ns`, except that a reboot or power cut is
  proved only when the machines are back.
- `healing_ns`: healing began.
- `healed_ns`: healing ended.

Four more times are derived from these, and are never None. This example has them in seconds, for a
kill, a reboot whose machine went down at 11, and a trap that waited until 15:

                 kill  reboot  trap
    begun_ns     10    10      10
    active_ns    11    11      15
    proved_ns    11    40      15

    earliest_ns  10    10      14    no node can have felt the fault earlier
    at_ns        11    11      15    when it took hold, or else when it was begun
    latest_ns    11    40      15    it had certainly hit its nodes by then
    injected_ns  10    10      15    the start that reports show

The other properties read details from two JSON values, `resolved` and `proof`. Their form depends
on the nemesis, so any field may be absent. `resolved` says what was asked for and what was chosen.
Its *shape* is the variant of the kind, such as the way in which a partition divides the nodes:

    {"fault": {"kind": "partition", "duration_s": 5, "params": {"shape": "one"}, ...},
     "nodes": ["n2"], "detail": {"shape": "one", ...}}

`proof` says what the nemesis then observed. This module reads these parts of it:

    a trap          {"held": {"n2": {"call": "sync", "file": "wal-1"}}}
    a message       {"struck_on": "n2", "message": {"client": "n1", "text": "GET", ...}}
    a thread pause  {"paused": {"n2": {"at": "store.go:141 in flush"}}}
    a reboot        {"n2": {"away_s": 29}}
    a wipe          {"unsettled": "n2 is behind"}, or null there if the node has caught up
    any fault       "unproved", "bypassed" and "unwatched", which cast doubt on its effect
    its healing     {"reach": {"met": 12, ...}}, which `reach.py` explains
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from splitbrain.core.effects import BUILT_IN_FAULTS, Effect
from splitbrain.core.fault import find_unproved_reason, is_bypassed
from splitbrain.core.forced_stop import ForcedStop
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.places import EVERYWHERE
from splitbrain.core.reach import Reach
from splitbrain.core.value import Value, convert_if_valid

ENDED_BEFORE_DUE = "the run ended before it was due"
ENDED_MEANWHILE = "the run ended meanwhile"
"""The journal's reason for a missed fault ends with one of these if the load was over too soon."""

UNDER_WAY = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALING)
_COUNTED_EFFECTS = frozenset(
    {
        *(Effect.CUTS_MESSAGES, Effect.DELAYS_MESSAGES, Effect.BREAKS_DNS, Effect.CHANGES_CLOCKS),
        *(Effect.DENIES_WRITES, Effect.SLOWS_DISK),
    }
)
"""The effects that the system feels only if it does something, which facets count."""
_TRAP_LAG_NS = 10**9
"""A trap freezes the daemon in a file operation before it crashes it. This is the longest time that
is assumed to pass between the two."""
_SIZES = {"offset_s": (1, "s"), "rate_ppb": (1e-7, "%")}
"""The parameters that give the size of a fault, each with a factor and a unit for display."""


@dataclass(frozen=True, slots=True)
class FaultWindow:
    """What "during a fault" means: from the start of its injection to the end of its healing.

    That includes the time in which a stopped daemon drains, and the time until it is ready again.
    It leaves out the time in which a trap waits to fire. Both ends belong to the window, and are on
    the same clock as the times of operations.
    """

    start_ns: int
    end_ns: int | None
    """None if the fault was never healed."""

    def overlaps(self, from_ns: float, until_ns: float) -> bool:
        """Return whether any moment of a period lies in the window."""
        is_over = self.end_ns is not None and self.end_ns < from_ns
        return self.start_ns <= until_ns and not is_over


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultLife:
    """One fault: what it was, what it hit, and when, by the controller's monotonic clock."""

    id: str
    kind: str
    state: FaultState
    """The state of its last event. A life in the state `EXPIRED` is not a fault. It records that a
    node healed its faults by itself, because the controller did not renew its lease."""
    steps: frozenset[FaultState] = frozenset()
    """All states it was in."""
    resolved: Value = None
    """The `ResolvedFault` as JSON: the planned "fault", the "nodes" that were chosen for it, and
    the nemesis's other decisions as "detail". None if no nodes were ever chosen."""
    shape: str = ""
    """The variant of its kind ("majority", "jump +2.5s"), empty if the journal does not record it.
    """
    nodes: tuple[str, ...] = ()
    begun_ns: int | None = None
    """When its injection began."""
    begun_index: int | None = None
    """The journal index at which its injection began."""
    active_ns: int | None = None
    """When it became active; for machines that were down, when they went down, though the proof
    came after their return."""
    proved_ns: int | None = None
    """When its proof came."""
    healing_ns: int | None = None
    """When its healing began."""
    healed_ns: int | None = None
    """When it was healed."""
    active: tuple[int, int | None] | None = None
    """The journal indexes from its proof to the start of its healing; the end is None until then.
    Upgrades and rolling restarts count from their start. For what happened during the fault, use
    `window`."""
    is_healed: bool = True
    """Whether no effect of it is left."""
    reason: str | None = None
    """Why it was missed, or what went wrong in healing."""
    unproved: str | None = None
    """Why the nemesis could not prove that the fault was active; None if it gave no such reason."""
    is_bypassed: bool = False
    """Whether the system was seen to escape it; `unproved` says how."""
    unwatched: str | None = None
    """For a partition, why packets may have got around it unseen."""
    proof: Value = field(default=None, hash=False)
    """The evidence that it was active."""
    forced_stops: tuple[ForcedStop, ...] = ()
    """The graceful stops of this fault that needed SIGKILL."""
    recorded: Mapping[str, Sequence[str]] | None = field(default=None, hash=False)
    """The nodes by effect, as the journal has them; None in older runs. Read `effects` instead."""
    follows_rejoin: bool = False
    """Whether the system had confirmed that all nodes were back from the earlier faults."""
    declared_kind: str | None = None
    """The `kind` of its nemesis, if the schedule named that otherwise, as in "file.py:Class"."""
    reach: Reach | None = None
    """How far it reached the system; None if that was not counted."""

    @property
    def met(self) -> int | None:
        """How often the system met it; None if that is not known."""
        # A user's nemesis may cut a link and also kill a daemon, which no count shows.
        is_counted = self.effects.keys() <= _COUNTED_EFFECTS
        return self.reach.met if self.reach is not None and is_counted else None

    @property
    def unmet(self) -> str | None:
        """Why the system never met it, although it took hold; None if it did, or may have."""
        if self.reach is None or self.met != 0 or not self.took_hold or self.is_bypassed:
            return None
        return "; ".join((f"no {self.reach.counted} was affected", *self.reach.spared))

    @property
    def shown_kind(self) -> str:
        """What reports call its kind."""
        return self.declared_kind or self.kind

    @property
    def effects(self) -> Mapping[Effect, Sequence[str]]:
        """For each effect, the nodes on which the fault had it, even if its injection failed."""
        if self.recorded is not None:
            return {effect: self.recorded[effect] for effect in Effect if effect in self.recorded}
        was_only_planned = self.begun_ns is None and not self.nodes
        if was_only_planned:
            return {}
        # No effects were recorded, so assume the usual ones of this kind of fault.
        return dict.fromkeys(BUILT_IN_FAULTS.get(self.kind, (Effect.UNKNOWN,)), self.nodes)

    def hit(self, *effects: Effect) -> frozenset[str]:
        """Return the nodes on which it had one of these effects."""
        nodes_by_effect = self.effects
        return frozenset(node for effect in effects for node in nodes_by_effect.get(effect, ()))

    @property
    def member_wish(self) -> str | None:
        """The membership change that was requested: "remove", "add" or "transfer"; else None."""
        match self.resolved:
            case {"detail": {"wish": str(wish)}} if Effect.CHANGES_MEMBERS in self.effects:
                return wish
            case _:
                return None

    @property
    def changed_members(self) -> frozenset[str]:
        """The nodes that it may have removed or added. A transfer of leadership does neither."""
        return frozenset() if self.member_wish == "transfer" else self.hit(Effect.CHANGES_MEMBERS)

    @property
    def is_rolling(self) -> bool:
        """Whether it restarted one node at a time, and all were back when it was proved."""
        return _get_object(self.resolved, "detail").get("rolling") is True

    @property
    def is_promised_wipe(self) -> bool:
        """Whether it emptied a disk under the conditions of the system's `survives_wipe`.

        Other faults that erase data may hit several nodes, or a system that has not settled.
        """
        return _get_object(self.resolved, "detail").get("promised") is True

    @property
    def is_refilled(self) -> bool:
        """Whether it is a promised wipe, and the system had settled again before it ended."""
        return self.is_promised_wipe and _get_object(self.proof).get("unsettled", "") is None

    @property
    def is_rollback(self) -> bool:
        """Whether it was to return its nodes to the build that the run began with."""
        return Effect.UPGRADES in self.effects and self.params.get("rollback") is True

    @property
    def variant(self) -> str:
        """The shape that reports show beside the kind; empty if it adds nothing to the nodes."""
        is_majority_of_one = self.shape == "majority" and len(self.nodes) == 1
        is_list_of_nodes = self.shape in ("nodes", "group")
        shape = "" if is_majority_of_one or is_list_of_nodes else self.shape
        return f"silent {shape}".strip() if self.is_silent else shape

    @property
    def is_silent(self) -> bool:
        """Whether it killed daemons without closing their connections."""
        return _as_mapping(self.proof).get("silent") is True

    @property
    def took_hold(self) -> bool:
        """True if the fault was ever active."""
        return self.active_ns is not None

    @property
    def at_ns(self) -> int:
        """When it took hold, or else when it was begun."""
        if self.active_ns is not None:
            return self.active_ns
        return self.begun_ns or 0

    @property
    def earliest_ns(self) -> int:
        """The earliest time at which nodes can have felt it.

        That is when its injection began, except for a trap, which does nothing until it fires.
        """
        begun_ns = self.at_ns if self.begun_ns is None else self.begun_ns
        is_trap = bool(self.held_calls or self.struck_message)
        # A trap of the shape "start" restarts the daemon in order to catch a file operation of its
        # start-up. The node feels that restart before the trap fires.
        restarts_daemon_first = self.shape == "start"
        if is_trap and not restarts_daemon_first:
            return max(begun_ns, self.at_ns - _TRAP_LAG_NS)
        return begun_ns

    @property
    def injected_ns(self) -> int:
        """The time that reports show as the start of the fault.

        This is normally `begun_ns`. For a trap that waited long for its file operation, it is the
        time at which the trap took hold.
        """
        acts_from_beginning = self.earliest_ns == self.begun_ns
        return self.earliest_ns if acts_from_beginning else self.at_ns

    @property
    def latest_ns(self) -> int:
        """The time by which it had certainly hit its nodes."""
        return self.at_ns if self.proved_ns is None else self.proved_ns

    @property
    def held_calls(self) -> Mapping[str, Mapping[str, Value]]:
        """For a crash at a file operation, by node, the "call" and "file" that fired the trap."""
        held = _get_object(self.proof, "held")
        return {
            node: _as_mapping(call) for node, call in held.items() if "file" in _as_mapping(call)
        }

    @property
    def struck_message(self) -> Mapping[str, Value]:
        """For a fault at one message, the fields of that `Message`."""
        return _get_object(self.proof, "message") if "struck_on" in _as_mapping(self.proof) else {}

    @property
    def place(self) -> str:
        """For a fault that pauses threads at only one place, that place; else ""."""
        if Effect.PAUSES_THREADS not in self.effects:
            return ""
        params = self.params
        paused = _get_object(self.proof, "paused").values()
        first_place = next((str(_as_mapping(pause).get("at", "")) for pause in paused), "")
        # A place is a location in the program. The proof names only the first place at which each
        # node paused. There was no other place if the fault pauses only once (the parameter
        # "once"), or if its parameter "at" asks for exactly this place.
        is_only_place = params.get("once") or params.get("at") in (first_place, [first_place])
        return first_place if is_only_place else ""

    @property
    def names_places(self) -> bool:
        """Whether it was to pause threads at certain places only."""
        is_everywhere = self.params.get("at", EVERYWHERE) in (EVERYWHERE, [EVERYWHERE])
        return Effect.PAUSES_THREADS in self.effects and not is_everywhere

    @property
    def params(self) -> Mapping[str, Value]:
        """The parameters of the fault; empty if it never began."""
        return _get_object(self.resolved, "fault", "params")

    @property
    def window(self) -> FaultWindow | None:
        """The time during the fault; None if it never took hold."""
        if not self.took_hold:
            return None
        return FaultWindow(self.earliest_ns, self.healed_ns)

    def overlaps(self, from_ns: float, until_ns: float) -> bool:
        """Return whether any moment of a period was during the fault."""
        window = self.window
        return window is not None and window.overlaps(from_ns, until_ns)

    @property
    def planned_duration_s(self) -> float | None:
        """For how long it was to stay active; None if until the end, or if it never began."""
        duration_s = _get_object(self.resolved, "fault").get("duration_s")
        return duration_s if isinstance(duration_s, (int, float)) else None

    @property
    def ran_out_of_time(self) -> bool:
        """Whether it was missed because the load ended first."""
        return self.missed and (self.reason or "").endswith((ENDED_BEFORE_DUE, ENDED_MEANWHILE))

    @property
    def missed(self) -> bool:
        """True if the fault was never active, even if a partial injection was undone."""
        return not self.took_hold and self.state != FaultState.EXPIRED


def fault_lives(events: Iterable[tuple[int, FaultEvent]] | None) -> tuple[FaultLife, ...]:
    """Return the life of each fault, in the order in which the journal first mentions them.

    events: pairs of a journal index and the event at that index.
    """
    lives: dict[str, FaultLife] = {}
    for index, event in events or ():
        before = lives.get(event.fault)
        if before is None:
            before = FaultLife(id=event.fault, kind=event.kind, state=event.state)
        lives[event.fault] = _apply_event(before, index, event)
    return tuple(lives.values())


def nodes_hit(lives: Iterable[FaultLife], *effects: Effect) -> frozenset[str]:
    """Return the nodes on which any of the faults had one of these effects."""
    return frozenset(node for life in lives for node in life.hit(*effects))


def find_erased_nodes(lives: Iterable[FaultLife]) -> frozenset[str]:
    """Return the nodes that lost all data in a way that the system does not promise to survive."""
    return nodes_hit((life for life in lives if not life.is_promised_wipe), Effect.LOSES_ALL_DATA)


def sort_by_beginning(lives: Iterable[FaultLife]) -> tuple[FaultLife, ...]:
    """Return the faults by the time their injection began, then those that never began."""
    return tuple(sorted(lives, key=lambda life: (life.begun_ns is None, life.begun_ns or 0)))


def _apply_event(life: FaultLife, index: int, event: FaultEvent) -> FaultLife:
    """Return the life of a fault after the event at this index of the journal.

    If injecting or healing is recorded twice, the first time counts.
    """
    life = _copy_details(life, event)
    if event.state in UNDER_WAY:
        life = _mark_under_way(life, index, event)
    if event.state == FaultState.ACTIVE:
        return _activate(life, index, event)

    life = _end_active_range(life, index)
    if event.state == FaultState.HEALING and life.healing_ns is None:
        return replace(life, healing_ns=event.time_ns)
    if event.state in (FaultState.HEALED, FaultState.EXPIRED):
        return replace(life, healed_ns=event.time_ns, is_healed=True)
    return life


def _copy_details(life: FaultLife, event: FaultEvent) -> FaultLife:
    """Return the life with the event's state, and the details that any event may carry."""
    life = replace(
        life,
        state=event.state,
        steps=life.steps | {event.state},
        reason=event.error or life.reason,
        recorded=life.recorded if event.effects is None else event.effects,
        forced_stops=life.forced_stops + event.forced_stops,
        declared_kind=event.declared_kind or life.declared_kind,
    )
    if event.resolved is not None:
        nodes = _read_nodes(event.resolved)
        shape = _describe_shape(event.resolved)
        life = replace(life, resolved=event.resolved, nodes=nodes, shape=shape)

    # Whether packets got around a partition is known only when it is healed.
    if is_bypassed(event.proof):
        life = replace(life, is_bypassed=True, unproved=find_unproved_reason(event.proof))
    if unwatched := _as_mapping(event.proof).get("unwatched"):
        life = replace(life, unwatched=str(unwatched))
    if event.state == FaultState.HEALED:
        life = replace(life, reach=convert_if_valid(_as_mapping(event.proof).get("reach"), Reach))
    return life


def _mark_under_way(life: FaultLife, index: int, event: FaultEvent) -> FaultLife:
    """Return the life marked as not healed. If it had not begun yet, it begins with this event."""
    life = replace(life, is_healed=False)
    if life.begun_ns is not None:
        return life
    return replace(
        life, begun_ns=event.time_ns, begun_index=index, follows_rejoin=event.follows_rejoin
    )


def _end_active_range(life: FaultLife, index: int) -> FaultLife:
    """Return the life with its range `active` ending at this index, if that is still open."""
    if life.active is None:
        return life
    first_index, end_index = life.active
    return replace(life, active=(first_index, index)) if end_index is None else life


def _activate(life: FaultLife, index: int, event: FaultEvent) -> FaultLife:
    """Return the life of a fault after the event that proves it active."""
    # The proof of a reboot comes when the machines are back, but it was felt when they went down.
    proved_ns = event.time_ns
    active_ns = max(life.begun_ns or proved_ns, proved_ns - _read_downtime_ns(event.proof))

    # Rolling restarts and upgrades do their work before the proof, so they count from their start.
    first_index = index
    counts_from_start = life.is_rolling or Effect.UPGRADES in life.effects
    if counts_from_start and life.begun_index is not None:
        first_index = life.begun_index
    # A fault may wait on many nodes, and strike on one.
    struck_on = _as_mapping(event.proof).get("struck_on")
    return replace(
        life,
        nodes=(struck_on,) if isinstance(struck_on, str) else life.nodes,
        active_ns=active_ns,
        proved_ns=proved_ns,
        active=(first_index, None),
        unproved=find_unproved_reason(event.proof),
        proof=event.proof,
    )


def _read_downtime_ns(proof: Value) -> int:
    """Return how long machines were down before the proof, which may report it as "away_s"."""
    # "away_s" is in the proof itself, or in its entry for each node. A trap that cuts the power has
    # these entries under "power".
    by_node = _as_mapping(_as_mapping(proof).get("power", proof))
    reported = [_as_mapping(part).get("away_s") for part in (proof, *by_node.values())]
    downtimes_s = [away_s for away_s in reported if isinstance(away_s, (int, float))]
    return round(max(downtimes_s, default=0) * 1e9)


def _read_nodes(resolved: Value) -> tuple[str, ...]:
    nodes = resolved.get("nodes") if isinstance(resolved, dict) else None
    return tuple(str(node) for node in nodes) if isinstance(nodes, list) else ()


def _describe_shape(resolved: Value) -> str:
    """Return the shape of a fault with its size, if it has one: "halves", or "jump +2.5s"."""
    words = [_name_shape(resolved), *_format_sizes(_get_object(resolved, "fault", "params"))]
    return " ".join(word for word in words if word)


def _name_shape(resolved: Value) -> str:
    """Return the shape that the nemesis chose, or the requested one, or the target's name."""
    chosen_shape = _get_object(resolved, "detail").get("shape")
    if isinstance(chosen_shape, str):
        return chosen_shape
    requested_shape = _get_object(resolved, "fault", "params").get("shape")
    if isinstance(requested_shape, str):
        return requested_shape

    target = _get_object(resolved, "fault").get("target")
    # The majority of a role or cluster with a single node is that node, so call the shape "one".
    is_majority_of_one = target == "majority" and len(_read_nodes(resolved)) == 1
    if is_majority_of_one and not (chosen_shape or requested_shape):
        return "one"
    return target if isinstance(target, str) else ""


def _format_sizes(params: Mapping[str, Value]) -> Iterator[str]:
    for name, (factor, unit) in _SIZES.items():
        size = params.get(name)
        if isinstance(size, (int, float)) and not isinstance(size, bool):
            yield f"{size * factor:+.4g}{unit}"


def _get_object(value: Value, *path: str) -> Mapping[str, Value]:
    """Return the JSON object at a path of field names, or an empty one if there is none."""
    for name in path:
        value = _as_mapping(value).get(name)
    return _as_mapping(value)


def _as_mapping(value: Value) -> Mapping[str, Value]:
    return value if isinstance(value, dict) else {}
