"""Events other than operations: phases, faults, leaders, notes, traces and logs of nodes."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from splitbrain.analysis.node_time import LogLine
from splitbrain.analysis.trace_events import event_counts, event_of
from splitbrain.core.evidence import Trace
from splitbrain.core.leader_notes import is_leader_note
from splitbrain.core.value import Value
from splitbrain.engine.report.explanation.account import Account, Logs
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.fault_events import fault_events
from splitbrain.engine.report.proof import record_text

RARE = 5
"""Kinds of trace records are shown if they occur at most this often; others are routine."""
LANDMARKS_LIMIT = 2_000
"""The most records that are shown of one node's trace."""


def events(account: Account) -> list[Event]:
    """Return all events in order."""
    evidence = account.evidence
    all_events = [*_list_harness_events(account), *(term.beginning for term in account.terms)]
    for fault in account.injected:
        all_events += fault_events(account, fault) if fault.took_hold else ()
    for node, trace in (evidence.traces or {}).items():
        all_events += islice(_list_trace_events(account, node, trace), LANDMARKS_LIMIT)
    for lines in choose_logs(account).values():
        all_events += _list_log_events(lines, account.end_ns)
    return sorted(
        all_events, key=lambda event: (date_event(event), event.source is not Source.NEMESIS)
    )


def choose_logs(account: Account) -> Logs:
    """Return the logs for the page. How the daemons were stopped is no part of a test."""
    return account.logs_before_teardown if account.script_steps else account.logs


def date_event(event: Event) -> int:
    """Return the time at which an event is listed."""
    if event.kind is EventKind.DETAIL and event.shown_ns is not None:
        return event.shown_ns  # a line without a timestamp stays with the one before it
    return event.time_ns


def _list_log_events(lines: Sequence[tuple[LogLine, Event | None]], end_ns: int) -> list[Event]:
    """Return the events of a log. A line without a timestamp may be as late as the next one."""
    log_events = []
    next_ns = end_ns
    for line, event in reversed(lines):
        if event is None:
            continue
        if line.is_dated:
            next_ns = event.latest_ns
            log_events.append(event)
        else:
            latest_ns = max(next_ns, event.latest_ns)
            log_events.append(replace(event, latest_ns=latest_ns, shown_ns=event.latest_ns))
    return log_events[::-1]


def _list_harness_events(account: Account) -> Iterator[Event]:
    evidence = account.evidence
    # The steps of a test take the place of the phases.
    for _, phase in () if account.script_steps else evidence.phases or ():
        yield _make_note_event(phase.time_ns, f"phase {phase.name}", None)
    for _, note in evidence.notes:
        if not is_leader_note(note):  # the terms tell these, where there can be leaders
            yield _make_note_event(note.time_ns, note.text, note.node)


def _make_note_event(time_ns: int, text: str, node: str | None) -> Event:
    return Event(Source.HARNESS, time_ns, time_ns, EventKind.DETAIL, text, node=node)


def _list_trace_events(account: Account, node: str, trace: Trace) -> Iterator[Event]:
    rare = {kind for kind, count in event_counts(trace).items() if count <= RARE}
    for span, record in account.records.list_dated(node, rare):
        filled: dict[str, Value] = {
            name: value for name, value in record.items() if value not in (None, "", [], {})
        }
        text = record_text(filled)
        yield Event(Source.NODE, *span, EventKind.DETAIL, text, node=node, record=event_of(record))
