"""Finds what daemons logged because the harness stopped them at the end of a run.

Timestamps are not enough: many lines have none, and seem to be as old as the line before them. So
a run records how long each daemon's output was before the first daemon was stopped. A log without
that record ends at its last mention of the signal. Neither applies where a timestamp or the
daemon's own exit shows that a line came earlier.
"""

import re
from collections.abc import Sequence

from splitbrain.analysis.node_time import LogLine
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.facts import Facts

_SIGNAL = re.compile(r"(?i)SIGTERM|signal\W+(?:15|terminated)\b|terminated signal|shutdown request")
_OWN_EXIT = "splitbrain: it ended by itself"
_ROUNDING_NS = 10**6
"""Allows for timestamps that are cut to milliseconds, whose `precision_ns` is 0."""


def teardown_start(log: Log, lines: Sequence[LogLine], evidence: Evidence) -> int:
    """Return the position of the teardown in `lines`, which are the last lines of the log.

    Walk backwards, and move the start to each line that seems to belong to the teardown, until a
    line must precede it. Return `len(lines)` if no line belongs to the teardown.
    """
    stopped_ns = evidence.phase_start_ns("collect")
    start = len(lines)
    if stopped_ns is None:
        return start

    lines_after_stop = _count_lines_after_stop(log, evidence)
    has_passed_signal = False
    for at in reversed(range(len(lines))):
        line = lines[at]
        mentions_signal = _SIGNAL.search(line.text) is not None
        if (line.time_ns or 0) >= stopped_ns:
            is_teardown = True
        elif _proves_being_earlier(line, stopped_ns):
            break
        elif lines_after_stop is None:
            is_teardown = mentions_signal
        else:
            is_teardown = at >= len(lines) - lines_after_stop

        if is_teardown:
            start = at
            has_passed_signal = has_passed_signal or mentions_signal
        elif has_passed_signal:
            break  # this line comes before the signal
    return start


def _proves_being_earlier(line: LogLine, stopped_ns: int) -> bool:
    """Return whether a line reports the daemon's own exit, or is clearly dated before the stop."""
    if line.text.startswith(_OWN_EXIT):
        return True
    latest_ns = (line.time_ns or 0) + line.precision_ns + _ROUNDING_NS
    return line.is_dated and latest_ns < stopped_ns


def _count_lines_after_stop(log: Log, evidence: Evidence) -> int | None:
    """Return by how many lines a log grew during the teardown; None if that was not recorded."""
    lengths = Facts(evidence.facts).log_lengths
    length = lengths.get(f"{log.node}/{log.daemon}") if lengths else None
    if not isinstance(length, int) or log.truncated:
        return None
    return len(log.text.splitlines()) - length
