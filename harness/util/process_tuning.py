"""Settings of Python and its libraries for the processes that splitbrain starts."""

from __future__ import annotations

import gc
import os


def tune_process() -> None:
    """Make this process use less time and memory. Call it before NumPy or Arrow is imported."""
    # Arrow's own allocator reserves a gigabyte at once, which counts against a limit of memory.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    # NumPy would start a thread for each core, which spin at first; only small matrices are used.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    # Imports make so many objects that looking for garbage among them takes a tenth of the time.
    gc.set_threshold(50_000)
