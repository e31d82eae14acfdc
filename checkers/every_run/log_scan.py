"""Decides whether each report in one log is a crash, was survived, or is excused.

A *hit* is a line that matches a crash pattern, and a *report* is the message or stack trace that
begins there. `Excuser` drops the reports that a fault explains, or that are harmless. Each other
report becomes a *match*, and the matches that are about the same crash are joined.

For example, a Python traceback is a crash if the daemon exits right after it, and was *survived* if
the daemon goes on. A failed assertion is *unsurvivable*: it counts as a crash in either case.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property

from splitbrain.checkers.every_run.daemon_exits import Exit, find_all_exits
from splitbrain.checkers.every_run.exit_reports import LogMatch, join_by_exit
from splitbrain.checkers.every_run.log_excuses import Excuser
from splitbrain.checkers.every_run.log_joining import join_by_crash
from splitbrain.checkers.every_run.log_patterns import (
    DEFECT_EXIT_MARKS,
    MESSAGE_LINES,
    PATTERNS,
    SURVIVABLE,
    LogPatterns,
    Regex,
    matches_any,
)
from splitbrain.checkers.every_run.log_report import (
    IN_MAIN_THREAD,
    Report,
    make_printable,
    read_report,
)
from splitbrain.checkers.every_run.log_search import search_log
from splitbrain.checkers.every_run.stack_traces import DISK_ERRORS
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.facts import Facts
from splitbrain.core.history import OK_CODE
from splitbrain.core.rules import Rule, recorded_rules

_SIMULATED_EXIT = "the node ends by itself:"
"""The simulator logs this line before the error from which a node has died."""


class LogScan:
    """Goes through one log from top to bottom, and decides what each report in it means.

    injected_errors: patterns for the errors that faults may have caused on the log's node.
    """

    def __init__(
        self, log: Log, evidence: Evidence, patterns: LogPatterns, injected_errors: Sequence[Regex]
    ) -> None:
        self._log = log
        self._patterns = patterns
        self.excuser = Excuser(log, patterns, injected_errors)
        self._has_died = has_daemon_died(log, evidence)
        self._has_served = _has_served(evidence)
        self._are_exits_logged = evidence.expected is not None and evidence.expected.marks_exits
        self._unsurvivable = [
            regex for regex in patterns.searched if PATTERNS.get(regex.pattern) not in SURVIVABLE
        ]

    def find_matches(self) -> Sequence[LogMatch]:
        """Return one match for each crash or survived stack trace that nothing excuses."""
        matches = [self._build_match(report) for report in self._find_unexcused_reports()]
        # Only now are all excused exits known. Drop the lines that merely announce one of them.
        unexplained = (match for match in matches if not self.excuser.excused_exits.explains(match))
        return join_by_exit(join_by_crash(unexplained), self._patterns.alarming)

    def find_silent_crashes(self, matches: Sequence[LogMatch]) -> Iterator[LogMatch]:
        """Yield the exits by a signal such as SIGSEGV about which the daemon logged nothing."""
        # `DEFECT_EXIT_MARKS` maps the exit statuses of SIGSEGV and SIGFPE to the text that
        # splitbrain appends to the log after such an exit. A search for it is quick.
        marks = DEFECT_EXIT_MARKS.values()
        if not any(mark in piece for piece in self._log.pieces() for mark in marks):
            return

        # Skip the exits that follow a crash report, so that no crash is counted twice.
        reported = {match.next_exit for match in matches if not match.is_survived}
        for ending in self._exits:
            mark = DEFECT_EXIT_MARKS.get(ending.status or 0)
            if mark and ending not in reported and not self._patterns.is_ordinary([mark]):
                yield LogMatch(
                    log=self._log,
                    line=ending.line,
                    text=mark,
                    pattern=mark,
                    is_survived=False,
                    crash=ending.last_words,
                    last_line=ending.line,
                    next_exit=ending,
                    led_to_exit=True,
                    led_to_final_exit=self._has_died and ending is self._exits[-1],
                )

    @cached_property
    def _exits(self) -> Sequence[Exit]:
        return find_all_exits(self._log, has_died=self._has_died)

    def _find_unexcused_reports(self) -> Iterator[Report]:
        for hit in search_log(self._log, [*self._patterns.searched, *self.excuser.disk_errors]):
            if self.excuser.is_already_excused(hit):
                continue
            if hit.pattern == DISK_ERRORS:
                # This is no crash. It was searched for only because it may excuse later lines.
                self.excuser.excused_exits.add_disk_error(hit)
                continue

            report = read_report(hit, self._exits)
            if not self.excuser.try_to_excuse(report):
                yield report

    def _build_match(self, report: Report) -> LogMatch:
        return LogMatch(
            log=self._log,
            line=report.hit.line_number,
            text=make_printable(report.hit.text + report.summarise_exception()),
            pattern=report.hit.pattern,
            is_survived=not self._is_crash(report),
            crash=report.crash,
            last_line=report.last_line,
            next_exit=report.next_exit,
            led_to_exit=report.led_to_exit,
            led_to_final_exit=self._has_died
            and report.led_to_exit
            and report.next_exit is self._exits[-1],
        )

    def _is_crash(self, report: Report) -> bool:
        """Return whether a report is a crash, and not a stack trace that the daemon survived."""
        if report.led_to_exit or report.hit.previous_line.endswith(_SIMULATED_EXIT):
            return True
        if not self._has_served:
            # No operation ever succeeded, so nothing shows that the daemon went on.
            return True
        if any(matches_any(regex, report.lines[:1]) for regex in self._unsurvivable):
            return True
        # If exits are logged, `led_to_exit` would have shown a crash. If they are not, assume that
        # an error in the main thread has ended the daemon.
        if self._are_exits_logged:
            return False
        return any(map(IN_MAIN_THREAD.search, report.lines[:MESSAGE_LINES]))


def _has_served(evidence: Evidence) -> bool:
    if not Facts(evidence.facts).has_workload:  # then it is enough that the daemons got ready
        return evidence.phase_start_ns("main") is not None
    history = evidence.history
    return history is not None and bool((history.outcome == OK_CODE).any())


def has_daemon_died(log: Log, evidence: Evidence) -> bool:
    """Return whether the run noted that the daemon of a log no longer ran."""
    # Further logs of a daemon have its name with a dot and a number.
    names = {log.daemon, log.daemon.rpartition(".")[0]}
    # Both rules record a daemon that had exited. They differ in how they affect the verdict.
    exits = recorded_rules(evidence.notes, Rule.ENDED_DAEMON, Rule.DOWN_DAEMON)
    return any(record.node == log.node and record.daemon in names for record in exits)
