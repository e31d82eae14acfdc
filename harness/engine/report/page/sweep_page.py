"""The page of a sweep: its findings, what it has left out, and a diagram for each kind of point.

It has no script. All texts come from tests and systems, so each is escaped and shortened here.
"""

from collections.abc import Mapping

from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.html import asset, html
from splitbrain.engine.report.page.sweep_diagram import (
    TEXT_LIMIT,
    describe_try,
    draw_diagrams,
    list_counts,
    make_link,
    name_fault,
    write_lane_styles,
)
from splitbrain.engine.report.sweep_text import (
    explain_doubt,
    find_window_ends,
    name_parties,
)
from splitbrain.engine.store.sweep_file import Finding, Omission, Sweep
from splitbrain.util.plurals import count_text, first_few

_NAMED_TRIALS = 8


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
        verdict=sweep.verdict,
        name=UNICODE.text(name or file, TEXT_LIMIT),
        file=UNICODE.text(file, TEXT_LIMIT) if name else "",
        problem=UNICODE.text(explain_doubt(sweep), TEXT_LIMIT),
        facts=facts,
        counts=list_counts(sweep.trials),
        findings=sorted(findings, key=lambda finding: finding["accepted"] is not None),
        omissions=[_describe_omission(omission) for omission in sweep.omissions],
        gone=[UNICODE.text(text, TEXT_LIMIT) for text in sweep.gone],
        not_swept=[UNICODE.text(text, TEXT_LIMIT) for text in sweep.not_swept],
        diagrams=diagrams,
    )


def _describe_omission(omission: Omission) -> Mapping[str, object]:
    accepted = omission.accepted
    return {
        "name": UNICODE.text(omission.name, TEXT_LIMIT),
        "symptom": UNICODE.text(omission.symptom, TEXT_LIMIT),
        "text": UNICODE.text(omission.text, TEXT_LIMIT),
        "subjects": UNICODE.text(first_few(omission.subjects, _NAMED_TRIALS)),
        "output": make_link(omission.output),
        "accepted": None if accepted is None else UNICODE.text(accepted, TEXT_LIMIT),
    }


def _describe_finding(sweep: Sweep, number: int) -> Mapping[str, object]:
    finding = sweep.findings[number - 1]
    accepted = finding.accepted
    return {
        "number": number,
        "name": UNICODE.text(finding.name, TEXT_LIMIT),
        "is_known": finding.is_known,
        "failure": describe_try(finding.failure),
        "rate": "" if finding.failure.is_final else UNICODE.text(finding.rate, TEXT_LIMIT),
        "window": _describe_window(sweep, finding),
        "repeat": UNICODE.text(finding.repeat),
        "accepted": None if accepted is None else UNICODE.text(accepted, TEXT_LIMIT),
    }


def _describe_window(sweep: Sweep, finding: Finding) -> list[Mapping[str, object]]:
    return [
        {
            "word": word,
            "number": sweep.points.index(point) + 1,
            "parties": UNICODE.text(name_parties(point, UNICODE), TEXT_LIMIT),
            "text": UNICODE.text(point.text, TEXT_LIMIT),
            "line": UNICODE.text(point.line, TEXT_LIMIT),
            "faults": ", ".join(map(name_fault, faults)),
        }
        for word, (point, faults) in find_window_ends(sweep, finding).items()
    ]
