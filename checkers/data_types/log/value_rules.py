"""Rules for the values in logs: one for each offset, each sent before, and none duplicated.

Each key is a log, and an *entry* is one offset of one log. A *sighting* is one entry in the result
of one send or poll; it indexes `Record.sent` or `Record.polled`. A *mark* is a single number for a
pair of log and value.
"""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.data_types.log.arrays import count_occurrences, mask_mixed_groups
from splitbrain.checkers.data_types.log.entries import KnownEntries
from splitbrain.checkers.data_types.log.record import Record
from splitbrain.checkers.data_types.log.violation import Violation
from splitbrain.checkers.shared.numbering import index_distinct
from splitbrain.core.arrays import find_group_starts, index_in, take_or
from splitbrain.core.columns import Integers
from splitbrain.core.history import OPEN


@dataclass(frozen=True, slots=True)
class ValueRules:
    """Checks the values that sends and polls showed."""

    record: Record
    entries: KnownEntries

    def find_inconsistent_offsets(self) -> Iterator[Violation]:
        """Yield offsets at which two different values were seen, the shortest proof first."""
        entries = self.entries
        has_several_values = mask_mixed_groups(entries.sighted_value, group=entries.sighted_entry)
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
        send_counts = count_occurrences(marks, among=record.pack_log_and_value(send_rows))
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
        has_several_entries = mask_mixed_groups(entries.sighted_entry, group=mark_ranks)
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
        is_first = find_group_starts(entry, value)
        return entry[is_first], value[is_first], row[is_first]

    def find_never_sent(self) -> Iterator[Violation]:
        """Yield polled values that were never sent, or sent only later or by a failed send."""
        record = self.record
        history = self.record.history
        polled = self.record.polled
        is_send = history.is_f("send")

        # The arrays below have one item for each distinct mark that was polled.
        marks, index_in_informative = np.unique(self.list_polled_marks(), return_index=True)
        sighting_by_mark = self.entries.informative[index_in_informative]
        send_row_by_mark = self._find_first_sends(
            np.flatnonzero(is_send & history.may_take_effect), marks
        )
        refused_row_by_mark = self._find_first_sends(
            np.flatnonzero(is_send & ~history.may_take_effect), marks
        )

        # A value is wrong if its poll ended before any send that may have written it began. If
        # there is no such send, use `OPEN`, a time that is later than every poll.
        send_begin = np.where(send_row_by_mark >= 0, record.begin[send_row_by_mark], OPEN)
        is_before_send = record.end[polled.row[sighting_by_mark]] < send_begin
        for mark_index in np.flatnonzero(is_before_send).tolist():
            sighting = int(sighting_by_mark[mark_index])
            row = int(polled.row[sighting])
            offset = (int(polled.offset[sighting]),)
            if send_row_by_mark[mark_index] >= 0:
                yield Violation("future-read", (row, int(send_row_by_mark[mark_index])), offset)
            elif refused_row_by_mark[mark_index] >= 0:
                yield Violation(
                    "failed-write-observed", (int(refused_row_by_mark[mark_index]), row), offset
                )
            else:
                yield Violation("thin-air-read", (row,), offset)

    def list_polled_marks(self) -> Integers:
        """Return the mark of each sighting in `KnownEntries.informative`."""
        polled = self.record.polled
        informative = self.entries.informative
        return self._mark(self.record.key[polled.row[informative]], polled.value[informative])

    def _find_first_sends(self, sends: Integers, marks: Integers) -> Integers:
        """Return the first of these sends of each value, -1 for none."""
        sent_marks, first = np.unique(self.record.pack_log_and_value(sends), return_index=True)
        return take_or(sends[first], index_in(sent_marks, marks), default=-1)
