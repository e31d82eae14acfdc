"""What a run could not do, and whether it can be valid all the same.

The controller writes the gaps that it meets into the journal. Checkers add those that they see in
the evidence to their verdicts, with `Verdict.with_gaps`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum

from splitbrain.core.journal import Note


class GapKind(StrEnum):
    """The kinds of gap; each is also a row of `core/rules.py`, which defines it."""

    MISSING_EVIDENCE = "missing-evidence"
    LOST_OBSERVATION = "lost-observation"
    LOST_LOG = "lost-log"
    SKIPPED_COMMAND = "skipped-command"
    NO_GOAL_REACHED = "no-goal-reached"
    FAILING_OPERATION = "failing-operation"
    UNFIT_CLIENT = "unfit-client"
    HINDERED_OPERATION = "hindered-operation"
    TOO_LITTLE_LOAD = "too-little-load"
    UNCONTENDED_LOAD = "uncontended-load"
    RESTARTED_DAEMON = "restarted-daemon"
    ENDED_DAEMON = "ended-daemon"
    DOWN_DAEMON = "down-daemon"
    FAILED_PLUGIN = "failed-plugin"


_WARNINGS = frozenset(
    {
        GapKind.HINDERED_OPERATION,
        GapKind.UNCONTENDED_LOAD,
        GapKind.RESTARTED_DAEMON,
        GapKind.ENDED_DAEMON,
    }
)
_OF_OLDER_RUNS = re.compile(r"the daemon (.+) had died by itself")
"""Releases up to 0.3.0 stored only this text."""


@dataclass(frozen=True, slots=True)
class Gap:
    """One thing that a run could not do."""

    kind: GapKind
    text: str
    """Names it in one line."""
    node: str | None = None
    daemon: str | None = None

    @property
    def allows_valid(self) -> bool:
        """Whether it is only a warning."""
        return self.kind in _WARNINGS

    def to_note(self, time_ns: int) -> Note:
        """Return its record for the journal."""
        data = {"node": self.node, "daemon": self.daemon}
        return Note(text=self.text, time_ns=time_ns, level="warning", data=data, gap=self.kind)


def recorded_gaps(notes: Iterable[tuple[int, Note]], *kinds: GapKind) -> Iterator[Gap]:
    """Yield the gaps of these kinds that a journal has."""
    for _, note in notes:
        if note.gap in kinds and isinstance(data := note.data, dict):
            yield Gap(GapKind(note.gap), note.text, data.get("node"), data.get("daemon"))
        elif GapKind.ENDED_DAEMON in kinds and (old := _OF_OLDER_RUNS.fullmatch(note.text)):
            yield Gap(GapKind.ENDED_DAEMON, f"{note.node}: {note.text}", note.node, old[1])
