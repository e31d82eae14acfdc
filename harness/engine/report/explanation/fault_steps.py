"""Ranks the faults around an anomaly, and turns them into steps.

A *step* is an `Event`, one line in the story of an anomaly. It happened between its `earliest_ns`
and `latest_ns`, and is sorted by `time_ns`, which is one of the two.

A *suspect* is a fault that may have caused the anomaly, and a *witness* is a node that showed the
anomaly. The order of importance is:

    main faults    the likeliest suspect, the likeliest fault on a witness, the other suspects
    minor faults   further faults on witnesses, then any fault during the proof
"""

from collections.abc import Sequence
from dataclasses import replace
from math import inf

from splitbrain.analysis.suspects import suspects_of
from splitbrain.core.fault_history import FaultLife
from splitbrain.engine.report.explanation.event import Event
from splitbrain.engine.report.explanation.fault_events import fault_events, pause_event
from splitbrain.engine.report.explanation.surroundings import Surroundings

WITNESS_FAULTS_SHOWN = 3
"""How many faults on the nodes that showed the anomaly are given priority."""


def rank_faults(around: Surroundings) -> tuple[list[FaultLife], list[FaultLife]]:
    """Return the main faults and the minor faults, each with the most important first."""
    on_witnesses = _rank_faults_on_witnesses(around)
    main_faults = _drop_repeats([*around.suspects[:1], *on_witnesses[:1], *around.suspects])

    main_ids = {fault.id for fault in main_faults}
    candidates = _drop_repeats([*on_witnesses, *_rank_faults_during_proof(around)])
    minor_faults = [fault for fault in candidates if fault.id not in main_ids]
    return main_faults, minor_faults


def _drop_repeats(faults: Sequence[FaultLife]) -> list[FaultLife]:
    return list({fault.id: fault for fault in faults}.values())


def _rank_faults_on_witnesses(around: Surroundings) -> Sequence[FaultLife]:
    """Return the few likeliest faults on the nodes that showed the anomaly."""
    witnesses = _find_witnesses(around)
    faults = [fault for fault in around.faults if not witnesses.isdisjoint(fault.nodes)]
    operations = tuple(step.operation for step in around.proof if step.operation)
    if operations:
        suspects = suspects_of(replace(around.anomaly, operations=operations), faults)
        faults = [suspect.fault for suspect in suspects] or faults
    elif around.proof:
        faults.reverse()  # the latest first
    else:
        # There is no proof whose time could rank the faults. Prefer those that hit few other
        # nodes, as they explain best why only these nodes show the anomaly.
        faults.sort(key=lambda fault: (len({*fault.nodes} - witnesses), -fault.earliest_ns))
    return faults[:WITNESS_FAULTS_SHOWN]


def _find_witnesses(around: Surroundings) -> frozenset[str]:
    """Return the node of the proof's last step, or without steps all nodes of the anomaly."""
    if not around.proof:
        return around.involved_nodes
    last = around.proof[-1]
    node = last.operation.node if last.operation else last.node
    return frozenset([node] if node else [])


def _rank_faults_during_proof(around: Surroundings) -> Sequence[FaultLife]:
    """Return the faults during the proof, first those at its beginning and near its end."""
    if not around.proof:
        return ()
    first = around.proof[0]
    last = around.proof[-1]
    before_last = around.proof[-2] if len(around.proof) > 1 else last

    def is_only_in_middle(fault: FaultLife) -> bool:
        is_at_beginning = fault.overlaps(first.earliest_ns, first.latest_ns)
        is_near_end = fault.overlaps(before_last.time_ns, last.time_ns)
        return not (is_at_beginning or is_near_end)

    suspect_ids = {fault.id for fault in around.suspects}
    during_proof = [
        fault
        for fault in around.faults
        if fault.id not in suspect_ids and fault.overlaps(first.earliest_ns, last.time_ns)
    ]
    return sorted(during_proof, key=is_only_in_middle)


def build_fault_steps(around: Surroundings, fault: FaultLife) -> Sequence[Event]:
    """Return the steps for a fault's injection, and for its end unless the anomaly came first.

    A fault that paused threads is represented by its most suspicious pause.
    """
    pauses = [
        pause
        for pause in around.pauses
        if pause.fault == fault.id and pause.time_ns < around.until_ns
    ]
    if pauses:
        return [pause_event(fault, pauses)]
    injection, *ending = fault_events(around.account, fault, around.involved_nodes)

    # Leave out a restart that the proof already shows as a "boot" record.
    starts = [(step.earliest_ns, step.latest_ns) for step in around.proof if step.record == "boot"]
    ending = [step for step in ending if (step.earliest_ns, step.latest_ns) not in starts]
    # `healing_ns` is when the healing began, and `healed_ns` when it was complete.
    was_healing = (fault.healing_ns or inf) <= around.until_ns
    return [
        injection,
        *(step for step in ending if was_healing or step.earliest_ns <= around.until_ns),
    ]
