"""The coverage of many runs: goals reached, and how many new behaviours still appear.

A goal is a state that runs are meant to reach. A behaviour is a distinct kind of event that a run
showed. Once new behaviours stop appearing, more runs are unlikely to find anything new.
"""

from collections.abc import Sequence

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from splitbrain.analysis.coverage.summary import CoverageSummary
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.summary_text import pace_text, reached_text
from splitbrain.engine.report.terminal.indented import Indented
from splitbrain.util.plurals import count_text

GOAL_LIMIT = 60
WHAT_LIMIT = 80
FAULTS_LIMIT = 50
LATEST_SHOWN = 5
HUNDREDS_SHOWN = 40


def goals_report(coverage: CoverageSummary, glyphs: Glyphs) -> RenderableType:
    """Return the goals, unreached ones first."""
    unreached_count = len(coverage.never_reached)
    remark = (
        f"{unreached_count} of {len(coverage.goals)} never reached"
        if unreached_count
        else "all reached"
    )
    rows = [
        (
            Text(glyphs.text(goal.goal, GOAL_LIMIT)),
            Text(reached_text(goal), style="dim" if goal.runs else "yellow"),
        )
        for goal in sorted(coverage.goals, key=lambda goal: goal.runs > 0)
    ]
    return section("goals", f"{remark} in {count_text(coverage.runs, 'run')}", rows)


def coverage_report(coverage: CoverageSummary, glyphs: Glyphs) -> RenderableType:
    """Return the goals, the rate of new behaviours, and the latest."""
    goals = [goals_report(coverage, glyphs), Text()] if coverage.goals else []
    return Group(*goals, _behaviours(coverage, glyphs))


def _behaviours(coverage: CoverageSummary, glyphs: Glyphs) -> RenderableType:
    hundreds = coverage.new_by_hundred[-HUNDREDS_SHOWN:]
    rows = [
        (
            Text(f"seed {new.seed}", style="dim"),
            Text(glyphs.text(new.what, WHAT_LIMIT)),
            Text(glyphs.text(new.faults, FAULTS_LIMIT), style="dim"),
        )
        for new in coverage.latest[:LATEST_SHOWN]
    ]

    # Draw a bar for the new behaviours of each hundred runs. Heights are rounded up, so that only a
    # count of 0 gets the lowest bar.
    most = max([*hundreds, 1])
    top = len(glyphs.levels) - 1
    bars = "".join(glyphs.levels[-(-count * top // most)] for count in hundreds)
    curve = f"  {bars}" if len(hundreds) > 1 else ""
    return section("behaviours", pace_text(coverage) + curve, rows)


def section(name: str, shown: str, rows: Sequence[Sequence[Text]]) -> RenderableType:
    """Return a heading with a remark, and a table below it."""
    table = Table.grid(padding=(0, 2, 0, 0))
    for row in rows:
        table.add_row(*row)
    head = Text(name, style="bold").append(f"  {shown}", "not bold dim")
    return Group(head, Indented(table)) if rows else head
