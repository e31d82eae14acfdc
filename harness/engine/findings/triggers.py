"""Names the circumstances of an anomaly, so that two bugs with the same anomaly can be told apart.

A missing sync, a leader that answers while it is cut off, and a follower that catches up wrongly
all show as `stale-read`. What differs is how the anomaly's operations relate to the faults:
which node was asked, and whether it was away at that moment. A trigger is such a relation:

    ANY                  no fault can have caused the anomaly
    POWER_CUT, CLOCK...  a fault with that effect; the table `EFFECTS` has each effect's trigger
    FULL_CRASH           all nodes were down at once
    ISOLATED_READ        a node answered a read while it was cut off or paused
    LAGGING_NODE         the node that answered a read had been away during a write
    INTERRUPTED_REQUEST  a write was refused, stalled, or has an unknown outcome
    OUTAGE               a node was away, and nothing more exact is known

Triggers are coarse on purpose. A partition, a pause and a crash can each depose a leader, so a bug
that needs a failover would otherwise be three findings. Where the evidence allows several triggers,
all are returned, and further runs or experiments decide.

The proof of an anomaly is the operations that it lists. Its suspects are the faults that may have
caused it, the likeliest first. A node is away while it is cut off, paused or stopped.
"""

from collections.abc import Iterator, Sequence
from math import inf

from splitbrain.analysis.suspects import (
    Suspect,
    is_loss,
    is_write,
    nodes_of,
    period_of,
    suspects_of,
)
from splitbrain.core.effects import EFFECTS, LASTING_EFFECTS, MILD_EFFECTS, STOPPING_EFFECTS, Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import OUTAGES, Trigger
from splitbrain.core.meanings import BUILT_IN_MEANINGS, Meanings
from splitbrain.core.operation import Function, Operation, Outcome
from splitbrain.core.verdict import Anomaly, Severity, severity_of

_ISOLATING = frozenset({Effect.CUTS_MESSAGES, Effect.PAUSES_PROCESS})
"""Under these a node keeps its memory, and so may believe that it still leads."""
_AWAY = _ISOLATING | STOPPING_EFFECTS
DAMAGE_TRIGGERS = frozenset(EFFECTS[effect].trigger for effect in LASTING_EFFECTS) | {
    Trigger.FULL_CRASH
}
"""The triggers that can destroy data by themselves. A *lasting* effect, such as a disk error,
changes what a node has stored."""

# A write is assumed to have waited for a retry or an election if it took at least `_STALLED_NS`,
# and also at least `_STALLED_FACTOR` times as long as the quickest operation of the proof. Hardly
# any system retries or elects sooner.
_STALLED_NS = 400_000_000
_STALLED_FACTOR = 5


def infer_triggers(
    anomaly: Anomaly,
    faults: Sequence[FaultLife],
    node_count: int,
    meanings: Meanings = BUILT_IN_MEANINGS,
) -> tuple[Trigger, ...]:
    """Return the triggers that fit an anomaly, the likeliest first; there is at least one.

    meanings: which of the workload's operations read, and which write.
    """
    suspects = suspects_of(anomaly, faults, period_of(anomaly, meanings))
    if not suspects:
        return (Trigger.ANY,)
    # Outages and crashes have no wrong answer to examine. A crash is recognised by its signature,
    # which is its message and innermost stack frames.
    if anomaly.name in OUTAGES or anomaly.signature:
        return tuple(dict.fromkeys(_find_crash_triggers(anomaly, suspects)))
    nearest = _select_nearest(suspects)
    return tuple(dict.fromkeys(_find_wrong_answer_triggers(anomaly, nearest, node_count, meanings)))


class _NothingDeclared(Meanings):
    """Meanings that know nothing about any operation but its name."""

    def __getitem__(self, kind: str) -> Function:
        return Function(name=kind)


def find_former_triggers(
    anomaly: Anomaly, faults: Sequence[FaultLife], node_count: int
) -> tuple[Trigger, ...]:
    """Return the triggers that releases up to 0.8 gave an anomaly, which users' files still have.

    Those releases took every operation with an argument for a write, even a read-only transaction.
    """
    return infer_triggers(anomaly, faults, node_count, _NothingDeclared())


def list_effects_with_trigger(trigger: Trigger) -> Sequence[Effect]:
    """Return the effects of faults that give an anomaly this trigger by themselves."""
    return [effect for effect, row in EFFECTS.items() if row.trigger is trigger]


def imply_different_causes(left: Sequence[Trigger], right: Sequence[Trigger]) -> bool:
    """Return whether the triggers of two anomalies show that they have different causes.

    That is so if exactly one of them is a read on an isolated node. Such a read changes no data, so
    it cannot explain the other anomaly. A system that allows such reads shows them in nearly every
    failover, so they would otherwise be mistaken for any bug that needs a failover.
    """
    if not (left and right) or Trigger.ANY in (*left, *right):
        return False
    return (Trigger.ISOLATED_READ in left) != (Trigger.ISOLATED_READ in right)


def _select_nearest(suspects: Sequence[Suspect]) -> Sequence[Suspect]:
    """Return the suspects that are at least as near to the anomaly as the nearest serious one.

    A *mild* fault, such as a slow disk, only makes races more likely. All others are serious. The
    distance of a fault is 0 if it overlaps the anomaly, 1 if it is the last fault before that, and
    so on. If all suspects are mild, return them all.
    """
    nearest = min(
        (item.distance for item in suspects if item.effect not in MILD_EFFECTS), default=inf
    )
    return [suspect for suspect in suspects if suspect.distance <= nearest]


def _find_crash_triggers(anomaly: Anomaly, suspects: Sequence[Suspect]) -> Iterator[Trigger]:
    """Yield the triggers of a crash or an outage.

    A node notices damage only when it reads its files again, so damage of any age counts.
    """
    nodes = nodes_of(anomaly)
    nearest = _select_nearest(suspects)
    for suspect in suspects:
        is_damaged = suspect.effect in LASTING_EFFECTS and not nodes.isdisjoint(suspect.fault.nodes)
        if is_damaged or suspect in nearest:
            yield EFFECTS[suspect.effect].trigger


def _find_wrong_answer_triggers(
    anomaly: Anomaly, suspects: Sequence[Suspect], node_count: int, meanings: Meanings
) -> Iterator[Trigger]:
    """Yield the triggers of an anomaly in what clients saw, the likeliest first."""
    faults = [suspect.fault for suspect in suspects]
    triggers = [_classify_fault(suspect, node_count) for suspect in suspects]

    # An isolated node that answers reads explains stale data and milder anomalies. `Severity`
    # numbers the worst first, so `>=` means "at most as bad as". A clock fault is yielded first,
    # since it may be why the node still answered.
    may_be_old_data = severity_of(anomaly.name)[0] >= Severity.STALE and not is_loss(anomaly)
    if may_be_old_data and any(_has_isolated_read(anomaly, fault, meanings) for fault in faults):
        if Trigger.CLOCK in triggers:
            yield Trigger.CLOCK
        yield Trigger.ISOLATED_READ
        return

    # If the likeliest fault destroys data, only such faults count for a loss.
    if is_loss(anomaly) and triggers[0] in DAMAGE_TRIGGERS:
        yield from (trigger for trigger in triggers if trigger in DAMAGE_TRIGGERS)
        return

    # Otherwise all faults count. The operations may allow a more exact trigger than `OUTAGE`.
    exact_outage = _classify_outage(anomaly, faults, meanings)
    for trigger in triggers:
        yield exact_outage if trigger is Trigger.OUTAGE else trigger
    if exact_outage is not Trigger.OUTAGE:
        yield exact_outage  # also if no fault had the trigger `OUTAGE`; the caller drops repeats

    has_damage = not DAMAGE_TRIGGERS.isdisjoint(triggers)
    if has_damage and exact_outage is not Trigger.LAGGING_NODE:
        yield Trigger.OUTAGE  # a power cut or a disk error also stops its node


def _classify_fault(suspect: Suspect, node_count: int) -> Trigger:
    trigger = EFFECTS[suspect.effect].trigger
    # `hit` returns the nodes that had an effect. A rolling fault takes them down one by one.
    down_at_once = 1 if suspect.fault.is_rolling else len(suspect.fault.hit(Effect.ENDS_PROCESS))
    if trigger is Trigger.OUTAGE and down_at_once >= node_count:
        return Trigger.FULL_CRASH
    return trigger


def _has_isolated_read(anomaly: Anomaly, fault: FaultLife, meanings: Meanings) -> bool:
    """Return whether an isolated node answered a read, after another had gone on without it."""
    return any(
        earlier.node != read.node
        and earlier.start_ns < read.start_ns
        and _is_hit(read, read.node, [fault], _ISOLATING)
        and _is_hit(earlier, read.node, [fault], _ISOLATING)
        for read in _last_reads(anomaly, meanings)
        for earlier in anomaly.operations
    )


def _classify_outage(anomaly: Anomaly, faults: Sequence[FaultLife], meanings: Meanings) -> Trigger:
    """Return how the absence of a node affected the operations of an anomaly.

    `LAGGING_NODE`: the node that answered the read was away during a write.
    `INTERRUPTED_REQUEST`: a write was refused, has an unknown outcome, or stalled.
    `OUTAGE`: the operations show neither.
    """
    operations = anomaly.operations
    writes = [operation for operation in operations if is_write(operation, meanings)]
    if not writes:
        return Trigger.OUTAGE
    if any(operation.outcome is Outcome.FAIL for operation in writes):
        return Trigger.INTERRUPTED_REQUEST

    # Of several writes, the first one wrote the old value that the read returned.
    newer_writes = writes[1:] or writes
    for read in _last_reads(anomaly, meanings):
        if any(_has_missed(read.node, write, faults) for write in newer_writes):
            return Trigger.LAGGING_NODE

    stalled_ns = max(_STALLED_NS, _STALLED_FACTOR * min(map(_duration_ns, operations)))
    for write in writes:
        if write.outcome is not Outcome.OK or _duration_ns(write) >= stalled_ns:
            return Trigger.INTERRUPTED_REQUEST
    return Trigger.OUTAGE


def _last_reads(anomaly: Anomaly, meanings: Meanings) -> Sequence[Operation]:
    """Return the reads that may be the wrong one, with which a proof ends.

    A stale read may be followed by one more, which shows that the value was not lost.
    """
    reads = [item for item in anomaly.operations if not is_write(item, meanings)]
    return reads[-2:] if anomaly.name == "stale-read" else reads[-1:]


def _duration_ns(operation: Operation) -> float:
    return (operation.end_ns or inf) - operation.start_ns


def _has_missed(node: str | None, write: Operation, faults: Sequence[FaultLife]) -> bool:
    """Return whether a node was away while another one, which was not, took a write."""
    return _is_hit(write, node, faults, _AWAY) and not _is_hit(write, write.node, faults, _AWAY)


def _is_hit(
    operation: Operation, node: str | None, faults: Sequence[FaultLife], effects: frozenset[Effect]
) -> bool:
    """Return whether a node was under one of these effects at some time of an operation."""
    return any(
        node in fault.hit(*effects)
        and fault.earliest_ns < (operation.end_ns or inf)
        and operation.start_ns < (fault.healed_ns or inf)
        for fault in faults
    )
