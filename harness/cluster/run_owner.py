"""Tells whether the controller of a run still lives, so that only dead runs are removed.

A process id does not tell: containers may share a folder, such as /dev/shm, without sharing their
process ids, and then each finds the others' controllers missing. So a controller holds a lock on
its run's folder. Every container sees that lock, and the kernel releases it when the process dies.

Runs on containers up to release 0.10.0 hold no lock, and a namespace of Kubernetes has no folder.
They name a process, which counts as dead only if we would see it.
"""

import fcntl
import os
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.processes import ProcessId, running

_FIRST_PID_NAMESPACE = 4026531836
"""Every kernel gives this number to the namespace that sees the processes of all others."""
_held: set[OwnerLock] = set()


class OwnerLock:
    """Marks a folder as in use until `release`, or until this process dies."""

    def __init__(self, folder: Path) -> None:
        """Take the lock. Raises: OSError."""
        self._descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        _held.add(self)
        fcntl.flock(self._descriptor, fcntl.LOCK_EX)

    def release(self) -> None:
        """Release the lock; idempotent."""
        if self in _held:
            _held.remove(self)
            os.close(self._descriptor)


def _close_inherited_locks() -> None:
    """Keep a forked child from making its dead parent seem alive. The parent's locks stay."""
    for lock in list(_held):
        lock.release()


os.register_at_fork(after_in_child=_close_inherited_locks)


def has_lost_owner(folder: Path) -> bool:
    """Return whether a folder exists, and nobody holds its `OwnerLock`."""
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    except OSError:
        return False
    try:
        # A shared lock, so that two who ask at once do not take each other for the owner.
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return False
    finally:
        os.close(descriptor)
    return True


def identify_pid_namespace() -> int:
    """Return the number of this process's PID namespace."""
    return Path("/proc/self/ns/pid").stat().st_ino


def is_alive_anywhere(pid: int, start_ticks: int) -> bool | None:
    """Return whether a process of an unknown PID namespace lives; None if we cannot see that.

    pid: its id in its own namespace.
    start_ticks: its start time.
    """
    if ProcessId.of(pid) == ProcessId(pid, start_ticks):
        return True
    if any(
        process.start_ticks == start_ticks and _read_own_id(process.pid) == pid
        for process in running()
    ):
        return True
    return False if identify_pid_namespace() == _FIRST_PID_NAMESPACE else None


def _read_own_id(pid: int) -> int | None:
    """Return the id that a process has in its own PID namespace; None if it has ended."""
    for line in read_text(f"/proc/{pid}/status").splitlines():
        if line.startswith("NSpid:"):
            return int(line.split()[-1])
    return None
