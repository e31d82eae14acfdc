"""Test the terminal report of goals and behaviours."""

import io

from rich.console import Console

from splitbrain.analysis.coverage.summary import CoverageSummary, GoalReached, NewBehaviour
from splitbrain.engine.report.glyphs import ASCII, UNICODE
from splitbrain.engine.report.terminal.coverage import coverage_report

SUMMARY = CoverageSummary(
    runs=250,
    behaviours=1234,
    new_by_hundred=[1000, 200, 34],
    expected_new=21.4,
    latest=[NewBehaviour("log db \x1b[31mlost a tail", "kill here", 201)],
    goals=[GoalReached("leader changed", 93, 1), GoalReached("snapshot installed")],
)


def shown(summary, glyphs=UNICODE):
    console = Console(file=io.StringIO(), width=100)
    console.print(coverage_report(summary, glyphs))
    return console.file.getvalue()


def test_unreached_goals_come_first():
    assert shown(SUMMARY).splitlines() == [
        "goals  1 of 2 never reached in 250 runs",
        "  snapshot installed  never",
        "  leader changed      93 runs, first by seed 1",
        "",
        "behaviours  1,234 in 250 runs; the next hundred may show 21 more  █▃▂",
        "  seed 201  log db \\x1b[31mlost a tail  kill here",
    ]


def test_exhausted_coverage_is_reported():
    quiet = CoverageSummary(runs=100, behaviours=5, new_by_hundred=[5], exhausted=True)
    assert shown(quiet) == "behaviours  5 in 100 runs; no new behaviours are expected\n"


def test_nothing_is_predicted_from_a_few_runs():
    few = CoverageSummary(runs=4, behaviours=81, new_by_hundred=[81], expected_new=853.0)
    assert shown(few) == "behaviours  81 in 4 runs\n"


def test_coverage_report_in_ascii():
    assert shown(SUMMARY, ASCII).isascii()
