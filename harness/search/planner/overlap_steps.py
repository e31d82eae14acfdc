"""The steps that inject a fault while another one is active.

Each function appends steps to `writer`, and a run plays them later. `kind` is the kind of fault to
test, and `who` names the nodes to hit, such as `LEADER`. Injecting a fault returns its id.
The target `{"same": id}` means the nodes of that fault. With `params=None`, the parameters are
drawn. `let_react` keeps a fault for as long as the system needs to react to it.

`writer.sleep(least_s, most_s)` adds a wait of random length. `SOME_REQUESTS` is such a range, long
enough for each node to get requests, and `INSTANT` is one below most timeouts.
"""

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import Heal, Sleep
from splitbrain.core.value import Value
from splitbrain.search.planner.common_steps import await_snapshot, heal_and_await_writes, let_react
from splitbrain.search.planner.fault_kinds import (
    ALL,
    CLOCK,
    CRASH,
    DISK,
    FOLLOWER,
    LEADER,
    MEMBERS,
    PACKETS,
    PARTITION,
    RANDOM_NODE,
    THREAD_PAUSE,
    FaultKind,
)
from splitbrain.search.planner.situations import SILENCING_EFFECTS
from splitbrain.search.planner.step_writer import INSTANT, SOME_REQUESTS, StepWriter

BURST_FAULTS = 10
"""The number of faults in a burst of overlapping faults."""
BURST_WIDTH = 3
"""How many faults of a burst are active at once. With more, nothing would be served."""
IDLE_S = 35.0
"""Long enough for a flush or checkpoint that comes every half minute."""


def overlap_faults(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Add a *burst*: begin and heal random faults while others last.

    The faults are of `kind`, or of the run's simplest kind for each of these effects: crashes,
    pauses, partitions, disturbed packets and membership changes.
    """
    # A kind that is listed twice is drawn more often. `PARTITION` is also part of
    # `SILENCING_EFFECTS`, and is repeated because partitions have the most variants. `kind` is
    # repeated because two overlapping faults of the same kind most often cause trouble.
    kinds = [
        *writer.select_simplest_kinds(*SILENCING_EFFECTS, PARTITION, PACKETS, MEMBERS),
        kind,
        kind,
    ]
    # Leave out faults such as reboots, which cannot be kept active.
    kinds = [other for other in kinds if not other.ends_by_itself]
    active = [writer.inject_and_wait(kind, who)]
    for _ in range(BURST_FAULTS if kinds else 0):
        writer.sleep(writer.times.failover_s / 20, writer.times.failover_s)
        if len(active) == BURST_WIDTH or (active and writer.has_chance(1, out_of=2)):
            random_index = writer.next_rng().integer(len(active))
            writer.steps.append(Heal(active.pop(random_index)))
        if fault := _begin_on_random_nodes(writer, writer.next_rng().choice(kinds)):
            active.append(fault)
    writer.sleep(*SOME_REQUESTS)


def _begin_on_random_nodes(writer: StepWriter, kind: FaultKind) -> str | None:
    """Begin one fault of a burst, and return its id; None if the nemesis draws no fault."""
    who = writer.next_rng().choice(kind.victims)
    system_reports_leader = kind.testbed.primaries is not None
    if who in (LEADER, FOLLOWER) and not system_reports_leader:
        who = RANDOM_NODE  # among so many faults, the leader cannot be guessed from the traffic
    drawn = kind.draw_fault_for(who, writer.next_rng())
    if drawn is None:
        return None

    target = drawn.target
    # If the system can go on without some of its nodes, hit only a part of them.
    if who == ALL and kind.has_spare_node and kind.effect != PARTITION:
        target = restrict_to_role(kind.role, writer.next_rng().choice(("minority", "majority")))
    return writer.begin_fault(kind, target, drawn.params)


def hit_beside_other_fault(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Inject a fault with the effect `situation.other`, and then hit its nodes with `kind`.

    A node that `kind` has paused or crashed mostly returns while it still has the first fault.
    For example: skew the leader's clock, crash that node, and restart it with the wrong clock.
    """
    first_kind = writer.select_simplest_kinds(writer.situation.other)[0]
    # A node whose disk refuses writes may exit, and leave nothing to hit.
    only_slows = first_kind.effect == DISK and kind.effect == CRASH
    first_fault = writer.inject_and_wait(
        first_kind,
        who,
        params=first_kind.draw_mild_parameters(writer.next_rng()) if only_slows else None,
    )
    # Let the node write a snapshot while its clock is wrong, so that it has to start from a
    # misdated snapshot after the crash.
    if writer.situation.tests_restart_from_snapshot:
        await_snapshot(writer)
    if first_kind.effect == THREAD_PAUSE and writer.has_chance(1, out_of=2):
        # Let the thread go on, so that a restart shows what its race has done to the files.
        writer.steps.append(Heal(first_fault))
    # After a partition, the second fault follows at once, while any lease that the isolated
    # node holds is still valid.
    if first_kind.effect != PARTITION:
        writer.sleep(INSTANT.least_s, SOME_REQUESTS.most_s)

    second_fault = writer.inject_and_wait(kind, who, {"same": first_fault})
    if kind.effect == CLOCK:
        # The first fault is a partition here. Keep both until the system has reacted to that.
        let_react(writer, first_kind, who, first_fault)
        return

    let_react(writer, kind, who, second_fault)
    writer.steps.append(Heal(second_fault, writer.times.restart_s))
    writer.sleep(*SOME_REQUESTS)


def hit_when_idle(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Cut the clients off until timers have emptied the log, and then crash the node.

    A second crash follows once the node has served some writes again.
    """
    writer.sleep(*SOME_REQUESTS)
    all_lost: dict[str, Value] = {"shape": "loss", "loss": 1.0, "peers": "clients"}
    cut = writer.inject_and_wait(writer.select_simplest_kinds(PACKETS)[0], who, params=all_lost)
    writer.steps.append(Sleep(IDLE_S))
    crash = writer.inject_and_wait(kind, who)
    writer.heal_and_wait(cut)
    heal_and_await_writes(writer, crash)
    writer.inject_and_wait(kind, who)
