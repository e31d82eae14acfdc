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

from splitbrain.engine.findings.accepted import AcceptedFinding, find_accepted_trial
from splitbrain.engine.store.sweep_file import Finding, Outcome, Point, Trial

_PASSED = (Outcome.SURVIVED, Outcome.GAVE_UP, Outcome.SECOND_ATTEMPT)


def list_findings(
    test: str,
    points: Sequence[Point],
    trials: Sequence[Trial],
    accepted: Sequence[AcceptedFinding],
    make_command: Callable[[str], str],
) -> list[Finding]:
    """Return the findings, the accepted ones last. make_command: takes the name of a trial."""
    by_name = {point.name: point for point in points}
    alike = defaultdict(list)
    for trial in trials:
        if trial.outcome is Outcome.FAILED:
            failure = trial.failures[0]
            entry = find_accepted_trial(accepted, test, trial.name, failure.symptom)
            parties = () if failure.cause else _identify_parties(by_name[trial.point])
            reason = None if entry is None else entry.reason
            alike[reason, failure.symptom, failure.line, parties, failure.cause].append(trial)

    findings = []
    for (reason, symptom, _, parties, cause), failed in alike.items():
        of_parties = [point for point in points if _identify_parties(point) == parties]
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
                name=_name_finding(test, symptom, window[0]),
                trials=[trial.name for trial in window],
                example=example.name,
                failure=example.failures[0],
                rate=example.rate,
                repeat=make_command(example.name),
                found_after_s=min(trial.ended_after_s for trial in window),
                accepted=reason,
            )
            findings.append(finding)
    return sorted(findings, key=lambda finding: finding.accepted is not None)


def _identify_parties(point: Point) -> tuple[str, ...]:
    return (point.kind, *sorted((point.source, point.target)))


def _split(
    failed: Sequence[Trial], points: Sequence[Point], trials: Sequence[Trial]
) -> Iterator[list[Trial]]:
    """Yield the windows of some failures that are alike, each in the order of its points."""
    faults = {trial.fault for trial in failed}
    safe_points = {it.point for it in trials if it.fault in faults and it.outcome in _PASSED}
    window: list[Trial] = []
    for point in points:
        if here := [trial for trial in failed if trial.point == point.name]:
            window += here
        elif window and point.name in safe_points and point.count == 1:
            yield window
            window = []
    if window:
        yield window


def _name_finding(test: str, symptom: str, first: Trial) -> str:
    """Return a name such as "timeout-3fa1", which the next sweep will give it too."""
    digest = hashlib.sha256(f"{test} {first.name}".encode(errors="replace")).hexdigest()[:4]
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", "-", symptom).lower()
    return f"{words}-{digest}"
