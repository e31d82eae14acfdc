"""Reads files of settings that people write by hand, and explains their syntax errors.

Editors may add a byte-order mark or write UTF-16, and text that was pasted from a web page may have
characters that only look like spaces, hyphens or quotes.
"""

import codecs
import errno
import json
import math
import re
import unicodedata
from pathlib import Path
from typing import Any

SETTINGS_LIMIT_MB = 4

_ENCODING_BY_MARK = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_REPLACEMENTS = {
    "Zs": "replace it with a plain space",
    "Cf": "it is invisible, so type the line again",
    "Pd": "replace it with a plain hyphen",
    **dict.fromkeys(("Pi", "Pf", "Ps"), 'replace it with a plain "'),
}
"""What to do about a character, by its category in Unicode."""
_STRING_OR_NUMBER = re.compile(
    r'"(?:[^"\\]|\\.)*+"|NaN|-?Infinity|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?'
)


def read_settings(path: Path) -> bytes:
    """Read a file that people write by hand; it may be a pipe.

    Raises: OSError, also if the file is larger than `SETTINGS_LIMIT_MB`.
    """
    with path.open("rb") as file:
        data = file.read(SETTINGS_LIMIT_MB * 2**20 + 1)
    if len(data) > SETTINGS_LIMIT_MB * 2**20:
        raise OSError(errno.EFBIG, f"it has more than {SETTINGS_LIMIT_MB} MB", str(path))
    return data


def decoded(data: bytes) -> str:
    """Return the text of a file that may begin with a byte-order mark.

    Raises: UnicodeDecodeError, which is a ValueError.
    """
    encoding = next(
        (name for mark, name in _ENCODING_BY_MARK.items() if data.startswith(mark)), "utf-8"
    )
    return data.decode(encoding)


def parsed_toml(text: str) -> dict[str, Any]:
    """Parse TOML. Raises: ValueError with the line, RecursionError."""
    import tomllib  # noqa: PLC0415 - most commands read none

    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        at = re.search(r"at line (\d+), column (\d+)", str(error))
        if at is None or (odd := _odd_character(text, int(at[1]), int(at[2]))) is None:
            raise
        raise ValueError(odd) from error


def _odd_character(text: str, line: int, column: int) -> str | None:
    """Describe the character at a syntax error if it is invisible or only resembles ASCII.

    Examples are a no-break space and a curly quote. Return None for all other characters.
    """
    character = text.split("\n")[line - 1][column - 1 : column]
    if character.isascii():
        return None
    category = unicodedata.category(character)
    if category not in _REPLACEMENTS:
        return None
    name = unicodedata.name(character, "").lower()
    description = f"the character U+{ord(character):04X} ({name})"
    return f"line {line}, column {column} has {description}: {_REPLACEMENTS[category]}"


def _invalid_number(text: str) -> str | None:
    """Name the first number outside strings that Python reads, but JSON does not have."""
    for token in _STRING_OR_NUMBER.finditer(text):
        word = token[0]
        if not word.startswith('"') and not math.isfinite(float(word)):
            line = text.count("\n", 0, token.start()) + 1
            return f"line {line}: {word:.20} is not a number that JSON can hold"
    return None


def why_no_json(text: str) -> str:
    """Return why a text is not JSON, with the line."""
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        line = text.split("\n")[error.lineno - 1].strip()
        if not text.strip():
            return "it is empty"
        if line.startswith(("```", "~~~")):
            advice = "keep only the lines between the fences"
            return f"line {error.lineno} is a Markdown code fence: {advice}"
        if line.startswith(("//", "/*", "#")):
            return f"line {error.lineno}: JSON has no comments"
        # This looks like a value that Python has printed.
        if "'" in line[:2] or line.startswith(("None", "True", "False")):
            return f"line {error.lineno}: JSON has double quotes, null, true and false"
        odd = _odd_character(text, error.lineno, error.colno)
        return odd or f"line {error.lineno}, column {error.colno}: {error.msg}"
    except RecursionError, ValueError:  # the latter for an integer with thousands of digits
        pass
    # Python found no syntax error, but it accepts NaN and Infinity, which JSON does not have.
    return _invalid_number(text) or "it is nested too deep, or has an invalid number"
