"""The `with` block of `cluster.record`, which puts a call of the test's driver into the history."""

import threading
from typing import Self

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Invocation
from splitbrain.core.script import BeginOperation, EndOperation, Remark
from splitbrain.core.value import Value, require_value
from splitbrain.pytest_plugin.steps.connection import (
    BY_DRIVER,
    UNJUDGED,
    Connection,
    find_calling_line,
)
from splitbrain.pytest_plugin.steps.driver_errors import Errors, list_error_classes
from splitbrain.pytest_plugin.steps.handle import Handle
from splitbrain.user_code.tracebacks import brief_error_text

__tracebackhide__ = True


class RecordedOperation(Handle):
    """One operation of a driver. Set `result` after a read, and `applied` after a `cas`."""

    __slots__ = (
        *("_connection", "_id", "_line", "_node", "_operation", "_refusals"),
        *("applied", "result"),
    )
    _noun = "a recorded operation"
    _advice = "use it in a `with` statement, and set its .result"

    result: Value
    """What the driver returned, as a JSON value like those that were written."""
    applied: bool
    """False if a precondition did not hold."""

    def __init__(
        self, connection: Connection, operation: Invocation, node: str | None, refused_by: Errors
    ) -> None:
        _require_json(operation.key, "key")
        _require_json(operation.argument, "argument")
        self._refusals = list_error_classes(refused_by, "refused_by")
        self._connection = connection
        self._operation = operation
        self._node = node
        self._id = next(connection.ids)
        self._line = find_calling_line()
        remark = Remark("this step was never taken; use it in a `with` statement", spoils_test=True)
        connection.pending_remarks[self._id] = remark, self._line

    def __enter__(self) -> Self:
        if self._connection.pending_remarks.pop(self._id, None) is None:
            raise UsageError("this operation is over", advice="call record() for each operation")
        if self._connection.has_finished:
            self._connection.warn(UNJUDGED)
        f, key, argument = self._operation.f, self._operation.key, self._operation.argument
        step = BeginOperation(self._id, threading.get_ident(), f, key, argument, self._node)
        self._connection.take(step, self._line, unrepeatable=BY_DRIVER)
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None:
            self._end_with_error(error)
            return
        result = getattr(self, "result", None)
        try:
            _require_json(result, "result")
        except UsageError as mistake:
            self._end_with_error(mistake)
            raise

        applied = bool(self.applied) if hasattr(self, "applied") else None
        step = EndOperation(self._id, "ok", hasattr(self, "result"), result, applied)
        self._connection.take(step, self._line, unrepeatable=BY_DRIVER)

    def _end_with_error(self, error: BaseException) -> None:
        if self._connection.is_usable and isinstance(error, Exception):
            is_refused = isinstance(error, self._refusals) and not isinstance(error, UsageError)
            text = brief_error_text(error)
            step = EndOperation(self._id, "fail" if is_refused else "info", error=text)
            self._connection.take(step, self._line, unrepeatable=BY_DRIVER)


def _require_json(value: object, role: str) -> None:
    try:
        require_value(value)
    except ValueError:
        message = f"the {role} {value!r:.40} is no JSON value"
        raise UsageError(message, advice="convert it, as with int() or decode()") from None
