"""The full report of a hunt or a series of seeds, for `--verbose` and `splitbrain show`."""

from collections.abc import Iterable
from pathlib import Path

from rich.console import Console
from rich.text import Text

from splitbrain.core.verdict import Status
from splitbrain.engine.report.applied_rules import summary_rule_lines
from splitbrain.engine.report.code_coverage import code_tables, code_text
from splitbrain.engine.report.findings import coverage_lines, design_lines, entry_of, recheck_lines
from splitbrain.engine.report.glyphs import glyphs_for
from splitbrain.engine.report.output import buffered_output
from splitbrain.engine.report.overview import file_commands, hunt_overview
from splitbrain.engine.report.summary_text import (
    LINE_LIMIT,
    rare_error_lines,
    runs_text,
    seeds_line,
    seeds_text,
    tested_text,
    warning_lines,
)
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.coverage import coverage_report, goals_report, section
from splitbrain.engine.report.terminal.finding_entry import show_entry
from splitbrain.engine.report.terminal.indented import Indented, table_of
from splitbrain.engine.report.terminal.screen import Screen, command_lines, print_lines
from splitbrain.engine.report.terminal.short_summary import ShortSummary
from splitbrain.engine.report.terminal.situation_tables import tested_report
from splitbrain.engine.store.summary_file import (
    CampaignSummary,
    FailureGroup,
    HuntSummary,
    Summary,
    UnknownGroup,
    lcov_of,
    page_of,
)
from splitbrain.util.plurals import count_text

TEXT_LIMIT = 400
REASONS_SHOWN = 20
REASON_LIMIT = 1000
FUNCTIONS_SHOWN = 8
UNKNOWN_SHOWN = 5
UNKNOWN_SHOWN_HUNT = 3


def show_many_runs(console: Console, summary: Summary, path: Path | None = None) -> None:
    """Print failures by kind and unknown runs by reason. path: where the summary is stored.

    Raises: BrokenPipeError if the reader has closed the pipe.
    """
    with buffered_output(console):
        console.print()
        if isinstance(summary, HuntSummary):
            _show_hunt(console, summary, path)
        elif isinstance(summary, CampaignSummary):
            _show_campaign(console, summary)
            if path is not None:
                console.print()
                if page_of(path).is_file():
                    console.print(Text(f"page in {page_of(path)}"), soft_wrap=True)
                console.print(Text(f"summary in {path}"), soft_wrap=True)


def _show_campaign(console: Console, summary: CampaignSummary) -> None:
    """Print the report of a campaign, which is one plan run with a series of seeds."""
    first, last = summary.seeds
    line = seeds_line(
        summary.counts, last - first + 1, summary.elapsed_s, interrupted=summary.interrupted
    )
    console.print(Text(line), soft_wrap=True)
    _show_lines(console, [*summary_rule_lines(summary.rules)])
    repeat_command = f"again   {summary.command or 'splitbrain run'} --seed"
    for failure in summary.failures:
        _show_heading(console, Status.INVALID, str(failure.failure))
        _show_lines(console, [f"{repeat_command} {seed}" for seed in failure.seeds[:1]])
        _show_seeds(console, failure)
    for group in summary.unknown_reasons[:UNKNOWN_SHOWN]:
        _show_unknown(console, group)
        _show_lines(console, [f"{repeat_command} {seed}" for seed in group.seeds[:1]])
    more = len(summary.unknown_reasons) - UNKNOWN_SHOWN
    if more > 0:
        _show_heading(console, Status.UNKNOWN, f"unknown for {more} more reasons")
    if unreached_goals := summary.coverage.never_reached:
        names = ", ".join(glyphs_for(console).text(name, 120) for name in unreached_goals)
        console.print()
        console.print(Indented(Text(f"no run reached: {names}")))


def _show_hunt(console: Console, summary: HuntSummary, path: Path | None) -> None:
    """Print the report of a hunt. The findings come late, so that they do not scroll away."""
    _show_tested(console, summary, path)
    for group in summary.unknown_reasons[:UNKNOWN_SHOWN_HUNT]:
        _show_unknown(console, group)
    for group in summary.unsettled[:UNKNOWN_SHOWN_HUNT]:
        _show_heading(console, Status.UNKNOWN, f"slow to settle in {len(group.seeds):,}")
        _show_lines(console, [group.reason, seeds_text(group.seeds)])
    for status, line in recheck_lines(summary):
        _show_heading(console, status, line)
    for finding in summary.failures:
        show_entry(console, entry_of(finding, summary.runs))
    screen = Screen.of(console)

    # A summary is stored as STORE/FOLDER/FILE, so `parents[1]` is the store.
    overview = hunt_overview(summary, path.parents[1] if path else None, screen.glyphs)
    remarks = [*(f"unknown: {doubt}" for doubt in summary.all_doubts), *warning_lines(summary)]
    commands = {**file_commands(path, screen.glyphs), **overview.commands}
    commands.pop("more", None)  # that command would only print this report again
    lines = [Text(screen.glyphs.text(text, LINE_LIMIT), "yellow") for text in remarks]
    verdict = ShortSummary(overview, screen).verdict()
    print_lines(console, [*verdict, *lines, *command_lines(commands)])


def _show_tested(console: Console, summary: HuntSummary, path: Path | None) -> None:
    glyphs = glyphs_for(console)
    console.print(Text(glyphs.text(runs_text(summary), LINE_LIMIT)), soft_wrap=True)
    if summary.operations:
        console.print(Indented(Text(glyphs.text(tested_text(summary), TEXT_LIMIT))))
    for line in (*design_lines(summary), *coverage_lines(summary)):
        console.print(Indented(Text(glyphs.text(line, TEXT_LIMIT))))
    _show_coverage(console, summary)
    rules = summary_rule_lines(summary.rules, summary.hunt_rules)
    for line in (*rules, *rare_error_lines(summary)[:UNKNOWN_SHOWN_HUNT]):
        console.print(Indented(Text(glyphs.text(line, TEXT_LIMIT), "dim")))
    if path is not None:
        if lcov_of(path).is_file():
            console.print(Text(f"code coverage in {lcov_of(path)}"), soft_wrap=True)
        console.print(Text(f"summary in {path}"), soft_wrap=True)


def _show_coverage(console: Console, summary: HuntSummary) -> None:
    glyphs = glyphs_for(console)
    sections = [coverage_report(summary.coverage, glyphs)]

    # If the hunt tracked situations, their tables replace the list of behaviours.
    if summary.tested is not None:
        sections = [goals_report(summary.coverage, glyphs)] if summary.coverage.goals else []
        sections += tested_report(summary.tested, glyphs)
    if summary.code is not None:
        sections.append(section("code", glyphs.text(code_text(summary.code), TEXT_LIMIT), []))
        for heading, rows in code_tables(summary.code).items():
            cells = [[Text(glyphs.text(cell, TEXT_LIMIT)) for cell in row] for row in rows]
            note = "more on the page" if len(cells) > FUNCTIONS_SHOWN else ""
            sections.append(section(heading, note, cells[:FUNCTIONS_SHOWN]))
    for part in sections:
        console.print()
        console.print(part)


def _show_seeds(console: Console, failure: FailureGroup) -> None:
    """Print each failing seed with what proves its failure, and where its run is stored."""
    glyphs = glyphs_for(console)
    shown = failure.seeds[:REASONS_SHOWN]
    digits = len(str(max(shown, default=0)))
    for seed in shown:
        table = table_of(glyphs, ["right", "wrapped"])
        reason = Text(glyphs.text(failure.reasons.get(seed, ""), REASON_LIMIT))
        table.add_row(Text(f"{seed:>{digits}}", "dim"), reason)
        console.print(Indented(table))
        if seed in failure.stored:
            _show_lines(console, [f"{'':{digits}}  stored in {failure.stored[seed]}"])
    if more := len(failure.seeds) - len(shown):
        console.print(Indented(Text(f"and {count_text(more, 'seed')} more", "dim")))


def _show_heading(console: Console, status: Status, text: str) -> None:
    shown = glyphs_for(console).text(text, TEXT_LIMIT)
    console.print()
    console.print(Text(shown, style=f"bold {STATUS_STYLES[status]}"))


def _show_unknown(console: Console, group: UnknownGroup) -> None:
    _show_heading(console, Status.UNKNOWN, f"unknown in {len(group.seeds):,}")
    # A reason may belong to no checker, and then needs no colon.
    reason = f"{group.checker}: {group.reason}".removeprefix(": ")
    console.print(Indented(Text(glyphs_for(console).text(reason, TEXT_LIMIT))))
    _show_lines(console, [seeds_text(group.seeds)])


def _show_lines(console: Console, lines: Iterable[str]) -> None:
    """Print indented lines without line breaks, so that commands can be copied."""
    for line in lines:
        shown = glyphs_for(console).text(line, LINE_LIMIT)
        console.print(Text(f"  {shown}"), soft_wrap=True)
