"""The schedulers, which carry out a schedule of faults in real time or in virtual time.

Their base class `ActiveSchedule` makes all decisions. Its method `advance` injects and heals what
is due, and returns when to call it again. The classes here make these calls: from a thread, or from
the simulator's timers.
"""

import contextlib
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from dataclasses import dataclass, field

from splitbrain.core.fault import When
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.clients.wake_up import WakeUp
from splitbrain.engine.controller.faults.fault_scheduler import POLL_S, RETRY_S, ActiveSchedule
from splitbrain.engine.controller.faults.leader_queries import LeaderQueries
from splitbrain.user_code.debug_clock import DEBUG_CLOCK

logger = logging.getLogger(__name__)

IDLE_S = 0.2
"""The pause between two calls of `periodic_work`, whose tasks are due only every few seconds."""

VIRTUAL_POLL_S = 0.002
"""How often conditions are checked, in virtual time."""

VIRTUAL_MAX_PAUSE_S = 1.0
"""The longest pause between calls of `advance` while no fault waits for a condition. A fault with a
fixed time still starts exactly on time."""


@dataclass(slots=True)
class Scheduler(ActiveSchedule):
    """Runs one schedule in a thread, and `periodic_work` in another, so no fault waits for it."""

    _stop: threading.Event = field(default_factory=threading.Event)
    _wake_up: WakeUp = field(default_factory=WakeUp)
    _threads: list[Future[None]] = field(default_factory=list)
    _leaders: LeaderQueries | None = None
    _debugger_ns_at_start: int = 0

    def elapsed_s(self) -> float:
        """Return the time since the start, without that spent in a debugger."""
        stopped_ns = DEBUG_CLOCK.stopped_ns() - self._debugger_ns_at_start
        return ActiveSchedule.elapsed_s(self) - stopped_ns / 1e9

    def start(self) -> None:
        self._debugger_ns_at_start = DEBUG_CLOCK.stopped_ns()
        if self.testbed.primaries is not None:
            self._leaders = LeaderQueries(self.testbed.primaries)
        periodic_work = self.periodic_work
        self.periodic_work = None  # so that `advance` does not call it too
        self.begin()
        self._repeat_in_thread("scheduler", self.advance, self._wake_up.wait)
        if periodic_work is not None:

            def step() -> float:
                periodic_work()
                return IDLE_S

            self._repeat_in_thread("scheduler-idle", step, self._stop.wait)

    def wake(self) -> None:
        self._wake_up.set()

    def stop(self) -> None:
        """Stop injecting, wait for the threads, and mark faults that never began as missed."""
        self.end()
        self._stop.set()
        self.wake()
        wait(self._threads)
        self.finish()

    @property
    def failure(self) -> BaseException | None:
        if not self._threads:
            return None
        fault_thread = self._threads[0]
        return fault_thread.exception() if fault_thread.done() else None

    def _repeat_in_thread(
        self, name: str, step: Callable[[], float], pause: Callable[[float], object]
    ) -> None:
        """Call `step` in a thread until `stop`; it returns the seconds for the next `pause`."""

        def run() -> None:
            while not self._stop.is_set():
                pause(step())
                DEBUG_CLOCK.wait_for_debugger()

        thread = in_background(run, name)
        self._threads.append(thread)
        thread.add_done_callback(_log_failure)

    def _ask_leaders(self) -> tuple[str, ...]:
        return () if self._leaders is None else self._leaders()

    def _start_dependent_watches(self, fault_id: str) -> None:
        """Start watching the traces for the faults that follow one that is about to be injected.

        For example, a second fault may wait for the election that `fault_id` causes. That election
        can be over before the injection is confirmed, so a watch that began only then would miss
        it.
        """
        for entry in self._entries:
            start = entry.fault.start
            if not isinstance(start, When) or start.after != fault_id:
                continue
            is_time = self.elapsed_s() >= start.earliest_s
            if start.condition.source == "trace" and entry.watch is None and is_time:
                with contextlib.suppress(Exception):  # it is retried when due
                    entry.watch = self.make_watch(start)

    def _pause_between_heals(self) -> None:
        time.sleep(RETRY_S)


def _log_failure(thread: Future[None]) -> None:
    if (error := thread.exception()) is not None:
        logger.error("a thread of the scheduler failed", exc_info=error)


@dataclass(slots=True)
class VirtualScheduler(ActiveSchedule):
    """Runs one schedule in a simulated world."""

    world: SimulatedCluster = field(kw_only=True)

    def start(self) -> None:
        self.now_ns = lambda: self.world.now_ns
        self.poll_s = VIRTUAL_POLL_S
        self.max_pause_s = VIRTUAL_MAX_PAUSE_S
        # A director, such as the pacer, is consulted as often as on real nodes.
        if self.director is not None:
            self.max_pause_s = POLL_S
        self.begin()
        self._advance_and_reschedule()

    def stop(self) -> None:
        """Stop injecting, and mark faults that never began as missed. No thread needs to end."""
        self.end()
        self.finish()

    def _advance_and_reschedule(self) -> None:
        if not self._ended:
            pause_s = self.advance()
            self.world.after(max(1, round(pause_s * 1e9)), self._advance_and_reschedule)
