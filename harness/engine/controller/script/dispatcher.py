"""Receives the steps of a test, and lets those of several threads go on side by side.

The problem: one thread of a test may wait for what a step of another will cause. The scheduler has
only one thread, and the simulator's time runs as fast as it can, while the test's code takes real
time. A replay has no threads, yet must overlap the same steps.

The method: each step is a generator. In each *round*, all open steps are resumed once, and then new
calls are begun. Each call is stored with the calls that were open when it began, and with the time
since a step last began or ended. A replay begins it that long after all other earlier calls ended.

How long a round waits for a call decides how the simulator's time passes:

    the test                                     virtual time
    has no open step                             stands still, so that a seed repeats the run
    has a step open in each thread               runs as fast as it can
    has an open step, and a thread without one   runs no faster than real time
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from msgspec import structs

from splitbrain.core.script import Answer, Call, End
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.script.setting import CallSource

POLL_S = 0.01
"""The time between two rounds. On real hosts, the reply to a step starts the next one at once."""
RECEIVE_S = 0.04
"""How long a round without open steps waits for a call on real hosts. A call that arrives within
this time begins at once."""
CALLS_PER_ROUND = 8
"""The most calls that begin in one round beside open steps, which a busy thread must not stall."""
PATIENCE_S = 10.0
"""For how long after a call the simulator keeps to real time. A thread that is silent for longer
presumably takes no steps."""
SHORTEST_DELAY_S = 0.1
"""On real hosts, a shorter pause between two steps is not recorded for replays."""
LONGEST_DELAY_S = 30.0
"""Longer pauses are recorded with this length, since the test presumably stood at a breakpoint."""


class LeftBehindError(Exception):
    """Is thrown into the steps that are open when the test leaves its block."""


@dataclass
class Dispatcher:
    """Begins and resumes steps, and sends their answers. perform: returns a call's step."""

    source: CallSource
    pacer: Pacer
    perform: Callable[[Call], Waiting[Answer]]
    is_simulated: bool
    _open_steps: dict[int, Waiting[Answer]] = field(default_factory=dict)
    """By the id of their call."""
    _next_call: Call | None = None
    """A call that was received, and whose delay is not over."""
    _changed_s: float = 0.0
    """When a step last began or ended."""
    _threads: int = 1
    _patient_until_s: float = 0.0
    """On the real clock."""
    _is_over: bool = False

    def run(self) -> Waiting[None]:
        """Go on until the test leaves its block. Raises: EOFError if it is gone before."""
        self._changed_s = self.pacer.now_s()
        while True:
            for call_id in list(self._open_steps):
                self._resume(call_id)
            self._begin_calls()
            if self._is_over:
                return
            yield

    def _begin_calls(self) -> None:
        """Begin the calls that are due in this round."""
        overlapping = 0
        while not self._is_over:
            call = self._receive(self._choose_timeout_s(may_slow_down=overlapping == 0))
            if call is None:
                return
            overlapping += bool(self._open_steps)
            self._begin(call)
            if self.source.is_live and overlapping >= CALLS_PER_ROUND:
                return

    def _choose_timeout_s(self, *, may_slow_down: bool) -> float | None:
        if not self._open_steps:
            return None if self.is_simulated else RECEIVE_S
        has_free_thread = len(self._open_steps) < self._threads
        is_patient = time.monotonic() < self._patient_until_s
        slows_down = self.is_simulated and may_slow_down and has_free_thread and is_patient
        return POLL_S if slows_down else 0

    def _receive(self, timeout_s: float | None) -> Call | None:
        """Return the next call if it is due. Only those of a replay come with a delay."""
        call = self._next_call or self.source.next_call(timeout_s)
        self._next_call = None
        if call and self.pacer.now_s() < self._changed_s + call.delay_s * self.pacer.pace:
            self._next_call = call
            return None
        return call

    def _begin(self, call: Call) -> None:
        self._threads = call.threads
        self._patient_until_s = time.monotonic() + PATIENCE_S
        call = structs.replace(call, delay_s=self._measure_delay_s(), beside=(*self._open_steps,))
        self._changed_s = self.pacer.now_s()

        if isinstance(call.step, End):
            self._is_over = True
            for call_id in list(self._open_steps):
                self._resume(call_id, LeftBehindError())
        self._open_steps[call.id] = self.perform(call)
        self._resume(call.id)

    def _measure_delay_s(self) -> float:
        delay_s = (self.pacer.now_s() - self._changed_s) / self.pacer.pace
        if self.is_simulated:
            # Rounding must not move the call into a later round of the replay.
            return max(0, math.floor(delay_s * 1e6) - 1) / 1e6
        return 0.0 if delay_s < SHORTEST_DELAY_S else round(min(delay_s, LONGEST_DELAY_S), 2)

    def _resume(self, call_id: int, error: LeftBehindError | None = None) -> None:
        """Let a step go on, or end it with an error. Answer its call if it is over."""
        step = self._open_steps[call_id]
        try:
            if error is None:
                next(step)
            else:
                step.throw(error)
        except StopIteration as end:
            del self._open_steps[call_id]
            self._changed_s = self.pacer.now_s()
            # A slow cluster multiplies the test's durations by its pace, so convert back.
            now_s = self._changed_s / self.pacer.pace
            self.source.answer(structs.replace(end.value, now_s=now_s, call=call_id))
