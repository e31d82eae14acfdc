"""`run --debug`: the options that it changes, its tracebacks, and what quitting a debugger does.

`user_code/debug_clock.py` makes the run wait for a debugger, and `report/terminal/debug_log.py`
prints the operations.
"""

import bdb
import logging
import os
import signal
import sys
import termios
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from splitbrain.core.cluster_kind import ClusterKind
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.engine.report.terminal.debug_log import print_lines
from splitbrain.user_code import client_exceptions
from splitbrain.user_code.client_exceptions import traceback_text
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.tracebacks import error_location

if TYPE_CHECKING:
    from splitbrain.cli.request import Request


def debug_options(
    kind: ClusterKind, request: Request, *, test_count: int, is_repeated: bool
) -> dict[str, Any]:
    """Return the options of `run` as `--debug` changes them: one process, and one client.

    The number of clients stays if the command line gives it, or if it comes with a planted bug or a
    repeated run (`is_repeated`).
    Raises: UsageError if the user's code would run in a process that has no terminal.
    """
    if kind.emulated:
        message = "--debug cannot reach code inside an emulated machine"
        raise UsageError(message, advice="add --cluster embedded")
    # `sources` has the values from the environment or the settings file. `--debug` overrides such
    # a value, but never one that was typed on the command line.
    planned = request.planned
    counts = {"--test-count": test_count, "--client-processes": planned["client_processes"]}
    for flag, count in counts.items():
        if (count or 1) > 1 and flag not in request.sources:
            raise UsageError(f"--debug makes one run in one process: leave out {flag}")
    options = {**planned, "client_processes": 1}
    is_concurrency_explicit = (
        planned["concurrency"] is not None and "--concurrency" not in request.sources
    )
    if not (is_concurrency_explicit or is_repeated or planned["bug"]):
        options["concurrency"] = "1"
    return options


@contextmanager
def debugging() -> Iterator[None]:
    """Wait for debuggers, and print the tracebacks of users' code, while the context is open."""
    printer = _TracebackPrinter()
    harness_logger, plugins_logger = map(logging.getLogger, ("splitbrain", "splitbrain.user_code"))
    with ExitStack() as undo, DEBUG_CLOCK.debugging(), _restoring_terminal():
        undo.callback(setattr, sys, "breakpointhook", sys.breakpointhook)
        undo.callback(plugins_logger.setLevel, plugins_logger.level)
        undo.callback(harness_logger.removeHandler, printer)
        plugins_logger.setLevel(logging.DEBUG)
        harness_logger.addHandler(printer)
        try:
            yield
        except HarnessError as error:
            # `error_location` is None unless the exception passed through the user's code.
            if error.__cause__ is not None and error_location(error.__cause__):
                printer.show(error.__cause__)
            raise


class _TracebackPrinter(logging.Handler):
    """Prints the logged exceptions of clients and of users' code, each once."""

    def __init__(self) -> None:
        super().__init__()
        self._shown: set[str] = set()
        self._has_quit = False

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info[1] if record.exc_info else None
        if error is not None and (
            record.name == client_exceptions.__name__ or error_location(error)
        ):
            self.show(error)

    def show(self, error: BaseException) -> None:
        if _is_quit(error):
            self._stop_run()
        elif (text := traceback_text(error)) not in self._shown:
            self._shown.add(text)
            print_lines(*text.splitlines())

    def _stop_run(self) -> None:
        """End the run as Ctrl-C does, and ignore further calls of `breakpoint()`."""
        if not self._has_quit:
            self._has_quit = True
            sys.breakpointhook = lambda *_, **__: None
            os.kill(os.getpid(), signal.SIGINT)


def _is_quit(error: BaseException) -> bool:
    """Return whether an exception comes from pdb's `quit` command.

    After `breakpoint()` it raises `SystemExit` in pdb's method `do_quit`, otherwise `BdbQuit`.
    """
    names = (frame.f_code.co_name for frame, _ in traceback.walk_tb(error.__traceback__))
    return isinstance(error, bdb.BdbQuit) or (isinstance(error, SystemExit) and "do_quit" in names)


@contextmanager
def _restoring_terminal() -> Iterator[None]:
    """Switch the terminal's echo on again if the run ends while a debugger reads a line."""
    before = termios.tcgetattr(0) if os.isatty(0) else None
    try:
        yield
    finally:
        with suppress(termios.error):
            if before is not None and termios.tcgetattr(0) != before:
                termios.tcsetattr(0, termios.TCSANOW, before)
