"""The steps that inject one fault into a healthy system.

Harm to files shows only when they are read, so disk faults and corruption are followed by restarts.

Each function appends steps to `writer`, and a run plays them later. `kind` is the kind of fault to
test, and `who` names the nodes to hit, such as `LEADER`. Injecting a fault returns its id.
The target `{"same": id}` means the nodes of that fault, and `{"others": id}` the other nodes.
Given such a target, `inject_and_wait` hits those nodes instead of drawing some for `who`. It waits
only until the fault takes hold, not until it is healed.
"""

from collections.abc import Mapping

from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import AwaitRecovery
from splitbrain.core.value import Value
from splitbrain.search.planner.common_steps import (
    SOME_WRITES,
    await_writes_unless_stalled,
    heal_and_await_writes,
    let_react,
)
from splitbrain.search.planner.fault_kinds import (
    CORRUPTION,
    CRASH,
    DISK,
    FOLLOWER,
    ONLY_NODE,
    RANDOM_NODE,
    FaultKind,
)
from splitbrain.search.planner.step_writer import (
    MANY_REQUESTS,
    SOME_REQUESTS,
    SleepRange,
    StepWriter,
)

DAMAGES = 3
"""How many files are damaged. One is too few, since most places in a file are never read again."""
HANDOVERS = 8
"""The number of restarts of the two other nodes that gives a damaged node a 90 % chance to lead."""
BEFORE_DAMAGE = SleepRange(3.0, 10.0)
"""The time in which the files get enough data to be worth damaging."""


def hit_while_serving(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Inject one fault into a healthy system. Follow a disk fault with crashes."""
    if kind.effect == CORRUPTION and who in (FOLLOWER, RANDOM_NODE):
        _damage(writer, kind, who)
        return

    # On a single node, successive disk faults go through the errors (full, read-only and so on)
    # in order, since random draws could miss one in a short hunt. Other kinds get None.
    params = (
        kind.draw_disk_parameters(writer.earlier_tries, writer.rng.child("turn"))
        if who == ONLY_NODE
        else None
    )
    fault = writer.inject_and_wait(kind, who, params=params)
    let_react(writer, kind, who, fault)  # wait for a failover, or for some requests
    # `select_simplest_kinds` returns a list with one kind that crashes nodes at once, or an empty
    # list if the run has none.
    if kind.effect == DISK and writer.select_simplest_kinds(CRASH):
        _crash_after_disk_fault(writer, fault, who, params)


def deliver_partly(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Let only some messages arrive, while the system goes on serving."""
    writer.inject_and_wait(kind, who, params=kind.draw_partial_parameters(who, writer.next_rng()))
    writer.sleep(MANY_REQUESTS.least_s, max(MANY_REQUESTS.most_s, 2 * writer.times.failover_s))


def _crash_after_disk_fault(
    writer: StepWriter, disk_fault: str, who: str, disk_params: Mapping[str, Value] | None
) -> None:
    """Crash the nodes of a disk fault twice. Then start a lone node on a failing disk.

    The first recovery reads what the disk fault has done to the files. The second shows
    mistakes of the first, such as appending behind half a record.
    """
    crash = writer.select_simplest_kinds(CRASH)[0]
    any_who = crash.victims[0]  # a `who` that this kind supports; the target overrides it
    latest_fault = disk_fault
    for _ in range(2):
        heal_and_await_writes(writer, latest_fault)
        latest_fault = writer.inject_and_wait(crash, any_who, {"same": latest_fault})
    if writer.has_peers:
        return

    # A recovery that fails must leave the files so that the next one succeeds. So crash the node
    # again, repeat the disk fault (`writer.kind`) while it is down, and then let it start.
    heal_and_await_writes(writer, latest_fault)
    third_crash = writer.inject_and_wait(crash, who, {"same": latest_fault})
    writer.inject_and_wait(writer.kind, who, {"same": third_crash}, disk_params)
    writer.heal_and_wait(third_crash)


def _damage(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Damage a follower's files, and then try to make it the leader, so that they are used.

    If the run can stop daemons, the follower is down while its files are damaged.
    """
    writer.sleep(*BEFORE_DAMAGE)
    crash_kinds = writer.select_simplest_kinds(CRASH)
    first_fault = writer.inject_and_wait(crash_kinds[0] if crash_kinds else kind, who)
    damages = [writer.inject_and_wait(kind, who, {"same": first_fault}) for _ in range(DAMAGES)]
    if not (crash_kinds and kind.has_replaceable_leader):
        return

    for fault in (*damages, first_fault):
        writer.heal_and_wait(fault)

    # Restart only the other nodes. Once the damaged node is elected, it then stays the leader,
    # and answers the final reads.
    one_other_node = restrict_to_role(kind.role, {"others": first_fault, "size": 1})
    for _ in range(HANDOVERS):
        writer.steps.append(AwaitRecovery())
        writer.sleep(*SOME_REQUESTS)
        crash = writer.inject_and_wait(crash_kinds[0], who, one_other_node)
        # If the damaged node has refused to start, writes stall, which ends the scenario.
        await_writes_unless_stalled(writer, SOME_WRITES, 2 * writer.times.failover_limit_s)
        writer.heal_and_wait(crash)
