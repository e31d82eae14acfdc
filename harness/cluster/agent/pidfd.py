"""Process descriptors, which unlike a process id never refer to another process later.

Python has them only if the headers that it was built with knew the system calls; the kernel has had
them since 5.3. Their numbers are the same on every architecture that Python runs on, except Alpha.
"""

from __future__ import annotations

import ctypes
import os
import signal

_SEND_SIGNAL = 424
_OPEN = 434


def open_process(pid: int) -> int:
    """Return a file descriptor for a process; it is readable once the process has ended.

    Raises: ProcessLookupError when there is no such process, OSError where the kernel refuses.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)  # noqa: TID251
    return _system_call(_OPEN, pid, 0)


def send_signal(descriptor: int, number: int) -> None:
    """Send a signal to a descriptor's process. Raises: ProcessLookupError if it has ended."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, number)  # noqa: TID251
    else:
        _system_call(_SEND_SIGNAL, descriptor, number, None, 0)


def _system_call(number: int, *arguments: int | None) -> int:
    library = ctypes.CDLL(None, use_errno=True)
    library.syscall.restype = ctypes.c_long
    c_arguments = [None if item is None else ctypes.c_long(item) for item in arguments]
    result = int(library.syscall(ctypes.c_long(number), *c_arguments))
    if result == -1:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
