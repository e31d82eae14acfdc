"""Joins failed trials to findings.

One defect usually fails at several points in a row, its *window*: from the message that hands over
a job until the one that records it, for example. Two failures are in one window if they have the
same symptom at the same line, concern the same parties, and no point between them has passed a
fault that causes such a failure. Messages of other parties and polls fall between them by chance,
and so separate nothing. A kind may instead name the `cause` of each failure.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.engine.findings.accepted import AcceptedFinding, find_accepted_trial
from splitbrain.engine.store.sweep_file import PASSED, Finding, Outcome, Point, Trial, Try


class _Likeness(NamedTuple):
    """What the failures of one finding have in common."""

    accepted: str | None
    symptom: str
    line: str
    statement: str
    parties: tuple[str, ...]
    cause: str


def list_findings(
    test: str,
    points: Sequence[Point],
    trials: Sequence[Trial],
    accepted: Sequence[AcceptedFinding],
    make_command: Callable[[str], str],
) -> list[Finding]:
    """Return the findings, the accepted ones last. make_command: takes the name of a trial."""
    by_name = {point.name: point for point in points}
    alike: dict[_Likeness, list[Trial]] = defaultdict(list)
    failures = {}
    for trial in trials:
        if trial.outcome is Outcome.FAILED:
            it, reason = _choose_failure(trial, test, accepted)
            failures[trial.name] = it
            parties = () if it.cause else _identify_parties(by_name[trial.point])
            alike[_Likeness(reason, it.symptom, it.line, it.statement, parties, it.cause)] += [
                trial
            ]

    findings = []
    for likeness, failed in alike.items():
        cause = likeness.cause
        of_parties = [point for point in points if _identify_parties(point) == likeness.parties]
        in_order = sorted(failed, key=lambda it: points.index(by_name[it.point]))
        for window in [in_order] if cause else _split(failed, of_parties, trials):
            example = max(
                window,
                key=lambda it: (
                    it.name == cause,
                    len(it.failures) / len(it.tries),
                    -failed.index(it),
                ),
            )
            finding = Finding(
                name=name_finding(test, likeness.symptom, window[0].name),
                trials=[trial.name for trial in window],
                example=example.name,
                failure=failures[example.name],
                rate=example.rate,
                repeat=make_command(example.name),
                found_after_s=min(trial.ended_after_s for trial in window),
                accepted=likeness.accepted,
            )
            findings.append(finding)
    return sorted(findings, key=lambda finding: finding.accepted is not None)


def _choose_failure(
    trial: Trial, test: str, accepted: Sequence[AcceptedFinding]
) -> tuple[Try, str | None]:
    """Return a failed try, and why it is accepted. One that is not accepted goes first."""
    failures = [it for it in trial.failures if not it.is_on_used_cluster]
    entries = [
        find_accepted_trial(accepted, test, trial.name, failure.symptom, failure.statement)
        for failure in failures
    ]
    failure, entry = min(zip(failures, entries, strict=True), key=lambda it: bool(it[1]))
    return failure, None if entry is None else entry.reason


def _identify_parties(point: Point) -> tuple[str, ...]:
    return (point.kind, *sorted((point.source, point.target)))


def _split(
    failed: Sequence[Trial], points: Sequence[Point], trials: Sequence[Trial]
) -> Iterator[list[Trial]]:
    """Yield the windows of some failures that are alike, each in the order of its points."""
    faults = {trial.fault for trial in failed}
    safe_points = {it.point for it in trials if it.fault in faults and it.outcome in PASSED}
    window: list[Trial] = []
    for point in points:
        if here := [trial for trial in failed if trial.point == point.name]:
            window += here
        elif window and point.name in safe_points and point.count == 1:
            yield window
            window = []
    if window:
        yield window


def name_finding(test: str, symptom: str, first_trial: str) -> str:
    """Return a name such as "timeout-3fa1", which the next sweep will give it too."""
    digest = hashlib.sha256(f"{test} {first_trial}".encode(errors="replace")).hexdigest()[:4]
    words = re.sub(r"(?<=[a-z])(?=[A-Z])| ", "-", symptom).lower()
    return f"{words}-{digest}"
