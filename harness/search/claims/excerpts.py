"""The text files in a folder for maintainers: the transcript, and the logs around the failure.

The folder is a bug report for the maintainers of the tested system. The transcript lists the
operations that prove an anomaly, and the faults that took hold. Both kinds of file give times in
seconds since the load began, so that they can be read side by side. An `Account` is the run's
evidence together with its faults.
"""

import json
from collections.abc import Iterator, Sequence
from math import inf

from splitbrain.analysis.node_time import LogLine, NodeTime, Span, log_lines
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import span_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.clues import window_of
from splitbrain.engine.report.explanation.event import EventKind
from splitbrain.engine.report.explanation.fault_events import fault_events
from splitbrain.engine.report.safe_text import safe

BEFORE_NS = 2 * 10**9
AFTER_NS = 10**9
"""How much of the logs before the suspected fault, and after the anomaly, is included."""
LINES_LIMIT = 2_000
_TIME_COLUMN_WIDTH = 11


def transcript(account: Account, anomaly: Anomaly) -> str:
    """Return requests, answers and faults in the order of their times, one a line."""
    lines: list[tuple[int, str]] = []
    # `narrowed` has the operations that point to the cause, such as the last read that saw a lost
    # element. Some may be in the proof too, so `by_index` removes duplicates.
    operations = (*anomaly.operations, *account.narrowed(anomaly).operations)
    by_index = {operation.invoke_index: operation for operation in operations}
    for operation in by_index.values():
        sent = {"key": operation.key, "argument": operation.argument}
        sent = {name: value for name, value in sent.items() if value is not None}
        # Write an arrow only if the node is known to be the server that got the request.
        link = "->" if account.evidence.knows_servers else "of"
        request = (
            f"client {operation.process} {link} {operation.node}: {operation.f} {json.dumps(sent)}"
        )
        lines.append((operation.start_ns, request))
        if operation.end_ns is not None:
            answer = json.dumps(operation.result) if operation.error is None else operation.error
            applied = "" if operation.applied else ", not applied"
            lines.append(
                (operation.end_ns, f"{request}: {operation.outcome.value}{applied}, {answer}")
            )

    for fault in account.held:
        for event in fault_events(account, fault):
            is_injection = event.kind is EventKind.FAULT
            head = (
                f"FAULT {fault.kind} on {', '.join(fault.nodes)}"
                if is_injection
                else f"HEALED {fault.kind}"
            )
            lines.append((event.time_ns, f"{head}: {event.text} (at {account.when(event)})"))
    return "".join(f"{_format_time(account, ns)}  {safe(text)}\n" for ns, text in sorted(lines))


def log_excerpts(account: Account, anomaly: Anomaly) -> Iterator[tuple[str, str]]:
    """Yield a name for each log, and its lines from the suspected fault to the anomaly."""
    window = window_of(account.narrowed(anomaly), account.faults)
    # A start at infinity means that neither a fault nor the proof gives a time. The logs are then
    # taken from their beginning.
    from_ns = window.from_ns - BEFORE_NS if window.from_ns < inf else -inf
    node_time = NodeTime(account.evidence)  # converts the nodes' timestamps to the run's clock
    for log in account.evidence.logs or ():
        nearby_lines = _select_period(
            [*log_lines(log, node_time)], from_ns, window.until_ns + AFTER_NS
        )
        lines = []
        for line in nearby_lines:
            span = node_time.span(log.node, line) if line.is_dated else None
            lines.append(f"{_format_span(account, span)}  {line.text}")
        hint = "the whole log is in run/logs"
        if len(lines) > LINES_LIMIT:
            half = LINES_LIMIT // 2
            lines[half:-half] = [f"[{len(lines) - LINES_LIMIT:,} lines are left out; {hint}]"]
        text = "\n".join(lines or [f"[nothing was logged at that time; {hint}]"])
        yield f"{log.node}-{log.daemon}.log", f"{text}\n"


def _select_period(lines: Sequence[LogLine], from_ns: float, until_ns: float) -> Sequence[LogLine]:
    """Return the lines of a period, with all undated ones that may belong to it.

    A line is dated if it has a timestamp of its own. The excerpt starts after the last dated line
    before the period, and stops at the first dated line after the period.
    """
    times_by_position = {
        position: line.time_ns or 0 for position, line in enumerate(lines) if line.is_dated
    }
    dated = times_by_position.items()
    too_early = [position for position, time_ns in dated if time_ns < from_ns]
    in_period = [position for position, time_ns in dated if from_ns <= time_ns <= until_ns]
    too_late = [position for position, time_ns in dated if time_ns > until_ns]

    # If the clock has jumped, other lines lie between those of the period. Do not cut there.
    if in_period:
        too_early = [position for position in too_early if position < in_period[0]]
        too_late = [position for position in too_late if position > in_period[-1]]

    begin = too_early[-1] + 1 if too_early else 0
    end = next((position for position in too_late if position >= begin), len(lines))
    return lines[begin:end]


def _format_span(account: Account, span: Span | None) -> str:
    """Return the time column of a log line: when it may have been written, or blanks."""
    text = "" if span is None else span_text(*(time_ns - account.origin_ns for time_ns in span))
    return text.rjust(_TIME_COLUMN_WIDTH)


def _format_time(account: Account, time_ns: int) -> str:
    return f"{(time_ns - account.origin_ns) / 1e9:9.3f} s"
