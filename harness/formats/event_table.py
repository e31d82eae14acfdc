"""The events of a foreign history as columns, as the fast readers produce them.

Each format has an exact reader, which creates an `Event` for each line. Some also have a fast one,
which adds whole blocks of lines to an `EventTable`. A fast reader may give up at any point, and the
exact reader then starts again.

An event is the invocation or the completion of an operation. A column holds one field of all
events, and its type depends on the values, so that most need no Python object:

    IntegerColumn      integers, some of which may be missing; it is *blank* if all are
    CodedColumn        values that repeat, such as names, as indexes into a `dictionary`
    TransactionColumn  lists of steps, such as [["r", "x", 1], ["w", "y", 2]]
    KeyValueColumn     mostly pairs [key, value] with an integer key
    PollColumn         integers, mixed with what polls of a log returned: [[offset, value], ...]
    ObjectColumn       anything else, as Python objects
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import compress
from typing import Any

import numpy as np
from numpy.typing import NDArray

from splitbrain.core import columns
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    ObjectColumn,
    TransactionColumn,
    build_blank_coded_column,
    build_blank_column,
    build_coded_column,
    build_column,
    build_integer_column,
    concatenate_columns,
    take_rows,
)
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import Value
from splitbrain.formats.column_builder import TableBuilder
from splitbrain.formats.event import NEMESIS, Event, EventType
from splitbrain.formats.key_values import KeyValueColumn
from splitbrain.formats.polls import PollColumn
from splitbrain.formats.transactions import TRANSACTION

EVENT_TYPE_CODES = {kind.value: code for code, kind in enumerate(EventType)}
"""The code of each event type. "invoke" is 0, and any other is its outcome's code plus 1."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Events:
    """Events, one per row; the columns are the fields of `Event`."""

    process: Integers
    type: NDArray[np.int8]
    """A code of `EVENT_TYPE_CODES`."""
    f: CodedColumn
    value: Column
    """Integers, polls, keys with values, or transactions if the events allow it, else objects."""
    has_value: Booleans
    """Whether the event states a value at all, even null."""
    key: Column
    time_ns: IntegerColumn
    index: IntegerColumn
    node: CodedColumn
    error: CodedColumn
    version: IntegerColumn
    session: IntegerColumn
    applied: Booleans

    def __len__(self) -> int:
        return len(self.process)

    @classmethod
    def of(cls, events: Sequence[Event]) -> Events:
        """Convert events to columns."""
        fields = {name: [getattr(event, name) for event in events] for name in cls.__slots__}
        return cls.of_fields(fields, len(events))

    @classmethod
    def of_fields(cls, fields: Mapping[str, list[Any]], count: int) -> Events:
        """Build columns for `count` events from their fields; fields without values may be omitted.

        Raises: OverflowError for integers (process, time and others) of more than 64 bits,
        MalformedHistoryError for processes with names, which only the exact readers keep.
        """
        if str in set(map(type, fields["process"])):
            raise MalformedHistoryError("a process has a name")

        def numbers(name: str) -> IntegerColumn:
            return (
                build_integer_column(fields[name]) if name in fields else build_blank_column(count)
            )

        def texts(name: str) -> CodedColumn:
            return (
                build_coded_column(fields[name])
                if name in fields
                else build_blank_coded_column(count)
            )

        def flags(name: str) -> Booleans:
            mask: Booleans = np.fromiter(fields.get(name, [True] * count), np.bool_, count)
            return mask

        f = texts("f")
        return cls(
            process=np.fromiter(fields["process"], np.int64, count),
            type=np.fromiter(map(EVENT_TYPE_CODES.__getitem__, fields["type"]), np.int8, count),
            f=f,
            value=compact_values(fields["value"], f)
            if "value" in fields
            else build_blank_column(count),
            has_value=flags("has_value"),
            key=build_column(fields["key"]) if "key" in fields else build_blank_column(count),
            time_ns=numbers("time_ns"),
            index=numbers("index"),
            node=texts("node"),
            error=texts("error"),
            version=numbers("version"),
            session=numbers("session"),
            applied=flags("applied"),
        )

    def take(self, rows: Integers) -> Events:
        """Return the events in the given rows, in the order of `rows`."""
        return take_rows(self, rows)


class EventTable:
    """Events without those of the nemesis, added block by block."""

    def __init__(self) -> None:
        self.nemesis_event_count = 0
        """How many events of the nemesis were left out."""
        self._count = 0
        # Blocks may have different types of column for `value`, which `join_values` reconciles.
        self._rows = TableBuilder(value=join_values)

    def __len__(self) -> int:
        return self._count

    def add(self, events: Iterable[Event | None]) -> None:
        """Add `Event` objects. None stands for an event of the nemesis, which is only counted."""
        events = list(events)
        client_events = [event for event in events if event is not None]
        self.nemesis_event_count += len(events) - len(client_events)
        self.add_block(Events.of(client_events))

    def add_block(self, events: Events) -> None:
        """Add events that are columns already."""
        if len(events):
            self._rows.add(events)
            self._count += len(events)

    def add_fields(self, fields: Mapping[str, list[Any]]) -> bool:
        """Add events by their fields; return False if a number has more than 64 bits."""
        count = len(fields["process"])
        if NEMESIS in fields["process"]:
            is_of_client = [process != NEMESIS for process in fields["process"]]
            fields = {name: list(compress(items, is_of_client)) for name, items in fields.items()}
        client_count = len(fields["process"])
        try:
            events = Events.of_fields(fields, client_count)
        except OverflowError:
            return False
        self.nemesis_event_count += count - client_count
        self.add_block(events)
        return True

    def pop_all(self) -> Events:
        """Return all events, of which there must be some, and empty the table."""
        self._count = 0
        events: Events = self._rows.build()
        return events


def join_events(blocks: Sequence[Events]) -> Events:
    """Concatenate the events of all blocks."""
    return columns.concatenate_tables(blocks, value=join_values([block.value for block in blocks]))


def compact_values(values: list[Value], f: CodedColumn | None = None) -> Column:
    """Return a column of integers or transactions if the values allow it, and else of objects.

    f: the operation names of their events. Values count as transactions only if all are "txn".
    """
    kinds = set(map(type, values))
    # A column's dictionary holds its distinct values as JSON, hence the quotes.
    are_transactions = f is not None and f.dictionary == (f'"{TRANSACTION}"',)
    if kinds <= {int, type(None)} or are_transactions:
        column = build_column(values)
        if isinstance(column, (IntegerColumn, TransactionColumn)):
            return column
    return ObjectColumn.of(values)


def join_values(parts: Sequence[Column]) -> Column:
    """Concatenate columns of values into the most compact type that can hold them all."""
    # A blank part fits any type, so it does not affect the choice.
    filled = [part for part in parts if not (isinstance(part, IntegerColumn) and part.is_blank)]
    column_types = {type(part) for part in filled}
    if column_types in (set(), {IntegerColumn}, {TransactionColumn}):
        return concatenate_columns(parts)
    if column_types <= {IntegerColumn, PollColumn}:
        return PollColumn.joined(parts)

    # A `KeyValueColumn` can hold any value. It is used if most rows have that form already.
    key_value_rows = sum(len(part) for part in parts if isinstance(part, KeyValueColumn))
    if key_value_rows > sum(map(len, parts)) / 2:
        return columns.concatenate_tables([KeyValueColumn.of(part) for part in parts])
    return ObjectColumn(np.concatenate([ObjectColumn.of(part).items for part in parts]))
