"""The report of `--verbose`: every anomaly, checker, fault and figure of a run, and its logs.

From top to bottom, it has:

1. the run's verdict, and the reasons for it;
2. for each anomaly a *card*, with its name, explanation and drawings, and the events around it;
3. a card for each minimal history, which has only the operations that an anomaly needs;
4. tables of the checkers, a test's steps, the faults, their impact on clients, and figures;
5. the warnings, the verdict again, and commands to run next.
"""

from collections.abc import Iterator, Mapping, Sequence

from rich.console import Group, RenderableType
from rich.text import Text

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, found_anomalies
from splitbrain.engine.report import builds, headline, impact, objectives
from splitbrain.engine.report.checker_text import FIGURE_TABLES
from splitbrain.engine.report.fault_text import fault_summary
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.subject import needed_faults
from splitbrain.engine.report.terminal.anomaly_card import anomaly_card, minimal_card
from splitbrain.engine.report.terminal.checker_table import (
    STATUS_STYLES,
    checker_table,
    draw_figure_table,
)
from splitbrain.engine.report.terminal.fault_table import draw_fault_reasons, fault_table
from splitbrain.engine.report.terminal.indented import Indented, Paragraph, table_of
from splitbrain.engine.report.terminal.screen import badge, command_lines
from splitbrain.engine.report.terminal.step_table import draw_step_table
from splitbrain.engine.report.terminal.story import clue_blocks, logs_block, steps_block
from splitbrain.engine.report.warnings import all_warnings


def full_report(
    result: RunResult,
    scene: Scene,
    subject: Anomaly | None,
    commands: Mapping[str, str],
    remarks: Sequence[str] = (),
) -> Iterator[RenderableType]:
    """Yield the blocks of the report.

    scene: its `account` says what happened in the run, and its `glyphs` escape and shorten texts
        for this terminal.
    subject: the anomaly that comes first.
    commands: the command lines at the end, by their labels.
    remarks: further lines below the verdict at the top.
    """
    yield Group(
        *_draw_head(result, scene), *(Paragraph(scene.glyphs.text(remark)) for remark in remarks)
    )
    yield from _draw_anomalies(result, scene, subject)
    yield from (minimal_card(minimal, scene) for minimal in result.minimal)
    yield from _draw_tables(result, scene)
    if warnings := all_warnings(result, scene.glyphs):
        yield Group(*(Paragraph(line, "yellow", 0) for line in warnings))
    verdict = Text(result.status.upper(), f"bold {STATUS_STYLES[result.status]}")
    if anomaly_names := headline.found_text(result, scene.glyphs):
        verdict = Text.assemble(verdict, f"  {anomaly_names}")
    yield Text("\n").join([verdict, *command_lines(commands)])


def _draw_head(result: RunResult, scene: Scene) -> Iterator[RenderableType]:
    glyphs = scene.glyphs
    label = glyphs.text(result.label, headline.LABEL_LIMIT)
    names = "" if result.plan is None else f"  {headline.names_text(result.plan, glyphs)}"
    yield Indented(Text.assemble(badge(result.status), " ", (label, "bold"), names), 0)
    for reason in headline.verdict_reasons(result, glyphs):
        style = "bold red" if reason.is_failure else STATUS_STYLES[reason.status]
        yield Paragraph(reason.text, style)
    if result.status is Status.UNKNOWN:
        yield from (Paragraph(text, "yellow") for text in headline.unknown_reasons(result, glyphs))
    yield from (Paragraph(text, "dim") for text in headline.about(result, glyphs))


def _draw_anomalies(
    result: RunResult, scene: Scene, subject: Anomaly | None
) -> Iterator[RenderableType]:
    """Yield the blocks of each anomaly. Only the first gets excerpts of the logs."""
    # Each pair is a checker and its anomaly. False sorts first, which puts `subject` at the top.
    anomalies = sorted(found_anomalies(result.verdicts), key=lambda pair: pair[1] is not subject)
    for position, (checker, anomaly) in enumerate(anomalies):
        yield anomaly_card(anomaly, checker, scene, needed_faults(result, anomaly))
        if steps := steps_block(anomaly, scene):
            yield steps
        if position == 0:
            # Clues are unusual log lines, and what faults did to files.
            yield from clue_blocks(anomaly, scene)
            if logs := logs_block(anomaly, scene):
                yield logs
        elif command := scene.look_inside(anomaly):
            # In an emulated run, this command opens a shell on a node just before the anomaly.
            yield Text(f"  {command}")


def _draw_tables(result: RunResult, scene: Scene) -> Iterator[RenderableType]:
    glyphs = scene.glyphs
    if result.verdicts:
        # The head of the report has already given the reasons for an unknown verdict.
        shown = result.status is Status.UNKNOWN
        yield _draw_section(
            "checkers", "", checker_table(result.verdicts, glyphs, reasons_shown=shown)
        )
    if rows := objectives.list_objective_rows(result.verdicts, glyphs):
        columns = ["left", "right", "right", "left", "wrapped"]
        yield _draw_section("objectives", "", table_of(glyphs, columns, objectives.HEADINGS, rows))
    if scene.account.script_steps:
        yield _draw_section("steps", "", draw_step_table(scene.account, glyphs))
    if faults := scene.account.injected:
        body = Group(fault_table(scene.account, glyphs), *draw_fault_reasons(faults, glyphs))
        yield _draw_section("faults", fault_summary(faults, glyphs), body)
    if rows := builds.list_build_rows(scene.account, glyphs):
        columns = ["left", "right", "wrapped", "wrapped", "wrapped"]
        table = table_of(glyphs, columns, builds.HEADINGS, rows)
        yield _draw_section("builds", builds.CAPTION, table)
    if impacts := scene.account.impacts:
        columns = ["right" if heading else "left" for heading in impact.HEADINGS]
        table = table_of(glyphs, columns, impact.HEADINGS, impact.list_impact_rows(impacts, glyphs))
        yield _draw_section("impact", impact.describe_impact_table(impacts), table)
    for figures in FIGURE_TABLES:
        if (drawn := draw_figure_table(figures, result.verdicts, glyphs)) is not None:
            yield _draw_section(figures.name, figures.about, drawn)


def _draw_section(name: str, summary: str, body: RenderableType) -> RenderableType:
    return Group(Indented(Text.assemble((name, "bold"), "  ", (summary, "dim")), 0), Indented(body))
