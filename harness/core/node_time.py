"""Conversion of a node's wall-clock times to the run's clock."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import lru_cache

import numpy as np

from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence, Log

_JITTER_NS = 10**9
"""Threads of a program may write their records a little out of order."""
_FOREVER_NS = 1 << 61


class NodeTime:
    """Converts times of a node's wall clock to the run's clock, using the measured clock offsets.

    Between two measurements the offset of the first one applies. So records written when a clock
    jumped may be slightly misplaced.
    """

    def __init__(self, evidence: Evidence) -> None:
        self._epoch_ns = evidence.epoch_ns
        self.begin_ns = next((phase.time_ns for _, phase in evidence.phases or ()), 0)
        """When the run began."""
        periods: dict[str, list[tuple[int, int]]] = {}
        for _, sample in evidence.clocks or ():
            is_off = abs(sample.offset_ns) > sample.uncertainty_ns
            offset_ns = sample.offset_ns if is_off else 0
            found = periods.setdefault(sample.node, [(-_FOREVER_NS, 0)])
            if offset_ns != found[-1][1]:
                found.append((sample.time_ns, offset_ns))
        self._periods = {
            node: _with_ends(found) for node, found in periods.items() if len(found) > 1
        }
        """Of nodes whose clocks were off: begin, end and offset of each period."""

    def of(self, node: str, wall_ns: int, since_ns: int | None = None) -> int | None:
        """Return the time on the run's clock in nanoseconds; None if the run recorded no epoch.

        since_ns: a time before it, if one is known. A clock that was set back shows times twice.
        """
        if self._epoch_ns is None:
            return None
        shown_ns = wall_ns - self._epoch_ns
        if node not in self._periods or abs(shown_ns) >= _FOREVER_NS:
            return shown_ns
        begin, end, offset = self._periods[node]
        at = shown_ns - offset
        outside = np.maximum(np.maximum(begin - at, at - end), 0)
        if since_ns is not None:
            outside[at < since_ns - _JITTER_NS] += _FOREVER_NS
        return int(at[np.argmin(outside)])


def _with_ends(periods: Sequence[tuple[int, int]]) -> Integers:
    begin, offset = np.array(periods, np.int64).T
    return np.array([begin, np.append(begin[1:], _FOREVER_NS), offset])


LINES_LIMIT = 20_000
"""Number of lines that are read, from the end of the log."""
ZONE_NS = 15 * 60 * 10**9
"""Time zones differ by quarters of an hour."""
STAMP_WITHIN = 60
"""A line's timestamp begins within this many characters, after a process number or in JSON."""

_STAMP = re.compile(
    r"(?P<day>\d{4}[-/]\d\d[-/]\d\d|\d\d [A-Z][a-z]{2} \d{4})[ T](?P<time>\d\d:\d\d:\d\d)"
    r"(?:[.,](?P<part>\d{1,9}))?(?:Z|[+-]\d\d:?\d\d| UTC)?\W*"
)
_WORD = re.compile(r"\w")
_SECONDS = re.compile(r"(\d{1,9}\.\d{6})\s+")


def dated_lines(log: Log, time: NodeTime) -> Iterator[tuple[int | None, str]]:
    """Yield the last lines with their times on the run's clock, without their leading timestamps.

    A line without a timestamp has the time of the line before it, None if there is none. The time
    zone of the log is guessed from the beginning of the run.
    """
    time_ns: int | None = None
    lines = log.text.splitlines()
    first_lines = lines if log.whole is None else next(iter(log.whole), "").splitlines()
    zone_ns = _zone_ns(log.node, first_lines, time)
    for line in lines[-LINES_LIMIT:]:
        text = line
        if stamp := _stamp(line):
            wall_ns = _wall_ns(stamp)
            time_ns = time_ns if wall_ns is None else time.of(log.node, wall_ns - zone_ns, time_ns)
            text = line if _WORD.search(line, 0, stamp.start()) else line[stamp.end() :]
        elif seconds := _SECONDS.match(line):
            time_ns, text = int(float(seconds[1]) * 1e9), line[seconds.end() :]
        yield time_ns, text


def _zone_ns(node: str, lines: Sequence[str], time: NodeTime) -> int:
    """Guess a log's offset from UTC, assuming that its first line was written as the run began."""
    stamps = (stamp for line in lines if (stamp := _stamp(line)))
    first_ns = next((ns for stamp in stamps if (ns := _wall_ns(stamp)) is not None), None)
    shown_ns = None if first_ns is None else time.of(node, first_ns)
    return 0 if shown_ns is None else round((shown_ns - time.begin_ns) / ZONE_NS) * ZONE_NS


def _stamp(line: str) -> re.Match[str] | None:
    return _STAMP.search(line, 0, STAMP_WITHIN)


def _wall_ns(stamp: re.Match[str]) -> int | None:
    """Parse a date and time as UTC; return None if they are invalid."""
    second_ns = _second_ns(stamp["day"], stamp["time"])
    return None if second_ns is None else second_ns + int((stamp["part"] or "0").ljust(9, "0"))


@lru_cache(1024)  # log lines come in bursts
def _second_ns(day: str, time: str) -> int | None:
    form = "%d %b %Y" if " " in day else "%Y-%m-%d"
    try:
        moment = datetime.strptime(f"{day.replace('/', '-')} {time} Z", f"{form} %H:%M:%S %z")
    except ValueError:
        return None
    return int(moment.timestamp()) * 10**9
