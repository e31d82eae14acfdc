"""The steps that hit a system while it recovers: in an election, a catch-up or a start.

Each function appends steps to `writer`, and a run plays them later. `kind` is the kind of fault to
test, and `who` names the nodes to hit, such as `LEADER`. Injecting a fault returns its id.
The target `{"same": id}` means the nodes of that fault, and `{"others": id}` the other nodes.

To *silence* a node is to crash, pause or isolate it. `let_react` keeps a fault for as long as the
system needs to react to it.

The steps need not heal every fault: the run heals what is left at the end of each scenario. A plain
`Heal` goes on at once, while `heal_and_wait` gives the daemons time to become ready.
`writer.sleep(a, b)` adds a pause of a random length from a to b seconds.
"""

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import AwaitRecovery, AwaitRejoin, AwaitWrites, Heal
from splitbrain.search.planner.common_steps import (
    await_failover,
    await_writes_unless_stalled,
    let_follower_lag,
    let_react,
    silence,
)
from splitbrain.search.planner.fault_kinds import (
    ALL,
    CRASH,
    DISK,
    LEADER,
    PACKETS,
    RANDOM_NODE,
    FaultKind,
)
from splitbrain.search.planner.step_writer import (
    INSTANT,
    SOME_REQUESTS,
    SleepRange,
    StepWriter,
    get_outage_parameters,
)

FAR_WRITES = (6000, 6000, 11_000)
"""How many writes a follower misses to be far behind. One of these is drawn, so it misses more than
a log of 5,000 entries holds, and one time in three more than a log of 10,000."""
FAR_S = 45.0
"""The longest wait for those writes."""
REJOIN_S = 30.0
"""The longest wait for a node to rejoin. TCP doubles its pauses between retries, so after a
partition of half a minute a connection may be silent for as long again."""
CATCH_UP = SleepRange(0.1, 2.0)
"""The time in which a node that has returned receives what it lacks."""
RECONNECTION = SleepRange(4.0, 7.0)
"""After a long outage, peers and clients back off for seconds before they connect again."""


def hit_after_election(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Depose the leader, and inject the fault as soon as the next leader serves.

    The old leader returns at that moment, with whatever it could not commit.
    """
    old_leader_fault = silence(writer, LEADER)
    await_failover(writer, old_leader_fault)
    fault = writer.inject_and_wait(kind, who)
    writer.steps.append(Heal(old_leader_fault))
    let_react(writer, kind, who, fault)


def hit_during_election(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Depose the leader and crash followers, which must then vote from their stored state."""
    leader_fault = silence(writer, LEADER)
    # Aim at some moment of the election: from almost at once up to the length of a failover.
    writer.sleep(INSTANT.least_s, writer.times.failover_s)

    # `victims` are the values of `who` that the kind supports. A size of None means all others.
    size = None if ALL in kind.victims else 1
    follower_fault = writer.inject_and_wait(
        kind, who, restrict_to_role(kind.role, {"others": leader_fault, "size": size})
    )
    writer.heal_and_wait(follower_fault)
    writer.steps.append(AwaitWrites(1, writer.times.failover_limit_s))
    writer.sleep(*SOME_REQUESTS)


def hit_while_follower_lags(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Let a follower miss writes, and inject the fault just before that follower returns.

    The next majority then needs the node that lags.
    """
    is_brief = writer.has_chance(2, out_of=3)
    away = let_follower_lag(writer, needs_snapshot=not is_brief)
    # A random node must not be the lagging one. With None, the nemesis draws the target for `who`.
    target = (
        restrict_to_role(kind.role, {"others": away, "size": 1}) if who == RANDOM_NODE else None
    )
    fault = writer.inject_and_wait(kind, who, target)
    writer.steps.append(Heal(away))
    let_react(writer, kind, who, fault)


def hit_during_catch_up(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Hit a follower that has just returned, while it fetches the writes that it missed."""
    away = let_follower_lag(writer)
    if kind.effect in (DISK, PACKETS):  # the node can catch up under these
        fault = writer.inject_and_wait(kind, who, {"same": away})
        writer.heal_and_wait(away)
    else:
        writer.heal_and_wait(away)
        writer.sleep(*CATCH_UP)
        fault = writer.inject_and_wait(kind, who, {"same": away})
    let_react(writer, kind, who, fault)


def leave_far_behind(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Keep a follower away until the others have discarded the log entries that it lacks."""
    # Use the parameters that take the node out altogether, since random ones may be milder.
    away = writer.inject_and_wait(kind, who, params=get_outage_parameters(kind))
    await_writes_unless_stalled(writer, writer.next_rng().choice(FAR_WRITES), FAR_S)
    writer.heal_and_wait(away)
    if kind.effect == CRASH:
        # Crash the follower again, so that it must start from the data that it just received.
        writer.sleep(SOME_REQUESTS.most_s, CATCH_UP.most_s)
        writer.steps.append(AwaitRecovery())
        writer.inject_and_wait(kind, who, {"same": away})
    else:
        writer.steps.append(AwaitRejoin(away, REJOIN_S))
        writer.sleep(*RECONNECTION)


def hit_during_start(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Crash a node, and hit it again while it starts."""
    # The first crash only causes the start, so it uses a plain kind that takes hold at once.
    crash = writer.select_simplest_kinds(CRASH)[0]
    first = writer.inject_and_wait(crash, crash.choose_supported_victim(who))
    writer.steps.append(Heal(first))
    # `restart_s` is the length of a restart, so this aims at some moment within it.
    writer.sleep(writer.times.restart_s / 20, writer.times.restart_s)
    writer.inject_and_wait(kind, who, {"same": first})
