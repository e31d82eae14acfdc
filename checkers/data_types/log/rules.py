"""Finds the entries that polls missed, after applying the rules for values and for order.

Each value is sent once. Offsets increase, and may have gaps.

Each key is a log, and an *entry* is one offset of one log. A *sighting* is one entry in the result
of one send or poll; it indexes `Record.sent` or `Record.polled`. A *mark* is a single number for a
pair of log and value.

A variable `entry` indexes `KnownEntries`, `poll` indexes `Polls`, and `row` indexes the arrays
`key`, `begin` and `end` of `Record`.

The prefix `int-` in the name of a violation means internal: it occurs within the result of one
poll, and not between two polls.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np

from splitbrain.checkers.data_types.log.entries import KnownEntries
from splitbrain.checkers.data_types.log.order_rules import (
    find_nonmonotonic_polls,
    find_nonmonotonic_sends,
)
from splitbrain.checkers.data_types.log.polls import UNKNOWN, Polls
from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.data_types.log.value_rules import ValueRules
from splitbrain.checkers.data_types.log.violation import Violation
from splitbrain.core.columns import Integers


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

    @property
    def value_rules(self) -> ValueRules:
        return ValueRules(self.record, self.entries)

    def find_violations(self) -> Iterator[Violation]:
        """Yield the violations of all rules but those about entries that were never polled."""
        yield from self.value_rules.find_inconsistent_offsets()
        yield from self.value_rules.find_duplicates()
        yield from self.value_rules.find_never_sent()
        yield from find_nonmonotonic_sends(self.record, self.entries)
        yield from find_nonmonotonic_polls(self.record, self.polls)
        yield from self.find_skips()
        yield from self.find_missing_at_end()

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
        polled_marks = self.value_rules.list_polled_marks()
        send_rows = send_rows[~np.isin(record.pack_log_and_value(send_rows), polled_marks)]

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
