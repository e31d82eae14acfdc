"""Tells whether an exception is the error of a broken connection, or was raised from one.

The problem: every driver has its own classes, and applications wrap them. But a bug in the handling
of such an error also has it in its chain, and a text such as "connection" proves nothing.

The method: follow only the links that somebody has made on purpose. Those are `raise ... from`, an
exception among the arguments, and a `raise` in the `except` block itself. The chain must end at an
error of a socket. Drivers in C have none, so there the class decides. Only of another program
nothing is known but its output. The caller must know that it has broken a connection.

Some classes only hint at a connection. gzip raises `EOFError` too, and a driver's `ConnectionError`
is also the base of its errors about logins and pools. Such a hint counts only if no node has
answered since the fault, and nothing speaks against it.
"""

import builtins
import errno
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from subprocess import CalledProcessError
from traceback import walk_tb

from splitbrain.core.errors import StepError, WaitTimeoutError

_MISTAKES = (AssertionError, AttributeError, LookupError, NameError, TypeError, WaitTimeoutError)
"""Nobody reports a broken connection with these, whatever they were raised from."""
_ERRNOS = frozenset(
    {errno.ENOTCONN, errno.ECONNRESET, errno.ECONNREFUSED, errno.EPIPE, errno.EHOSTUNREACH}
)
_CLASS_OF_DRIVER = re.compile(
    r"Connect(ion)?(Error|Exception|Fail|Lost|Loss|Closed|Reset|Refused|Dropped|DoesNotExist)"
    r"|Disconnect|Reconnect|(Network|Transport|RemoteProtocol|SSLEOF)Error|IncompleteRead"
)
_CLASSES_OF_DB_API = frozenset({"OperationalError", "InterfaceError"})
"""They also stand for deadlocks, closed cursors and wrong settings."""
_STATES_OF_CONNECTION = ("08", "57P")
"""How the SQLSTATE of a lost connection, and that of a server that ends or starts, begin."""
_LOST_CONNECTION = re.compile(
    r"connection (to \S+ )?(was |is |already )?(reset|refused|closed|lost|aborted)|disconnected"
    r"|closed the connection|broken pipe|lost connection|ECONNRESET|ECONNREFUSED|socket hang up"
    r"|unexpected EOF|EOF detected|has gone away|terminating connection"
    r"|system is (starting up|shutting down|in recovery|not yet accepting)"
    # A container that is down has neither an address nor a name.
    r"|no route to host|host is unreachable|EHOSTUNREACH|failure in name resolution"
    r"|name or service not known|no such host|getaddrinfo E",
    re.IGNORECASE,
)
_LOGIN_OR_POOL = re.compile(
    r"^\w*(Auth|Pool|MaxConnection|WaitQueue|NotAllowed|AccessRefused)"
    r"|(?i:authentication|password|too many connections|no connection available)"
)
"""For "CLASS: MESSAGE"."""


def is_connection_error(error: BaseException, *, has_reply_since: bool = False) -> bool:
    """Return whether an exception reports a broken connection of this process.

    has_reply_since: whether a node has answered the test since the connection broke.
    """
    with suppress(Exception):  # a driver's exception may have any attributes
        return _leads_to_connection(error, trusts_hints=not has_reply_since, wrappers=())
    return False


def _leads_to_connection(
    error: BaseException, *, trusts_hints: bool, wrappers: tuple[int, ...]
) -> bool:
    """Return whether the error is a failed connection, or was caused by one.

    wrappers: the ids of the exceptions that have led to it, since a chain may be a circle.
    """
    if isinstance(error, _MISTAKES) or not isinstance(error, Exception) or id(error) in wrappers:
        return False
    leads = partial(
        _leads_to_connection, trusts_hints=trusts_hints, wrappers=(*wrappers, id(error))
    )
    if isinstance(error, ExceptionGroup):
        return all(map(leads, error.exceptions))
    has_errno = isinstance(error, OSError) and error.errno in _ERRNOS
    if isinstance(error, ConnectionError) or has_errno or any(map(leads, _list_sources(error))):
        return True
    # A wrapper such as SQLAlchemy's has the same class for a deadlock, so its cause decides.
    is_wrapper = error.__cause__ is not None and _has_class_of_driver(error.__cause__)
    return not is_wrapper and _is_of_driver(error, trusts_hints=trusts_hints)


def _is_of_driver(error: BaseException, *, trusts_hints: bool) -> bool:
    """Return whether an exception without a socket's error behind it reports a lost connection."""
    names = [kind.__name__ for kind in type(error).__mro__]
    if "RpcError" in names:  # gRPC has only one class
        return str(getattr(error, "code", str)()).endswith("UNAVAILABLE")
    if not (isinstance(error, EOFError) or _has_class_of_driver(error)):
        return False
    if isinstance(state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None), str):
        return state.startswith(_STATES_OF_CONNECTION)

    message = str(error)
    if _LOST_CONNECTION.search(message):
        return True
    if _LOGIN_OR_POOL.search(f"{names[0]}: {message}"):
        return False
    has_other_reason = not _CLASSES_OF_DB_API.isdisjoint(names) and any(map(str.isalpha, message))
    return bool(_CLASS_OF_DRIVER.search(names[0])) or (trusts_hints and not has_other_reason)


def is_connection_error_of_program(error: BaseException) -> bool:
    """Return whether a command has failed, and says that it has lost a connection."""
    if isinstance(error, CalledProcessError):
        output = f"{error.stdout!s} {error.stderr!s}"
    elif isinstance(error, StepError) and not isinstance(error, WaitTimeoutError):
        output = str(error)
    else:
        return False
    return _LOST_CONNECTION.search(output) is not None


def is_error_of_killed_command(error: BaseException) -> bool:
    """Return whether a command on a node has failed since it got SIGKILL."""
    status = re.search(r"(?:exit status|exited with) (\d+)", str(error))
    return isinstance(error, StepError) and status is not None and status[1] == "137"


def is_text_of_connection_error(text: str) -> bool:
    """Return whether the last words of a program, such as "CLASS: MESSAGE", are about that."""
    name = text.partition(":")[0].rpartition(".")[2]
    has_class = name == "EOFError" or _CLASS_OF_DRIVER.search(name)
    is_other = _LOGIN_OR_POOL.search(f"{name}: {text}")
    return bool(_LOST_CONNECTION.search(text) or (has_class and not is_other))


def is_name_of_mistake(name: str) -> bool:
    """Return whether a built-in class of this name never reports a broken connection."""
    kind = getattr(builtins, name, None)
    return isinstance(kind, type) and issubclass(kind, _MISTAKES)


def _list_sources(error: BaseException) -> Iterator[BaseException]:
    """Yield the exceptions from which one was raised on purpose."""
    for argument in error.args:  # Cassandra's driver has a dict with the error of each host
        values = argument.values() if isinstance(argument, dict) else [argument]
        yield from (value for value in values if isinstance(value, BaseException))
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
    names = [kind.__name__ for kind in type(error).__mro__]
    return any(name in _CLASSES_OF_DB_API or _CLASS_OF_DRIVER.search(name) for name in names)
