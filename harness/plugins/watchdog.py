"""Gives up a call that does not return.

Python cannot end a thread, and only the main thread can be woken from a blocking call. So there are
two ways. In the main thread a call runs in place, and a signal raises an exception in it; code that
needs the main thread, as many imports do, keeps working. In any other thread the call gets a thread
of its own, which is left behind. Either way the caller waits, so the order of events stays the same
and the simulator stays deterministic.

One thread watches all calls. It counts its own ticks, so a suspended machine uses up no time limit.
A call that is visibly at work is not idle: it waits for one long command or, where that is
expected, it computes. Such time counts only towards a second, much longer limit.

That thread needs the interpreter lock. `heartbeat.py` deals with code that never releases it.
"""

from __future__ import annotations

import contextvars
import ctypes
import math
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, TypeVar

from splitbrain.core.plugin import is_harness_module
from splitbrain.plugins.debug_clock import DEBUG_CLOCK
from splitbrain.plugins.heartbeat import HEARTBEAT
from splitbrain.plugins.tracebacks import stack_location, user_frames
from splitbrain.util.thread_frames import thread_frames

T = TypeVar("T")

TICK_S = 0.05
LONGEST_TICK_S, LONGEST_TICK_SHARE = 1.0, 0.15
"""The most that one tick counts, also as a share of the limit: the process may stand still."""
UNWINDING_S = 0.25
"""How long a thread that is left behind gets for its `finally` blocks."""
LONG_COMMAND_SHARE = 0.05
"""A command counts as work after this share of the limit. Loops of shorter ones are polling."""
COMPUTING_SHARE = 0.02
"""The least share of a processor that counts as computing; an overloaded machine gives little."""
_SIGNAL = signal.SIGVTALRM
_WAIT_FOR_OTHERS = ("subprocess", "multiprocessing", "bdb", "pdb")


class Abandoned(BaseException):
    """Raised inside a call that was given up. It is no Exception, which retry loops catch."""


class OverdueError(Exception):
    """A call was given up. location: the line of users' code at which it was, if any."""

    def __init__(self, after_s: float, location: str | None, *, was_hurried: bool) -> None:
        super().__init__(after_s, location)
        self.after_s, self.location, self.was_hurried = after_s, location, was_hurried


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeLimits:
    """The limits of one call, in seconds."""

    idle_s: float
    total_s: float
    hurried_s: Callable[[], float | None] = lambda: None
    """Returns a number once the call is to end early: how much longer it may take."""
    may_compute: bool = False
    notice_s: float = math.inf
    notice: Callable[[str | None], None] = lambda _: None
    """Called once, with the line of users' code, when the call has taken `notice_s`."""


@dataclass(frozen=True, slots=True)
class Step:
    """What a long call is doing now; the time limits apply to each step instead of to the call.

    mark: differs from step to step. thread: the one that takes the step, if it is another one.
    """

    mark: Hashable
    thread: int | None = None


@dataclass(slots=True, eq=False)
class _Call:
    limits: TimeLimits
    step: Callable[[], Step | None] | None
    outer: _Call | None
    thread: int = 0
    frame: FrameType | None = None
    """The frame that makes the call, for as long as it does."""
    ended: threading.Event = field(default_factory=threading.Event)
    overdue: OverdueError | None = None
    interruptions: int = 0
    _last_step: Step | None = None
    _idle_s: float = 0.0
    _total_s: float = 0.0
    _hurried_s: float = 0.0
    _command: FrameType | None = None
    _command_s: float = 0.0

    def tick(self, passed_s: float, *, is_computing: bool) -> None:
        """Count the time that has passed, and give the call up if that was too much."""
        if self.overdue is not None:
            self._give_up()
            return
        if self.step is not None:
            before, self._last_step = self._last_step, self.step()
            if before is None or before != self._last_step:
                self._restart()
                return
        if self.outer is not None and self.outer.step is not None:
            self.outer._restart()  # noqa: SLF001 - this call has its own limits
        stack, limits = self._stack(), self.limits
        passed_s = min(passed_s, LONGEST_TICK_S, LONGEST_TICK_SHARE * limits.idle_s)
        if self._total_s < limits.notice_s <= self._total_s + passed_s:
            limits.notice(stack_location(stack))
        self._total_s += passed_s
        if not (self._awaits_command(stack, passed_s) or (is_computing and limits.may_compute)):
            self._idle_s += passed_s
        hurried_s = limits.hurried_s()
        if hurried_s is not None:
            self._hurried_s += passed_s
        is_idle, is_long = self._idle_s > limits.idle_s, self._total_s > limits.total_s
        if is_idle or is_long or (hurried_s is not None and self._hurried_s > hurried_s):
            after_s = limits.idle_s if is_idle else min(limits.total_s, self._total_s)
            was_hurried = not (is_idle or is_long)
            self.overdue = OverdueError(after_s, stack_location(stack), was_hurried=was_hurried)
            self._give_up()

    def _restart(self) -> None:
        self._idle_s = self._total_s = self._hurried_s = 0.0

    @property
    def _busy_thread(self) -> int:
        return (self._last_step and self._last_step.thread) or self.thread

    def _stack(self) -> Sequence[FrameType]:
        """Return the frames within the call, the outermost first."""
        frame = thread_frames().get(self._busy_thread)
        stack = []
        while frame is not None and frame is not self.frame:
            stack.append(frame)
            frame = frame.f_back
        return stack[::-1]

    def _awaits_command(self, stack: Sequence[FrameType], passed_s: float) -> bool:
        """Return whether users' code has been in one call of a host, facet or program for long."""
        own = user_frames(stack)
        below = stack[stack.index(own[-1]) + 1 :] if own else stack
        command = next(filter(_is_command, below), None)
        is_same = command is not None and command is self._command
        self._command, self._command_s = command, self._command_s + passed_s if is_same else 0.0
        return self._command_s > LONG_COMMAND_SHARE * self.limits.idle_s

    def _give_up(self) -> None:
        if self.thread == threading.main_thread().ident:
            signal.pthread_kill(self.thread, _SIGNAL)  # at each tick, since it may be caught
        elif not self.ended.is_set():
            # It takes effect as soon as the thread runs Python code, and so ends a busy loop.
            thread, error = ctypes.c_ulong(self._busy_thread), ctypes.py_object(Abandoned)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, error)
            self.ended.set()


def _is_command(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    return is_harness_module(module) or module.partition(".")[0] in _WAIT_FOR_OTHERS


class _Watchdog:
    """The calls in progress, and a thread that runs while there are any."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.calls: list[_Call] = []
        self._lock = threading.Lock()
        self._is_running = False

    def add(self, call: _Call) -> None:
        with self._lock:
            self.calls.append(call)
            self._beat()
            if not self._is_running:
                threading.Thread(target=self._run, name="watchdog", daemon=True).start()
                self._is_running = True

    def remove(self, call: _Call) -> None:
        with self._lock:
            self.calls.remove(call)
            self._beat()

    def _beat(self) -> None:
        """Send a heartbeat with the longest limit, since any of the calls may take the lock."""
        limits = (call.limits for call in self.calls)
        HEARTBEAT.beat(
            max((it.total_s if it.may_compute else it.idle_s for it in limits), default=0)
        )

    def _run(self) -> None:
        now_s, used_s = DEBUG_CLOCK.now_s(), _processor_s()
        while self._is_needed():
            time.sleep(TICK_S)
            before_s, now_s = now_s, DEBUG_CLOCK.now_s()
            used_before_s, used_s = used_s, _processor_s()
            is_computing = used_s - used_before_s > COMPUTING_SHARE * (now_s - before_s)
            for call in self.calls.copy():
                if call.frame is not None:
                    call.tick(now_s - before_s, is_computing=is_computing)

    def _is_needed(self) -> bool:
        with self._lock:
            self._beat()
            self._is_running = bool(self.calls)
            return self._is_running


def _processor_s() -> float:
    """Return the processor time of all other threads: libraries compute in threads of their own."""
    return time.process_time() - time.thread_time()


_WATCHDOG = _Watchdog()
os.register_at_fork(after_in_child=_WATCHDOG.reset)
_CURRENT: contextvars.ContextVar[_Call | None] = contextvars.ContextVar("call", default=None)


def watched(
    act: Callable[[], T], limits: TimeLimits, step: Callable[[], Step | None] | None = None
) -> T:
    """Call a function, and return its result.

    step: for a long call that enters users' code too often to watch each entry. It is called from
        another thread, and returns None while no limit applies.
    Raises: OverdueError once a limit is exceeded, and whatever the function raises.
    """
    call = _Call(limits, step, _CURRENT.get())
    is_main = threading.current_thread() is threading.main_thread()
    _WATCHDOG.add(call)
    try:
        return _in_place(call, act) if is_main else _in_thread(call, act)
    finally:
        call.frame = None
        _WATCHDOG.remove(call)


@contextmanager
def with_heartbeat(limits: TimeLimits) -> Iterator[None]:
    """Limit only how long the interpreter lock is kept, for code outside of watched calls."""
    call = _Call(limits, None, None)
    _WATCHDOG.add(call)
    try:
        yield
    finally:
        _WATCHDOG.remove(call)


def _enter(call: _Call, act: Callable[[], T]) -> T:
    token = _CURRENT.set(call)
    try:
        call.thread = threading.get_ident()
        call.frame = sys._getframe()  # noqa: SLF001 - as documented
        return act()
    finally:
        call.frame = None
        _CURRENT.reset(token)


def _in_place(call: _Call, act: Callable[[], T]) -> T:
    if signal.getsignal(_SIGNAL) is not _interrupt:
        signal.signal(_SIGNAL, _interrupt)  # it stays, since a signal may come late
    trace = sys.gettrace()
    try:
        result = _enter(call, act)
    except BaseException as error:
        if call.overdue is None or isinstance(error, KeyboardInterrupt):
            raise
    finally:
        if call.interruptions > 1:
            sys.settrace(trace)
    if call.overdue is not None:
        raise call.overdue
    return result


def _interrupt(_number: int, frame: FrameType | None) -> None:
    """Raise `Abandoned` in an overdue call of the main thread."""
    overdue = {call.frame: call for call in _WATCHDOG.calls.copy() if call.overdue and call.frame}
    inside = []
    while frame is not None and frame not in overdue:
        inside.append(frame)
        frame = frame.f_back
    if frame is None or not inside:
        return
    overdue[frame].interruptions += 1
    if overdue[frame].interruptions > 1:
        # A loop with a bare `except:` has caught it. So raise it again within that clause.
        for caller in user_frames(inside[::-1]):
            caller.f_trace = _raise_at_next_line
        sys.settrace(lambda *_: None)
    raise Abandoned


def _raise_at_next_line(_frame: FrameType, event: str, _argument: object) -> Any:  # noqa: ANN401
    if event == "line":
        raise Abandoned
    return _raise_at_next_line


def _in_thread(call: _Call, act: Callable[[], T]) -> T:
    """Call a function in a new thread, which has the network namespace of this one."""
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(_enter(call, act))
        except BaseException as error:  # noqa: BLE001 - raised again in the caller
            errors.append(error)
        call.ended.set()

    name = f"{threading.current_thread().name}-call"
    context = contextvars.copy_context()
    thread = threading.Thread(target=context.run, args=(run,), name=name, daemon=True)
    thread.start()
    call.ended.wait()
    if call.overdue is not None:
        thread.join(UNWINDING_S)
        raise call.overdue
    if errors:
        raise errors.pop()
    return results[0]
