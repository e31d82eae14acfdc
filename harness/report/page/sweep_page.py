"""The page of a sweep: its findings, what it has left out, and a diagram for each kind of point.

It has no script. All texts come from tests and systems, so each is escaped and shortened here.
"""

from collections.abc import Mapping

from splitbrain.report.durations import NS_PER_S, duration_text
from splitbrain.report.glyphs import UNICODE
from splitbrain.report.html import asset, html
from splitbrain.report.page.sweep_diagram import (
    TEXT_LIMIT,
    describe_try,
    draw_diagrams,
    list_counts,
    name_fault,
    write_lane_styles,
)
from splitbrain.store.sweep_file import Finding, Sweep
from splitbrain.util.plurals import count_text


def render_sweep_page(sweep: Sweep) -> str:
    """Return self-contained HTML. Its links to trials are relative to the sweep's directory."""
    file, _, name = sweep.test.partition("::")
    diagrams = draw_diagrams(sweep)
    findings = [_describe_finding(sweep, number) for number in range(1, len(sweep.findings) + 1)]
    facts = [count_text(len(sweep.points), "point"), count_text(len(sweep.trials), "trial")]
    if sweep.duration_s:
        facts.append(duration_text(round(sweep.duration_s * NS_PER_S)))
    return html(
        asset(__package__, "tests_header.html", "sweep.html"),
        style=asset(__package__, "style.css", "test.css", "sweep.css")
        + write_lane_styles(diagrams),
        status=sweep.status.value,
        name=UNICODE.text(name or file, TEXT_LIMIT),
        file=UNICODE.text(file, TEXT_LIMIT) if name else "",
        problem=UNICODE.text(sweep.problem or "", TEXT_LIMIT),
        facts=facts,
        counts=list_counts(sweep.trials),
        findings=sorted(findings, key=lambda finding: finding["accepted"] is not None),
        not_swept=[UNICODE.text(text, TEXT_LIMIT) for text in sweep.not_swept],
        diagrams=diagrams,
    )


def _describe_finding(sweep: Sweep, number: int) -> Mapping[str, object]:
    finding = sweep.findings[number - 1]
    accepted = finding.accepted
    return {
        "number": number,
        "name": UNICODE.text(finding.name, TEXT_LIMIT),
        "failure": describe_try(finding.failure),
        "rate": "" if finding.failure.is_final else UNICODE.text(finding.rate, TEXT_LIMIT),
        "window": _describe_window(sweep, finding),
        "repeat": UNICODE.text(finding.repeat),
        "accepted": None if accepted is None else UNICODE.text(accepted, TEXT_LIMIT),
    }


def _describe_window(sweep: Sweep, finding: Finding) -> list[Mapping[str, object]]:
    """Return the first and the last point of a finding, each with the faults that fail there."""
    faults: dict[str, list[str]] = {}
    for trial in sweep.trials:
        if trial.name in finding.trials:
            faults.setdefault(trial.point, []).append(name_fault(trial.fault))
    points = [it for it in enumerate(sweep.points, 1) if it[1].name in faults]
    ends = zip(("at",), points, strict=False)
    if len(points) > 1:
        ends = zip(("from", "until"), (points[0], points[-1]), strict=True)

    rows: list[Mapping[str, object]] = []
    for word, (number, point) in ends:
        parties = f"{point.source} → {point.target}" if point.target else point.source
        if point.is_reply:
            parties = f"{point.target} ← {point.source}"
        rows.append(
            {
                "word": word,
                "number": number,
                "parties": UNICODE.text(parties, TEXT_LIMIT),
                "text": UNICODE.text(point.text, TEXT_LIMIT),
                "line": UNICODE.text(point.line, TEXT_LIMIT),
                "faults": ", ".join(faults[point.name]),
            }
        )
    return rows
