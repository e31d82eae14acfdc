"""Topics, and the filters by which subscribers select them.

A topic is a string of levels separated by `/`. A filter is one of

- `a/b`: only this topic;
- `a/+/c`, `a/#`: by levels, as in MQTT 5.0, section 4.7: `+` matches any one level, `#` as the last
  level any number of levels, including none, so `a/#` also matches `a`;
- `regex:a/[0-9]+`: a pattern for the whole topic, see `regex.py`.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from .regex import Pattern

MAX_TOPIC = 256
"""Maximum length of a topic, in characters."""

REGEX = "regex:"


@dataclass(frozen=True, slots=True)
class Exact:
    """A filter that matches one topic."""

    topic: str

    def matches(self, topic: str) -> bool:
        return topic == self.topic


@dataclass(frozen=True, slots=True)
class Levels:
    """A filter that matches topics level by level."""

    levels: tuple[str, ...]

    def matches(self, topic: str) -> bool:
        topic_levels = topic.split("/")
        wanted = self.levels
        if wanted[-1] == "#":
            wanted = wanted[:-1]
            topic_levels = topic_levels[: len(wanted)]
        return len(topic_levels) == len(wanted) and all(
            level in ("+", topic_level)
            for level, topic_level in zip(wanted, topic_levels, strict=True)
        )


Filter = Exact | Levels | Pattern


@lru_cache(maxsize=1024)
def filter_of(text: str) -> Filter:
    """Parse a filter. Raises: ValueError with the reason."""
    if text.startswith(REGEX):
        return Pattern(text.removeprefix(REGEX))
    _require_length(text)
    levels = tuple(text.split("/"))
    has_partial_wildcard = any(len(level) > 1 and {*level} & {"+", "#"} for level in levels)
    if "#" in levels[:-1] or has_partial_wildcard:
        raise ValueError("+ and # must be whole levels, and # the last one")
    return Levels(levels) if {*levels} & {"+", "#"} else Exact(text)


def require_topic(text: str) -> None:
    """Check that a topic can be published to. Raises: ValueError."""
    _require_length(text)
    if text.startswith(REGEX) or {*text} & {*"+#"}:
        raise ValueError(f"a topic has no + and no #, and does not begin with {REGEX}")


def _require_length(text: str) -> None:
    if not 0 < len(text) <= MAX_TOPIC:
        raise ValueError(f"a topic has 1 to {MAX_TOPIC} characters")
