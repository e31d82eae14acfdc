"""A clock that stands still in given pauses. Reading it takes a binary search, however many."""

from collections.abc import Iterable

import numpy as np

from splitbrain.core.columns import Booleans, Integers


class PausedClock:
    """pauses_ns: the start and the end of each pause. They must not overlap."""

    def __init__(self, pauses_ns: Iterable[tuple[int, int]]) -> None:
        # An empty pause before all times gives each time a latest pause.
        long_ago_ns = -(1 << 62)
        pauses = np.array([(long_ago_ns, long_ago_ns), *sorted(pauses_ns)], np.int64)
        self._starts_ns: Integers = pauses[:, 0].copy()
        self._ends_ns: Integers = pauses[:, 1].copy()
        self._totals_ns: Integers = np.cumsum(self._ends_ns - self._starts_ns)
        """For how long the clock has stood still by the end of each pause."""

    def read(self, times_ns: Integers) -> Integers:
        """Return these times less all the paused time before them."""
        latest = self._find_latest_pauses(times_ns)
        remaining_ns = np.maximum(self._ends_ns[latest] - times_ns, 0)
        paused_ns: Integers = self._totals_ns[latest] - remaining_ns
        return times_ns - paused_ns

    def is_paused(self, times_ns: Integers) -> Booleans:
        """Return which times lie inside a pause, and not on its edge."""
        return times_ns < self._ends_ns[self._find_latest_pauses(times_ns)]

    def _find_latest_pauses(self, times_ns: Integers) -> Integers:
        """Return for each time the index of the last pause that began before it."""
        return np.searchsorted(self._starts_ns, times_ns) - 1
