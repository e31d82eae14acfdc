"""The layout of reports: indented blocks, and tables without lines."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby, zip_longest

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from splitbrain.engine.report.glyphs import Glyphs

INDENT = 2


def table_of(
    glyphs: Glyphs,
    columns: Sequence[str],
    heads: Sequence[str] = (),
    rows: Iterable[Iterable[str]] = (),
) -> Table:
    """Return a table without lines. The cells of `rows` must be escaped already.

    columns: "left" or "right", or "wrapped" if its cells may take several lines.
    """
    table = Table(
        box=None, show_header=bool(heads), padding=(0, 2, 0, 0), pad_edge=False, header_style="dim"
    )
    for column, head in zip_longest(columns, heads, fillvalue=""):
        wraps = column == "wrapped"
        table.add_column(
            Text(head),
            justify="right" if column == "right" else "left",
            no_wrap=not wraps,
            overflow="fold" if wraps else glyphs.overflow,
        )
    for row in rows:
        table.add_row(*map(Text, row))
    return table


@dataclass(frozen=True, slots=True)
class Indented:
    """An indented renderable.

    Trailing blanks are removed, since they disturb when the text is copied or stored.

    most: the maximum width; None for no limit.
    """

    body: RenderableType
    cells: int = INDENT
    """The indentation, in columns of the terminal."""
    most: int | None = None

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        room = max(1, options.max_width - self.cells)
        inner = options.update(width=room if self.most is None else min(room, self.most))
        for line in console.render_lines(self.body, inner, pad=False):
            kept = _trim_trailing_spaces(line)
            if kept:
                yield Segment(" " * self.cells)
                yield from kept
            yield Segment.line()


@dataclass(frozen=True, slots=True)
class Paragraph:
    """Wrapped text in which no path is broken, so that each can be copied.

    A path that is wider than the console gets a line of its own. Print it with `crop=False`.
    """

    text: str
    style: str = ""
    cells: int = INDENT
    most: int | None = None

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        room = options.max_width - self.cells

        def is_long_path(word: str) -> bool:
            return "/" in word and cell_len(word) > min(room, self.most or room)

        for is_path, words in groupby(self.text.split(" "), is_long_path):
            if is_path:
                yield Segment(" " * self.cells + " ".join(words), console.get_style(self.style))
                yield Segment.line()
            else:
                yield Indented(Text(" ".join(words), self.style), self.cells, self.most)


def _trim_trailing_spaces(line: Iterable[Segment]) -> list[Segment]:
    kept = list(line)
    while kept:
        last = kept.pop()

        # Blanks with a background colour can be seen, so they stay.
        visible = last.style is not None and (last.style.bgcolor or last.style.reverse)
        text = last.text if visible else last.text.rstrip(" ")
        if text:
            kept.append(Segment(text, last.style, last.control))
            break
    return kept
