"""The records of a trace by their event, without reading all of a stored trace."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from splitbrain.core.evidence import Trace
from splitbrain.core.value import Value

Record = Mapping[str, Value]


class IndexedRecords(Sequence[Record]):
    """Records that know where each event is."""

    counts: Mapping[str, int]
    """The number of records of each event."""

    def around(self, events: Collection[str]) -> Iterable[Record]:
        """Return, in order, at least the records of these events."""
        return self

    def __add__(self, other: Iterable[Record]) -> tuple[Record, ...]:
        """Join records as tuples do: those of a trace in memory are one."""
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
    near = records.around(events) if isinstance(records, IndexedRecords) else records
    return (record for record in near if event_of(record) in events)
