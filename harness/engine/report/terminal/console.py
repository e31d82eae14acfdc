"""Prints the report of a run, and the summary of several."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from rich.console import Console, RenderableType
from rich.text import Text

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import glyphs_for
from splitbrain.engine.report.next_steps import next_commands
from splitbrain.engine.report.output import buffered_output
from splitbrain.engine.report.run_overview import why
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.terminal.anomaly_card import minimal_card
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.full_report import full_report
from splitbrain.engine.report.terminal.indented import Indented, table_of
from splitbrain.engine.report.terminal.screen import Screen, print_lines
from splitbrain.engine.report.terminal.short_report import ShortReport


def show_result(
    console: Console,
    result: RunResult,
    *,
    verbose: bool = False,
    subject: Anomaly | None = None,
    commands: Mapping[str, str] | None = None,
    remarks: Sequence[str] = (),
    rows: int | None = None,
) -> None:
    """Print the report of a run or of a checked history.

    verbose: the full report, instead of one screen.
    subject: the anomaly to explain; by default `subject_of` chooses it.
    commands: the commands to suggest at the end, by their labels; by default `next_commands`.
    remarks: further notes about the anomaly.
    rows: the height of the short report, for callers that need room for their own output.
    Raises: BrokenPipeError if the reader has closed the pipe.
    """
    screen = Screen.of(console)
    subject = subject or subject_of(result)
    scene = Scene(Account.of(result.evidence), screen.glyphs, screen.width, verbose, result.path)
    if commands is None:
        commands = next_commands(result, subject, screen.glyphs)
    # For an emulated run, also suggest the command that enters a node just before the anomaly.
    if subject is not None and (inside := scene.look_inside(subject)):
        commands = {"inside": inside, **commands}
    if verbose:
        _print_blocks(console, full_report(result, scene, subject, commands, remarks))
    else:
        print_lines(console, ShortReport(result, screen, subject, remarks).lines(commands, rows))
        _print_blocks(console, (minimal_card(minimal, scene) for minimal in result.minimal))


def _print_blocks(console: Console, blocks: Iterable[RenderableType]) -> None:
    with buffered_output(console):
        for block in blocks:
            console.print()
            console.print(block, soft_wrap=isinstance(block, Text), highlight=False, crop=False)


SUMMARY_LABEL_LIMIT = 50


def show_summary(console: Console, results: Sequence[RunResult]) -> None:
    """Print a line for each result, and the counts below; print nothing for a single one."""
    if len(results) < 2:
        return
    glyphs = glyphs_for(console)
    table = table_of(glyphs, ["left", "wrapped", "wrapped"])
    for result, name in zip(results, _names(results), strict=True):
        status = Text(result.status.value.upper(), style=f"bold {STATUS_STYLES[result.status]}")
        label = glyphs.text(name)
        if len(label) > SUMMARY_LABEL_LIMIT:  # the end of a path is most informative
            kept_length = SUMMARY_LABEL_LIMIT - len(glyphs.ellipsis)
            label = glyphs.ellipsis + label[-kept_length:]
        table.add_row(status, Text(label), Text(why(result, glyphs), style="dim"))
    counts = Counter(result.status for result in results)
    total = ", ".join(f"{counts[status]} {status.value}" for status in Status if counts[status])
    with buffered_output(console):
        console.print()
        console.print(Indented(table, 0))
        console.print(Text(f"{len(results)} in all: {total}"), soft_wrap=True)


def _names(results: Sequence[RunResult]) -> Sequence[str]:
    """Return distinct names for the results: their labels, or their paths if labels repeat."""
    labels = [
        result.label if result.plan is None else f"{result.label} seed {result.plan.seed}"
        for result in results
    ]
    return labels if len({*labels}) == len(labels) else [str(result.path) for result in results]
