"""Check reads of counters against bounds, the sums of concurrent changes, and each other.

A read returns at least what an earlier one returned, plus the increases that certainly lie between
the two, minus the decreases that may lie there; and vice versa for the upper bound. Each counter
begins with a read of 0. So reads are also compared with each other, while Jepsen's counter checker
compares each only with the beginning.

A read within its bounds has seen all changes that had ended before it, and some of those that had
begun. If there are few of the latter, all their sums are tried. In any case, each sum is a multiple
of the greatest common divisor of all amounts.

A change is an increment or a decrement. `Reads` and `Changes` are parallel arrays, whose `begun`
and `ended` are *moments*: times that are shifted so that each key has its own range, or *window*.
If key 0 has the moments 0 to 99, key 1 has 100 to 199. So one sorted array serves all keys. A
change with an unknown outcome has `took_effect` false, and ends at the end of its window.

For example, a read returns 5, then an increment by 2 succeeds, and then a second read overlaps with
a decrement by 1. If there are no other open changes, its bounds are 6 and 7.

There are three independent checks: `compute_bounds`, `are_impossible_sums`, and `find_low_reads`
for counters that only go up by 1. Reads and changes are identified by their index in `Reads` or
`Changes`. Only a *row* is an index in the history. An array "by read" has one element for each
read.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from heapq import heappop, heappush, heappushpop

import numpy as np

from splitbrain.checkers.data_types.counter.tally import Changes, Reads, Tally
from splitbrain.checkers.shared.positions import KeyWindows
from splitbrain.core.arrays import accumulate_maximum, compute_suffix_minima
from splitbrain.core.columns import Booleans, Integers

NO_EARLIER_READ = -1
"""Stands for the beginning, before all reads of a key."""

MAX_UNCERTAIN_CHANGES = 64
"""With more concurrent changes than this, only the bounds of a read are checked."""
_MAX_SUM_BITS = 1 << 16
"""If the amounts add up to less than this, their subset sums are kept as bits of an integer."""
_MAX_LARGE_AMOUNTS = 12
"""Up to this many amounts are tried however large they are: 2**12 sums."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bounds:
    """Bounds of reads.

    low, high: by read.
    read_proving_low, read_proving_high: the read that proves each bound, or `NO_EARLIER_READ`.
    """

    low: Integers
    read_proving_low: Integers
    high: Integers
    read_proving_high: Integers

    def are_exceeded_by(self, value: Integers, slack: Integers | int = 0) -> Booleans:
        """Return which of these values lie outside their bounds by more than the slack."""
        return (value < self.low - slack) | (value > self.high + slack)


def compute_bounds(counters: Tally, is_volatile: Booleans, is_checked_alone: Booleans) -> Bounds:
    """Return the bounds of all reads.

    is_volatile: by read, whether the counter may have been reset at any time before it.
    is_checked_alone: by read, whether its value must not narrow the bounds of later reads.
    """
    low, read_proving_low = _find_lower_bounds(counters, is_volatile, is_checked_alone, 1)
    high, read_proving_high = _find_lower_bounds(counters, is_volatile, is_checked_alone, -1)
    return Bounds(
        low=low, read_proving_low=read_proving_low, high=-high, read_proving_high=read_proving_high
    )


def _find_lower_bounds(
    counters: Tally, is_volatile: Booleans, is_checked_alone: Booleans, sign: int
) -> tuple[Integers, Integers]:
    """Return the lower bound of each read, and the earlier read that proves it.

    sign: -1 negates all numbers, which gives the upper bound.
    """
    reads = counters.reads
    changes = counters.changes
    value = sign * reads.value
    amount = sign * changes.amount
    window_start = counters.windows.first(reads.key)

    # The smallest possible change since the beginning: only the increases that succeeded before the
    # read began, and every decrease that began before it ended.
    is_increase = amount > 0
    is_decrease = amount < 0
    increases_ended = _Sums.of(is_increase & changes.took_effect, changes.ended, amount)
    increases_begun = _Sums.of(is_increase & changes.took_effect, changes.begun, amount)
    decreases_ended = _Sums.of(is_decrease & changes.took_effect, changes.ended, -amount)
    decreases_begun = _Sums.of(is_decrease, changes.begun, -amount)
    gained = np.where(is_volatile, 0, increases_ended.between(window_start, reads.begun))
    lost = decreases_begun.between(window_start, reads.ended)
    from_beginning = gained - lost

    # An earlier read can raise this bound, unless it is out of bounds itself. Its value plus the
    # decreases that it must have seen is an amount that the counter had certainly gained by then.
    usable = np.flatnonzero(~is_volatile & ~is_checked_alone & (value >= from_beginning))
    proved_gain = value + decreases_ended.between(window_start, reads.begun)
    best_gain, gain_read = find_best_earlier_reads(reads, usable, proved_gain[usable], start=0)
    from_gain = best_gain - lost

    # `from_gain` ignores the increases after the earlier read. So also take that read's surplus:
    # the part of its gain that successful increases cannot explain. For example, it returned 5 when
    # successful increases of only 3 had begun. The other 2 came from increases with an unknown
    # outcome, which `gained` does not count, so all later lower bounds rise by 2.
    surplus = proved_gain - increases_begun.between(window_start, reads.ended)
    best_surplus, surplus_read = find_best_earlier_reads(reads, usable, surplus[usable], start=0)
    from_surplus = from_beginning + best_surplus

    bound = np.maximum(from_surplus, from_gain)
    proving_read = np.where(from_gain > from_surplus, gain_read, surplus_read)
    lower_bound = np.where(is_volatile, from_beginning, bound)
    return lower_bound, np.where(is_volatile, NO_EARLIER_READ, proving_read)


@dataclass(frozen=True, slots=True)
class _Sums:
    """Running sums of amounts."""

    moments: Integers
    """The moments of the changes, sorted."""
    sums: Integers
    """`sums[n]` is the total amount of the first n of these changes."""

    @classmethod
    def of(cls, which: Booleans, when: Integers, amount: Integers) -> _Sums:
        selected = np.flatnonzero(which)
        selected = selected[np.argsort(when[selected], kind="stable")]
        return cls(when[selected], np.concatenate([[0], np.cumsum(amount[selected])]))

    def between(self, first: Integers, last: Integers) -> Integers:
        """Return the sum of the amounts from each `first` moment until before its `last`."""
        begin = np.searchsorted(self.moments, first)
        end = np.searchsorted(self.moments, last)
        return self.sums[end] - self.sums[begin]


def find_best_earlier_reads(
    reads: Reads, which: Integers, score: Integers, start: int | None = None
) -> tuple[Integers, Integers]:
    """Return for each read the greatest score of an earlier read of its key, and that read.

    A read is earlier if it ended before the other began. If three reads follow each other with the
    scores 5, 2 and 7, and `start` is 0, the greatest earlier scores are 0, 5 and 5.

    which: the reads that count.
    score: their scores.
    start: the score of the beginning, which is returned with `NO_EARLIER_READ` if no earlier read
    exceeds it. With None, `NO_EARLIER_READ` means that there is no earlier read, and the returned
    score is arbitrary.
    """
    by_end = np.argsort(reads.ended[which], kind="stable")
    candidates = which[by_end]
    all_scores = score if start is None else np.append(score, start)
    score_by_rank = np.unique(all_scores) if len(all_scores) else np.zeros(1, np.int64)
    start_rank = -1 if start is None else int(np.searchsorted(score_by_rank, start))

    # Replace each score by its rank, and shift the ranks of each key above those of the previous
    # key, so that one running maximum serves all keys. If a read has no earlier read of its own
    # key, its maximum comes from an earlier key, and is negative once the shift is subtracted.
    shift = reads.key * len(score_by_rank)
    shifted_rank = shift[candidates] + np.searchsorted(score_by_rank, score[by_end])
    maximum, read_with_maximum = _find_prefix_maxima(shifted_rank, candidates)

    earlier_count = np.searchsorted(reads.ended[candidates], reads.begun)
    best_rank = maximum[earlier_count] - shift
    is_start = best_rank <= start_rank
    best_rank[is_start] = max(start_rank, 0)
    best_read = np.where(is_start, NO_EARLIER_READ, read_with_maximum[earlier_count])
    return score_by_rank[best_rank], best_read


def _find_prefix_maxima(values: Integers, reads: Integers) -> tuple[Integers, Integers]:
    """Return for each n the maximum of the first n values, and the last of the reads that has it.

    For n = 0 these are -1 and `NO_EARLIER_READ`.
    """
    maximum, index_of_maximum = accumulate_maximum(values)
    return np.append(-1, maximum), np.append(NO_EARLIER_READ, reads[index_of_maximum])


def are_impossible_sums(reads: Reads, changes: Changes, windows: KeyWindows) -> Booleans:
    """Return which reads have a value that no combination of the changes adds up to.

    A change is *certain* for a read if it had succeeded before the read began. It is *uncertain* if
    the read may or may not have seen it. Amounts must be whole numbers.
    """
    is_impossible = np.zeros(len(reads.row), np.bool_)
    if not len(reads.row) or not len(changes.row):
        return is_impossible

    is_impossible |= _are_not_multiples(reads, changes)

    # What the certain changes do not explain must be the sum of some uncertain ones.
    start = windows.first(reads.key)
    ones = np.ones(len(changes.row), np.int64)
    possible_count = _Sums.of(ones > 0, changes.begun, ones).between(start, reads.ended)
    certain_count = _Sums.of(changes.took_effect, changes.ended, ones).between(start, reads.begun)
    uncertain_count = possible_count - certain_count
    certain_sums = _Sums.of(changes.took_effect, changes.ended, changes.amount)
    remainder = reads.value - certain_sums.between(start, reads.begun)
    candidates = np.flatnonzero(
        ~is_impossible & (remainder != 0) & (uncertain_count <= MAX_UNCERTAIN_CHANGES)
    )
    for read, amounts in _uncertain_amounts(reads, changes, candidates):
        is_impossible[read] = not _is_sum(amounts, int(remainder[read]))
    return is_impossible


def _are_not_multiples(reads: Reads, changes: Changes) -> Booleans:
    """Return which values are no multiple of the greatest common divisor of their key's amounts."""
    key_count = int(max(reads.key.max(), changes.key.max())) + 1
    divisor = np.zeros(key_count, changes.amount.dtype)
    np.gcd.at(divisor, changes.key, changes.amount)
    divisor[divisor == 0] = 1
    has_remainder: Booleans = reads.value % divisor[reads.key] != 0
    return has_remainder


def _uncertain_amounts(
    reads: Reads, changes: Changes, which: Integers
) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield each of these reads with the sorted amounts that it may or may not have seen."""
    by_start = np.flatnonzero(np.isin(changes.key, np.unique(reads.key[which])))
    by_start = by_start[np.argsort(changes.begun[by_start], kind="stable")]
    amounts = changes.amount[by_start].tolist()
    begun = changes.begun[by_start]

    # Count the changes that had begun, and ended, by the start and the end of each read.
    begun_at_starts = np.searchsorted(begun, reads.begun[which])
    begun_at_ends = np.searchsorted(begun, reads.ended[which]).tolist()
    end_order = np.argsort(changes.ended[by_start], kind="stable")
    ended_at_starts = np.searchsorted(
        changes.ended[by_start][end_order], reads.begun[which]
    ).tolist()
    by_end = end_order.tolist()

    # Sweep over the reads. `open_amounts` has the changes that are under way when one begins.
    open_amounts = {}
    added = 0
    removed = 0
    for read, begun_at_start, begun_at_end, ended_at_start in zip(
        which.tolist(), begun_at_starts.tolist(), begun_at_ends, ended_at_starts, strict=True
    ):
        for index in range(added, begun_at_start):
            open_amounts[index] = amounts[index]
        for index in by_end[removed:ended_at_start]:
            del open_amounts[index]
        added = begun_at_start
        removed = ended_at_start
        yield read, tuple(sorted([*open_amounts.values(), *amounts[begun_at_start:begun_at_end]]))


@lru_cache(maxsize=4096)
def _is_sum(amounts: tuple[int, ...], wanted: int) -> bool:
    """Return whether a subset of these amounts has this sum; True if trying takes too long."""
    # Start from the sum of all negative amounts. Leaving one out adds its absolute value.
    wanted -= sum(item for item in amounts if item < 0)
    sizes = [abs(item) for item in amounts]
    if not 0 <= wanted <= sum(sizes):
        return False

    if sum(sizes) < _MAX_SUM_BITS:
        reached = 1  # bit n is set if a subset has the sum n
        for size in sizes:
            reached |= reached << size
        return bool(reached >> wanted & 1)

    if len(sizes) > _MAX_LARGE_AMOUNTS:
        return True
    sums = {0}
    for size in sizes:
        sums |= {item + size for item in sums}
    return wanted in sums


@dataclass(frozen=True, slots=True)
class LowRead:
    """A read that returned too little, given an earlier read and the increments between them.

    read, earlier, between: rows of the history. `between` has increments.
    """

    read: int
    earlier: int
    between: Integers


def find_low_reads(reads: Reads, changes: Changes) -> Iterator[LowRead]:
    """Yield one `LowRead` for each key that has any. All changes must be increments by 1.

    This decides whether some total order explains the reads. Reads within their bounds are ordered
    by their values; a position is the group of all reads of one key with the same value. The number
    of increments between two positions is the difference of their values. It does not matter which
    increments these are, but time gives each an earliest and a latest position. Taking those with
    the earliest deadline first is optimal: the history is linearizable exactly if this leaves no
    increment after its latest position.

    For example, a read returns 1, two increments then begin and succeed, and a later read returns
    2. Neither increment can be placed before the first read, and both must be placed before the
    second. But there is room for only 2 - 1 = 1 of them, so the second read is too low.
    """
    if not len(reads.row):
        return

    positions = _Positions.of(reads)
    # Placing an increment at a position means that the reads there are the first to see it. It
    # cannot be seen by a read that ended before it began, which gives `earliest`. It must be seen
    # by a read that began after it ended, which gives `latest`, its deadline.
    earliest = np.searchsorted(positions.first_end, changes.begun)
    latest = np.searchsorted(positions.last_start, changes.ended)

    def prove(position: int) -> LowRead:
        key = int(positions.key[position])
        return _prove_low_read(reads, changes, key, int(positions.last_start[position]))

    # Two violations need no schedule: reads that are out of order, and an increment that has no
    # position because it lies between two reads of one value.
    is_after_greater = positions.last_start[:-1] > positions.first_end[1:]
    out_of_order = np.flatnonzero(is_after_greater & ~positions.starts_key[1:])
    wrong_positions = np.concatenate([out_of_order, latest[earliest > latest]])
    broken_keys, first_of_key = np.unique(positions.key[wrong_positions], return_index=True)
    yield from map(prove, wrong_positions[first_of_key].tolist())

    # Schedule the increments of the other keys. Those after all reads of their key do not matter.
    steps = np.where(np.isin(positions.key, broken_keys), 0, positions.steps)
    key_end = np.searchsorted(positions.key, changes.key, side="right")
    is_scheduled = (earliest < key_end) & ~np.isin(changes.key, broken_keys)
    missed = _find_missed_deadlines(
        steps, positions.starts_key, earliest[is_scheduled], latest[is_scheduled]
    )
    yield from map(prove, missed)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Positions:
    """The groups of reads that have the same key and value, sorted by both."""

    key: Integers
    starts_key: Booleans
    steps: Integers
    """How many increments lie between the key's previous position, or 0, and this one."""
    first_end: Integers
    """The first end of a read at this position or a later one."""
    last_start: Integers
    """The last start of a read at this position or an earlier one."""

    @classmethod
    def of(cls, reads: Reads) -> _Positions:
        order = np.lexsort((reads.value, reads.key))
        differs = (np.diff(reads.key[order]) != 0) | (np.diff(reads.value[order]) != 0)
        group_starts = np.flatnonzero(np.append(True, differs))
        first_end_in_group = np.minimum.reduceat(reads.ended[order], group_starts)
        last_start_in_group = np.maximum.reduceat(reads.begun[order], group_starts)

        key = reads.key[order[group_starts]]
        value = reads.value[order[group_starts]]
        starts_key = np.append(True, np.diff(key) != 0)
        return cls(
            key=key,
            starts_key=starts_key,
            steps=np.where(starts_key, value, np.diff(value, prepend=0)),
            first_end=compute_suffix_minima(first_end_in_group),
            last_start=np.maximum.accumulate(last_start_in_group),
        )


def _find_missed_deadlines(
    steps: Integers, is_first: Booleans, earliest: Integers, latest: Integers
) -> Iterator[int]:
    """Yield for each key the first position at which an increment has missed its deadline.

    steps, is_first: by position, how many increments it takes, and whether it starts a key.
    earliest, latest: by increment, the positions that may take it.
    """
    # The increments that become available at each position are a range of `deadlines`.
    order = np.argsort(earliest, kind="stable")
    borders = np.searchsorted(earliest[order], np.arange(len(steps) + 1))
    deadlines = latest[order].tolist()
    range_begins = borders[:-1].tolist()
    range_ends = borders[1:].tolist()

    # A heap with the deadlines of the increments that are available but not yet placed.
    waiting: list[int] = []
    is_key_reported = False
    for position, (count, starts_key, begin, end) in enumerate(
        zip(steps.tolist(), is_first.tolist(), range_begins, range_ends, strict=True)
    ):
        if starts_key:
            waiting = []
            is_key_reported = False
        if is_key_reported:
            continue
        if count == 1 and end == begin + 1:  # the common case, in half the time
            heappushpop(waiting, deadlines[begin])
        else:
            for deadline in deadlines[begin:end]:
                heappush(waiting, deadline)
            for _ in range(count):
                heappop(waiting)
        if waiting and waiting[0] <= position:
            is_key_reported = True
            yield position


def _prove_low_read(reads: Reads, changes: Changes, key: int, begun: int) -> LowRead:
    """Return the proof that a read returned too little. begun: when that read began.

    The proof uses the last earlier read whose value, plus the increments in between, is greater.
    """
    read = int(np.flatnonzero(reads.begun == begun)[0])
    completed = np.flatnonzero(changes.took_effect & (changes.key == key) & (changes.ended < begun))
    starts = np.sort(changes.begun[completed])
    earlier_reads = np.flatnonzero((reads.key == key) & (reads.ended < begun))
    increments_since = len(completed) - np.searchsorted(starts, reads.ended[earlier_reads])
    lower_bound = reads.value[earlier_reads] + increments_since
    earlier_reads = earlier_reads[lower_bound > reads.value[read]]
    earlier = int(earlier_reads[np.argmax(reads.ended[earlier_reads])])
    between = completed[changes.begun[completed] > reads.ended[earlier]]
    return LowRead(int(reads.row[read]), int(reads.row[earlier]), changes.row[between])
