"""Wakes one waiting thread, at a fraction of the cost of `threading.Event`."""

import threading
from contextlib import suppress


class WakeUp:
    """A flag that any thread sets, and that the one thread that waits for it clears."""

    def __init__(self) -> None:
        self._unset = threading.Lock()
        """Locked while the flag is clear."""
        self._unset.acquire()

    def set(self) -> None:
        if self._unset.locked():
            with suppress(RuntimeError):  # another thread has just set it
                self._unset.release()

    def wait(self, timeout_s: float) -> None:
        """Wait until the flag is set or the time is up, and clear it."""
        self._unset.acquire(timeout=timeout_s)
