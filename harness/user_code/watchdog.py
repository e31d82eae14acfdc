"""Enforces time limits on calls of users' code, so that a call that hangs cannot hang the run.

The problem is that Python cannot kill a thread, and that only the main thread can be woken from a
blocking call. `watched` is the entry point, and works as follows.

Measuring. One background thread looks at all calls every `TICK_S`. It adds up its ticks instead of
comparing with a deadline, so that a suspended machine uses up no limit. A call times out when:

- it has been idle for `idle_s`. Waiting for one long command is not idle, and neither is computing
  if the call is expected to compute;
- it has taken `total_s`, whatever it did;
- the run is being stopped, and the call's grace period is over.

Ending the call. In the main thread the call runs in place, since many imports need that thread, and
a signal raises `Abandoned` in it. From any other thread the call gets a new thread, which is left
behind if it blocks. In both cases the caller waits, so the simulator stays deterministic, and then
gets an `OverdueError`.

All this needs the interpreter lock. `heartbeat.py` handles code that never releases it.
"""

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
from typing import Any

from splitbrain.core.plugin import is_harness_module
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.heartbeat import HEARTBEAT
from splitbrain.user_code.tracebacks import stack_location, user_frames

TICK_S = 0.05
LONGEST_TICK_S = 1.0
"""A tick is late after the machine was suspended, but never counts for more than this."""
LONGEST_TICK_SHARE = 0.15
"""Nor does a tick count for more than this share of a call's `idle_s`."""
UNWINDING_S = 0.25
"""How long a thread that is left behind gets for its `finally` blocks."""
LONG_COMMAND_SHARE = 0.05
"""Waiting for one command, such as a program on a host, stops counting as idle after this share of
`idle_s`. A loop of shorter commands is probably polling, and so stays idle."""
COMPUTING_SHARE = 0.02
"""The least share of a processor that counts as computing; an overloaded machine gives little."""
_SIGNAL = signal.SIGVTALRM
_WAITING_MODULES = ("subprocess", "multiprocessing", "bdb", "pdb")


class Abandoned(BaseException):
    """Raised inside a call that was given up.

    It derives from BaseException so that a retry loop with `except Exception` does not catch it.
    """


class OverdueError(Exception):
    """A call has timed out.

    location: the line of users' code at which it was, if any.
    was_stopped: whether it exceeded only the grace period of a run that is being stopped.
    """

    def __init__(self, after_s: float, location: str | None, *, was_stopped: bool) -> None:
        super().__init__(after_s, location)
        self.after_s = after_s
        self.location = location
        self.was_stopped = was_stopped


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeLimits:
    """The limits of one call, in seconds."""

    idle_s: float
    total_s: float
    grace_s: Callable[[], float | None] = lambda: None
    """Returns None until the run is being stopped, and then how much longer the call may take."""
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
    """A call in progress, with the time that it has used of each limit.

    `_enter` sets `thread` and `frame` when the call begins, and clears `frame` when it
    ends. In between, the watchdog's thread calls `tick`, which sets `overdue` once a limit is
    exceeded. `ended` wakes a caller that waits for the call in another thread.
    """

    limits: TimeLimits
    step: Callable[[], Step | None] | None
    outer: _Call | None
    """The watched call within which this one was made."""
    thread: int = 0
    frame: FrameType | None = None
    """The frame that makes the call, for as long as it does."""
    ended: threading.Event = field(default_factory=threading.Event)
    overdue: OverdueError | None = None
    interruptions: int = 0
    """How often the signal has raised `Abandoned` in it."""
    _last_step: Step | None = None
    _idle_s: float = 0.0
    _total_s: float = 0.0
    _stopping_s: float = 0.0
    """The time since the run was asked to stop."""
    _command: FrameType | None = None
    """The frame of the command for which the call waited at the last tick, if any."""
    _command_s: float = 0.0

    def tick(self, passed_s: float, *, is_computing: bool) -> None:
        """Count the time that has passed, and give the call up if that was too much."""
        if self.overdue is not None:
            self._give_up()
            return
        if self._is_between_steps():
            self._reset_timers()
            return

        # This call has limits of its own, so its time does not count for a step of the outer one.
        if self.outer is not None and self.outer.step is not None:
            self.outer._reset_timers()  # noqa: SLF001 - the same class

        stack = self._stack()
        passed_s = min(passed_s, LONGEST_TICK_S, LONGEST_TICK_SHARE * self.limits.idle_s)
        self._add_time(passed_s, stack, is_computing=is_computing)
        self.overdue = self._exceeded_limit(stack)
        if self.overdue is not None:
            self._give_up()

    def _is_between_steps(self) -> bool:
        """Note the current step, and return whether it has changed or none is under way."""
        if self.step is None:
            return False

        previous_step = self._last_step
        self._last_step = self.step()
        return previous_step is None or previous_step != self._last_step

    def _add_time(self, passed_s: float, stack: Sequence[FrameType], *, is_computing: bool) -> None:
        limits = self.limits
        if self._total_s < limits.notice_s <= self._total_s + passed_s:
            limits.notice(stack_location(stack))
        self._total_s += passed_s
        is_working = self._awaits_command(stack, passed_s) or (is_computing and limits.may_compute)
        if not is_working:
            self._idle_s += passed_s
        if limits.grace_s() is not None:
            self._stopping_s += passed_s

    def _exceeded_limit(self, stack: Sequence[FrameType]) -> OverdueError | None:
        limits = self.limits
        if self._idle_s > limits.idle_s:
            return OverdueError(limits.idle_s, stack_location(stack), was_stopped=False)
        if self._total_s > limits.total_s:
            return OverdueError(limits.total_s, stack_location(stack), was_stopped=False)
        grace_s = limits.grace_s()
        if grace_s is not None and self._stopping_s > grace_s:
            return OverdueError(self._total_s, stack_location(stack), was_stopped=True)
        return None

    def _reset_timers(self) -> None:
        self._idle_s = self._total_s = self._stopping_s = 0.0

    @property
    def _busy_thread(self) -> int:
        """The thread that does the work: that of the current step, or else the call's own."""
        if self._last_step is not None and self._last_step.thread:
            return self._last_step.thread
        return self.thread

    def _stack(self) -> Sequence[FrameType]:
        """Return the frames within the call, the outermost first."""
        frame = sys._current_frames().get(self._busy_thread)  # noqa: SLF001
        stack = []
        while frame is not None and frame is not self.frame:
            stack.append(frame)
            frame = frame.f_back
        return stack[::-1]

    def _awaits_command(self, stack: Sequence[FrameType], passed_s: float) -> bool:
        """Return whether users' code has been waiting for the same command for long.

        A command is a call from users' code into the harness or into `_WAITING_MODULES`, such as
        running a program on a host. It is the same one for as long as its frame is the same.
        """
        user_stack = user_frames(stack)
        called_by_user = stack[stack.index(user_stack[-1]) + 1 :] if user_stack else stack
        command = next(filter(_is_command, called_by_user), None)
        is_same = command is not None and command is self._command
        self._command = command
        self._command_s = self._command_s + passed_s if is_same else 0.0
        return self._command_s > LONG_COMMAND_SHARE * self.limits.idle_s

    def _give_up(self) -> None:
        """Raise `Abandoned` in the thread of the call, and release a caller that waits for it."""
        if self.thread == threading.main_thread().ident:
            # The signal is repeated at each tick, since users' code may catch `Abandoned`.
            signal.pthread_kill(self.thread, _SIGNAL)
        elif not self.ended.is_set():
            # It takes effect as soon as the thread runs Python code, and so ends a busy loop.
            thread = ctypes.c_ulong(self._busy_thread)
            error = ctypes.py_object(Abandoned)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, error)
            self.ended.set()


def _is_command(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    return is_harness_module(module) or module.partition(".")[0] in _WAITING_MODULES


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
        """Send a heartbeat with the longest limit among the calls in progress.

        Any of them might keep the interpreter lock, and so delay the next heartbeat for that long.
        """
        limits_s = [
            call.limits.total_s if call.limits.may_compute else call.limits.idle_s
            for call in self.calls
        ]
        HEARTBEAT.beat(max(limits_s, default=0))

    def _run(self) -> None:
        now_s = DEBUG_CLOCK.now_s()
        used_s = _processor_s()
        while self._is_needed():
            time.sleep(TICK_S)
            before_s = now_s
            now_s = DEBUG_CLOCK.now_s()
            used_before_s = used_s
            used_s = _processor_s()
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


def watched[T](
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
        return _call_in_main_thread(call, act) if is_main else _call_in_new_thread(call, act)
    finally:
        call.frame = None
        _WATCHDOG.remove(call)


@contextmanager
def with_heartbeat(limits: TimeLimits) -> Iterator[None]:
    """Limit only how long the interpreter lock is kept, for code outside of watched calls."""
    # This call never gets a frame, so the watchdog sends heartbeats for it but does not tick it.
    call = _Call(limits, None, None)
    _WATCHDOG.add(call)
    try:
        yield
    finally:
        _WATCHDOG.remove(call)


def _enter[T](call: _Call, act: Callable[[], T]) -> T:
    token = _CURRENT.set(call)
    try:
        call.thread = threading.get_ident()
        call.frame = sys._getframe()  # noqa: SLF001 - as documented
        return act()
    finally:
        call.frame = None
        _CURRENT.reset(token)


def _call_in_main_thread[T](call: _Call, act: Callable[[], T]) -> T:
    if signal.getsignal(_SIGNAL) is not _interrupt:
        # The handler is never removed, since a signal may arrive after the call has returned.
        signal.signal(_SIGNAL, _interrupt)
    trace = sys.gettrace()
    try:
        result = _enter(call, act)
    except BaseException as error:
        # Whatever an overdue call raises is replaced by its `OverdueError` below, except Ctrl-C.
        if call.overdue is None or isinstance(error, KeyboardInterrupt):
            raise
    finally:
        if call.interruptions > 1:  # `_interrupt` has replaced the trace function
            sys.settrace(trace)
    if call.overdue is not None:
        raise call.overdue
    return result


def _interrupt(_number: int, frame: FrameType | None) -> None:
    """Raise `Abandoned` in an overdue call of the main thread."""
    overdue_by_frame = {
        call.frame: call for call in _WATCHDOG.calls.copy() if call.overdue and call.frame
    }

    # Collect the frames within the overdue call. There are none if it has returned meanwhile.
    inside = []
    while frame is not None and frame not in overdue_by_frame:
        inside.append(frame)
        frame = frame.f_back
    if frame is None or not inside:
        return

    overdue_call = overdue_by_frame[frame]
    overdue_call.interruptions += 1
    was_caught_before = overdue_call.interruptions > 1
    if was_caught_before:
        _raise_again_in_handlers(inside[::-1])
    raise Abandoned


def _raise_again_in_handlers(stack: Sequence[FrameType]) -> None:
    """Make users' frames raise `Abandoned` at their next line, with a debugger's trace function.

    This ends a retry loop with a bare `except:`. Its next line is in that clause, and so outside of
    the `try` that would catch the exception.
    """
    for frame in user_frames(stack):
        frame.f_trace = _raise_at_next_line
    sys.settrace(lambda *_: None)  # `f_trace` works only while tracing is on


def _raise_at_next_line(_frame: FrameType, event: str, _argument: object) -> Any:  # noqa: ANN401
    if event == "line":
        raise Abandoned
    return _raise_at_next_line


def _call_in_new_thread[T](call: _Call, act: Callable[[], T]) -> T:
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
