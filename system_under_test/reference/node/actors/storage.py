"""The durable state of a node: its log records, and how they are replayed.

| record | meaning |
|---|---|
| `["start", N]` | the node has started N times |
| `["state", path, version, state]` | the state of an actor, which replaces the previous one |
"""

from __future__ import annotations

from dataclasses import dataclass, field

from ..canonical import Json
from ..protocol import make_replay, needs_compaction


@dataclass(slots=True)
class Stored:
    """The content of the disk."""

    starts: int = 0
    states: dict[str, tuple[int, Json]] = field(default_factory=dict)
    """(version, state) by path."""
    written: int = 0
    """Records in the log."""

    def take(self, record: Json) -> None:
        """Apply a record that is in the log, or is added to it.

        Raises: ValueError for an invalid record.
        """
        match record:
            case ["start", int(starts)]:
                self.starts = starts
            case ["state", str(path), int(version), state]:
                self.states[path] = version, state
            case _:
                raise ValueError("unknown kind of record")
        self.written += 1

    def needs_compaction(self, least: int) -> bool:
        """Return whether the log should be compacted. least: the minimum number of records."""
        return needs_compaction(self.written, 1 + len(self.states), least)

    def compact(self) -> tuple[Json, ...]:
        """Return the records that replace the whole log: one "start", and each actor's state."""
        states = [["state", path, *kept] for path, kept in self.states.items()]
        self.written = 1 + len(states)
        return (["start", self.starts], *states)


replay = make_replay(Stored)
