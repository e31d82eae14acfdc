"""The steps that inject one kind of fault several times, with a recovery after each.

Each function appends steps to `writer`, and a run plays them later. `kind` is the kind of fault to
test, and `who` names the nodes to hit, such as `LEADER`. Injecting a fault returns its id.

With `params={}`, a fault has its default parameters, which take a node out altogether. Where a node
is named as the target, any `who` that the kind supports will do, such as `kind.victims[0]`.
"""

from __future__ import annotations

from splitbrain.core.scenario import (
    AwaitQuorum,
    AwaitRecovery,
    AwaitWrites,
    Heal,
    ProbeOutage,
    Sleep,
)
from splitbrain.planner.common_steps import SOME_WRITES
from splitbrain.planner.fault_kinds import FaultKind
from splitbrain.planner.step_writer import INSTANT, SOME_REQUESTS, StepWriter

REPETITIONS = (3, 4, 6)
"""The choices for the number of crashes in a row. Each is enough to make a node recover from files
that an earlier recovery has left."""


def crash_repeatedly(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Crash several times, each time as soon as the system works again."""
    for _ in range(writer.next_rng().choice(REPETITIONS)):
        writer.heal_and_wait(writer.inject_and_wait(kind, who))
        writer.steps.append(AwaitWrites(1, writer.times.failover_limit_s))
        writer.steps.append(AwaitRecovery())
        writer.sleep(*INSTANT)


def survey(writer: StepWriter, kind: FaultKind, _who: str) -> None:
    """Take each node down in turn and record what clients get, to learn the system's design.

    A leader stays in office until it is hit, so one of the faults is sure to hit it.
    """
    bound_s = writer.times.recovery_bound_s
    for node in kind.context.nodes:
        writer.steps.append(AwaitWrites(SOME_WRITES, bound_s))
        writer.steps.append(AwaitRecovery())
        writer.steps.append(Sleep(SOME_REQUESTS.most_s))  # the previous node has to rejoin
        fault = writer.inject_and_wait(kind, kind.victims[0], [node], params={})
        writer.steps.append(ProbeOutage(fault, bound_s))
        writer.steps.append(Heal(fault, bound_s))


def hit_each_in_turn(writer: StepWriter, kind: FaultKind, _who: str) -> None:
    """Take each node away in turn. That exposes a replica that only seems to take part."""
    for node in writer.next_rng().shuffled(kind.context.nodes):
        fault = writer.inject_and_wait(kind, kind.victims[0], [node], params={})
        # Leave the clients time to try each kind of operation.
        writer.steps.append(Sleep(SOME_REQUESTS.least_s))
        writer.steps.append(AwaitQuorum())
        writer.steps.append(Heal(fault, writer.times.recovery_bound_s))
        writer.steps.append(AwaitWrites(SOME_WRITES, writer.times.failover_limit_s))
        writer.steps.append(AwaitRecovery())
