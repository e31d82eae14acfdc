"""When daemons were seen to exit, and to run again after a fault had ended them.

That a fault was healed does not mean that its nodes are up: a daemon may fail to start, or another
fault may hold it down. A node ran when it wrote to its trace or its log.
"""

import re
from collections.abc import Iterator
from itertools import chain

from splitbrain.analysis.node_time import NodeTime, Span, log_lines
from splitbrain.core.evidence import Evidence
from splitbrain.engine.report.durations import NS_PER_MS, NS_PER_S
from splitbrain.engine.report.explanation.event import Event, EventKind, Source
from splitbrain.engine.report.explanation.node_records import NodeRecords

_EXIT = re.compile(
    r"splitbrain: it ended by itself with status -?\d+ at Unix time (?P<unix>\d{1,11}\.\d+)"
    r"|^(?P<simulated>\d{1,9}\.\d{6}) the node ends by itself",
    re.MULTILINE,
)
OUR_MARKS = ("splitbrain: ", "the node ends by itself")
"""Texts that the harness writes into a log. They do not show that the daemon was running."""


def exits(evidence: Evidence, records: NodeRecords) -> Iterator[Event]:
    """Yield the exits that no fault had ordered, which the harness marks in the logs."""
    for log in evidence.logs or ():
        for mark in _EXIT.finditer(log.text) if " by itself" in log.text else ():
            stamp_ns = round(float(mark["unix"] or mark["simulated"]) * NS_PER_S)
            time_ns = records.of_true_clock(log.node, stamp_ns) if mark["unix"] else stamp_ns
            if time_ns is not None:
                yield exit_event(log.node, log.daemon, time_ns)


def exit_event(node: str, daemon: str, time_ns: int) -> Event:
    """Return the exit of a daemon. Its time is rounded to milliseconds, as its mark is."""
    time_ns = round(time_ns / NS_PER_MS) * NS_PER_MS
    text = f"{daemon} on {node} exited"
    return Event(Source.NODE, time_ns, time_ns, EventKind.PROOF, text, node=node)


def signs_of_life(evidence: Evidence, records: NodeRecords, node: str) -> list[Span]:
    """Return, in order, when a node recorded its start or logged a line."""
    spans = [span for span, _ in records.list_dated(node, ["boot"])]

    # The timestamps of a node whose clock a fault has changed cannot be trusted.
    if node not in records.skewed:
        time = NodeTime(evidence)
        logs = (log_lines(log, time) for log in evidence.logs or () if log.node == node)
        for line in chain.from_iterable(logs):
            is_ours = any(mark in line.text for mark in OUR_MARKS)
            if line.is_dated and not is_ours and (span := time.span(node, line)):
                spans.append(span)
    return sorted(spans)
