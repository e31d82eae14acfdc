"""Collects what a test prints and logs, with the time of each line.

pytest captures the same output, but without times, so it could not be shown beside the nodes' logs.
This module only listens: it changes no level of a logger, and passes everything on.
"""

import inspect
import logging
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Literal, NamedTuple

LINES_KEPT = 5000
TEXT_LIMIT = 4000
_HARNESS = ("splitbrain.", "rich.", "paramiko.", "_pytest.")
"""The modules and loggers whose output is not the test's."""

SIMULATED_TIMES_S: dict[str, float] = {}
"""By the path of each simulated run that is under way, its time since the load began."""

Level = Literal["", "warning", "error"]


class Line(NamedTuple):
    """A printed line, a record of `logging`, or the exception that has ended a thread."""

    unix_ns: int
    simulated_times_s: dict[str, float]
    text: str
    level: Level | None
    """None for a printed line."""
    is_echo: bool
    """Whether a handler of `logging` has printed it."""


class OutputListener(logging.Handler):
    """Keeps the last lines of one test."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: deque[Line] = deque(maxlen=LINES_KEPT)
        self.count = 0
        self._unfinished: dict[tuple[int, int], str] = {}
        """By thread and stream, what was written since the last line break."""

    @contextmanager
    def listening(self) -> Iterator[None]:
        """Listen to the streams and the handlers that are in place at this moment."""
        with ExitStack() as stack:
            stack.callback(self._finish_lines)
            for stream in (sys.stdout, sys.stderr):
                stack.enter_context(self._listening_to_stream(stream))
            stack.enter_context(self._listening_to_threads())

            # The first handler of the root logger would switch off `basicConfig` and the handler
            # of last resort. There is none only without pytest's plug-in for logging.
            if logging.root.handlers:
                logging.root.addHandler(self)
                stack.callback(logging.root.removeHandler, self)
            yield

    def emit(self, record: logging.LogRecord) -> None:
        if f"{record.name}.".startswith(_HARNESS):
            return
        with suppress(Exception):  # pytest's own handler reports a record that is malformed
            message = record.getMessage()
            # This handler comes last, so another one may have printed the same record just now.
            while self.lines and self.lines[-1].is_echo and message in self.lines[-1].text:
                self.lines.pop()
                self.count -= 1

            level: Level = "warning" if record.levelno >= logging.WARNING else ""
            if record.levelno >= logging.ERROR:
                level = "error"
            error = record.exc_info[1] if record.exc_info else None
            self._add(_append_error(f"{record.levelname} {record.name}: {message}", error), level)

    def _add(self, text: str, level: Level | None = None, *, is_echo: bool = False) -> None:
        self.count += 1
        times_s = SIMULATED_TIMES_S.copy()
        self.lines.append(Line(time.time_ns(), times_s, text[:TEXT_LIMIT], level, is_echo))

    @contextmanager
    def _listening_to_stream(self, stream: Any) -> Iterator[None]:  # noqa: ANN401 - any file
        """Shadow the stream's method `write`. The stream stays, since others refer to it."""
        if "write" in getattr(stream, "__dict__", ["write"]):  # it cannot be done, or has been
            yield
            return
        write = stream.write

        def write_and_keep(text: str) -> object:
            written = write(text)
            frame = inspect.currentframe()
            caller = frame.f_back.f_globals.get("__name__") if frame and frame.f_back else ""
            if isinstance(text, str) and not f"{caller}.".startswith(_HARNESS):
                self._keep_written(id(stream), text, is_logged=caller == "logging")
            return written

        stream.write = write_and_keep
        try:
            yield
        finally:
            vars(stream).pop("write", None)

    def _keep_written(self, stream_id: int, text: str, *, is_logged: bool) -> None:
        if is_logged:
            self._add(text.rstrip("\n"), is_echo=True)
            return
        writer = (threading.get_ident(), stream_id)
        *lines, rest = (self._unfinished.pop(writer, "") + text).split("\n")
        if rest:
            self._unfinished[writer] = rest[:TEXT_LIMIT]
        for line in filter(str.strip, lines):
            self._add(line)

    def _finish_lines(self) -> None:
        while self._unfinished:
            self._add(self._unfinished.popitem()[1])

    @contextmanager
    def _listening_to_threads(self) -> Iterator[None]:
        """Keep the exceptions that end threads. pytest only warns of them, after the test."""
        earlier_hook = threading.excepthook

        def keep_exception(arguments: threading.ExceptHookArgs) -> None:
            if arguments.exc_type is not SystemExit:
                name = arguments.thread.name if arguments.thread else ""
                self._add(_append_error(f"the thread {name} died", arguments.exc_value), "error")
            earlier_hook(arguments)

        threading.excepthook = keep_exception
        try:
            yield
        finally:
            if threading.excepthook is keep_exception:  # or else a fixture has set its own
                threading.excepthook = earlier_hook


def _append_error(text: str, error: BaseException | None) -> str:
    """Return a text whose first line also names an exception, followed by its traceback."""
    if error is None:
        return text
    summary = traceback.format_exception_only(error)[0].partition("\n")[0]
    return f"{text}: {summary}\n{''.join(traceback.format_exception(error)).rstrip()}"
