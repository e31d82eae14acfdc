"""The logs of all nodes from the fault to an anomaly, interleaved with what happened."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import inf

from splitbrain.core.verdict import Anomaly
from splitbrain.report.durations import NS_PER_MS
from splitbrain.report.explanation.account import Account
from splitbrain.report.explanation.what_happened import StepKind, proof_steps, what_happened

HEADING = "logs from the fault to the anomaly"
LINES_SHOWN = 200
"""Of more lines the first and the last half are shown: after the fault, and before the anomaly."""
UNDATED_SHOWN = 20
"""So many of the last lines of each log whose lines cannot be placed in time."""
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
    kind: StepKind | None = None
    """That of a step."""


def log_excerpt(account: Account, anomaly: Anomaly) -> Sequence[ExcerptRow]:
    """Return the log lines during an anomaly, and its steps; nothing if there are no lines."""
    steps = what_happened(account, anomaly) or proof_steps(account, anomaly)
    if not steps:
        return ()
    starts_ns = [step.fault.earliest_ns for step in steps if step.fault]
    starts_ns = starts_ns or [step.time_ns for step in steps if step.kind is StepKind.PROOF]
    from_ns = min(starts_ns) - MARGIN_NS
    is_complete = any(step.kind is StepKind.PROOF for step in steps)
    until_ns = steps[-1].time_ns + MARGIN_NS if is_complete else inf
    dated = [
        (line.time_ns, ExcerptRow(account.moment(line.time_ns), source, line.text))
        for source, lines in account.logs.items()
        for line in lines
        if line.time_ns is not None and from_ns <= line.time_ns <= until_ns
    ]
    undated = [*_undated(account, from_ns)]
    if not dated and not undated:
        return ()
    dated.sort(key=lambda item: item[0])
    if (left_out := len(dated) - LINES_SHOWN) > 0:
        half = LINES_SHOWN // 2
        remark = ExcerptRow("", "", f"({left_out:,} lines are left out; see logs/ in the run)")
        dated[half:-half] = [(dated[half][0], remark)]
    told = [(s.time_ns, ExcerptRow(account.moment(s.time_ns), "", s.text, s.kind)) for s in steps]
    return [*(row for _, row in sorted([*told, *dated], key=lambda item: item[0])), *undated]


def _undated(account: Account, from_ns: int) -> Iterator[ExcerptRow]:
    """Yield lines that may be of the period, although the time given to them is not in it.

    A line without a timestamp can have been written at any time before the next one that has one.
    """
    for source, lines in account.logs.items():
        doubtful: list[str] = []
        for line in lines:
            if line.time_ns is not None and line.time_ns >= from_ns:
                break
            if line.is_dated:
                doubtful.clear()
            else:
                doubtful.append(line.text)
        if len(doubtful) > UNDATED_SHOWN:
            yield ExcerptRow("", "", f"(the last {UNDATED_SHOWN} undated lines of {source})")
        yield from (ExcerptRow("undated", source, text) for text in doubtful[-UNDATED_SHOWN:])
