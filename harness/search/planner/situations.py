"""The situations that a hunt covers: an effect, whom it hits, and what else goes on there.

Which of them exist follows from the kinds of fault and from the design of the system. A system
without a leader has no elections, and a shard without a replica never lags.

A situation's *weight* is its wanted share of a hunt's scenarios. `who` names the nodes to hit, such
as `LEADER`, and `kind.victims` lists the values that a kind supports. A *trap* is a fault that
crashes a node at a file operation.

Besides `LEADER`, `FOLLOWER` and `ALL`, `who` can be:

- `RANDOM_NODE`: one random node out of several, in a system without a known leader.
- `ONLY_NODE`: the only node of the cluster, or of a role.
- `UNAIMED`: whichever nodes the nemesis chooses, for a kind that cannot be aimed.

For example, `Situation(CRASH, LEADER, State.BESIDE, other=CLOCK)` is a crash of a leader that
already has a wrong clock.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec

from splitbrain.analysis.coverage.summary import Covered, Group
from splitbrain.core.effects import Effect
from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.fault_kinds import (
    ADMIN,
    ALL,
    CLOCK,
    CRASH,
    DISK,
    DNS,
    FOLLOWER,
    LEADER,
    MEMBERS,
    ONLY_NODE,
    PACKETS,
    PARTITION,
    PAUSE,
    POWER_CUT,
    RANDOM_NODE,
    REQUESTS,
    STRESS,
    THREAD_PAUSE,
    UNAIMED,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.search.planner.weights import Weights

SILENCING_EFFECTS = (CRASH, PAUSE, PARTITION)
"""The effects that keep a node from taking part for as long as they last."""
CRASH_EFFECTS = (CRASH, POWER_CUT)
"""The effects after which a node has only what is in its files."""
PRODUCTIVE_EFFECTS = (*SILENCING_EFFECTS, DISK, POWER_CUT)
"""The effects that often find a bug without a second fault."""
_BESIDE: Mapping[str, Sequence[str]] = {
    CRASH: (CLOCK, PACKETS, DISK, ADMIN, PARTITION, THREAD_PAUSE),
    POWER_CUT: (DISK, ADMIN, THREAD_PAUSE),
    PAUSE: (CLOCK, PACKETS, PARTITION),
    PARTITION: (CLOCK, PACKETS, DISK, REQUESTS, THREAD_PAUSE),
    CLOCK: (PARTITION,),
}
"""For each effect, the effects that can change its outcome if the node already has them."""


class State(StrEnum):
    """What goes on when the fault comes. Stores keep these values, and reports show `WORDING`."""

    SERVING = "serving"
    """The fault comes alone. A disk fault is followed by writes, a crash, more writes and another
    crash."""
    ELECTED = "elected"
    """The leader fails, and the new one is hit after its first write."""
    CHAIN = "chain"
    """Several leaders fail in a row, each while the previous one is still away."""
    ELECTION = "election"
    """The followers crash while there is no leader."""
    LAGGING = "lagging"
    """The next majority must include a follower that has missed writes."""
    CATCHING_UP = "catching-up"
    """The node has just returned from an outage."""
    FAR_BEHIND = "far-behind"
    """The node has missed thousands of writes, and catches up under load."""
    STARTING = "starting"
    """The node has just been restarted."""
    IDLE = "idle"
    """No client has reached the node for long, so its timers have emptied the log."""
    PARTIAL = "partial"
    """Packets are lost or reordered, or only some links are cut."""
    REPEATED = "repeated"
    """The node crashes each time the system serves again."""
    OVERLAPPING = "overlapping"
    """Crashes, pauses and network faults overlap."""
    THROUGHOUT = "throughout"
    """A mild fault, such as a slow link, lasts for the whole load."""
    SURVEY = "survey"
    """Each node is down in turn, to learn whether the system has a leader."""
    NEEDED = "needed"
    """After the other faults of a run, each node is away in turn until the rest serves."""
    BESIDE = "beside"
    """The node already has another fault, such as a wrong clock."""
    ROLE_AWAY = "role-away"
    """Another role, such as a coordinator, is down, paused or cut off."""
    ROLE_CUT = "role-cut"
    """The node is cut off from one role, and still reaches the others."""
    ROLE_CHANGED = "role-changed"
    """The role that may have replaced this node crashes, and then the node returns."""
    AT_FILE = "at-file"
    """The nodes crash or lose power at a file operation. Only `file_sweep.py` brings it about."""
    OWN = "own"
    """A scenario from the system's `hunt_scenarios`."""


WORDING = {
    State.SERVING: "serving",
    State.ELECTED: "just elected",
    State.CHAIN: "chain of failovers",
    State.ELECTION: "in an election",
    State.LAGGING: "a follower lags",
    State.CATCHING_UP: "catching up",
    State.FAR_BEHIND: "far behind",
    State.STARTING: "starting",
    State.IDLE: "idle",
    State.PARTIAL: "partial delivery",
    State.REPEATED: "again and again",
    State.OVERLAPPING: "among random faults",
    State.THROUGHOUT: "throughout",
    State.SURVEY: "each in turn",
    State.NEEDED: "the rest must serve",
    State.BESIDE: "with {}",
    State.ROLE_AWAY: "{} is away",
    State.ROLE_CUT: "only from {}",
    State.ROLE_CHANGED: "{} has just lost a node",
    State.AT_FILE: "at {}",
    State.OWN: "scenario {}",
}
_GROUPS = {
    State.BESIDE: Group.PAIR,
    State.ROLE_AWAY: Group.PAIR,
    State.ROLE_CUT: Group.PAIR,
    State.ROLE_CHANGED: Group.PAIR,
    State.AT_FILE: Group.CRASH_POINT,
}


class Situation(msgspec.Struct, frozen=True, omit_defaults=True):
    """One cell of a hunt's coverage table: an effect, the nodes that it hits, and their state."""

    effect: str
    who: str
    state: State = State.SERVING
    role: str | None = None
    other: str = ""
    """What fills the gap in the state's `WORDING`: the second effect for `BESIDE`, the file
    operation for `AT_FILE`, the scenario's name for `OWN`, and the other role for `ROLE_...`."""

    @property
    def name(self) -> str:
        """The label of its scenarios."""
        cell = self.to_report_row(0)
        return f"{cell.effect}: {cell.node}, {cell.state}"

    @property
    def tests_restart_from_snapshot(self) -> bool:
        """Whether the situation tests a restart from a snapshot.

        A node that crashes while it catches up may just have received a snapshot. One that crashes
        with a wrong clock may have written a snapshot with a wrong time.
        """
        has_wrong_clock = self.state is State.BESIDE and self.other == CLOCK
        return self.effect in CRASH_EFFECTS and (self.state is State.CATCHING_UP or has_wrong_clock)

    @property
    def pauses_thread(self) -> bool:
        is_beside_pause = self.state is State.BESIDE and self.other == THREAD_PAUSE
        return self.effect == THREAD_PAUSE or is_beside_pause

    @property
    def lets_system_serve(self) -> bool:
        """Whether the system has a chance to serve requests during the faults.

        That requires faults that last for a while and spare some nodes. A run needs such a
        situation, since it gets no verdict unless some operations succeed during a fault.
        """
        if self.state in (State.CATCHING_UP, State.LAGGING, State.FAR_BEHIND, State.SURVEY):
            return True
        if self.state is State.CHAIN:
            return True
        return self.effect not in CRASH_EFFECTS and self.who not in (ALL, ONLY_NODE)

    def to_report_row(self, count: int) -> Covered:
        """Return the row of this situation in a report."""
        nodes = self.who
        if self.role is not None:
            nodes = self.role if self.who == ONLY_NODE else f"{self.role} {self.who}"
        state = WORDING[self.state].format(self.other)
        if self.state is State.LAGGING and self.who == RANDOM_NODE:
            state = "another node lags"
        return Covered(self.effect, nodes, state, count, _GROUPS.get(self.state, Group.STATE))


class Outage(NamedTuple):
    """A kind of fault, such as "stop", that takes a node of a role out while the system serves."""

    role: str
    kind: str


def find_outage(situation: Situation, scenario: Scenario) -> Outage | None:
    """Return the outage that a scenario tests; None unless it has only plain faults of one kind."""
    if situation.role is None or situation.state is not State.SERVING:
        return None
    kind = scenario.injects[0].kind
    is_plain = all(step.kind == kind and not step.params for step in scenario.injects)
    return Outage(situation.role, kind) if is_plain else None


Weighted = Mapping[Situation, float]
"""Situations, each with its weight."""


class _WeightedState(NamedTuple):
    """The `state` and `other` of a possible `Situation`, with its weight."""

    state: State
    weight: float
    other: str = ""


def can_bring_about(kind: FaultKind, situation: Situation) -> bool:
    """Return whether a kind of fault can bring a situation about."""
    if (kind.effect, kind.role) != (situation.effect, situation.role):
        return False
    needs_own_scenario = kind.is_trap or kind.runs_alone
    if needs_own_scenario and situation.state is not State.SERVING:
        return False
    if situation.state is State.PARTIAL and not kind.can_deliver_partly:
        return False
    if situation.state is State.ROLE_CUT and not kind.can_cut_one_role:
        return False
    return situation.who in kind.victims


def weigh_situations(kinds: Sequence[FaultKind], weights: Weights) -> dict[Situation, float]:
    """Return the situations that these kinds can bring about, each with its weight.

    A `FaultKind` is a nemesis for the nodes of one role. Its `design` says how these nodes work
    together, for example whether another one may take over from the leader.
    """
    weighted: dict[Situation, float] = {}
    for kind in kinds:
        for who in kind.victims:
            deposes = who == LEADER and kind.effect in (*SILENCING_EFFECTS, CLOCK)
            factor = weights.failover if deposes and kind.design.may_fail_over else 1.0
            for state, weight, other in _list_states(kind, who, kinds, weights):
                weighted[Situation(kind.effect, who, state, kind.role, other)] = weight * factor
    return {situation: weight for situation, weight in weighted.items() if weight > 0}


def _list_states(
    kind: FaultKind, who: str, kinds: Sequence[FaultKind], weights: Weights
) -> Iterator[_WeightedState]:
    """Yield the states in which a kind can hit these nodes. kinds: all those of the run."""
    yield _WeightedState(State.SERVING, _get_serving_weight(kind.effect, weights))
    if who == UNAIMED or kind.runs_alone or kind.is_trap:
        return
    if kind.can_deliver_partly:
        yield _WeightedState(State.PARTIAL, weights.partial_delivery)
    if kind.effect == CRASH and who != FOLLOWER:
        yield _WeightedState(State.REPEATED, weights.repeated_crashes)
    if kind.effect in (CRASH, PARTITION) and who in (LEADER, RANDOM_NODE):
        yield _WeightedState(State.OVERLAPPING, weights.overlapping)

    role_kinds = filter_by_role(kinds, kind.role)
    # Several kinds may have one effect, as `kill` and `stop` do. The *simplest* is the first that
    # can be aimed and is not a trap. Only that one is used to depose leader after leader.
    if (
        who == LEADER
        and kind.can_chain
        and kind in select_simplest_kinds(role_kinds, *SILENCING_EFFECTS)
    ):
        yield _WeightedState(State.CHAIN, weights.chain_share)

    # A node is made idle by dropping the packets of its clients. `powers` names what the harness
    # can do on this cluster.
    can_cut_clients = "clients" in kind.context.powers and _can_cause_any(role_kinds, PACKETS)
    if kind.effect == CRASH and who == ONLY_NODE and can_cut_clients:
        yield _WeightedState(State.IDLE, weights.idle_runs)
    # A membership change affects the majority only together with faults that take nodes out.
    if kind.effect == MEMBERS and _can_cause_any(role_kinds, *SILENCING_EFFECTS):
        yield _WeightedState(State.OVERLAPPING, weights.overlapping * weights.failover)

    for state in _list_recovery_states(kind, who, role_kinds):
        is_recovering = state in (State.CATCHING_UP, State.ELECTION)
        crashes_in_recovery = kind.effect in CRASH_EFFECTS and is_recovering
        yield _WeightedState(
            state, weights.sequence * (weights.crash_in_recovery if crashes_in_recovery else 1.0)
        )

    if who != ALL or kind.effect in CRASH_EFFECTS:
        yield from _list_pair_states(kind, who, kinds, weights)
        yield from _list_role_states(kind, who, kinds, weights)


def _get_serving_weight(effect: str, weights: Weights) -> float:
    """Return the weight of a fault that comes alone.

    Stress and DNS faults rarely change what a system does. Packet, disk and request faults each
    have several very different shapes to cover. So both groups have weights of their own.
    """
    if effect in (STRESS, DNS):
        return weights.only_slows
    return weights.many_shapes if effect in (PACKETS, DISK, REQUESTS) else 1.0


def _may_take_node_out(kind: FaultKind) -> bool:
    """Return whether a kind may keep a node from taking part. One of unknown effect may."""
    return Effect.UNKNOWN in kind.effects or kind.effect in (*SILENCING_EFFECTS, POWER_CUT)


def _can_cause_any(kinds: Sequence[FaultKind], *effects: str) -> bool:
    return bool(select_simplest_kinds(kinds, *effects))


def _list_recovery_states(kind: FaultKind, who: str, kinds: Sequence[FaultKind]) -> Iterator[State]:
    """Yield the states in which `kind` meets the recovery from an earlier fault of `kinds`."""
    ends_process = kind.effect in CRASH_EFFECTS
    if ends_process and who != LEADER and _can_cause_any(kinds, CRASH):
        yield State.STARTING

    # The remaining states begin with one node away, while the others go on.
    if not (kind.has_spare_node and _can_cause_any(kinds, *SILENCING_EFFECTS)):
        return

    disturbs_catch_up = _may_take_node_out(kind) or kind.effect in (DISK, PACKETS, REQUESTS)
    if who in (FOLLOWER, RANDOM_NODE) and disturbs_catch_up:
        yield State.CATCHING_UP
    if who == FOLLOWER and kind in select_simplest_kinds(kinds, CRASH, PARTITION, MEMBERS):
        yield State.FAR_BEHIND
    if who == FOLLOWER and ends_process and kind.design.may_fail_over:
        yield State.ELECTION

    # `LAGGING` and `ELECTED` need a fault after which another majority has to form.
    breaks_up_majority = who in (LEADER, RANDOM_NODE) or (who == ALL and ends_process)
    if not (breaks_up_majority and _may_take_node_out(kind)):
        return
    if kind.can_find_leader or who == RANDOM_NODE:
        yield State.LAGGING
    if kind.has_replaceable_leader:
        yield State.ELECTED


def _list_pair_states(
    kind: FaultKind, who: str, kinds: Sequence[FaultKind], weights: Weights
) -> Iterator[_WeightedState]:
    """Yield the states with a second fault on the same nodes."""
    role_kinds = filter_by_role(kinds, kind.role)
    for other in select_simplest_kinds(role_kinds, *_BESIDE.get(kind.effect, ())):
        if who in other.victims:
            # `other` is injected first, and `kind` second. The pair weighs more if what `other` has
            # changed is still there after `kind`: either in the memory of a leader that does not
            # crash, or in files that an admin command has changed.
            outlasts = (who == LEADER and kind.effect not in CRASH_EFFECTS) or other.effect == ADMIN
            factor = weights.pair_on_living_leader if outlasts else 1.0
            yield _WeightedState(State.BESIDE, weights.pair * factor, other=other.effect)


def _list_role_states(
    kind: FaultKind, who: str, kinds: Sequence[FaultKind], weights: Weights
) -> Iterator[_WeightedState]:
    """Yield the states that involve another role."""
    roles = [name for name, role in kind.context.roles.items() if role.nodes]
    for role in roles:
        if (
            role != kind.role
            and _may_take_node_out(kind)
            and _can_cause_any(filter_by_role(kinds, role), *SILENCING_EFFECTS)
        ):
            yield _WeightedState(State.ROLE_AWAY, weights.other_role_away, other=role)
        if kind.can_cut_one_role and who != ONLY_NODE and len(roles) > 1:
            yield _WeightedState(State.ROLE_CUT, weights.partial_delivery, other=role)
    if kind.effect in CRASH_EFFECTS and who in (ONLY_NODE, ALL):
        for role in roles_with_failovers(kinds, beside=kind):
            yield _WeightedState(State.ROLE_CHANGED, weights.crash_after_decision, other=role)


def roles_with_failovers(kinds: Sequence[FaultKind], beside: FaultKind) -> Sequence[str]:
    """Return the roles, other than that of `beside`, whose leader these kinds can depose.

    The role of `beside` may be the coordinator that appoints their next leader.
    """
    roles = []
    for role in beside.context.roles:
        silencing = select_simplest_kinds(filter_by_role(kinds, role), *SILENCING_EFFECTS)
        if role == beside.role or not silencing:
            continue
        if silencing[0].has_replaceable_leader:
            roles.append(role)
    return roles
