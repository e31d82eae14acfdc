"""Rules for logs, named as in Jepsen's kafka workload.

Each value is sent once. Offsets increase, and may have gaps.

Each key is a log, and an entry is one offset of one log. An operation shows an entry if it is a
send that returned this offset, or a poll that returned a value there. The rules compare each poll
with all entries that any operation showed (`KnownEntries`). A row is the index of an operation in
the history, and a mark is a single number for a pair of log and value.

For example, the send in row 0 puts "a" at offset 5, and the poll in row 1 returns "a" at 5 and "b"
at 7. That makes three *sightings* of two entries:

    sighting               row  offset  value  entry  poll
    0 in `Record.sent`     0    5       "a"    0
    0 in `Record.polled`   1    5       "a"    0      0
    1 in `Record.polled`   1    7       "b"    1      0

So a variable `entry` indexes `KnownEntries`, `poll` indexes `Polls`, and `row` indexes the arrays
`key`, `begin` and `end` of `Record`.

The prefix `int-` in the name of a violation means internal: it occurs within the result of one
poll, and not between two polls.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np

from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.shared.numbering import index_distinct
from splitbrain.checkers.shared.positions import Clients, index_in
from splitbrain.core.columns import Booleans, Integers, order_by
from splitbrain.core.history import OPEN

UNKNOWN = np.iinfo(np.int64).min
"""Stands for an offset that is not known. It is less than every real one."""

_AT_ONCE = 1 << 16
"""Entries processed at a time, so that temporary arrays fit into the processor's cache."""


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated rule: its name, the rows that prove it, and the offsets involved."""

    name: str
    rows: tuple[int, ...]
    offsets: tuple[int, ...] = ()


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
        consumers = Clients.of(record.history, record.malformed_polls).number
        count = record.poll_sizes
        first = np.cumsum(count) - count

        order = order_by((row, consumers[row], record.key[row]))
        row = row[order]
        count = count[order]
        first = first[order]
        requested_offset = record.requested_offset[order]
        is_requested = record.has_requested[order]
        key = record.key[row]
        consumer = consumers[row]

        is_first_poll = _find_group_starts(key, consumer)
        is_last_poll = np.append(is_first_poll, True)[1:]
        has_entries = count > 0
        last_offset = np.zeros(len(row), np.int64)
        last_offset[has_entries] = record.polled.offset[(first + count - 1)[has_entries]]

        # A poll leaves its consumer after its last entry, or where it began if it returned nothing.
        # An empty poll without a request leaves it where the previous poll did.
        offset_after = np.where(
            has_entries, last_offset + 1, np.where(is_requested, requested_offset, UNKNOWN)
        )
        offset_after = _fill_forward(offset_after, has_entries | is_requested | is_first_poll)
        offset_before = _shift_right(offset_after, fill=UNKNOWN)
        offset_before[is_first_poll] = UNKNOWN
        return cls(
            row=row,
            key=key,
            start_offset=np.where(is_requested, requested_offset, offset_before),
            first_sighting=first,
            count=count,
            has_requested=is_requested,
            is_last=is_last_poll,
        )


@dataclass(frozen=True, slots=True)
class Rules:
    """Checks the logs of a record."""

    record: Record
    settled_from: Integers
    """By log, when the system had settled."""
    only_last_poll_proves_end: bool
    """Whether an empty poll proves the end of a log only if it is its consumer's last poll. This is
    set for histories without a final phase, where more entries may arrive after an empty poll."""
    entries: KnownEntries = field(init=False)
    polls: Polls = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "entries", KnownEntries.of(self.record))
        object.__setattr__(self, "polls", Polls.of(self.record))

    def find_violations(self) -> Iterator[Violation]:
        """Yield the violations of all rules but those about entries that were never polled."""
        yield from self.find_inconsistent_offsets()
        yield from self.find_duplicates()
        yield from self.find_never_sent()
        yield from self.find_nonmonotonic_sends()
        yield from self.find_nonmonotonic_polls()
        yield from self.find_skips()
        yield from self.find_missing_at_end()

    def find_inconsistent_offsets(self) -> Iterator[Violation]:
        """Yield offsets at which two different values were seen, the shortest proof first."""
        entries = self.entries
        has_several_values = _has_several(entries.sighted_value, group=entries.sighted_entry)
        entry, _, row = self._find_shortest_proofs(entries.sighted_entry[has_several_values])

        # The first two sightings of each entry prove that it had two values.
        _, first = np.unique(entry, return_index=True)
        size = self._count_returned_entries(row)
        proof_size = size[first] + size[first + 1]
        for index in first[np.argsort(proof_size, kind="stable")].tolist():
            rows = (int(row[index]), int(row[index + 1]))
            yield Violation("inconsistent-offsets", rows, (entries.get_offset(entry[index]),))

    def find_duplicates(self) -> Iterator[Violation]:
        """Yield values that are at more offsets than the number of times they were sent."""
        record = self.record
        history = record.history
        mark_by_copy, entry_by_copy, row_by_copy = self._find_copies()
        marks, first_copy_by_mark, copy_counts = np.unique(
            mark_by_copy, return_index=True, return_counts=True
        )

        send_rows = np.flatnonzero(history.is_f("send") & history.may_take_effect)
        send_counts = _count_occurrences(marks, among=record.pack_log_and_value(send_rows))
        # A value without any send is left to `find_never_sent`.
        is_duplicate = (copy_counts > send_counts) & (send_counts > 0)
        for copy in first_copy_by_mark[is_duplicate].tolist():
            rows = (int(row_by_copy[copy]), int(row_by_copy[copy + 1]))
            offsets = tuple(map(self.entries.get_offset, entry_by_copy[copy : copy + 2]))
            yield Violation("duplicate", rows, offsets)

    def _find_copies(self) -> tuple[Integers, Integers, Integers]:
        """Return columns (mark, entry, row) for the entries that share a value within their log.

        Each item is a *copy*: one value at one entry, with a row that showed it there. The copies
        of a mark are adjacent.
        """
        entries = self.entries
        sighted_marks = self._mark(entries.key[entries.sighted_entry], entries.sighted_value)
        _, mark_ranks = index_distinct(sighted_marks)
        has_several_entries = _has_several(entries.sighted_entry, group=mark_ranks)
        entry, value, row = self._find_shortest_proofs(entries.sighted_entry[has_several_entries])

        mark = self._mark(entries.key[entry], value)
        order = np.argsort(mark, kind="stable")
        return mark[order], entry[order], row[order]

    def _mark(self, key: Integers, value: Integers) -> Integers:
        """Pack logs and values into marks, as `Record.pack_log_and_value` does for sends."""
        return key * self.record.value_limit + value

    def _count_returned_entries(self, rows: Integers) -> Integers:
        """Return how many entries each of these rows polled, which is 0 for a send."""
        return np.bincount(self.record.polled.row, minlength=len(self.record.begin))[rows]

    def _find_shortest_proofs(self, wanted: Integers) -> tuple[Integers, Integers, Integers]:
        """Return columns (entry, value, row) with each value that was seen at the wanted entries.

        They are sorted by entry and value. If several operations showed a value, the row is that of
        the one with the fewest entries, which gives the shortest proof.
        """
        if not len(wanted):
            return wanted, wanted, wanted
        sent = self.record.sent
        polled = self.record.polled
        entry = np.concatenate([self.entries.entry_by_send, self.entries.entry_by_poll_sighting])
        which = np.isin(entry, wanted)
        entry = entry[which]
        value = np.concatenate([sent.value, polled.value])[which]
        row = np.concatenate([sent.row, polled.row])[which]
        size = self._count_returned_entries(row)

        order = np.lexsort((size, value, entry))
        entry = entry[order]
        value = value[order]
        row = row[order]
        is_first = _find_group_starts(entry, value)
        return entry[is_first], value[is_first], row[is_first]

    def find_never_sent(self) -> Iterator[Violation]:
        """Yield polled values that were never sent, or sent only later or by a failed send."""
        record = self.record
        history = self.record.history
        polled = self.record.polled
        is_send = history.is_f("send")

        # The arrays below have one item for each distinct mark that was polled.
        marks, index_in_informative = np.unique(self._polled_marks(), return_index=True)
        first_sighting = self.entries.informative[index_in_informative]
        send_row = self._find_first_sends(np.flatnonzero(is_send & history.may_take_effect), marks)
        failed_row = self._find_first_sends(
            np.flatnonzero(is_send & ~history.may_take_effect), marks
        )

        # A value is wrong if its poll ended before any send that may have written it began. If
        # there is no such send, use `OPEN`, a time that is later than every poll.
        send_begin = np.where(send_row >= 0, record.begin[send_row], OPEN)
        is_before_send = record.end[polled.row[first_sighting]] < send_begin
        for mark_index in np.flatnonzero(is_before_send).tolist():
            sighting = int(first_sighting[mark_index])
            row = int(polled.row[sighting])
            offset = (int(polled.offset[sighting]),)
            if send_row[mark_index] >= 0:
                yield Violation("future-read", (row, int(send_row[mark_index])), offset)
            elif failed_row[mark_index] >= 0:
                yield Violation("failed-write-observed", (int(failed_row[mark_index]), row), offset)
            else:
                yield Violation("thin-air-read", (row,), offset)

    def _polled_marks(self) -> Integers:
        """Return the mark of each sighting in `KnownEntries.informative`."""
        polled = self.record.polled
        informative = self.entries.informative
        return self._mark(self.record.key[polled.row[informative]], polled.value[informative])

    def _find_first_sends(self, sends: Integers, marks: Integers) -> Integers:
        """Return the first of these sends of each value, -1 for none."""
        sent_marks, first = np.unique(self.record.pack_log_and_value(sends), return_index=True)
        index = index_in(sent_marks, marks)
        was_sent = index >= 0
        rows = np.full(len(marks), -1, np.int64)
        rows[was_sent] = sends[first[index[was_sent]]]
        return rows

    def find_nonmonotonic_sends(self) -> Iterator[Violation]:
        """Yield sends that ended before another one began but got the later offset."""
        record = self.record
        sent = self.record.sent
        by_offset = order_by((self.entries.entry_by_send,))
        row = sent.row[by_offset]
        key = record.key[row]

        # In offset order, compare each send's end with the latest start of the sends before it.
        # Each log's times are shifted beyond all starts in the previous logs, so that one running
        # maximum serves all logs without mixing them.
        time_shift = key * (int(record.begin.max(initial=0)) + 1)
        latest_start = np.maximum.accumulate(record.begin[row] + time_shift)
        latest_start_before = _shift_right(latest_start, fill=-1)
        for send in np.flatnonzero(record.end[row] + time_shift < latest_start_before).tolist():
            other = int(np.searchsorted(latest_start, latest_start_before[send]))
            if key[other] == key[send]:
                offsets = tuple(sent.offset[by_offset[[send, other]]].tolist())
                yield Violation("nonmonotonic-send", (int(row[send]), int(row[other])), offsets)

    def find_nonmonotonic_polls(self) -> Iterator[Violation]:
        """Yield polls that went back, within one result or since their consumer's last poll."""
        offset = self.record.polled.offset
        row = self.record.polled.row
        polls = self.polls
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

    def find_skips(self) -> Iterator[Violation]:
        """Yield polls that skipped an existing entry. It is lost if no other poll shows it."""
        record = self.record
        entries = self.entries
        polls = self.polls
        offset = record.polled.offset
        nonempty_polls = np.flatnonzero(polls.count > 0)
        first_offset = offset[polls.first_sighting[nonempty_polls]]
        polled_entries = entries.entry_by_poll_sighting

        # A poll skipped something if its range of entries is longer than its result. These arrays
        # are parallel to `nonempty_polls`, and `at` indexes them.
        start_offset = np.where(
            polls.start_offset[nonempty_polls] == UNKNOWN,
            first_offset,
            polls.start_offset[nonempty_polls],
        )
        begin_entry = entries.count_before(polls.key[nonempty_polls], start_offset)
        last_sighting = polls.first_sighting[nonempty_polls] + polls.count[nonempty_polls] - 1
        end_entry = polled_entries[last_sighting] + 1
        for at in np.flatnonzero(end_entry - begin_entry > polls.count[nonempty_polls]).tolist():
            poll = int(nonempty_polls[at])
            first = polls.first_sighting[poll]
            returned_entries = polled_entries[first : first + polls.count[poll]]
            required_entries = np.arange(begin_entry[at], end_entry[at])
            skipped_entries = required_entries[~np.isin(required_entries, returned_entries)]
            if not len(skipped_entries):
                continue  # it went back, which is reported already

            entry = int(skipped_entries[0])
            row = int(polls.row[poll])
            name = "int-poll-skip" if entry > returned_entries[0] else "poll-skip"
            if self._is_skipped_entry_lost(entry, poll):
                name = "lost-write"
            yield self._report_missing(name, entry, row)

    def _is_skipped_entry_lost(self, entry: int, poll: int) -> bool:
        """Return whether an entry that a poll skipped is gone from its log."""
        key = self.polls.key[poll]
        if self.record.has_malformed_poll[key]:
            return False  # a poll whose result is malformed may have shown it
        last_polled = self.entries.last_polled[entry]
        if last_polled < 0:
            return True  # no poll has shown it

        # It has vanished if it was polled only before the system had settled, and skipped after.
        return bool(last_polled < self.settled_from[key] < self.record.begin[self.polls.row[poll]])

    def find_missing_at_end(self) -> Iterator[Violation]:
        """Yield known entries that lie beyond the point at which a poll found the end of the log.

        Such an entry is a `lost-write` if no poll has returned it since the system settled. If
        another poll has returned it since then, or a malformed one may have, it is only `unseen`.
        """
        record = self.record
        polls = self.polls
        entries = self.entries
        final_polls = self._find_polls_at_end()
        next_entries = entries.count_before(polls.key[final_polls], polls.start_offset[final_polls])

        # The entries of a log stop where those of the next log begin. `UNKNOWN` is used here only
        # because it is less than every offset of that next log.
        log_ends = entries.count_before(
            polls.key[final_polls] + 1, np.full(len(final_polls), UNKNOWN)
        )
        reported = set()
        for poll, next_entry, log_end in zip(
            final_polls.tolist(), next_entries.tolist(), log_ends.tolist(), strict=True
        ):
            row = int(polls.row[poll])
            key = int(polls.key[poll])
            missing = np.flatnonzero(entries.known_since[next_entry:log_end] < record.begin[row])
            if not len(missing):
                continue
            entry = next_entry + int(missing[0])
            is_lost = entries.last_polled[entry] < self.settled_from[key]
            is_lost = is_lost and not record.has_malformed_poll[key]

            # Report a loss once, but an unseen entry for every poll that missed it.
            if not is_lost or entry not in reported:
                reported.add(entry)
                yield self._report_missing("lost-write" if is_lost else "unseen", entry, row)

    def _report_missing(self, name: str, entry: int, row: int) -> Violation:
        """Return a violation for an entry that the poll in `row` should have returned."""
        entries = self.entries
        return Violation(
            name, (int(entries.first_shown_row[entry]), row), (entries.get_offset(entry),)
        )

    def _find_polls_at_end(self) -> Integers:
        """Return the polls that read a log to its end after the system had settled."""
        polls = self.polls
        is_end = (polls.count == 0) & (polls.start_offset != UNKNOWN)
        is_end &= self.record.begin[polls.row] > self.settled_from[polls.key]
        if self.only_last_poll_proves_end:
            is_end &= polls.is_last
        return np.flatnonzero(is_end)

    def find_never_polled(self) -> tuple[Iterator[Violation], int]:
        """Return acknowledged sends whose value was never polled although a poll read to the end.

        Sends with a known offset are left to the other rules. Also return the number of values that
        may still be polled.
        """
        record = self.record
        history = self.record.history
        send_rows = np.flatnonzero(history.is_f("send") & history.took_effect)
        send_rows = send_rows[~np.isin(record.pack_log_and_value(send_rows), self._polled_marks())]

        last_poll_by_log = np.full(record.key_limit, -1)
        final_polls = self._find_polls_at_end()
        np.maximum.at(last_poll_by_log, self.polls.key[final_polls], self.polls.row[final_polls])
        last_poll = last_poll_by_log[record.key[send_rows]]
        is_lost = (last_poll >= 0) & (record.end[send_rows] < record.begin[last_poll])
        is_lost &= ~record.has_malformed_poll[record.key[send_rows]]
        lost = send_rows[is_lost & ~np.isin(send_rows, record.sent.row)]
        violations = (
            Violation("lost-write", (int(row), int(last_poll_by_log[record.key[row]])))
            for row in lost
        )
        return violations, int((~is_lost).sum())

    def find_skipped_by_all(self) -> Iterator[Violation]:
        """Yield acknowledged entries that no poll showed although one showed a later entry.

        If consumers begin with the earliest entry, one of them must have seen them.
        """
        record = self.record
        entries = self.entries
        polled = np.flatnonzero(entries.last_polled >= 0)
        if not len(polled):
            return
        key = entries.key
        last_polled_entry = np.full(record.key_limit, -1)
        np.maximum.at(last_polled_entry, key[polled], polled)
        is_lost = (entries.last_polled < 0) & (np.arange(len(key)) < last_polled_entry[key])
        poll_row_by_entry = np.full(len(entries.code), -1)
        poll_row_by_entry[entries.entry_by_poll_sighting] = record.polled.row
        for entry in np.flatnonzero(is_lost & ~record.has_malformed_poll[key]).tolist():
            later_entry = last_polled_entry[key[entry]]
            yield self._report_missing("lost-write", entry, int(poll_row_by_entry[later_entry]))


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
        first_value = value[first_sighting[entry[part]]]
        informative.append(part.start + np.flatnonzero(value[part] != first_value))
    return np.sort(np.concatenate(informative))


def _split_into_parts(length: int) -> list[slice]:
    return [slice(start, min(start + _AT_ONCE, length)) for start in range(0, length, _AT_ONCE)]


def _find_group_starts(major: Integers, minor: Integers) -> Booleans:
    """Return where a new pair of values begins in two columns that are sorted together."""
    is_start = np.ones(len(major), np.bool_)
    is_start[1:] = (np.diff(major) != 0) | (np.diff(minor) != 0)
    return is_start


def _count_occurrences(values: Integers, among: Integers) -> Integers:
    table = np.sort(among)
    return np.searchsorted(table, values, "right") - np.searchsorted(table, values)


def _shift_right(values: Integers, fill: int) -> Integers:
    """Return the predecessor of each value, and `fill` for the first one."""
    return np.append(fill, values)[:-1]


def _fill_forward(values: Integers, is_set: Booleans) -> Integers:
    """Replace each value that is not set by the last one before it that is."""
    last_set: Integers = np.maximum.accumulate(np.where(is_set, np.arange(len(values)), 0))
    return values[last_set]


def _has_several(values: Integers, group: Integers) -> Booleans:
    """Return, for each item, whether its group contains more than one distinct value.

    group: the number of each item's group. The numbers must be small, since they index an array.
    """
    # Keep any one value of each group, and compare all others with it.
    sample = np.zeros(int(group.max(initial=0)) + 1, np.int64)
    sample[group] = values
    has_several = np.zeros(len(sample), np.bool_)
    has_several[group[sample[group] != values]] = True
    return has_several[group]
