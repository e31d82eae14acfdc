"""The counts and warnings of a hunt or a series of seeds in words, for all reports.

A series of seeds, or campaign, is one plan that is run with many seeds. A behaviour is a distinct
kind of event that a run showed, and a goal is a state that runs are meant to reach.
"""

from collections.abc import Mapping, Sequence

from splitbrain.analysis.coverage.coverage import HUNDRED
from splitbrain.analysis.coverage.summary import CoverageSummary, GoalReached
from splitbrain.core.verdict import Status
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.safe_text import shorten
from splitbrain.engine.store.summary_file import RARE_ERROR, HuntSummary, WarningGroup
from splitbrain.util.plurals import count_text, first_few

LINE_LIMIT = 4000
SEEDS_SHOWN = 5


def seeds_line(
    counts: Mapping[Status, int], count: int, elapsed_s: float, *, interrupted: bool = False
) -> str:
    """Return how many of a campaign's seeds are done, and with which verdicts."""
    done = sum(counts.values())
    per_minute = 60 * done / max(1e-9, elapsed_s)
    seeds = f"{done:,} of {count:,} seeds{', interrupted' if interrupted else ''}"
    return f"{seeds}: {counts_text(counts) or 'none yet'}; {per_minute:,.0f} a minute"


def warning_lines(summary: HuntSummary, cells: int = LINE_LIMIT) -> Sequence[str]:
    """Return a line for each rule that warned in a hunt, with one example of this length."""
    by_rule: dict[str, list[WarningGroup]] = {}
    for group in summary.warnings:
        if group.rule != RARE_ERROR:
            by_rule.setdefault(group.rule, []).append(group)
    lines = []
    for groups in by_rule.values():
        first = groups[0]
        seeds = {seed for group in groups for seed in group.seeds}
        where = f"see {first.run}" if first.run else seeds_text(first.seeds)
        example = ", for example" if len(groups) > 1 else ""
        text = shorten(first.text, cells, ellipsis="...")
        lines.append(f"warning in {count_text(len(seeds), 'run')}{example}: {text}; {where}")
    return lines


def rare_error_lines(summary: HuntSummary) -> Sequence[str]:
    """Return a line for each error that few operations of a hunt's runs had, the rarest first."""
    return [
        f"rare error in {count_text(len(group.seeds), 'run')}: {group.text}"
        for group in summary.warnings
        if group.rule == RARE_ERROR
    ]


def runs_text(summary: HuntSummary) -> str:
    """Return how many runs a hunt had, with which verdicts, and why it ended."""
    counts = counts_text(summary.counts)
    runs = f"{count_text(summary.runs, 'run')} in {clock_text(summary.elapsed_s)}"
    branched = f"{summary.branched} of them from branches; " if summary.branched else ""
    cut = f"{summary.cut_short} more cut short, without a verdict; " if summary.cut_short else ""
    return f"{runs}{': ' * bool(counts)}{counts}; {branched}{cut}{summary.ended_text}"


def tested_text(summary: HuntSummary) -> str:
    """Return what the runs of a hunt that have a verdict tested."""
    version = f" of {summary.version}" if summary.version else ""
    faults = ", ".join(f"{number:,} {kind}" for kind, number in summary.faults.items())
    operations = count_text(summary.operations, "operation")
    return f"judged {operations}{version}; faults: {faults or 'none'}"


def counts_text(counts: Mapping[Status, int]) -> str:
    """Return how many runs had each verdict."""
    return ", ".join(f"{counts[status]:,} {status}" for status in Status if counts.get(status))


def seeds_text(seeds: Sequence[int]) -> str:
    """Return the first few seeds, and how many more there are."""
    return f"seed{'s' * (len(seeds) > 1)} {first_few([*map(str, seeds)], SEEDS_SHOWN)}"


def reached_text(goal: GoalReached) -> str:
    """Return how often a goal was reached, and a seed that reaches it."""
    return f"{count_text(goal.runs, 'run')}, first by seed {goal.seed}" if goal.runs else "never"


def pace_text(coverage: CoverageSummary) -> str:
    """Return how many behaviours were seen, and after enough runs how many more to expect."""
    seen = f"{coverage.behaviours:,} in {count_text(coverage.runs, 'run')}"
    if coverage.runs < HUNDRED:
        return seen
    if coverage.exhausted:
        return f"{seen}; no new behaviours are expected"
    return f"{seen}; the next hundred may show {coverage.expected_new:,.0f} more"
