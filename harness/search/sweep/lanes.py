"""Runs tries side by side, as far as the machine has room.

The problem: a try mostly waits, so there should be more of them than cores. But how much it
computes is unknown, and on an overloaded machine tests time out.

The method: there is room for one try on each core, and `Capacity` allows more as in a hunt. Each
result says whether the machine was overloaded nevertheless, as by other programs.
"""

import math
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait

from splitbrain.engine.controller.background import in_background
from splitbrain.parallel.clusters.capacity import Capacity, Pace
from splitbrain.util.linux import IS_LINUX
from splitbrain.util.machine_load import Load, Sample, free_memory, sample

_POLL_S = 0.05
_PACE = Pace(
    quick_s=0.2,
    overload_s=0.2,
    steady_s=0.2,
    most_per_processor=12,
    largest_step=1,
    short_queue=1.5,
    long_queue=2,
)
"""A try is over in a few seconds, and one that hangs may be followed by one that computes. So the
width follows the load at once. Its steps are small, since every try computes when it begins."""
_BYTES_FOR_FIRST_TRY = 1 << 30
"""What each of the first tries may need, since none has been measured yet."""


class Lanes[T]:
    """Calls functions in threads. fixed_count: how many at a time, whatever the load."""

    def __init__(self, fixed_count: int | None) -> None:
        self._latest = sample()
        self._running: dict[Future[T], list[Sample]] = {}
        self._is_measured = IS_LINUX and fixed_count is None  # only Linux has the counters
        width = fixed_count or math.ceil(self._latest.processors)
        if self._is_measured:
            width = max(1, min(width, int(free_memory() / _BYTES_FOR_FIRST_TRY)))
        self._capacity = Capacity([free_memory()], _PACE, width)

    @property
    def running_count(self) -> int:
        return len(self._running)

    def has_room(self) -> bool:
        return self.running_count < self._capacity.width

    def start(self, function: Callable[[], T]) -> None:
        self._running[in_background(function, "try of a sweep")] = [self._latest]

    def collect(self) -> Iterator[tuple[T, bool]]:
        """Wait a moment. Yield each new result, and whether the machine was overloaded."""
        done = wait(self._running, _POLL_S, FIRST_COMPLETED).done
        self._latest = sample()
        if self._is_measured:
            self._capacity.measure(self._latest, [free_memory()], self.running_count)
        for samples in self._running.values():
            samples.append(self._latest)
        for future in done:
            is_overloaded = Load.of(self._running.pop(future)).is_starving
            yield future.result(), is_overloaded

    def drain(self) -> None:
        """Wait for all functions, and drop their results."""
        wait(self._running)
        self._running.clear()
