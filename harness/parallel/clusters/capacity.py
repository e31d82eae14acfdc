"""Chooses how many clusters a machine runs at once, from what the running ones use.

The width is that number. It grows by as many clusters as would fit into the free processor time and
memory, if each used as much as the running ones. It falls by a quarter when memory is short, or
when the processors have been overloaded for a while. Hunts and sweeps differ only in their `Pace`.

A hunt begins with one cluster. More would not help: their runs would be planned before the first
one has shown how the system works, and would delay that run. See benchmarks/blind/README.md.
"""

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.util.machine_load import Load, Sample

OVERLOAD_WAITING_SHARE = 0.98
"""Clusters are removed if processes wait for this share of the time. It is high, so that one heavy
run costs no cluster."""
NEEDED_FREE_SHARE = 0.4
"""A cluster is added if this share of the processor time that it needs is free."""
THROTTLED_SHARE = 0.1
"""If processes stall for more of the time, a short queue is no sign of room."""
MEMORY_RESERVE_SHARE = 0.15
"""The share of the memory that stays free."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """How quickly and how far the width follows the load. The defaults suit runs of a hunt."""

    quick_s: float = 3.0
    """How long the load is measured before clusters are added."""
    overload_s: float = 20.0
    """How long the load is measured before clusters are removed."""
    steady_s: float = 30.0
    """Replaces `quick_s` once clusters have been removed. Older samples are forgotten."""
    most_per_processor: int = 5
    """The most clusters for each processor: a light one needs about a fifth of it."""
    largest_step: float = math.inf
    """The most clusters that are added at once."""
    short_queue: float = 0.0
    """Busy processors still have room while each has fewer runnable threads than this."""
    long_queue: float = math.inf
    """With more runnable threads than this, a processor is overloaded before they starve."""


@dataclass(slots=True)
class Capacity:
    """The width of one machine, and the recent samples of its load at that width."""

    at_first: Sequence[float]
    """The free bytes of each kind of memory before the first cluster was started."""
    pace: Pace = field(default_factory=Pace)
    first_width: int = 1
    """Only a lack of memory leads to a smaller width."""
    width: int = field(init=False)
    _samples: deque[Sample] = field(default_factory=deque)
    _has_fallen: bool = False

    def __post_init__(self) -> None:
        self.width = self.first_width

    def measure(self, now: Sample, free: Sequence[float], clusters: int) -> None:
        """Add a sample of the machine's load, and adjust the width.

        free: the free bytes of each kind of memory. clusters: how many busy clusters have reached
        the main phase of a run. Until all have, samples are not typical, and are discarded.
        """
        if clusters != self.width:
            self._samples.clear()
            return
        self._samples.append(now)
        load = Load.of(self._samples)
        span_s = now.at_s - self._samples[0].at_s
        if span_s > self.pace.steady_s:
            self._samples.popleft()

        room_in_memory = self._estimate_room_in_memory(free)
        has_long_overload = span_s >= self.pace.overload_s and self._is_overloaded(load)
        wait_before_growing_s = self.pace.steady_s if self._has_fallen else self.pace.quick_s
        least_width = 1 if room_in_memory < 0 else self.first_width
        if self.width > least_width and (room_in_memory < 0 or has_long_overload):
            self.width = max(least_width, self.width * 3 // 4)
            self._has_fallen = True
        elif span_s >= wait_before_growing_s and not load.is_starving:
            room_on_processors = self._estimate_room_on_processors(load, now.processors)
            self.width += max(0, int(min(room_on_processors, room_in_memory)))

        has_changed = self.width != clusters
        if has_changed:
            self._samples.clear()

    def _estimate_room_in_memory(self, free: Sequence[float]) -> float:
        """Return how many more clusters fit into memory; negative if the reserve is in use."""
        estimates = []
        for free_at_first, free_now in zip(self.at_first, free, strict=True):
            available = free_now - MEMORY_RESERVE_SHARE * free_at_first
            used_per_cluster = (free_at_first - free_now) / self.width

            # Allow twice the current use, since a later run may need more.
            estimates.append(available / max(1.0, 2 * used_per_cluster))
        return min(estimates)

    def _estimate_room_on_processors(self, load: Load, processors: float) -> float:
        """Return how many clusters the processors allow us to add now, before rounding down."""
        # A cluster is assumed to use at most two processors. The rest is other programs' load.
        share_per_cluster = max(1e-3, min(load.busy / self.width, 2 / processors))
        queue_room = 0.0 if load.stalled > THROTTLED_SHARE else self.pace.short_queue - load.queue
        fitting = max(1 - load.busy, queue_room) / share_per_cluster

        # The last cluster need only fit in part: room for 1.4 clusters counts as room for 2.
        fitting_in_part = fitting + 1 - NEEDED_FREE_SHARE

        # One step at most triples the width.
        largest_width = min(3 * self.width, self.pace.most_per_processor * processors)
        return min(fitting_in_part, self.pace.largest_step, largest_width - self.width)

    def _is_overloaded(self, load: Load) -> bool:
        is_crowded = load.is_starving or load.queue > self.pace.long_queue
        return is_crowded and max(load.waiting, load.stalled) > OVERLOAD_WAITING_SHARE
