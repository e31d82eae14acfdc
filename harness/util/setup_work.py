"""Tracks slow work whose result is kept, such as installing packages or reading symbols.

That work can take minutes, and happens in the middle of whichever run needs it first. A hunt stops
its clock meanwhile, so that the first hunt on a machine tests as much as the second one.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager


class SetupWork:
    """The periods in which at least one piece of such work was under way.

    An *owner* is any object that identifies one piece of work between `begin` and `end`.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._work_by_owner: dict[object, str] = {}
        self._busy_since_s = 0.0
        self._past_periods_s: list[tuple[float, float]] = []

    @property
    def current(self) -> str:
        """What is under way, such as "installing zookeeper"; empty if nothing is."""
        with self._lock:
            return next(iter(self._work_by_owner.values()), "")

    @contextmanager
    def doing(self, work: str) -> Iterator[None]:
        """Record that some work is under way for the duration of a block."""
        owner = object()
        self.begin(owner, work)
        try:
            yield
        finally:
            self.end(owner)

    def begin(self, owner: object, work: str) -> None:
        """Record what an owner is doing from now on."""
        with self._lock:
            if not self._work_by_owner:
                self._busy_since_s = self._clock()
            self._work_by_owner[owner] = work

    def end(self, owner: object) -> None:
        """Record that an owner's work is over, if it had any."""
        with self._lock:
            had_work = self._work_by_owner.pop(owner, None) is not None
            if had_work and not self._work_by_owner:
                self._past_periods_s.append((self._busy_since_s, self._clock()))

    def measure_s(self, from_s: float, until_s: float) -> float:
        """Return for how long work was under way between two past times of the clock."""
        with self._lock:
            periods_s = [*self._past_periods_s]
            if self._work_by_owner:
                periods_s.append((self._busy_since_s, until_s))

        overlaps_s = (min(end_s, until_s) - max(begin_s, from_s) for begin_s, end_s in periods_s)
        return sum(max(0.0, overlap_s) for overlap_s in overlaps_s)


SETUP_WORK = SetupWork()
"""The work of this process. A `Pool` adds that of its workers."""
