"""Joins what several logs of one daemon say about the same exit.

A daemon's *first log* is its output, and its *further logs* are the files of `DaemonSpec.logs`.
Several of them may hold a *report* (a `LogMatch`) of the same crash, each in different words. For
example, the output says "Aborted", and a log file has the stack trace. That is one crash, so only
the most informative report is kept.

Only the first log has *marks*, which are the lines that record each exit of the daemon. So a report
in a further log can be assigned to an exit in only two cases:

- The daemon stays down, and the report is at the end of its log. It is about the last exit.
- The daemon exited once, and all reports in the log are close together. They are about that exit.

In both cases, a report is not joined if timestamps show that it was written at another time.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from splitbrain.checkers.every_run.crash_times import bracket_line_time, find_exit_time_ns
from splitbrain.checkers.every_run.daemon_exits import Exit, find_all_exits, find_exits
from splitbrain.checkers.every_run.exit_reports import (
    ABORT_LINES,
    REPEATED_REPORT,
    LogMatch,
    absorb_reports,
    join_by_exit,
    may_be_fatal,
)
from splitbrain.checkers.every_run.log_patterns import DEFECT_EXIT_MARKS
from splitbrain.checkers.every_run.log_scan import has_daemon_died
from splitbrain.core.evidence import Evidence, Log

_SHUTDOWN_NS = 10 * 10**9
"""How long a daemon may take from reporting a crash to its exit."""
_ROUNDING_NS = 10**8
"""By how much the timestamp of a report may be later than that of its exit."""


def join_across_logs(
    matches: Sequence[LogMatch], evidence: Evidence, alarming: Collection[str]
) -> Sequence[LogMatch]:
    """Return the matches of all logs, with only one for the last or only exit of each daemon.

    alarming: the patterns of the system's own fatal messages.
    """
    for first_log in evidence.logs or ():
        further_logs = [log for log in evidence.logs or () if _is_further_log(log, first_log)]
        # A log is cut if its end is lost, which may have had the last exit.
        if not first_log.is_cut and any(_list_crashes(matches, log) for log in further_logs):
            matches = _join_last_exit(matches, first_log, further_logs, evidence, alarming)
    return matches


def _is_further_log(log: Log, first_log: Log) -> bool:
    """Return whether `log` is named like `first_log` plus a number, as "db.1" is for "db"."""
    daemon, _, number = log.daemon.rpartition(".")
    return (log.node, daemon) == (first_log.node, first_log.daemon) and number.isdecimal()


def _list_crashes(matches: Sequence[LogMatch], log: Log) -> list[LogMatch]:
    return [match for match in matches if match.log is log and may_be_fatal(match)]


def _join_last_exit(
    matches: Sequence[LogMatch],
    first_log: Log,
    further_logs: Sequence[Log],
    evidence: Evidence,
    alarming: Collection[str],
) -> Sequence[LogMatch]:
    """Return the matches, with those about the last exit of one daemon replaced by a single one."""
    stays_down = has_daemon_died(first_log, evidence)
    exits = find_all_exits(first_log, has_died=stays_down)
    if not stays_down and len(exits) != 1:
        return matches

    last_exit = exits[-1]
    reports = _find_report_before(last_exit, _list_crashes(matches, first_log))
    for log in further_logs:
        crashes = _list_crashes(matches, log)
        # `find_exits` with `has_died=False` returns only marked exits. A log that has any is really
        # the first log of another daemon, whose name happens to end in a number.
        if not crashes or log.is_cut or find_exits(log, has_died=False):
            continue
        if stays_down:
            # This log has no marks, so `has_died=True` places an exit after its last line.
            end_of_log = find_all_exits(log, has_died=True)[-1]
            crashes = _find_report_before(end_of_log, crashes)
        elif not _are_one_crash(crashes, last_exit, alarming):
            continue
        reports += [crash for crash in crashes if _fits_time_of_last_exit(crash, exits, evidence)]
    if len(reports) <= 1:
        return matches

    best = min(reports, key=_rank_report)
    joined = replace(absorb_reports(best, reports), next_exit=last_exit, led_to_exit=True)
    kept = [match for match in matches if match is best or match not in reports]
    return [joined if match is best else match for match in kept]


def _find_report_before(ending: Exit, crashes: Sequence[LogMatch]) -> list[LogMatch]:
    """Return the report that leads up to an exit in the same log, as a list of at most one."""
    for crash in reversed(crashes):
        # `last_messages_line` is where the process's last few messages begin. A report that ends
        # shortly before them counts even if the scan of its log did not set `led_to_exit`.
        is_near = ending.last_messages_line - crash.last_line < ABORT_LINES
        if crash.next_exit == ending and (crash.led_to_exit or is_near):
            return [crash]
    return []


def _are_one_crash(crashes: Sequence[LogMatch], ending: Exit, alarming: Collection[str]) -> bool:
    """Return whether all reports in a further log describe a single crash.

    `join_by_exit` decides that for reports that precede an exit. A further log has no marked exits,
    so pretend that the exit `ending` comes right after its last report.
    """
    last_line = crashes[-1].last_line
    moved_exit = replace(ending, line=last_line + 1, last_messages_line=last_line)
    before_exit = [replace(crash, next_exit=moved_exit, led_to_exit=False) for crash in crashes]
    return len(join_by_exit(before_exit, alarming)) == 1


def _fits_time_of_last_exit(report: LogMatch, exits: Sequence[Exit], evidence: Evidence) -> bool:
    """Return whether a report may date from shortly before the last exit, after earlier exits."""
    *earlier_exits_ns, exit_ns = [
        find_exit_time_ns(evidence, report.log.node, ending) for ending in exits
    ]
    if exit_ns is None:
        return True

    earliest_ns, latest_ns = bracket_line_time(evidence, report.log, report.line)
    if earliest_ns is not None and earliest_ns > exit_ns + _ROUNDING_NS:
        return False
    not_before_ns = max([exit_ns - _SHUTDOWN_NS, *filter(None, earlier_exits_ns)])
    return latest_ns is None or latest_ns > not_before_ns


def _rank_report(report: LogMatch) -> tuple[bool, bool, bool]:
    """Return a sort key that is lowest for the most informative report.

    In order of importance, prefer a report that says more than that the process aborted, one with a
    stack trace, and one that the daemon wrote itself. (splitbrain writes the `DEFECT_EXIT_MARKS`.)
    """
    only_repeats = REPEATED_REPORT.search(report.text) is not None
    return only_repeats, not report.crash.frames, report.pattern in DEFECT_EXIT_MARKS.values()
