"""Writes chains of failovers.

The problem: most bugs of replication show only if a node returns with old state, and the cluster
needs it for a majority at once. It may be a former leader with entries that nobody else has, or a
follower with an old term or an old list of members. If the cluster may settle after each fault, the
healthy majority overwrites that state before anything depends on it.

The method: never let the cluster settle. A chain has several links, and in each of them

1. something may happen that the absent nodes miss: a restart, a snapshot or an operator's request;
2. the leader fails, and the node that has been away for longest returns at about the same time;
3. the chain waits for the next leader, whose majority needs the node that has just returned.

Every choice is random. Each chain also leaves out some of the options (swarm testing), since one
kind of fault often undoes another. For the same reason, many of the runs with chains have no
crashes at all: a crash clears what a former leader has left in its memory.

Old state can also sit in a single thread, which has checked that it leads and has not acted yet. So
when a paused leader resumes, one of its threads may stay paused until the others have read the
messages of its successor.

A chain ends early if writes stall, because the next fault might cure a stuck leader and hide it.

The methods only append steps to `steps`, which a run plays later. Those that add a fault return
its id. The target `{"same": id}` means the nodes of an earlier fault, and `{"others": id}` the
other nodes.

`sleep` adds a wait of a random length between two bounds. The range `INSTANT` is so short that the
other nodes have not reacted yet, and `SOME_REQUESTS` is long enough for each node to get requests.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitWrites,
    CompareReplicas,
    Heal,
    Scenario,
    Sleep,
)
from splitbrain.core.value import Value
from splitbrain.search.planner.fault_kinds import (
    ADMIN,
    ALL,
    CRASH,
    FOLLOWER,
    LEADER,
    MEMBERS,
    PACKETS,
    PARTITION,
    PAUSE,
    THREAD_PAUSE,
    FaultKind,
)
from splitbrain.search.planner.situations import SILENCING_EFFECTS
from splitbrain.search.planner.step_writer import (
    INSTANT,
    SOME_REQUESTS,
    StepWriter,
    get_outage_parameters,
)

CHAIN_LENGTHS = (3, 4, 5)
"""How many leaders fail in one chain. Replicas are compared only between chains."""
LEAST_LINKS = 2
"""The length of a chain when the load has no time for more."""
MISSED_EVENT_SHARE = 0.6
"""The share of links that begin with an event for the absent nodes to miss, such as a snapshot."""
SLOW_NETWORK_SHARE = 0.25
"""The share of chains with a slow network, which stretches elections and snapshot transfers."""
SLOW_RATE_KBIT = (500.0, 4000.0)
"""A light load still fits through this bandwidth, but a snapshot takes a noticeable time."""
REJECTING_SHARE = 1 / 3
"""The share of partitions in which sends fail at once. That runs other code than a timeout."""
OPTION_SHARE = 2 / 3
"""The chance that a chain uses an option at all."""
LINK_FAILOVERS = 1.5
"""A link takes about as long as this many failovers."""
LEADER_CODE = ("*[Ll]eader*", "*[Pp]rimary*", "*[Mm]aster*")
"""Function names that suggest code which relies on being the leader."""
RETRYING = (1.0, 3.0)
"""For how many seconds an operator repeats a request before the leader fails."""
REACHING_S = 0.5
"""How long to wait for a thread of the leader to reach the code at which it is to be paused."""
LEARNING_S = 0.2
"""The time for a returned leader to hear of its successor."""


@dataclass(slots=True, kw_only=True)
class ChainWriter(StepWriter):
    """Writes one chain. Its first leader gets a fault of `kind`.

    It builds on these members of `StepWriter`:

    - `inject_and_wait(kind, who, target, params)` adds a fault, and a wait until it takes hold. It
      aims at `who`, such as `LEADER`, unless a `target` names the nodes.
    - `begin_fault` adds a fault without that wait.
    - `select_simplest_kinds(*effects)` returns one kind of fault for each effect that the run can
      cause. So a loop over the result for one effect runs once or not at all.
    - `times` says how long the system takes to fail over and to restart.
    """

    _outages: deque[str] = field(default_factory=deque)
    """The faults that keep nodes away, the oldest first."""
    _operator_requests: list[str] = field(default_factory=list)
    """The faults that repeat an operator's request until the current leader has failed."""
    _slow_network_faults: list[str] = field(default_factory=list)
    _paused_threads: dict[str, str] = field(default_factory=dict)
    """The fault that pauses a thread of an absent node, by the fault that keeps the node away."""
    _is_last_leader_paused: bool = False
    """Whether the last leader is paused, so that questions to it hang instead of failing."""

    def write(self, load_s: float) -> Scenario:
        """Return a chain that is not much longer than the load."""
        # These are the crashes, pauses and partitions that can hit one leader after another.
        silencing = [
            kind for kind in self.select_simplest_kinds(*SILENCING_EFFECTS) if kind.can_chain
        ]
        leader_fault_kinds = [self.kind, *self._draw_subset(silencing)]
        events = self._draw_subset(self._list_events())
        # The first chain is never slowed down, since the hunt learns the failover time from it.
        is_first_chain = self.earlier_tries == 0
        if not is_first_chain and self._happens(SLOW_NETWORK_SHARE):
            self._slow_down_network()

        links_that_fit = int(load_s / (LINK_FAILOVERS * self.times.failover_s))
        self._fail_over(self.kind)
        links = max(LEAST_LINKS, min(self.next_rng().choice(CHAIN_LENGTHS), links_that_fit))
        for _ in range(1, links):
            if events and self._happens(MISSED_EVENT_SHARE):
                add_event = self.next_rng().choice(events)
                add_event()
            self._fail_over(self.next_rng().choice(leader_fault_kinds))

        self.sleep(*INSTANT)
        self._bring_some_back()
        return Scenario(self.situation.name, (*self.steps, CompareReplicas()))

    def _bring_some_back(self) -> None:
        """End the chain by bringing back some absent nodes, and all that have a paused thread.

        `CompareReplicas` heals the rest while it holds the clients, so those nodes must catch up
        without any new write.
        """
        while self._outages and (self._paused_threads or self._happens(0.5)):
            self._bring_back(self._outages.popleft(), 2 * self.times.restart_s)
            self.sleep(*INSTANT)

    def _fail_over(self, kind: FaultKind) -> None:
        """Add one link: take the leader out with a fault of `kind`, and wait for the next one."""
        # The hunt learns the failover time from this link only if no other fault can prolong it.
        is_timed = not (self._outages or self._slow_network_faults)
        # Choose when an absent node returns, relative to the failure of the leader. "together" is
        # listed twice to double its chance.
        order = self.next_rng().choice(("returns first", "together", "together", "returns late"))
        largest_minority = (len(kind.context.nodes) - 1) // 2
        if len(self._outages) == largest_minority:
            self._swap_leader_for_absent_node(kind, order)
        else:
            self._take_out_leader(kind)
        self._await_next_leader(is_timed=is_timed)

    def _swap_leader_for_absent_node(self, kind: FaultKind, order: str) -> None:
        """Take the leader out. To leave a majority, bring back the node that left first."""
        oldest_outage = self._outages.popleft()
        # An operator's requests are meant to be unfinished when the leader fails. So the node must
        # not return first while some are open, since that would let them finish.
        if order == "returns first" and not self._operator_requests:
            # The leader fails while the node catches up.
            self._bring_back(oldest_outage, 2 * self.times.restart_s)
            self.sleep(*INSTANT)
            self._take_out_leader(kind)
            return

        self._take_out_leader(kind)
        if order == "returns late":
            # Meanwhile the other nodes hold elections that cannot succeed.
            self.sleep(self.times.failover_s / 4, self.times.failover_s)
        self._bring_back(oldest_outage)

    def _await_next_leader(self, *, is_timed: bool) -> None:
        times = self.times
        # With other faults active, the election may also have to wait for a node to restart.
        limit_s = times.failover_limit_s + (0 if is_timed else times.restart_s)
        self.steps.append(
            AwaitFailover(
                fault=self._outages[-1],
                within_s=limit_s,
                usual_s=times.failover_s,
                is_silenced=True,  # the old leader cannot take part
                is_timed=is_timed,
            )
        )
        self._require_writes(times.failover_s + SOME_REQUESTS.most_s)

    def _take_out_leader(self, kind: FaultKind) -> None:
        """Make the leader fail, and end the operator's requests to it."""
        self._is_last_leader_paused = kind.effect == PAUSE
        thread_kinds = [
            other for other in self.select_simplest_kinds(THREAD_PAUSE) if other.is_built_in
        ]
        # A paused thread could keep the leader from working on the operator's requests.
        if kind.effect == PAUSE and thread_kinds and not self._operator_requests:
            outage = self._pause_thread_then_leader(thread_kinds[0], kind)
        else:
            outage = self.inject_and_wait(kind, LEADER, params=self._draw_outage_parameters(kind))
        self._outages.append(outage)

        self.steps.extend(map(Heal, self._operator_requests))
        self._operator_requests.clear()

    def _pause_thread_then_leader(self, thread_kind: FaultKind, kind: FaultKind) -> str:
        """Pause one thread of the leader, and then its process. Return the second fault's id."""
        params: dict[str, Value] = {"once": True, "prefer": [*LEADER_CODE]}
        thread_pause = self.begin_fault(thread_kind, kind.target(LEADER, self.next_rng()), params)
        self.steps.append(Sleep(REACHING_S))  # the chain goes on even if no thread gets there
        outage = self.inject_and_wait(
            kind, LEADER, {"same": thread_pause}, self._draw_outage_parameters(kind)
        )
        self._paused_threads[outage] = thread_pause
        return outage

    def _bring_back(self, fault: str, within_s: float = 0.0) -> None:
        """Heal the fault that keeps a node away. Its paused thread, if any, resumes later.

        within_s: how long to wait for its daemons to be ready.
        """
        self.steps.append(Heal(fault, within_s))
        if pause := self._paused_threads.pop(fault, None):
            self.steps.append(Sleep(LEARNING_S))
            self.steps.append(Heal(pause))

    def _draw_outage_parameters(self, kind: FaultKind) -> Mapping[str, Value] | None:
        """Return parameters that take a node out; None lets the nemesis draw them."""
        can_reject = kind.effect == PARTITION and kind.accepts({"reject": True})
        if can_reject and self._happens(REJECTING_SHARE):
            return {"reject": "if-supported"}  # only the run can ask the nodes' kernels
        return get_outage_parameters(kind)

    def _slow_down_network(self) -> None:
        """Limit the bandwidth between all nodes, or delay their packets, for the whole chain."""
        for kind in self.select_simplest_kinds(PACKETS):
            rate_kbit = round(self.next_rng().log_uniform(*SLOW_RATE_KBIT))
            narrow: dict[str, Value] = {"shape": "rate", "rate_kbit": rate_kbit}
            is_narrow = kind.accepts(narrow) and self._happens(0.5)
            params = narrow if is_narrow else kind.draw_mild_parameters(self.next_rng())
            if params and ALL in kind.victims:  # the kind can hit all nodes at once
                self._slow_network_faults.append(self.inject_and_wait(kind, ALL, params=params))

    # What the absent nodes may miss.

    def _list_events(self) -> Sequence[Callable[[], None]]:
        """Return the methods that each add an event for the absent nodes to miss.

        Snapshots, restarts and removals of members change the nodes' files, and are offered in runs
        that can crash all nodes. If no event qualifies, a snapshot is offered anyway.
        """
        members = [kind for kind in self.select_simplest_kinds(MEMBERS) if kind.is_built_in]
        events: list[Callable[[], None]] = []
        if any(ALL in kind.victims for kind in self.select_simplest_kinds(CRASH)):
            events += [self._snapshot, self._restart_together, self._restart_staggered]
            if members:
                events.append(self._remove_and_add)
        if members and self.kind.context.can_transfer_leadership:
            events.append(self._transfer_leadership)
        return events or [self._snapshot]

    def _snapshot(self) -> None:
        """Let the other nodes write on, and compact their logs if an admin command can do that."""
        for admin in self.select_simplest_kinds(ADMIN):
            params: dict[str, Value] = {"every_s": SOME_REQUESTS.least_s}
            self._operator_requests.append(self.begin_fault(admin, self._target_others(), params))
        self.sleep(SOME_REQUESTS.most_s, 2 * SOME_REQUESTS.most_s)

    def _restart_together(self) -> None:
        """Crash the other nodes, so that they elect a leader from nothing but their files."""
        self.heal_and_wait(
            self.inject_and_wait(self.select_simplest_kinds(CRASH)[0], ALL, self._target_others())
        )
        self._require_writes(self.times.failover_limit_s)

    def _restart_staggered(self) -> None:
        """All nodes crash, and start one after the other. The absent ones stay away."""
        crash = self.select_simplest_kinds(CRASH)[0]
        late = self.inject_and_wait(crash, FOLLOWER, self._target_others(size=1))
        self.heal_and_wait(
            self.inject_and_wait(crash, ALL, restrict_to_role(crash.role, {"others": late}))
        )
        self.sleep(INSTANT.least_s, self.times.failover_s)
        self.heal_and_wait(late)
        self._require_writes(self.times.failover_limit_s)

    def _remove_and_add(self) -> None:
        """An operator removes an absent node, and tries to add it again before it is back."""
        # The nemesis confirms a removal by asking every node, which takes seconds if one is paused.
        if self._is_last_leader_paused:
            return
        members = self.select_simplest_kinds(MEMBERS)[0]
        absent = self._outages[-1]
        removal = self.inject_and_wait(members, FOLLOWER, {"same": absent}, {"wish": "remove"})
        # Healing the removal is what adds the node again.
        self.steps.append(Heal(removal, self.times.failover_limit_s))

    def _transfer_leadership(self) -> None:
        """An operator asks the leader to hand over to an absent node, and retries on timeouts."""
        members = self.select_simplest_kinds(MEMBERS)[0]
        absent = self._outages[-1]
        params: dict[str, Value] = {"wish": "transfer", "wait": False}
        self._operator_requests.append(
            self.inject_and_wait(members, FOLLOWER, {"same": absent}, params)
        )
        self.sleep(*RETRYING)

    def _target_others(self, size: int | None = None) -> Value:
        """Return a target for the nodes other than the leader that failed last."""
        return restrict_to_role(self.kind.role, {"others": self._outages[-1], "size": size})

    def _require_writes(self, within_s: float) -> None:
        """Wait for one successful write. The chain ends if there is none within this time."""
        # Only `stall_s` ends a scenario, so the overall timeout is doubled to expire after it.
        self.steps.append(AwaitWrites(1, 2 * within_s, stall_s=within_s))

    def _draw_subset[T](self, options: Sequence[T]) -> list[T]:
        return [option for option in options if self._happens(OPTION_SHARE)]

    def _happens(self, share: float) -> bool:
        return self.next_rng().uniform(0, 1) < share
