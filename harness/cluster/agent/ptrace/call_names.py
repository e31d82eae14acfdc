"""Names the system calls at which a thread may pause, by what they do and on what; x86-64."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence

from ..files.data_names import pattern_of
from .file_calls import FileCalls

_READS = (0, 17, 19, 45, 47, 295, 299)
"""read, pread, readv, recvfrom, recvmsg, preadv and recvmmsg."""
_WRITES = (1, 20, 40, 44, 46, 307)
"""write, writev, sendfile, sendto, sendmsg and sendmmsg."""
_OTHERS = {42: "connect", 43: "accept", 288: "accept"}
_FUTEX = 202
_FUTEX_OPERATION = 0x7F
_FUTEX_WAKES = (1, 5, 10)
"""FUTEX_WAKE, FUTEX_WAKE_OP and FUTEX_WAKE_BITSET."""


class CallNames:
    """Names system calls. Files whose names differ only in numbers get the same name."""

    def __init__(self) -> None:
        self._files = FileCalls([])

    def of(self, thread: int, number: int, arguments: Sequence[int]) -> str | None:
        """Return a name such as "send" or "sync of wal-*"; None for a call not worth a pause."""
        if number == _FUTEX:  # a thread has just given up a lock for which another one waits
            return "wake-up" if arguments[1] & _FUTEX_OPERATION in _FUTEX_WAKES else None
        if number in _READS or number in _WRITES:
            target = _target(thread, arguments[0])
            if target.startswith("socket:"):
                return "receive" if number in _READS else "send"
            if number in _READS and target.startswith("/"):
                is_kernel = target.startswith(("/dev/", "/proc/", "/sys/"))
                return None if is_kernel else _of_file("read", target)
        for _, sort, file in self._files.changes(thread, number, [*arguments]):
            return None if sort in ("create", "mkdir", "label") else _of_file(sort, file)
        return _OTHERS.get(number)


def loads_code(call: str) -> bool:
    """Return whether a call reads Java classes, whose many files would use up the pauses."""
    return call.startswith("read of ") and call.endswith((".jar", ".class", ".jmod", " modules"))


def _target(thread: int, descriptor: int) -> str:
    with contextlib.suppress(OSError):
        return os.readlink(f"/proc/{thread}/fd/{descriptor}")  # noqa: PTH115 - for each call
    return ""


def _of_file(sort: str, path: str) -> str:
    return f"{sort} of {pattern_of(path.rpartition('/')[2])}"
