"""The parts of the short report that explain one anomaly: its story, its picture and clues.

The story lists the events (steps) around the anomaly, the picture draws its proof, and clues are
damaged files and unusual log lines. `Screen.share_rows` asks for each part several times, with
growing limits, so whatever is slow to compute is cached.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import product

from rich.console import Group
from rich.text import Text

from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.clues import FILES, Row, clue_sections
from splitbrain.engine.report.explanation.event import Event, EventKind
from splitbrain.engine.report.explanation.proof_steps import proof_steps
from splitbrain.engine.report.explanation.what_happened import STEPS_SHOWN, what_happened
from splitbrain.engine.report.pictures.choice import picture_of
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.anomaly_card import card_drawings
from splitbrain.engine.report.terminal.indented import INDENT, Indented
from splitbrain.engine.report.terminal.picture import picture_lines
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.engine.report.terminal.story import STEP_STYLES
from splitbrain.engine.report.terminal.timeline import LEAST_AREA, draw
from splitbrain.util.plurals import count_text

# The maximum numbers of screen rows for one step of the story, and for one clue.
STEP_ROWS = 3
CLUE_ROWS = 3
LEAST_PICTURE_ROWS = 4


@dataclass(frozen=True, eq=False)
class ExplainedAnomaly:
    """An anomaly on a screen. Each public method draws one part, within a limit of `rows`."""

    anomaly: Anomaly
    scene: Scene
    """The run's evidence and faults (`account`), and the width and characters to draw with."""
    screen: Screen
    """Wraps text into lines, and measures their height."""
    _stories_by_step_limit: dict[int, Sequence[Event]] = field(default_factory=dict, init=False)
    """The stories that were computed so far, by their limit on steps."""

    def story(self, rows: int) -> Sequence[Text]:
        """Draw the first version of the story that fits.

        First drop the least important steps, but keep a fault, without which a story explains
        little. Then try the same with fewer rows for each step. Only then accept stories without a
        fault.
        """
        for needs_fault, step_rows in product((True, False), range(STEP_ROWS, 0, -1)):
            for steps in self._stories():
                if needs_fault and not any(step.kind is EventKind.FAULT for step in steps):
                    break
                lines = self._step_lines(steps, step_rows)
                if self.screen.height(lines) <= rows:
                    return lines
        return ()

    def _stories(self) -> Iterator[Sequence[Event]]:
        """Yield the whole story, and then ever shorter ones."""
        step_limit = STEPS_SHOWN
        while step_limit > 0:
            if step_limit not in self._stories_by_step_limit:
                self._stories_by_step_limit[step_limit] = what_happened(
                    self.scene.account, self.anomaly, step_limit
                )
            steps = self._stories_by_step_limit[step_limit]
            yield steps

            # A story may be shorter than its limit, or longer, since the proof is always kept.
            # Remarks, such as a note on what was left out, do not count as steps.
            step_count = sum(step.kind is not EventKind.REMARK for step in steps)
            step_limit = min(step_limit, step_count) - 1

    def _step_lines(self, steps: Sequence[Event], step_rows: int) -> list[Text]:
        """Draw each step in up to `step_rows` rows, after its right-aligned time."""
        times = [self.scene.account.when(step) for step in steps]
        width = max(map(len, times), default=0)
        lines: list[Text] = []
        for time, step in zip(times, steps, strict=True):
            label = Text(f"  {time:>{width}}  ", "dim")
            lines += self._draw_step(step, label, step_rows)
        return lines

    def _draw_step(self, step: Event, label: Text, rows: int) -> Sequence[Text]:
        """Draw a step in so many rows. A longer step is replaced by its brief text, or is cut."""
        wrap = partial(self.screen.paragraph, label=label, style=STEP_STYLES[step.kind])
        if step.brief is not None and len(wrap(step.text, STEP_ROWS)) > rows:
            return wrap(step.brief, STEP_ROWS)
        return wrap(step.text, rows)

    def picture(self, rows: int) -> Sequence[Text]:
        """Draw the main picture of the proof, and further ones as long as they fit whole."""
        if not self._drawings:
            return ()
        lines, *others = self._drawings
        if len(lines) > rows:
            return self._smaller_picture(rows) if rows >= LEAST_PICTURE_ROWS else ()
        if self.anomaly.cycle:  # the drawing of a cycle already shows all its transactions
            return lines
        for drawing in others:
            if len(lines) + 1 + len(drawing) <= rows:
                lines = [*lines, Text(), *drawing]
        return lines

    def _smaller_picture(self, rows: int) -> Sequence[Text]:
        """Draw a substitute for a main picture that does not fit into `rows`.

        Try the picture without its notes, then a time line of only the operations that the story
        mentions. If neither fits, cut the main picture off.
        """
        if 0 < len(self._without_notes) <= rows:
            return self._without_notes
        for lines in self._small_timelines:
            if len(lines) <= rows:
                return lines
        whole = self._drawings[0]
        more = len(whole) - rows + 1
        return [
            *whole[: rows - 1],
            Text(f"  and {count_text(more, 'more line')} with --verbose", "dim"),
        ]

    @cached_property
    def _without_notes(self) -> Sequence[Text]:
        scene = self.scene
        picture = picture_of(scene.account, self.anomaly, scene.glyphs)
        if picture is None:
            return ()
        width = max(LEAST_AREA, scene.width - INDENT)
        lines = picture_lines(replace(picture, notes=()), scene.glyphs, width)
        return self.screen.render(Indented(Group(*lines)))

    @cached_property
    def _small_timelines(self) -> Sequence[Sequence[Text]]:
        """Two time lines of the story's operations: one with the faults, and one without."""
        anomaly = self.anomaly
        scene = self.scene
        steps = () if anomaly.cycle else proof_steps(scene.account, anomaly)
        indexes_in_story = {step.operation.invoke_index for step in steps if step.operation}
        operations = [item for item in anomaly.operations if item.invoke_index in indexes_in_story]
        if not operations:
            return ()
        more = len(anomaly.operations) - len(operations)
        rest = [Text(f"and {count_text(more, 'more operation')}", "dim")] if more else []
        width = scene.width - INDENT
        origin_ns = scene.evidence.origin_ns
        timelines = (
            draw(
                operations, faults, width, glyphs=scene.glyphs, origin_ns=origin_ns, anomaly=anomaly
            )
            for faults in (scene.faults, ())
        )
        return [self.screen.render(Indented(Group(*lines, *rest))) for lines in timelines]

    @cached_property
    def _drawings(self) -> list[list[Text]]:
        """The lines of each drawing of the proof, the main one first."""
        parts = card_drawings(self.anomaly, self.scene)
        return [self.screen.render(part) for part in parts if part]

    def clues(self, rows: int) -> Sequence[Text]:
        """Draw the first few damaged files and unusual log lines."""
        lines: list[Text] = []
        for position, (heading, clues) in enumerate(self._clues):
            free = rows - self.screen.height(lines)

            # Divide the free rows evenly among the remaining sections, but give this one enough for
            # its heading and one clue.
            share = min(free, max(1 + CLUE_ROWS, free // (len(self._clues) - position)))
            lines += self._draw_clue_section(heading, clues, share)
        return lines

    def _draw_clue_section(self, heading: str, clues: Sequence[Row], rows: int) -> Sequence[Text]:
        """Draw a heading and the first clues that fit below it; nothing if none does."""
        lines: list[Text] = []
        title = heading
        for shown_count, clue in enumerate(clues):
            more = self._clue_lines(clue)
            if 1 + self.screen.height([*lines, *more]) > rows:
                title = f"{heading} ({shown_count} of {len(clues)})"
                break
            lines += more
        return [*self.screen.paragraph(title, 1, style="dim"), *lines] if lines else ()

    def damage_rows(self) -> int:
        """Return the rows that `clues` needs to show a damaged file; 0 if no file is damaged.

        That is a heading and one clue for each section, up to and including the one for files.
        """
        rows = 0
        for heading, clues in self._clues:
            rows += 1 + self.screen.height(self._clue_lines(clues[0]))
            if heading == FILES:
                return rows
        return 0

    def _clue_lines(self, clue: Row) -> Sequence[Text]:
        label = Text(f"  {clue.time}  " if clue.time else "  ", "dim")
        return self.screen.paragraph(f"{clue.nodes}: {clue.text}", CLUE_ROWS, label=label)

    @cached_property
    def _clues(self) -> Sequence[tuple[str, Sequence[Row]]]:
        """The heading and the clues of each section."""
        return [*clue_sections(self.scene.clues(self.anomaly))]
