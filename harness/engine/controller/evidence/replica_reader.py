"""Reads the replicas while the clients are idle, until they are equal or certainly differ.

A *part* is a piece of the data with its own replicas, such as a shard. Each replica reports its
*content*, usually as hashes, and may report its *position*, such as the index of the last log entry
that it has applied. A *round* reads every node once. Usually the first round finds all replicas
equal. Otherwise further rounds look for two anomalies.

Replicas have *diverged* if their contents conflict, for example at the same position. But no system
can report content and position in one step. So such a part is at first only a *suspect*, which
later rounds read in detail. The conflict is *confirmed* once each node had the same content before
and after it gave its position.

For example, n1 and n2 both report position 7, with different hashes. Round 1 makes the part a
suspect. Round 2 reads its keys and values. If round 3 finds the same ones again, still at equal
positions, the replicas have diverged. If n2 had only been applying entry 8, they become equal.

A replica is *stuck* if it stands still behind the others for the whole recovery bound, although the
system has *had its time*: it says that it has settled, or its `settle_limit_s` is over.
`_select_unexcused` lists the cases in which a replica may rightly stay behind.
"""

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife, find_erased_nodes
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.replica import (
    NodeReadings,
    Reading,
    Replica,
    contents_differ,
    find_conflicting_readings,
    group_by_part,
)
from splitbrain.core.system import System
from splitbrain.core.value import Value, require_value
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.evidence.replica_lag import ReplicaLag
from splitbrain.user_code.calls import call_plugin
from splitbrain.user_code.role_systems import reports_settling
from splitbrain.user_code.tracebacks import client_error_text

LAG_S = 2.0
"""How long to wait for a replica that is catching up or does not answer; then it is left out."""
FIRST_PAUSE_S = 0.1
"""The pause between two rounds at first."""
CONFIRMING_PAUSE_S = 1.0
"""The pause if a part has been a suspect for two rounds in a row, or if the rounds go on past their
time limit to see whether a replica is stuck."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Round:
    """What is known when a round begins, before any replica is read."""

    waited_s: float
    """The time since the first round began."""
    claims_settled: bool
    """Whether the recovery bound is over, and the system reports no pending work."""
    has_had_time: bool
    """Whether a replica that is still behind can be blamed for it: `settled_by_s` has passed, or
    `claims_settled` comes from a system that really checks for pending work."""

    @property
    def must_be_current(self) -> bool:
        """Whether lag no longer explains a difference, even between replicas without positions."""
        return self.claims_settled and self.has_had_time


@dataclass(kw_only=True)
class ReplicaReader:
    """Reads the replicas of a system that has `read_replica`."""

    system: System
    topology: Topology
    bound_s: float
    """The recovery bound: how long replicas may take to become equal, or may stand still."""
    now_s: Callable[[], float]
    wait: Callable[[float], object]
    stopped: Callable[[], bool]
    settled_by_s: float = -math.inf
    """When the system's own limit for settling ends. A hunt never shortens this."""
    has_users_system: bool = False
    """Whether the system is a user's plug-in, whose calls need a time limit."""
    faults: Sequence[FaultLife] = ()
    has_down_daemon: Callable[[], bool] = lambda: False
    why_stopped: str = "the run ended early"
    # The results of `read_in_rounds`. All three stay False if it could not decide.
    are_equal: bool = False
    has_diverged: bool = False
    has_stuck_replica: bool = False
    _catching_up: ReplicaLag = field(default_factory=ReplicaLag)
    _last_readings: Mapping[str, NodeReadings] = field(default_factory=dict)

    def poll_last_advance_s(self) -> float:
        """Read each node once, and return when a lagging replica was last seen to advance.

        This is independent of `read_in_rounds`. The final phase calls it repeatedly while it waits
        for missing data, and each call is compared with the earlier ones.
        """
        nodes = {
            node: self._read(node, NodeReadings({}), set(), must_be_current=False)
            for node in self.topology.nodes
        }
        self._catching_up.note(nodes, self.now_s())
        return self._catching_up.advanced_s

    def read_dumps(self) -> Mapping[str, Value]:
        """Read until the replicas are equal or certainly differ; return the readings by node."""
        for pause_s in self.read_in_rounds():
            self.wait(pause_s)
        return self.get_last_dumps()

    def get_last_dumps(self) -> Mapping[str, Value]:
        """Return the readings with which `read_in_rounds` has ended."""
        dumps: Mapping[str, Value] = msgspec.to_builtins(self._last_readings)
        return dumps

    def read_in_rounds(self, catch_up_s: float = 0.0) -> Iterator[float]:
        """Read all nodes again and again, and yield the pauses that the caller has to make.

        The result is left in `are_equal`, `has_diverged` and `has_stuck_replica`. How long the
        rounds go on depends on what they find:

            equal or diverged replicas   they end at once
            a suspect                    for `bound_s`; also until `settled_by_s`, if the system
                                         cannot report whether it has settled
            only lag, or no answer       for `LAG_S`

        In the last two cases, a lagging replica prolongs them until it catches up, is found stuck,
        or changes after `catch_up_end_s`, which shows that it is merely slow.

        catch_up_s: how long to follow a replica that makes progress, if longer than `LAG_S`.
        """
        nodes = dict.fromkeys(self.topology.nodes, NodeReadings({}, self.why_stopped))
        began_s = self.now_s()
        pace = self.topology.pace
        suspects: set[str] = set()
        lag = ReplicaLag()
        catch_up_end_s = None

        while not self.stopped():
            this_round = self._begin_round(began_s)
            must_be_current = this_round.must_be_current
            nodes = {
                node: self._read(node, nodes[node], suspects, must_be_current=must_be_current)
                for node in nodes
            }

            old_suspects = suspects
            suspects = self._record_comparison(nodes, old_suspects)
            if self.has_diverged or self.are_equal:
                break

            lag.note(self._select_unexcused(nodes), self.now_s())
            if catch_up_end_s is None:
                catch_up_end_s = self.now_s() + max(catch_up_s, LAG_S * pace)
            stuck = self._find_stuck(lag, this_round, began_s)
            self.has_stuck_replica = bool(stuck)
            self._mark_stuck(nodes, stuck)

            # Until `catch_up_end_s` this lists every lagging replica, and later only those that
            # have not changed since then.
            awaited_replicas = lag.list_stalled_since(catch_up_end_s)
            may_prove_stuck = bool(awaited_replicas) and not self.has_stuck_replica
            is_time_up = self._is_time_up(this_round, has_suspects=bool(suspects))
            if is_time_up and not may_prove_stuck:
                break

            is_confirming = is_time_up or bool(suspects & old_suspects)
            yield (CONFIRMING_PAUSE_S if is_confirming else FIRST_PAUSE_S) * pace
        self._last_readings = nodes

    def _begin_round(self, began_s: float) -> _Round:
        """Return how long the rounds have taken, and whether the system has settled.

        This must happen before the replicas are read. Otherwise a replica could catch up right
        after it was read, and its old reading would be held against a settled system.
        """
        waited_s = self.now_s() - began_s
        claims_settled = waited_s > self.bound_s and self.has_settled()
        is_limit_over = self.now_s() >= self.settled_by_s
        # A system without its own `unsettled` always claims to be settled, which proves nothing.
        has_had_time = is_limit_over or (claims_settled and reports_settling(self.system))
        return _Round(waited_s=waited_s, claims_settled=claims_settled, has_had_time=has_had_time)

    def _record_comparison(
        self, nodes: Mapping[str, NodeReadings], old_suspects: set[str]
    ) -> set[str]:
        """Set `are_equal` and `has_diverged`, and return the parts that are suspects now.

        A part stays a suspect until its replicas are equal.
        """
        unequal = {
            part: readings
            for part, readings in group_by_part(nodes).items()
            if contents_differ(readings)
        }
        have_all_answered = not any(readings.error for readings in nodes.values())
        self.are_equal = have_all_answered and not unequal
        self.has_diverged = any(
            any(find_conflicting_readings(readings, confirmed=True))
            for readings in unequal.values()
        )
        return {
            part
            for part, readings in unequal.items()
            if part in old_suspects or any(find_conflicting_readings(readings, confirmed=False))
        }

    def _is_time_up(self, this_round: _Round, *, has_suspects: bool) -> bool:
        """Return whether the wait is over: after `bound_s` with suspects, else after `LAG_S`."""
        if not has_suspects:
            return this_round.waited_s > LAG_S * self.topology.pace
        if this_round.claims_settled and not this_round.has_had_time:
            # The system cannot really tell whether it has settled, so wait for `settled_by_s`.
            return False
        return this_round.waited_s > self.bound_s

    def _select_unexcused(self, nodes: Mapping[str, NodeReadings]) -> Mapping[str, NodeReadings]:
        """Return the readings of the nodes that have no reason to stay behind.

        A node is excused if it is not a member, or lost its data in a way that `survives_wipe` does
        not cover. All nodes are excused if files were damaged. They also are while a fault is not
        healed, a daemon is down or a member does not answer, since a replica may then have nobody
        to follow.
        """
        has_lasting_fault = any(
            not fault.is_healed or Effect.DAMAGES_FILES in fault.effects for fault in self.faults
        )
        if has_lasting_fault or self.has_down_daemon():
            return {}

        members = {node: nodes[node] for node in self._find_members() if node in nodes}
        if any(readings.error for readings in members.values()):
            return {}
        erased = find_erased_nodes(self.faults)
        return {node: readings for node, readings in members.items() if node not in erased}

    def _find_members(self) -> Collection[str]:
        """Return the nodes that certainly are members."""
        if implemented(self.system.members):
            try:
                return self.system.members(self.topology)
            except Exception:  # noqa: BLE001 - a node that is down can fail in any way
                return ()
        changed = {node for life in self.faults for node in life.changed_members}
        return [node for node in self.topology.nodes if node not in changed]

    def _find_stuck(
        self, lag: ReplicaLag, this_round: _Round, began_s: float
    ) -> Sequence[tuple[str, str]]:
        """Return node and part of each lagging replica that has stood still for a whole bound."""
        if not this_round.has_had_time:
            return []
        round_began_s = began_s + this_round.waited_s
        return lag.list_stalled_since(round_began_s - self.bound_s)

    def _mark_stuck(
        self, nodes: Mapping[str, NodeReadings], stuck: Sequence[tuple[str, str]]
    ) -> None:
        """Note in the readings of these replicas for how long they have stood still."""
        for node, part in stuck:
            replicas = nodes[node].replicas
            replicas[part] = msgspec.structs.replace(replicas[part], stuck_s=self.bound_s)

    def has_settled(self) -> bool:
        return self.system.unsettled(self.topology) is None

    def _read(
        self, node: str, before: NodeReadings, suspects: set[str], *, must_be_current: bool
    ) -> NodeReadings:
        """Read the replicas of a node.

        before: the node's previous readings. A suspect part is confirmed if it has not changed.
        suspects: the parts to read in detail.
        must_be_current: whether the time to catch up is over. Only then can the reading of a
        replica without a position be confirmed, since until then it may merely lag.
        """
        readings = {}
        try:
            answer = self.system.read_replica(self.topology, node)
            replicas = [answer] if isinstance(answer, Replica) else answer
            for replica in replicas:
                is_suspect = replica.part in suspects
                content = self._read_content(replica, in_detail=is_suspect)
                earlier = before.replicas.get(replica.part)
                is_steady = is_suspect and earlier is not None and earlier.content == content
                is_confirmed = is_steady and (must_be_current or replica.position is not None)
                position = require_value(replica.position)
                readings[str(replica.part)] = Reading(content, position, is_confirmed)
        except Exception as error:  # noqa: BLE001 - a node that is down can fail in any way
            return NodeReadings({}, one_line(client_error_text(error)))
        return NodeReadings(readings)

    def _read_content(self, replica: Replica, *, in_detail: bool) -> dict[str, object]:
        read_details = replica.details if in_detail else None
        if read_details is not None and self.has_users_system:
            read_details = partial(call_plugin, "Replica.details", read_details, may_compute=True)
        content = read_details() if read_details else replica.content
        return {str(key): require_value(value) for key, value in content.items()}
