"""Fits a report into a given number of terminal rows.

Explanations, stories and warnings can have any length, so no fixed limit for each of them would
both use the screen and stay within it. Instead each part of a report is a function that draws it in
at most so many rows, and `share_rows` hands out the rows in order of importance.

Lines are wrapped here, and only between words. A path or command that is wider than the terminal
stays on one line, so that it can be copied, and counts as the rows that the terminal needs for it.
"""

import io
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from rich.console import Console, RenderableType
from rich.text import Text

from splitbrain.core.verdict import Status
from splitbrain.engine.report.glyphs import Glyphs, glyphs_for
from splitbrain.engine.report.output import buffered_output
from splitbrain.util.plurals import count_text

Part = Callable[[int], Sequence[Text]]
"""A function that takes a maximum number of rows, and returns the lines of one part of a report. A
line takes several rows if it is wider than the terminal."""

TEXT_WIDTH = 100
"""Longer lines are hard to read, however wide the terminal is."""
_WORD = re.compile(r"\S*\d (?:[mun]?s|min)\b\S*|\S+")  # a number stays with its unit
_BADGES = {
    Status.VALID: "black on green",
    Status.UNKNOWN: "black on yellow",
    Status.INVALID: "bold bright_white on red",
}


@dataclass(frozen=True, slots=True)
class Screen:
    """The width and the characters of a terminal, and the ways to lay out text on it."""

    width: int
    glyphs: Glyphs

    @classmethod
    def of(cls, console: Console) -> Screen:
        return cls(console.width, glyphs_for(console))

    @property
    def text_width(self) -> int:
        return min(self.width, TEXT_WIDTH)

    def height(self, lines: Iterable[Text]) -> int:
        """Return how many rows these lines take."""
        # -(-a // b) divides and rounds up.
        return sum(max(1, -(-line.cell_len // self.width)) for line in lines)

    def paragraph(
        self, text: str, rows: int, *, label: Text | None = None, style: str = ""
    ) -> list[Text]:
        """Escape and wrap a text. label: begins the first line, and the others are indented."""
        label = label or Text()
        room = max(1, self.text_width - label.cell_len)
        # `glyphs.text` escapes a text and cuts it to a length. Keep a row more than can be shown,
        # so that `flow` still notices an overflow.
        words = _WORD.findall(self.glyphs.text(text, (rows + 1) * self.width))

        # A word that is wider than a line is cut, unless it looks like a path.
        items = [Text(word if "/" in word else self.glyphs.text(word, room)) for word in words]
        lines = self.flow(items, rows, label=label)
        for line in lines:
            line.stylize(style, len(label))
        return lines

    def flow(
        self, items: Iterable[Text], rows: int, *, between: str = " ", label: Text | None = None
    ) -> list[Text]:
        """Fill lines with items, as with words, and never break an item.

        If they need more than `rows` rows, the last items are replaced by an ellipsis. The label
        begins the first line, and the others are indented by its width.
        """
        label = label or Text()
        groups = _group_into_lines(items, self.text_width - label.cell_len, cell_len(between))

        def lines(ending: str = "") -> list[Text]:
            return [
                Text.assemble(
                    label if group is groups[0] else " " * label.cell_len,
                    Text(between).join(group),
                    ending if group is groups[-1] else "",
                )
                for group in groups
            ]

        drawn = lines()
        if self.height(drawn) <= rows:
            return drawn

        # Drop the surplus lines, and then single items until the ellipsis fits too.
        del groups[max(0, rows) :]
        ellipsis = f" {self.glyphs.ellipsis}"
        drawn = lines(ellipsis)
        while groups and self.height(drawn) > rows:
            groups[-1].pop()
            if not groups[-1]:
                groups.pop()
            drawn = lines(ellipsis)
        return drawn

    def draw_list(self, texts: Sequence[str], rows: int, noun: str, label: Text) -> Sequence[Text]:
        """Draw the first texts that fit whole, and count the others. Only the first may be cut."""
        texts = [*dict.fromkeys(texts)]
        lines: list[Text] = []
        for position, text in enumerate(texts):
            free_rows = rows - self.height(lines)
            if position < len(texts) - 1:
                free_rows -= 1  # for the count of the texts that are left out

            # The first text is cut to the free rows. A later text is drawn without regard to them,
            # so that the check below leaves it out entirely if it is too long.
            text_lines = self.paragraph(text, rows if lines else free_rows, label=label)
            if not text_lines or self.height(text_lines) > free_rows:
                count = count_text(len(texts) - position, noun)
                return [*lines, Text(f"{count} not shown; see --verbose", "dim")]
            lines += text_lines
        return lines

    def render(self, block: RenderableType) -> list[Text]:
        """Return the lines of anything that rich can draw."""
        console = Console(file=io.StringIO(), width=self.width, markup=False, emoji=False)
        return [
            Text.assemble(*((segment.text, segment.style or "") for segment in line))
            for line in console.render_lines(block, pad=False)
        ]

    def share_rows(
        self, rows: int, claims: Sequence[tuple[Part, int]]
    ) -> Mapping[Part, Sequence[Text]]:
        """Return the lines of each part, which together take at most `rows` rows.

        claims: a part and the rows that it may take, the most important first. A part may appear
        repeatedly: with [(a, 2), (b, 3), (a, 9)], `a` gets 2 rows, `b` gets 3, and then `a` is
        redrawn with up to 9 if rows are left.
        """
        drawn: dict[Part, Sequence[Text]] = {part: () for part, _ in claims}
        free = rows
        for part, wanted in claims:
            old_height = self.height(drawn[part])
            allowed = min(wanted, old_height + free)
            if allowed <= old_height:
                continue

            lines = part(allowed)
            new_height = self.height(lines)
            if new_height <= allowed:
                drawn[part] = lines
                free -= new_height - old_height
        return drawn


def _group_into_lines(items: Iterable[Text], width: int, gap: int) -> list[list[Text]]:
    """Return the items of each line. An item that is too wide gets a line of its own."""
    groups: list[list[Text]] = []
    free = 0  # so that the first item begins a line
    for item in items:
        free -= gap + item.cell_len
        if free < 0:
            groups.append([])
            free = width - item.cell_len
        groups[-1].append(item)
    return groups


def add_gap(part: Part) -> Part:
    """Return a part that has an empty line above it, unless it is empty itself."""

    def draw(rows: int) -> Sequence[Text]:
        lines = part(rows - 1) if rows > 1 else ()
        return [Text(), *lines] if lines else ()

    return draw


def badge(status: Status) -> Text:
    """Return a verdict as a coloured label."""
    return Text.assemble((f" {status.upper()} ", _BADGES[status]))


def command_lines(commands: Mapping[str, str]) -> list[Text]:
    """Return a line for each label and its command or path, which must be escaped already."""
    width = max(map(len, commands), default=0)
    return [
        Text.assemble((label.ljust(width), "dim"), "  ", (command, "cyan"))
        for label, command in commands.items()
    ]


def print_lines(console: Console, lines: Iterable[Text]) -> None:
    """Print lines as they are, after an empty one. Raises: BrokenPipeError."""
    with buffered_output(console):
        console.print()
        for line in lines:
            console.print(line, soft_wrap=True, highlight=False)
