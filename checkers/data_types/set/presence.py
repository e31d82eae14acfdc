"""When elements are known to be in their set, and which reads contradict that.

An element is known to be present once an add of it has succeeded, or a read that returned it has
ended. A read takes effect after it began, and after the adds of all elements that it returned
began. So it is wrong if it misses an element that was known before that.

If there is no such read, no element is returned before its add began, and no two reads form a fork,
then the history is linearizable: order the reads by inclusion, and insert each add before the first
read that returns its element. Two reads form a *fork* if each has an element that the other misses,
such as {1} and {2}.

With removals each element is checked separately. It is certainly present only until the start of
the next `remove` that may come after that. A read that returns the element must be explained by an
`add` that had begun. An `add` is no explanation if a `remove`, or another read that misses the
element, certainly came between it and the read.

Each distinct pair of a key and an added element gets a number, which is called a *member*. Times
are the integer *moments* of `KeyWindows`. Each key has its own range of moments, its *window*, so
that one sorted array serves all keys. `windows.span` is the length of a window, and is unrelated to
the class `Spans`.

A read is an index in `sets.read_row`, which has its row in the history. `sets.read_results` says
which read returned which member. `sets.add_rows` and `sets.remove_rows` have only the operations
that may have taken effect.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.checkers.data_types.set.contents import Contents, ReadResults
from splitbrain.checkers.shared.positions import Columns
from splitbrain.core.arrays import (
    compute_suffix_minima,
    find_group_starts,
    invert_order,
    split_into_batches,
)
from splitbrain.core.columns import Booleans, Integers, expand_ranges, order_by

_PAIRS_AT_ONCE = 10_000_000
"""About this many pairs of a read and a span are compared at a time, which limits memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Missed:
    """Elements that were known to be present, but are missing in a later read."""

    member: Integers
    """The member of each missed element."""
    last_missing_read: Integers
    """The last read that misses each of them."""
    for_good: Booleans
    """Whether no read after that returned it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Visibility:
    """From when on elements are known to be present.

    `first_read_end` and `present_since` are the end of the window or later if there is no such
    moment.
    """

    sets: Contents
    first_read_end: Integers
    """By member, when the first read that returned it ended."""
    present_since: Integers
    """By member, from when on it is known to be present."""
    earliest: Integers
    """For each read, the earliest moment at which it can have taken effect."""

    @classmethod
    def of(cls, sets: Contents) -> Visibility:
        windows = sets.windows
        # `min_over_readers` turns an array by read into one by member, and `max_over_members` does
        # the reverse. Their last argument is the result where there is nothing to compare.
        first_read_end = sets.read_results.min_over_readers(
            windows.ended[sets.read_row], np.iinfo(np.int64).max
        )
        # A member that no add can have inserted gets 0, so that it does not affect the maximum.
        # For the others, `add_begun` is the start of the first add that may have taken effect.
        add_begun = np.where(sets.may_be_added, sets.add_begun, 0)
        earliest = np.maximum(
            windows.begun[sets.read_row], sets.read_results.max_over_members(add_begun, 0)
        )
        present_since = np.minimum(sets.add_acknowledged, first_read_end)
        return cls(
            sets=sets, first_read_end=first_read_end, present_since=present_since, earliest=earliest
        )

    def by_acknowledgement(self) -> Visibility:
        """Return the visibility in which a read need only show adds that ended before it began."""
        sets = self.sets
        return replace(
            self, present_since=sets.add_acknowledged, earliest=sets.windows.begun[sets.read_row]
        )

    def find_witness_rows(self, members: Integers) -> Integers:
        """Return the operations whose end proves that these members were present."""
        ended = self.sets.windows.ended
        order = np.argsort(ended)
        return order[np.searchsorted(ended, self.present_since[members], sorter=order)]

    def find_missed(self) -> Missed:
        """Return the elements that a later read misses.

        Every read that took effect after an element was known to be present must return it. So it
        is enough to compare the number of such reads with the number that did return the element.
        """
        read_results = self.sets.read_results

        # By member, count the reads between `present_since` and the end of its key's window.
        earliest = np.sort(self.earliest)
        reads_until_present = np.searchsorted(earliest, self.present_since)
        expected = np.searchsorted(earliest, self.sets.window_end) - reads_until_present

        # Count how many of them returned it. `readers` has the reads that returned member 0, then
        # those that returned member 1, and so on; `reader_offsets` says where each list begins.
        present_since = np.repeat(self.present_since, read_results.reader_count)
        is_later_reader = self.earliest[read_results.readers] > present_since
        del present_since  # it is as large as all reads together
        actual = _count_by_group(is_later_reader, read_results.reader_offsets)
        return self._find_last_misses(np.flatnonzero(expected > actual))

    def _find_last_misses(self, member: Integers) -> Missed:
        """Return the last read that misses each of these members. There must be at least one.

        Reads are ranked by `earliest`. If a set's reads have the ranks 0 to 5, and 1, 4 and 5
        return a member, then 4 and 5 are its *tail*, and the last miss is the read before them.
        """
        order = np.argsort(self.earliest, kind="stable")
        rank = invert_order(order)
        rank_after_set = np.searchsorted(self.earliest[order], self.sets.window_end[member])

        # List the ranks of the reads that returned each member, in ascending order.
        starts = self.sets.read_results.reader_offsets[member]
        reader_count = self.sets.read_results.reader_count[member]
        ends = np.cumsum(reader_count)
        indexes = expand_ranges(starts, reader_count)
        member_index = np.repeat(np.arange(len(member)), reader_count)
        reader_rank = rank[self.sets.read_results.readers[indexes]]
        reader_rank = reader_rank[np.lexsort((reader_rank, member_index))]

        # The member's n-th reader from the end is in the tail if it is also the set's n-th last.
        # In the example, the ranks [1, 4, 5] are [3, 2, 1] from the end of the member's readers,
        # and [5, 2, 1] from the end of the set's reads.
        from_end = np.repeat(ends, reader_count) - np.arange(len(reader_rank))
        is_tail = np.repeat(rank_after_set, reader_count) - reader_rank == from_end
        tail_length = np.bincount(member_index[is_tail], minlength=len(member))
        return Missed(
            member=member,
            last_missing_read=order[rank_after_set - 1 - tail_length],
            for_good=tail_length == 0,
        )


def _count_by_group(mask: Booleans, starts: Integers) -> Integers:
    """Return for each n the number of true items in `mask[starts[n] : starts[n + 1]]`."""
    count_before: Integers = np.append(0, np.cumsum(mask))
    return np.diff(count_before[starts])


@dataclass(frozen=True, slots=True)
class Fork:
    """Two reads, and for each a member that it has and the other one misses."""

    first_read: int
    second_read: int
    only_in_first: int
    only_in_second: int


def find_forks(group: Integers, read_results: ReadResults) -> Iterator[Fork]:
    """Yield a fork for each group of reads that has any: no order explains both reads.

    Reads of a set that only grows are ordered by inclusion, and so by size. In that order, the
    members of the first of n reads are in all n, those of the second in the n - 1 from there on,
    and so on. If a member is in fewer reads, one of these misses it and has another one instead.

    group: by read, a number. No member may be in reads of two groups.
    """
    order = np.lexsort((read_results.member_count, group))
    rank = invert_order(order)
    group_end = np.searchsorted(group[order], group, side="right")  # where the next group begins
    # Without a fork, each member of a read is in at least `group_end - rank` reads: that read and
    # all that follow it in its group.
    readers_of_rarest_member = read_results.min_over_members(
        read_results.reader_count, empty=len(order)
    )
    forked = np.flatnonzero(readers_of_rarest_member < group_end - rank)

    _, first_of_group = np.unique(group[forked], return_index=True)
    for first_read in forked[first_of_group].tolist():
        members = read_results.get_members(first_read)
        only_in_first = int(members[np.argmin(read_results.reader_count[members])])
        later = order[rank[first_read] : group_end[first_read]]
        second_read = int(later[~np.isin(later, read_results.get_readers(only_in_first))][0])
        yield Fork(
            first_read,
            second_read,
            only_in_first,
            int(np.setdiff1d(read_results.get_members(second_read), members)[0]),
        )


@dataclass(frozen=True, slots=True)
class Spans(Columns):
    """Spans of time in which elements were certainly present, sorted by member and time.

    begin, end: in the time of the windows.
    """

    member: Integers
    begin: Integers
    end: Integers
    row: Integers
    """The operation that showed the element to be present."""

    def last_read_without(self, sets: Contents, index: int) -> int:
        """Return the last read within a span that misses its element."""
        windows = sets.windows
        rows = sets.read_row
        inside = windows.begun[rows] > self.begin[index]
        inside &= windows.ended[rows] < self.end[index]
        inside[sets.read_results.get_readers(int(self.member[index]))] = False
        return int(np.flatnonzero(inside)[-1])


class _Moments:
    """Operations on members, sorted by a moment, to look up those before or after another moment.

    Each operation has a `member`, a `moment` and a `value`, which is another time. All times count
    from the start of a window, whose length is `window_length`.

    For example, a member is removed from 2 to 4 and from 7 to 9. With the ends as moments and the
    starts as values, `greatest_before` 8 is 2: the latest start of a removal that had ended by 8.
    `least_after` 8 is 7: the earliest start of one that had not.
    """

    def __init__(
        self, member: Integers, moment: Integers, value: Integers, window_length: int
    ) -> None:
        order = order_by((moment, member))
        self._member = member[order]
        self._window_length = window_length

        # Shift each member into its own range of numbers, so that one search or running extreme
        # serves all members. Lookups append a -1, which no member has, for indexes beyond the ends.
        self._moments = self._member * window_length + moment[order]
        self._values = self._member * window_length + value[order]

    def greatest_before(self, member: Integers, moment: Integers) -> Integers:
        """Return the greatest value before a moment, -1 for none."""
        at = np.searchsorted(self._moments, member * self._window_length + moment) - 1
        best: Integers = np.append(np.maximum.accumulate(self._values), -1)[at]
        is_same_member = (at >= 0) & (np.append(self._member, -1)[at] == member)
        return np.where(is_same_member, best - member * self._window_length, -1)

    def least_after(self, member: Integers, moment: Integers) -> Integers:
        """Return the least value after a moment, the end of the window for none."""
        at = np.searchsorted(self._moments, member * self._window_length + moment, "right")
        best: Integers = np.append(compute_suffix_minima(self._values), -1)[at]
        is_same_member = np.append(self._member, -1)[at] == member
        return np.where(
            is_same_member, best - member * self._window_length, self._window_length - 1
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Removals:
    """The violations in sets with removals."""

    read_after_removal: tuple[Integers, Integers]
    """Reads and members in which a read returned an element that had been removed."""
    reappeared: Spans
    """Spans from the last `add` of an element to a read that returned it, during which another read
    misses it."""
    missing: Spans
    """Spans during which a read misses the element."""
    for_good: Booleans
    """By span in `missing`, whether the last read of the set misses the element too."""

    @classmethod
    def of(cls, sets: Contents) -> Removals:
        """Find the three kinds of violations, checking each element separately.

        For example, if these operations follow one another:

            add 1, remove 1, read {1}   read_after_removal
            add 1, read {}              missing
            add 1, read {}, read {1}    reappeared, and also missing
        """
        times = _ElementTimes(sets)
        last_added = times.find_last_adds()

        # The element was present throughout both kinds of span, so no read in them may miss it.
        since_add = times.find_spans_since_last_add(last_added)
        until_remove = times.find_spans_until_next_remove()
        missing = until_remove.take(_has_read_without(sets, until_remove))
        return cls(
            read_after_removal=times.find_reads_after_removal(last_added),
            reappeared=since_add.take(_has_read_without(sets, since_add)),
            missing=missing,
            for_good=_is_missing_for_good(sets, missing),
        )


class _ElementTimes:
    """Compares the times at which each element was added, removed and read.

    A *sighting* is one member that one read returned. Times count from the start of the key's
    window, except in the `Spans` that are returned.
    """

    def __init__(self, sets: Contents) -> None:
        self._sets = sets

        # These arrays are by row.
        self._window_start = sets.windows.first(sets.windows.key)
        self._begun = sets.windows.begun - self._window_start
        self._ended = sets.windows.ended - self._window_start

        # These arrays are by sighting.
        self._read = np.repeat(np.arange(len(sets.read_row)), sets.read_results.member_count)
        self._read_row = sets.read_row[self._read]
        self._member = sets.read_results.members

    def find_last_adds(self) -> Integers:
        """Return by sighting the latest time at which an add that it saw may have taken effect.

        The time is -1 if no add had begun when the read ended.
        """
        sets = self._sets
        add_end = self._ended[sets.add_rows]

        # The only add of an element had taken effect when the first read that returned it ended.
        first_read_end = sets.read_results.min_over_readers(
            self._ended[sets.read_row], np.iinfo(np.int64).max
        )
        # `member_by_add` has the member of each row in `add_rows`.
        is_only_add = np.bincount(sets.member_by_add, minlength=1)[sets.member_by_add] == 1
        effective_by = np.where(
            is_only_add, np.minimum(add_end, first_read_end[sets.member_by_add]), add_end
        )

        adds = _Moments(
            sets.member_by_add, self._begun[sets.add_rows], effective_by, sets.windows.span
        )
        return adds.greatest_before(self._member, self._ended[self._read_row])

    def find_reads_after_removal(self, last_added: Integers) -> tuple[Integers, Integers]:
        """Return reads, and a member that each returned although it was removed after its last add.

        Only the first such read of each member is returned.
        """
        sets = self._sets
        succeeded = sets.history.took_effect[sets.remove_rows]
        removes = self._index_removes(sets.member_by_remove[succeeded], sets.remove_rows[succeeded])
        last_removed = removes.greatest_before(self._member, self._begun[self._read_row])

        # The removal began after the last add had taken effect, and ended before the read began.
        sightings = np.flatnonzero((last_added >= 0) & (last_added <= last_removed))
        members, first_of_member = np.unique(self._member[sightings], return_index=True)
        return self._read[sightings[first_of_member]], members

    def find_spans_since_last_add(self, last_added: Integers) -> Spans:
        """Return the spans from the last add of an element to a later read that returned it."""
        sightings = np.flatnonzero((last_added >= 0) & (last_added < self._begun[self._read_row]))
        member = self._member[sightings]
        since = last_added[sightings]
        row = self._read_row[sightings]

        # Of several reads after the same add, the span of the last one includes the others.
        order, starts_group = _sort_into_groups(member, since, by=self._begun[row])
        ends_group = np.append(starts_group, True)[1:]
        kept = order[ends_group]
        return self._build_spans(member[kept], since[kept], self._begun[row[kept]], row[kept])

    def find_spans_until_next_remove(self) -> Spans:
        """Return the spans from a successful add or a sighting to the next possible removal."""
        sets = self._sets
        succeeded = sets.history.took_effect[sets.add_rows]
        row = np.concatenate([sets.add_rows[succeeded], self._read_row])
        member = np.concatenate([sets.member_by_add[succeeded], self._member])
        removes = self._index_removes(sets.member_by_remove, sets.remove_rows)
        # Of the removals that ended after the operation began, take the earliest start.
        until = removes.least_after(member, self._begun[row])

        # Of several spans with the same end, the first to begin includes the others.
        kept = np.flatnonzero(self._ended[row] < until)
        order, starts_group = _sort_into_groups(
            member[kept], until[kept], by=self._ended[row[kept]]
        )
        kept = kept[order[starts_group]]
        return self._build_spans(member[kept], self._ended[row[kept]], until[kept], row[kept])

    def _index_removes(self, member: Integers, row: Integers) -> _Moments:
        """Return a table to look up when removals began, given when they ended."""
        return _Moments(member, self._ended[row], self._begun[row], self._sets.windows.span)

    def _build_spans(
        self, member: Integers, begin: Integers, end: Integers, row: Integers
    ) -> Spans:
        window_start = self._window_start[row]
        return Spans(member, window_start + begin, window_start + end, row)


def _sort_into_groups(member: Integers, time: Integers, by: Integers) -> tuple[Integers, Booleans]:
    """Sort by member, time and `by`. Also return where a new pair of member and time starts."""
    order = order_by((by, time, member))
    return order, find_group_starts(member[order], time[order])


def _has_read_without(sets: Contents, spans: Spans) -> Booleans:
    """Return for each span whether a read within it misses the element."""
    if not len(spans.member):
        return np.zeros(0, np.bool_)
    return _count_reads_within(sets, spans) > _count_sightings_within(sets, spans)


def _count_reads_within(sets: Contents, spans: Spans) -> Integers:
    """Return how many reads lie entirely within each span."""
    begun = sets.windows.begun[sets.read_row]
    ended = sets.windows.ended[sets.read_row]
    ended_before_end = np.searchsorted(np.sort(ended), spans.end)
    begun_before_begin = np.searchsorted(begun, spans.begin, "right")

    # A read that encloses the span is subtracted without having been counted, so add it back.
    return ended_before_end - begun_before_begin + _count_enclosing_reads(begun, ended, spans)


def _count_enclosing_reads(begun: Integers, ended: Integers, spans: Spans) -> Integers:
    """Return how many reads last throughout each span. begun, ended: by read."""
    # The spans that begin during a read are a slice of `by_begin`.
    by_begin = np.argsort(spans.begin, kind="stable")
    first_span = np.searchsorted(spans.begin[by_begin], begun)
    span_count = np.searchsorted(spans.begin[by_begin], ended) - first_span

    enclosing = np.zeros(len(by_begin), np.int64)
    for reads in split_into_batches(span_count, _PAIRS_AT_ONCE):
        span = by_begin[expand_ranges(first_span[reads], span_count[reads])]
        is_enclosed = spans.end[span] <= np.repeat(ended[reads], span_count[reads])
        enclosing += np.bincount(span[is_enclosed], minlength=len(enclosing))
    return enclosing


def _count_sightings_within(sets: Contents, spans: Spans) -> Integers:
    """Return how many reads lie entirely within each span and return its element."""
    windows = sets.windows
    member = sets.read_results.members
    read_row = np.repeat(sets.read_row, sets.read_results.member_count)
    window_start = windows.first(windows.key[sets.first_add_row])

    def pack(members: Integers, times: Integers) -> Integers:
        """Return numbers that sort by member and then by time, as the spans do."""
        return members * windows.span + times - window_start[members]

    # A sighting is counted for the last span of its member that began before it.
    spans_before = np.searchsorted(
        pack(spans.member, spans.begin), pack(member, windows.begun[read_row])
    )
    span = np.maximum(spans_before - 1, 0)
    is_inside = (spans.member[span] == member) & (spans.begin[span] < windows.begun[read_row])
    is_inside &= windows.ended[read_row] < spans.end[span]
    return np.bincount(span[is_inside], minlength=len(spans.member))


def _is_missing_for_good(sets: Contents, missing: Spans) -> Booleans:
    """Return which elements the last read of their set misses, though they were not removed."""
    last_read_by_key = np.full(int(sets.windows.key.max()) + 1, -1)
    # The reads are sorted, and of several assignments to one key the last one remains.
    last_read_by_key[sets.windows.key[sets.read_row]] = np.arange(len(sets.read_row))
    last_read = last_read_by_key[sets.windows.key[sets.first_add_row[missing.member]]]

    # The negated minimum of negated numbers is their maximum; -1 for a member without readers.
    negated_reads = -np.arange(len(sets.read_row))
    last_reader = -sets.read_results.min_over_readers(negated_reads, 1)[missing.member]
    is_never_removed = missing.end == sets.window_end[missing.member]
    for_good: Booleans = is_never_removed & (last_reader < last_read)
    return for_good
