"""Ranks the faults that may have led to an anomaly.

A run has dozens of faults, and an anomaly usually needs one or two. Only experiments can tell
which, and on real nodes each experiment takes many seconds. This ranking says which to try first.

The proof of an anomaly spans a period, such as from a write to the read that missed it. A fault
that began after that period is innocent. The others are weighed by how grave their effect is, and
by how near they were. Nearness is counted in faults, not in seconds, so that the ranking suits both
quick and slow systems. It is a guess: reports mark it as untested, and no verdict rests on it.

Two sets of effects are weighed specially. `MILD_EFFECTS` only make race conditions more likely, so
they count less. `LASTING_EFFECTS` change what a node has stored, so they count more.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf

import msgspec

from splitbrain.core.effects import LASTING_EFFECTS, MILD_EFFECTS, Effect, find_gravest_effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.findings import OUTAGES, NeededFault
from splitbrain.core.meanings import BUILT_IN_MEANINGS, Meanings, is_declared_by_workload
from splitbrain.core.observed import Observed
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Anomaly, Severity, severity_of

SUSPECTS = "suspected, not tested"
"""The label under which reports name suspects."""

_MILD_WEIGHT = 0.2
"""An ordinary fault weighs 1 during the anomaly, and the last two before it weigh 0.5 and 0.25.
This weight ranks a mild fault below all of these."""
_LASTING_WEIGHT = 1.5
"""Ranks a fault that does lasting damage above an ordinary fault at the same distance."""
_CRASH_WEIGHT = 1.2
"""If data was lost, ranks a crash above a pause or partition, since only a crash erases memory."""
_OTHER_NODE_WEIGHT = 0.7
"""For a fault that hit no node of the proof. It is still likely, since it can cause a failover."""
_BACKEND_WEIGHT = 1.2
"""If data was lost, for a fault on a role that clients do not ask. The data is usually there."""
_ODD_REPLICA_WEIGHT = 2.5
"""If one replica differs from the others, ranks the faults that hit this replica much higher."""
_SINGLE_REPLICA_ANOMALIES = ("diverged-replicas", "stuck-replica")
_FADING = 0.5
"""A fault's weight is multiplied by this factor once for each unit of `Suspect.distance`."""
_LASTING_FADING = 0.6
"""Replaces `_FADING` for faults that do lasting damage."""
_LIKELY_SHARE = 0.45
"""Reports name only suspects with at least this share of the top weight. It is just below
`_FADING`, so a similar fault whose distance is greater by 1 is still named."""
_LIKELY_COUNT = 3
"""The most suspects that reports name."""
_TARGET_NAMES = {"leader": "the leader", "primaries": "the leader", "one-follower": "a follower"}
_TARGET_NAMES_BY_LOAD = {"leader": "the busiest node", "primaries": "the busiest node"}
"""Replaces `_TARGET_NAMES` if only the clients' traffic set a node apart. Such a system need not
have a leader: its nodes may not even talk to each other."""


@dataclass(frozen=True, slots=True)
class Suspect:
    """A fault that began before an anomaly was complete."""

    fault: FaultLife
    effect: Effect
    """The gravest of its effects."""
    distance: int
    """0 if it overlaps the anomaly's period, 1 for the last fault before that, and so on."""
    weight: float


def suspects_of(
    anomaly: Anomaly,
    faults: Sequence[FaultLife],
    period: tuple[float, float] | None = None,
    roles: Mapping[str, str] | None = None,
) -> Sequence[Suspect]:
    """Return the faults that may have led to an anomaly, the likeliest first.

    period: the period of the anomaly's proof, if the caller knows it better than `period_of` does.
    roles: the role of each node, if the system has several.
    """
    from_ns, until_ns = period or period_of(anomaly)
    nodes = nodes_of(anomaly)
    backends = _find_backends(anomaly, roles or {})
    earlier = [fault for fault in faults if _had_effect(fault) and fault.earliest_ns <= until_ns]

    # Distance is counted in steps: each fault that is not mild is one step.
    steps_ns = [fault.earliest_ns for fault in earlier if gravest_effect(fault) not in MILD_EFFECTS]
    steps_ns.sort()

    suspects = []
    for fault in earlier:
        effect = gravest_effect(fault)
        distance = 0
        is_permanent = effect is Effect.DAMAGES_FILES  # healing does not repair the files
        if not is_permanent and fault.healed_ns is not None and fault.healed_ns < from_ns:
            # Add a step for each such fault that began between this healing and the anomaly.
            distance = 1 + bisect_left(steps_ns, from_ns) - bisect_right(steps_ns, fault.healed_ns)

        weight = _weigh_effect(effect, distance, anomaly)
        if backends.isdisjoint(fault.nodes):
            weight *= _weigh_target(fault, anomaly, nodes)
        elif is_loss(anomaly):
            weight *= _BACKEND_WEIGHT
        suspects.append(Suspect(fault, effect, distance, weight))

    # Of equals, the earliest is likeliest: a write is most often lost soon after it was made.
    return sorted(suspects, key=lambda suspect: (-suspect.weight, suspect.fault.earliest_ns))


def _find_backends(anomaly: Anomaly, roles: Mapping[str, str]) -> frozenset[str]:
    """Return the nodes of the roles that no operation of the proof asked, such as a store.

    A proof of operations cannot name them, so it does not speak for their innocence.
    """
    asked = {roles[item.node] for item in anomaly.operations if item.node and item.node in roles}
    return frozenset(node for node, role in roles.items() if asked and role not in asked)


def _weigh_effect(effect: Effect, distance: int, anomaly: Anomaly) -> float:
    """Return the weight of a fault by what it did, and by how many steps ago."""
    if effect in LASTING_EFFECTS:
        weight = _LASTING_WEIGHT * _LASTING_FADING**distance
    elif effect in MILD_EFFECTS:
        weight = _MILD_WEIGHT * _FADING**distance
    else:
        weight = _FADING**distance
    if effect is Effect.ENDS_PROCESS and is_loss(anomaly):
        weight *= _CRASH_WEIGHT
    return weight


def _weigh_target(fault: FaultLife, anomaly: Anomaly, proof_nodes: frozenset[str]) -> float:
    """Return the factor for whether a fault hit the nodes that the proof names."""
    if not proof_nodes:
        return 1.0
    if proof_nodes.isdisjoint(fault.nodes):
        return _OTHER_NODE_WEIGHT
    if anomaly.name not in _SINGLE_REPLICA_ANOMALIES:
        return 1.0

    effect = gravest_effect(fault)
    if effect not in MILD_EFFECTS:
        return _ODD_REPLICA_WEIGHT
    if effect is Effect.PAUSES_THREADS and proof_nodes.issuperset(fault.nodes):
        # Pauses that hit only the differing replicas do not count as mild, so undo that weight.
        return _ODD_REPLICA_WEIGHT / _MILD_WEIGHT
    return 1.0


def likeliest(
    anomaly: Anomaly,
    faults: Sequence[FaultLife],
    period: tuple[float, float] | None = None,
    roles: Mapping[str, str] | None = None,
) -> Sequence[FaultLife]:
    """Return the suspects that are worth naming in a report."""
    suspects = suspects_of(anomaly, faults, period, roles)[:_LIKELY_COUNT]
    return [
        suspect.fault
        for suspect in suspects
        if suspect.weight >= _LIKELY_SHARE * suspects[0].weight
    ]


def period_of(anomaly: Anomaly, meanings: Meanings = BUILT_IN_MEANINGS) -> tuple[float, float]:
    """Return when the proof of an anomaly begins and ends; infinity is the end of the run."""
    operations = _select_decisive_operations(anomaly, meanings)
    if not operations:
        return _find_period_in_evidence(anomaly)

    from_ns = min(operation.start_ns for operation in operations)
    if anomaly.name in OUTAGES:
        # The cause of an outage precedes its first failed operation.
        return from_ns, from_ns
    if is_loss(anomaly) and len(operations) == 1 and is_write(operations[0], meanings):
        return from_ns, inf  # no read shows when the write was lost, so it may be any time later
    return from_ns, max(map(_find_last_known_ns, operations))


def _find_last_known_ns(operation: Operation) -> int:
    """Return the end of an operation that took effect, and the start of any other."""
    if operation.took_effect and operation.end_ns:
        return operation.end_ns
    return operation.start_ns


def _find_period_in_evidence(anomaly: Anomaly) -> tuple[float, float]:
    """Return the period of a proof that consists of records or log lines instead of operations."""
    match anomaly.evidence:
        case [{"between_ns": [int() | None as after_ns, int() | None as before_ns]}]:
            # The proof is a log line, which lies between the timestamps around it.
            return after_ns or -inf, before_ns or inf
    if anomaly.name not in OUTAGES:
        # The records of nodes have the times of their own clocks, so assume the whole run.
        return -inf, inf

    times = [item.get("time_ns") for item in anomaly.evidence if isinstance(item, dict)]
    times_ns = [time for time in times if isinstance(time, int)]
    return (min(times_ns), max(times_ns)) if times_ns else (inf, inf)


def _select_decisive_operations(anomaly: Anomaly, meanings: Meanings) -> Sequence[Operation]:
    """Return the part of a proof from the missed write to the first read that missed it.

    The rest shows what was there before, or that the value stayed away until the end of the run.
    """
    operations = anomaly.operations
    if anomaly.name != "lost-write":
        return operations

    writes = [
        operation
        for operation in operations
        if is_write(operation, meanings) and operation.took_effect
    ]
    if not writes:
        return operations
    write = writes[-1]
    later = (operation for operation in operations if operation.start_ns >= (write.end_ns or inf))
    read = next((operation for operation in later if not is_write(operation, meanings)), None)
    return operations if read is None else (write, read)


def is_write(operation: Operation, meanings: Meanings) -> bool:
    """Return whether an operation of a proof counts as a write; all others count as reads."""
    function = meanings[meanings.kind(operation.f, operation.argument)]
    if function.only_reads:
        return False
    if is_declared_by_workload(function):
        return meanings.stores_data(operation.f, operation.argument)
    return operation.argument is not None or operation.f == "delete"


def is_loss(anomaly: Anomaly) -> bool:
    """Return whether an anomaly says that data is gone."""
    # "unseen" is a write to a log that readers never got, so it is treated like lost data.
    return severity_of(anomaly.name)[0] is Severity.LOST or anomaly.name == "unseen"


def earliest(anomalies: Sequence[Anomaly]) -> Anomaly:
    """Return the anomaly that was complete first. The later ones may only follow from it."""
    return min(anomalies, key=lambda anomaly: period_of(anomaly)[1])


def nodes_of(anomaly: Anomaly) -> frozenset[str]:
    """Return the nodes that the proof of an anomaly names."""
    recorded = [item.get("node") for item in anomaly.evidence if isinstance(item, dict)]
    asked = [operation.node for operation in anomaly.operations]
    return frozenset(node for node in (*recorded, *asked) if isinstance(node, str))


def gravest_effect(fault: FaultLife) -> Effect:
    """Return the effect that reports name a fault by."""
    return find_gravest_effect(fault.effects)


def described(fault: FaultLife, node_count: int, observed: Observed) -> NeededFault:
    """Return a fault in terms that hold for other runs too: without its time and node names.

    observed: tells how the run chose the node for faults that aim at the leader.
    """
    effect = gravest_effect(fault)
    count = len(fault.nodes)
    if node_count == 1:
        target = "the only node"
    elif count == 0:
        target = ""
    elif count == node_count:
        target = "" if effect is Effect.CUTS_MESSAGES else "all nodes"
    elif count > 1:
        target = f"{count} nodes"
    else:
        target = _name_single_target(fault, observed) if observed.knows_leader else "one node"
    return NeededFault(fault.kind, effect, count, target, fault.place or msgspec.UNSET)


def _name_single_target(fault: FaultLife, observed: Observed) -> str:
    """Return what a fault on one node was aimed at, such as "the leader"."""
    is_chosen_by_load = observed.guesses.get("clients", 0) > observed.guesses.get("peers", 0)
    names = _TARGET_NAMES_BY_LOAD if is_chosen_by_load else _TARGET_NAMES
    match fault.resolved:
        case {"fault": {"target": str(name)}} if name in names:
            return names[name]
    return "one node"


def _had_effect(fault: FaultLife) -> bool:
    """Return whether a fault took hold, or the journal records its effects on nodes.

    The second test is needed because a power cut may never be marked as having taken hold if a
    daemon fails to start after it. A fault that the system never met had no effect, such as a
    partition of nodes that do not talk to each other.
    """
    return (fault.took_hold or bool(fault.recorded)) and not fault.unmet
