"""Tells whether an exception is the error of a broken connection, or was raised from one.

The problem: every driver has its own classes, and applications wrap them. But a bug in the handling
of such an error also has it in its chain, and a text such as "connection" proves nothing.

The method: follow only the links that somebody has made on purpose. Those are `raise ... from`, an
exception among the arguments, and a `raise` in the `except` block itself. The chain must end at an
error of a socket. Drivers in C have none, so there the class decides. Only of another program
nothing is known but its output. The caller must know that it has broken a connection.
"""

import builtins
import errno
import re
from collections.abc import Iterator
from subprocess import CalledProcessError
from traceback import walk_tb

from splitbrain.core.errors import StepError, WaitTimeoutError

_MISTAKES = (AssertionError, AttributeError, LookupError, NameError, TypeError, WaitTimeoutError)
"""Nobody reports a broken connection with these, whatever they were raised from."""
_ERRNOS = frozenset({errno.ENOTCONN, errno.ECONNRESET, errno.ECONNREFUSED, errno.EPIPE})
_CLASS_OF_DRIVER = re.compile(
    r"Connect(ion)?(Error|Exception|Fail|Lost|Loss|Closed|Reset|Refused|Dropped|DoesNotExist)"
    r"|Disconnect|Reconnect|(Network|Transport|RemoteProtocol|SSLEOF)Error|IncompleteRead"
    r"|^(Operational|Interface)Error$"
)
_STATES_OF_CONNECTION = ("08", "57P")
"""How the SQLSTATE of a lost connection, and that of a server that ends or starts, begin."""
_OUTPUT_OF_PROGRAM = re.compile(
    r"connection (was |is )?(reset|refused|closed|lost|aborted)|closed the connection|broken pipe"
    r"|lost connection|ECONNRESET|ECONNREFUSED|socket hang up|unexpected EOF",
    re.IGNORECASE,
)


def is_connection_error(error: BaseException, wrappers: tuple[int, ...] = ()) -> bool:
    """Return whether an exception reports a broken connection of this process.

    wrappers: the ids of the exceptions that have led to it, since a chain may be a circle.
    """
    if isinstance(error, _MISTAKES) or not isinstance(error, Exception) or id(error) in wrappers:
        return False
    wrappers = (*wrappers, id(error))
    if isinstance(error, ExceptionGroup):
        return all(is_connection_error(member, wrappers) for member in error.exceptions)
    if isinstance(error, ConnectionError | EOFError):
        return True
    if isinstance(error, OSError) and error.errno in _ERRNOS:
        return True
    if any(is_connection_error(source, wrappers) for source in _list_sources(error)):
        return True
    # A wrapper such as SQLAlchemy's has the same class for a deadlock, so its cause decides.
    is_wrapper = error.__cause__ is not None and _has_class_of_driver(error.__cause__)
    return not is_wrapper and _has_class_of_driver(error) and _has_state_of_connection(error)


def is_connection_error_of_program(error: BaseException) -> bool:
    """Return whether a command has failed, and says that it has lost a connection."""
    if isinstance(error, CalledProcessError):
        output = f"{error.stdout!s} {error.stderr!s}"
    elif isinstance(error, StepError) and not isinstance(error, WaitTimeoutError):
        output = str(error)
    else:
        return False
    return _OUTPUT_OF_PROGRAM.search(output) is not None


def is_text_of_connection_error(text: str) -> bool:
    """Return whether the last words of a program, such as "CLASS: MESSAGE", are about that."""
    name = text.partition(":")[0].rpartition(".")[2]
    # The classes of DB-API also stand for deadlocks, so for them the message must decide.
    has_class = _CLASS_OF_DRIVER.search(name) and name not in ("OperationalError", "InterfaceError")
    return bool(has_class or name == "EOFError" or _OUTPUT_OF_PROGRAM.search(text))


def is_name_of_mistake(name: str) -> bool:
    """Return whether a built-in class of this name never reports a broken connection."""
    kind = getattr(builtins, name, None)
    return isinstance(kind, type) and issubclass(kind, _MISTAKES)


def _list_sources(error: BaseException) -> Iterator[BaseException]:
    """Yield the exceptions from which one was raised on purpose."""
    yield from (argument for argument in error.args if isinstance(argument, BaseException))
    if error.__cause__ is not None:
        yield error.__cause__
    elif (handled := error.__context__) is not None and _is_raised_by_handler(error, handled):
        yield handled


def _is_raised_by_handler(error: BaseException, handled: BaseException) -> bool:
    """Return whether the function that has caught one exception has itself raised the other."""
    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    # A traceback begins at the frame that has caught its exception.
    catcher = handled.__traceback__ and handled.__traceback__.tb_frame
    return bool(frames) and frames[-1] is catcher and not _is_builtin_mistake(error)


def _is_builtin_mistake(error: BaseException) -> bool:
    """Return whether Python itself may have raised an error in a handler, as for `int("")`."""
    return type(error).__module__ == "builtins" and isinstance(error, ValueError | ArithmeticError)


def _has_class_of_driver(error: BaseException) -> bool:
    if type(error).__module__ == "sqlite3":  # it has these classes, but no connection to break
        return False
    if any(kind.__name__ == "RpcError" for kind in type(error).__mro__):  # gRPC has only one class
        return str(getattr(error, "code", str)()).endswith("UNAVAILABLE")
    return any(_CLASS_OF_DRIVER.search(kind.__name__) for kind in type(error).__mro__)


def _has_state_of_connection(error: BaseException) -> bool:
    """Return False if a database has answered with an error that is about something else."""
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return not isinstance(state, str) or state.startswith(_STATES_OF_CONNECTION)
