"""Writes the steps that bring one situation about.

A state such as "just elected" lasts for moments, at a time that nobody knows beforehand. So a
scenario waits for what the system does: a fault takes hold, another node serves, so many writes
succeed. Only the short pauses between these events are random. Their distribution is
log-uniform, since the window of a bug may be ten milliseconds or a second long.

There is one method for each `State`; chains are in `chain_writer.py`. Faults that are left are
healed when the scenario ends.

A trap is a fault that waits for a file operation, holds that call, and then crashes the node. To
silence a node is to crash, pause or isolate it. A log is the system's write-ahead or replication
log, and never its text output.

`who` names the nodes to hit: `LEADER`, `FOLLOWER`, `ALL`, `RANDOM_NODE` or `ONLY_NODE`.
`kind.victims` lists the values of `who` that a kind of fault can be aimed at.

Nothing here acts on a cluster. The methods only append steps to `_steps`, which a run plays later,
mostly through these helpers of `StepWriter`:

- `_begin_fault` and `_inject_and_wait` return the fault's id. With `params=None`, the latter draws
  random parameters; with `params={}`, it uses the defaults.
- `_sleep` pauses for a random time in a range, such as `INSTANT` or `SOME_REQUESTS`.

The target `{"same": id}` means the nodes of an earlier fault, and `{"others": id}` the other nodes.

The argument `number` of a random draw only labels it, so that draws from one `rng` are independent.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from splitbrain.core.effects import Effect
from splitbrain.core.fault import restrict_to_role
from splitbrain.core.observed import FileOperation
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitQuorum,
    AwaitRecovery,
    AwaitRejoin,
    AwaitWrites,
    CheckService,
    CompareReplicas,
    Heal,
    ProbeOutage,
    Scenario,
    Sleep,
)
from splitbrain.core.value import Value
from splitbrain.planner.fault_kinds import (
    ADMIN,
    ALL,
    CLOCK,
    CORRUPTION,
    CRASH,
    DISK,
    FOLLOWER,
    LEADER,
    MEMBERS,
    ONLY_NODE,
    PACKETS,
    PARTITION,
    PAUSE,
    RANDOM_NODE,
    REQUESTS,
    THREAD_PAUSE,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.planner.situations import SILENCING_EFFECTS, State, roles_with_failovers
from splitbrain.planner.step_writer import (
    INSTANT,
    SOME_REQUESTS,
    SleepRange,
    StepWriter,
    get_outage_parameters,
)

TRAP_S = 2.5
"""How long a crash point is awaited beyond the time in which its operation is expected."""
LONGEST_TRAP_S = 15.0
"""How long a node keeps a trap set. This is longer than the usual wait of a scenario, so that the
scenario, and not the node, decides when to give up."""
HOLD_MS = (10, 200)
"""The range of times for which a trapped call is blocked before the crash. If it were much longer,
the peers would consider the node dead before it crashes."""
SINGLE_HOLD_MS = (150, 600)
"""Replaces `HOLD_MS` for a node without peers. On a busy machine, its other threads need this long
to send their replies to clients."""
RARE_INTERVAL_S = 8.0
"""A file operation counts as rare if its calls are further apart than this. Waiting for it would
take as long as trying several other faults."""
LOG_WRITES = 100
"""A file counts as a log if it is written at least once per this many client writes. The number is
well above 1, because a system may combine many client writes into one write to the file."""
TRAPPED_AT_LOG = (FOLLOWER, ALL, LEADER, FOLLOWER, ALL)
"""The nodes that successive traps at a log write hit. A follower comes first, since its leader
survives and remembers what the follower has acknowledged."""
START_SHARE = 1 / 3
"""If this share of an operation's calls came during starts, a restart provokes it soonest."""
SNAPSHOT_WRITES = 1000
"""The assumed number of client writes between snapshots, if no file operation reveals it. Systems
commonly keep 1,000 to 10,000 log entries, and this is the low end of that range."""
FAR_WRITES = (6000, 6000, 11_000)
"""How many writes a follower misses to be far behind: more than a log of 5,000 or 10,000."""
FAR_S = 45.0
"""The longest wait for those writes."""
REJOIN_S = 30.0
"""The longest wait for a node to rejoin. TCP doubles its pauses between retries, so after a
partition of half a minute a connection may be silent for as long again."""
SOME_WRITES = 20
"""After so many writes, each node that is up has stored some."""
DAMAGES = 3
"""How many files are damaged. One is too few, since most places in a file are never read again."""
HANDOVERS = 8
"""The number of restarts of the two other nodes that gives a damaged node a 90 % chance to lead."""
REPETITIONS = (3, 4, 6)
"""The choices for the number of crashes in a row. Each is enough to make a node recover from files
that an earlier recovery has left."""
COMMIT_WRITES = 8
"""How many file writes of one commit are tried as crash points on a node without peers. A trap
normally fires at the next write, which is usually the first of a commit, when nothing is half done
yet. A bug may show only at a later write, so the trap is repeated for the 2nd, the 3rd and so on,
up to this number."""
MANY_CALLS = 30
"""The number of calls from which `is_write_under_load` regards a write as frequent."""
IDLE_S = 35.0
"""Long enough for a flush or checkpoint that comes every half minute."""
BURST_FAULTS = 10
"""The number of faults in a burst of overlapping faults."""
BURST_WIDTH = 3
"""How many faults of a burst are active at once. With more, nothing would be served."""
WITH_OLD_STATE = (State.LAGGING, State.CATCHING_UP, State.OVERLAPPING)
"""The states that can leave a node with outdated data. Unless the load is heavy, half of their
scenarios end by comparing the replicas, before later writes can overwrite a difference."""

MANY_REQUESTS = SleepRange(1.0, 4.0)
"""The time that a fault needs if it hits only a few of the requests."""
CATCH_UP = SleepRange(0.1, 2.0)
"""The time in which a node that has returned receives what it lacks."""
RECONNECTION = SleepRange(4.0, 7.0)
"""After a long outage, peers and clients back off for seconds before they connect again."""
FILLING = SleepRange(3.0, 10.0)
"""The time in which the files get enough data to be worth damaging."""


@dataclass(slots=True, kw_only=True)
class ScenarioWriter(StepWriter):
    """Writes one scenario that brings `situation` about, with a fault of `kind`.

    Among the inherited fields, `is_heavy` means that clients send at the full rate, and `turn` is
    the number of times that this situation has been tried before.
    """

    def write(self) -> Scenario:
        """Return the scenario of a situation that is no crash point."""
        by_state = {
            State.SERVING: self._hit_while_serving,
            State.ELECTED: self._hit_after_election,
            State.ELECTION: self._hit_during_election,
            State.LAGGING: self._hit_while_follower_lags,
            State.CATCHING_UP: self._hit_during_catch_up,
            State.FAR_BEHIND: self._leave_far_behind,
            State.STARTING: self._hit_during_start,
            State.IDLE: self._hit_when_idle,
            State.PARTIAL: self._deliver_partly,
            State.REPEATED: self._crash_repeatedly,
            State.OVERLAPPING: self._overlap_faults,
            State.SURVEY: self._survey,
            State.NEEDED: self._hit_each_in_turn,
            State.BESIDE: self._hit_beside_other_fault,
            State.ROLE_AWAY: self._hit_while_role_away,
            State.ROLE_CUT: self._cut_from_role,
            State.ROLE_CHANGED: self._hit_after_role_change,
        }
        state = self.situation.state
        by_state[state](self.kind, self.situation.who)
        if state in WITH_OLD_STATE and not self.is_heavy and self._has_chance(1, out_of=2):
            self._steps.append(CompareReplicas())
        return Scenario(self.situation.name, (*self._steps,), needs_failover=state is State.ELECTED)

    def write_throughout(self, params: Mapping[str, Value], alone_s: float = 0.0) -> Scenario:
        """Return a scenario whose fault hits all nodes, and stays for the whole load.

        alone_s: for how long the next scenario is delayed, so that this is the only fault.
        """
        fault = self._begin_fault(self.kind, restrict_to_role(self.kind.role, "all"), params)
        self._steps.append(AwaitFault(fault, self._get_injection_timeout_s(self.kind)))
        if alone_s:
            self._steps.append(Sleep(round(alone_s, 3)))
        return Scenario(self.situation.name, (*self._steps,), "throughout")

    def write_last(self, target: Value) -> Scenario:
        """Return a scenario whose fault is injected when the load reaches its time limit."""
        self._steps.append(CheckService())  # a crash cures most stuck states, and would hide them
        self._inject_and_wait(self.kind, self.situation.who, target)
        return Scenario(self.situation.name, (*self._steps,), "last")

    def write_crash_point(self, operation: FileOperation, misses: int) -> Scenario:
        """Return a scenario that sets a trap at a file operation, and provokes that operation.

        Depending on the operation, the scenario just waits under load, restarts the daemon, lets a
        follower catch up, or deposes a leader of this or another role.
        misses: how often the trap has failed to fire. Each miss selects the next of these ways.
        """
        rng = self._next_rng()
        params = self._draw_trap_parameters(operation, rng)
        self._provoke_with_admin_commands(operation)

        states = self._list_provoking_states(operation)
        state = states[misses % len(states)]
        params["at_start"] = state is State.STARTING
        if state is State.CATCHING_UP:
            self._trap_during_catch_up(params)
        elif state is State.ROLE_CHANGED:
            self._trap_during_failover_of_other_role(params, rng)
        elif state is State.ELECTION:
            self._trap_during_election(params)
        else:
            self._trap_while_serving_or_starting(operation, params, rng)
        return Scenario(self.situation.name, (*self._steps,))

    def _draw_trap_parameters(self, operation: FileOperation, rng: Keyed) -> dict[str, Value]:
        crashes_after_call = rng.integer(3) == 0
        params = operation.params(after=crashes_after_call, wait_s=LONGEST_TRAP_S)
        # While one thread is held, others may acknowledge what it has not written.
        least_ms, most_ms = SINGLE_HOLD_MS if self.situation.who == ONLY_NODE else HOLD_MS
        params["hold_ms"] = round(rng.log_uniform(least_ms, most_ms, number=1))
        return params

    def _provoke_with_admin_commands(self, operation: FileOperation) -> None:
        """Start repeating admin commands, such as a compaction, to provoke a file operation.

        Do so if they are known to cause it, or if it is not expected within `TRAP_S` otherwise.
        """
        is_infrequent = self.times.estimate_interval_s(operation) > TRAP_S
        if is_infrequent or operation.name in self.kind.operations_caused_by_admin:
            for admin in self._select_simplest_kinds(ADMIN):
                self._begin_fault(
                    admin,
                    restrict_to_role(self.kind.role, "all"),
                    {"every_s": SOME_REQUESTS.least_s},
                )

    def _trap_while_serving_or_starting(
        self, operation: FileOperation, params: Mapping[str, Value], rng: Keyed
    ) -> None:
        """Set a trap and wait for it. With "at_start", the trap itself restarts the daemon."""
        kind = self.kind
        who = self._choose_trap_victims(operation, rng)
        trap = self._begin_fault(kind, kind.target(who, self._next_rng()), params)

        wait_s = TRAP_S + min(RARE_INTERVAL_S, 2 * self.times.estimate_interval_s(operation))
        if params["at_start"]:
            wait_s += 2 * self.times.restart_s
        elif kind.effect == CRASH and self._is_log_write(operation) and not self.has_peers:
            trap = self._repeat_trap(trap, params, wait_s)
        self._steps.append(AwaitFault(trap, wait_s))

    def _trap_during_catch_up(self, params: Mapping[str, Value]) -> None:
        """Set a trap on a follower that has missed writes, and then let that follower return."""
        away = self._let_follower_lag()
        trap = self._begin_fault(self.kind, {"same": away}, params)
        self._steps.append(Heal(away))
        self._steps.append(AwaitFault(trap, TRAP_S + self.times.restart_s))

    def _trap_during_failover_of_other_role(self, params: Mapping[str, Value], rng: Keyed) -> None:
        """Set a trap on all nodes of this role, and then depose the leader of another role."""
        trap = self._begin_fault(self.kind, restrict_to_role(self.kind.role, "all"), params)
        other_role = rng.choice(roles_with_failovers(self.all_kinds, self.kind), number=3)
        self._silence(LEADER, other_role)
        self._steps.append(AwaitFault(trap, TRAP_S + self.times.failover_s))

    def _trap_during_election(self, params: Mapping[str, Value]) -> None:
        """Depose the leader, and set a trap on the nodes that elect the next one."""
        leader_fault = self._silence(LEADER)
        trap = self._begin_fault(
            self.kind, restrict_to_role(self.kind.role, {"others": leader_fault}), params
        )
        wait_s = min(2 * self.times.failover_s, self.times.failover_limit_s)
        self._steps.append(AwaitFault(trap, wait_s))

    def _choose_trap_victims(self, operation: FileOperation, rng: Keyed) -> str:
        """Return the `who` for a trap.

        A hunt sets only a few traps at log writes, so a random choice could leave a case out. These
        traps go through `TRAPPED_AT_LOG` in order instead.
        """
        if self.situation.who == ONLY_NODE:
            return ONLY_NODE
        if self._is_log_write(operation):
            return TRAPPED_AT_LOG[self.turn % len(TRAPPED_AT_LOG)]
        return rng.choice((LEADER, FOLLOWER, FOLLOWER, ALL, ALL), number=2)

    def _repeat_trap(self, trap: str, params: Mapping[str, Value], wait_s: float) -> str:
        """Crash at other writes of a commit too; return the last trap."""
        for nth in self._next_rng().shuffled(range(2, COMMIT_WRITES + 1)):
            self._steps.append(AwaitFault(trap, wait_s))
            self._heal_and_await_writes(trap)
            trap = self._begin_fault(
                self.kind, {"same": trap}, {**params, "nth": nth, "hold_ms": 0}
            )
        return trap

    def _is_log_write(self, operation: FileOperation) -> bool:
        """Return whether a file operation looks like an append to a write-ahead log."""
        is_frequent = self.times.estimate_writes_between(operation) < LOG_WRITES
        return is_frequent and is_write_under_load(operation, has_peers=self.has_peers)

    def _list_provoking_states(self, operation: FileOperation) -> Sequence[State]:
        """Return the states in which a file operation may come, the likeliest first."""
        states = [State.SERVING] if self._is_log_write(operation) else []
        if operation.at_start:
            states.append(State.STARTING)
        return states or [*dict.fromkeys(self._list_states_for_rare_operation(operation))]

    def _list_states_for_rare_operation(self, operation: FileOperation) -> Iterator[State]:
        """Yield the states that may provoke an operation, the likeliest first, some twice."""
        kind = self.kind
        if operation.name in kind.operations_caused_by_admin and self._select_simplest_kinds(ADMIN):
            yield State.SERVING
        if not kind.can_find_leader and roles_with_failovers(self.all_kinds, kind):
            # This role may be a coordinator, which writes to its files when it appoints a new
            # leader for another role.
            yield State.ROLE_CHANGED
        if (operation.count_at_start or 0) >= START_SHARE * operation.count:
            yield State.STARTING

        can_silence = kind.has_spare_node and bool(self._select_simplest_kinds(*SILENCING_EFFECTS))
        calls = {other.call for other in kind.operations if other.files == operation.files}
        can_elect = can_silence and kind.has_replaceable_leader
        # A file that is seldom written, and never replaced, probably holds votes or terms.
        if can_elect and calls == {"write"}:
            yield State.ELECTION
        if self.times.estimate_interval_s(operation) <= 2 * RARE_INTERVAL_S or not can_silence:
            yield State.SERVING
            # If the load does not cause the operation, a timer probably does, and most timers first
            # fire when the daemon starts.
            if operation.count_at_start:
                yield State.STARTING
        if can_silence:
            yield State.CATCHING_UP
        if can_elect:
            yield State.ELECTION

    # One method for each state.

    def _hit_while_serving(self, kind: FaultKind, who: str) -> None:
        """Inject one fault into a healthy system. Follow a disk fault with crashes."""
        if kind.effect == CORRUPTION and who in (FOLLOWER, RANDOM_NODE):
            self._damage(kind, who)
            return

        # On a single node, successive disk faults go through the errors (full, read-only and so on)
        # in order, since random draws could miss one in a short hunt. Other kinds get None.
        params = (
            kind.draw_disk_parameters(self.turn, self.rng.child("turn"))
            if who == ONLY_NODE
            else None
        )
        fault = self._inject_and_wait(kind, who, params=params)
        self._let_react(kind, who, fault)
        if kind.effect == DISK and self._select_simplest_kinds(CRASH):
            self._crash_after_disk_fault(fault, who, params)

    def _crash_after_disk_fault(
        self, disk_fault: str, who: str, disk_params: Mapping[str, Value] | None
    ) -> None:
        """Crash the nodes of a disk fault twice. Then start a lone node on a failing disk.

        The first recovery reads what the disk fault has done to the files. The second shows
        mistakes of the first, such as appending behind half a record.
        """
        crash = self._select_simplest_kinds(CRASH)[0]
        latest_fault = disk_fault
        for _ in range(2):
            self._heal_and_await_writes(latest_fault)
            latest_fault = self._inject_and_wait(crash, crash.victims[0], {"same": latest_fault})
        if self.has_peers:
            return

        # A recovery that fails must leave the files so that the next one succeeds.
        self._heal_and_await_writes(latest_fault)
        third_crash = self._inject_and_wait(crash, who, {"same": latest_fault})
        self._inject_and_wait(self.kind, who, {"same": third_crash}, disk_params)
        self._heal_and_wait(third_crash)

    def _damage(self, kind: FaultKind, who: str) -> None:
        """Damage a follower's files, and then try to make it the leader, so that they are used.

        If the run can stop daemons, the follower is down while its files are damaged.
        """
        self._sleep(*FILLING)
        crash_kinds = self._select_simplest_kinds(CRASH)
        first_fault = self._inject_and_wait(crash_kinds[0] if crash_kinds else kind, who)
        damages = [self._inject_and_wait(kind, who, {"same": first_fault}) for _ in range(DAMAGES)]
        if not (crash_kinds and kind.has_replaceable_leader):
            return

        for fault in (*damages, first_fault):
            self._heal_and_wait(fault)

        # Restart only the other nodes. Once the damaged node is elected, it then stays the leader,
        # and answers the final reads.
        one_other_node = restrict_to_role(kind.role, {"others": first_fault, "size": 1})
        for _ in range(HANDOVERS):
            self._steps.append(AwaitRecovery())
            self._sleep(*SOME_REQUESTS)
            crash = self._inject_and_wait(crash_kinds[0], who, one_other_node)
            # If the damaged node has refused to start, writes stall, which ends the scenario.
            self._await_writes(SOME_WRITES, 2 * self.times.failover_limit_s)
            self._heal_and_wait(crash)

    def _hit_after_election(self, kind: FaultKind, who: str) -> None:
        """Depose the leader, and inject the fault as soon as the next leader serves.

        The old leader returns at that moment, with whatever it could not commit.
        """
        old_leader_fault = self._silence(LEADER)
        self._await_failover(old_leader_fault)
        fault = self._inject_and_wait(kind, who)
        self._steps.append(Heal(old_leader_fault))
        self._let_react(kind, who, fault)

    def _hit_during_election(self, kind: FaultKind, who: str) -> None:
        """Depose the leader and crash followers, which must then vote from their stored state."""
        leader_fault = self._silence(LEADER)
        self._sleep(INSTANT.least_s, self.times.failover_s)
        size = None if ALL in kind.victims else 1  # None means all other nodes
        follower_fault = self._inject_and_wait(
            kind, who, restrict_to_role(kind.role, {"others": leader_fault, "size": size})
        )
        self._heal_and_wait(follower_fault)
        self._steps.append(AwaitWrites(1, self.times.failover_limit_s))
        self._sleep(*SOME_REQUESTS)

    def _hit_while_follower_lags(self, kind: FaultKind, who: str) -> None:
        """Let a follower miss writes, and inject the fault just before that follower returns.

        The next majority then needs the node that lags.
        """
        is_brief = self._has_chance(2, out_of=3)
        away = self._let_follower_lag(needs_snapshot=not is_brief)
        target = (
            restrict_to_role(kind.role, {"others": away, "size": 1}) if who == RANDOM_NODE else None
        )
        fault = self._inject_and_wait(kind, who, target)
        self._steps.append(Heal(away))
        self._let_react(kind, who, fault)

    def _hit_during_catch_up(self, kind: FaultKind, who: str) -> None:
        """Hit a follower that has just returned, while it fetches the writes that it missed."""
        away = self._let_follower_lag()
        if kind.effect in (DISK, PACKETS):  # the node can catch up under these
            fault = self._inject_and_wait(kind, who, {"same": away})
            self._heal_and_wait(away)
        else:
            self._heal_and_wait(away)
            self._sleep(*CATCH_UP)
            fault = self._inject_and_wait(kind, who, {"same": away})
        self._let_react(kind, who, fault)

    def _leave_far_behind(self, kind: FaultKind, who: str) -> None:
        """Keep a follower away until the others have discarded the log entries that it lacks."""
        away = self._inject_and_wait(kind, who, params=get_outage_parameters(kind))
        self._await_writes(self._next_rng().choice(FAR_WRITES), FAR_S)
        self._heal_and_wait(away)
        if kind.effect == CRASH:
            # Crash the follower again, so that it must start from the data that it just received.
            self._sleep(SOME_REQUESTS.most_s, CATCH_UP.most_s)
            self._steps.append(AwaitRecovery())
            self._inject_and_wait(kind, who, {"same": away})
        else:
            self._steps.append(AwaitRejoin(away, REJOIN_S))
            self._sleep(*RECONNECTION)

    def _hit_during_start(self, kind: FaultKind, who: str) -> None:
        """Crash a node, and hit it again while it starts."""
        crash = self._select_simplest_kinds(CRASH)[0]
        first = self._inject_and_wait(crash, crash.choose_supported_victim(who))
        self._steps.append(Heal(first))
        self._sleep(self.times.restart_s / 20, self.times.restart_s)
        self._inject_and_wait(kind, who, {"same": first})

    def _hit_when_idle(self, kind: FaultKind, who: str) -> None:
        """Cut the clients off until timers have emptied the log, and then crash the node.

        A second crash follows once the node has served some writes again.
        """
        self._sleep(*SOME_REQUESTS)
        all_lost: dict[str, Value] = {"shape": "loss", "loss": 1.0, "peers": "clients"}
        cut = self._inject_and_wait(self._select_simplest_kinds(PACKETS)[0], who, params=all_lost)
        self._steps.append(Sleep(IDLE_S))
        crash = self._inject_and_wait(kind, who)
        self._heal_and_wait(cut)
        self._heal_and_await_writes(crash)
        self._inject_and_wait(kind, who)

    def _deliver_partly(self, kind: FaultKind, who: str) -> None:
        """Let only some messages arrive, while the system goes on serving."""
        self._inject_and_wait(kind, who, params=kind.draw_partial_parameters(who, self._next_rng()))
        self._sleep(MANY_REQUESTS.least_s, max(MANY_REQUESTS.most_s, 2 * self.times.failover_s))

    def _crash_repeatedly(self, kind: FaultKind, who: str) -> None:
        """Crash several times, each time as soon as the system works again."""
        for _ in range(self._next_rng().choice(REPETITIONS)):
            self._heal_and_wait(self._inject_and_wait(kind, who))
            self._steps.append(AwaitWrites(1, self.times.failover_limit_s))
            self._steps.append(AwaitRecovery())
            self._sleep(*INSTANT)

    def _overlap_faults(self, kind: FaultKind, who: str) -> None:
        """Begin and heal random faults while others last. Skip any that cannot be aimed."""
        # A kind that is listed twice is drawn more often. `PARTITION` is also part of
        # `SILENCING_EFFECTS`, and is repeated because partitions have the most variants. `kind` is
        # repeated because two overlapping faults of the same kind most often cause trouble.
        kinds = [
            *self._select_simplest_kinds(*SILENCING_EFFECTS, PARTITION, PACKETS, MEMBERS),
            kind,
            kind,
        ]
        kinds = [other for other in kinds if not other.ends_by_itself]
        active = [self._inject_and_wait(kind, who)]
        for _ in range(BURST_FAULTS if kinds else 0):
            self._sleep(self.times.failover_s / 20, self.times.failover_s)
            if len(active) == BURST_WIDTH or (active and self._has_chance(1, out_of=2)):
                self._steps.append(Heal(active.pop(self._next_rng().integer(len(active)))))
            if fault := self._begin_on_random_nodes(self._next_rng().choice(kinds)):
                active.append(fault)
        self._sleep(*SOME_REQUESTS)

    def _begin_on_random_nodes(self, kind: FaultKind) -> str | None:
        """Begin one fault of a burst, and return its id; None if the nemesis draws no fault."""
        who = self._next_rng().choice(kind.victims)
        system_reports_leader = kind.testbed.primaries is not None
        if who in (LEADER, FOLLOWER) and not system_reports_leader:
            who = RANDOM_NODE  # among so many faults, the leader cannot be guessed from the traffic
        drawn = kind.draw_fault_for(who, self._next_rng())
        if drawn is None:
            return None

        target = drawn.target
        if who == ALL and kind.has_spare_node and kind.effect != PARTITION:
            target = restrict_to_role(kind.role, self._next_rng().choice(("minority", "majority")))
        return self._begin_fault(kind, target, drawn.params)

    def _survey(self, kind: FaultKind, _who: str) -> None:
        """Take each node down in turn and record what clients get, to learn the system's design.

        A leader stays in office until it is hit, so one of the faults is sure to hit it.
        """
        bound_s = self.times.recovery_bound_s
        for node in kind.context.nodes:
            self._steps.append(AwaitWrites(SOME_WRITES, bound_s))
            self._steps.append(AwaitRecovery())
            self._steps.append(Sleep(SOME_REQUESTS.most_s))  # the previous node has to rejoin
            fault = self._inject_and_wait(kind, kind.victims[0], [node], params={})
            self._steps.append(ProbeOutage(fault, bound_s))
            self._steps.append(Heal(fault, bound_s))

    def _hit_each_in_turn(self, kind: FaultKind, _who: str) -> None:
        """Take each node away in turn. That exposes a replica that only seems to take part."""
        for node in self._next_rng().shuffled(kind.context.nodes):
            fault = self._inject_and_wait(kind, kind.victims[0], [node], params={})
            # Leave the clients time to try each kind of operation.
            self._steps.append(Sleep(SOME_REQUESTS.least_s))
            self._steps.append(AwaitQuorum())
            self._steps.append(Heal(fault, self.times.recovery_bound_s))
            self._steps.append(AwaitWrites(SOME_WRITES, self.times.failover_limit_s))
            self._steps.append(AwaitRecovery())

    def _hit_beside_other_fault(self, kind: FaultKind, who: str) -> None:
        """Inject a fault with the effect `situation.other`, and then hit its nodes with `kind`.

        A node that `kind` has paused or crashed mostly returns while it still has the first fault.
        """
        first_kind = self._select_simplest_kinds(self.situation.other)[0]
        # A node whose disk refuses writes may exit, and leave nothing to hit.
        only_slows = first_kind.effect == DISK and kind.effect == CRASH
        first_fault = self._inject_and_wait(
            first_kind,
            who,
            params=first_kind.draw_mild_parameters(self._next_rng()) if only_slows else None,
        )
        # Let the node write a snapshot while its clock is wrong, so that it has to start from a
        # misdated snapshot after the crash.
        if self.situation.tests_restart_from_snapshot:
            self._await_snapshot()
        if first_kind.effect == THREAD_PAUSE and self._has_chance(1, out_of=2):
            # Let the thread go on, so that a restart shows what its race has done to the files.
            self._steps.append(Heal(first_fault))
        # After a partition, the second fault follows at once, while any lease that the isolated
        # node holds is still valid.
        if first_kind.effect != PARTITION:
            self._sleep(INSTANT.least_s, SOME_REQUESTS.most_s)

        second_fault = self._inject_and_wait(kind, who, {"same": first_fault})
        if kind.effect == CLOCK:
            self._let_react(first_kind, who, first_fault)
            return

        self._let_react(kind, who, second_fault)
        self._steps.append(Heal(second_fault, self.times.restart_s))
        self._sleep(*SOME_REQUESTS)

    def _hit_while_role_away(self, kind: FaultKind, who: str) -> None:
        """Silence the role `situation.other`, and inject the fault meanwhile.

        In two cases of three, that role returns during the fault. Otherwise it misses all of it.
        """
        silencing = select_simplest_kinds(
            filter_by_role(self.all_kinds, self.situation.other), *SILENCING_EFFECTS
        )
        other = self._next_rng().choice(silencing)
        victims = other.choose_supported_victim(self._next_rng().choice((LEADER, ALL)))
        away = self._inject_and_wait(
            other, victims, params=None if victims == ALL else get_outage_parameters(other)
        )
        self._sleep(INSTANT.least_s, 2 * self.times.failover_s)
        fault = self._inject_and_wait(kind, who)
        self._sleep(SOME_REQUESTS.least_s, 2 * self.times.failover_s)
        if self._has_chance(2, out_of=3):
            self._heal_and_wait(away)
            self._steps.append(AwaitWrites(SOME_WRITES, 2 * self.times.failover_s))
        else:
            self._heal_and_wait(fault)
        self._sleep(*SOME_REQUESTS)

    def _cut_from_role(self, kind: FaultKind, who: str) -> None:
        """Cut a node off from one role, which takes it for dead while the others still reach it."""
        self._inject_and_wait(kind, who, params={"peers": self.situation.other})
        self._outlast_timeouts()
        self._sleep(*SOME_REQUESTS)

    def _hit_after_role_change(self, kind: FaultKind, who: str) -> None:
        """Silence a node of another role, and crash this role once it may have replaced that node.

        For example, a coordinator must still know after its crash which primary it has deposed.
        """
        role = self.situation.other
        victim = self._next_rng().choice((LEADER, LEADER, FOLLOWER))
        replaced = self._silence(victim, role)
        self._outlast_timeouts()
        self._heal_and_wait(self._inject_and_wait(kind, who))
        self._sleep(*INSTANT)
        if victim == FOLLOWER or self._has_chance(1, out_of=2):
            self._silence(LEADER, role)
        self._steps.append(Heal(replaced))
        self._outlast_timeouts()

    # Steps that several states use.

    def _let_follower_lag(self, *, needs_snapshot: bool = True) -> str:
        """Let a follower miss writes; return the fault that keeps it away."""
        away = self._silence(FOLLOWER)
        if needs_snapshot and self._await_snapshot():
            self._sleep(*SOME_REQUESTS)
        else:
            self._sleep(SOME_REQUESTS.least_s, 3 * SOME_REQUESTS.most_s)
        return away

    def _heal_and_await_writes(self, fault: str) -> None:
        """Heal a fault, and wait for some writes."""
        self._heal_and_wait(fault)
        self._steps.append(AwaitWrites(SOME_WRITES, 2 * self.times.failover_s))
        # Wait for a full recovery, since the next crash could end a lasting outage and so hide it.
        self._steps.append(AwaitRecovery())

    def _outlast_timeouts(self) -> None:
        """Wait long enough for the system to declare a silent node dead.

        Clients may see no outage that would mark this moment, so the wait is based on the usual
        duration of a failover.
        """
        self._sleep(self.times.failover_s, 1.5 * self.times.failover_s)
        self._steps.append(AwaitWrites(SOME_WRITES, self.times.failover_s))

    def _await_snapshot(self) -> bool:
        """Add a wait for the next snapshot, if one is likely soon; return whether it was added."""
        times = self.times
        rng = self._next_rng()
        # A recurring operation other than a write, such as a rename, suggests a snapshot. Its
        # period is the number of client writes from one call to the next.
        periods = [
            times.estimate_writes_between(operation)
            for operation in self.kind.operations
            if operation.call != "write"
            and 0 < times.estimate_interval_s(operation) <= RARE_INTERVAL_S
        ]
        writes_fast_enough = self.is_heavy and times.writes_hz * RARE_INTERVAL_S >= SNAPSHOT_WRITES
        if not periods and writes_fast_enough and self.kind.can_find_leader:
            # No file shows snapshots, but a leader may still truncate a log in its memory.
            periods = [SNAPSHOT_WRITES]
        if not periods:
            return False

        margin = rng.uniform(1, 1.3, number=1)  # a period is only an average
        self._await_writes(round(rng.choice(periods) * margin), 1.5 * RARE_INTERVAL_S)
        return True

    def _await_writes(self, count: int, within_s: float) -> None:
        self._steps.append(AwaitWrites(count, within_s, stall_s=self.times.failover_limit_s))

    def _silence(self, who: str, role: str | None = None) -> str:
        """Crash, pause or isolate a node; return the fault's id. role: by default that of `kind`.

        A follower is paused only as a last resort, since it would still get all messages later.
        """
        effects = SILENCING_EFFECTS if who == LEADER else (CRASH, PARTITION)
        kinds = filter_by_role(self.all_kinds, role or self.kind.role)
        kind = self._next_rng().choice(
            select_simplest_kinds(kinds, *effects) or select_simplest_kinds(kinds, PAUSE)
        )
        return self._inject_and_wait(
            kind, kind.choose_supported_victim(who), params=get_outage_parameters(kind)
        )

    def _let_react(self, kind: FaultKind, who: str, fault: str) -> None:
        """Keep a fault for as long as the system needs to react to it."""
        if kind.ends_by_itself:
            return

        may_depose = (
            kind.effect in (*SILENCING_EFFECTS, PACKETS, MEMBERS, THREAD_PAUSE)
            or Effect.UNKNOWN in kind.effects
        )
        if who == LEADER and may_depose and kind.design.may_fail_over:
            self._await_failover(fault)
            # Leave the clients time to ask the old leader for data that the new one has changed.
            self._sleep(*SOME_REQUESTS)
        elif kind.effect in (REQUESTS, ADMIN) or (may_depose and who == RANDOM_NODE):
            self._sleep(*MANY_REQUESTS)
        elif kind.effect == CRASH and fault in self._silencing_faults:
            self._sleep(*INSTANT)
        else:  # sometimes for longer than the system's timeouts
            timeout_s = self.times.failover_s if may_depose else 0.0
            self._sleep(SOME_REQUESTS.least_s, 1.5 * max(SOME_REQUESTS.most_s, timeout_s))

    def _await_failover(self, fault: str) -> None:
        times = self.times
        is_silenced = fault in self._silencing_faults
        limit_s = times.failover_limit_s
        if not is_silenced:  # the leader can still take part, so there may be no failover
            limit_s = min(limit_s, 2 * times.failover_s)
        self._steps.append(AwaitFailover(fault, limit_s, times.failover_s, is_silenced))


def is_write_under_load(operation: FileOperation, *, has_peers: bool) -> bool:
    """Return whether a file operation is a write that comes while the node serves.

    Normally that excludes writes that were mostly seen during a start (`at_start`). But a hunt
    restarts a node without peers so often that all its writes may have this mark. On such a node, a
    frequent write therefore counts even if it is marked.
    """
    is_frequent_on_lone_node = not has_peers and operation.count >= MANY_CALLS
    return operation.call == "write" and (is_frequent_on_lone_node or not operation.at_start)
