"""Match topics with the filters of subscriptions.

`a/b` is one topic; `+` stands for one level and a final `#` for any number of them (MQTT 5.0,
section 4.7); `regex:` begins a pattern for the whole topic. Patterns are matched by RE2, whose time
is linear, so no pattern in an imported history can make this run forever.

A pattern knows only `.`, `|`, groups, character classes, the repetitions `*`, `+` and `?`, and a
backslash that quotes the next character. Any other character stands for itself.
"""

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Any

import re2

REGEX = "regex:"
LONGEST = 128
"""Longer patterns are rejected."""

_TOKEN = re.compile(
    r"\[(?P<negated>\^?)(?P<items>(?:\\.|[^\]\\])*)\]|(?P<repeated>[*+?]+)|(?P<operator>[().|])"
    r"|\\(?P<escaped>.)|(?P<plain>[^\[\]\\])",
    re.DOTALL,
)
"""One part of a pattern: a character class, consecutive repetition operators, another operator, a
character after a backslash, or a plain character."""
_RANGE = re.compile(r"\\?(.)(?:-\\?(.))?", re.DOTALL)
"""One item of a character class: a character, or a range such as a-z."""


@lru_cache(maxsize=100_000)
def matches(wanted: str, topic: str) -> bool:
    """Return whether a filter matches a topic. Raises: ValueError for an invalid pattern."""
    if wanted.startswith(REGEX):
        match = _compiled(wanted.removeprefix(REGEX)).fullmatch(topic.encode(errors="replace"))
        return match is not None
    return _levels_match(wanted.split("/"), topic.split("/"))


def _levels_match(wanted: Sequence[str], topic_levels: Sequence[str]) -> bool:
    for index, level in enumerate(wanted):
        if level == "#" and index == len(wanted) - 1:
            return True
        if index == len(topic_levels) or level not in ("+", topic_levels[index]):
            return False
    return len(wanted) == len(topic_levels)


@lru_cache(maxsize=1000)
def _compiled(pattern: str) -> Any:  # noqa: ANN401 - the library has no types
    if len(pattern) > LONGEST:
        raise ValueError(f"a pattern has at most {LONGEST} characters")
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(f"(?s){''.join(_translate_to_re2(pattern))}", options)
    except re2.error as error:
        raise ValueError(f"the pattern {pattern!r} is invalid: {error}") from error


def _translate_to_re2(pattern: str) -> Iterator[str]:
    """Yield the parts of a pattern in RE2's syntax, in which more characters are special."""
    position = 0
    while position < len(pattern):
        token = _TOKEN.match(pattern, position)
        if token is None:
            raise ValueError(f"the pattern is invalid at {pattern[position : position + 20]!r}")
        position = token.end()
        if token["items"] is not None:
            pairs = [(low, high or low) for low, high in _RANGE.findall(token["items"])]
            # A single character is a range of one. A reversed range, such as z-a, is empty.
            ranges = [f"{_literal(low)}-{_literal(high)}" for low, high in pairs if low <= high]
            all_characters = r"\x{0}-\x{10FFFF}"
            if ranges:
                yield f"[{token['negated']}{''.join(ranges)}]"
            else:  # RE2 has no empty class, so negate the class of all characters
                yield f"[{'' if token['negated'] else '^'}{all_characters}]"
        elif token["repeated"]:
            # Each repetition operator applies to the result of the one before it, so a+? means
            # (a+)?. RE2 would read it as a lazy repetition, so the operators are merged into one:
            # equal ones act like a single one, and any mix acts like `*`.
            operators = {*token["repeated"]}
            yield operators.pop() if len(operators) == 1 else "*"
        elif token["operator"]:
            yield "(?:" if token["operator"] == "(" else token["operator"]
        else:
            yield _literal(token["escaped"] or token["plain"])


def _literal(character: str) -> str:
    """Return the hexadecimal escape that makes RE2 match exactly this character."""
    return f"\\x{{{ord(character):X}}}"
