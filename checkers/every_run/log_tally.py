"""Counts how often each crash occurs in the logs, and builds an anomaly or a warning for it.

A *match* is a log line that fits a crash pattern. It `is_survived` if it is only a stack trace
after which the daemon kept running, which causes a warning.

Matches with the same *signature* count as the same crash. `other_signatures` belong to other log
lines about the same exit. `former_signature` is the one that an older release gave the crash, which
accepted findings may still use.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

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


class _Identity(NamedTuple):
    """What two matches have in common if one is a repetition of the other."""

    node: str
    daemon: str
    signature: str
    is_survived: bool


class CrashTally:
    """Keeps the first match of each crash or stack trace of a daemon, and counts repetitions."""

    def __init__(self) -> None:
        self.counts = Counter[_Identity]()
        self._first_matches: dict[_Identity, LogMatch] = {}

    def add(self, match: LogMatch) -> None:
        """Count a match, and merge what it shows into the first match of the same crash."""
        log = match.log
        identity = _Identity(log.node, log.daemon, match.crash.signature, match.is_survived)
        first = self._first_matches.setdefault(identity, match)
        signatures = dict.fromkeys(first.other_signatures + match.other_signatures)
        # `led_to_final_exit` means that the daemon stayed down afterwards. Only the first match is
        # reported, so it takes this mark from a later one.
        self._first_matches[identity] = replace(
            first,
            led_to_final_exit=first.led_to_final_exit or match.led_to_final_exit,
            other_signatures=tuple(signatures),
        )
        self.counts[identity] += 1

    def build_anomalies(self, evidence: Evidence) -> list[Anomaly]:
        anomalies: list[Anomaly] = []
        reported_signatures: set[str] = set()
        for identity, match in self._first_matches.items():
            if match.is_survived:
                continue
            is_new = identity.signature not in reported_signatures
            if is_new or match.led_to_final_exit or len(anomalies) < ANOMALY_LIMIT:
                anomalies.append(_build_anomaly(match, self.counts[identity], evidence))
                reported_signatures.add(identity.signature)
        return anomalies

    def describe_survived_traces(self, evidence: Evidence) -> Iterator[str]:
        survived = [identity for identity in self.counts if identity.is_survived]
        for identity in survived[:WARNING_LIMIT]:
            yield _format_warning(self._first_matches[identity], self.counts[identity], evidence)


def _build_anomaly(match: LogMatch, count: int, evidence: Evidence) -> Anomaly:
    log = match.log
    more = f" ({count} lines like it)" if count > 1 else ""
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
    if match.led_to_final_exit:
        details["stays_down"] = True
    if match.crash.former_signature is not None:
        details[FORMER_SIGNATURE] = match.crash.former_signature
    if match.other_signatures:
        details[OTHER_SIGNATURES] = [*match.other_signatures]
    return Anomaly(
        name="crash-in-log",
        explanation=(
            f"{log.daemon} on {log.node} {verb} line {match.line} of its log{when}: "
            f"{match.crash.description}{more}"
        ),
        evidence=(details,),
        signature=match.crash.signature,
    )


def _format_warning(match: LogMatch, count: int, evidence: Evidence) -> str:
    what = "a stack trace without a crash"
    if match.next_exit is not None:
        what = f"a stack trace {match.next_exit.line - match.last_line} lines before an exit"
    return f"{what}: {_build_anomaly(match, count, evidence).explanation}"
