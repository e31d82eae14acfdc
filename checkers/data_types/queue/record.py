"""Extract what was enqueued and dequeued from a history of queues, and compare the two.

Comparing counts is Jepsen's total-queue: order does not matter. An element is lost if its enqueue
succeeded, it was never dequeued, and its queue was emptied afterwards. Each dequeue with an unknown
outcome may have taken one element. A *drain* dequeues until its queue is empty, so a drain with an
unknown outcome may have taken any number of elements.

There are three stages. `Record` numbers the elements and lists what happened to them.
`compare_counts` compares their counts. `build_timeline` prepares the times with which `queue.order`
checks their order. A *crashed* dequeue or drain is one that has an unknown outcome.

`Record` has the times of the history. `Timeline` has *stretched* times: each queue gets its own
range, its *window*, and the times are spread out so that a drain can take its elements one by one.
A drain that runs alone from 70 on and returns [a, b] takes a from 71 to 72 and b from 73 to 74, and
finds the queue empty from 75 on.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, cast

import numpy as np

from splitbrain.checkers.shared.numbering import compact_integers, number_values
from splitbrain.checkers.shared.positions import Columns, compute_positions
from splitbrain.core.arrays import split_by_label, take_or
from splitbrain.core.columns import (
    Booleans,
    Column,
    Integers,
    build_column,
)
from splitbrain.core.errors import CheckerError
from splitbrain.core.history import INFO_CODE, OK_CODE, OPEN, History
from splitbrain.core.value import Value

_TIME_LIMIT = 1 << 62
"""Stretched times must stay below this, so that they fit into 64 bits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Events(Columns):
    """Elements that were enqueued or dequeued, as parallel arrays. `take` selects from both."""

    row: Integers
    """The operation's row in the history. A drain's row occurs once for each of its elements."""
    element: Integers
    """The number of the element."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The queues of a history. Elements are numbered, one for each value of each key.

    begin, end: by row, when it began and ended. An unknown outcome ends at `OPEN`, after all else.
    """

    history: History
    begin: Integers
    end: Integers
    key: Integers
    """By row, the number of its queue."""
    key_limit: int
    element_limit: int
    """Both limits are exclusive upper bounds of the numbers of queues and elements."""
    enqueued: Events
    """Enqueues that took effect or may have."""
    failed_enqueues: Events
    """Enqueues that certainly did not take effect."""
    dequeued: Events
    """Dequeued elements; those of a drain follow each other in order."""
    found_empty_rows: Integers
    """Rows of dequeues that found their queue empty, and of successful drains."""
    crashed_rows: Integers
    """Rows of dequeues and drains with an unknown outcome, which may have taken elements."""
    enqueued_null_count: int
    """How often null was enqueued. It does not count as an element, since a dequeue from an empty
    queue returns it too."""

    @classmethod
    def of(cls, history: History) -> Record:
        """Number the elements of a history, and sort its operations by what they did.

        If a and b stand for the numbers of two elements:

            row 0  enqueue a     ok               enqueued:         (0, a)
            row 1  enqueue b     refused          failed_enqueues:  (1, b)
            row 2  dequeue       outcome unknown  crashed_rows:     2
            row 3  drain -> [a]  ok               dequeued:         (3, a), and found_empty_rows: 3
        """
        is_enqueue = history.is_f("enqueue")
        is_drain = history.is_f("drain")
        is_ok_removal = (history.outcome == OK_CODE) & ~is_enqueue
        enqueue_rows = np.flatnonzero(is_enqueue)
        dequeue_rows = np.flatnonzero(is_ok_removal & history.applied & ~is_drain)
        row_of_drained, drained = _flatten_drains(history, np.flatnonzero(is_ok_removal & is_drain))

        # Give equal values the same number, whether they were enqueued or dequeued. Null gets 0.
        # `singles` has one array of numbers for each of the three columns.
        numbered = number_values(
            [history.argument.take(enqueue_rows), history.result.take(dequeue_rows), drained]
        )
        enqueued_value, *taken_parts = numbered.singles
        taken_value = np.concatenate(taken_parts)
        taken_row = np.concatenate([dequeue_rows, row_of_drained])

        # Number the elements: equal values in different queues are different elements.
        # `compact_integers` renumbers integers with small ones, and also returns their limit.
        key_codes = history.key.codes().items.astype(np.int64)
        has_key = key_codes >= 0
        key, key_limit = compact_integers(key_codes, has_key)
        event_key = key[np.concatenate([enqueue_rows, taken_row])]
        key_and_value = event_key * numbered.limit + np.concatenate([enqueued_value, taken_value])
        element, element_count = compact_integers(
            key_and_value, np.ones(len(key_and_value), np.bool_)
        )
        enqueued = Events(row=enqueue_rows, element=element[: len(enqueue_rows)])
        dequeued = Events(row=taken_row, element=element[len(enqueue_rows) :])
        begin, end = compute_positions(history)

        # A dequeue found its queue empty if it returned null or was not applied.
        may_apply = history.may_take_effect[enqueue_rows]
        returned_null = taken_value == 0
        not_applied = np.flatnonzero(is_ok_removal & ~history.applied)
        enqueued_null = enqueued_value == 0
        found_nothing = taken_row[returned_null]
        if enqueued_null.any():
            # If null was enqueued in a queue, a dequeue that returned null may have taken that
            # value, so it does not prove that the queue was empty.
            ambiguous = np.isin(key[found_nothing], key[enqueue_rows[enqueued_null & may_apply]])
            found_nothing = found_nothing[~ambiguous]
        return cls(
            history=history,
            begin=begin,
            end=end,
            key=key,
            key_limit=key_limit,
            element_limit=element_count,
            enqueued=enqueued.take(may_apply & ~enqueued_null),
            failed_enqueues=enqueued.take(~may_apply & ~enqueued_null),
            dequeued=dequeued.take(~returned_null),
            found_empty_rows=np.unique(
                np.concatenate(
                    [not_applied, found_nothing, np.flatnonzero(is_ok_removal & is_drain)]
                )
            ),
            crashed_rows=np.flatnonzero((history.outcome == INFO_CODE) & ~is_enqueue),
            enqueued_null_count=int((enqueued_null & may_apply).sum()),
        )

    def look_up_value(self, element: int) -> Value:
        """Return the value that the number of an element stands for."""
        for events in (self.enqueued, self.failed_enqueues):
            matches = np.flatnonzero(events.element == element)
            if len(matches):
                return self.history.argument.value(int(events.row[matches[0]]))

        # Nobody enqueued the element, so look in the result of the operation that took it.
        at = int(np.flatnonzero(self.dequeued.element == element)[0])
        taken = self.history[int(self.dequeued.row[at])]
        if taken.f != "drain":
            return cast("Value", taken.result)
        first = int(np.flatnonzero(self.dequeued.row == self.dequeued.row[at])[0])
        return drained_elements(taken.result)[at - first]


def _flatten_drains(history: History, rows: Integers) -> tuple[Integers, Column]:
    """Return two parallel columns for all drained elements: the drain's row, and the value."""
    lists = [drained_elements(history.result.value(row)) for row in rows.tolist()]
    lengths = np.fromiter(map(len, lists), np.int64, len(lists))
    return np.repeat(rows, lengths), build_column([item for elements in lists for item in elements])


def drained_elements(result: Value) -> list[Value]:
    """Return the elements that a drain returned."""
    if isinstance(result, dict):
        result = result.get("#set")  # a set from one of Jepsen's EDN files
    return [item for item in result if item is not None] if isinstance(result, list) else []


@dataclass(frozen=True, slots=True)
class Lost:
    """Elements of one queue that were lost."""

    elements: Integers
    count: int
    """The number of lost elements. One that was enqueued twice counts as two."""
    unknown_dequeue_count: int
    """Number of dequeues with an unknown outcome, each of which may have taken one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Balance:
    """Elements by what is wrong with them."""

    key: Integers
    """By element, the number of its queue."""
    lost: Sequence[Lost]
    maybe_dequeued_count: int
    """Number of those never dequeued that a dequeue with an unknown outcome may have taken."""
    maybe_queued_count: int
    """Number of those never dequeued from a queue that is not known to have been emptied."""
    duplicated: Integers
    """Dequeued more often than enqueued."""
    dequeued_before_enqueue: Integers
    """Dequeued before they were enqueued, or never enqueued."""
    dequeued_despite_failure: Integers
    """Only enqueued by operations without effect."""
    enqueued_repeatedly: Integers
    """Enqueued several times."""
    stats: dict[str, Value]


def compare_counts(record: Record, emptied: Integers) -> Balance:
    """Compare the counts of each element. emptied: rows that left their queue empty."""
    history = record.history
    size = record.element_limit
    ok_enqueues = record.enqueued.take(history.took_effect[record.enqueued.row])

    # These arrays have one entry for each element. "Tried" includes unknown outcomes.
    tried_count, ok_count, taken_count, failed_count = (
        np.bincount(events.element, minlength=size)
        for events in (record.enqueued, ok_enqueues, record.dequeued, record.failed_enqueues)
    )
    key = np.zeros(size, np.int64)
    for events in (record.dequeued, record.failed_enqueues, record.enqueued):
        key[events.element] = record.key[events.row]
    is_failed = (tried_count == 0) & (failed_count > 0)
    is_early = _find_early_elements(record)
    is_duplicated = (taken_count > tried_count) & ~is_early  # never enqueued counts as early
    missing_count = np.maximum(ok_count - taken_count, 0)
    lost, maybe_dequeued_count, maybe_queued_count = _classify_missing(
        record, key, ok_enqueues, missing_count, emptied
    )
    return Balance(
        key=key,
        lost=lost,
        maybe_dequeued_count=maybe_dequeued_count,
        maybe_queued_count=maybe_queued_count,
        duplicated=np.flatnonzero(is_duplicated),
        dequeued_before_enqueue=np.flatnonzero(is_early & ~is_failed),
        dequeued_despite_failure=np.flatnonzero((taken_count > 0) & is_failed),
        enqueued_repeatedly=np.flatnonzero(tried_count > 1),
        stats={
            "attempted": int(history.is_f("enqueue").sum()),
            "acknowledged": len(ok_enqueues.row),
            "dequeued": len(record.dequeued.row),
            "lost": sum(item.count for item in lost),
            "unexpected": int((is_early | (is_failed & (taken_count > 0))).sum()),
            "duplicated": int(is_duplicated.sum()),
            # Elements that came out although the outcome of their enqueue was unknown.
            "recovered": int(((taken_count > 0) & (ok_count == 0) & (tried_count > 0)).sum()),
        },
    )


def _find_early_elements(record: Record) -> Booleans:
    """Return which elements were dequeued before any enqueue of them had begun."""
    begun = np.full(record.element_limit, OPEN)
    np.minimum.at(begun, record.enqueued.element, record.begin[record.enqueued.row])
    is_early = record.end[record.dequeued.row] < begun[record.dequeued.element]
    is_early_element = np.zeros(record.element_limit, np.bool_)
    is_early_element[record.dequeued.element[is_early]] = True
    return is_early_element


def _classify_missing(
    record: Record, key: Integers, ok_enqueues: Events, missing_count: Integers, emptied: Integers
) -> tuple[Sequence[Lost], int, int]:
    """Return `lost`, `maybe_dequeued_count` and `maybe_queued_count` for a `Balance`.

    missing_count: by element, how many of its successful enqueues have no dequeue.
    """
    never_taken = np.flatnonzero(missing_count)
    if not len(never_taken):
        return (), 0, 0
    history = record.history

    # An element can be lost only if its queue was emptied after its last enqueue had succeeded.
    acknowledged_at = np.zeros(record.element_limit, np.int64)
    np.maximum.at(acknowledged_at, ok_enqueues.element, record.end[ok_enqueues.row])
    emptied_at = np.full(record.key_limit, -1)
    np.maximum.at(emptied_at, record.key[emptied], record.begin[emptied])
    is_emptied = acknowledged_at[never_taken] < emptied_at[key[never_taken]]

    # By queue, count the elements that crashed operations may have taken: one for a dequeue, and
    # all for a drain. The queue has lost elements only if more than that are missing.
    crashes = np.bincount(record.key[record.crashed_rows], minlength=record.key_limit)
    drains = record.crashed_rows[history.is_f("drain")[record.crashed_rows]]
    crashes[record.key[drains]] = int(missing_count.sum())
    lost = []
    uncertain = 0
    left_behind = never_taken[is_emptied]
    for queue_elements in split_by_label(left_behind, key[left_behind]):
        count = int(missing_count[queue_elements].sum())
        first_element = queue_elements[0]
        queue = key[first_element]
        excusable = int(crashes[queue])
        if count > excusable:
            lost.append(Lost(queue_elements, count, excusable))
        else:
            uncertain += count
    return lost, uncertain, int(missing_count[never_taken[~is_emptied]].sum())


@dataclass(frozen=True, slots=True, kw_only=True)
class Spans(Columns):
    """Elements with the times of their enqueue and dequeue.

    Operations that never ended, and dequeues that never happened, have the time after all
    operations of the key.
    """

    element: Integers
    key: Integers
    enqueue_begin: Integers
    enqueue_end: Integers
    dequeue_begin: Integers
    dequeue_end: Integers
    dequeue_row: Integers
    """The row that dequeued the element, or -1."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Empties(Columns):
    """Dequeues that found nothing, and the ends of drains."""

    row: Integers
    key: Integers
    begin: Integers
    end: Integers


@dataclass(frozen=True, slots=True, kw_only=True)
class Timeline:
    """The events of queues that matter for their order."""

    spans: Spans
    empty: Empties
    crashed_begin: Integers
    """Times from which dequeues with an unknown outcome may have taken an element. A drain counts
    once for each element that it may have taken."""
    crashed_key: Integers
    concurrent_drains: Integers
    """Drains of any key that were concurrent with other operations, so that it is unknown when they
    took what they returned."""


def build_timeline(record: Record, keys: Booleans) -> Timeline:
    """Return the timeline of the queues that the mask `keys` selects.

    In these queues, each element must have been enqueued once, and dequeued at most once.
    """
    history = record.history
    times = _stretch_times(record)
    dequeues = _time_dequeues(record, times)
    spans = _build_spans(record, keys, times, dequeues)
    empty = record.found_empty_rows[keys[record.key[record.found_empty_rows]]]
    crashed = record.crashed_rows[keys[record.key[record.crashed_rows]]]

    # A crashed drain counts as one crashed dequeue for each element that never came out.
    remaining = np.bincount(spans.key[spans.dequeue_row < 0], minlength=record.key_limit)
    repeats = np.where(history.is_f("drain")[crashed], remaining[record.key[crashed]], 1)
    return Timeline(
        spans=spans,
        empty=Empties(
            row=empty,
            key=record.key[empty],
            begin=dequeues.empty_begin[empty],
            end=times.end[empty],
        ),
        crashed_begin=np.repeat(times.begin[crashed], repeats),
        crashed_key=np.repeat(record.key[crashed], repeats),
        concurrent_drains=dequeues.concurrent_drains,
    )


class _RowTimes(NamedTuple):
    """When each row began and ended, in stretched time."""

    begin: Integers
    end: Integers
    window_end: Integers
    """By queue, the time after all its operations."""


class _DequeueTimes(NamedTuple):
    """Between which stretched times each item of `Record.dequeued` was taken."""

    begin: Integers
    end: Integers
    empty_begin: Integers
    """By row, from when on it may have found its queue empty."""
    concurrent_drains: Integers


def _build_spans(
    record: Record, is_selected_key: Booleans, times: _RowTimes, dequeues: _DequeueTimes
) -> Spans:
    """Match each enqueue of some queues with the dequeue of its element."""
    enqueued = record.enqueued.take(is_selected_key[record.key[record.enqueued.row]])
    dequeue_by_element = np.full(record.element_limit, -1)
    dequeue_by_element[record.dequeued.element] = np.arange(len(record.dequeued.element))

    # An enqueue with an unknown outcome counts only if its element came out.
    came_out = dequeue_by_element[enqueued.element] >= 0
    enqueued = enqueued.take(came_out | record.history.took_effect[enqueued.row])
    dequeue = dequeue_by_element[enqueued.element]

    key = record.key[enqueued.row]
    window_end = times.window_end[key]
    dequeue_end = np.minimum(take_or(dequeues.end, dequeue, default=OPEN), window_end)
    return Spans(
        element=enqueued.element,
        key=key,
        enqueue_begin=times.begin[enqueued.row],
        # An enqueue has taken effect at the latest when its element has been dequeued.
        enqueue_end=np.minimum(times.end[enqueued.row], dequeue_end),
        dequeue_begin=np.minimum(take_or(dequeues.begin, dequeue, default=OPEN), window_end),
        dequeue_end=dequeue_end,
        dequeue_row=take_or(record.dequeued.row, dequeue, default=-1),
    )


def _stretch_times(record: Record) -> _RowTimes:
    # Stretch time by this factor: each element of the largest drain needs a start and an end, and
    # the drain needs a further moment at which it finds the queue empty.
    stretch = 2 * int(np.bincount(record.dequeued.row, minlength=1).max(initial=0)) + 3
    is_over = record.end != OPEN
    moment_count = int(max(record.begin.max(), record.end[is_over].max(initial=0))) + 1
    if moment_count * stretch * record.key_limit >= _TIME_LIMIT:
        message = f"{record.key_limit} queues, and drains of {stretch // 2} elements, are too many"
        raise CheckerError(message)

    window_length = moment_count * stretch
    window_start = record.key * window_length
    window_end = np.arange(1, record.key_limit + 1) * window_length - 1
    end = window_end[record.key]
    end[is_over] = window_start[is_over] + record.end[is_over] * stretch
    return _RowTimes(window_start + record.begin * stretch, end, window_end)


def _time_dequeues(record: Record, times: _RowTimes) -> _DequeueTimes:
    """Return between which times each dequeued element was taken.

    These are the start and end of its operation. Only the elements of a drain that ran alone get
    narrower intervals, one after the other.
    """
    row = record.dequeued.row
    begin = times.begin[row]
    end = times.end[row]
    drains = np.flatnonzero(record.history.is_f("drain") & record.history.took_effect)
    if not len(drains):
        return _DequeueTimes(begin, end, empty_begin=times.begin, concurrent_drains=drains)

    # A drain ran alone if no other operation on its queue began or ended during it.
    events_during = _count_events_during(drains, times)
    ran_alone = np.zeros(len(times.begin), np.bool_)
    ran_alone[drains[events_during == 0]] = True

    # Such a drain took its elements one after the other, and then found the queue empty.
    drained = np.flatnonzero(ran_alone[row])
    drain_row = row[drained]
    first_of_drain = np.searchsorted(drain_row, drain_row)
    index_in_result = np.arange(len(drained)) - first_of_drain
    begin[drained] = times.begin[drain_row] + 2 * index_in_result + 1
    end[drained] = begin[drained] + 1
    empty_begin = times.begin.copy()
    np.maximum.at(empty_begin, drain_row, end[drained] + 1)
    return _DequeueTimes(begin, end, empty_begin, concurrent_drains=drains[events_during > 0])


def _count_events_during(rows: Integers, times: _RowTimes) -> Integers:
    """Return how often another operation began or ended during each of these rows."""
    events = np.sort(np.concatenate([times.begin, times.end]))
    up_to_begin = np.searchsorted(events, times.begin[rows], "right")
    return np.searchsorted(events, times.end[rows]) - up_to_begin
