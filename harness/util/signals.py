"""Handles Ctrl-C, SIGTERM and SIGHUP, and ends processes that would otherwise stay."""

import atexit
import os
import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from types import FrameType
from typing import NoReturn

LEAVING_S = 2.0
"""How long threads get to end once the program is done."""

# The signals that have raised KeyboardInterrupt so far.
_noted: list[int] = []
# The signals that `collected_interrupts` has kept from raising it.
_collected: list[int] = []


def note_interruptions() -> None:
    """Make Ctrl-C, SIGTERM and SIGHUP raise KeyboardInterrupt, and remember that they did.

    Signals that were ignored when the program started stay ignored, as with nohup.
    """
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, _interrupt)
    for number in requests_to_end():
        signal.signal(number, _interrupt)


def requests_to_end() -> tuple[signal.Signals, ...]:
    """Return SIGTERM, and also SIGHUP unless this process ignores it, as under nohup."""
    is_ignored = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return (signal.SIGTERM,) if is_ignored else (signal.SIGTERM, signal.SIGHUP)


def is_interruption(error: BaseException) -> bool:
    """Return whether a Ctrl-C is behind an error.

    It can occur at any instruction. While a class is being created, or in a plug-in's code, it
    becomes the cause of another error; C code may even raise an error of its own without that
    cause. Any error after a Ctrl-C is therefore treated as its consequence.
    """
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, KeyboardInterrupt):
            return True
        cause = cause.__cause__ or cause.__context__
    return bool(_noted)


def raise_noted() -> None:
    """Raise KeyboardInterrupt if one was raised before: C code may have lost it."""
    if _noted:
        raise KeyboardInterrupt


def count_interrupts() -> int:
    """Return how many requests to end this process has noted or collected so far."""
    return len(_noted) + len(_collected)


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:  # noqa: ARG001 - the signal's form
    _noted.append(number)
    raise KeyboardInterrupt


@contextmanager
def collected_interrupts() -> Iterator[Sequence[int]]:
    """Yield a list to which each Ctrl-C, SIGTERM and SIGHUP is appended, instead of raising.

    Only the main thread can install signal handlers, so in any other thread the list stays empty.
    """
    received: list[int] = []
    if threading.current_thread() is not threading.main_thread():
        yield received
        return

    def collect(number: int, _frame: FrameType | None) -> None:
        received.append(number)
        _collected.append(number)

    old_handlers = {
        number: signal.signal(number, collect) for number in (signal.SIGINT, *requests_to_end())
    }
    try:
        yield received
    finally:
        for number, handler in old_handlers.items():
            signal.signal(number, handler)


@contextmanager
def interrupts_blocked() -> Iterator[None]:
    """Block Ctrl-C and SIGHUP in processes and threads that are started inside the block.

    A terminal sends these signals to all processes of a command.
    """
    from multiprocessing import resource_tracker  # noqa: PLC0415 - slow to import

    resource_tracker.ensure_running()  # starting it later would unblock SIGINT
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGHUP})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def end_with_parent() -> None:
    """End this process as soon as its parent process has ended.

    A worker of a pool waits for its next task on a pipe that it holds open itself, so it would wait
    forever after the death of its parent.
    """
    from multiprocessing import parent_process  # noqa: PLC0415

    parent = parent_process()
    assert parent is not None, "only a program that multiprocessing began has a parent"

    def watch() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=watch, name="end with parent", daemon=True).start()


def end_despite_threads(code: int) -> None:
    """Let this process end with an exit code soon, even if threads still run.

    Python waits at its exit for every thread that is no daemon thread, and client libraries start
    such threads. Call this when the program is done; it returns at once.
    """

    def blocking_threads() -> list[threading.Thread]:
        main = threading.main_thread()
        return [
            thread for thread in threading.enumerate() if not thread.daemon and thread is not main
        ]

    def clean_up_and_exit() -> None:
        if not blocking_threads():
            return
        try:
            atexit._run_exitfuncs()  # noqa: SLF001 - `os._exit` would skip them
            for stream in (sys.stdout, sys.stderr):
                with suppress(OSError, ValueError):
                    stream.flush()
        finally:
            os._exit(code)

    def exit_without_cleanup() -> None:  # a library's exit function may wait for its thread too
        if blocking_threads():
            os._exit(code)

    if blocking_threads():
        for delay_s, act in ((LEAVING_S, clean_up_and_exit), (5 * LEAVING_S, exit_without_cleanup)):
            timer = threading.Timer(delay_s, act)
            timer.daemon = True
            timer.start()
