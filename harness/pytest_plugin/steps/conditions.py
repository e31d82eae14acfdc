"""Calls a test's own condition for `wait_until`, and notices one that could not be false.

A failed operation has the result None, which can make a condition such as `read.result != 1` true.
So if none of the results that a condition has used came from the system, it is tried again. If only
some did not, as in `any(read.result == 1 for read in reads)`, or if time is up, it counts as true
and meets a guard.
"""

import inspect
import reprlib
from collections.abc import Callable, Coroutine
from typing import cast

from splitbrain.core.errors import UsageError, WaitTimeoutError
from splitbrain.core.scenario import Sleep
from splitbrain.core.script import TryCondition
from splitbrain.pytest_plugin.steps.connection import Connection
from splitbrain.pytest_plugin.steps.driver_errors import Errors, list_error_classes
from splitbrain.pytest_plugin.steps.outcomes import (
    ANSWERS_IN_CONDITION,
    CommandResult,
    LiveCompletion,
)
from splitbrain.pytest_plugin.steps.thread_errors import TakesSteps
from splitbrain.user_code.tracebacks import brief_error_text

__tracebackhide__ = True


RETRY_S = 0.1
"""The pause between two calls of a condition."""
_SHORT_REPR = reprlib.Repr()
_SHORT_REPR.maxother = 200


def require_function(condition: object) -> None:
    """Refuse a value in place of the function that computes it."""
    if not callable(condition):
        _discard(condition)
        message = f"wait_until needs a function, not {_SHORT_REPR.repr(condition)}"
        raise UsageError(message, advice="write wait_until(lambda: ...)")


def await_condition[T](
    connection: Connection,
    condition: Callable[[], T | None],
    ignoring: Errors,
    timeout_s: float,
    pace: float,
) -> T:
    """Call a condition until it returns something true, and return that."""
    require_function(condition)
    ignored = list_error_classes(ignoring, "ignoring")
    deadline_s = connection.take(TryCondition(timeout_s)).now_s + timeout_s
    while True:
        # Each step stores its outcome in `last_step`. Clear it, so that the error below quotes only
        # a step that the condition itself took.
        connection.last_step.text = ""
        last_error = None
        try:
            value, is_true, answers = _try(connection, condition)
        except ignored as error:
            # Waiting cures neither a mistake in the test, nor the end of its run.
            if isinstance(error, UsageError) or not connection.is_usable:
                raise
            last_error = error
            value, is_true, answers = None, False, []

        is_late = connection.now_s >= deadline_s
        if is_true and all(answers):
            return cast("T", value)
        if is_true and (any(answers) or is_late):
            connection.warn(
                "the condition was true, though one of its operations got no answer; ask .is_ok"
            )
            return cast("T", value)

        seen = (
            f"gave {_SHORT_REPR.repr(value)}" if all(answers) else "got no answer to an operation"
        )
        if last_error is not None:
            seen = f"raised {brief_error_text(last_error)}"
        if is_late:
            break
        connection.take(Sleep(RETRY_S))

    message = f"the condition still {seen} after {timeout_s * pace:g} s"
    if connection.last_step.text:
        message += f"; its last step: {connection.last_step.text}"
    raise WaitTimeoutError(message) from last_error


def _try[T](
    connection: Connection, condition: Callable[[], T | None]
) -> tuple[T | None, bool, list[bool]]:
    """Call a condition once. Return its value, whether that is true, and which answers it had."""
    answers: list[bool] = []
    token = ANSWERS_IN_CONDITION.set(answers)
    try:
        value = condition()
        _check_value(connection, value)
        return value, bool(value), answers
    except TypeError, AttributeError:
        if all(answers):
            raise
        return None, False, answers  # as for `7 in read.result`
    finally:
        ANSWERS_IN_CONDITION.reset(token)


def _check_value(connection: Connection, value: object) -> None:
    """Notice a value that is true only because the work that it stands for was not done."""
    if isinstance(value, Coroutine) or inspect.isasyncgen(value):
        _discard(value)
        advice = "write `await cluster.aio.wait_until(...)`"
        raise UsageError("the condition is async, and nothing awaits it", advice=advice)

    if inspect.isgenerator(value) or isinstance(value, map | filter):
        message = "the condition returned a generator, which is always true"
        raise UsageError(message, advice="pass it to all() or any()")
    if inspect.ismethod(value) and isinstance(value.__self__, TakesSteps):
        message = f"the condition returned the method {value.__name__}, which is always true"
        raise UsageError(message, advice="call it")

    # A right test may wait until such an object exists.
    if inspect.isawaitable(value):
        connection.warn("the condition returned an awaitable, which is always true; await it")
    elif inspect.isroutine(value):
        connection.warn(
            f"the condition returned the function {value.__name__}, which is always true; call it"
        )

    if isinstance(value, list | tuple):
        outcomes = [item for item in value if isinstance(item, LiveCompletion | CommandResult)]
        if not all(outcomes):
            connection.warn("the condition was true, though a step in its list failed; use all()")


def _discard(value: object) -> None:
    """Keep Python from warning of a coroutine that was never awaited."""
    if isinstance(value, Coroutine):
        value.close()
