"""Converts the cells of tables: values, types of events, and times in many notations."""

import json
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.core.value import Value, quoted, require_value
from splitbrain.formats.field_names import NS_PER_UNIT
from splitbrain.formats.lines import raise_malformed

Cell = Value | date | time | timedelta

_SCIENTIFIC = re.compile(r"-?\d(?:[.,](\d+))?E([+-]\d{1,4})")
"""Matches scientific notation, such as 1.23E+15, in which spreadsheets show long numbers."""
_ENDS_IN_POINT_ZERO = re.compile(r"-?\d+\.0+")
_EXACT_BELOW = 2**53
"""Floats hold all integers below this limit exactly. Larger ones may have been rounded."""

_MAY_BE_JSON = re.compile(r'["\[{]|-?\d[\d.eE+-]*$')
"""Matches texts that may be JSON. Testing this is much faster than letting the parser fail."""

_NULLS = ("null", "none", "nil", "nan", "\\n")
"""How programs and databases write a missing value, in lower case."""

_DECIMAL_COMMA = re.compile(r"(?![1-9]\d{0,2}(?:,\d{3})+$)-?\d+,\d+")
"""Matches a number with a decimal comma, but not one like 1,234, which may be an integer."""

_FRACTION = re.compile(r"(?<=:\d\d)[.,](\d+)")
"""Matches the fraction of a second, which may have nine digits."""

_DAY_FIRST = re.compile(r"(\d\d)\.(\d\d)\.(\d{4})(?=[T ])")
"""Matches a date like 31.01.2026. With slashes, as in 01/02/2026, it is ambiguous and refused."""

_SECONDS = re.compile(r"[T ]\d\d:\d\d:\d\d")

_decode_integers = msgspec.json.Decoder(list[int | None]).decode
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

EVENT_TYPE_BY_WORD: Mapping[str, str] = {
    **dict.fromkeys(("invoke", "invocation", "call", "begin", "start"), "invoke"),
    **dict.fromkeys(("ok", "return", "success", "succeeded", "true"), "ok"),
    **dict.fromkeys(("returned", "response", "complete", "completed", "end", "finish"), "ok"),
    **dict.fromkeys(("fail", "failed", "refused", "false"), "fail"),
    **dict.fromkeys(("info", "unknown", "timeout", "timed out", "error", ""), "info"),
}
"""Accepted names for types of events and outcomes. "error" means an unknown outcome, because an
operation that ended with an error may still have had an effect."""


# Some programs record a timeout by giving the largest possible number as the end time. These are
# the largest signed and unsigned 32-bit integers, and the largest safe integer in a float.
LARGEST_INTEGERS = frozenset(2**bits - 1 for bits in (31, 32, 53))
MIN_INFINITE_END = 9.2e18
"""An end time of at least this value counts as 2**63 - 1, which the file may have rounded."""


def is_infinite_end(cell: Cell) -> bool:
    """Return whether an end is infinity or the largest integer, which marks a timeout."""
    if isinstance(cell, str):
        try:
            cell = float(cell)
        except ValueError:
            return False
    return isinstance(cell, int | float) and (cell >= MIN_INFINITE_END or cell in LARGEST_INTEGERS)


def is_rounded(cell: Cell) -> bool:
    """Return whether a spreadsheet may have rounded a number."""
    if isinstance(cell, str):
        scientific = _SCIENTIFIC.fullmatch(cell)
        if scientific is None:
            return False
        # 1.23E+15 lacks digits before the decimal point, whereas 1.5E+00 has them all.
        decimals, exponent = scientific.groups(default="")
        return int(exponent) > len(decimals)
    return type(cell) is float and abs(cell) >= _EXACT_BELOW


def to_integer_if_whole(cell: Cell) -> Cell:
    """Return a whole number as an integer: to a spreadsheet 1.0 and 1 are the same."""
    return int(cell) if type(cell) is float and cell.is_integer() and not is_rounded(cell) else cell


def parse_type_cell(cell: Cell, path: Path, line: int) -> str:
    """Return the type of an event, or an outcome, by any of its names."""
    text = str(cell).strip().lower()
    if text not in EVENT_TYPE_BY_WORD:
        raise_malformed(
            f"unknown event type {quoted(text)!r}: use invoke, ok, fail or info", path, line
        )
    return EVENT_TYPE_BY_WORD[text]


def parse_time_ns(cell: Cell, name: str, unit: str, path: Path, line: int) -> int:
    """Return a time in nanoseconds. For the column `end_ms`, name is "end" and unit is "_ms"."""
    if type(cell) is int:
        return cell * NS_PER_UNIT[unit]
    if isinstance(cell, str) and _DECIMAL_COMMA.fullmatch(cell):
        cell = float(cell.replace(",", "."))
    if type(cell) is float:
        if not unit and not cell.is_integer():
            why = f"the {name} {cell} has no unit: call the column {name}_s, {name}_ms or {name}_us"
            raise_malformed(why, path, line)
        return round(cell * NS_PER_UNIT[unit])
    moment = _parse_date_ns(cell)
    if moment is None:
        why = "a number, or a date with a time such as 2026-01-31T12:00:00.123"
        raise_malformed(f"{quoted(str(cell))!r} is not a valid {name}: use {why}", path, line)
    return moment


def _parse_date_ns(cell: Cell) -> int | None:
    """Return a date with a time in nanoseconds since 1970; None for anything else.

    Times without seconds are too coarse: all operations of a minute would count as concurrent.
    """
    fraction = 0
    if isinstance(cell, str) and _SECONDS.search(cell):
        match = _FRACTION.search(cell)
        if match is not None:
            fraction = int(match[1][:9].ljust(9, "0"))
            cell = cell[: match.start()] + cell[match.end() :]
        text = _DAY_FIRST.sub(r"\3-\2-\1", cell) if "." in cell else cell
        try:
            cell = datetime.fromisoformat(text.replace("/", "-"))
        except ValueError:
            return None
    if not isinstance(cell, datetime):
        return None
    moment = cell if cell.tzinfo else cell.replace(tzinfo=UTC)
    return (moment - _EPOCH) // timedelta(microseconds=1) * 1000 + fraction


def parse_column(cells: Sequence[Cell]) -> list[Any]:
    """Return the content of the cells of a column; a column of integers is decoded as a whole."""
    numbers = _decode_integer_column(cells)
    if numbers is not None:
        return numbers
    value_by_text = {
        text: _parse_text(text) for text in {cell for cell in cells if type(cell) is str}
    }
    return [value_by_text[cell] if type(cell) is str else cell for cell in cells]


def _decode_integer_column(cells: Sequence[Cell]) -> list[int | None] | None:
    """Decode text cells as one JSON array; return None unless each is an integer or empty."""
    if not set(map(type, cells)) <= {str, type(None)}:
        return None
    joined = ",".join([cell or "null" for cell in cells])  # type: ignore[misc]
    try:
        numbers = _decode_integers(f"[{joined}]")
    except msgspec.MsgspecError:
        return None
    has_comma_in_cell = len(numbers) != len(cells)
    has_float = any(letter in joined for letter in ".eE")
    return None if has_comma_in_cell or has_float else numbers


def _parse_text(text: str) -> Value:
    """Return the content of a text cell: a JSON value, or the text itself.

    Whole numbers count as integers: pandas writes 1 as 1.0 if other cells of the column are empty.
    """
    text = text.strip()
    lower = text.lower()
    if not text or lower in _NULLS:
        return None
    if lower in ("true", "false"):
        return lower == "true"
    is_scientific = _SCIENTIFIC.fullmatch(text) and not is_rounded(text)
    if (is_scientific or _ENDS_IN_POINT_ZERO.fullmatch(text)) and len(text) < 40:
        number = float(text.replace(",", "."))
        is_exact_integer = number.is_integer() and not is_rounded(number)
        return int(number) if is_exact_integer else number
    if not _MAY_BE_JSON.match(text) or is_rounded(text):
        return text
    try:
        return require_value(json.loads(text))
    except ValueError, RecursionError:
        return text
