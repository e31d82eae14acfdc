"""A client with a persistent connection that separates definite errors from unknown outcomes.

`invoke` connects if there is no connection, sets the time limit, and calls the method that is named
like the operation. An exception becomes `Fail` if the operation certainly had no effect, and `Info`
(outcome unknown) otherwise. Unless the operation was merely refused, the connection is then
normally closed. An event loop is started only when something must be awaited, and ends with the
connection.

Private names begin with two underscores so that they cannot collide with names in users'
subclasses. Deadlines use `DEBUG_CLOCK`, which with `--debug` stops while a debugger is waiting.
"""

import contextlib
import inspect
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any, ClassVar

from splitbrain.core.client import (
    ABSENT_ERROR_PREFIX,
    CancelledOperationError,
    Directions,
    Fail,
    Info,
    Reply,
)
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Vocabulary
from splitbrain.core.value import Value
from splitbrain.user_code.client_exceptions import keep_traceback
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.tracebacks import call_error_text

if TYPE_CHECKING:
    from splitbrain.user_code.event_loop import EventLoop


_SHORTEST_S = 0.001
_LOOP_IS_MISSING = ("no current event loop", "no running event loop")


class Meaning(Enum):
    """What an error says about the operation that it ended.

    REFUSED: the operation did not happen, and never will.
    MOVED: the same, and the client must connect to another node.
    ABSENT: the same as MOVED, because the stream, queue or table does not exist.
    UNKNOWN: the operation may have happened.
    """

    REFUSED = "refused"
    MOVED = "moved"
    ABSENT = "absent"
    UNKNOWN = "unknown"


class _NodeAddress:
    """The address of a client's node. Unlike a property, it lets a client assign another."""

    def __get__(self, client: ConnectedClient[Any] | None, owner: type | None = None) -> str:
        return "" if client is None else client.addresses[client.node]


class ConnectedClient[C](ABC):
    """Performs operations over a persistent connection; subclasses define one method per operation.

        class Client(ConnectedClient[Database]):
            errors = {NotLeaderError: Meaning.MOVED}

            def connect(self, timeout_s):
                return Database(self.address, timeout_s)

            def read(self, connection, key, argument):
                return Ok(connection.get(key))

    Operations, `connect`, `limit` and `disconnect` may be `async`. They share one event loop for as
    long as the connection lasts. An operation is cancelled at its timeout, with an unknown outcome.

    node, session: the node that the client talks to, and the session that it acts for.
    """

    errors: ClassVar[Mapping[type[BaseException], Meaning]] = {}
    """The meaning of errors by type; the first match counts. All others, above all timeouts, are
    UNKNOWN. An error while connecting means that the operation did not happen. Nothing is retried.
    """
    takes_keys: ClassVar[bool] = True
    """False when no operation has a key, as in a bank whose transfers name both accounts."""
    keep_connection: ClassVar[bool] = False
    """Set it to test how a client library connects again. What `connect` has returned is then used
    until the end of the run, through every error, as an application would use it."""
    keep_after_timeout: ClassVar[bool] = False
    """Set it to test a client library: the next operation then uses the same connection after a
    timeout or a cancellation, as an application would. Other errors still close the connection."""
    stays_at_node: bool = False
    """Set by a test's `client(node, stay=True)`. `connect` should then look for no other node."""
    node: str
    session: int
    addresses: Mapping[str, str]
    """The address of each node. The run sets it before `open`."""
    addresses_of: Callable[[str], list[str]]
    """Returns the addresses of a role's nodes: `self.addresses_of("broker")[0]`."""
    address = _NodeAddress()
    """The address of `node`."""
    _connection: C | None = None
    __loop: EventLoop | None = None
    __deadline_s = 0.0

    @abstractmethod
    def connect(self, timeout_s: float) -> C | Coroutine[Any, Any, C]:
        """Return a new connection, within the time limit."""

    def disconnect(self, connection: C) -> Coroutine[Any, Any, None] | None:
        """Close a connection, which may be broken; by default with its `aclose` or `close`."""
        close = getattr(connection, "aclose", None) or getattr(connection, "close", None)
        return close() if close else None

    def limit(self, connection: C, timeout_s: float) -> Coroutine[Any, Any, None] | None:  # noqa: B027
        """Set the time limit of the next operation, if the connection has such a setting."""

    @classmethod
    def cannot_cancel(cls) -> str | None:
        """Return why the fault `cancel` cannot work with this client, or None."""
        # The fault shortens an operation's timeout. A client can obey that timeout if it has async
        # operations, or if it overrides `invoke` or `limit`.
        has_own_invoke = not _is_from_this_package(cls.invoke)
        has_own_limit = cls.limit is not ConnectedClient.limit
        if _has_async_operation(cls) or has_own_invoke or has_own_limit:
            return None
        return (
            f"{cls.__name__} ignores the timeout of each operation: add a method such as "
            "`def limit(self, connection, timeout_s): connection.settimeout(timeout_s)`"
        )

    def meaning(self, error: Exception) -> Meaning:
        """Return what an error means; override it if the type is not enough."""
        meanings = (meaning for kind, meaning in self.errors.items() if isinstance(error, kind))
        return next(meanings, Meaning.UNKNOWN)

    def only_reads(self, f: str, argument: Value) -> bool:
        """Return whether an operation is read-only, so that a failed one had no effect."""
        del argument
        return f == "read"

    def open(self, node: str, session: int) -> None:
        """Prepare to talk to `node`; the first operation makes the connection."""
        self.node = node
        self.session = session

    def follow_directions(self, directions: Directions) -> None:
        """Prepare for an operation of a test; see `Directable`."""
        has_stayed, self.stays_at_node = self.stays_at_node, Directions.STAY in directions
        # After a restart, a library that is under test must connect again by itself.
        may_close = self.keep_connection is not True or has_stayed != self.stays_at_node
        if Directions.RECONNECT in directions and may_close:
            self.close()

    def invoke(self, f: str, key: Value, argument: Value, timeout_s: float) -> Reply:
        """Perform one operation with the method of the same name."""
        self.__deadline_s = DEBUG_CLOCK.now_s() + timeout_s
        operation: Callable[[C, Value, Value], Any] | None = getattr(self, f, None)
        if operation is None:
            return Fail(f"{type(self).__name__} has no method {f!r}")
        if self._connection is None:
            try:
                self._connection = self.__open_connection(timeout_s, operation)
            except Exception as error:  # noqa: BLE001 - whatever the error, no request was sent
                return self.__handle_connect_error(error, f)

        # The text of an error may point to the method that has failed.
        running_method: object = self.limit
        try:
            self._await_if_needed(self.limit(self._connection, self.__left_s()))
            running_method = operation
            return self._reply(self._await_if_needed(operation(self._connection, key, argument)))
        except Exception as error:  # noqa: BLE001 - `meaning` classifies it
            return self.__handle_operation_error(error, f, argument, running_method)

    def __handle_connect_error(self, error: Exception, f: str) -> Fail:
        self.__close_loop(disconnect=lambda: None)
        meaning = self.meaning(error)
        self.__keep_traceback(error, f, meaning)
        prefix = ABSENT_ERROR_PREFIX if meaning is Meaning.ABSENT else "no connection: "
        return Fail(prefix + call_error_text(error, self.connect))

    def __handle_operation_error(
        self, error: Exception, f: str, argument: Value, failed_method: object
    ) -> Reply:
        """Close the connection if an error requires that, and return the operation's outcome."""
        # A cancelled operation may have had an effect. Do not look it up in `errors`: the exception
        # is an OSError, to which the client may have given another meaning.
        is_cancelled = isinstance(error, CancelledOperationError)
        meaning = Meaning.UNKNOWN if is_cancelled else self.meaning(error)
        self.__keep_traceback(error, f, meaning)
        if meaning is not Meaning.REFUSED and not self.__keeps_connection(error, meaning):
            self.close()

        had_no_effect = meaning is not Meaning.UNKNOWN or self.only_reads(f, argument)
        text = call_error_text(error, failed_method)
        if meaning is Meaning.ABSENT:
            text = ABSENT_ERROR_PREFIX + text
        return Fail(text, is_redirect=meaning is Meaning.MOVED) if had_no_effect else Info(text)

    def __keep_traceback(self, error: Exception, f: str, meaning: Meaning) -> None:
        is_listed = isinstance(error, (CancelledOperationError, *self.errors))
        keep_traceback(error, f, is_expected=is_listed or meaning is not Meaning.UNKNOWN)

    def __open_connection(self, timeout_s: float, operation: object) -> C:
        """Call `connect`, and await its result if that is not an open connection yet."""
        connection = self.__call_connect(timeout_s)
        # Some async libraries return a connection that opens only when it is awaited. That is left
        # to the client if its operation is not async, since it may run a loop of its own.
        if isinstance(connection, Coroutine) or inspect.iscoroutinefunction(operation):
            return self._await_if_needed(connection)
        return connection

    def __call_connect(self, timeout_s: float) -> C | Coroutine[Any, Any, C]:
        """Call `connect`, and again within the event loop if its library demands a loop.

        The first attempt is outside the loop, because `connect` may block or run a loop of its own.
        """

        async def connect_in_loop() -> C | Coroutine[Any, Any, C]:
            return self.connect(timeout_s)

        try:
            return self.connect(timeout_s)
        except RuntimeError as error:
            if not any(text in str(error) for text in _LOOP_IS_MISSING):
                raise
            return self.__ensure_loop().wait(connect_in_loop(), self.__left_s())

    def __keeps_connection(self, error: Exception, meaning: Meaning) -> bool:
        """Return whether the client's declarations let the connection survive this error."""
        if self.keep_connection is True:
            if self.__loop is not None:
                self.__loop.finish_cancellation()
            return True
        if self.keep_after_timeout is not True or meaning is not Meaning.UNKNOWN:
            return False
        # Many libraries have an exception of their own for timeouts.
        is_timeout = isinstance(error, TimeoutError) or self.__left_s() <= _SHORTEST_S
        return is_timeout and (self.__loop is None or self.__loop.finish_cancellation())

    def _reply(self, result: Reply) -> Reply:
        """Return the reply of an operation, which subclasses may have to wait for."""
        return result

    def _await_if_needed[T](self, result: T | Awaitable[T]) -> T:
        """Return what a method returned; a coroutine gets the rest of the operation's time."""
        if not isinstance(result, Awaitable):
            return result
        value: T = self.__ensure_loop().wait(result, self.__left_s())
        return value

    def __left_s(self) -> float:
        return max(_SHORTEST_S, self.__deadline_s - DEBUG_CLOCK.now_s())

    def __ensure_loop(self) -> EventLoop:
        if self.__loop is None:
            from splitbrain.user_code.event_loop import EventLoop  # noqa: PLC0415 - asyncio is slow to import

            self.__loop = EventLoop()
        return self.__loop

    def __close_loop(self, disconnect: Callable[[], object]) -> None:
        """End the event loop, if there is one, after it has run `disconnect`."""
        loop = self.__loop
        self.__loop = None
        if loop is not None:
            loop.close(disconnect)

    def close(self) -> None:
        """Close the connection; the next operation opens a new one."""
        connection = self._connection
        self._connection = None
        if connection is None:
            self.__close_loop(disconnect=lambda: None)
        elif self.__loop is not None:
            self.__close_loop(lambda: self.disconnect(connection))
        else:
            with contextlib.suppress(Exception):
                self.__disconnect_without_loop(connection)

    def __disconnect_without_loop(self, connection: C) -> None:
        """Call `disconnect`; if it turns out to be async, start a loop just to finish it."""
        closing = self.disconnect(connection)
        if isinstance(closing, Coroutine):
            self.__ensure_loop()
            self.__close_loop(lambda: closing)


def _is_from_this_package(definition: object) -> bool:
    return definition.__module__.startswith(f"{__package__}.")


def _has_async_operation(client_class: type) -> bool:
    """Return whether a client has a public async method that no base in this package declares."""
    builtin_bases = filter(_is_from_this_package, client_class.__mro__)
    helpers = {name for base in builtin_bases for name in vars(base)}
    return any(
        inspect.iscoroutinefunction(getattr(client_class, name))
        for name in dir(client_class)
        if name not in helpers and not name.startswith("_")
    )


def client_for[K: ConnectedClient[Any]](
    vocabulary: Vocabulary, classes: Sequence[type[K]], name: str
) -> type[K]:
    """Return the first class that has a method for each operation of a workload.

    name: the system's name in messages.
    Raises: UsageError when there is none.
    """
    fitting = [
        client_class for client_class in classes if client_class.takes_keys or not vocabulary.keyed
    ]
    for client_class in fitting:
        if all(callable(getattr(client_class, function.name, None)) for function in vocabulary):
            return client_class
    operations = ", ".join(sorted(vocabulary.functions))
    raise UsageError(f"{name} has no data type with the operations {operations}")


def functions_of(classes: Sequence[type[ConnectedClient[Any]]]) -> frozenset[str]:
    """Return the names of all operations that these classes support.

    Methods of a base that all classes share are not operations.
    """
    shared = set.intersection(*({*client_class.__mro__} for client_class in classes)) - {*classes}
    helpers = {name for base in (*shared, ConnectedClient) for name in vars(base)}
    return frozenset(
        name
        for client_class in classes
        for name in dir(client_class)
        if not name.startswith("_")
        and name not in helpers
        and callable(getattr(client_class, name))
    )
