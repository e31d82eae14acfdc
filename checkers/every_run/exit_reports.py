"""Treats all that a daemon logs about one exit as one crash, which is reported or excused whole.

A daemon that ends often says so several times: in its log, on standard error, and once more through
its runtime or its signal handler, with pages of diagnostics in between. Each of these lines matches
a pattern of the checker `logs`, and has a signature of its own. Judged one by one, they would be
several findings, and a fault would excuse only some of them.

Lines belong to an exit if they lead up to it with gaps of less than `ABORT_LINES` lines.

A *signature* is a crash's message and innermost functions, in a form that is the same whenever the
crash recurs. For example, these lines become one crash:

    FATAL cannot apply entry       the system's own fatal message, which *announces* the crash
    panic: ..., with a stack       the crash itself, which is kept since it says most
    Aborted (core dumped)          a shell, which only *repeats* it

The kept report also gets the signatures of the others.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from splitbrain.checkers.every_run.crash_reports import Crash
from splitbrain.checkers.every_run.daemon_exits import Exit
from splitbrain.core.evidence import Log
from splitbrain.core.rules import Rule

ABORT = r"(?i)\b(?:signal 6|SIGABRT|aborted|core dumped)\b"
"""How the end of a process that aborted is reported, often by another process."""
ABORT_LINES = int(Rule.EXPLAINED_CRASH["lines"])
"""Two log lines count as related if they are fewer than this many lines apart. That applies to two
reports of one exit, and to a disk error and the abort or fatal message that it explains."""
DEFECT = r"(?i)\b(?:signal:? (?:4|7|8|11)|SIG(?:BUS|FPE|ILL|SEGV)|segmentation fault)\b"
"""Signals by which no program ends on purpose."""
REPEATED_REPORT = re.compile(
    rf"{ABORT}|^SUMMARY: |^fatal (?:runtime )?error: (?:out of memory|failed to initiate panic)"
    r"|\d +Segmentation fault|panicked at .*core/src/panicking"
)
"""Matches a line in which a runtime, a shell or a parent process repeats the preceding crash."""
_NEVER_FATAL = re.compile(r"DATA RACE|(?:Thread|UndefinedBehavior)Sanitizer")
"""A process goes on after these reports, so they are bugs of their own even just before an exit."""


@dataclass(frozen=True, slots=True)
class LogMatch:
    """A line of a log that matches a pattern, and the report that begins there."""

    log: Log
    line: int
    text: str
    pattern: str
    is_survived: bool
    """Whether it is only a stack trace after which the daemon went on."""
    crash: Crash
    """The parsed report: its message, stack frames and signature."""
    last_line: int
    """The number of the line at which the report ends."""
    next_exit: Exit | None
    """The daemon's first exit at or after this line; None if there is none."""
    led_to_exit: bool
    """Whether it led to `next_exit`."""
    led_to_final_exit: bool
    """Whether it led to the daemon's last exit, after which the daemon stayed down."""
    other_signatures: tuple[str, ...] = ()
    """The signatures of the other reports of the same exit."""


def join_by_exit(reports: Sequence[LogMatch], alarming: Collection[str]) -> Sequence[LogMatch]:
    """Return the reports of a log in their order, with only one for each exit.

    alarming: the patterns of the system's own fatal messages.
    """
    # The reports are visited backwards, so each exit's group has its latest report first.
    separate: list[LogMatch] = []
    by_exit_line: dict[int, list[LogMatch]] = {}
    for report in reversed(reports):
        if report.next_exit is None or not may_be_fatal(report):
            separate.append(report)
            continue

        later_reports = by_exit_line.setdefault(report.next_exit.line, [])
        if _leads_up_to(report, report.next_exit, later_reports, alarming):
            later_reports.append(report)
        else:
            separate.append(report)

    groups = filter(None, by_exit_line.values())
    joined = [absorb_reports(min(group, key=_rank_report), group) for group in groups]
    return sorted([*separate, *joined], key=lambda report: report.line)


def may_be_fatal(report: LogMatch) -> bool:
    """Return whether a report is a crash of a kind that can end a process."""
    return not report.is_survived and not _NEVER_FATAL.search(report.text)


def _leads_up_to(
    report: LogMatch, ending: Exit, later_reports: Sequence[LogMatch], alarming: Collection[str]
) -> bool:
    """Return whether a report is about an exit, given the later reports that are about it."""
    # Measure the gap to the nearest later report of this exit. If there is none, measure it to the
    # last few messages that the daemon logged before it exited.
    next_line = later_reports[-1].line if later_reports else ending.last_messages_line
    is_near = next_line - report.last_line < ABORT_LINES
    if not (report.led_to_exit or is_near):
        return False
    if has_exit_marker(ending) or not _is_standalone_crash(report, alarming):
        return True

    # Without an exit marker, the daemon may have exited and restarted between two reports. So if a
    # later report is a standalone crash too, this one belongs to an earlier exit.
    return not any(_is_standalone_crash(later, alarming) for later in later_reports)


def _is_standalone_crash(report: LogMatch, alarming: Collection[str]) -> bool:
    """Return whether a report is a crash of its own, and neither announces nor repeats one."""
    return report.pattern not in alarming and not REPEATED_REPORT.search(report.text)


def has_exit_marker(ending: Exit | None) -> bool:
    """Return whether splitbrain has written an exit into the log, with its status."""
    return ending is not None and ending.status is not None


def absorb_reports(best: LogMatch, reports: Sequence[LogMatch]) -> LogMatch:
    """Return one of the reports of an exit, with the signatures of them all."""
    # A `former_signature` is the one that release 0.5 gave the same crash, or None.
    signatures: set[str | None] = set()
    for report in reports:
        signatures.update((report.crash.signature, report.crash.former_signature))
        signatures.update(report.other_signatures)
    signatures -= {best.crash.signature, best.crash.former_signature}

    return replace(
        best,
        led_to_exit=any(report.led_to_exit for report in reports),
        led_to_final_exit=any(report.led_to_final_exit for report in reports),
        other_signatures=tuple(sorted(filter(None, signatures))),
    )


def _rank_report(report: LogMatch) -> tuple[bool, bool, bool, int]:
    """Return a sort key by which the most informative report comes first.

    In order of importance, that report does not merely repeat another one, has stack frames, led
    directly to the exit, and comes earliest in the log.
    """
    only_repeats = REPEATED_REPORT.search(report.text) is not None
    return only_repeats, not report.crash.frames, not report.led_to_exit, report.line
