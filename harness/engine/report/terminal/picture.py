"""Draws the picture of an anomaly in the terminal."""

from rich.cells import cell_len
from rich.text import Text

from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, Tone

_STYLES = {Tone.PLAIN: "", Tone.QUIET: "dim", Tone.WRONG: "bold red"}
_TERM_COLOURS = ("blue", "cyan", "magenta", "green")


def picture_lines(picture: Picture, glyphs: Glyphs, width: int) -> list[Text]:
    """Return a picture in lines of at most `width` cells; the widest columns are cut to fit."""
    rows = [[Cell(heading, Tone.QUIET) for heading in picture.headings], *picture.rows]
    widths = [
        max(cell_len(glyphs.text(cell.text, width)) for cell in column)
        for column in zip(*rows, strict=True)
    ]
    gap = 1 if picture.is_dense else 2
    while sum(widths) + gap * (len(widths) - 1) > width and any(widths):
        widths[widths.index(max(widths))] -= 1
    lines = []
    for row in rows:
        line = Text()
        for cell, size in zip(row, widths, strict=True):
            text = glyphs.text(cell.text, size)
            line.append(text, _style(cell)).append(" " * (size + gap - cell_len(text)))
        line.rstrip()
        lines.append(line)
    lines += [Text(line, "dim") for line in glyphs.lines(picture.caption, width, 3)]
    return lines + [Text(line) for note in picture.notes for line in glyphs.lines(note, width, 2)]


def _style(cell: Cell) -> str:
    if cell.term is None:
        return _STYLES[cell.tone]
    return _TERM_COLOURS[cell.term % len(_TERM_COLOURS)]
