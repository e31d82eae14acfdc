"""The steps that many scenarios share: taking a node out, and waiting for the system to react.

Each function appends steps to `writer`, and a run plays them later. `who` names the nodes to hit,
such as `LEADER`, and `fault` is the id of an earlier fault. To *silence* a node is to crash, pause
or isolate it, so that it takes no part in the system.

A `FaultKind` is one nemesis for one role, and its `effect` labels the worst that it does, such as
`CRASH`. `writer.sleep` takes a range of seconds, from which it draws the length of the sleep.
"""

from splitbrain.core.effects import Effect
from splitbrain.core.scenario import AwaitFailover, AwaitRecovery, AwaitWrites
from splitbrain.search.planner.fault_kinds import (
    ADMIN,
    CRASH,
    FOLLOWER,
    LEADER,
    MEMBERS,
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
from splitbrain.search.planner.situations import SILENCING_EFFECTS
from splitbrain.search.planner.step_writer import (
    INSTANT,
    MANY_REQUESTS,
    SOME_REQUESTS,
    StepWriter,
    get_outage_parameters,
)

SOME_WRITES = 20
"""After so many writes, each node that is up has stored some."""
SNAPSHOT_WRITES = 1000
"""The assumed number of client writes between snapshots, if no file operation reveals it. Systems
commonly keep 1,000 to 10,000 log entries, and this is the low end of that range."""
SNAPSHOT_WAIT_S = 8.0
"""Snapshots that are further apart are not waited for. That would take as long as trying several
other faults."""


def silence(writer: StepWriter, who: str, role: str | None = None) -> str:
    """Crash, pause or isolate a node; return the fault's id. role: by default the writer's.

    A follower is paused only as a last resort, since it would still get all messages later.
    """
    effects = SILENCING_EFFECTS if who == LEADER else (CRASH, PARTITION)
    kinds = filter_by_role(writer.all_kinds, role or writer.kind.role)
    kind = writer.next_rng().choice(
        select_simplest_kinds(kinds, *effects) or select_simplest_kinds(kinds, PAUSE)
    )
    return writer.inject_and_wait(
        kind, kind.choose_supported_victim(who), params=get_outage_parameters(kind)
    )


def let_follower_lag(writer: StepWriter, *, needs_snapshot: bool = True) -> str:
    """Let a follower miss writes; return the fault that keeps it away.

    needs_snapshot: if possible, it stays away until the others have taken a snapshot.
    """
    away = silence(writer, FOLLOWER)
    if needs_snapshot and await_snapshot(writer):
        writer.sleep(*SOME_REQUESTS)
    else:
        writer.sleep(SOME_REQUESTS.least_s, 3 * SOME_REQUESTS.most_s)
    return away


def let_react(writer: StepWriter, kind: FaultKind, who: str, fault: str) -> None:
    """Keep a fault for as long as the system needs to react to it."""
    if kind.ends_by_itself:
        return

    may_depose_leader = (
        kind.effect in (*SILENCING_EFFECTS, PACKETS, MEMBERS, THREAD_PAUSE)
        or Effect.UNKNOWN in kind.effects
    )
    if who == LEADER and may_depose_leader and kind.design.may_fail_over:
        await_failover(writer, fault)
        # Leave the clients time to ask the old leader for data that the new one has changed.
        writer.sleep(*SOME_REQUESTS)
    elif kind.effect in (REQUESTS, ADMIN) or (may_depose_leader and who == RANDOM_NODE):
        # The fault may affect only a few of the requests, so it needs several seconds.
        writer.sleep(*MANY_REQUESTS)
    elif kind.effect == CRASH and fault in writer.silencing_faults:
        # The node returns sooner than most timeouts, before the others have reacted.
        writer.sleep(*INSTANT)
    else:
        # Wait until each node has had some requests, and sometimes beyond the system's timeouts.
        timeout_s = writer.times.failover_s if may_depose_leader else 0.0
        writer.sleep(SOME_REQUESTS.least_s, 1.5 * max(SOME_REQUESTS.most_s, timeout_s))


def await_failover(writer: StepWriter, fault: str) -> None:
    """Wait for another node to take over from the leader that a fault has hit."""
    times = writer.times
    is_silenced = fault in writer.silencing_faults
    limit_s = times.failover_limit_s
    if not is_silenced:  # the leader can still take part, so there may be no failover
        limit_s = min(limit_s, 2 * times.failover_s)
    writer.steps.append(AwaitFailover(fault, limit_s, times.failover_s, is_silenced))


def await_snapshot(writer: StepWriter) -> bool:
    """Add a wait for the next snapshot, if one is likely soon; return whether it was added."""
    times = writer.times
    rng = writer.next_rng()

    most_writes = times.writes_hz * SNAPSHOT_WAIT_S
    periods = [period for period in times.snapshot_periods if period <= most_writes]

    # Under a heavy load, clients send at the cluster's full rate.
    writes_fast_enough = writer.is_heavy and most_writes >= SNAPSHOT_WRITES
    if not periods and writes_fast_enough and writer.kind.can_find_leader:
        # No file shows snapshots, but a leader may still truncate a log in its memory.
        periods = [SNAPSHOT_WRITES]
    if not periods:
        return False

    margin = rng.uniform(1, 1.3, number=1)  # a period is only an average
    await_writes_unless_stalled(writer, round(rng.choice(periods) * margin), 1.5 * SNAPSHOT_WAIT_S)
    return True


def heal_and_await_writes(writer: StepWriter, fault: str) -> None:
    """Heal a fault, and wait for some writes."""
    writer.heal_and_wait(fault)
    writer.steps.append(AwaitWrites(SOME_WRITES, 2 * writer.times.failover_s))
    # Wait for a full recovery, since the next crash could end a lasting outage and so hide it.
    writer.steps.append(AwaitRecovery())


def await_writes_unless_stalled(writer: StepWriter, count: int, within_s: float) -> None:
    """Wait for writes. The scenario ends if they stall for longer than a failover may take."""
    writer.steps.append(AwaitWrites(count, within_s, stall_s=writer.times.failover_limit_s))
