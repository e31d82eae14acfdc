"""Virtual time: a heap of scheduled events, and a clock that jumps from one to the next."""

from collections.abc import Callable, Iterator
from heapq import heapify, heappop, heappush

from splitbrain.core.errors import HarnessError

START_NS = 1_000_000_000
"""When virtual time begins, so that no moment of a run is 0."""

STANDSTILL = 200_000
"""How many events may happen at one moment before the run is aborted: time stands still."""

Act = Callable[..., None]
# The time, a serial number that breaks ties, the function, and its arguments.
Entry = tuple[int, int, Act, tuple[object, ...]]


class VirtualTime:
    """Scheduled events, ordered by time, then by the order of scheduling."""

    def __init__(self) -> None:
        self.now_ns = START_NS
        self._heap: list[Entry] = []
        self._order = 0

    def after(self, delay_ns: int, act: Act, *arguments: object) -> None:
        """Schedule a function call; a delay below 0 counts as 0."""
        self._order = order = self._order + 1
        at_ns = self.now_ns + delay_ns if delay_ns > 0 else self.now_ns
        heappush(self._heap, (at_ns, order, act, arguments))

    def pending(self) -> Iterator[Entry]:
        """Yield the scheduled events in order."""
        return iter(sorted(self._heap))

    def withdraw(self, entry: Entry) -> None:
        """Cancel an event that `pending` yielded."""
        self._heap.remove(entry)
        heapify(self._heap)

    def run_until(self, holds: Callable[[], bool], deadline_ns: int) -> bool:
        """Let time pass until a condition holds, or until a deadline; return whether it holds.

        Raises: HarnessError when events keep happening without time passing.
        """
        if holds():
            return True
        heap = self._heap
        pop = heappop
        events_at_this_moment = 0
        while heap and heap[0][0] <= deadline_ns:
            at_ns, _, act, arguments = pop(heap)
            if at_ns == self.now_ns:
                events_at_this_moment += 1
                if events_at_this_moment > STANDSTILL:
                    message = f"{STANDSTILL} events at one moment: virtual time does not pass"
                    raise HarnessError(message)
            else:
                events_at_this_moment = 0
                self.now_ns = at_ns
            act(*arguments)
            if holds():
                return True
        self.now_ns = max(self.now_ns, deadline_ns)
        return False
