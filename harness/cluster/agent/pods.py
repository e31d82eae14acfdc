"""Reaches into the pods of this machine from a fault pod, without the container runtime.

On Kubernetes, the agents run in a privileged *fault pod* beside the pods under test. They see a
container's files under /proc/PID/root, and enter its namespaces to change it.

1. `share` mounts an agent's folder read-only into its container, which clock faults need.
2. If the fault pod is killed, that mount stays. So it also serves as a *mark* on the containers
   that may still have faults.
3. `marks` finds these containers, and `heal_marked` heals them.

A function that takes a `request` is a command of the agent. Words in double quotes are the fields
of its request or answer.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import struct
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from . import paths, processes
from .tool import RefusedError, errors_as, require_success, run_tool

PREFIX = "/dev/splitbrain-"
"""The start of the agents' folders. /dev is writable and executable even under a read-only root."""
# Constants of Linux: CLONE_NEWNET and CLONE_NEWNS, three system calls, and their flags.
NETWORK = 0x40000000
MOUNTS = 0x20000
_OPEN_TREE = 428
_MOVE_MOUNT = 429
_MOUNT_SETATTR = 442
_AT_FDCWD = -100
_OPEN_TREE_CLONE = 1
_EMPTY_PATH = 0x1000
_MOVE_MOUNT_F_EMPTY_PATH = 4
_DETACH = 2

_TABLES = ("inet splitbrain", "ip splitbrain_dns", "ip splitbrain_pods")
"""The nftables tables in which splitbrain keeps its firewall rules."""
libc = ctypes.CDLL(None, use_errno=True)


def processes_of(uid: str) -> list[processes.Process]:
    """Return the processes of a pod or container, the oldest first.

    Its id is in the names of their control groups; systemd writes it with underscores.
    """
    names = {uid, uid.replace("-", "_")}
    members: list[processes.Process] = []
    for name in names:
        members += processes.of_daemon(processes.Daemon("", container=name))
    return sorted(members, key=lambda process: (process.start_ticks, process.pid))


def count_processes(request: dict[str, Any]) -> dict[str, Any]:
    """Return the "count" of the processes of a "pod"."""
    return {"count": len(processes_of(request["pod"]))}


def join(pid: int, namespace: str) -> None:
    """Move this process into the namespace "net" or "mnt" of another."""
    require_success(libc.setns(os.open(f"/proc/{pid}/ns/{namespace}", os.O_RDONLY), 0))


def share(request: dict[str, Any]) -> dict[str, Any]:
    """Mount the agent's folder into a "container", if that runs, at the same path."""
    folder = Path(paths.ROOT)
    container_processes = processes_of(request["container"])
    if not container_processes:
        return {}

    pid = container_processes[0].pid
    is_mounted = Path(f"/proc/{pid}/root{folder}/agent").exists()
    if not is_mounted:
        with errors_as(RefusedError, "cannot mount into the container (from Linux 5.12 on)"):
            # The folder is not visible from inside the container. So make a detached mount of it
            # first, then enter the container, and attach the mount there.
            copy = _copy_mount(folder, read_only=True)
            join(pid, "mnt")
            folder.mkdir(exist_ok=True)
            target = (_AT_FDCWD, bytes(folder), _MOVE_MOUNT_F_EMPTY_PATH)
            require_success(libc.syscall(_MOVE_MOUNT, copy, b"", *target))
    return {}


def heal_left(request: dict[str, Any]) -> dict[str, Any]:
    """Heal the faults that killed runs have left in a "pod".

    Raises: RefusedError if the lease of a run has not expired, since that run may still be alive.
    """
    pod_processes = processes_of(request["pod"])
    marked = marks(pod_processes, "")
    for process, folder in marked:
        # The lease is a deadline, in seconds since boot, that a living run keeps extending.
        lease = paths.read_text(Path(f"/proc/{process.pid}/root{folder}/run/splitbrain/lease"))
        if float(lease or 0) > time.clock_gettime(time.CLOCK_BOOTTIME):
            raise RefusedError("another run is testing this pod; if it was killed, wait 15 s")
    # All processes of a pod share one network namespace, so the first one is enough.
    has_rules = any(_remove_rules(process.pid) for process in pod_processes[:1])
    return {"healed": heal_marked(marked) or has_rules}


def marks(among: Iterable[processes.Process], run: str) -> list[tuple[processes.Process, Path]]:
    """Return each process whose container has a mark, together with the mounted folder.

    run: only the marks of this run are returned. The empty string matches those of all runs.
    """
    marked = []
    for process in among:
        with contextlib.suppress(OSError):  # it has ended
            root = Path(f"/proc/{process.pid}/root")
            mounts = filter(Path.is_mount, root.glob(f"{PREFIX[1:]}{run}*"))
            marked += [(process, "/" / mount.relative_to(root)) for mount in mounts]
    return marked


def heal_marked(marked: list[tuple[processes.Process, Path]]) -> bool:
    """Heal the containers that `marks` has found; return whether there were any.

    This resumes paused processes, and removes the firewall rules, the clock skew and the mark.
    """
    for process, folder in marked:
        process.send_signal(signal.SIGCONT)
        if marks([process], ""):  # else another process of its container has been handled
            _remove_rules(process.pid)
            _in_child(_remove_mark, process.pid, folder)
    return bool(marked)


def _remove_rules(pid: int) -> bool:
    nft = ("nsenter", "-t", str(pid), "-n", "nft")
    is_removed = False
    for table in _TABLES:
        with contextlib.suppress(RefusedError):  # there is no such table
            run_tool(*nft, f"delete table {table}")
            is_removed = True
    return is_removed


def _remove_mark(pid: int, folder: Path) -> None:
    """End a container's clock skew, and unmount the agent's folder there.

    The file `skew` lists the active clock faults, and zeroing its header of 16 bytes empties that
    list. The mark is read-only, so the file is written through a writable copy of the mount.

    This enters the container's mount namespace for good, so it must run in a child.
    """
    join(pid, "mnt")
    with contextlib.suppress(FileNotFoundError):  # its agent has healed and left
        copy = _copy_mount(folder, read_only=False)
        os.write(os.open("run/splitbrain/skew", os.O_WRONLY, dir_fd=copy), bytes(16))
    libc.umount2(bytes(folder), _DETACH)
    folder.rmdir()


def _copy_mount(folder: Path, *, read_only: bool) -> int:
    """Return a descriptor of a new bind mount of a folder, which is not attached anywhere yet."""
    copy: int = libc.syscall(_OPEN_TREE, _AT_FDCWD, bytes(folder), _OPEN_TREE_CLONE)
    # A negative result is an error. Any other is the descriptor, and is passed on as 0 (success).
    require_success(min(copy, 0))
    # `struct mount_attr` begins with the attributes to set and those to clear. The attribute
    # MOUNT_ATTR_RDONLY is 1, so a boolean can stand for it.
    flags = struct.pack("4Q", read_only, not read_only, 0, 0)
    require_success(libc.syscall(_MOUNT_SETATTR, copy, b"", _EMPTY_PATH, flags, len(flags)))
    return copy


def _in_child(act: Callable[[int, Path], None], pid: int, folder: Path) -> None:
    if (child := os.fork()) == 0:
        try:
            act(pid, folder)
        finally:
            os._exit(0)
    os.waitpid(child, 0)
