"""Joins neighbouring matches in a log that are lines of the same crash report.

A *match* is a line that looks like a crash, with the report from that `line` to its `last_line`.
Its pattern is either *built in*, for what runtimes such as Go's print, or declared by the system
for its own fatal messages. One crash often gives several matches:

    FATAL log is corrupt      the system's own pattern
    panic: log is corrupt     a built-in pattern

These become a single match, that of the panic, so that the crash is reported once.
"""

from collections.abc import Iterable
from dataclasses import replace

from splitbrain.checkers.every_run.exit_reports import REPEATED_REPORT, LogMatch
from splitbrain.checkers.every_run.log_patterns import (
    MESSAGE_LINES,
    is_built_in,
    is_panic_with_earlier_message,
)


def join_by_crash(matches: Iterable[LogMatch]) -> list[LogMatch]:
    """Join the matches that are lines of one report, such as a panic and its signal."""
    joined: list[LogMatch] = []
    for match in matches:
        if joined and _continues(joined[-1], match):
            joined[-1] = _merge_matches(joined[-1], match)
        else:
            joined.append(match)
    return joined


def _merge_matches(earlier: LogMatch, later: LogMatch) -> LogMatch:
    """Return a single match for two that are about the same crash."""
    # The runtime's own report says more than the line with which a program announces it.
    is_announcement = not is_built_in(earlier.pattern) and is_built_in(later.pattern)
    later_says_more = is_announcement and not REPEATED_REPORT.search(later.text)

    # A signature is the line by which a crash is recognised when it recurs.
    other_signatures = earlier.other_signatures
    if not is_built_in(later.pattern):
        other_signatures += (later.crash.signature,)
    return replace(
        later if later_says_more else earlier,
        last_line=max(earlier.last_line, later.last_line),
        is_survived=earlier.is_survived and later.is_survived,
        led_to_exit=earlier.led_to_exit or later.led_to_exit,
        led_to_final_exit=earlier.led_to_final_exit or later.led_to_final_exit,
        other_signatures=other_signatures,
    )


def _continues(earlier: LogMatch, later: LogMatch) -> bool:
    """Return whether a match is about the same crash as the report before it."""
    has_exit_between = later.next_exit is not earlier.next_exit
    is_far_below = later.line > earlier.last_line + MESSAGE_LINES
    if has_exit_between or is_far_below:
        return False
    if later.line <= earlier.last_line:
        return True
    if REPEATED_REPORT.search(later.text):
        # A line such as "Aborted" echoes the crash before it. The same line twice is two crashes.
        return later.crash.signature != earlier.crash.signature
    # A system's own fatal message and the runtime's report are about the same crash if the daemon
    # then exited, or if the report is a Go panic that repeats the message.
    has_own_message = not (is_built_in(earlier.pattern) and is_built_in(later.pattern))
    return has_own_message and (
        later.led_to_exit or is_panic_with_earlier_message(later.text, [earlier.text])
    )
