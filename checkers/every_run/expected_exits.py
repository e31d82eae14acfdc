"""Hides the exits that a test has caused from the search for crashes.

A test may start a daemon with wrong settings to see it refuse, or end it with a signal. The daemon
may then write a stack trace. The run encloses that output in two marks. Only these lines are
hidden, so a crash before or after them still counts.
"""

from dataclasses import replace

from splitbrain.checkers.every_run.daemon_exits import log_lines
from splitbrain.checkers.every_run.log_patterns import DEFECT_EXIT_MARKS
from splitbrain.core.evidence import Log
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK


def blank_expected_exits(log: Log) -> Log:
    """Return a log with empty lines in place of expected exits, so that line numbers stay."""
    if not any(EXPECTED_EXIT_MARK in piece for piece in log.pieces()):
        return log

    lines = list(log_lines(log))
    first: int | None = None
    for index, line in enumerate(lines):
        if line.endswith(ACTION_MARK):
            first = index
        elif any(mark in line for mark in DEFECT_EXIT_MARKS.values()):
            first = None  # a daemon that dies of SIGSEGV by itself has not refused anything
        elif line.endswith(EXPECTED_EXIT_MARK) and first is not None:
            lines[first : index + 1] = [""] * (index + 1 - first)
            first = None
    return replace(log, text="\n".join(lines), truncated=log.is_cut, whole=None, original=None)
