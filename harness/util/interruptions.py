"""Makes a time limit, or the end of the calling process, stop a command as Ctrl-C does.

The problem: runs, hunts and pools all know how to stop after Ctrl-C. They heal their faults, and
store what they have. But a caller in Python is also stopped in other ways. A time limit such as
pytest-timeout's raises an exception from a signal handler, which unwinds the waiting thread and
leaves the run behind. And a child process notices neither that, nor the death of its parent.

The method: turn each of these into one Ctrl-C. `deferring_signal_errors` holds the exception back
until the command has stopped. `interrupt_at_hangup` does the same across a pipe.
"""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from traceback import walk_tb
from types import FrameType

from splitbrain.util.signals import count_interrupts, requests_to_end

__tracebackhide__ = True  # pytest shows the line of the test instead

_Handler = Callable[[int, FrameType | None], object]


@contextmanager
def deferring_signal_errors() -> Iterator[None]:
    """Treat an exception from a signal handler as Ctrl-C, and raise it when the block has ended.

    A real Ctrl-C that the block has collected is raised then too, as KeyboardInterrupt.
    """
    if threading.current_thread() is not threading.main_thread():
        yield  # signal handlers run only in the main thread
        return

    errors: list[BaseException] = []

    def call_and_defer(handler: _Handler, number: int, frame: FrameType | None) -> None:
        try:
            handler(number, frame)
        except BaseException as error:  # noqa: BLE001 - raised again below
            errors.append(error)
            _press_ctrl_c()

    handlers = _find_handlers()
    for request in (signal.SIGINT, *requests_to_end()):  # commands handle these themselves
        handlers.pop(request, None)
    for number, handler in handlers.items():
        signal.signal(number, partial(call_and_defer, handler))

    earlier_interrupts = count_interrupts()
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        # Whatever the block raises after an interruption is only its consequence.
        if errors:
            raise errors[0] from None
        if count_interrupts() > earlier_interrupts:
            raise KeyboardInterrupt from None


def is_from_signal_handler(error: BaseException) -> bool:
    """Return whether an exception was raised by one of the current signal handlers."""
    handler_codes = [getattr(handler, "__code__", None) for handler in _find_handlers().values()]
    return any(frame.f_code in handler_codes for frame, _ in walk_tb(error.__traceback__))


def interrupt_at_hangup(pipe: int) -> None:
    """Act as if Ctrl-C was pressed once the other end of a pipe is closed, or its process dies.

    A terminal sends Ctrl-C to both processes. The hangup that follows must not count as a second
    one, which would tear a run down without its logs. So the decision is made in a signal handler,
    which Python calls after that of a pending Ctrl-C.
    """

    def interrupt_once(_number: int, _frame: FrameType | None) -> None:
        if count_interrupts() == 0:
            _press_ctrl_c()

    def await_hangup() -> None:
        os.read(pipe, 1)
        signal.pthread_kill(main_thread, signal.SIGUSR2)

    main_thread = threading.get_ident()
    signal.signal(signal.SIGUSR2, interrupt_once)
    threading.Thread(target=await_hangup, name="await hangup", daemon=True).start()


def _find_handlers() -> dict[int, _Handler]:
    """Return the signal handlers that are written in Python, by signal."""
    handlers = {number: signal.getsignal(number) for number in signal.valid_signals()}
    return {number: handler for number, handler in handlers.items() if callable(handler)}


def _press_ctrl_c() -> None:
    """Do what Ctrl-C does now, even in a process that was started with that signal ignored."""
    handler = signal.getsignal(signal.SIGINT)
    if not callable(handler):
        raise KeyboardInterrupt
    handler(signal.SIGINT, None)
