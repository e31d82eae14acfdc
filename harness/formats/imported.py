"""The result of an importer."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from splitbrain.core.columns import Column
from splitbrain.core.history import History
from splitbrain.core.value import Value, quoted_value

HELD_AT_FIRST = "before the first operation every key holds"
"""The beginning of the assumption about the initial value of the keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Imported:
    """A foreign history."""

    history: History
    format: str
    assumptions: tuple[str, ...]
    """What was assumed because the format does not say it, one line each."""
    facts: Mapping[str, Value] = field(default_factory=dict)
    """For the evidence; "initial" is the value of each key before the first operation."""
    checkers: tuple[tuple[str, Mapping[str, Value]], ...] = ()
    """The checkers that the file names, with their parameters."""
    tells_initial: bool = False
    """Whether the file itself gives the initial value of the keys."""
    doubts: tuple[str, ...] = ()
    """Contradictions in the file that the history does not show. With one, it is never valid."""
    ignored: Mapping[str, Column] = field(default_factory=dict, compare=False)
    """The fields that were not read, with a value for each row of the history: that of the
    completion, else of the invocation, else null. Names are free; the first column that is asked
    for reads the file again. "final?" is also true for operations that were named `final-read`.
    "value" is what writes completed with, if that ever differs from what they were invoked with."""

    def beginning_with(self, initial: Value, why: str) -> Imported:
        """Return this history with another initial value for every key.

        why: the reason, for the line that reports it.
        """
        others = (line for line in self.assumptions if not line.startswith(HELD_AT_FIRST))
        return replace(
            self,
            facts={**self.facts, "initial": initial},
            assumptions=(f"{HELD_AT_FIRST} {quoted_value(initial)}{why}", *others),
            tells_initial=True,
        )
