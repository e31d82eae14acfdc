"""The points of a sweep as a sequence diagram, with the outcome of each fault beside each point.

Each party has a lane, and each point a row. A point with a target is an arrow, and any other is a
dot on its lane. The rows are HTML instead of a picture, so that their texts wrap on a phone and
can be searched. In a long diagram, the rows far from any trouble are folded.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from urllib.parse import quote

from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.store.sweep_file import Outcome, Point, Sweep, Trial, Try

TEXT_LIMIT = 600
LABEL_LIMIT = 90
NAME_LIMIT = 40
LONG_ROWS = 60
"""Only a diagram with more rows is folded."""
FIRST_ROWS = 10
NEAR_ROWS = 3
"""The first rows are never folded, nor those so near to one with trouble."""
LEAST_FOLDED = 5

_TROUBLE = (Outcome.FAILED, Outcome.FLAKY, Outcome.UNKNOWN)


@dataclass(frozen=True, slots=True)
class Mark:
    """How an outcome is shown. It has a sign, so that colour is not the only difference."""

    style: str
    sign: str
    word: str


MARKS = {
    Outcome.SURVIVED: Mark("survived", "✓", "survived"),
    Outcome.GAVE_UP: Mark("gave-up", "○", "gave up cleanly"),
    Outcome.SECOND_ATTEMPT: Mark("gave-up", "2", "second attempt"),
    Outcome.FAILED: Mark("failed", "✗", "failed"),
    Outcome.FLAKY: Mark("doubtful", "~", "flaky"),
    Outcome.UNKNOWN: Mark("doubtful", "?", "unknown"),
    Outcome.NOT_REACHED: Mark("doubtful", "∅", "not reached"),
    Outcome.NOT_TRIED: Mark("left-out", "·", "not tried"),
    Outcome.SKIPPED: Mark("left-out", "…", "skipped"),
}


@dataclass(frozen=True, slots=True)
class Diagram:
    """The template's values for one kind of point."""

    kind: str
    has_arrows: bool
    lanes: Sequence[str]
    faults: Sequence[str]
    groups: Sequence[Mapping[str, object]]
    """Successive rows, which are all folded or all shown."""


def draw_diagrams(sweep: Sweep) -> list[Diagram]:
    """Return a diagram for each kind of point."""
    kinds = dict.fromkeys(point.kind for point in sweep.points)
    return [_draw_diagram(sweep, kind) for kind in kinds]


def write_lane_styles(diagrams: Sequence[Diagram]) -> str:
    """Return the CSS classes that place rows on lanes, since the page allows no inline style."""
    most = max((len(diagram.lanes) for diagram in diagrams), default=0)
    names = ("lanes", "left", "right")
    return "".join(f".{name}-{n}{{--{name}:{n}}}" for n in range(most + 1) for name in names)


def list_counts(trials: Iterable[Trial]) -> list[tuple[Mark, str]]:
    """Return how many trials have each outcome."""
    counts = Counter(trial.outcome for trial in trials)
    return [(mark, f"{counts[outcome]:,}") for outcome, mark in MARKS.items() if counts[outcome]]


def name_fault(fault: str) -> str:
    """Return the words of a fault's name."""
    return UNICODE.text(fault.replace("-", " "), NAME_LIMIT)


def describe_try(attempt: Try) -> Mapping[str, object]:
    """Return the texts of a try, and the links to what it has left."""
    return {
        "mark": MARKS[attempt.outcome],
        "text": UNICODE.text(attempt.text or attempt.remark, TEXT_LIMIT),
        "line": UNICODE.text(attempt.line, TEXT_LIMIT),
        "may_be_slowness": attempt.was_overloaded and attempt.symptom == "timeout",
        "page": make_link(attempt.run and f"{attempt.run}/{PAGE}"),
        "output": make_link(attempt.output),
        "files": make_link(attempt.files),
        "after": UNICODE.text(attempt.remark if attempt.text else "", TEXT_LIMIT),
        "proof": UNICODE.text(attempt.confirmation, TEXT_LIMIT),
        "replay": UNICODE.text(attempt.replay),
    }


def make_link(path: str | None) -> str | None:
    """Return a relative URL, which can name neither a scheme nor a host."""
    return f"./{quote(path, errors='replace')}" if path else None


def _draw_diagram(sweep: Sweep, kind: str) -> Diagram:
    numbered = [it for it in enumerate(sweep.points, 1) if it[1].kind == kind]
    points = [point for _, point in numbered]
    trials_by_point: dict[str, list[Trial]] = {point.name: [] for point in points}
    own_trials = [trial for trial in sweep.trials if trial.point in trials_by_point]
    for trial in own_trials:
        trials_by_point[trial.point].append(trial)
    trials_by_row = [trials_by_point[point.name] for point in points]
    replies = {point.name for point in points if point.is_reply}
    requests_first = sorted(own_trials, key=lambda trial: trial.point in replies)
    faults = [*dict.fromkeys(trial.fault for trial in requests_first)]
    lanes = _order_lanes(points)

    windows = _mark_windows(sweep, trials_by_row)
    findings = {name: at for at, it in enumerate(sweep.findings, 1) for name in it.trials}
    rows = [
        _describe_point(point, before, lanes)
        | {"number": number, "window": window, "cells": _list_cells(trials, faults, findings)}
        for (number, point), before, trials, window in zip(
            numbered, [None, *points[:-1]], trials_by_row, windows, strict=True
        )
    ]
    groups = [
        {
            "rows": [rows[at] for at in positions],
            "is_folded": is_folded,
            "counts": list_counts(trial for at in positions for trial in trials_by_row[at]),
        }
        for is_folded, positions in _fold_rows(trials_by_row)
    ]
    return Diagram(
        kind=UNICODE.text(kind, NAME_LIMIT),
        has_arrows=any(point.target for point in points),
        lanes=[UNICODE.text(lane, NAME_LIMIT) for lane in lanes],
        faults=[*map(name_fault, faults)],
        groups=groups,
    )


def _order_lanes(points: Sequence[Point]) -> list[str]:
    """Return the parties as they appear, but the test first and the busiest one beside it."""
    counts = Counter(name for point in points for name in (point.source, point.target) if name)
    lanes = [name for name in counts if name != "test"]
    if "test" not in counts:
        return lanes
    hub = max(lanes, key=counts.__getitem__, default=None)
    return ["test", *sorted(lanes, key=lambda name: name != hub)]


def _mark_windows(
    sweep: Sweep, trials_by_row: Sequence[Sequence[Trial]]
) -> list[Mapping[str, object] | None]:
    """Return for each row the finding in whose window it lies. An accepted one gives way."""
    windows: list[Mapping[str, object] | None] = [None] * len(trials_by_row)
    row_by_trial = {trial.name: at for at, trials in enumerate(trials_by_row) for trial in trials}
    for finding in sorted(sweep.findings, key=lambda it: it.accepted is None):
        if rows := [row_by_trial[name] for name in finding.trials if name in row_by_trial]:
            for at in range(min(rows), max(rows) + 1):
                windows[at] = {"is_accepted": finding.accepted is not None}
    return windows


def _fold_rows(trials_by_row: Sequence[Sequence[Trial]]) -> list[tuple[bool, list[int]]]:
    """Divide the rows into groups. Return whether each is folded, and its positions."""
    count = len(trials_by_row)
    shown = set(range(FIRST_ROWS if count > LONG_ROWS else count))
    for at, trials in enumerate(trials_by_row):
        if any(trial.outcome in _TROUBLE for trial in trials):
            shown.update(range(at - NEAR_ROWS, at + NEAR_ROWS + 1))
    groups = [(is_shown, [*rows]) for is_shown, rows in groupby(range(count), shown.__contains__)]
    return [(not is_shown and len(rows) >= LEAST_FOLDED, rows) for is_shown, rows in groups]


def _describe_point(point: Point, before: Point | None, lanes: Sequence[str]) -> dict[str, object]:
    """Describe a row. A reply does not repeat what its request in the row before has said."""
    label, line = point.text, point.line
    if before and point.is_reply and (before.source, before.target) == (point.target, point.source):
        label = "reply" if label == before.text else label.removeprefix(f"{before.text}: ")
        line = "" if line == before.line else line

    source = lanes.index(point.source) if point.source else 0
    target = lanes.index(point.target) if point.target else source
    parties = f"{point.source} → {point.target}" if point.target else point.source
    return {
        "shape": "dot" if source == target else "rightward" if source < target else "leftward",
        "left": min(source, target),
        "right": max(source, target),
        "is_reply": point.is_reply,
        "parties": UNICODE.text(parties, TEXT_LIMIT),
        "label": UNICODE.text(label, LABEL_LIMIT),
        "text": UNICODE.text(point.text, TEXT_LIMIT),
        "line": UNICODE.text(line, LABEL_LIMIT),
        "count": point.count,
    }


def _list_cells(
    trials: Sequence[Trial], faults: Sequence[str], findings: Mapping[str, int]
) -> list[object]:
    """Return the trial of each fault, or None if the fault does not apply to the point.

    findings: the number of each failed trial's finding.
    """
    by_fault = {trial.fault: _describe_trial(trial, findings.get(trial.name)) for trial in trials}
    return [by_fault.get(fault) for fault in faults]


def _describe_trial(trial: Trial, finding: int | None) -> Mapping[str, object]:
    links = (describe_try(failure) for failure in trial.failures)
    return {
        "fault": name_fault(trial.fault),
        "option": f"--splitbrain-sweep={UNICODE.argument(trial.name)}",
        "mark": MARKS[trial.outcome],
        "rate": trial.rate if any(not it.is_final for it in trial.failures) else "",
        "finding": finding,
        "link": next(filter(None, (it["page"] or it["output"] for it in links)), None),
        "tries": [describe_try(it) for it in trial.tries if it.text or it.remark or it.run],
    }
