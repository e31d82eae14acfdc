"""Maps times to columns of a short line: one column for each event, with long gaps shortened.

Operations take milliseconds, but may lie seconds apart. On a true scale they would be invisible. So
each gap between two events gets a weight, which is its length unless it is far longer than the
others. Such a gap is "broken", like the axis of a chart. Columns are then shared by weight.

For example, events at 0, 1, 3 and 1003 ms have gaps of 1, 2 and 1000 ms. The last is broken, and
weighs only five times the next smaller one, so the weights are 1, 2 and 10. On a line of 23
columns, each gap gets a minimum of 3 plus its share of the other 13: the events are in the columns
0, 4, 9 and 22.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise

BREAK_FACTOR = 12
"""A gap longer than this multiple of the next smaller one is shortened, and marked."""

BROKEN_WEIGHT = 5
"""The length of a shortened gap, as a multiple of the next smaller one."""


@dataclass(frozen=True, slots=True)
class TimeScale:
    """The columns of events, in the order of the events."""

    times_ns: tuple[int, ...]
    """The times of the events, never decreasing."""
    columns: tuple[int, ...]
    """The columns of the events, increasing if there is space."""
    broken: tuple[bool, ...]
    """For each event but the last, whether the gap after it is shortened."""

    def column_at(self, time_ns: int) -> int:
        """Return the column of any time, interpolated between the events around it."""
        index = bisect_right(self.times_ns, time_ns) - 1
        if index < 0:
            return self.columns[0]
        if index >= len(self.times_ns) - 1:
            return self.columns[-1]
        begin = self.times_ns[index]
        end = self.times_ns[index + 1]
        share = (time_ns - begin) / (end - begin)
        left = self.columns[index]
        right = self.columns[index + 1]
        return left + round(share * (right - left))

    def break_columns(self) -> tuple[int, ...]:
        """Return the columns at which time is omitted: the middle of each shortened gap."""
        pairs = zip(self.columns, self.columns[1:], self.broken, strict=False)
        return tuple((left + right) // 2 for left, right, broken in pairs if broken)


def scale(times_ns: Sequence[int], span: int, splits: int = 0) -> TimeScale:
    """Distribute events over the columns 0 to span - 1, in the order of the sequence.

    Clocks may stand still or go back between two records; the order of the records counts.
    At most half of the gaps are shortened.

    splits: how many of `times_ns` are only marks, such as the end of a fault. A mark may split one
    long gap into two, so each allows one more gap to be shortened.
    """
    steady = list(accumulate(times_ns, max))
    gaps = [later - earlier for earlier, later in pairwise(steady)]
    weights, broken = _weights(gaps, (len(gaps) + splits) // 2)
    widths = _widths(weights, max(0, span - 1))
    columns = list(accumulate(widths, initial=0))
    return TimeScale(tuple(steady), tuple(columns[: len(steady)]), tuple(broken))


def _weights(gaps: Sequence[int], most_broken: int) -> tuple[list[float], list[bool]]:
    """Return the weight of each gap, and whether it is shortened.

    Go through the gaps from the longest down, to the first drop by more than `BREAK_FACTOR`. All
    gaps before that drop are shortened, provided that they are at most `most_broken`.
    """
    ordered = sorted((gap for gap in gaps if gap > 0), reverse=True)
    if not ordered:
        return [1.0] * len(gaps), [False] * len(gaps)

    for longer, shorter in list(pairwise(ordered))[:most_broken]:
        if longer > BREAK_FACTOR * shorter:
            broken_weight = float(BROKEN_WEIGHT * shorter)
            weights = [broken_weight if gap > shorter else float(gap) for gap in gaps]
            return weights, [gap > shorter for gap in gaps]
    return [float(gap) for gap in gaps], [False] * len(gaps)


def _widths(weights: Sequence[float], room: int) -> list[int]:
    """Distribute columns by weight, with a minimum width for each if there is space."""
    if not weights:
        return []

    # The minimum widths should take at most half of the room, so that proportions still show.
    least = next((size for size in (3, 2, 1) if size * len(weights) * 2 <= room), None)
    if least is None:
        least = min(1, room // len(weights))
    total = sum(weights)
    spare = room - least * len(weights)
    exact = [spare * weight / total for weight in weights]
    widths = [least + int(share) for share in exact]

    # Hand the columns that rounding down has left to the gaps with the largest remainders.
    left_over = room - sum(widths)
    by_remainder = sorted(range(len(weights)), key=lambda index: -(exact[index] % 1))
    for index in by_remainder[:left_over]:
        widths[index] += 1
    return widths
