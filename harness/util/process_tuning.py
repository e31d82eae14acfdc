"""Settings of Python and its libraries for the processes that splitbrain starts."""

import gc
import os
from collections.abc import Iterator
from contextlib import contextmanager

_OBJECTS_BETWEEN_COLLECTIONS = 50_000
"""Imports make so many objects that looking for garbage among them takes a tenth of the time."""


def tune_process() -> None:
    """Make this process use less time and memory. Call it before NumPy or Arrow is imported."""
    # Arrow's own allocator reserves a gigabyte at once, which counts against a limit of memory.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    # NumPy would start a thread for each core, which spin at first; only small matrices are used.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    gc.set_threshold(_OBJECTS_BETWEEN_COLLECTIONS)


@contextmanager
def collecting_seldom() -> Iterator[None]:
    """Collect garbage less often for a while, in a process that is not ours to tune."""
    former = gc.get_threshold()
    gc.set_threshold(former[0] and max(former[0], _OBJECTS_BETWEEN_COLLECTIONS))  # 0 means never
    try:
        yield
    finally:
        gc.set_threshold(*former)
        if not gc.get_freeze_count():
            # This moves the new objects to the oldest generation, without looking at each twice.
            gc.freeze()
            gc.unfreeze()


@contextmanager
def hiding_working_directory() -> Iterator[None]:
    """Keep the programs that `multiprocessing` starts from importing from the working directory.

    It starts them with `python -c`, so a user's `random.py` would replace Python's own. The flag
    `-P` prevents that, but `multiprocessing` has no public way to add a flag. PYTHONSAFEPATH is no
    substitute, since the user's own programs would inherit it.
    """
    from multiprocessing import util  # noqa: PLC0415 - slow to import

    name = "_args_from_interpreter_flags"
    list_flags = getattr(util, name)
    setattr(util, name, lambda: [*list_flags(), "-P"])
    try:
        yield
    finally:
        setattr(util, name, list_flags)
