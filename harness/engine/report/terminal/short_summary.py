"""The default report of a hunt or a series of seeds, which fits on one screen.

It has the order of `short_report.py`: the verdict, one finding with its story and picture, the
names of the others, what was checked, warnings, and the next step. `many_runs.py` has the full
report.

The *story* is the list of events that led to the anomaly. A `Part` is a function that draws one
section in at most a given number of rows.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.text import Text

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.findings import time_and_text
from splitbrain.engine.report.overview import (
    Overview,
    campaign_overview,
    file_commands,
    hunt_overview,
)
from splitbrain.engine.report.safe_text import shorten
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.checker_table import STATUS_STYLES
from splitbrain.engine.report.terminal.explained_anomaly import STEP_ROWS, ExplainedAnomaly
from splitbrain.engine.report.terminal.screen import (
    Part,
    Screen,
    add_gap,
    badge,
    command_lines,
    print_lines,
)
from splitbrain.engine.report.terminal.short_report import FAILING_ROWS, USUAL_WIDTH, VALID_ROWS
from splitbrain.engine.store.summary_file import CampaignSummary, HuntSummary, Summary

ERROR_LIMIT = 4000
SIGNATURE_CELLS = 90


class Example(NamedTuple):
    """The stored run of the finding that is explained, and the finding's anomaly in it."""

    run: RunResult
    anomaly: Anomaly


def show_short_summary(
    console: Console, summary: Summary, path: Path | None = None, example: Example | None = None
) -> None:
    """Print the report. path: where the summary is stored. Raises: BrokenPipeError."""
    screen = Screen.of(console)
    if isinstance(summary, HuntSummary):
        overview = hunt_overview(summary, path.parents[1] if path else None, screen.glyphs)
    else:
        assert isinstance(summary, CampaignSummary)
        overview = campaign_overview(summary, screen.glyphs)
    commands = {**file_commands(path, screen.glyphs), **overview.commands}
    is_plain = overview.status is Status.VALID and not (
        overview.items or overview.reasons or overview.warnings
    )
    rows = VALID_ROWS if is_plain else FAILING_ROWS
    # Text wraps more often on a narrow screen, so allow proportionally more rows there.
    rows = max(rows, rows * USUAL_WIDTH // screen.width)
    report = ShortSummary(replace(overview, commands=commands), screen, example)
    print_lines(console, report.lines(rows))


class ShortSummary:
    """Lays out an `Overview`, which has the report's texts, and its findings as `items`.

    Each method that takes `rows` draws in at most that many.
    """

    def __init__(self, overview: Overview, screen: Screen, example: Example | None = None) -> None:
        self._overview = overview
        self._screen = screen
        self._example = example
        items = overview.items

        # The first finding is explained in full, unless the user has accepted it.
        self._main_finding = items[0] if items and not items[0].is_accepted else None
        self._others = items[1:] if self._main_finding else items

    def lines(self, rows: int, *, has_verdict: bool = True) -> list[Text]:
        """Return the report. has_verdict: False if the caller has printed the verdict already."""
        overview = self._overview
        screen = self._screen
        # Nothing is drawn yet: each of these is a `Part`. `add_gap` puts a blank line before one.
        story, picture, clues = map(add_gap, self._make_evidence_parts())
        reasons = add_gap(self._draw_reasons)
        finding = add_gap(self._draw_finding)
        cause = self._draw_cause
        others = add_gap(self._draw_other_findings)
        checks = add_gap(self._draw_checks)
        warnings = self._draw_warnings
        notes = self._draw_notes if overview.facts else add_gap(self._draw_notes)
        # `reasons` says why a hunt is inconclusive, and what became of earlier findings. That
        # matters less if there is a main finding, so it then comes later and gets fewer rows.
        lists = [others, reasons] if self._main_finding else [reasons, others]
        display_order = [finding, cause, story, picture, clues, *lists, checks, warnings, notes]

        # The parts compete for the screen. A claim is a part with the height to which it may grow.
        # `share_rows` grants claims in this order while rows remain, and redraws a repeated part.
        claims: list[tuple[Part, int]] = [
            # First, a short form of each essential part.
            (finding, 6),
            (reasons, 3 if self._main_finding else 5),
            (checks, 4),
            (warnings, 4),
            (others, 4),
            (story, 8),
            (cause, 4),
            (picture, 7),
            # Then longer forms, and the details.
            (others, rows),
            (story, 12),
            (reasons, 14),
            (warnings, 8),
            (picture, 13),
            (clues, 5),
            (notes, 3),
            # Finally, each part may take whatever is still free.
            *((part, rows) for part in display_order),
        ]

        head = [*self.verdict()] if has_verdict else []
        if overview.error:
            head += [Text(), Text(screen.glyphs.text(overview.error, ERROR_LIMIT), "bold red")]
        footer = [Text(), *command_lines(overview.commands)] if overview.commands else []
        drawn = screen.share_rows(rows - screen.height([*self.verdict(), *footer]), claims)
        return [*head, *(line for part in display_order for line in drawn[part]), *footer]

    def verdict(self) -> Sequence[Text]:
        overview = self._overview
        # A verdict is weak if it is valid, but its headline has a caveat.
        style = "bold yellow" if overview.is_weak else "bold"
        label = badge(overview.status).append(" ")
        return self._screen.paragraph(overview.headline, 3, label=label, style=style)

    def _make_evidence_parts(self) -> tuple[Part, Part, Part]:
        """Return the story, the picture and the *clues*: unusual log lines and damaged files.

        Without the stored run there is only the summary's story, and the other parts draw nothing.
        """
        if self._example is None:
            return self._draw_stored_story, lambda _: (), lambda _: ()
        run, anomaly = self._example
        screen = self._screen
        account = Account.of(
            run.evidence, self._main_finding.suspect_ids if self._main_finding else ()
        )
        scene = Scene(account, screen.glyphs, screen.text_width, run=run.path)
        explained = ExplainedAnomaly(anomaly, scene, screen)
        return explained.story, explained.picture, explained.clues

    def _draw_stored_story(self, rows: int) -> Sequence[Text]:
        """Draw the events that the summary has kept, each after its time: all of them, or none."""
        steps = [*map(time_and_text, self._main_finding.happened if self._main_finding else ())]
        width = max((len(time) for time, _ in steps), default=0)
        lines = []
        for time, text in steps:
            label = Text(self._screen.glyphs.text(f"  {time:>{width}}  "), "dim")
            lines += self._screen.paragraph(text, STEP_ROWS, label=label)
        return lines if self._screen.height(lines) <= rows else ()

    def _draw_reasons(self, rows: int) -> Sequence[Text]:
        return self._screen.draw_list(self._overview.reasons, rows, "line", Text())

    def _draw_finding(self, rows: int) -> Sequence[Text]:
        if self._main_finding is None:
            return ()
        screen = self._screen
        title = screen.paragraph(self._main_finding.title, rows, style="bold red")
        text = self._main_finding.explanation
        if self._example is not None:
            text = sentence(Account.of(self._example.run.evidence), self._example.anomaly)
        return [*title, *screen.paragraph(text, rows - screen.height(title))]

    def _draw_cause(self, rows: int) -> Sequence[Text]:
        """Draw which faults the finding needs, and further notes on it as far as they fit whole."""
        lines: list[Text] = []
        for note in self._main_finding.notes if self._main_finding else ():
            more = self._screen.paragraph(note, rows, style="dim" if lines else "magenta")
            if self._screen.height([*lines, *more]) <= rows:
                lines += more
        return lines

    def _draw_other_findings(self, rows: int) -> Sequence[Text]:
        label = Text("also  " if self._main_finding else "", "dim")
        titles = []
        for item in self._others:
            signature = shorten(item.signature, SIGNATURE_CELLS, ellipsis="...")
            detail = item.explanation if item.is_accepted else signature
            titles.append(f"{item.title}: {detail}" if detail else item.title)
        return self._screen.draw_list(titles, rows, "finding", label)

    def _draw_checks(self, rows: int) -> Sequence[Text]:
        """Draw each checker with a sign for its verdict, and then the facts about the runs."""
        screen = self._screen
        glyphs = self._screen.glyphs
        signs = {Status.VALID: glyphs.passed, Status.INVALID: glyphs.fail_end}
        marks = [
            Text.assemble((signs[status], STATUS_STYLES[status]), f" {glyphs.text(name, 30)}")
            for name, status in self._overview.checkers.items()
        ]
        texts = (Text(glyphs.text(fact, screen.text_width)) for fact in self._overview.facts)
        facts = screen.flow(texts, rows - 1, between=f" {glyphs.dot} ")
        for line in facts:
            line.stylize("dim")
        return [*screen.flow(marks, rows - screen.height(facts), between="  "), *facts]

    def _draw_warnings(self, rows: int) -> Sequence[Text]:
        texts = [text.removeprefix("warning ") for text in self._overview.warnings]
        return self._screen.draw_list(texts, rows, "warning", Text("warning: ", "bold yellow"))

    def _draw_notes(self, rows: int) -> Sequence[Text]:
        return self._screen.draw_list(self._overview.notes, rows, "note", Text("note: ", "bold"))
