"""The durable state of a broker: its log records, and how they are replayed.

| record | meaning |
|---|---|
| `["message", message]` | a message was accepted |
| `["subscription", subscription]` | a version of a subscription, which replaces older ones |
| `["publisher", name, sequence]` | a publisher's last accepted sequence number |
| `["last", position]` | positions up to this one are assigned |

When most records are obsolete, the broker compacts the log: it replaces it with the result of
`list_needed_records`. The "publisher" and "last" records preserve the sequence numbers and the
position that would otherwise be lost with the dropped messages.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from ..canonical import Json
from ..codec import from_json, to_json
from ..protocol import make_replay
from .messages import Published
from .subscriptions import Subscription, Table


@dataclass(slots=True)
class Stored:
    """The content of a broker's disk."""

    messages: list[Published] = field(default_factory=list)
    table: Table = field(default_factory=lambda: Table(()))
    publishers: dict[str, int] = field(default_factory=dict)
    last: int = 0
    written: int = 0
    """The number of log records, including obsolete ones. It decides when to compact."""

    def take(self, record: Json) -> None:
        """Apply one log record to this state. `replay` calls this for each record in order."""
        self.written += 1
        match record:
            case ["message", value]:
                published = from_json(Published, value)
                self.messages.append(published)
                # A compacted log may keep a message that is older than its publisher's last one.
                last_sequence = self.publishers.get(published.publisher, 0)
                self.publishers[published.publisher] = max(last_sequence, published.sequence)
                self.last = max(self.last, published.position)
            case ["subscription", value]:
                self.table.take(from_json(Subscription, value))
            case ["publisher", str(name), int(sequence)]:
                self.publishers[name] = sequence
            case ["last", int(last)]:
                self.last = max(self.last, last)
            case _:
                raise ValueError("unknown kind of record")


def list_needed_records(
    messages: Iterable[Published],
    subscriptions: Iterable[Subscription],
    publishers: Iterable[tuple[str, int]],
    last: int,
) -> list[Json]:
    """Return the records of a compacted log, which suffice to restore the given state."""
    records: list[Json] = [["last", last]]
    records += [["publisher", name, sequence] for name, sequence in publishers]
    records += [["subscription", to_json(subscription)] for subscription in subscriptions]
    records += [["message", to_json(message)] for message in messages]
    return records


replay = make_replay(Stored)
