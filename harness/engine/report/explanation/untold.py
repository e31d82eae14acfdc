"""Writes the remarks about what the story of an anomaly leaves out.

A *step* is one line of the story, and whatever no step shows is *untold*. A *suspect* is a fault
that may have caused the anomaly.
"""

from collections.abc import Sequence
from math import inf

from splitbrain.core.fault_history import FaultLife
from splitbrain.engine.report.explanation.event import Event
from splitbrain.engine.report.explanation.fault_effect import fault_name
from splitbrain.engine.report.explanation.leader_steps import count_untold_leader_changes
from splitbrain.engine.report.explanation.surroundings import Surroundings


def name_later_fault(around: Surroundings) -> str:
    """Name the first fault if the proof was complete before any was even attempted."""
    account = around.account
    if not account.held or any(fault.earliest_ns <= around.until_ns for fault in account.faults):
        return ""
    return f"the first fault came only later: {account.fault_text(account.held[0])}"


def name_untold_suspects(around: Surroundings, steps: Sequence[Event]) -> str:
    """Name the suspected faults that are not among the steps; empty if all are."""
    told = {step.fault.id for step in steps if step.fault}
    untold = [fault for fault in around.suspects if fault.id not in told]
    if not untold:
        return ""

    simultaneous = _find_simultaneous_suspects(around, told)
    names = [f"{fault_name(fault)} at the same time" for fault in simultaneous]
    names += [around.account.fault_text(fault) for fault in untold if fault not in simultaneous]
    label = "also suspected" if len(untold) < len(around.suspects) else "suspected"
    return f"{label}: {', '.join(names)}"


def _find_simultaneous_suspects(around: Surroundings, shown_ids: set[str]) -> Sequence[FaultLife]:
    """Return the suspects that a story leaves out, although they overlap a fault that it shows.

    Without them, a system that lost two nodes at once would seem to have failed for one.
    """
    periods = [
        (fault.earliest_ns, fault.healed_ns or inf)
        for fault in around.faults
        if fault.id in shown_ids
    ]
    return [
        fault
        for fault in around.suspects
        if fault.id not in shown_ids and any(fault.overlaps(*period) for period in periods)
    ]


def count_left_out(around: Surroundings, steps: Sequence[Event]) -> str:
    """Count what came before the anomaly and is not among the steps; empty if nothing is."""
    # Suspects are always named, in a step or in a remark.
    named_ids = {step.fault.id for step in steps if step.fault}
    named_ids |= {fault.id for fault in around.suspects}
    faults = sum(fault.id not in named_ids for fault in around.faults)
    exits = sum(event not in steps for event in around.exits)

    told_indexes = {step.operation.invoke_index for step in steps if step.operation}
    operations = sum(item.invoke_index not in told_indexes for item in around.anomaly.operations)

    records = sum(isinstance(item, dict) and "event" in item for item in around.anomaly.evidence)
    told_records = sum(step.record is not None for step in steps)

    parts = []
    for count, singular, plural in (
        (faults, "fault", "faults"),
        (exits, "exit", "exits"),
        (count_untold_leader_changes(around, steps), "change of leader", "changes of leader"),
        (operations, "operation of the proof", "operations of the proof"),
        (records - told_records, "record of the proof", "records of the proof"),
    ):
        if count:
            parts.append(f"{count:,} {plural if count > 1 else singular}")
    return f"not shown: {', '.join(parts)}" if parts else ""
