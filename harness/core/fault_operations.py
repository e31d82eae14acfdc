"""Finds the operations that ran during faults, as `FaultWindow` defines that time.

A long run has thousands of faults and millions of operations. So the windows are merged into
disjoint periods, and each operation finds its period by binary search.
"""

from collections.abc import Iterable

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.history import History

_NEVER_NS = int(np.iinfo(np.int64).max)
_ROWS_AT_ONCE = 1 << 16
"""Limits the memory for intermediate arrays."""


def during_faults(
    history: History, faults: Iterable[FaultLife], *, entirely: bool = False
) -> Booleans:
    """Return for each operation whether it was under way during any of these faults.

    The result selects rows of `history.frame()`. An operation that never ended counts only at its
    start. entirely: require that it ran during faults from its start to its end.
    """
    is_during = np.zeros(len(history), np.bool_)
    periods = merge_windows(faults)
    if not periods:
        return is_during

    # An operation after the last period finds the extra entry, a period that never starts.
    period_starts = np.array([start_ns for start_ns, _ in periods] + [_NEVER_NS])
    period_ends = np.array([end_ns for _, end_ns in periods])

    def find_period_starts(times_ns: Integers) -> Integers:
        """Return for each time the start of the period that it lies in, or else of the next one."""
        starts_ns: Integers = period_starts[np.searchsorted(period_ends, times_ns)]
        return starts_ns

    for first_row in range(0, len(history), _ROWS_AT_ONCE):
        rows = slice(first_row, first_row + _ROWS_AT_ONCE)
        starts = history.start_ns[rows]
        ends = np.where(history.end_ns.present[rows], history.end_ns.items[rows], starts)
        if entirely:
            # The operation must end in a period that had begun by the operation's start.
            is_during[rows] = find_period_starts(ends) <= starts
        else:
            # The operation must start in a period, or last until the next one begins.
            is_during[rows] = find_period_starts(starts) <= ends
    return is_during


def merge_windows(faults: Iterable[FaultLife]) -> list[tuple[int, int]]:
    """Return the start and end of each period with at least one fault, in order of time."""
    windows = [fault.window for fault in faults if fault.window is not None]
    windows.sort(key=lambda window: window.start_ns)

    periods: list[tuple[int, int]] = []
    for window in windows:
        start_ns = window.start_ns
        end_ns = _NEVER_NS if window.end_ns is None else window.end_ns
        overlaps_previous = bool(periods) and start_ns <= periods[-1][1]
        if overlaps_previous:
            start_ns, earlier_end_ns = periods.pop()
            end_ns = max(end_ns, earlier_end_ns)
        periods.append((start_ns, end_ns))
    return periods
