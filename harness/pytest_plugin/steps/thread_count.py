"""Guesses how many threads of a test may take steps. The simulator gives these time to do so."""

import threading
from weakref import WeakSet


class ThreadCount:
    """Counts the threads that have taken a step, and those that the test's block has started."""

    def __init__(self) -> None:
        self._older = WeakSet(threading.enumerate())
        self._stepping = WeakSet([threading.current_thread()])

    def count(self) -> int:
        """Note that the calling thread takes a step, and return the number."""
        self._stepping.add(threading.current_thread())
        return sum(map(self._may_take_steps, threading.enumerate()))

    def _may_take_steps(self, thread: threading.Thread) -> bool:
        # The threads of runs, like those of most libraries, are daemons with names of their own.
        is_service = thread.daemon and not thread.name.startswith("Thread-")
        return thread in self._stepping or not (thread in self._older or is_service)
