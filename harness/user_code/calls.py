"""Calls users' code, so that it can neither hang a run nor end it silently.

`guard` returns a method of a system, nemesis, workload or checker. If the object is built in,
that is the method itself. If it is a user's, each call has a time limit (`watchdog.py`) and its
result is checked (`core/type_checks.py`). A call that hangs, exits, raises or has a wrong result
becomes a `PluginError`, which names the file and line.

Many callers go on after an error, as the fault scheduler must. So each `PluginError` is also
reported to the current `Supervision`, and the run learns of it whoever catches it.
"""

import functools
import inspect
import itertools
import logging
import reprlib
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import Any, cast, get_origin

from splitbrain.core.errors import (
    RUN_IS_STOPPING,
    HarnessError,
    InterruptedRunError,
    PluginError,
    PluginTimeoutError,
    RemoteError,
)
from splitbrain.core.plugin import Duration, Member, MemberSpec, is_harness_module
from splitbrain.core.type_checks import ANYTHING, is_list, make_type_check
from splitbrain.user_code.tracebacks import definition_location, error_location, located_error
from splitbrain.user_code.watchdog import Abandoned, OverdueError, Step, TimeLimits, watched
from splitbrain.util.signals import is_interruption

logger = logging.getLogger(__name__)


USUAL_S = 60.0
"""The default for how long a call may be idle. All time counts as idle, except waiting for one
long command, and computing in a call that is expected to compute."""
LONG_S = 1800.0
"""The default for how long a call may take in total."""
AFTER_A_HANG_SHARE = 0.25
"""The factor for the idle limit once a call has hung: later calls often hang for the same
reason."""
NOTICE_S = 30.0
"""After this long, the user is told which call the run is waiting for."""
STOP_GRACE_S = 3.0
"""How much longer a call may take once the run is being stopped."""
HEAL_GRACE_S = 6.0
"""How much longer a call that heals faults may take after a signal such as Ctrl-C."""
_RECORDS_PER_CALL = 10_000
_SOURCE_CALL_ATTRIBUTE = "_splitbrain_plugin_call"
"""The attribute of an exception that names the call from which it came."""


@dataclass(slots=True, kw_only=True)
class Supervision:
    """The time limits for users' code, and who is told when that code fails."""

    timeout_s: float | None = None
    """The timeout that the user has set; None for `USUAL_S`."""
    option: str = "--plugin-timeout"
    """The option that sets the timeout, for the advice in error messages."""
    pace: Callable[[], float] = lambda: 1.0
    is_stopped: Callable[[], bool] = lambda: False
    """Returns whether the run is to end; calls then get `STOP_GRACE_S`, except those that heal."""
    is_interrupted: Callable[[], bool] = lambda: False
    """Returns whether a signal such as Ctrl-C has come; calls that heal then get `HEAL_GRACE_S`."""
    report: Callable[[PluginError], None] = lambda _: None
    say: Callable[[str], None] = lambda _: None
    """Shows that a call is taking long; it must return at once."""
    agent_command: Callable[[str, str], AbstractContextManager[None]] = lambda *_: nullcontext()
    """Given a node and a command, it surrounds the wait for the answer of that node's agent."""
    has_hung: bool = False
    in_progress: list[tuple[str, object, float]] = field(default_factory=list)
    """The name, function and start of each call that has not returned."""

    def limits(self, spec: MemberSpec, least_s: float = 0.0) -> TimeLimits:
        """Return the time limits for a call of a member.

        spec: what the plug-in's base class declares about the method, such as its `duration`.
        least_s: the time that the system has declared it may need. A user who lowers the timeout
        below `USUAL_S` wants quick failures, so that timeout overrides both `least_s` and `LONG_S`.

        For an ordinary method, at a pace of 1:

            timeout_s  least_s  may be idle for  may take in total
            None       0        60 s             1800 s
            None       300      300 s            1800 s
            10         300      10 s             10 s
        """
        pace = max(1.0, self.pace())
        timeout_s = self.timeout_s or USUAL_S
        if timeout_s < USUAL_S:
            idle_s = total_s = timeout_s * pace
        else:
            idle_s = max(timeout_s * pace, least_s)
            total_s = max(idle_s, LONG_S * pace)
            if self.has_hung:
                idle_s *= AFTER_A_HANG_SHARE

        def grace_s() -> float | None:
            """Return how much longer the call may take, or None while nothing cuts it short."""
            if spec.undoes_faults:
                return HEAL_GRACE_S * pace if self.is_interrupted() else None
            return STOP_GRACE_S * pace if self.is_stopped() else None

        return TimeLimits(
            # A LONG method may use its whole time for waiting. A WHILE_COMPUTING method may exceed
            # the idle limit while it uses the processor.
            idle_s=total_s if spec.duration is Duration.LONG else idle_s,
            total_s=total_s,
            grace_s=grace_s,
            notice_s=NOTICE_S * pace,
            may_compute=spec.duration is Duration.WHILE_COMPUTING,
        )


_SUPERVISION: ContextVar[Supervision | None] = ContextVar("supervision", default=None)
_LEAST_S: ContextVar[float] = ContextVar("least_s", default=0.0)


def supervision() -> Supervision:
    """Return the current supervision; outside of any, one with the usual limits."""
    return _SUPERVISION.get() or Supervision()


@contextmanager
def supervised(by: Supervision) -> Iterator[None]:
    """Supervise the calls of this thread, and of threads that are given a copy of its context."""
    with _SUPERVISION.set(by):
        yield


def with_timeout(timeout_s: float | None) -> AbstractContextManager[None]:
    """Return a context with this time limit for users' code; None keeps the current one."""
    return supervised(Supervision(timeout_s=timeout_s or supervision().timeout_s))


@contextmanager
def allowing(least_s: float) -> Iterator[None]:
    """Give calls at least this long, since the system has declared that it may need it."""
    with _LEAST_S.set(least_s):
        yield


def is_users(plugin: object) -> bool:
    """Return whether an object, or what it wraps, is not built in."""
    if not is_harness_module(type(plugin).__module__):
        return True
    inner = getattr(plugin, "__wrapped__", None)
    return inner is not None and is_users(inner)


def guard[T](
    role: str, plugin: object, member: Member, function: Callable[..., T]
) -> Callable[..., T]:
    """Return a user's method wrapped in time limits and checks, or a built-in one unchanged.

    role: the kind of plug-in, such as "system".
    member: the method as the base class declares it: its `name`, its result's `type`, and a `spec`.
    function: the plug-in's own version of that method.
    """
    if not is_users(plugin):
        return function
    call = _Call(f"{type(plugin).__name__}.{member.name}", function, member, role)
    result_type = get_origin(member.type)

    @functools.wraps(function)
    def guarded(*arguments: object, **named: object) -> Any:  # noqa: ANN401
        result = call.make(lambda: function(*arguments, **named))

        # Iterators and context managers run more of the user's code later, so guard that too.
        if result_type is Iterator:
            return _in_batches(call, iter(result))
        if result_type is AbstractContextManager:
            return _GuardedContext(replace(call, method=_declare_method(object)), result)
        return result

    return guarded


def _declare_method(result: object, spec: MemberSpec | None = None) -> Member:
    """Make up a `Member` for code that no plug-in base class declares, so that `_Call` can run it.

    result: the type that the code must return; `object` allows anything.
    """
    return Member(name="", type=result, spec=spec or MemberSpec(), parameters=())


def call_plugin[T](
    what: str,
    act: Callable[[], T],
    *,
    may_compute: bool = False,
    step: Callable[[], Step | None] | None = None,
    give_up: Callable[[], object] = lambda: None,
) -> T:
    """Call users' code that is not a method of a plug-in, such as the import of its file.

    what: the name of the work, with which messages begin.
    may_compute: whether the work grows with the run, so that computing does not count as hanging.
    step: returns the current step of long work. The time limits then apply to each step.
    give_up: frees what the code holds if it hangs, before that is reported.

    With `may_compute` or `step`, much of the code is ours, so its exceptions pass unchanged.
    Raises: PluginError if the code hangs, exits or raises.
    """
    duration = Duration.WHILE_COMPUTING if may_compute else Duration.USUAL
    method = _declare_method(
        object, MemberSpec(duration=duration, may_raise=may_compute or step is not None)
    )
    call = _Call(what, function=None, method=method, role="", step=step, give_up=give_up)
    result: T = call.make(act)
    return result


def as_plugin_error(error: BaseException) -> PluginError | None:
    """Convert an unhandled exception to a `PluginError`; return None unless a plug-in raised it."""
    if isinstance(error, PluginError):
        return error
    call: _Call | None = vars(error).get(_SOURCE_CALL_ATTRIBUTE)
    return None if call is None else call.wrap_error(error)


@dataclass(frozen=True, slots=True)
class _Call:
    """A piece of users' code, and how to call it."""

    what: str
    """Its name in messages, such as "MySystem.install"."""
    function: object
    """The user's method; None for other code, which goes through `call_plugin`."""
    method: Member
    """The declaration that says what it must return, and how long it may take."""
    role: str
    """The kind of plug-in, such as "system"."""
    step: Callable[[], Step | None] | None = None
    give_up: Callable[[], object] = lambda: None
    """`call_plugin` explains these two."""

    def make(self, act: Callable[[], object]) -> Any:  # noqa: ANN401
        """Call `act` under the watchdog, and return its result.

        A timeout, an exception or a result of the wrong type is reported and raised as a
        `PluginError`. An exception passes unchanged if it is no bug of the user's, or if the
        method is declared with `may_raise`, since the caller then expects it.
        """
        current = supervision()
        entry = (self.what, self.function, time.monotonic())
        current.in_progress.append(entry)
        try:
            limits = replace(
                current.limits(self.method.spec, _LEAST_S.get()),
                notice=lambda at: current.say(f"still waiting for {self.what}{_in_brackets(at)}"),
            )
            result = watched(lambda: self._collect_items(act()), limits, self.step)
        except OverdueError as overdue:
            self.give_up()
            failure = self._make_timeout_error(overdue, current)
        except BaseException as error:
            if not self._is_mistake(error):
                raise
            logger.debug("%s raised", self.what, exc_info=error)  # for --debug
            if isinstance(error, Exception) and self.method.spec.may_raise:
                self._mark_as_source(error)
                raise
            failure = self.wrap_error(error)
        else:
            wrong_result = self._check_result(result)
            if wrong_result is None:
                return result
            failure = wrong_result
        finally:
            current.in_progress.remove(entry)
        current.report(failure)
        raise failure

    def _mark_as_source(self, error: Exception) -> None:
        """Note this call in an exception, for `as_plugin_error` in case nobody handles it."""
        is_users_method = self.function is not None
        # An error has a location only if it came through a line of users' code.
        if is_users_method or error_location(error) is not None:
            vars(error).setdefault(_SOURCE_CALL_ATTRIBUTE, self)

    def _collect_items(self, result: object) -> object:
        """Turn an iterator into the declared list, so that its code runs within the time limit."""
        return (
            list(result) if isinstance(result, Iterator) and is_list(self.method.type) else result
        )

    def _is_mistake(self, error: BaseException) -> bool:
        """Return whether an exception is a bug in users' code.

        An interruption is not. Neither is a `HarnessError`, which is raised on purpose, unless it
        says that a command failed which users' code ran on a node.
        """
        is_main = threading.current_thread() is threading.main_thread()
        # The watchdog raises `Abandoned` inside a call that it has given up.
        if isinstance(error, Abandoned) or (is_main and is_interruption(error)):
            return False
        if isinstance(error, RemoteError):
            # Two failures of commands are not the user's mistake: another fault can break the
            # command of a nemesis, and any command can fail while the run is being stopped.
            is_excused = self.role == "nemesis" or error.reason == RUN_IS_STOPPING
            return not is_excused and error_location(error) is not None
        return not isinstance(error, HarnessError)

    def wrap_error(self, error: BaseException) -> PluginError:
        if isinstance(error, RemoteError):
            problem = f"failed: {error} ({error_location(error)})"
        else:
            problem = f"{'raised' if isinstance(error, Exception) else 'exited with'} "
            problem += located_error(error)
        failure = PluginError(f"{self.what} {problem}", role=self.role)
        failure.__cause__ = error
        return failure

    def _make_timeout_error(self, overdue: OverdueError, current: Supervision) -> PluginError:
        """Return the error for a call that timed out, and note that a call has hung.

        Raises: InterruptedRunError if the call was only given up because the run is stopped.
        """
        at = _in_brackets(overdue.location or definition_location(self.function))
        if overdue.was_stopped:
            raise InterruptedRunError(f"{self.what} had not returned when the run was stopped{at}")
        current.has_hung = True
        message = f"{self.what} did not return within {overdue.after_s:g} s{at}"
        advice = f"if it needs longer, raise {current.option}"
        return PluginTimeoutError(message, advice=advice, role=self.role)

    def _check_result(self, result: object) -> PluginError | None:
        """Return the error for a result that does not fit the declaration; None if it fits."""
        expected, fits = make_type_check(self.method)
        if inspect.iscoroutine(result):
            result.close()
            problem = "is `async`, so its code was never run"
        elif inspect.isgenerator(result) and expected == ANYTHING:
            problem = "contains `yield`, so its code was never run"
        elif not fits(result):
            shown = " ".join(reprlib.repr(result).split())
            problem = f"returned {shown}, but must return {expected}"
        else:
            return None
        location = _in_brackets(definition_location(self.function))
        return PluginError(f"{self.what} {problem}{location}", role=self.role)


def _in_brackets(location: str | None) -> str:
    return f" ({location})" if location else ""


def _in_batches[T](call: _Call, records: Iterator[T]) -> Iterator[T]:
    """Yield what a user's iterator yields, with one guarded call for many records."""
    batch: list[T] = []

    def read() -> list[T]:
        batch.extend(itertools.islice(records, _RECORDS_PER_CALL))
        return batch

    while True:
        batch.clear()
        try:
            call.make(read)
        finally:
            # If the iterator fails, yield the records read so far before the error propagates.
            yield from batch.copy()
        if len(batch) < _RECORDS_PER_CALL:
            return


@dataclass(frozen=True, slots=True)
class _GuardedContext:
    """The context in which a user's workload provides its clients."""

    call: _Call
    context: AbstractContextManager[object]

    def __enter__(self) -> object:
        # Entering must return a factory of clients, so the result is checked to be callable.
        factory = _declare_method(Callable)
        return replace(self.call, method=factory).make(self.context.__enter__)

    def __exit__(self, *error: object) -> bool:
        leave: Callable[..., object] = self.context.__exit__
        return cast("bool", self.call.make(lambda: leave(*error)))
