"""The characters of drawings, in Unicode and ASCII, and the formatting of foreign text.

Foreign text comes from the system under test or from a file. It may be huge, or hold control
characters, so it is escaped and shortened. Widths are in cells, the columns of a terminal.
"""

import os
import shlex
import textwrap
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from rich.cells import cell_len
from rich.console import Console

from splitbrain.core.value import Value
from splitbrain.engine.report.safe_text import UNLIMITED, is_plain_word, safe, shorten, value_pieces
from splitbrain.util.masking import mask_text


@dataclass(frozen=True, slots=True, kw_only=True)
class Glyphs:
    """The characters of reports; either `UNICODE` or `ASCII`.

    Each is one cell wide, except for `left`, `right` and `ellipsis` in ASCII.

    start, line, end: the bar of an operation on a timeline, as in `|---|`.
    fail_end: the end of the bar of a refused operation.
    open_line, arrow: the bar of an operation that never completed, as in `|...>`.
    unknown: the moment at which the client of such an operation gave up.
    broken: a stretch of time that is omitted.
    shade, injecting: a fault that is active, and one that has not taken hold yet.
    mark: a record that proves something.
    left, right: the arrows before an operation's argument and before its result.
    times: the sign before a count, as in `x3`.
    levels: eight characters of increasing height, for charts on one line.
    """

    ascii_only: bool
    start: str
    end: str
    fail_end: str
    line: str
    open_line: str
    arrow: str
    unknown: str
    broken: str
    shade: str
    injecting: str
    mark: str
    left: str
    right: str
    dot: str
    times: str
    ellipsis: str
    done: str
    bar_full: str
    bar_rest: str
    levels: str
    passed: str

    @property
    def overflow(self) -> Literal["crop", "ellipsis"]:
        """How rich may shorten text that is too wide for a column; its ellipsis is not ASCII."""
        return "crop" if self.ascii_only else "ellipsis"

    def text(self, text: str, cells: int = UNLIMITED) -> str:
        """Return foreign text, escaped and shortened to this many cells."""
        # Do not escape all of a huge text. The factor leaves room for characters without width.
        shown = safe(text[: 3 * cells + 1], ascii_only=self.ascii_only)
        return shorten(shown, cells, ellipsis=self.ellipsis)

    def argument(self, word: object) -> str:
        """Return a path or text as one word for a shell; hidden characters are escaped."""
        text = mask_text(str(word))
        if isinstance(word, Path) and text.startswith("-"):
            text = f"./{text}"  # so that a command does not take the path for an option
        if self.text(text) == text:
            return shlex.quote(text)
        try:
            data = os.fsencode(text)
        except UnicodeEncodeError:  # no file has this name
            data = text.encode(errors="replace")

        # Use the shell's $'...' form, with all but harmless printable ASCII as octal escapes.
        plain = {*range(32, 127)} - {*b"'\\"}
        return "$'" + "".join(chr(n) if n in plain else f"\\{n:03o}" for n in data) + "'"

    def lines(self, text: str, cells: int, most: int) -> list[str]:
        """Return foreign text on at most `most` lines of this many cells."""
        shown = self.text(text, most * cells)
        return textwrap.wrap(shown, cells, max_lines=most, placeholder=f" {self.ellipsis}")

    def value(self, value: Value, cells: int = UNLIMITED) -> str:
        """Return a JSON value on one line of at most this many cells; strings are quoted.

        A collection that is too long loses its last entries and keeps its brackets, as in
        `[1, 2, ...]`. Only if not even one entry fits is the first one cut in the middle.
        """
        shown = ""
        depth = 0
        entry_starts = []  # the positions in `shown` of the outermost entries, but for the first
        for piece in value_pieces(value, cells):
            shown += safe(piece, ascii_only=self.ascii_only)
            if len(shown) > cells:
                break
            depth += (piece in ("[", "{")) - (piece in ("]", "}"))
            if piece == ", " and depth == 1:
                entry_starts.append(len(shown))

        if entry_starts and cell_len(shown) > cells:
            ending = self.ellipsis + ("]" if isinstance(value, list) else "}")
            for start in reversed(entry_starts):
                if cell_len(shown[:start] + ending) <= cells:
                    return shown[:start] + ending
        return shorten(shown, cells, ellipsis=self.ellipsis)

    def key(self, key: Value, cells: int = UNLIMITED) -> str:
        """Return a key like `value`, but a plain word without quotes."""
        if isinstance(key, str) and is_plain_word(key, cells):
            return shorten(mask_text(key), cells, ellipsis=self.ellipsis)
        return self.value(key, cells)


UNICODE = Glyphs(
    ascii_only=False,
    start="├",
    end="┤",
    fail_end="✗",
    line="─",
    open_line="╌",
    arrow="→",
    unknown="?",
    broken="≈",
    shade="░",
    injecting="·",
    mark="◆",
    left="←",
    right="→",
    dot="·",
    times="×",  # noqa: RUF001 - it does mean the sign
    ellipsis="…",
    done="›",  # noqa: RUF001 - it does mean the sign
    bar_full="━",
    bar_rest="─",
    levels="▁▂▃▄▅▆▇█",
    passed="✓",
)

ASCII = Glyphs(
    ascii_only=True,
    start="|",
    end="|",
    fail_end="x",
    line="-",
    open_line=".",
    arrow=">",
    unknown="?",
    broken="~",
    shade=":",
    injecting=".",
    mark="#",
    left="<-",
    right="->",
    dot="|",
    times="x",
    ellipsis="...",
    done=">",
    bar_full="#",
    bar_rest=".",
    levels="_.-=+*%#",
    passed="+",
)


def glyphs_for(console: Console) -> Glyphs:
    """Return the characters that this console's encoding supports."""
    plain = not console.encoding.startswith("utf") or console.legacy_windows
    return ASCII if plain else UNICODE
