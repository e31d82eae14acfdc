"""The few log lines that a reader should see first when a test has failed.

No anomaly says where to look, and the very last lines are mostly routine. So lines that differ only
in their numbers are grouped, and the groups are ranked: exits, errors, warnings, and then the rest,
each with the latest first. What daemons logged while they first started ranks lower, since many
complain at every start. Of the earlier tests on a shared cluster, only errors count.
"""

import re
import signal
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf

from splitbrain.analysis.log_levels import Level, guess_level
from splitbrain.analysis.log_text import readable
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.engine.report.durations import NS_PER_MS
from splitbrain.engine.report.explanation.account import Account

LINES_READ = 2000
"""How many lines of each log are considered, counted back from the failure."""
MARGIN_NS = 10 * NS_PER_MS
"""A node often logs a failure just after it has answered. Soon afterwards, faults are healed."""

_EXIT_MARK = re.compile(r"splitbrain: it ended by itself with status (-?\d+)")
_EXITED = "exited by itself"
_RANKS = {"error": 4, "warning": 2, "": 0}
_EXIT_RANK = 6
_START_PENALTY = 3


@dataclass(frozen=True, slots=True)
class LastLine:
    """The latest of some similar log lines. Its texts have to be escaped."""

    time_ns: int | None
    source: str
    """The node, with its daemon if it has several."""
    text: str
    level: Level
    is_of_start: bool
    """Whether such a line was logged before the first step."""
    count: int = 1


def reword_mark(text: str) -> str:
    """Return a log line for a reader: the harness's own marks become plain words, or nothing."""
    if text in (ACTION_MARK, EXPECTED_EXIT_MARK):
        return ""
    mark = _EXIT_MARK.match(text)
    if mark is None:
        return text
    with suppress(ValueError):  # a negative status is the number of a signal
        return f"{_EXITED}: it died of {signal.Signals(-int(mark[1])).name}"
    return f"{_EXITED} with status {mark[1]}"


def choose_last_lines(account: Account, until_ns: int | None, count: int) -> Sequence[LastLine]:
    """Return the most telling lines up to a time, or else up to the teardown, in order of time."""
    from splitbrain.analysis.coverage.behaviour import masked  # noqa: PLC0415 - slow to import

    groups: dict[str, tuple[int, LastLine]] = {}
    own_from_ns = account.test_parts[-1].begin_ns if len(account.test_parts) > 1 else -inf
    for position, line in enumerate(sorted(_list_lines(account, until_ns), key=_date)):
        if _date(line) < own_from_ns and line.level != "error" and not line.is_of_start:
            continue
        # Exits are never grouped across daemons, since it matters which ones are gone.
        form = masked(line.text) + (line.source if line.text.startswith(_EXITED) else "")
        if form in groups:
            _, earlier = groups[form]
            groups[form] = (
                position,
                replace(line, count=earlier.count + 1, is_of_start=earlier.is_of_start),
            )
        else:
            groups[form] = (position, line)

    def rank(group: tuple[int, LastLine]) -> tuple[int, int]:
        position, line = group
        if line.text.startswith(_EXITED):
            return _EXIT_RANK, position
        return _RANKS[line.level] - _START_PENALTY * line.is_of_start, position

    ranked = sorted(groups.values(), key=rank, reverse=True)[:count]
    best = [group for group in ranked if rank(group)[0] >= 0] or ranked
    return [line for _, line in sorted(best, key=lambda group: group[0])]


def _date(line: LastLine) -> float:
    """Return the time by which a line is sorted. One without a timestamp may be the latest."""
    if line.time_ns is None:
        return -inf if line.is_of_start else inf
    return line.time_ns


def _list_lines(account: Account, until_ns: int | None) -> Iterator[LastLine]:
    limit_ns = inf if until_ns is None else until_ns + MARGIN_NS
    has_started = account.evidence.phase_start_ns("main") is not None
    for source, lines in account.logs_before_teardown.items():
        # A line without a timestamp may be much later than the one before it, but not the next.
        of_start = [
            position
            for position, (line, event) in enumerate(lines)
            if has_started and line.is_dated and event and event.earliest_ns < account.origin_ns
        ]
        earlier = [
            (position, line)
            for position, (line, event) in enumerate(lines)
            if event is None or event.earliest_ns <= limit_ns
        ]
        for position, line in earlier[-LINES_READ:]:
            text = readable(line.text)
            is_part_of_stack = text.startswith(("  ", "\t", "Traceback ("))
            if not is_part_of_stack and (words := reword_mark(text)):
                is_of_start = bool(of_start) and position <= of_start[-1]
                time_ns = line.time_ns if line.is_dated else None
                if time_ns is not None and not line.is_coarse:
                    time_ns += line.precision_ns  # so that it comes after its cause
                yield LastLine(time_ns, source, words, guess_level(text), is_of_start)
