"""Reads the report at a suspicious line of a log, and finds out whether it ended the daemon.

A *hit* is a line that matches a crash pattern, and a *report* is the message or stack trace that
begins there. A log spans all restarts of a daemon, so the next exit may have nothing to do with a
report. Usually a report *led to* that exit only if it is among the last few messages before it.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from splitbrain.checkers.every_run.crash_reports import Crash, read_crash
from splitbrain.checkers.every_run.daemon_exits import Exit
from splitbrain.checkers.every_run.damage_reports import TEXT_SHOWN
from splitbrain.checkers.every_run.exit_reports import ABORT_LINES
from splitbrain.checkers.every_run.log_messages import (
    LINE_LIMIT,
    strip_prefix,
    strip_report_prefixes,
)
from splitbrain.checkers.every_run.log_patterns import is_built_in
from splitbrain.checkers.every_run.log_search import Hit
from splitbrain.checkers.every_run.stack_frames import parse_logged_stack
from splitbrain.checkers.every_run.stack_traces import PYTHON_HEADER
from splitbrain.core.evidence import Log

IN_MAIN_THREAD = re.compile(r"""thread ["']main["']|, in <module>$""")
_PANIC_STATUSES = (101, -6, 134)
"""A Rust program that panics exits with 101, or aborts: SIGABRT is -6, or 134 from a shell."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The report that begins at a hit, before it is judged."""

    hit: Hit
    lines: Sequence[str]
    """The lines from the hit on, which may reach beyond the report, without the logger's prefixes
    such as timestamps. The first line may still have its prefix; see `read_report`."""
    crash: Crash
    """The parsed report: its message, its stack frames, and its `length` in lines."""
    last_line: int
    """The number of the line in the log at which the report ends."""
    next_exit: Exit | None
    led_to_exit: bool
    """Whether the report led to `next_exit`."""

    def summarise_exception(self) -> str:
        """Return the location and the exception of a Python traceback, or "" for other reports."""
        return summarise_traceback(self.lines[1:]) if PYTHON_HEADER.match(self.lines[0]) else ""


def read_report(hit: Hit, exits: Sequence[Exit]) -> Report:
    """Return the report that begins at a hit. exits: all exits in its log, in order."""
    lines = strip_report_prefixes(hit.raw_lines)
    # A line in which a shell or a parent process reports a signal has no stack frames. Take
    # them from the previous line, where splitbrain may have logged the stack.
    crash = read_crash(hit.raw_lines).with_fallback_frames(parse_logged_stack(hit.previous_line))
    last_line = hit.line_number + crash.length - 1
    next_exit = next((ending for ending in exits if ending.line >= hit.line_number), None)
    led_to_exit = next_exit is not None and _leads_to(next_exit, lines, hit.line_number, last_line)

    # `lines[0]` is matched against patterns again later. Restore its prefix, since the match
    # may lie there. The exception is a built-in pattern that begins with "^", which would not
    # match behind a prefix.
    needs_start_of_line = is_built_in(hit.pattern) and hit.pattern.startswith("^")
    if not needs_start_of_line:
        lines[0] = hit.text
    return Report(
        hit=hit,
        lines=lines,
        crash=crash,
        last_line=last_line,
        next_exit=next_exit,
        led_to_exit=led_to_exit,
    )


def _leads_to(ending: Exit, lines: Sequence[str], first_line: int, last_line: int) -> bool:
    """Return whether a report made its daemon exit. lines: those from its first line on.

    These line numbers of the log are compared:

        first_line, last_line      where the report begins and ends
        ending.last_messages_line  where the last few messages before the exit begin
        ending.line                where the daemon exited
    """
    # The usual case: the report is among the last messages before the exit.
    if last_line >= ending.last_messages_line:
        return True

    # An earlier report is blamed only if it is near an exit whose status was recorded.
    if ending.status is None or ending.last_messages_line - last_line > ABORT_LINES:
        return False

    # Other lines lie between the report and the exit, as when a program logs its shutdown. Blame
    # the report only if none of those lines is a panic or an error in the main thread. The report
    # itself must be a Rust panic with a matching exit status, or come from the main thread.
    lines_between = lines[last_line - first_line + 1 : ending.line - first_line]
    if any("panicked at" in line or IN_MAIN_THREAD.search(line) for line in lines_between):
        return False
    if "panicked at" in lines[0] and ending.status in _PANIC_STATUSES:
        return True
    return IN_MAIN_THREAD.search(lines[0]) is not None


def summarise_traceback(lines: Sequence[str]) -> str:
    """Return the last location and the exception of a traceback, or "" if it has no end."""
    location = ""
    for raw_line in lines:
        line = raw_line.removeprefix("  | ")  # prefix of an exception group
        if line.startswith("  File "):
            location = line.strip()[:LINE_LIMIT]
        elif line and not line.startswith(" "):
            return f" {location}: {line[:LINE_LIMIT]}" if location else ""
    return ""


def quote_line(log: Log, number: int, line: str) -> str:
    """Return a line of a log for a report, with who wrote it and where."""
    text = make_printable(strip_prefix(line).strip()[:TEXT_SHOWN])
    return f"{log.daemon} on {log.node} wrote in line {number} of its log: {text}"


def make_printable(text: str) -> str:
    """Escape bytes that are not UTF-8, which cannot be stored."""
    return text.rstrip("\r").encode("utf-8", "backslashreplace").decode()
