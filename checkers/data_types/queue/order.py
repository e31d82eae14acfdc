"""Check whether queues are linearizable as first-in-first-out queues.

If each value was enqueued once, two rules are sufficient: no element is overtaken by one that was
enqueued later, and no dequeue finds nothing while an element was certainly present all the time
(Henzinger, Sezgin and Vafeiadis, "Aspect-oriented linearizability proofs", CONCUR 2013; Bouajjani
et al., "On reducing linearizability to state reachability", ICALP 2015). Both take time n log n,
with all keys in one pass.

Dequeues with an unknown outcome need a further rule. An element that never came out may still be in
the queue, or such a dequeue may have taken it. The element has a *deadline*: it must be gone before
a later element is dequeued, and before its queue is found empty. A dequeue that began in time for
one deadline is also in time for all later ones, so counting is enough (Hall 1935): by each
deadline, at least as many such dequeues must have begun as elements must be gone.

A dequeue that found nothing saw an empty queue at some moment between its start and its end.
Whether a moment is possible does not depend on the moments of other such dequeues, because all
elements that must be gone by an earlier moment must also be gone by a later one. So each such
dequeue is checked separately, and the result is still exact.

In this module a "crashed" dequeue is one with an unknown outcome. `Spans` has the times of each
element's enqueue and dequeue, and `Empties` those of the operations that found a queue empty.

For example, a, b and c are enqueued one after the other, and only c comes out. Then a and b are
*remaining*, and the end of c's dequeue is the deadline of both. The queue is correct only if two
crashed dequeues began before that.

Each queue has its own range of times, so sorting by time also separates the queues. A remaining
element has the `dequeue_row` -1, and its dequeue has the last time of that range.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

import numpy as np

from splitbrain.checkers.data_types.queue.record import (
    Balance,
    Empties,
    Record,
    Spans,
    Timeline,
    build_timeline,
)
from splitbrain.core.arrays import compute_suffix_minima
from splitbrain.core.columns import Booleans, Integers

SHOWN = 5
"""Limit on the violations that are returned."""

_NO_DEADLINE = np.iinfo(np.int64).max


@dataclass(frozen=True, slots=True, kw_only=True)
class Violation:
    """A violation that no order of a queue explains."""

    row: int
    """The impossible dequeue or *drain*, an operation that dequeues until its queue is empty."""
    elements: tuple[int, ...]
    """The elements that must still have been in the queue, or were overtaken."""
    overtaking_element: int | None = None
    """The element that overtook them."""
    unknown_dequeue_count: int = 0
    """Number of dequeues with an unknown outcome that had begun, too few to have taken these
    elements."""


@dataclass(frozen=True, slots=True)
class FifoCheck:
    """Violations of the order of queues."""

    violations: Sequence[Violation]
    keys_with_repeats: Integers
    """Numbers of queues in which a value was enqueued twice, so that its dequeues are ambiguous.
    The rules of this module cannot decide these queues, which need a search for a valid order."""
    unsearchable_keys: Integers
    """The queues in `keys_with_repeats` whose drain overlapped other operations, so that a search
    cannot know when the drain took each element."""


def check_order(record: Record, totals: Balance) -> FifoCheck:
    """Check queues in which each element was enqueued once and dequeued at most once.

    record: the history's operations on queues. Each queue has a number, its key, below `key_limit`.
    totals: the elements that are wrong whatever the order, such as lost or duplicated ones.
        `totals.key` has the queue of each element.
    """
    has_wrong_counts = np.zeros(record.key_limit, np.bool_)
    is_repeated = np.zeros(record.key_limit, np.bool_)
    # The order is not checked in queues from which a wrong element came out.
    wrong_elements = np.concatenate(
        [totals.duplicated, totals.dequeued_before_enqueue, totals.dequeued_despite_failure]
    )
    has_wrong_counts[totals.key[wrong_elements]] = True
    is_repeated[totals.key[totals.enqueued_repeatedly]] = True

    times = build_timeline(record, ~(has_wrong_counts | is_repeated))
    concurrently_drained = record.key[times.concurrent_drains]

    # Violations that involve only lost elements are already reported as losses.
    lost = {int(element) for item in totals.lost for element in item.elements}
    violations = (
        item for item in _find_violations(record, times) if not lost.issuperset(item.elements)
    )
    return FifoCheck(
        violations=tuple(islice(violations, SHOWN)),
        keys_with_repeats=np.flatnonzero(is_repeated),
        unsearchable_keys=np.unique(concurrently_drained[is_repeated[concurrently_drained]]),
    )


def _find_violations(record: Record, times: Timeline) -> Iterator[Violation]:
    """Apply the rules. Queues from which crashed dequeues may have taken elements come last."""
    spans = times.spans
    empty = times.empty

    # A queue is uncertain if it has both a crashed dequeue and an element that never came out.
    is_uncertain = np.zeros(record.key_limit, np.bool_)
    has_remaining = np.zeros(record.key_limit, np.bool_)
    has_remaining[spans.key[spans.dequeue_row < 0]] = True
    is_uncertain[times.crashed_key] = True
    is_uncertain &= has_remaining
    in_uncertain_queue = is_uncertain[spans.key]

    # If a drain overlapped other operations, it is unknown when it took each element. But the order
    # within its result can still be checked.
    is_checked_drain = np.isin(record.key[times.concurrent_drains], spans.key)
    yield from _check_drain_order(record, spans, times.concurrent_drains[is_checked_drain])
    # Remaining elements of uncertain queues may be gone, so they are left to `_UncertainQueue`.
    yield from _find_overtaken(spans.take(~in_uncertain_queue | (spans.dequeue_row >= 0)))
    yield from _find_wrong_empties(
        spans.take(~in_uncertain_queue), empty.take(~is_uncertain[empty.key])
    )
    for key in np.flatnonzero(is_uncertain).tolist():
        crash_begins = times.crashed_begin[times.crashed_key == key]
        queue = _UncertainQueue(spans.take(spans.key == key), crash_begins)
        yield from queue.find_violations(empty.take(empty.key == key))


def _find_overtaken(spans: Spans) -> Iterator[Violation]:
    """Yield elements that were dequeued while earlier ones were still in the queue."""
    # For each element, find the latest start of a dequeue among the elements enqueued before it. If
    # its own dequeue had ended by then, it has overtaken one of them.
    by_enqueue_end = np.argsort(spans.enqueue_end, kind="stable")
    enqueue_end = spans.enqueue_end[by_enqueue_end]
    latest_dequeue = np.maximum.accumulate(spans.dequeue_begin[by_enqueue_end])
    last_earlier = np.searchsorted(enqueue_end, spans.enqueue_begin) - 1
    candidates = np.flatnonzero((last_earlier >= 0) & (spans.dequeue_row >= 0))
    came_out_early = spans.dequeue_end[candidates] < latest_dequeue[last_earlier[candidates]]
    overtaking = candidates[came_out_early]
    overtaking = overtaking[np.argsort(spans.dequeue_end[overtaking], kind="stable")]

    # The overtaken element is the one at which the running maximum reached that value.
    overtaken_dequeue = latest_dequeue[last_earlier[overtaking]]
    overtaken = by_enqueue_end[np.searchsorted(latest_dequeue, overtaken_dequeue)]

    # Every later element overtakes a lost one. Report only the first to do so.
    for victim, first in zip(*np.unique(overtaken, return_index=True), strict=True):
        yield Violation(
            row=int(spans.dequeue_row[overtaking[first]]),
            elements=(int(spans.element[victim]),),
            overtaking_element=int(spans.element[overtaking[first]]),
        )


def _check_drain_order(record: Record, spans: Spans, drains: Integers) -> Iterator[Violation]:
    """Yield elements that a drain returned in another order than they were enqueued."""
    span_by_element = np.full(record.element_limit, -1)
    span_by_element[spans.element] = np.arange(len(spans.element))
    for row in drains.tolist():
        taken = record.dequeued.element[record.dequeued.row == row]
        drained_spans = span_by_element[taken]
        if len(drained_spans) < 2:
            continue

        # An element came too early if one behind it in the drain was enqueued before it.
        first_end_from_here = compute_suffix_minima(spans.enqueue_end[drained_spans])
        early = np.flatnonzero(first_end_from_here[1:] < spans.enqueue_begin[drained_spans][:-1])
        if len(early):
            first = int(early[0])
            other = first + 1 + int(np.argmin(spans.enqueue_end[drained_spans][first + 1 :]))
            yield Violation(
                row=row, elements=(int(taken[other]),), overtaking_element=int(taken[first])
            )


@dataclass(frozen=True, slots=True)
class _Occupied:
    """Disjoint, sorted periods of time in which a queue certainly had an element."""

    begin: Integers
    end: Integers

    @classmethod
    def by(cls, spans: Spans) -> _Occupied:
        """Return the periods in which any of these elements was certainly in the queue."""
        begin, end = _compute_presence(spans)
        is_nonempty = begin < end
        order = np.argsort(begin[is_nonempty], kind="stable")
        begin = begin[is_nonempty][order]
        latest_end = np.maximum.accumulate(end[is_nonempty][order])
        if not len(begin):
            return cls(begin, begin)

        # Merge the periods that overlap.
        has_gap = begin[1:] > latest_end[:-1]
        return cls(begin[np.append(True, has_gap)], latest_end[np.append(has_gap, True)])

    def covers(self, begin: Integers, end: Integers) -> Booleans:
        """Return for each pair of `begin` and `end` whether it lies strictly inside a period."""
        if not len(self.begin):
            return np.zeros(len(begin), np.bool_)
        at = np.searchsorted(self.begin, begin) - 1
        return (at >= 0) & (self.end[at] > end)

    def covers_right_after(self, moments: Integers) -> Booleans:
        """Return for each moment whether a period has `begin <= moment < end`."""
        # `covers` compares strictly, so this tests `begin < moment + 1` and `moment < end`. Times
        # are integers, which makes the first test the same as `begin <= moment`.
        return self.covers(moments + 1, moments)


def _compute_presence(spans: Spans) -> tuple[Integers, Integers]:
    """Return from when until when each element was certainly in its queue, if ever."""
    present_from = np.minimum(spans.enqueue_end, spans.dequeue_end)
    present_until = np.maximum(spans.dequeue_begin, spans.enqueue_begin)
    return present_from, present_until


def _find_wrong_empties(spans: Spans, empty: Empties) -> Iterator[Violation]:
    """Yield operations that found a queue empty while it certainly had an element."""
    wrong = np.flatnonzero(_Occupied.by(spans).covers(empty.begin, empty.end))
    for number in wrong.tolist():
        begin = int(empty.begin[number])
        end = int(empty.end[number])
        yield Violation(row=int(empty.row[number]), elements=_choose_witnesses(spans, begin, end))


def _choose_witnesses(spans: Spans, begin: int, end: int) -> tuple[int, ...]:
    """Return a few elements, at least one of which was in the queue at any moment.

    They cover the time from `begin` to `end`. The choice is greedy: of the elements that are
    present, always take the one that stays longest.
    """
    present_from, present_until = _compute_presence(spans)
    witnesses = []
    now = begin
    while now <= end:
        best = int(np.argmax(np.where(present_from < now, present_until, -1)))
        witnesses.append(int(spans.element[best]))
        now = int(present_until[best])
    return tuple(witnesses)


class _UncertainQueue:
    """One queue whose remaining elements may have been taken by crashed dequeues."""

    def __init__(self, spans: Spans, crash_begins: Integers) -> None:
        self._crash_begins = np.sort(crash_begins)
        is_taken = spans.dequeue_row >= 0
        self._taken = spans.take(is_taken)
        self._remaining = spans.take(~is_taken)

        deadline = _compute_deadlines(self._remaining, self._taken)
        order = np.argsort(deadline, kind="stable")
        order = order[deadline[order] != _NO_DEADLINE]
        self._overtaken = self._remaining.take(order)
        """The remaining elements that have a deadline, sorted by it."""
        self._deadlines = deadline[order]
        self._crashes_before_deadline = np.searchsorted(self._crash_begins, self._deadlines)

    def find_violations(self, empty: Empties) -> Iterator[Violation]:
        if missed_deadline := self._find_missed_deadline():
            yield missed_deadline
            return

        # First report the empty results that the dequeued elements alone contradict.
        yield from _find_wrong_empties(self._taken, empty)
        occupied = _Occupied.by(self._taken)
        empty = empty.take(~occupied.covers(empty.begin, empty.end))

        # Any other one is wrong if the queue cannot have been empty at any moment during it.
        moments = self._find_empty_moments(occupied, empty)
        moments_within = np.searchsorted(moments, empty.end) - np.searchsorted(moments, empty.begin)
        for index in np.flatnonzero(moments_within == 0).tolist():
            end = int(empty.end[index])
            present = self._remaining.element[self._remaining.enqueue_end < end]
            yield Violation(
                row=int(empty.row[index]),
                elements=tuple(present.tolist()),
                unknown_dequeue_count=int(np.searchsorted(self._crash_begins, end)),
            )

    def _find_missed_deadline(self) -> Violation | None:
        """Return a violation if fewer than n crashed dequeues began before the n-th deadline."""
        crashes_needed = np.arange(1, len(self._deadlines) + 1)
        missed = np.flatnonzero(self._crashes_before_deadline < crashes_needed)
        if not len(missed):
            return None

        first_missed = int(missed[0])
        overtaking = np.flatnonzero(self._taken.dequeue_end == self._deadlines[first_missed])[0]
        return Violation(
            row=int(self._taken.dequeue_row[overtaking]),
            elements=tuple(self._overtaken.element[: first_missed + 1].tolist()),
            overtaking_element=int(self._taken.element[overtaking]),
            unknown_dequeue_count=int(self._crashes_before_deadline[first_missed]),
        )

    def _find_empty_moments(self, occupied: _Occupied, empty: Empties) -> Integers:
        """Return, in order, the moments right after which the queue may have been empty.

        It is enough to try the moments at which the queue becomes able or unable to be empty, and
        the start of each operation that found it empty.
        """
        events = [self._remaining.enqueue_end, self._crash_begins, self._deadlines]
        before_all = np.array([-1])
        changes = np.unique(np.concatenate([before_all, *events]))
        moments = np.unique(np.concatenate([changes, occupied.begin, occupied.end, empty.begin]))

        last_change = np.searchsorted(changes, moments, "right") - 1
        can_remaining_be_gone = self._can_crashes_take_all(changes)[last_change]
        return moments[can_remaining_be_gone & ~occupied.covers_right_after(moments)]

    def _can_crashes_take_all(self, moments: Integers) -> Booleans:
        """Return whether all remaining elements can be gone right after each moment."""
        enqueued_count = np.searchsorted(np.sort(self._remaining.enqueue_end), moments, "right")
        crash_count = np.searchsorted(self._crash_begins, moments, "right")
        is_possible: Booleans = enqueued_count <= crash_count

        # Emptying the queue uses up crashed dequeues. Enough must be left for the elements that
        # are enqueued afterwards, by each later deadline.
        for index in np.flatnonzero(is_possible).tolist():
            moment = moments[index]
            is_later = self._deadlines > moment
            enqueued_later_count = np.cumsum(self._overtaken.enqueue_end > moment)
            needed = enqueued_count[index] + enqueued_later_count[is_later]
            is_possible[index] = bool((needed <= self._crashes_before_deadline[is_later]).all())
        return is_possible


def _compute_deadlines(remaining: Spans, taken: Spans) -> Integers:
    """Return by when each element must be gone, since a later one was dequeued."""
    order = np.argsort(taken.enqueue_begin, kind="stable")
    ends = np.append(taken.dequeue_end[order], _NO_DEADLINE)
    earliest = compute_suffix_minima(ends)
    return earliest[np.searchsorted(taken.enqueue_begin[order], remaining.enqueue_end)]
