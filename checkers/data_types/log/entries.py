"""Numbers the entries that the sends and polls of a history showed.

Each key is a log, and an *entry* is one offset of one log. A *sighting* is one entry in the result
of one send or poll; it indexes `Record.sent` or `Record.polled`.

For example, the send in row 0 puts "a" at offset 5, and the poll in row 1 returns "a" at 5 and "b"
at 7. That makes three *sightings* of two entries:

    sighting               row  offset  value  entry
    0 in `Record.sent`     0    5       "a"    0
    0 in `Record.polled`   1    5       "a"    0
    1 in `Record.polled`   1    7       "b"    1
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.shared.numbering import index_distinct
from splitbrain.core.columns import Integers
from splitbrain.core.history import OPEN

_AT_ONCE = 1 << 16
"""Entries processed at a time, so that temporary arrays fit into the processor's cache."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownEntries:
    """All entries that any operation showed, sorted by log and offset."""

    offsets: Integers
    """The distinct offsets of all logs, sorted."""
    code: Integers
    """By entry, its sort key: `log * (len(offsets) + 1) + index of its offset in offsets`."""
    entry_by_send: Integers
    """The index of the entry that each of `Record.sent` shows."""
    entry_by_poll_sighting: Integers
    """The index of the entry that each of `Record.polled` shows."""
    informative: Integers
    """The sightings in `Record.polled` that first show an entry, or show it with another value.
    The others only repeat one of these, so the rules about values skip them."""
    sighted_entry: Integers
    """The entry of each sighting in `Record.sent` and `informative`."""
    sighted_value: Integers
    """The value of each of the same sightings."""
    known_since: Integers
    """By entry, when the first operation that showed it had ended."""
    first_shown_row: Integers
    """By entry, the row of the first operation that showed it."""
    last_polled: Integers
    """By entry, when the last poll that showed it had begun; -1 for none."""

    @classmethod
    def of(cls, record: Record) -> KnownEntries:
        sent = record.sent
        polled = record.polled
        offsets, code, shown = _number_entries(record)
        sent_entries = shown[: len(sent.row)]
        polled_entries = shown[len(sent.row) :]
        since, row = _find_first_operations(record, sent_entries, polled_entries, len(code))
        informative = _find_informative_sightings(polled.value, polled_entries, len(code))

        # Polls are in the order of their starts, so the last assignment to an entry is the latest.
        last_polled = np.full(len(code), -1)
        for part in _split_into_parts(len(polled_entries)):
            last_polled[polled_entries[part]] = record.begin[polled.row[part]]
        return cls(
            offsets=offsets,
            code=code,
            entry_by_send=sent_entries,
            entry_by_poll_sighting=polled_entries,
            informative=informative,
            sighted_entry=np.concatenate([sent_entries, polled_entries[informative]]),
            sighted_value=np.concatenate([sent.value, polled.value[informative]]),
            known_since=since,
            first_shown_row=row,
            last_polled=last_polled,
        )

    @property
    def key(self) -> Integers:
        """By entry, its log."""
        return self.code // (len(self.offsets) + 1)

    def count_before(self, key: Integers, offset: Integers) -> Integers:
        """Return how many entries precede an offset of a log, including those of earlier logs."""
        index = np.searchsorted(self.offsets, offset)  # of the first known offset at or after it
        return np.searchsorted(self.code, key * (len(self.offsets) + 1) + index)

    def get_offset(self, entry: int) -> int:
        return int(self.offsets[self.code[entry] % (len(self.offsets) + 1)])


def _number_entries(record: Record) -> tuple[Integers, Integers, Integers]:
    """Return `offsets` and `code` for `KnownEntries`, and the entry of each item in the record.

    The items of `Record.sent` come first, then those of `Record.polled`.
    """
    sent = record.sent
    polled = record.polled
    key = record.key
    offsets, index = index_distinct(np.concatenate([sent.offset, polled.offset]))

    # With a single log, each distinct offset is one entry.
    if len(key) and key.min() == key.max():
        return offsets, key[0] * (len(offsets) + 1) + np.arange(len(offsets)), index
    code = key[np.concatenate([sent.row, polled.row])]
    code *= len(offsets) + 1
    code += index
    return offsets, *index_distinct(code)


def _find_first_operations(
    record: Record, sent_entries: Integers, polled_entries: Integers, entry_count: int
) -> tuple[Integers, Integers]:
    """Return by entry the earliest end of an operation that showed it, and that operation's row."""
    first_end = np.full(entry_count, OPEN)
    first_row = np.zeros(entry_count, np.int64)

    def add_sightings(entry: Integers, row: Integers) -> None:
        end = record.end[row]
        np.minimum.at(first_end, entry, end)
        earliest = np.flatnonzero(end == first_end[entry])
        first_row[entry[earliest]] = row[earliest]

    add_sightings(sent_entries, record.sent.row)
    for part in _split_into_parts(len(polled_entries)):
        add_sightings(polled_entries[part], record.polled.row[part])
    return first_end, first_row


def _find_informative_sightings(value: Integers, entry: Integers, entry_count: int) -> Integers:
    """Return the first sighting of each entry, and the later ones that have another value."""
    parts = _split_into_parts(len(entry))

    # NumPy keeps the last value that is assigned to an index, so assign in reverse order.
    first_sighting = np.full(entry_count, -1)
    for part in reversed(parts):
        first_sighting[entry[part][::-1]] = np.arange(part.start, part.stop)[::-1]

    informative = [first_sighting[first_sighting >= 0]]
    for part in parts:
        entries = entry[part]
        first_sightings = first_sighting[entries]
        first_value = value[first_sightings]
        informative.append(part.start + np.flatnonzero(value[part] != first_value))
    return np.sort(np.concatenate(informative))


def _split_into_parts(length: int) -> list[slice]:
    return [slice(start, min(start + _AT_ONCE, length)) for start in range(0, length, _AT_ONCE)]
