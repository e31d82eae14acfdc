"""The steps for systems with roles. Most involve two, such as data nodes and their coordinator.

Each function appends steps to `writer`, and a run plays them later. `kind` is the kind of fault to
test, and `who` names the nodes to hit, such as `LEADER`. Injecting a fault returns its id.

`kind` hits one role, and `situation.other` names the other. To *silence* a node is to crash, pause
or isolate it.

`writer.sleep` adds a pause of random length between two bounds. `INSTANT` is such a pair of bounds,
too short for other nodes to react, and `SOME_REQUESTS` is long enough for each node to get
requests. `AwaitWrites(count, within_s)` waits until that many more writes succeed, or time is up.
"""

from splitbrain.core.scenario import AwaitWrites, Heal
from splitbrain.search.planner.common_steps import (
    SOME_WRITES,
    heal_and_await_writes,
    let_react,
    silence,
)
from splitbrain.search.planner.fault_kinds import (
    ALL,
    CRASH,
    FOLLOWER,
    LEADER,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.search.planner.situations import SILENCING_EFFECTS
from splitbrain.search.planner.step_writer import (
    INSTANT,
    SOME_REQUESTS,
    StepWriter,
    get_outage_parameters,
)

HANG_S = 4.0
"""How long a node hangs. Its callers time out after seconds, and a circuit breaker or a pool may
go wrong only after several timeouts."""
STOPS = 3
"""How often a role is stopped at first. One stop may come when no work is under way."""


def take_node_out(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Take a node out altogether, for long enough that the other roles notice."""
    fault = writer.inject_and_wait(kind, who, params={})
    if who == LEADER or kind.effect == CRASH:
        let_react(writer, kind, who, fault)
    else:
        writer.sleep(HANG_S, HANG_S + writer.times.failover_s)

    for _ in range(STOPS - 1 if kind.is_clean_stop else 0):
        heal_and_await_writes(writer, fault)
        fault = writer.inject_and_wait(kind, kind.choose_supported_victim(FOLLOWER), params={})


def hit_while_role_away(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Silence the role `situation.other`, and inject the fault meanwhile.

    In two cases of three, that role returns during the fault. Otherwise it misses all of it.
    """
    role_outage = _silence_other_role(writer)
    writer.sleep(INSTANT.least_s, 2 * writer.times.failover_s)
    fault = writer.inject_and_wait(kind, who)
    writer.sleep(SOME_REQUESTS.least_s, 2 * writer.times.failover_s)

    if writer.has_chance(2, out_of=3):
        writer.heal_and_wait(role_outage)
        writer.steps.append(AwaitWrites(SOME_WRITES, 2 * writer.times.failover_s))
    else:
        writer.heal_and_wait(fault)
    writer.sleep(*SOME_REQUESTS)


def _silence_other_role(writer: StepWriter) -> str:
    """Silence the leader or all nodes of the role `situation.other`; return the fault's id."""
    role_kinds = filter_by_role(writer.all_kinds, writer.situation.other)
    silencing_kinds = select_simplest_kinds(role_kinds, *SILENCING_EFFECTS)
    kind = writer.next_rng().choice(silencing_kinds)
    victims = kind.choose_supported_victim(writer.next_rng().choice((LEADER, ALL)))

    # With None the nemesis draws the parameters. One node gets those that take it out altogether.
    params = None if victims == ALL else get_outage_parameters(kind)
    return writer.inject_and_wait(kind, victims, params=params)


def cut_from_role(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Cut a node off from one role, which takes it for dead while the others still reach it."""
    writer.inject_and_wait(kind, who, params={"peers": writer.situation.other})
    _outlast_timeouts(writer)
    writer.sleep(*SOME_REQUESTS)


def hit_after_role_change(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Silence a node of another role, and crash this role once it may have replaced that node.

    For example, a coordinator must still know after its crash which primary it has deposed.
    """
    role = writer.situation.other
    victim = writer.next_rng().choice((LEADER, LEADER, FOLLOWER))
    victim_outage = silence(writer, victim, role)
    _outlast_timeouts(writer)

    # Crash and restart the coordinator, which may forget its decision.
    writer.heal_and_wait(writer.inject_and_wait(kind, who))
    writer.sleep(*INSTANT)

    # The victim returns with stale data. If the present leader is silenced first, the coordinator
    # has to choose a new one, and may wrongly take the victim.
    if victim == FOLLOWER or writer.has_chance(1, out_of=2):
        silence(writer, LEADER, role)
    writer.steps.append(Heal(victim_outage))
    _outlast_timeouts(writer)


def _outlast_timeouts(writer: StepWriter) -> None:
    """Wait long enough for the system to declare a silent node dead.

    Clients may see no outage that would mark this moment, so the wait is based on the usual
    duration of a failover.
    """
    writer.sleep(writer.times.failover_s, 1.5 * writer.times.failover_s)
    writer.steps.append(AwaitWrites(SOME_WRITES, writer.times.failover_s))
