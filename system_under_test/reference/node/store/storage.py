"""The durable state of the store: its log records, and how they are replayed.

| record | meaning |
|---|---|
| `["number", N]` | ids up to N may have been used for writes and messages |
| `["cell", level, key, cell]` | the cell of a key, which replaces the previous one |
| `["bury", level, key]` | the cell was deleted |
| `["hint", owner, level, key, cell]` | a hint for another node, which replaces the previous one |
| `["unhint", owner, level, key]` | the hint was deleted |
| `["causal", write]` | a write at CAUSAL was applied |
| `["order", record]` | a record of the embedded Raft that implements the level SEQUENTIAL |
| `["order-anew", records]` | records of that Raft that replace all earlier ones |

A *cell* is the state of one key at one consistency level, and a *hint* is a cell that is kept for
an unreachable replica, its owner.
The level SEQUENTIAL runs an embedded Raft, whose records are stored in this log too.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import TypeAlias

from ..canonical import Json
from ..codec import from_json
from ..protocol import needs_compaction, replay_records
from .cell import CausalWrite, Cell
from .config import Level

CellKey: TypeAlias = "tuple[Level, str]"
"""A level and a key, which identify a cell."""

HintKey: TypeAlias = "tuple[str, Level, str]"
"""An owner, a level and a key, which identify a hint."""


class NeededRecords:
    """The records that are not obsolete. Replaying them gives the same state as the whole log."""

    def __init__(self) -> None:
        self.written = 0
        """The number of records in the log, including obsolete ones."""
        self._latest: dict[tuple[Json, ...], Json] = {}
        """The latest "number", "cell" and "hint" records. The key is the record without its last
        item, such as ("cell", level, key)."""
        self._causal_records: list[Json] = []
        self._raft_records: list[Json] = []

    def __len__(self) -> int:
        return len(self._latest) + len(self._causal_records) + len(self._raft_records)

    def __iter__(self) -> Iterator[Json]:
        return chain(self._latest.values(), self._causal_records, self._raft_records)

    def take(self, record: Json) -> None:
        """Add a record that is written to the log.

        Raises: ValueError for an invalid record.
        """
        self.written += 1
        match record:
            case ["number" | "cell" | "hint" as kind, *subject, _value]:
                # A record replaces the one that differs from it only in its value.
                self._latest[kind, *subject] = record
            case ["bury", *cell_key]:
                self._latest.pop(("cell", *cell_key), None)
            case ["unhint", *hint_key]:
                self._latest.pop(("hint", *hint_key), None)
            case ["causal", _]:
                self._causal_records.append(record)
            case ["order", _]:
                self._raft_records.append(record)
            case ["order-anew", _]:
                self._raft_records[:] = [record]
            case _:
                raise ValueError("unknown kind of record")

    def needs_compaction(self, least: int) -> bool:
        """Return whether the log has at least `least` records, and most of them are obsolete."""
        return needs_compaction(self.written, len(self), least)

    def compact(self) -> tuple[Json, ...]:
        """Return the records that are still needed, which become the whole log."""
        self.written = len(self)
        return tuple(self)


@dataclass(slots=True)
class Stored:
    """The content of a node's disk."""

    number: int = 0
    """The highest unique number that the node may have used."""
    cells: dict[CellKey, Cell] = field(default_factory=dict)
    hints: dict[HintKey, Cell] = field(default_factory=dict)
    writes: list[CausalWrite] = field(default_factory=list)
    """The writes that were applied at the level CAUSAL, in order."""
    order: list[Json] = field(default_factory=list)
    """The records of the embedded Raft."""
    kept: NeededRecords = field(default_factory=NeededRecords, compare=False)
    """The records that this content was read from."""

    def take(self, record: Json) -> None:
        """Apply a record that is still needed. Raises: ValueError for an invalid one."""
        match record:
            case ["number", int(number)]:
                self.number = number
            case ["cell", str(level), str(key), cell]:
                self.cells[Level(level), key] = Cell.from_json(cell)
            case ["hint", str(owner), str(level), str(key), cell]:
                self.hints[owner, Level(level), key] = Cell.from_json(cell)
            case ["causal", write]:
                self.writes.append(from_json(CausalWrite, write))
            case ["order", inner]:
                self.order.append(inner)
            case ["order-anew", list(inner)]:
                # `NeededRecords` has already dropped the records that these replace.
                self.order.extend(inner)
            case _:
                raise ValueError("unknown kind of record")


def replay(records: Iterable[Json]) -> Stored:
    """Replay the log records.

    Raises: NodeError for an invalid record.
    """
    stored = Stored()
    # Obsolete records are dropped first, so that only the needed ones are decoded.
    replay_records(records, stored.kept.take)
    replay_records(stored.kept, stored.take)
    return stored
