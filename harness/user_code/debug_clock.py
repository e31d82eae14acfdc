"""The clock of a run's time limits. With `--debug`, it stops while a debugger waits for its user.

The problem: a breakpoint stops one thread. The other threads would go on, time its operation out,
finish the load and remove the cluster.

The method: timeouts, the load and the schedule of faults read this clock, which is normally the
monotonic one. While debugging, a thread looks for a debugger's prompt in the stacks of all others.
An editor's debugger may suspend that thread too. The thread could then not stop the clock. So if
such a debugger is loaded, each check that finds no prompt lets the clock run for only
`ALLOWANCE_NS`. Without a further check, the clock then stops by itself.

The journal keeps real times, because the nodes, their logs and their leases do not stop.
"""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from traceback import walk_stack
from types import FrameType

# The interval between two checks for a debugger's prompt.
LOOK_S = 0.02
ALLOWANCE_NS = 500_000_000
"""How far the clock may run after each look, under an editor's debugger."""
_UNLIMITED_NS = 2**63


class DebugClock:
    """A monotonic clock that can leave out the time spent in debuggers.

    The clock follows real time up to `_runs_until_ns`, and stands still from then on. Each `_look`
    adds the time that it has stood still to `_stopped_ns`, and sets a new `_runs_until_ns`.
    """

    def __init__(self) -> None:
        self.is_debugging = False
        self.is_stopped = False
        """Whether a debugger waits now."""
        self._lock = threading.Lock()
        self._stopped_ns = 0
        self._runs_until_ns = 0
        """A time of the real monotonic clock."""
        self._is_released = False

    def now_ns(self) -> int:
        if not self.is_debugging:
            return time.monotonic_ns()
        with self._lock:
            return min(time.monotonic_ns(), self._runs_until_ns) - self._stopped_ns

    def now_s(self) -> float:
        return self.now_ns() / 1e9 if self.is_debugging else time.monotonic()

    def stopped_ns(self) -> int:
        """Return how far this clock is behind the monotonic one."""
        if not self.is_debugging:
            return 0
        with self._lock:
            return self._stopped_ns + max(0, time.monotonic_ns() - self._runs_until_ns)

    def wait_for_debugger(self) -> None:
        """Return once no debugger waits."""
        while self.is_stopped:
            time.sleep(LOOK_S)

    def release(self) -> None:
        """Keep the clock running even while a debugger waits, so that the user can end the run."""
        self._is_released = True

    @contextmanager
    def debugging(self) -> Iterator[None]:
        """Stop for debuggers while the context is open."""
        over = threading.Event()

        def watch() -> None:
            while not over.wait(LOOK_S):
                self._look()

        self._stopped_ns = 0
        self._runs_until_ns = _UNLIMITED_NS
        self.is_debugging = True
        self._is_released = False
        thread = threading.Thread(target=watch, name="debug clock", daemon=True)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()
            self.is_debugging = self.is_stopped = False

    def _look(self) -> None:
        """Stop the clock if any thread is at a debugger's prompt, and otherwise let it run on."""
        stacks = map(walk_stack, sys._current_frames().values())  # noqa: SLF001
        is_at_prompt = any(_is_prompt(frame) for stack in stacks for frame, _ in stack)
        allowance_ns = ALLOWANCE_NS if "pydevd" in sys.modules else _UNLIMITED_NS
        with self._lock:
            now_ns = time.monotonic_ns()
            self._stopped_ns += max(0, now_ns - self._runs_until_ns)
            self.is_stopped = is_at_prompt and not self._is_released
            self._runs_until_ns = now_ns if self.is_stopped else now_ns + allowance_ns


def _is_prompt(frame: FrameType) -> bool:
    """Return whether a frame waits for a debugger's user. VS Code and PyCharm use pydevd."""
    name = frame.f_code.co_name
    if name == "interaction":
        return "bdb" in frame.f_globals  # the base of pdb and its relatives
    return name == "do_wait_suspend"


DEBUG_CLOCK = DebugClock()
