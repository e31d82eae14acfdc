"""The logs of all nodes from the fault to an anomaly, interleaved with what happened.

A *step* is an event that led to the anomaly: for example a fault, or one of the operations that
show the anomaly (its *proof*). The excerpt covers the *period* from the first fault to the last
step. Both steps and log lines become an `Event`, whose time is known only as a range, from
`earliest_ns` to `latest_ns`.

A log line without a timestamp inherits the time of the line before it. If that time is in the
period, the line keeps its place, and is shown without a time. If it is earlier or unknown, the line
may still have been written in the period, and is listed at the end as "undated".
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf

from splitbrain.analysis.log_text import readable
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import NS_PER_MS
from splitbrain.engine.report.explanation.account import Account, Logs
from splitbrain.engine.report.explanation.event import Event, EventKind, in_order
from splitbrain.engine.report.explanation.proof_steps import proof_steps
from splitbrain.engine.report.explanation.what_happened import what_happened

HEADING = "logs from the fault to the anomaly"
LINES_SHOWN = 200
"""A longer excerpt keeps both its ends: the lines after the fault, and before the anomaly."""
UNDATED_SHOWN = 20
"""How many lines without a known time are shown for each log; the last ones are kept."""
LINE_LIMIT = 2000
MARGIN_NS = 100 * NS_PER_MS
"""Clocks differ a little, and a node often logs a failure just after it has answered."""


@dataclass(frozen=True, slots=True)
class ExcerptRow:
    """A line of a log, a step of what happened, or a remark. Its text has to be escaped."""

    time: str
    source: str
    """The node, with its daemon if it has several; empty for steps and remarks."""
    text: str
    kind: EventKind | None = None
    """The kind of a step; None for a line of a log."""


def log_excerpt(account: Account, anomaly: Anomaly) -> Sequence[ExcerptRow]:
    """Return the log lines during an anomaly, and its steps; nothing if there are no lines.

    account: the records of the run, from which the steps and the logs are taken.
    """
    steps = what_happened(account, anomaly) or proof_steps(account, anomaly)
    steps = [step for step in steps if step.kind is not EventKind.REMARK]
    if not steps:
        return ()

    from_ns, until_ns = _find_period(steps)
    # Each log is a list of pairs: a line, and its event, which is None if its time is unknown.
    logs = account.logs_before_teardown
    lines_in_period = [
        (line, event)
        for lines in logs.values()
        for line, event in lines
        if event is not None and from_ns <= event.latest_ns and event.earliest_ns <= until_ns
    ]
    log_events = in_order(event for _, event in lines_in_period)

    # A step may be printed with a single time, `shown_ns`. If it overlaps a log line, that would
    # suggest an order which is not known, so its whole range is printed instead.
    steps = [
        replace(step, shown_ns=None) if _overlaps(step, log_events) else step for step in steps
    ]
    ids_without_timestamp = {id(event) for line, event in lines_in_period if not line.is_dated}
    undated_rows = [*_list_undated_rows(logs, from_ns)]
    if not log_events and not undated_rows:
        return ()

    def make_row(event: Event) -> ExcerptRow:
        time = "" if id(event) in ids_without_timestamp else account.when(event)
        if event.kind is EventKind.DETAIL:  # a log line
            return ExcerptRow(time, event.node or "", event.text)
        return ExcerptRow(time, "", event.text, event.kind)

    events = in_order([*steps, *_cut_middle(log_events)])
    return [*map(make_row, events), *undated_rows]


def _find_period(steps: Sequence[Event]) -> tuple[int, float]:
    """Return the period from the first fault, or else from the proof, to the last step."""
    fault_starts_ns = [step.fault.earliest_ns for step in steps if step.fault]
    proof_starts_ns = [step.earliest_ns for step in steps if step.kind is EventKind.PROOF]
    from_ns = min(fault_starts_ns or proof_starts_ns) - MARGIN_NS
    if not proof_starts_ns:
        return from_ns, inf  # it is not known when the anomaly was complete
    return from_ns, steps[-1].time_ns + MARGIN_NS


def _cut_middle(log_events: Sequence[Event]) -> Sequence[Event]:
    """Replace the middle of a long excerpt by a remark that counts its lines."""
    left_out = len(log_events) - LINES_SHOWN
    if left_out <= 0:
        return log_events

    half = LINES_SHOWN // 2
    text = f"({left_out:,} lines are left out; see logs/ in the run)"
    remark = replace(log_events[half], kind=EventKind.REMARK, text=text)
    return [*log_events[:half], remark, *log_events[-half:]]


def _overlaps(step: Event, lines: Sequence[Event]) -> bool:
    return any(
        step.earliest_ns < line.latest_ns and line.earliest_ns < step.latest_ns for line in lines
    )


def _list_undated_rows(logs: Logs, from_ns: int) -> Iterator[ExcerptRow]:
    """Yield the lines without a timestamp that may have been written in the period.

    These follow the last timestamp before the period, and so inherit a time outside it. But they
    can have been written at any time until the next line that has a timestamp.
    """
    for source, lines in logs.items():
        since_last_timestamp: list[str] = []
        for line, event in lines:
            if event is not None and event.latest_ns >= from_ns:
                break
            if line.is_dated:
                since_last_timestamp.clear()
            else:
                since_last_timestamp.append(readable(line.text))
        if len(since_last_timestamp) > UNDATED_SHOWN:
            yield ExcerptRow("", "", f"(the last {UNDATED_SHOWN} undated lines of {source})")
        yield from (
            ExcerptRow("undated", source, text) for text in since_last_timestamp[-UNDATED_SHOWN:]
        )
