"""Selects and counts the records of a trace by their "event" field, such as "vote".

A trace in memory is a tuple, which is simply scanned. A stored trace may be large, so its records
are `IndexedRecords`, which can skip the parts without the wanted events.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from splitbrain.core.evidence import Trace
from splitbrain.core.value import Value

Record = Mapping[str, Value]


class IndexedRecords(Sequence[Record]):
    """The base class for records with an index of where each event occurs."""

    counts: Mapping[str, int]
    """The number of records of each event."""

    def around(self, events: Collection[str]) -> Iterable[Record]:
        """Return, in order, at least the records of these events."""
        return self

    def __add__(self, other: Iterable[Record]) -> tuple[Record, ...]:
        """Concatenate like a tuple, so that callers can treat stored and in-memory traces alike."""
        return (*self, *other)

    def __radd__(self, other: Iterable[Record]) -> tuple[Record, ...]:
        return (*other, *self)


def event_of(record: Record) -> str:
    """Return the event of a record as text, whatever its type."""
    return str(record.get("event"))


def event_counts(trace: Trace) -> Mapping[str, int]:
    """Return the number of records of each event."""
    records = trace.records
    if isinstance(records, IndexedRecords):
        return records.counts
    return Counter(map(event_of, records))


def records_with(trace: Trace, events: Collection[str]) -> Iterable[Record]:
    """Return the records of some events, in order."""
    records = trace.records
    candidates = records.around(events) if isinstance(records, IndexedRecords) else records
    return (record for record in candidates if event_of(record) in events)
