"""Detects that time stands still: a paused controller, overload, or a blocked simulator.

Each of these would otherwise look like an outage of the system, or like a hang. A thread wakes up
at short intervals, and compares the clock or the machine's load with what it saw before.
"""

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from types import FrameType

from splitbrain.analysis.controller_pause import NS, debugger_note, overload_note
from splitbrain.core.journal import Note
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.engine.controller.background import repeating
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.util.machine_load import Load, Sample, sample

TICK_S = 0.25
PAUSE_S = 2.0
"""Shortest gap between two ticks that counts as a pause; a busy machine causes shorter ones."""
STILL_S = 10.0
"""For how many real seconds virtual time may stand still before that is reported."""
LOOK_S = 0.1
"""The interval between checks for a blocked simulator, or for a stop in a debugger."""
_WORLD_METHODS = ("start", "run_until", "stop")
"""The methods of a `SimulatedCluster`, here called a *world*, that run the system's code."""


def detecting_pauses(
    report: Callable[[int, int], None], *, now_ns: Callable[[], int] = time.monotonic_ns
) -> AbstractContextManager[None]:
    """Report the start and the end of each pause while the context is open, from a thread."""
    before_ns = now_ns()

    def tick() -> None:
        nonlocal before_ns
        at_ns = now_ns()
        if at_ns - before_ns > PAUSE_S * NS:
            report(before_ns, at_ns)
        before_ns = at_ns

    return repeating(tick, TICK_S, name="pauses")


def detecting_overload(
    report: Callable[[Note], None], *, read: Callable[[], Sample] = sample
) -> AbstractContextManager[None]:
    """Report each period in which the machine starves its processes, from a thread."""
    samples = [read()]

    def tick() -> None:
        samples.append(read())
        if samples[-1].at_s - samples[0].at_s >= PAUSE_S:
            if Load.of(samples).is_starving:
                report(overload_note(int(samples[0].at_s * NS), int(samples[-1].at_s * NS)))
            del samples[:-1]

    return repeating(tick, 2 * TICK_S, name="overload")


@contextmanager
def detecting_debuggers(report: Callable[[Note], None]) -> Iterator[None]:
    """Report each time that a debugged run has waited for its debugger, from a thread."""
    if not DEBUG_CLOCK.is_debugging:
        yield
        return
    reported_ns = DEBUG_CLOCK.stopped_ns()

    def tick() -> None:
        nonlocal reported_ns
        waited_ns = DEBUG_CLOCK.stopped_ns() - reported_ns
        now_ns = time.monotonic_ns()
        if waited_ns > 0 and not DEBUG_CLOCK.is_stopped:
            reported_ns += waited_ns
            report(debugger_note(now_ns - waited_ns, now_ns))

    with repeating(tick, LOOK_S, name="debuggers"):
        yield
    tick()


class StallDetector:
    """Watches the thread that runs a simulated world from another thread."""

    def __init__(
        self, world: SimulatedCluster, thread: threading.Thread, *, limit_s: float = STILL_S
    ) -> None:
        self._world = world
        self._thread = thread
        self._limit_s = limit_s
        self._is_reported = False
        self._seen_ns = -1
        self._unchanged_since_s = 0.0

    def detect_stall(self) -> str | None:
        """Return a message, once, when virtual time has stood still for the limit."""
        virtual_now_ns = self._world.now_ns
        real_now_s = DEBUG_CLOCK.now_s()
        if virtual_now_ns != self._seen_ns:
            self._seen_ns = virtual_now_ns
            self._unchanged_since_s = real_now_s
        if self._is_reported or real_now_s - self._unchanged_since_s < self._limit_s:
            return None

        frame = sys._current_frames().get(self._thread.ident or 0)  # noqa: SLF001
        if frame is None or not self._is_in_world(frame):
            return None

        self._is_reported = True
        innermost = traceback.extract_stack(frame, limit=1)[0]
        return (
            f"virtual time has stood still for {self._limit_s:g} s in {innermost.name} "
            f"({Path(innermost.filename).name}, line {innermost.lineno}): "
            "what the simulator calls must not block"
        )

    def _is_in_world(self, frame: FrameType | None) -> bool:
        """Return whether a stack is inside the simulation, where virtual time should pass."""
        world = type(self._world)
        world_code = {
            getattr(getattr(world, name, None), "__code__", None) for name in _WORLD_METHODS
        }
        while frame is not None:
            if frame.f_code in world_code:
                return True
            frame = frame.f_back
        return False


@contextmanager
def reporting_stalls(
    world: SimulatedCluster, say: Callable[[str], None], *, limit_s: float = STILL_S
) -> Iterator[None]:
    """Call `say` from a background thread if the calling thread's simulation stops advancing."""
    detector = StallDetector(world, threading.current_thread(), limit_s=limit_s)

    def look() -> None:
        line = detector.detect_stall()
        if line is not None:
            say(line)

    with repeating(look, LOOK_S, name="standstill"):
        yield
