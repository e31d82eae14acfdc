"""The durable state of Raft: its log records, and how they are replayed.

There are four records: `["state", term, vote]`, `["truncate", from]`, `["append", first, entries]`
with entries as `[term, command text]`, and `["snapshot", {...}]`, after which the log starts
afresh. The last state counts; the others are applied in order.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from ..canonical import Json
from ..protocol import make_replay
from .log import Base, Entry
from .snapshot import Snapshot


@dataclass(slots=True, kw_only=True)
class Stored:
    """The persistent state of a node (paper, figure 2)."""

    term: int = 0
    vote: str | None = None
    entries: list[Entry] = field(default_factory=list)
    snapshot: Snapshot | None = None
    """The snapshot that covers everything before `entries`."""

    @property
    def base(self) -> Base:
        """The position before the first entry."""
        return Base() if self.snapshot is None else self.snapshot.base

    def take(self, record: Json) -> None:
        """Apply a log record. Raises: ValueError if it is invalid or out of order."""
        base_index = self.base.index
        last_index = base_index + len(self.entries)
        match record:
            case ["append", int(first), list(encoded_entries)] if first == last_index + 1:
                self.entries.extend([Entry.from_json(item) for item in encoded_entries])
            case ["state", int(term), str() | None as vote]:
                self.term = term
                self.vote = vote
            case ["truncate", int(first)] if base_index < first <= last_index:
                del self.entries[first - base_index - 1 :]
            case ["snapshot", dict(content)]:
                self.snapshot = Snapshot.from_json(content)
                self.entries.clear()
            case _:
                raise ValueError("unknown kind of record, or out of order")


def state_record(term: int, vote: str | None) -> Json:
    """Return the record of a term and a vote."""
    return ["state", term, vote]


def append_record(first: int, entries: Sequence[Entry]) -> Json:
    """Return the record of entries appended from an index on."""
    return ["append", first, [list(entry) for entry in entries]]


replay = make_replay(Stored)
