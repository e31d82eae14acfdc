"""Lets another thread stop a run."""

import contextlib
import threading
import time
from collections.abc import Callable
from concurrent.futures import wait
from dataclasses import dataclass, field

from splitbrain.core.errors import HarnessError, InterruptedRunError
from splitbrain.engine.controller.background import in_background

SIGNAL_REASON = "Ctrl-C"
"""The `reason` of a run that a signal has stopped, whichever signal it was."""
_POLL_S = 0.05


@dataclass(slots=True)
class Control:
    """Requests from another thread to a run: stop early, or abandon it at once."""

    _stop: threading.Event = field(default_factory=threading.Event)
    _abandon: threading.Event = field(default_factory=threading.Event)
    reason: str = ""

    def stop(self, reason: str) -> None:
        """Ask the run to heal all faults and to check what has been recorded."""
        self.reason = self.reason or reason
        self._stop.set()

    def abandon(self) -> None:
        """Ask the run to tear down at once."""
        self.stop("abandoned")
        self._abandon.set()

    def look(self) -> None:
        """Let a subclass stop the run on a condition of its own; this class does nothing.

        For example, `EarlyStop` reads the journal here, and stops the run at a violation.
        """

    @property
    def stopped(self) -> bool:
        return self._stop.is_set()

    @property
    def abandoned(self) -> bool:
        return self._abandon.is_set()

    @property
    def is_interrupted(self) -> bool:
        """Whether the run was stopped by a signal or abandoned, so that it should end quickly."""
        return self.reason == SIGNAL_REASON or self.abandoned

    def wait(self, timeout_s: float) -> bool:
        """Sleep until the timeout or a stop; return whether the run was stopped."""
        return self._stop.wait(timeout_s)

    def raise_if_stopped(self) -> None:
        """Raise InterruptedRunError if the run was stopped."""
        if self.stopped:
            raise InterruptedRunError(self.reason)

    def run_interruptibly[T](
        self, act: Callable[[], T], interrupt: Callable[[], None], *, grace_s: float | None = None
    ) -> T:
        """Run a slow step in a thread of its own, and end it soon after a stop.

        interrupt: makes the step fail soon. It is called repeatedly, since the step may not have
            reached what can be interrupted.
        grace_s: how long to wait for the step after a stop. Its thread is then left running.
            With None, there is no limit.

        Raises: InterruptedRunError after a stop, and whatever `act` raises.
        """
        step = in_background(act, "step")
        while not self.stopped:
            if wait([step], timeout=_POLL_S).done:
                return step.result()

        stopped_s = time.monotonic()
        while grace_s is None or time.monotonic() < stopped_s + grace_s:
            interrupt()
            if wait([step], timeout=_POLL_S).done:
                # An interrupted step is expected to fail in these ways. Other errors are raised.
                with contextlib.suppress(HarnessError, TimeoutError):
                    step.result()
                break
        raise InterruptedRunError(self.reason)
