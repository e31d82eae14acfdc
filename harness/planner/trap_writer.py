"""Writes the scenario of a crash point: it sets a trap, and provokes the file operation.

A *trap* is a fault that waits for a file operation, holds that call, and then crashes the node. A
*log* is the system's write-ahead or replication log. To *silence* a node is to crash, pause or
isolate it.

The functions append steps to `writer`, and a run plays them later. `writer.kind` is the trap's kind
of fault, and `who` names the nodes to hit, such as `LEADER`. Beginning a fault returns its id.
The target `{"same": id}` means the nodes of that fault, and `{"others": id}` the other nodes.

The argument `number` of a random draw only labels it, so that draws from one `rng` are independent.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.observed import FileOperation
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import AwaitFault, Heal, Scenario
from splitbrain.core.value import Value
from splitbrain.planner.common_steps import heal_and_await_writes, let_follower_lag, silence
from splitbrain.planner.fault_kinds import ADMIN, ALL, CRASH, FOLLOWER, LEADER, ONLY_NODE
from splitbrain.planner.situations import SILENCING_EFFECTS, State, roles_with_failovers
from splitbrain.planner.step_writer import SOME_REQUESTS, StepWriter
from splitbrain.planner.times import RARE_INTERVAL_S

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
LOG_WRITES = 100
"""A file counts as a log if it is written at least once per this many client writes. The number is
well above 1, because a system may combine many client writes into one write to the file."""
TRAPPED_AT_LOG = (FOLLOWER, ALL, LEADER, FOLLOWER, ALL)
"""The nodes that successive traps at a log write hit. A follower comes first, since its leader
survives and remembers what the follower has acknowledged."""
START_SHARE = 1 / 3
"""If this share of an operation's calls came during starts, a restart provokes it soonest."""
COMMIT_WRITES = 8
"""How many file writes of one commit are tried as crash points on a node without peers. A trap
normally fires at the next write, which is usually the first of a commit, when nothing is half done
yet. A bug may show only at a later write, so the trap is repeated for the 2nd, the 3rd and so on,
up to this number."""
MANY_CALLS = 30
"""The number of calls from which `is_write_under_load` regards a write as frequent."""


def write_crash_point(writer: StepWriter, operation: FileOperation, misses: int) -> Scenario:
    """Return a scenario that sets a trap at a file operation, and provokes that operation.

    The operation is provoked by bringing the node into one of these states:

        SERVING       just wait under load
        STARTING      restart the daemon
        CATCHING_UP   let a follower miss writes, and then return
        ELECTION      silence the leader
        ROLE_CHANGED  silence the leader of another role, that is, of another group of nodes

    operation: a `call`, such as "write", on the `files` that match a pattern. Earlier runs saw it
        `count` times, and `at_start` says that this was mostly while the daemon started.
    misses: how often the trap has failed to fire. Each miss selects the next state that may work.
    """
    rng = writer.next_rng()
    params = _draw_trap_parameters(writer, operation, rng)
    _provoke_with_admin_commands(writer, operation)

    states = _list_provoking_states(writer, operation)
    state = states[misses % len(states)]
    params["at_start"] = state is State.STARTING
    if state is State.CATCHING_UP:
        _trap_during_catch_up(writer, params)
    elif state is State.ROLE_CHANGED:
        _trap_during_failover_of_other_role(writer, params, rng)
    elif state is State.ELECTION:
        _trap_during_election(writer, params)
    else:
        _trap_while_serving_or_starting(writer, operation, params, rng)
    return Scenario(writer.situation.name, (*writer.steps,))


def _draw_trap_parameters(
    writer: StepWriter, operation: FileOperation, rng: Keyed
) -> dict[str, Value]:
    crashes_after_call = rng.integer(3) == 0
    params = operation.params(after=crashes_after_call, wait_s=LONGEST_TRAP_S)
    # While one thread is held, others may acknowledge what it has not written.
    least_ms, most_ms = SINGLE_HOLD_MS if writer.situation.who == ONLY_NODE else HOLD_MS
    params["hold_ms"] = round(rng.log_uniform(least_ms, most_ms, number=1))
    return params


def _provoke_with_admin_commands(writer: StepWriter, operation: FileOperation) -> None:
    """Start repeating admin commands, such as a compaction, to provoke a file operation.

    Do so if they are known to cause it, or if it is not expected within `TRAP_S` otherwise.
    """
    is_infrequent = writer.times.estimate_interval_s(operation) > TRAP_S
    if is_infrequent or operation.name in writer.kind.operations_caused_by_admin:
        # This list has one kind of fault that sends admin commands, or none if the run lacks it.
        for admin in writer.select_simplest_kinds(ADMIN):
            writer.begin_fault(
                admin,
                restrict_to_role(writer.kind.role, "all"),
                {"every_s": SOME_REQUESTS.least_s},
            )


def _trap_while_serving_or_starting(
    writer: StepWriter, operation: FileOperation, params: Mapping[str, Value], rng: Keyed
) -> None:
    """Set a trap and wait for it. With "at_start", the trap itself restarts the daemon."""
    kind = writer.kind
    who = _choose_trap_victims(writer, operation, rng)
    trap = writer.begin_fault(kind, kind.target(who, writer.next_rng()), params)

    # Wait for twice the usual time between two such calls, within a limit.
    wait_s = TRAP_S + min(RARE_INTERVAL_S, 2 * writer.times.estimate_interval_s(operation))
    if params["at_start"]:
        wait_s += 2 * writer.times.restart_s
    elif kind.effect == CRASH and _is_log_write(writer, operation) and not writer.has_peers:
        trap = _repeat_trap(writer, trap, params, wait_s)
    writer.steps.append(AwaitFault(trap, wait_s))


def _trap_during_catch_up(writer: StepWriter, params: Mapping[str, Value]) -> None:
    """Set a trap on a follower that has missed writes, and then let that follower return."""
    away = let_follower_lag(writer)
    trap = writer.begin_fault(writer.kind, {"same": away}, params)
    writer.steps.append(Heal(away))
    writer.steps.append(AwaitFault(trap, TRAP_S + writer.times.restart_s))


def _trap_during_failover_of_other_role(
    writer: StepWriter, params: Mapping[str, Value], rng: Keyed
) -> None:
    """Set a trap on all nodes of this role, and then depose the leader of another role."""
    trap = writer.begin_fault(writer.kind, restrict_to_role(writer.kind.role, "all"), params)
    other_role = rng.choice(roles_with_failovers(writer.all_kinds, writer.kind), number=3)
    silence(writer, LEADER, other_role)
    writer.steps.append(AwaitFault(trap, TRAP_S + writer.times.failover_s))


def _trap_during_election(writer: StepWriter, params: Mapping[str, Value]) -> None:
    """Depose the leader, and set a trap on the nodes that elect the next one."""
    leader_fault = silence(writer, LEADER)
    trap = writer.begin_fault(
        writer.kind, restrict_to_role(writer.kind.role, {"others": leader_fault}), params
    )
    wait_s = min(2 * writer.times.failover_s, writer.times.failover_limit_s)
    writer.steps.append(AwaitFault(trap, wait_s))


def _choose_trap_victims(writer: StepWriter, operation: FileOperation, rng: Keyed) -> str:
    """Return the `who` for a trap.

    A hunt sets only a few traps at log writes, so a random choice could leave a case out. These
    traps go through `TRAPPED_AT_LOG` in order instead.
    """
    if writer.situation.who == ONLY_NODE:
        return ONLY_NODE
    if _is_log_write(writer, operation):
        return TRAPPED_AT_LOG[writer.earlier_tries % len(TRAPPED_AT_LOG)]
    return rng.choice((LEADER, FOLLOWER, FOLLOWER, ALL, ALL), number=2)


def _repeat_trap(writer: StepWriter, trap: str, params: Mapping[str, Value], wait_s: float) -> str:
    """Crash at other writes of a commit too; return the last trap."""
    for nth in writer.next_rng().shuffled(range(2, COMMIT_WRITES + 1)):
        writer.steps.append(AwaitFault(trap, wait_s))
        heal_and_await_writes(writer, trap)
        trap = writer.begin_fault(writer.kind, {"same": trap}, {**params, "nth": nth, "hold_ms": 0})
    return trap


def _is_log_write(writer: StepWriter, operation: FileOperation) -> bool:
    """Return whether a file operation looks like an append to a write-ahead log."""
    is_frequent = writer.times.estimate_writes_between(operation) < LOG_WRITES
    return is_frequent and is_write_under_load(operation, has_peers=writer.has_peers)


def _list_provoking_states(writer: StepWriter, operation: FileOperation) -> Sequence[State]:
    """Return the states in which a file operation may come, the likeliest first."""
    states = [State.SERVING] if _is_log_write(writer, operation) else []
    if operation.at_start:
        states.append(State.STARTING)
    return states or [*dict.fromkeys(_list_states_for_rare_operation(writer, operation))]


def _list_states_for_rare_operation(
    writer: StepWriter, operation: FileOperation
) -> Iterator[State]:
    """Yield the states that may provoke an operation, the likeliest first, some twice."""
    kind = writer.kind
    if operation.name in kind.operations_caused_by_admin and writer.select_simplest_kinds(ADMIN):
        yield State.SERVING
    if not kind.can_find_leader and roles_with_failovers(writer.all_kinds, kind):
        # This role may be a coordinator, which writes to its files when it appoints a new
        # leader for another role.
        yield State.ROLE_CHANGED
    if (operation.count_at_start or 0) >= START_SHARE * operation.count:
        yield State.STARTING

    # Silencing needs a system that goes on without one node, and a fault that takes it away.
    can_silence = kind.has_spare_node and bool(writer.select_simplest_kinds(*SILENCING_EFFECTS))
    calls_on_same_files = {
        other.call for other in kind.operations if other.files == operation.files
    }
    can_elect = can_silence and kind.has_replaceable_leader
    # A file that is seldom written, and never replaced, probably holds votes or terms.
    if can_elect and calls_on_same_files == {"write"}:
        yield State.ELECTION

    is_worth_waiting = writer.times.estimate_interval_s(operation) <= 2 * RARE_INTERVAL_S
    if is_worth_waiting or not can_silence:
        yield State.SERVING
        # If the load does not cause the operation, a timer probably does, and most timers first
        # fire when the daemon starts.
        if operation.count_at_start:
            yield State.STARTING
    if can_silence:
        yield State.CATCHING_UP
    if can_elect:
        yield State.ELECTION


def is_write_under_load(operation: FileOperation, *, has_peers: bool) -> bool:
    """Return whether a file operation is a write that comes while the node serves.

    Normally that excludes writes that were mostly seen during a start (`at_start`). But a hunt
    restarts a node without peers so often that all its writes may have this mark. On such a node, a
    frequent write therefore counts even if it is marked.
    """
    is_frequent_on_lone_node = not has_peers and operation.count >= MANY_CALLS
    return operation.call == "write" and (is_frequent_on_lone_node or not operation.at_start)
