"""The impact of faults as text: the cells of its table, and a line about the worst fault.

The impact of a fault is what it cost the clients, in failed requests, outage and latency. It is
measured for several periods, of which "during" is that of the fault itself.
"""

from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.core.fault_impact import NOTABLE_OUTAGE_S, FaultImpact, PeriodFigures
from splitbrain.core.verdict import MIN_SAMPLES
from splitbrain.engine.report.glyphs import Glyphs

HEADINGS = ("", "", "ok/s", "failed", "unsent", "outage", "p50", "p99")
NAME_LIMIT = 16
FAULTS_SHOWN = 100
NOTABLE_FACTOR = 2
"""A time is harm only if it is so many times the median latency before the first fault."""


def list_impact_rows(impacts: Sequence[FaultImpact], glyphs: Glyphs) -> list[list[str]]:
    """Return a row for each fault and period. Of very many faults, only the worst have rows."""
    usual = _get_usual_figures(impacts)
    by_harm = sorted(impacts, key=lambda impact: _measure_harm(impact, usual))
    shown = {impact.fault.id for impact in by_harm[-FAULTS_SHOWN:]}
    rows = []
    for impact in impacts:
        if impact.fault.id not in shown:
            continue
        name = glyphs.text(impact.fault.id, NAME_LIMIT)
        for period, figures in impact.periods.items():
            mark = "*" if figures.other_faults else ""
            rows.append([name, period + mark, *_format_figures(figures)])
            name = ""
    return rows


def describe_impact_table(impacts: Sequence[FaultImpact]) -> str:
    """Return the caption of the table."""
    caption = "failed includes unknown outcomes; outage in s, latency in ms with timeouts"
    if any(figures.other_faults for impact in impacts for figures in impact.periods.values()):
        caption += "; * with other faults"
    if len(impacts) > FAULTS_SHOWN:
        caption += f"; the worst {FAULTS_SHOWN} of {len(impacts):,} faults"
    return caption


def describe_worst_fault(impacts: Sequence[FaultImpact], glyphs: Glyphs) -> str | None:
    """Return one line about the fault that did the most harm; None if none did any."""
    usual = _get_usual_figures(impacts)
    worst = max(impacts, key=lambda impact: _measure_harm(impact, usual), default=None)
    if worst is None or not any(harm := _measure_harm(worst, usual)):
        return None

    figures = worst.harm
    parts = [f"outage {harm.outage_s:,.1f} s"] if harm.outage_s else []
    if figures.failed:
        parts.append(f"{figures.failed:,} of {figures.requests:,} did not succeed")
    if harm.p99_ms and not harm.outage_s:
        parts.append(f"p99 {_format_number(harm.p99_ms)} ms")
    if figures.unsent:
        parts.append(f"{figures.unsent:,} could not be sent")
    return f"worst fault {glyphs.text(worst.fault.id, NAME_LIMIT)}: {', '.join(parts)}"


class _Harm(NamedTuple):
    """What a fault cost beyond the usual, the gravest first. All is zero for a harmless one."""

    has_failures: bool
    lost_requests: int
    """Those that failed, or could not be sent."""
    outage_s: float
    p99_ms: float


def _get_usual_figures(impacts: Sequence[FaultImpact]) -> PeriodFigures | None:
    """Return the figures before the first fault; None if too few requests were sent then."""
    before = impacts[0].periods.get("before") if impacts else None
    return before if before is not None and before.requests >= MIN_SAMPLES else None


def _measure_harm(impact: FaultImpact, usual: PeriodFigures | None) -> _Harm:
    figures = impact.harm
    failed = figures.failed
    least_outage_s = NOTABLE_OUTAGE_S
    least_p99_ms = NOTABLE_OUTAGE_S * 1000
    if usual is not None:
        failed = max(0, failed - round(figures.requests * usual.failed / usual.requests))
        usual_ms = NOTABLE_FACTOR * (usual.p50_ms or 0.0)
        least_outage_s = max(least_outage_s, usual_ms / 1000)
        least_p99_ms = max(least_p99_ms, usual_ms)

    outage_s = impact.outage_s if impact.outage_s >= least_outage_s else 0.0
    p99_ms = figures.p99_ms or 0.0
    p99_ms = p99_ms if p99_ms >= least_p99_ms else 0.0
    # The number of unsent requests is an estimate. Alone, it is harm only if most were not sent.
    unsent = figures.unsent or 0
    if not (failed or outage_s or p99_ms or unsent > figures.requests):
        unsent = 0
    return _Harm(failed > 0, failed + unsent, outage_s, p99_ms)


def _format_figures(figures: PeriodFigures) -> list[str]:
    return [
        _format_number(figures.ok_per_s if figures.requests else None),
        f"{figures.failed:,}/{figures.requests:,}",
        "-" if figures.unsent is None else f"{figures.unsent:,}",
        f"{figures.longest_outage_s:,.2f}",
        _format_number(figures.p50_ms),
        _format_number(figures.p99_ms),
    ]


def _format_number(number: float | None) -> str:
    if number is None:
        return "-"
    return f"{number:.1f}" if number < 10 else f"{number:,.0f}"
