"""Counts how often each crash occurs in the logs, and builds an anomaly or a warning for it.

A *match* is a log line that fits a crash pattern. It `is_survived` if it is only a stack trace
after which the daemon kept running, which causes a warning.

Matches with the same *signature* count as the same crash. `other_signatures` belong to other log
lines about the same exit. `former_signature` is the one that an older release gave the crash, which
accepted findings may still use.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence

from splitbrain.checkers.every_run.crash_times import (
    bracket_line_time,
    describe_crash_time,
    find_exit_time_ns,
)
from splitbrain.checkers.every_run.exit_reports import LogMatch
from splitbrain.checkers.every_run.log_patterns import DEFECT_EXIT_MARKS
from splitbrain.core.evidence import Evidence
from splitbrain.core.findings import FORMER_SIGNATURE, OTHER_SIGNATURES
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly

ANOMALY_LIMIT = 20
"""Beyond this many anomalies, a crash that was already reported for another node or daemon is left
out, unless its daemon stayed down."""
WARNING_LIMIT = 3

type Repetitions = Sequence[LogMatch]
"""The matches of one crash or stack trace. Only the first is reported."""


def group_repetitions(matches: Iterable[LogMatch]) -> Sequence[Repetitions]:
    """Group the matches that are the same crash, or the same stack trace, of one daemon."""
    groups: dict[Hashable, list[LogMatch]] = {}
    for match in matches:
        identity = match.log.node, match.log.daemon, match.crash.signature, match.is_survived
        groups.setdefault(identity, []).append(match)
    return [*groups.values()]


def build_anomalies(groups: Sequence[Repetitions], evidence: Evidence) -> list[Anomaly]:
    """Return an anomaly for each crash, within `ANOMALY_LIMIT`."""
    anomalies: list[Anomaly] = []
    reported_signatures: set[str] = set()
    for matches in groups:
        first = matches[0]
        is_new = first.crash.signature not in reported_signatures
        is_wanted = is_new or _stays_down(matches) or len(anomalies) < ANOMALY_LIMIT
        if is_wanted and not first.is_survived:
            anomalies.append(_build_anomaly(matches, evidence))
            reported_signatures.add(first.crash.signature)
    return anomalies


def describe_survived_traces(groups: Sequence[Repetitions], evidence: Evidence) -> Iterator[str]:
    """Yield a warning for each of the first stack traces after which a daemon went on."""
    survived = [matches for matches in groups if matches[0].is_survived]
    for matches in survived[:WARNING_LIMIT]:
        first = matches[0]
        what = "a stack trace without a crash"
        if first.next_exit is not None:
            what = f"a stack trace {first.next_exit.line - first.last_line} lines before an exit"
        yield f"{what}: {_build_anomaly(matches, evidence).explanation}"


def _stays_down(matches: Repetitions) -> bool:
    return any(match.led_to_final_exit for match in matches)


def _build_anomaly(matches: Repetitions, evidence: Evidence) -> Anomaly:
    match = matches[0]
    log = match.log
    more = f" ({len(matches)} lines like it)" if len(matches) > 1 else ""
    # `next_exit` is the daemon's first exit from this line on, which may have had another cause.
    caused_exit = match.next_exit if match.led_to_exit else None
    when = describe_crash_time(evidence, log, match.line, caused_exit)
    # `DEFECT_EXIT_MARKS` are not written by the daemon: splitbrain logs them after SIGSEGV or
    # SIGFPE.
    verb = "exited at" if match.pattern in DEFECT_EXIT_MARKS.values() else "wrote in"

    details: dict[str, Value] = {"node": log.node, "daemon": log.daemon, "line": match.line}
    details |= {"text": match.text, "pattern": match.pattern}
    # Date the crash by its exit, or else by the log's timestamps before and after the line.
    # `origin_ns` is the zero of the times in reports, and None if that is not known.
    if (time_ns := find_exit_time_ns(evidence, log.node, caused_exit)) is not None:
        details["time_ns"] = time_ns
    elif evidence.origin_ns is not None:
        between = bracket_line_time(evidence, log, match.line)
        if between != (None, None):
            details["between_ns"] = [*between]
    if _stays_down(matches):
        details["stays_down"] = True
    if match.crash.former_signature is not None:
        details[FORMER_SIGNATURE] = match.crash.former_signature
    if others := [signature for one in matches for signature in one.other_signatures]:
        details[OTHER_SIGNATURES] = [*dict.fromkeys(others)]
    return Anomaly(
        name="crash-in-log",
        explanation=(
            f"{log.daemon} on {log.node} {verb} line {match.line} of its log{when}: "
            f"{match.crash.description}{more}"
        ),
        evidence=(details,),
        signature=match.crash.signature,
    )
