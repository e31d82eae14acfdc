"""Repeats steps in the background for as long as a fault lasts.

On real nodes they run in a thread. The simulator has no threads, and its time is *virtual*. Only
there is `testbed.later(delay_s, function)` set, which schedules the next step.
"""

import threading
from collections.abc import Iterator

from splitbrain.core.facets import Testbed


class Repetition:
    """Starts at once. steps: a generator that yields the pause before its next step, in seconds."""

    def __init__(self, testbed: Testbed, name: str, steps: Iterator[float]) -> None:
        self._later = testbed.later
        self._steps = steps
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        if self._later is None:
            self._thread.start()
        else:
            self._step_in_virtual_time()

    def stop(self, limit_s: float | None = None) -> bool:
        """Take no further step; return whether the current one has ended within the limit."""
        self._ending.set()
        if self._thread.is_alive():
            self._thread.join(limit_s)
        return not self._thread.is_alive()

    def _run(self) -> None:
        for pause_s in self._steps:
            if self._ending.wait(pause_s):
                return

    def _step_in_virtual_time(self) -> None:
        assert self._later is not None
        if not self._ending.is_set() and (pause_s := next(self._steps, None)) is not None:
            self._later(pause_s, self._step_in_virtual_time)
