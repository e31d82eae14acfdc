"""Keeps the first traceback of each kind of exception that clients raise.

The history has only one line for an error, and a run may have the same error a million times. Two
exceptions are of one kind if they have the same type, operation and line in the user's code.
"""

import logging
import threading
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar

import msgspec

from splitbrain.core.plugin import is_harness_module
from splitbrain.core.value import Value, convert_if_valid
from splitbrain.user_code.tracebacks import error_location

logger = logging.getLogger(__name__)

FACT = "client_exceptions"
FILE = "tracebacks.txt"
MOST_KINDS = 200
MOST_CHARACTERS = 20_000
"""The limit for one traceback, since a message may quote a large value."""
BACKGROUND = "a background task"
"""Used in place of an operation's name for exceptions outside of any operation."""


class ExceptionKind(msgspec.Struct, frozen=True):
    """A kind of exception; the fact `client_exceptions` lists those of a run."""

    f: str
    name: str
    location: str | None
    is_expected: bool
    """Whether it is a timeout, or the client says what it means."""

    def __str__(self) -> str:
        return f"{self.f} raised {self.name}" + (f" ({self.location})" if self.location else "")


class ClientException(msgspec.Struct, tag="exception", frozen=True):
    """The first exception of a kind."""

    kind: ExceptionKind
    traceback: str


class ClientExceptions:
    """The first exceptions of each kind; any thread may add one."""

    def __init__(self) -> None:
        self.keep: Callable[[ClientException], None] = lambda _: None
        """Called with the first exception of each kind, by one thread at a time."""
        self._kinds: set[ExceptionKind] = set()
        self._lock = threading.Lock()

    def add(self, error: BaseException, f: str, *, is_expected: bool = False) -> None:
        # Libraries define their own classes for timeouts, so go by the name.
        is_expected = is_expected or "Timeout" in type(error).__name__
        kind = ExceptionKind(f, type(error).__name__, error_location(error), is_expected)
        if self._is_wanted(kind):
            logger.debug("%s", kind, exc_info=error)  # for --debug
            self.add_formatted(ClientException(kind, traceback_text(error)))

    def add_formatted(self, exception: ClientException) -> None:
        with self._lock:
            if self._is_wanted(exception.kind):
                self._kinds.add(exception.kind)
                self.keep(exception)

    def _is_wanted(self, kind: ExceptionKind) -> bool:
        return kind not in self._kinds and len(self._kinds) < MOST_KINDS


CURRENT: ContextVar[ClientExceptions | None] = ContextVar("client_exceptions", default=None)
"""Where the exceptions of the current thread's client go."""


def keep_traceback(error: BaseException, f: str, *, is_expected: bool = False) -> None:
    """Tell the run, if there is one, of an exception in this thread's client."""
    if (exceptions := CURRENT.get()) is not None:
        exceptions.add(error, f, is_expected=is_expected)


def traceback_text(error: BaseException) -> str:
    """Return a traceback with its causes, from where the harness called other code."""
    start = error.__traceback__
    while start is not None and is_harness_module(str(start.tb_frame.f_globals.get("__name__"))):
        start = start.tb_next
    text = "".join(traceback.format_exception(type(error), error, start or error.__traceback__))
    if len(text) > MOST_CHARACTERS:
        half = MOST_CHARACTERS // 2
        text = f"{text[:half]}\n[...]\n{text[-half:]}"
    return text.encode(errors="backslashreplace").decode()


def recorded_kinds(facts: Mapping[str, Value]) -> Sequence[ExceptionKind]:
    """Return the kinds of exception that a run has recorded, the first one first."""
    # A system may have its own fact of that name.
    return convert_if_valid(facts.get(FACT), list[ExceptionKind]) or []
