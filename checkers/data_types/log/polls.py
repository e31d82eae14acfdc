"""Works out at which offset each poll had to begin.

Each key is a log, and an *entry* is one offset of one log. A *sighting* is one entry in the result
of one send or poll; it indexes `Record.sent` or `Record.polled`. Every array of `Polls` has one
item for each poll.
"""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.data_types.log.arrays import shift_right
from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.shared.positions import Clients
from splitbrain.core.arrays import fill_forward, find_group_starts
from splitbrain.core.columns import Booleans, Integers, order_by

UNKNOWN = np.iinfo(np.int64).min
"""Stands for an offset that is not known. It is less than every real one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Polls:
    """Polls by log and consumer, in order.

    A poll continues after the last entry of its consumer, or begins at the offset that it
    requested. It must return every entry from there up to the last one in its result, because a log
    only grows at its end.

    For example, these are the polls of one consumer:

        requested offset   none      none   none   2
        returned offsets   5, 7      none   9      5
        start_offset       UNKNOWN   8      8      2

    first_sighting, count: the slice of `Record.polled` that it returned.
    """

    row: Integers
    key: Integers
    start_offset: Integers
    """The offset from which on a poll had to return everything; `UNKNOWN` for a consumer's first
    poll if it requested no offset."""
    first_sighting: Integers
    count: Integers
    has_requested: Booleans
    """Whether it requested an offset."""
    is_last: Booleans
    """Whether it is its consumer's last poll."""

    @classmethod
    def of(cls, record: Record) -> Polls:
        row = record.poll_rows
        consumer_by_row = Clients.of(record.history, record.malformed_polls).number
        count = record.poll_sizes
        first_sighting = np.cumsum(count) - count

        order = order_by((row, consumer_by_row[row], record.key[row]))
        row = row[order]
        count = count[order]
        first_sighting = first_sighting[order]
        requested_offset = record.requested_offset[order]
        is_requested = record.has_requested[order]
        key = record.key[row]
        consumer = consumer_by_row[row]

        is_first_poll = find_group_starts(key, consumer)
        is_last_poll = np.append(is_first_poll, True)[1:]
        has_entries = count > 0
        last_offset = np.zeros(len(row), np.int64)
        last_offset[has_entries] = record.polled.offset[(first_sighting + count - 1)[has_entries]]

        # A poll leaves its consumer after its last entry, or where it began if it returned nothing.
        # An empty poll without a request leaves it where the previous poll did.
        offset_after = np.where(
            has_entries, last_offset + 1, np.where(is_requested, requested_offset, UNKNOWN)
        )
        offset_after = fill_forward(offset_after, has_entries | is_requested | is_first_poll)
        offset_before = shift_right(offset_after, fill=UNKNOWN)
        offset_before[is_first_poll] = UNKNOWN
        return cls(
            row=row,
            key=key,
            start_offset=np.where(is_requested, requested_offset, offset_before),
            first_sighting=first_sighting,
            count=count,
            has_requested=is_requested,
            is_last=is_last_poll,
        )
