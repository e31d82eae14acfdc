"""Finds passwords in options: values that are named like one, and parts of URLs and the like."""

import re
from collections.abc import Iterator, Sequence

from splitbrain.core.value import Value

# A pattern for the names of secrets; "bypass" is not one.
NAME = r"(?:(?<!by)pass(?:word|wd|phrase)?|pwd|secret|token|(?:api|access|secret|private)[-_]?key)"
_SECRET_NAME = re.compile(rf"(?i){NAME}$")
# Matches `://user:PASSWORD@`, or a name followed by a value in single, double or no quotes. The one
# group that matches is the password.
_IN_TEXT = re.compile(
    rf"""(?i)://[^/\s:]*:([^/\s]+)@|{NAME}(?:\s*[=:]\s*| )(?:'([^']+)'|"([^"]+)"|([^\s&;]+))"""
)


def password_spans(value: object, name: str = "") -> Sequence[tuple[int, int]]:
    """Return where the text of a string or a number has passwords. name: that of its option."""
    if _SECRET_NAME.search(name) and type(value) in (str, int) and value:
        return [(0, len(str(value)))]
    if isinstance(value, str):
        return [match.span(match.lastindex or 0) for match in _IN_TEXT.finditer(value)]
    return ()


def named_items(items: Sequence[Value], name: str) -> Iterator[tuple[str, Value]]:
    """Yield the items of a list, each named by the one before it, as in `--password WORD`."""
    return ((str(before), item) for before, item in zip([name, *items], items, strict=False))


def passwords_in(value: Value, name: str = "") -> Iterator[str]:
    """Yield the passwords at any depth of a value."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from passwords_in(item, key)
    elif isinstance(value, (list, tuple)):
        for key, item in named_items(value, name):
            yield from passwords_in(item, key)
    else:
        yield from (str(value)[begin:end] for begin, end in password_spans(value, name))
