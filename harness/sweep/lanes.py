"""Runs tries side by side, as far as the machine has room.

The problem: a try mostly waits, so there should be more of them than cores. But how much it
computes is unknown, and on an overloaded machine tests time out.

The method: there is always room for one try on each core. Further ones begin one at a time, and
only while the queue of runnable threads is short and memory is left. Each result says whether the
machine was overloaded nevertheless, as by other programs.

The `Capacity` of hunts does not suit tries. It keeps a width for many seconds, whereas a try is
over in a few, and one that hangs may be followed by one that computes.
"""

import math
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait

from splitbrain.controller.background import in_background
from splitbrain.util.linux import IS_LINUX
from splitbrain.util.machine_load import Load, Sample, free_memory, sample

_POLL_S = 0.05
_SAMPLES_FOR_LOAD = 8
_SHORT_QUEUE = 1.5
"""Runnable threads for each core."""
_MOST_FOR_EACH_CORE = 12
_SPARE_BYTES = 1 << 30


class Lanes[T]:
    """Calls functions in threads. fixed_count: how many at a time, whatever the load."""

    def __init__(self, fixed_count: int | None) -> None:
        self._fixed_count = fixed_count
        self._samples: deque[Sample] = deque([sample()], maxlen=_SAMPLES_FOR_LOAD)
        self._running: dict[Future[T], list[Sample]] = {}
        self._last_start_s = -math.inf

    @property
    def running_count(self) -> int:
        return len(self._running)

    def has_room(self) -> bool:
        count = self.running_count
        if self._fixed_count is not None:
            return count < self._fixed_count
        if count == 0:
            return True
        if IS_LINUX and free_memory() < _SPARE_BYTES:
            return False
        processors = math.ceil(self._samples[-1].processors)
        if count < processors:
            return True
        # The load must have had time to show the try that began last.
        if self._samples[-1].at_s < self._last_start_s + _POLL_S * _SAMPLES_FOR_LOAD / 2:
            return False
        load = Load.of(self._samples)
        is_throttled = load.stalled > 0.1
        is_calm = IS_LINUX and load.queue < _SHORT_QUEUE and not is_throttled
        return is_calm and count < _MOST_FOR_EACH_CORE * processors

    def start(self, function: Callable[[], T]) -> None:
        self._last_start_s = time.monotonic()
        self._running[in_background(function, "try of a sweep")] = [self._samples[-1]]

    def collect(self) -> Iterator[tuple[T, bool]]:
        """Wait a moment. Yield each new result, and whether the machine was overloaded."""
        done = wait(self._running, _POLL_S, FIRST_COMPLETED).done
        self._samples.append(sample())
        for samples in self._running.values():
            samples.append(self._samples[-1])
        for future in done:
            is_overloaded = Load.of(self._running.pop(future)).is_starving
            yield future.result(), is_overloaded

    def drain(self) -> None:
        """Wait for all functions, and drop their results."""
        wait(self._running)
        self._running.clear()
