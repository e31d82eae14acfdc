"""Mounts that only the calling thread sees, and the threads and programs that it starts."""

import ctypes
import os
from pathlib import Path

from splitbrain.cluster.agent.tool import require_success

BIND = 0x1000
MOVE = 0x2000
RECURSIVE = 0x4000
PRIVATE = 0x40000
SLAVE = 0x80000
_libc = ctypes.CDLL(None, use_errno=True)


def unshare_mounts(propagation: int = SLAVE) -> None:
    """Enter a new mount namespace, from which no mount reaches the machine. Raises: OSError."""
    os.unshare(os.CLONE_NEWNS)
    mount("none", "/", RECURSIVE | propagation)


def mount(
    source: Path | str, target: Path | str, flags: int, kind: str = "", options: str = ""
) -> None:
    """Mount by the system call. kind: the type of a new file system. Raises: OSError."""
    names = map(os.fsencode, (source, target, kind))
    require_success(_libc.mount(*names, ctypes.c_ulong(flags), os.fsencode(options) or None))
