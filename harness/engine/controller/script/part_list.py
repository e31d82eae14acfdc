"""Records which part of a run on a shared cluster belongs to which test."""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.core.script import CheckpointResult, SourceLine, TakenStep, TestPart


@dataclass
class PartList:
    """The parts of one run so far."""

    _parts: list[TestPart] = field(default_factory=list)
    _first_records: list[int] = field(default_factory=list)
    """For each part, how many steps the run had begun before it."""
    _guards: set[str] = field(default_factory=set)
    """Those that checkers have given the current test."""

    def begin(self, test: str, line: SourceLine, now_ns: int, record_count: int) -> None:
        """Begin the part of a test."""
        if self._parts and self._parts[-1].end_ns is None:  # as for a test that was skipped
            self._parts[-1].end_ns = now_ns
        self._parts.append(TestPart(test=test, line=line, begin_ns=now_ns))
        self._first_records.append(record_count)
        self._guards.clear()

    def note_checkpoint(self, result: CheckpointResult, now_ns: int) -> int | None:
        """Store the result of the current part, and return its position."""
        if not self._parts:  # a script of an earlier release
            return None
        part = self._parts[-1]
        part.end_ns = now_ns if result.suspicion is None else None
        part.doubts = [*dict.fromkeys(result.doubts.values())]
        part.warnings = result.warnings
        return len(self._parts) - 1

    def select_new_guards(self, guards: Sequence[str]) -> list[str]:
        """Return the guards that no earlier checkpoint of the current test has found."""
        new = [text for text in guards if text not in self._guards]
        self._guards.update(new)
        return new

    def list_parts(self, steps: Sequence[TakenStep | None]) -> list[TestPart]:
        """Return the parts. steps: all that the run has begun; None for the hidden ones."""
        shown = [position for position, step in enumerate(steps) if step is not None]
        for part, first_record in zip(self._parts, self._first_records, strict=True):
            part.first_step = bisect_left(shown, first_record)
        return self._parts
