"""The result of a sweep in words, for the terminal, JUnit and the report of a suite."""

from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from splitbrain.core.verdict import Status
from splitbrain.engine.report.commands import command_line, short_path
from splitbrain.engine.report.glyphs import ASCII, UNICODE, Glyphs
from splitbrain.engine.report.suite import SuiteEntry
from splitbrain.engine.store.sweep_file import (
    PARTIAL,
    SWEEP_FILE,
    Finding,
    Omission,
    Outcome,
    Point,
    Sweep,
)
from splitbrain.util.plurals import count_text, first_few

_VERBS = {
    Outcome.SURVIVED: ("survives", "survive"),
    Outcome.GAVE_UP: ("gives up cleanly", "give up cleanly"),
    Outcome.SECOND_ATTEMPT: (
        "starts only at the second attempt",
        "start only at the second attempt",
    ),
    Outcome.FAILED: ("fails", "fail"),
}
_STATUSES = {
    Outcome.SURVIVED: Status.VALID,
    Outcome.GAVE_UP: Status.VALID,
    Outcome.SECOND_ATTEMPT: Status.VALID,
    Outcome.FAILED: Status.INVALID,
    Outcome.FLAKY: Status.UNKNOWN,
}
"""For the outcomes of trials whose fault has struck."""
_ERROR_CELLS = 300
_POINT_CELLS = 60
_NAMED_TRIALS = 3


def describe_counts(sweep: Sweep, *, is_over: bool = True) -> str:
    """Return a text such as "31 survive, 19 give up cleanly, 4 fail in 1 window"."""
    parts = []
    for outcome in Outcome:
        if (count := sweep.counts.get(outcome)) and (is_over or outcome is not Outcome.NOT_TRIED):
            part = f"{count:,} {_VERBS.get(outcome, (outcome, outcome))[count > 1]}"
            if outcome is Outcome.FAILED:
                part += f" in {count_text(len(sweep.findings), 'window')}"
                if accepted := sum(finding.accepted is not None for finding in sweep.findings):
                    part += f" ({accepted} accepted)"
            parts.append(part)
    return ", ".join(parts)


def describe_totals(sweep: Sweep) -> str:
    """Return the counts after those of the points and the trials."""
    totals = f"{count_text(len(sweep.points), 'point')}, {count_text(len(sweep.trials), 'trial')}"
    return f"{totals}: {describe_counts(sweep)}" if sweep.trials else totals


def describe_sweep(sweep: Sweep, folder: Path) -> list[str]:
    """Return the whole report, as escaped lines. folder: the sweep's directory."""
    accept = partial(_make_accept_line, short_path(folder.parents[1]))
    if sweep.status is Status.UNKNOWN:
        lines = [f"{sweep.verdict}: {UNICODE.text(explain_doubt(sweep))}", describe_totals(sweep)]
    else:
        lines = [f"{sweep.status}: {describe_totals(sweep)}"]
        lines += [UNICODE.text(sweep.problem)] if sweep.problem else []

    for finding in sweep.findings:
        if finding.accepted is not None:
            reason = UNICODE.text(finding.accepted, _ERROR_CELLS)
            lines.append(f"accepted: {_describe_failure(finding)}: {reason}")
            continue
        lines += ["", *describe_finding(sweep, finding)]
        for word, path in (("files", finding.failure.files), ("output", finding.failure.output)):
            if path is not None:
                lines.append(f"  {word:6} {UNICODE.argument(short_path(folder / path))}")
        lines.append(accept(finding.name))

    for omission in sweep.omissions:
        text = UNICODE.text(describe_omission(omission), 2 * _ERROR_CELLS)
        if omission.accepted is not None:
            lines.append(f"accepted: {text}: {UNICODE.text(omission.accepted, _ERROR_CELLS)}")
            continue
        lines += ["", text]
        if omission.output is not None:
            lines.append(f"  output {UNICODE.argument(short_path(folder / omission.output))}")
        lines.append(accept(omission.name))

    lines += [""] if lines[-1].startswith("  ") else []
    lines += [f"gone: {UNICODE.text(text, _ERROR_CELLS)}" for text in sweep.gone]
    lines += map(UNICODE.text, list_warnings(sweep))
    lines += [f"not swept: {UNICODE.text(text, _ERROR_CELLS)}" for text in sweep.not_swept]
    if (page := folder / "report.html").exists():
        lines.append(f"page: {UNICODE.argument(short_path(page))}")
    return lines


def _make_accept_line(store: Path, name: str) -> str:
    return f"  accept {command_line('accept', name, '--store', store, '--reason')} WHY"


def explain_doubt(sweep: Sweep) -> str:
    """Return why a sweep is unknown or partial, in a few words; nothing for any other."""
    if sweep.status is not Status.UNKNOWN or sweep.problem is not None:
        return sweep.problem or ""
    if sweep.verdict == PARTIAL:
        left = sweep.counts[Outcome.NOT_TRIED]
        return f"the time was over with {left:,} of {count_text(len(sweep.trials), 'trial')} left"
    subjects = [name for it in sweep.omissions if it.accepted is None for name in it.subjects]
    return f"not checked: {first_few(subjects, _NAMED_TRIALS)}"


def describe_omission(omission: Omission) -> str:
    """Return a line such as "not reached: reply-lost@clients/n1/GET: the point did not ..."."""
    return f"{omission.symptom}: {first_few(omission.subjects, _NAMED_TRIALS)}: {omission.text}"


def describe_finding(sweep: Sweep, finding: Finding) -> list[str]:
    """Return escaped lines with the failure, the ends of its window, and how to repeat it."""
    lines = [_describe_failure(finding)]
    for word, (point, faults) in find_window_ends(sweep, finding).items():
        lines.append(f"  {word:6} {describe_point(point)}: {', '.join(faults).replace('-', ' ')}")
    if finding.failure.remark:
        lines.append(f"  after  {UNICODE.text(finding.failure.remark, _ERROR_CELLS)}")
    if finding.failure.confirmation:
        lines.append(f"  proof  {UNICODE.text(finding.failure.confirmation, _ERROR_CELLS)}")
    lines.append(f"  repeat {finding.repeat}")
    return [*lines, f"  replay {finding.failure.replay}"] if finding.failure.replay else lines


def find_window_ends(sweep: Sweep, finding: Finding) -> dict[str, tuple[Point, list[str]]]:
    """Return the first and the last point of a finding, each with the faults that fail there."""
    faults: dict[str, list[str]] = {}
    for trial in map(sweep.get_trial, finding.trials):
        faults.setdefault(trial.point, []).append(trial.fault)
    points = {point.name: point for point in sweep.points}
    first, *later = ((points[name], names) for name, names in faults.items())
    return {"from": first, "until": later[-1]} if later else {"at": first}


def name_parties(point: Point, glyphs: Glyphs) -> str:
    """Return who acts at a point, and on whom. A reply keeps the order of its request."""
    if point.is_reply:
        return f"{point.target} {glyphs.left} {point.source}"
    return f"{point.source} {glyphs.right} {point.target}" if point.target else point.source


def describe_point(point: Point) -> str:
    """Return an escaped text such as "worker <- broker  BRPOP celery"."""
    parties = name_parties(point, ASCII)
    place = f" ({point.line})" if point.line else ""
    return f"{UNICODE.text(parties)}  {UNICODE.text(point.text, _POINT_CELLS)}{UNICODE.text(place)}"


def _describe_failure(finding: Finding) -> str:
    failure = finding.failure
    place = f" ({UNICODE.text(failure.line)})" if failure.line else ""
    may_be_slowness = failure.was_overloaded and failure.symptom == "timeout"
    doubt = ", on an overloaded machine" if may_be_slowness else ""
    rate = "" if failure.is_final else f", {finding.rate}"
    age = "" if finding.is_known is None else ", known" if finding.is_known else ", new"
    return f"{UNICODE.text(failure.text, _ERROR_CELLS)}{place}{rate}{doubt}{age}"


def list_warnings(sweep: Sweep) -> Iterator[str]:
    """Yield a line for each warning, and for daemons that have needed a second start."""
    yield from sweep.warnings
    if retried := [trial for trial in sweep.trials if trial.outcome is Outcome.SECOND_ATTEMPT]:
        more = f" and {len(retried) - 1} more" if len(retried) > 1 else ""
        yield f"second attempt: {retried[0].name}{more}: {retried[0].tries[-1].text}"


def summarize_sweep(sweep: Sweep, folder: Path) -> SuiteEntry:
    """Return the entry of a sweep in the report of its suite."""
    struck = [trial for trial in sweep.trials if trial.outcome in _STATUSES]
    findings = [finding for finding in sweep.findings if finding.accepted is None]
    return SuiteEntry(
        status=sweep.status,
        counts=dict(Counter(_STATUSES[trial.outcome] for trial in struck)),
        title=f"sweep · {describe_totals(sweep)}",
        summary=describe_totals(sweep),
        reason=findings[0].failure.text if findings else explain_doubt(sweep),
        is_partial=sweep.verdict == PARTIAL,
        anomalies=[finding.name for finding in findings],
        guarantees={"sweep": sweep.status},
        faults=dict(Counter(trial.fault for trial in struck)),
        warnings=[*list_warnings(sweep)],
        path=str(folder / SWEEP_FILE),
    )
