"""Names the circumstances of an anomaly, so that two bugs with the same anomaly can be told apart.

A missing sync, a leader that answers while it is cut off, and a follower that catches up wrongly
all show as `stale-read`. What differs is how the operations of the proof lie against the faults:
which node was asked, and whether it was away at that moment. A trigger is such a relation.

Triggers are coarse on purpose. A partition, a pause and a crash can each depose a leader, so a bug
that needs a failover would otherwise be three findings. Where the evidence allows several triggers,
all are returned, and further runs or experiments decide.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

from splitbrain.core.effects import STOPPING, Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import OUTAGES, Trigger
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.suspects import LASTING, MILD, Suspect, nodes_of, suspects_of
from splitbrain.core.verdict import Anomaly, Severity, severity_of

_ISOLATING = frozenset({Effect.CUTS_MESSAGES, Effect.PAUSES_PROCESS})
"""Under these a node keeps its memory, and so may believe that it still leads."""
_AWAY = _ISOLATING | STOPPING
_BY_EFFECT = {
    Effect.LOSES_UNSYNCED: Trigger.POWER_CUT,
    Effect.DENIES_WRITES: Trigger.DISK_ERROR,
    Effect.DAMAGES_FILES: Trigger.CORRUPTION,
    Effect.LOSES_ALL_DATA: Trigger.WIPE,
    Effect.UPGRADES: Trigger.UPGRADE,
    Effect.CHANGES_MEMBERS: Trigger.MEMBERSHIP,
    Effect.CHANGES_CLOCKS: Trigger.CLOCK,
    Effect.ADMINISTERS: Trigger.ADMIN,
    Effect.BREAKS_REQUESTS: Trigger.INTERRUPTED_REQUEST,
    Effect.UNKNOWN: Trigger.OTHER_FAULT,
    **dict.fromkeys(_AWAY, Trigger.OUTAGE),
    **dict.fromkeys(MILD, Trigger.SLOWNESS),
}
DAMAGE = frozenset(_BY_EFFECT[effect] for effect in LASTING)
"""The triggers that change what a node has stored."""


def triggers_of(anomaly: Anomaly, faults: Sequence[FaultLife]) -> tuple[Trigger, ...]:
    """Return the triggers that fit an anomaly, the likeliest first; there is at least one."""
    suspects = suspects_of(anomaly, faults)
    if not suspects:
        return (Trigger.ANY,)
    if anomaly.name in OUTAGES or anomaly.signature:
        return tuple(dict.fromkeys(_of_crash(anomaly, suspects)))
    return tuple(dict.fromkeys(_of_wrong_answer(anomaly, _nearest(suspects))))


def _nearest(suspects: Sequence[Suspect]) -> Sequence[Suspect]:
    """Return the faults during an anomaly; if all are mild, also the last other one before it."""
    nearest = min((item.distance for item in suspects if item.effect not in MILD), default=inf)
    return [suspect for suspect in suspects if suspect.distance <= nearest]


def _of_crash(anomaly: Anomaly, suspects: Sequence[Suspect]) -> Iterator[Trigger]:
    """A node notices damage only when it reads its files again, so damage of any age counts."""
    nodes, nearest = nodes_of(anomaly), _nearest(suspects)
    for suspect in suspects:
        is_damaged = suspect.effect in LASTING and not nodes.isdisjoint(suspect.fault.nodes)
        if is_damaged or suspect in nearest:
            yield _BY_EFFECT[suspect.effect]


def _of_wrong_answer(anomaly: Anomaly, suspects: Sequence[Suspect]) -> Iterator[Trigger]:
    is_loss = severity_of(anomaly.name)[0] is Severity.LOST
    faults = [suspect.fault for suspect in suspects]
    writes = [item for item in anomaly.operations if item.argument is not None]
    # A read that begins the proof only shows what was there before.
    reads = [item for item in anomaly.operations[1:] if item.argument is None]
    triggers = [_BY_EFFECT[suspect.effect] for suspect in suspects]

    if not is_loss and any(_is_hit(read, read.node, faults, _ISOLATING) for read in reads):
        yield from [Trigger.CLOCK] if Trigger.CLOCK in triggers else []
        yield Trigger.ISOLATED_READ
        return
    if any(_is_interrupted(write, faults) for write in writes):
        outage = Trigger.INTERRUPTED_REQUEST
    elif any(_has_missed(read.node, write, faults) for read in reads for write in writes[-1:]):
        outage = Trigger.LAGGING_NODE
    else:
        outage = Trigger.OUTAGE
    if is_loss and triggers[0] in DAMAGE:
        yield from (trigger for trigger in triggers if trigger in DAMAGE)
        return
    yield from (outage if trigger is Trigger.OUTAGE else trigger for trigger in triggers)
    if not DAMAGE.isdisjoint(triggers):  # a power cut or a disk error also stops its node
        yield outage


def _is_interrupted(write: Operation, faults: Sequence[FaultLife]) -> bool:
    """Return whether a write was not acknowledged, or only by a node that was cut off meanwhile."""
    return write.outcome is not Outcome.OK or _is_hit(write, write.node, faults, _ISOLATING)


def _has_missed(node: str | None, write: Operation, faults: Sequence[FaultLife]) -> bool:
    """Return whether a node was away while another one, which was not, took a write."""
    return _is_hit(write, node, faults, _AWAY) and not _is_hit(write, write.node, faults, _AWAY)


def _is_hit(
    operation: Operation, node: str | None, faults: Sequence[FaultLife], effects: frozenset[Effect]
) -> bool:
    """Return whether a node was under one of these effects at some time of an operation."""
    return any(
        node in fault.hit(*effects)
        and (fault.begun_ns or 0) < (operation.end_ns or inf)
        and operation.start_ns < (fault.healed_ns or inf)
        for fault in faults
    )
