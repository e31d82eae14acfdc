"""Extends the excuse for an exit after an injected disk error to the lines that announce that exit.

A daemon may rightly give up when its disk fails. It often says so in several lines:

    10  write failed: No space left on device      a *disk error*
    11  Assertion `written > 0' failed             looks like a crash of its own
    12  Aborted (core dumped)                      *excused*, as an abort after a disk error

When line 11 is read, nothing shows yet that it belongs to a deliberate exit. So it becomes a
*match*, a suspected crash, and is dropped only once the whole log has been read.

Lines count as near each other if they are fewer than `ABORT_LINES` apart. An *exit marker* is the
line that splitbrain adds to a log when the daemon exits.
"""

import re
from bisect import bisect_right
from collections import deque
from collections.abc import Collection
from dataclasses import dataclass, field

from splitbrain.checkers.every_run.daemon_exits import Exit
from splitbrain.checkers.every_run.exit_reports import (
    ABORT,
    ABORT_LINES,
    DEFECT,
    LogMatch,
    has_exit_marker,
)
from splitbrain.checkers.every_run.log_patterns import MESSAGE_LINES, is_panic_with_earlier_message
from splitbrain.checkers.every_run.log_report import Report
from splitbrain.checkers.every_run.log_search import Hit

_REASON_LINES = 12
"""A heading such as "BOOT FAILED" may come this many lines before the error that it is about."""
_ASSERTION = re.compile(r"(?i)\bassertion\b.*\bfail")


@dataclass(frozen=True, slots=True)
class _FatalLine:
    """An excused line that shows a process ending: it reports an abort, or led to `next_exit`."""

    line: int
    next_exit: Exit | None
    is_abort: bool


@dataclass(slots=True)
class ExcusedExits:
    """The exits in one log that an injected disk error explains.

    The checker first goes through the whole log, and adds each disk error and each line that a disk
    error has excused. Then it asks `explains` about each remaining match.
    """

    alarming: Collection[str]
    """The patterns of the system's own fatal messages."""
    _disk_error_lines: list[int] = field(default_factory=list)
    _recent_disk_errors: deque[str] = field(default_factory=lambda: deque(maxlen=MESSAGE_LINES))
    """The texts of the latest ones. A panic of Go may repeat the message of one."""
    _fatal_lines: list[_FatalLine] = field(default_factory=list)

    def add_disk_error(self, hit: Hit) -> None:
        """Record a line with an injected error. Lines must be added in order."""
        self._disk_error_lines.append(hit.line_number)
        self._recent_disk_errors.append(hit.text)

    def add_excused_report(self, report: Report) -> None:
        """Record a report that a disk error has excused."""
        # Its line counts like a disk error, so it can in turn excuse the lines after it.
        self.add_disk_error(report.hit)
        is_abort = re.search(ABORT, report.hit.text) is not None
        if is_abort or report.led_to_exit:
            self._fatal_lines.append(_FatalLine(report.hit.line_number, report.next_exit, is_abort))

    def is_deliberate_exit(self, hit: Hit) -> bool:
        """Return whether a line shows the daemon giving up, a few lines after a disk error."""
        if not self._follows_disk_error(hit.line_number) or hit.names_defect:
            return False
        return (
            hit.pattern in self.alarming
            or re.search(ABORT, hit.text) is not None
            or is_panic_with_earlier_message(hit.text, self._recent_disk_errors)
        )

    def explains(self, match: LogMatch) -> bool:
        """Return whether a line only announces one of these exits.

        The system's own fatal messages do, and so does the assertion by which a program aborts.
        Panics and memory errors are never deliberate: they show a bug in handling the disk error.
        """
        nearby_exits = [excused for excused in self._fatal_lines if _belongs_to(match, excused)]
        if not nearby_exits or re.search(DEFECT, match.text):
            return False
        if match.pattern in self.alarming:
            # The disk error may also be named a few lines after the message.
            return self._follows_disk_error(match.line + _REASON_LINES)

        has_aborted = any(excused.is_abort for excused in nearby_exits)
        is_assertion = _ASSERTION.search(match.text) is not None
        return has_aborted and is_assertion and self._follows_disk_error(match.line)

    def _follows_disk_error(self, line: int) -> bool:
        """Return whether a line comes soon after a disk error or an excused line."""
        earlier_count = bisect_right(self._disk_error_lines, line)
        return earlier_count > 0 and line - self._disk_error_lines[earlier_count - 1] < ABORT_LINES


def _belongs_to(match: LogMatch, excused: _FatalLine) -> bool:
    """Return whether a match is near an excused exit, and was written by the same process."""
    if match.next_exit is not excused.next_exit or abs(excused.line - match.line) >= ABORT_LINES:
        return False

    # Unless the exit is marked in the log, a later line may be of the next process.
    return has_exit_marker(excused.next_exit) or match.line < excused.line
