"""Puts the figures of a checker into words, whatever their shape.

A figure is an entry of a verdict's `stats`. It may be any JSON value:

    "recovery_s": 0.8                        recovery 0.8 s
    "failovers_s": {"kill-1": 0.5}           failovers (s): kill-1 = 0.5
    "by_f": {"read": {"ok": 9, "fail": 1}}   by f: read (ok 9, fail 1)
    "leaders": [{"term": 1, "node": "n3"}]   leaders: (term 1, node n3)

A collection that is too long or too deep is never cut in the middle: the rest is counted.
"""

from collections.abc import Mapping
from itertools import islice

from splitbrain.core.value import Value
from splitbrain.engine.report.glyphs import Glyphs

LABEL_LIMIT = 32
FIGURE_LIMIT = 24
FULL_TEXT_LIMIT = 200
"""The limit on a name or a text in the full report."""
ENTRIES_SHOWN = (12, 8, 6)
"""How many entries of a collection are shown, by its depth. Deeper ones are only counted."""
_UNITS = {"_per_s": "/s", "_s": " s", "_ms": " ms", "_hz": "/s"}
_LEAST_WITH_EXPONENT = 10**15


def format_figure(name: str, value: Value, glyphs: Glyphs) -> str:
    """Format a figure for a place with little room, such as "recovered in 0.8 s"."""
    words, unit = _split_name(name)
    return f"{glyphs.text(words, LABEL_LIMIT)} {_format_value(value, glyphs, FIGURE_LIMIT)}{unit}"


def format_all_figures(figures: Mapping[str, Value], glyphs: Glyphs) -> list[str]:
    """Return one line with the single values, and then a line for each collection."""
    singles = []
    lines = []
    for name, value in figures.items():
        if isinstance(value, dict | list):
            lines.append(f"{_format_heading(name, glyphs)}: {_format_entries(value, glyphs, 0)}")
        else:
            singles.append(_format_named(name, value, glyphs, 0))
    return [f" {glyphs.dot} ".join(singles), *lines] if singles else lines


def drop_empty(value: Value, *, drops_zeros: bool) -> Value:
    """Return a value without the named entries that say nothing; None if nothing is left.

    A list is kept whole, since the positions in it may matter.
    """
    if isinstance(value, dict):
        entries = {name: drop_empty(item, drops_zeros=drops_zeros) for name, item in value.items()}
        return {name: item for name, item in entries.items() if item is not None} or None
    is_zero = value == 0 and not isinstance(value, bool)
    return None if value in ("", []) or (is_zero and drops_zeros) else value


def _format_entries(collection: dict[str, Value] | list[Value], glyphs: Glyphs, depth: int) -> str:
    if depth == len(ENTRIES_SHOWN):
        return "1 entry" if len(collection) == 1 else f"{len(collection):,} entries"

    most = ENTRIES_SHOWN[depth]
    if isinstance(collection, dict):
        entries = islice(collection.items(), most)
        texts = [_format_named(name, item, glyphs, depth + 1) for name, item in entries]
    else:
        texts = [_format_value(item, glyphs, depth=depth + 1) for item in collection[:most]]
    if len(collection) > most:
        texts.append(f"and {len(collection) - most:,} more")
    return ", ".join(texts)


def _format_named(name: str, value: Value, glyphs: Glyphs, depth: int) -> str:
    text = _format_value(value, glyphs, depth=depth)
    if isinstance(value, dict | list):
        return f"{_format_heading(name, glyphs)} {text}"

    words, unit = _split_name(name)
    separator = " = " if words[-1:].isdigit() else " "  # "key 1 5" could be misread
    return f"{_format_text(words, glyphs, FULL_TEXT_LIMIT, depth)}{separator}{text}{unit}"


def _format_heading(name: str, glyphs: Glyphs) -> str:
    """Format the name of a collection, with the unit of its entries."""
    words, unit = _split_name(name)
    return glyphs.text(words, FULL_TEXT_LIMIT) + (f" ({unit.strip()})" if unit else "")


def _split_name(name: str) -> tuple[str, str]:
    """Split `recovered_in_s` into the words "recovered in" and the unit " s"."""
    suffix = next((suffix for suffix in _UNITS if name.endswith(suffix)), "")
    return name.removesuffix(suffix).replace("_", " "), _UNITS.get(suffix, "")


def _format_value(
    value: Value, glyphs: Glyphs, cells: int = FULL_TEXT_LIMIT, depth: int = 0
) -> str:
    if isinstance(value, dict | list):
        return f"({_format_entries(value, glyphs, depth)})"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, float):
        value = min(value, 0.999) if value < 1 else value  # never round a share up to 1
        return f"{value:,.0f}" if 100 <= abs(value) < _LEAST_WITH_EXPONENT else f"{value:.3g}"
    if isinstance(value, int) and abs(value) < _LEAST_WITH_EXPONENT:
        return f"{value:,}"
    if isinstance(value, str):
        return _format_text(value, glyphs, cells, depth)
    return glyphs.value(value, 2 * cells)


def _format_text(text: str, glyphs: Glyphs, cells: int, depth: int) -> str:
    """Escape a text. In a collection, quote it if it could be read as two entries, or as none."""
    needs_quotes = depth > 0 and (not text or "," in text)
    return glyphs.value(text, cells) if needs_quotes else glyphs.text(text, cells)
