"""Looks at what other threads are executing, without the risk of a deadlock."""

import sys
from collections.abc import Mapping
from types import FrameType

from splitbrain.util.resource_limits import no_collection


def thread_frames() -> Mapping[int, FrameType]:
    """Return the innermost frame of each thread, by its id.

    Before 3.11.9, Python hangs for good if the garbage collector runs during this call, and frees
    an object that needs the list of threads (CPython issue 106883).
    """
    with no_collection():
        return sys._current_frames()  # noqa: SLF001 - as documented
