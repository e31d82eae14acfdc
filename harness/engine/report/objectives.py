"""Objectives as text: each limit with the value that was measured for it, met or not."""

from collections.abc import Iterable, Mapping, Sequence
from typing import get_args

import msgspec

from splitbrain.core.objectives import RESULTS, Attainment, ObjectiveResult
from splitbrain.core.value import convert_if_valid
from splitbrain.core.verdict import Verdict
from splitbrain.engine.report.glyphs import Glyphs

HEADINGS = ("", "measured", "limit", "", "")
ROWS_SHOWN = 100
NAME_LIMIT = 40
_WORST_FIRST: Sequence[Attainment] = get_args(Attainment)


def read_objective_results(verdicts: Mapping[str, Verdict]) -> list[ObjectiveResult]:
    """Return the results of a run's objectives; none for a run that did not record them."""
    verdict = verdicts.get("availability")
    if verdict is None:
        return []
    results = convert_if_valid(verdict.stats.get(RESULTS), list[ObjectiveResult]) or []
    if verdict.anomalies:
        return results
    # A rule has withdrawn every miss, as for an overloaded machine.
    return [
        msgspec.structs.replace(result, status="unknown") if result.status == "missed" else result
        for result in results
    ]


def select_worst_results(results: Iterable[ObjectiveResult]) -> list[ObjectiveResult]:
    """Return the worst result of each limit, which many blocks or runs may share, worst first."""
    worst: dict[tuple[str, str | None, float], ObjectiveResult] = {}
    for result in sorted(results, key=_rank):
        worst.setdefault((result.name, result.f, result.limit), result)
    return list(worst.values())


def describe_objectives(results: Iterable[ObjectiveResult], glyphs: Glyphs) -> list[str]:
    """Return for each limit a sign, and a text such as "p99_ms 12.5 (limit 200)"."""
    signs = {
        "met": glyphs.passed,
        "missed": glyphs.fail_end,
        "unknown": glyphs.unknown,
        "not-applied": glyphs.dot,
    }
    return [
        f"{signs[result.status]} {_format_name(result, glyphs)} {_format_measured(result)} "
        f"(limit {result.limit:,.10g})"
        for result in select_worst_results(results)
    ]


def list_objective_rows(verdicts: Mapping[str, Verdict], glyphs: Glyphs) -> list[list[str]]:
    """Return a row for each limit of each block. Of very many, only the worst of each has one."""
    results = read_objective_results(verdicts)
    if len(results) > ROWS_SHOWN:
        results = select_worst_results(results)[:ROWS_SHOWN]
    return [
        [
            _format_name(result, glyphs),
            _format_measured(result),
            f"{result.limit:,.10g}",
            result.status.replace("-", " "),
            glyphs.text(result.block or "whole load", NAME_LIMIT),
        ]
        for result in results
    ]


def _rank(result: ObjectiveResult) -> tuple[int, float]:
    """Return a key that sorts the worst first: by status, and then by nearness to the limit."""
    share_of_limit = (result.measured or 0) / (result.limit or 1)
    is_minimum = result.name.startswith("min_") or result.name == "availability"
    return _WORST_FIRST.index(result.status), share_of_limit if is_minimum else -share_of_limit


def _format_name(result: ObjectiveResult, glyphs: Glyphs) -> str:
    name = result.name if result.f is None else f"{result.name} of {result.f}"
    return glyphs.text(name, NAME_LIMIT)


def _format_measured(result: ObjectiveResult) -> str:
    """Return the measured value with few digits, but enough to show on which side it lies."""
    measured = result.measured
    if measured is None:
        return "-"

    def compare(number: float) -> tuple[bool, bool]:
        return number < result.limit, number > result.limit

    for digits in range(max(3, len(f"{measured:.0f}")), 11):
        rounded = float(f"{measured:.{digits}g}")
        if compare(rounded) == compare(measured):
            return f"{rounded:,.10g}"
    return f"{measured:,}"
