"""Converts the wall-clock times of nodes to the run's clock, and dates the lines of their logs.

The run's clock is the controller's monotonic clock, and the epoch is the Unix time at which it
showed 0. A node's clock may be wrong, for example during a clock fault. The run samples that error,
the offset, and `NodeTime` subtracts it.

`log_lines` finds the timestamp ("stamp") of each log line in one of several common formats, and
converts it with a `NodeTime`.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from functools import lru_cache
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.journal import ClockSample

_JITTER_NS = 10**9
"""How far a record may be dated before the previous one, since the threads of a program may write
their records a little out of order."""
_FOREVER_NS = 1 << 61


class Span(NamedTuple):
    """Two times of the run's clock between which something happened."""

    earliest_ns: int
    latest_ns: int


class _Periods(NamedTuple):
    """The periods in which a node's clock had a constant offset, with one item for each."""

    begin_ns: Integers
    end_ns: Integers
    offset_ns: Integers


class NodeTime:
    """Converts times of a node's wall clock to the run's clock, using the measured clock offsets.

    Between two measurements the offset of the first one applies. So records written when a clock
    jumped may be misplaced, which `span` allows for.
    """

    def __init__(self, evidence: Evidence) -> None:
        self._epoch_ns = evidence.epoch_ns
        self.begin_ns = next((phase.time_ns for _, phase in evidence.phases or ()), 0)
        """When the run began."""
        self.begin_wall_ns = (self._epoch_ns or 0) + self.begin_ns
        self._samples: dict[str, list[ClockSample]] = {}
        for _, sample in evidence.clocks or ():
            self._samples.setdefault(sample.node, []).append(sample)

        self._periods: dict[str, _Periods] = {}
        """Has only the nodes whose clocks were wrong at some time."""
        for node, samples in self._samples.items():
            periods = _split_into_periods(samples)
            if periods.offset_ns.any():
                self._periods[node] = periods

    def of(self, node: str, wall_ns: int, since_ns: int | None = None) -> int | None:
        """Return the time on the run's clock in nanoseconds; None if the run recorded no epoch.

        since_ns: a time that is known to be earlier. A clock that was set back shows some times
        twice, and this decides between the two.
        """
        if self._epoch_ns is None:
            return None
        shown_ns = wall_ns - self._epoch_ns
        if node not in self._periods or abs(shown_ns) >= _FOREVER_NS:
            return shown_ns

        # Convert the time with the offset of every period, and choose the result that lies in its
        # own period, or else nearest to it.
        begin, end, offset = self._periods[node]
        candidates_ns = shown_ns - offset
        early_ns, late_ns = begin - candidates_ns, candidates_ns - end
        distances_ns = np.maximum(early_ns, late_ns).clip(min=0)

        # A result before `since_ns` is chosen only if there is no other.
        if since_ns is not None:
            distances_ns[candidates_ns < since_ns - _JITTER_NS] += _FOREVER_NS
        return int(candidates_ns[np.argmin(distances_ns)])

    def span(self, node: str, line: LogLine) -> Span | None:
        """Return the earliest and latest time at which a line may have been written.

        Return None if the line has no time.
        """
        if line.time_ns is None:
            return None
        earliest_ns = latest_ns = line.time_ns
        samples = self._samples[node] if node in self._periods else []
        at = bisect_right(samples, line.time_ns, key=lambda sample: sample.time_ns)
        if 0 < at < len(samples):  # the clock may have changed at any time between these two
            before = samples[at - 1]
            after = samples[at]
            change_ns = abs(after.offset_ns - before.offset_ns)
            earliest_ns = max(before.time_ns, earliest_ns - change_ns)
            latest_ns = min(after.time_ns, latest_ns + change_ns)
        return Span(earliest_ns, latest_ns + line.precision_ns)


def _split_into_periods(samples: Sequence[ClockSample]) -> _Periods:
    """Return the periods between the changes of a node's clock offset.

    An offset that is no larger than the uncertainty of its measurement counts as 0.
    """
    begins_ns = [-_FOREVER_NS]
    offsets_ns = [0]
    for sample in samples:
        offset_ns = sample.offset_ns if abs(sample.offset_ns) > sample.uncertainty_ns else 0
        if offset_ns != offsets_ns[-1]:
            begins_ns.append(sample.time_ns)
            offsets_ns.append(offset_ns)
    return _Periods(
        begin_ns=np.array(begins_ns, np.int64),
        end_ns=np.array([*begins_ns[1:], _FOREVER_NS], np.int64),
        offset_ns=np.array(offsets_ns, np.int64),
    )


LINES_LIMIT = 20_000
"""Number of lines that are read, from the end of the log."""
ZONE_NS = 15 * 60 * 10**9
"""Time zones differ by quarters of an hour."""
STAMP_WITHIN = 60
"""A line's timestamp begins within this many characters, after a process number or in JSON."""

_DAY_NS = 24 * 3600 * 10**9

_TIME = r"(?P<time>[ \d]\d:\d\d:\d\d)(?:[.,](?P<part>\d{1,9}))?"
"""A time of day. Some programs, such as MariaDB, pad the hour with a space."""
_DATE_AND_TIME = re.compile(
    rf"(?P<day>\d{{4}}[-/]\d\d[-/]\d\d|\d\d [A-Z][a-z]{{2}} \d{{4}})[ T]{_TIME}"
    r"(?:Z| ?[+-]\d\d:?\d\d\b| (?:UTC|GMT|[CEW]ES?T|[ECMP][SD]T|[BIJK]ST|[+-][01]\d(?= \[))\b)?"
)
"""Stamps with a date, such as `2026-01-31T12:00:00.123Z` or `31 Jan 2026 12:00:00`."""
_TIME_OF_DAY = re.compile(
    rf"(?:(?P<level>[IWEF])\d{{4}} |\[?(?:[A-Z][a-z]{{2}} +\d\d? |[A-Z]{{4,7}} +\[?)?){_TIME}"
)
"""Stamps without a year, which must begin their line: glog's, syslog's, or only a time."""
_UNIX_TIME = re.compile(
    r'(?:"(?:ts|time|timestamp)": ?|^\[?(?=\d+\.)| at Unix time )'
    r"(?P<seconds>[12]\d{9})(?:\.(?P<part>\d{1,9}))?\b"
)
"""Stamps in seconds since 1970, such as `"ts":1769860800.123`."""
_SIMULATOR_TIME = re.compile(r"(\d{1,9}\.\d{6})\s+")
"""The simulator's stamp, on the run's clock."""
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_STRUCTURED = re.compile(r'["={]')
_AFTER_STAMP = re.compile(r"\]?[\s:,|]*(?:[-*] +)?")
_WORD = re.compile(r"[^\W\d]{3}")
_GLOG_LEVELS = {"I": "", "W": "WARNING ", "E": "ERROR ", "F": "FATAL "}


class LogLine(NamedTuple):
    """A line of a log, without its timestamp."""

    time_ns: int | None
    """On the run's clock. Without a timestamp of its own, the time of the line before it."""
    text: str
    is_dated: bool
    """False if it has no timestamp of its own: it may have been written much later."""
    precision_ns: int = 0
    """How much later than its timestamp the line may have been written, such as a second for
    `12:00:07`. It is 0 if the timestamp has milliseconds or finer digits."""

    @property
    def is_coarse(self) -> bool:
        """Whether its timestamp has only whole seconds."""
        return self.precision_ns >= 10**9


def log_lines(log: Log, time: NodeTime) -> Iterator[LogLine]:
    """Yield the last lines of a log. Its time zone is guessed from the beginning of the run."""
    time_ns: int | None = None
    precision_ns = 0
    lines = log.text.splitlines()
    first_lines = lines
    if log.whole is not None:  # `text` is only the end of a long log, and `whole` has its pieces
        first_lines = next(iter(log.whole), "").splitlines()
    zone_ns = _guess_zone_ns(log.node, map(_remove_colours, first_lines), time)

    # A stamp without a date gets the date that puts it nearest to the stamp before it.
    near_ns = time.begin_wall_ns + zone_ns
    for line in map(_remove_colours, lines[-LINES_LIMIT:]):
        if stamp := _find_stamp(line):
            local_ns = _parse_local_ns(stamp, near_ns)
            if local_ns is not None:
                near_ns = local_ns
                time_ns = time.of(log.node, local_ns - zone_ns, time_ns)
            precision_ns = _precision_ns(stamp)
            yield LogLine(
                time_ns,
                _strip_stamp(stamp, line),
                is_dated=local_ns is not None,
                precision_ns=precision_ns,
            )
        elif seconds := _SIMULATOR_TIME.match(line):
            time_ns = int(float(seconds[1]) * 1e9)
            yield LogLine(time_ns, line[seconds.end() :], is_dated=True)
        elif unix := _UNIX_TIME.search(line, 0, 2 * STAMP_WITHIN):
            time_ns = time.of(log.node, int(unix["seconds"]) * 10**9 + _fraction_ns(unix), time_ns)
            precision_ns = _precision_ns(unix)
            yield LogLine(
                time_ns, _strip_stamp(unix, line), is_dated=True, precision_ns=precision_ns
            )
        else:
            yield LogLine(time_ns, line, is_dated=False, precision_ns=precision_ns)


def _remove_colours(line: str) -> str:
    return _COLOUR.sub("", line)


def _strip_stamp(stamp: re.Match[str], line: str) -> str:
    """Return a line without its stamp, unless that is a field of JSON or of name=value pairs."""
    before = line[: stamp.start()].removesuffix("[")
    if _STRUCTURED.search(line, 0, stamp.end()):
        return line

    # Keep the text before the stamp if it has a word, such as a level, and not just a process id.
    before = f"{before.rstrip()} " if _WORD.search(before) else ""
    after = _AFTER_STAMP.match(line, stamp.end())
    assert after is not None
    level = _GLOG_LEVELS.get(stamp.groupdict().get("level") or "", "")
    return f"{level}{before}{line[after.end() :]}".rstrip()


def _guess_zone_ns(node: str, lines: Iterable[str], time: NodeTime) -> int:
    """Guess a log's offset from UTC, assuming that its first line was written as the run began."""
    times_ns = (
        _parse_local_ns(stamp, time.begin_wall_ns) for line in lines if (stamp := _find_stamp(line))
    )
    first_ns = next((ns for ns in times_ns if ns is not None), None)
    on_run_ns = None if first_ns is None else time.of(node, first_ns)
    return 0 if on_run_ns is None else round((on_run_ns - time.begin_ns) / ZONE_NS) * ZONE_NS


def _find_stamp(line: str) -> re.Match[str] | None:
    return _TIME_OF_DAY.match(line) or _DATE_AND_TIME.search(line, 0, STAMP_WITHIN)


def _parse_local_ns(stamp: re.Match[str], near_ns: int) -> int | None:
    """Parse a stamp as UTC; None if it is invalid. A time of day gets the date nearest near_ns."""
    day = stamp.groupdict().get("day")
    second_ns = _second_ns(day or "1970-01-01", stamp["time"])
    if second_ns is None:
        return None
    days = 0 if day else round((near_ns - second_ns) / _DAY_NS)
    return days * _DAY_NS + second_ns + _fraction_ns(stamp)


def _precision_ns(stamp: re.Match[str]) -> int:
    """Return the unit of a stamp's last digit; 0 if that is a millisecond or less."""
    return {0: 10**9, 1: 10**8, 2: 10**7}.get(len(stamp["part"] or ""), 0)


def _fraction_ns(stamp: re.Match[str]) -> int:
    return int((stamp["part"] or "0").ljust(9, "0"))


@lru_cache(1024)  # log lines come in bursts
def _second_ns(day: str, time: str) -> int | None:
    form = "%d %b %Y" if " " in day else "%Y-%m-%d"
    try:
        moment = datetime.strptime(f"{day.replace('/', '-')} {time} Z", f"{form} %H:%M:%S %z")
    except ValueError:
        return None
    return int(moment.timestamp()) * 10**9
