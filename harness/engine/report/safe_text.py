r"""Escapes text from nodes and histories for display.

Such text may contain escape codes, line breaks, marks that change the writing direction, and bytes
that are not text. All of it is displayed in escaped form (`\x1b`, `\n`, `\u202e`).
Secrets are masked.
"""

import json
import math
import re
import unicodedata
from collections.abc import Iterator

from rich.cells import cell_len

from splitbrain.core.value import Value
from splitbrain.util.masking import mask_text

MARKS_LIMIT = 2
DEPTH_LIMIT = 6
DIGITS_LIMIT = 1000
UNLIMITED = 1 << 30

_INVISIBLE = frozenset({"Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp", "Zs", "Me"})
"""Unicode categories: controls, formatting, surrogates, private and unassigned characters,
separators, and enclosing marks."""
_COMBINING = frozenset({"Mn", "Mc"})
_BLANK_LETTERS = frozenset("\u115f\u1160\u2800\u3164\uffa0")
"""Hangul fillers and the empty Braille pattern, which look like spaces."""
_PLAIN_WORD = re.compile(r"[A-Za-z_][\w.:/-]*", re.ASCII)
_LITERALS = frozenset({"null", "true", "false"})


def safe(text: str, *, ascii_only: bool = False) -> str:
    r"""Return text with escapes for characters that are invisible or alter the text nearby.

    More than `MARKS_LIMIT` combining marks on one letter are escaped, since they would overlap the
    lines above. An undecodable byte (a lone surrogate from `surrogateescape`) becomes `\xNN`.
    """
    text = mask_text(text)
    if text.isascii() and text.isprintable():
        return text
    parts: list[str] = []
    # This counts consecutive combining marks. It starts at the limit, so that a mark at the start
    # of the text, which has no letter to combine with, is escaped.
    marks = MARKS_LIMIT
    for char in text:
        category = unicodedata.category(char)
        marks = marks + 1 if category in _COMBINING else 0
        hidden = char != " " and (category in _INVISIBLE or char in _BLANK_LETTERS)
        if hidden or marks > MARKS_LIMIT or (ascii_only and not char.isascii()):
            parts.append(_escape_character(char))
        else:
            parts.append(char)
    return "".join(parts)


def escape_markdown(text: str) -> str:
    """Return text with the special characters of Markdown escaped, and those that GitHub adds."""
    return "".join(f"\\{letter}" if letter in r"\`*_{}[]<>#|&!$~@" else letter for letter in text)


def _escape_character(char: str) -> str:
    if "\udc80" <= char <= "\udcff":
        return f"\\x{ord(char) - 0xDC00:02x}"
    return char.encode("unicode_escape").decode()


def shorten(text: str, cells: int, *, ellipsis: str = "…") -> str:
    """Shorten text to this many terminal cells, with an ellipsis if it was cut."""
    # No character is wider than two cells, so a short text need not be measured.
    if len(text) * 2 <= cells or cell_len(text) <= cells:
        return text
    room = cells - cell_len(ellipsis)
    if room < 0:
        return ellipsis[: max(0, cells)]
    kept: list[str] = []
    for char in text:
        room -= cell_len(char)
        if room < 0:
            break
        kept.append(char)
    return "".join(kept) + ellipsis


def is_plain_word(key: str, cells: int) -> bool:
    """Return whether a key can be shown without quotes: it looks like no other JSON value.

    cells: the width in which the key will be shown. Of a longer key, only a generous prefix is
    checked, since the rest is cut off anyway.
    """
    return _PLAIN_WORD.fullmatch(key[: 3 * cells]) is not None and key not in _LITERALS


def value_pieces(value: Value, cells: int, depth: int = 0) -> Iterator[str]:
    """Yield the text of a JSON value piece by piece, so that a huge one need not be completed."""
    if isinstance(value, (list, dict)) and depth >= DEPTH_LIMIT:
        yield "[...]" if isinstance(value, list) else "{...}"
    elif isinstance(value, list):
        yield "["
        for index, item in enumerate(value):
            yield ", " if index else ""
            yield from value_pieces(item, cells, depth + 1)
        yield "]"
    elif isinstance(value, dict):
        yield "{"
        for index, (name, item) in enumerate(value.items()):
            yield ", " if index else ""
            yield _scalar(name, cells) + ": "
            yield from value_pieces(item, cells, depth + 1)
        yield "}"
    else:
        yield _scalar(value, cells)


def _scalar(value: Value, cells: int) -> str:
    if isinstance(value, str):
        # Cut a huge string early, but generously, since some characters have no width.
        return json.dumps(value[: 3 * cells + 1], ensure_ascii=False)

    # A decimal digit is about three bits.
    if type(value) is int and abs(value).bit_length() > DIGITS_LIMIT * 3:
        return f"{value:#x}"  # decimal conversion of a huge integer is slow, and refused by Python
    if isinstance(value, float) and not math.isfinite(value):
        return repr(value)
    return json.dumps(value)
