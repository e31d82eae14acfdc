"""Functions for the tests of executors, importable by workers."""

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn


class TwoWordsError(Exception):
    """An exception that cannot be created from its `args`, like some of other packages."""

    def __init__(self, first: str, second: str) -> None:
        super().__init__(f"{first} {second}")


def wait_until(is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.005)


def double(number: int) -> int:
    return 2 * number


def pid(_: int = 0) -> int:
    return os.getpid()


def blocks_sigint() -> bool:
    """Return whether the process blocks SIGINT."""
    return signal.SIGINT in signal.pthread_sigmask(signal.SIG_BLOCK, ())


def nap(seconds: float) -> float:
    time.sleep(seconds)
    return seconds


def refuse(number: int) -> NoReturn:
    raise LookupError(number)


def refuse_in_two_words() -> NoReturn:
    raise TwoWordsError("not", "today")


def die(number: signal.Signals) -> None:
    os.kill(os.getpid(), number)


def die_once(mark: Path) -> int:
    """Kill the process at the first call; return its pid at the second."""
    if not mark.exists():
        mark.touch()
        os.kill(os.getpid(), signal.SIGKILL)
    return os.getpid()


def wait_for(mark: Path, number: int) -> int:
    """Write the pid to a file, and wait until the file `go` exists."""
    began = mark / f"began-{number}"
    began.with_suffix(".new").write_text(str(os.getpid()))
    began.with_suffix(".new").replace(began)
    wait_until((mark / "go").exists)
    return number
