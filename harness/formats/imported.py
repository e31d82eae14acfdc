"""The result of an importer."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import NamedTuple

from splitbrain.core.columns import Column
from splitbrain.core.history import History
from splitbrain.core.value import Value, quoted_value

INITIAL_VALUE_PHRASE = "before the first operation every key holds"
"""The beginning of the assumption about the initial value of the keys."""


class Topic(Enum):
    """The subjects of assumptions that an option can overrule."""

    INITIAL_VALUE = auto()
    WRITTEN_VALUE = auto()
    IGNORED_FIELDS = auto()


class Assumption(NamedTuple):
    """A line for the user, with the topic by which it is withdrawn."""

    topic: Topic
    line: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Imported:
    """A foreign history."""

    history: History
    format: str
    assumptions: tuple[str, ...] = ()
    """What was assumed because the format does not say it, one line each."""
    topics: Mapping[str, Topic] = field(default_factory=dict, compare=False)
    """The topic of each of those lines that has one."""
    facts: Mapping[str, Value] = field(default_factory=dict)
    """For the evidence; "initial" is the value of each key before the first operation."""
    checkers: tuple[tuple[str, Mapping[str, Value]], ...] = ()
    """The checkers that the file names, with their parameters."""
    states_initial_value: bool = False
    """Whether the file itself gives the initial value of the keys."""
    doubts: tuple[str, ...] = ()
    """Contradictions in the file that the history does not show. With one, it is never valid."""
    ignored: Mapping[str, Column] = field(default_factory=dict, compare=False)
    """The fields that were not read, with a value for each row of the history: that of the
    completion, else of the invocation, else null. Names are free; the first column that is asked
    for reads the file again. "final?" is also true for operations that were named `final-read`.
    "value" is what writes completed with, if that ever differs from what they were invoked with."""

    def with_assumptions(self, *more: Assumption | str) -> Imported:
        """Return this history with further assumptions."""
        lines = (item.line if isinstance(item, Assumption) else item for item in more)
        topics = {item.line: item.topic for item in more if isinstance(item, Assumption)}
        return replace(
            self, assumptions=(*self.assumptions, *lines), topics={**self.topics, **topics}
        )

    def without_assumptions_about(self, topic: Topic) -> Imported:
        """Return this history without its assumptions about a topic."""
        kept = tuple(line for line in self.assumptions if self.topics.get(line) is not topic)
        return replace(self, assumptions=kept)

    def with_initial_value(self, initial: Value, why: str) -> Imported:
        """Return this history with another initial value for every key.

        why: the reason, for the line that reports it.
        """
        line = f"{INITIAL_VALUE_PHRASE} {quoted_value(initial)}{why}"
        return replace(
            self,
            facts={**self.facts, "initial": initial},
            assumptions=(line, *self.without_assumptions_about(Topic.INITIAL_VALUE).assumptions),
            topics={**self.topics, line: Topic.INITIAL_VALUE},
            states_initial_value=True,
        )
