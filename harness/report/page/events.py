"""Events other than operations: phases, faults, leaders, notes, traces and logs of nodes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from splitbrain.analysis.node_time import NodeTime
from splitbrain.analysis.trace_events import event_counts, event_of, records_with
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.value import Value
from splitbrain.report.explanation.account import Account
from splitbrain.report.explanation.fault_effect import healing_text, hit_text
from splitbrain.report.glyphs import UNICODE
from splitbrain.report.proof import record_text

RARE = 5
"""Kinds of trace records are shown if they occur at most this often; others are routine."""
LANDMARKS_LIMIT = 2_000
TEXT_LIMIT = 600


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event."""

    time_ns: int | None
    """None if unknown."""
    source: str
    """A node, "fault", "leader" or "harness"."""
    text: str
    kind: str | None = None
    """For trace records, the kind of record; these are drawn at the node."""


def events(account: Account) -> list[Event]:
    """Return all events by time; those without a time come first."""
    evidence = account.evidence
    time = NodeTime(evidence)
    found = [*_of_harness(evidence), *_of_faults(account)]
    found += [Event(time_ns=t.from_ns, source="leader", text=t.text) for t in account.terms]
    for node, trace in (evidence.traces or {}).items():
        found += _of_trace(node, trace, time)
    for source, lines in account.logs.items():
        found += [
            Event(time_ns=line.time_ns, source=source, text=UNICODE.text(line.text, TEXT_LIMIT))
            for line in lines
        ]
    return sorted(found, key=lambda event: -1 if event.time_ns is None else event.time_ns)


def _of_harness(evidence: Evidence) -> Iterator[Event]:
    for _, phase in evidence.phases or ():
        yield Event(time_ns=phase.time_ns, source="harness", text=f"phase {phase.name}")
    for _, note in evidence.notes:
        text = UNICODE.text(note.text, TEXT_LIMIT)
        yield Event(time_ns=note.time_ns, source=note.node or "harness", text=text)


def _of_faults(account: Account) -> Iterator[Event]:
    for fault in account.held:
        text = hit_text(fault, account.leaders_at(fault.earliest_ns), ())
        yield Event(time_ns=fault.at_ns, source="fault", text=UNICODE.text(text, TEXT_LIMIT))
        if fault.healed_ns is not None:
            text = UNICODE.text(healing_text(fault), TEXT_LIMIT)
            yield Event(time_ns=fault.healed_ns, source="fault", text=text)


def _of_trace(node: str, trace: Trace, time: NodeTime) -> Iterator[Event]:
    rare = {kind for kind, count in event_counts(trace).items() if count <= RARE}
    remaining = LANDMARKS_LIMIT
    for record in records_with(trace, rare):
        kind, wall_ns = event_of(record), record.get("wall_ns")
        if isinstance(wall_ns, int) and remaining:
            remaining -= 1
            time_ns = time.of(node, wall_ns)
            filled: dict[str, Value] = {
                name: value for name, value in record.items() if value not in (None, "", [], {})
            }
            yield Event(time_ns=time_ns, source=node, text=record_text(filled), kind=kind)
