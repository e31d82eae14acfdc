"""Limits of time and memory for reading and checking untrusted histories.

The caller sets them, never the input. The kernel enforces them: time is processor time of this
process, so that results do not depend on other load, and memory is what the process may allocate
beyond its present size.
"""

import gc
import os
import resource
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NoReturn

from splitbrain.core.errors import CheckerError, UsageError
from splitbrain.util.linux import data_bytes, trim_heap

TIME_S = 600.0
MEMORY_MB = 4096
"""The default limits of a step, in processor time and memory."""

PARAMETERS = ("time_limit_s", "memory_mb")
"""The names of the limits as parameters of a checker."""

_AGAIN_S = 1.0
"""Interval at which an exceeded time limit is signalled again, in case other code caught it."""


class LimitError(CheckerError, UsageError):
    """A limit of time or memory was exceeded: the verdict is unknown, or the input is refused."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits of one step: reading a history, or running one checker on it.

    None means that the user has set no limit. The defaults then apply, but checkers that search
    have tighter defaults of their own.
    """

    time_s: float | None = None
    memory_mb: int | None = None
    usual_time_s: float = TIME_S
    """Applies if `time_s` is None."""

    def for_run(self, size_bytes: int) -> Limits:
        """Return the limits for a stored run of this size: the usual time for each GB of it."""
        return replace(self, usual_time_s=round(TIME_S * max(1, size_bytes / 1e9)))

    def parameters(self) -> dict[str, float]:
        """Return the limits that were set, named as the parameters of checkers."""
        limits = zip(PARAMETERS, (self.time_s, self.memory_mb), strict=True)
        return {name: limit for name, limit in limits if limit is not None}


USUAL = Limits()


@contextmanager
def within(limits: Limits, path: Path | None = None) -> Iterator[None]:
    """Apply limits to a block; outside the main thread only the memory limit applies.

    There is no memory limit if the kernel does not report the memory in use, as on macOS.
    Raises: LimitError, naming the path if one is given.
    """
    prefix = "" if path is None else f"{path}: "
    memory_mb = limits.memory_mb or MEMORY_MB
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    used_bytes = data_bytes()
    limit_bytes = soft if used_bytes is None else used_bytes + memory_mb * 1024**2
    finite_limits = [
        limit for limit in (limit_bytes, soft, hard) if limit != resource.RLIM_INFINITY
    ]
    limit_bytes = min(finite_limits, default=resource.RLIM_INFINITY)
    ran_out = False
    try:
        resource.setrlimit(resource.RLIMIT_DATA, (limit_bytes, hard))
        with _timed(limits.time_s or limits.usual_time_s, prefix):
            yield
    except MemoryError:
        ran_out = True
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
    # Raise only now, when the old limit is restored and there is memory for the error.
    if ran_out:
        message = f"{prefix}it needs more than the memory limit of {memory_mb} MB"
        raise LimitError(message, advice="raise it with --memory-limit")


def memory_left() -> int:
    """Return how many bytes this process may still allocate; without a limit, all memory."""
    soft, _ = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY:
        return os.sysconf("SC_PHYS_PAGES") * resource.getpagesize()
    return max(0, soft - (data_bytes() or 0))


@contextmanager
def _timed(limit_s: float, prefix: str) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield  # only the main thread receives signals
        return

    def stop(_signal: int, _frame: object) -> NoReturn:
        message = f"{prefix}the time limit of {limit_s:g} s ran out"
        raise LimitError(message, advice="raise it with --time-limit")

    previous_handler = signal.signal(signal.SIGPROF, stop)
    previous_timer = signal.setitimer(signal.ITIMER_PROF, limit_s, _AGAIN_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, *previous_timer)
        signal.signal(signal.SIGPROF, previous_handler)


@contextmanager
def no_collection() -> Iterator[None]:
    """Disable the cyclic garbage collector for the block.

    Checkers and readers of traces create many objects, and hardly any cycles: collections took half
    of the time or more. If an outer call or another thread has disabled the collector already,
    enabling it again is left to that caller.
    """
    was_on = gc.isenabled()
    try:
        if was_on:
            gc.disable()
        yield
    finally:
        if was_on:
            gc.enable()


def give_back_memory() -> None:
    """Make the C library return freed memory, which it keeps after many small allocations."""
    trim_heap()
