"""Writes the scenarios of a hunt that inject one kind of fault repeatedly, with recoveries between.

Each function only appends steps to `writer`, and a run plays them later. `kind` is the kind of
fault to test, and `who` says which nodes to hit, such as the leader.
"""

from splitbrain.core.scenario import (
    AwaitQuorum,
    AwaitRecovery,
    AwaitWrites,
    Heal,
    ProbeOutage,
    Sleep,
)
from splitbrain.search.planner.common_steps import SOME_WRITES
from splitbrain.search.planner.fault_kinds import FaultKind
from splitbrain.search.planner.step_writer import INSTANT, SOME_REQUESTS, StepWriter

REPETITIONS = (3, 4, 6)
"""The choices for the number of crashes in a row. Each is enough to make a node recover from files
that an earlier recovery has left."""


def crash_repeatedly(writer: StepWriter, kind: FaultKind, who: str) -> None:
    """Crash several times, each time as soon as the system works again."""
    for _ in range(writer.next_rng().choice(REPETITIONS)):
        fault = writer.inject_and_wait(kind, who)
        writer.heal_and_wait(fault)
        _await_service(writer, writes=1, within_s=writer.times.failover_limit_s)
        writer.sleep(*INSTANT)  # a random fraction of a second


def survey(writer: StepWriter, kind: FaultKind, _who: str) -> None:
    """Take each node down in turn and record what clients get, to learn the system's design.

    A leader stays in office until it is hit, so one of the faults is sure to hit it.
    """
    bound_s = writer.times.recovery_bound_s
    for node in kind.context.nodes:
        _await_service(writer, writes=SOME_WRITES, within_s=bound_s)
        writer.steps.append(Sleep(SOME_REQUESTS.most_s))  # the previous node has to rejoin
        fault = _take_node_out(writer, kind, node)
        writer.steps.append(ProbeOutage(fault, bound_s))  # records how the others serve
        writer.steps.append(Heal(fault, bound_s))


def hit_each_in_turn(writer: StepWriter, kind: FaultKind, _who: str) -> None:
    """Take each node away in turn. That exposes a replica that only seems to take part."""
    for node in writer.next_rng().shuffled(kind.context.nodes):
        fault = _take_node_out(writer, kind, node)
        # Leave the clients time to try each kind of operation.
        writer.steps.append(Sleep(SOME_REQUESTS.least_s))
        writer.steps.append(AwaitQuorum())  # until the remaining nodes serve
        writer.steps.append(Heal(fault, writer.times.recovery_bound_s))
        _await_service(writer, writes=SOME_WRITES, within_s=writer.times.failover_limit_s)


def _take_node_out(writer: StepWriter, kind: FaultKind, node: str) -> str:
    """Add steps that inject a fault into one node, and return the fault's id."""
    # The target overrides `who`, so any value that the kind supports will do.
    who = kind.victims[0]
    # Empty parameters select the defaults, which take a node out altogether.
    return writer.inject_and_wait(kind, who, target=[node], params={})


def _await_service(writer: StepWriter, *, writes: int, within_s: float) -> None:
    """Add steps that wait for some successful writes, and then for each kind of operation."""
    writer.steps.append(AwaitWrites(writes, within_s))
    writer.steps.append(AwaitRecovery())
