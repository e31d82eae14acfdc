"""Decides which reports in one log are excused, because a fault explains them or they are harmless.

A *hit* is a line that matches a pattern, and a *report* is the message or stack trace that begins
there. A pattern is either *built in*, or *alarming*: one of the system's own fatal messages. A
*defect* is a signal such as SIGSEGV, by which no program ends on purpose.

These excuses are tried in turn:

1. A stack trace names an error that a fault causes, such as "connection refused".
2. The line itself names an injected disk error, as in "FATAL: no space left on device".
3. The report is harmless: a client hung up, or the system declares the line as ordinary.
4. The daemon gives up soon after an injected disk error, for example with "Aborted".

The last depends on earlier lines, so the hits must be passed in the order of the log.
"""

import re
from collections.abc import Sequence

from splitbrain.checkers.every_run.excused_exits import ExcusedExits
from splitbrain.checkers.every_run.log_patterns import (
    DEFECT_REGEX,
    MESSAGE_LINES,
    PATTERNS,
    SURVIVABLE,
    LogPatterns,
    Regex,
    compile_pattern,
    is_built_in,
    matches_any,
)
from splitbrain.checkers.every_run.log_report import Report, quote_line, summarise_traceback
from splitbrain.checkers.every_run.log_search import Hit
from splitbrain.checkers.every_run.stack_traces import (
    DAMAGE_ERRORS,
    DISK_ERRORS,
    NETWORK_ERRORS,
    StackTrace,
)
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Log
from splitbrain.core.fault_history import FaultLife, nodes_hit
from splitbrain.core.rules import AppliedRule, Rule

_REQUEST_FAILED = "Exception occurred during processing of request from "
"""Written by Python's `socketserver` before a request's traceback. It goes on serving others."""
_CLIENT_LEFT = re.compile(r": (?:BrokenPipe|ConnectionReset|ConnectionAborted)Error\b")

_DISK_ERROR_REGEX = compile_pattern(DISK_ERRORS)
_DAMAGE_ERROR_REGEX = compile_pattern(DAMAGE_ERRORS)
_NETWORK_ERROR_REGEX = compile_pattern(NETWORK_ERRORS)


def list_injected_errors(log: Log, lives: Sequence[FaultLife]) -> Sequence[Regex]:
    """Return patterns for the errors that faults may have caused on the node of a log."""
    # A fault on any node may break this node's connections. The other errors are local.
    was_any_node_hit = any(life.nodes for life in lives)
    injected = [_NETWORK_ERROR_REGEX] if was_any_node_hit else []
    if log.node in nodes_hit(lives, Effect.DENIES_WRITES):
        injected.append(_DISK_ERROR_REGEX)
    if log.node in nodes_hit(lives, Effect.DAMAGES_FILES):
        injected.append(_DAMAGE_ERROR_REGEX)
    return injected


class Excuser:
    """Excuses the reports of one log. injected_errors: the result of `list_injected_errors`."""

    def __init__(self, log: Log, patterns: LogPatterns, injected_errors: Sequence[Regex]) -> None:
        self._log = log
        self._patterns = patterns
        self._injected_errors = injected_errors
        self.disk_errors = [_DISK_ERROR_REGEX] if _DISK_ERROR_REGEX in injected_errors else []
        """The patterns for lines that are no crashes, but must be added to `excused_exits`."""

        # Only the following attributes change during the scan.
        self.excuses: dict[Rule, AppliedRule] = {}
        """For each rule, a record that quotes the first line that it has excused."""
        self._resume_line = 0
        """The number of the first line after the latest stack trace that a fault explains."""
        self.excused_exits = ExcusedExits(alarming=patterns.alarming)
        """Where the disk errors are, and which exits they explain. After the scan, the checker uses
        this to drop further lines that only announce one of these exits."""

    def is_already_excused(self, hit: Hit) -> bool:
        """Return whether a hit lies inside an excused stack trace, and names no defect."""
        return hit.line_number < self._resume_line and not hit.names_defect

    def try_to_excuse(self, report: Report) -> bool:
        """Record the first excuse that applies to a report, and return whether there was one."""
        if trace := self._find_explained_trace(report):
            self._excuse_trace(report, trace)
        elif self._names_injected_disk_error(report.lines[:1]):
            self._excuse_by_disk_fault(report)
        elif self._is_harmless(report):
            self._record_excuse(Rule.ORDINARY_LINE, report.hit, report.summarise_exception())
        elif self.excused_exits.is_deliberate_exit(report.hit):
            self._excuse_by_disk_fault(report)
        else:
            return False
        return True

    def _find_explained_trace(self, report: Report) -> StackTrace | None:
        """Return the stack trace of a report if a fault explains it.

        The trace must name an error that a fault may have caused. After a disk error the daemon may
        exit. Any other error is excused only if the daemon survived it.
        """
        if not is_built_in(report.hit.pattern):
            return None
        trace = StackTrace.parse(report.lines)
        # `trace.errors` are the lines that name the error and its causes, without the frames.
        causes = [regex for regex in self._injected_errors if matches_any(regex, trace.errors)]
        if not causes or matches_any(DEFECT_REGEX, trace.errors):
            return None

        # The code that handled a disk error has a bug if it raised a different error, but not if it
        # only met the failing disk again.
        ends_with_disk_error = matches_any(_DISK_ERROR_REGEX, trace.errors[-1:])
        has_bug_in_handler = trace.has_failed_handler and not ends_with_disk_error
        may_exit = _DISK_ERROR_REGEX in causes and not has_bug_in_handler

        # A daemon may go on after a Python traceback, for example, but not after Go's "panic: ".
        keyword = PATTERNS[report.hit.pattern]
        has_survived = keyword in SURVIVABLE and not report.led_to_exit
        return trace if may_exit or has_survived else None

    def _names_injected_disk_error(self, lines: Sequence[str]) -> bool:
        return any(matches_any(regex, lines) for regex in self.disk_errors)

    def _is_harmless(self, report: Report) -> bool:
        """Return whether a report is about a client that hung up, or is declared as ordinary."""
        is_about_request = _REQUEST_FAILED in report.hit.previous_line
        if is_about_request and _CLIENT_LEFT.search(report.summarise_exception()):
            return True

        # The system's pattern may span several lines. Try them as they were logged, and then
        # without the logger's prefixes, such as timestamps.
        return any(
            self._patterns.is_ordinary(lines[: 1 + MESSAGE_LINES])
            for lines in (report.hit.raw_lines, report.lines)
        )

    def _excuse_trace(self, report: Report, trace: StackTrace) -> None:
        """Excuse a whole stack trace, so that further hits inside it are skipped."""
        trace_lines = report.lines[: trace.length]
        self._resume_line = report.hit.line_number + trace.length
        self._record_excuse(Rule.EXPLAINED_CRASH, report.hit, summarise_traceback(trace_lines[1:]))
        if self._names_injected_disk_error(trace_lines):
            self._excuse_by_disk_fault(report)

    def _excuse_by_disk_fault(self, report: Report) -> None:
        """Excuse a report, and remember it, since it may in turn excuse the exit that follows."""
        self._record_excuse(Rule.EXPLAINED_CRASH, report.hit)
        self.excused_exits.add_excused_report(report)

    def _record_excuse(self, rule: Rule, hit: Hit, summary: str = "") -> None:
        if rule not in self.excuses:
            self.excuses[rule] = rule.record(
                quote_line(self._log, hit.line_number, hit.text + summary)
            )
