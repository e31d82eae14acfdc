"""Rules for the order of offsets: neither sends nor polls may go back.

Each key is a log, and an *entry* is one offset of one log. A *sighting* is one entry in the result
of one send or poll; it indexes `Record.sent` or `Record.polled`.

The prefix `int-` in the name of a violation means internal: it occurs within the result of one
poll, and not between two polls.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.checkers.data_types.log.arrays import shift_right
from splitbrain.checkers.data_types.log.entries import KnownEntries
from splitbrain.checkers.data_types.log.polls import UNKNOWN, Polls
from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.data_types.log.violation import Violation
from splitbrain.core.columns import order_by


def find_nonmonotonic_sends(record: Record, entries: KnownEntries) -> Iterator[Violation]:
    """Yield sends that ended before another one began but got the later offset."""
    sent = record.sent
    by_offset = order_by((entries.entry_by_send,))
    row = sent.row[by_offset]
    key = record.key[row]

    # In offset order, compare each send's end with the latest start of the sends before it.
    # Each log's times are shifted beyond all starts in the previous logs, so that one running
    # maximum serves all logs without mixing them.
    time_shift = key * (int(record.begin.max(initial=0)) + 1)
    latest_start = np.maximum.accumulate(record.begin[row] + time_shift)
    latest_start_before = shift_right(latest_start, fill=-1)
    for send in np.flatnonzero(record.end[row] + time_shift < latest_start_before).tolist():
        other = int(np.searchsorted(latest_start, latest_start_before[send]))
        if key[other] == key[send]:
            offsets = tuple(sent.offset[by_offset[[send, other]]].tolist())
            yield Violation("nonmonotonic-send", (int(row[send]), int(row[other])), offsets)


def find_nonmonotonic_polls(record: Record, polls: Polls) -> Iterator[Violation]:
    """Yield polls that went back, within one result or since their consumer's last poll."""
    offset = record.polled.offset
    row = record.polled.row
    goes_back = (row[1:] == row[:-1]) & (offset[1:] <= offset[:-1])
    for sighting in np.flatnonzero(goes_back).tolist():
        pair = (int(offset[sighting]), int(offset[sighting + 1]))
        yield Violation("int-nonmonotonic-poll", (int(row[sighting]),), pair)

    with_start = np.flatnonzero((polls.count > 0) & (polls.start_offset != UNKNOWN))
    begins_too_early = offset[polls.first_sighting[with_start]] < polls.start_offset[with_start]
    for poll in with_start[begins_too_early].tolist():
        # A poll that requested no offset had to continue from the one before it.
        proof = [poll] if polls.has_requested[poll] else [poll - 1, poll]
        pair = (int(polls.start_offset[poll]), int(offset[polls.first_sighting[poll]]))
        yield Violation("nonmonotonic-poll", tuple(polls.row[proof].tolist()), pair)
