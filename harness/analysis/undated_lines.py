"""Dates the log lines that have no timestamp, by when their log was seen to grow."""

from bisect import bisect_right
from collections.abc import Sequence

from splitbrain.analysis.node_time import LogLine, Span


def date_by_growth(
    lines: Sequence[LogLine], first_index: int, growth: Sequence[tuple[int, Span]]
) -> list[LogLine]:
    """Return the lines with the times that can be added. They stay in order of time.

    first_index: the position of the first of them in their log.
    growth: how many lines the log had, each time that it was seen to have grown.
    """
    counts = [count for count, _ in growth]
    dated: list[LogLine] = []
    previous_ns: int | None = None
    for index, line in enumerate(lines, first_index):
        at = bisect_right(counts, index)
        if line.is_dated:
            dated.append(line)
        elif at == len(growth):
            dated.append(line._replace(time_ns=previous_ns))
        else:
            earliest_ns, latest_ns = growth[at][1]
            time_ns = earliest_ns if previous_ns is None else max(earliest_ns, previous_ns)
            precision_ns = max(0, latest_ns - time_ns)
            dated.append(LogLine(time_ns, line.text, is_dated=True, precision_ns=precision_ns))
        previous_ns = dated[-1].time_ns

    # No line was written after the next one that has a timestamp.
    next_ns = None
    for position in reversed(range(len(lines))):
        line = dated[position]
        if lines[position].is_dated and line.time_ns is not None:
            next_ns = line.time_ns + line.precision_ns
        elif line.is_dated and line.time_ns is not None and next_ns is not None:
            latest_ns = min(line.time_ns + line.precision_ns, next_ns)
            time_ns = min(line.time_ns, latest_ns)
            dated[position] = line._replace(time_ns=time_ns, precision_ns=latest_ns - time_ns)
    return dated
