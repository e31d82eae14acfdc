"""Stores the state of embedded runs, and removes it when a controller has died.

Each run has one directory, in memory, under a parent that only this user can access. Its controller
holds a lock on it (see `run_owner`). Once that is dead, everything that the run left is removed: at
once by the process of `start_watcher`, or by the next run if that was killed as well.
"""

import contextlib
import os
import re
import secrets
import shutil
import signal
import stat
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from splitbrain.cluster.agent.processes import ProcessId
from splitbrain.cluster.agent.tool import errors_as, start_detached, wait_until
from splitbrain.cluster.embedded.user_namespace import outer_uid
from splitbrain.cluster.run_owner import OwnerLock, has_lost_owner, identify_pid_namespace
from splitbrain.core.errors import SetupError
from splitbrain.util.import_path import copy_import_path

_MEMORY = Path("/dev/shm")
# The name of a locked directory ends with its controller's PID namespace. Others are left alone.
_LOCKED_NAME = re.compile(r".*-ns(\d+)")
# A directory has this prefix until it is locked, so that `sweep` spares it. After the grace period,
# its creator is assumed to have died.
_NEW = ".new-"
_NEW_GRACE_S = 60.0
_SWEEP_LIMIT_S = 5.0


def parent() -> Path:
    """Return the folder with the state of all runs of this user, in a user namespace or not."""
    return _MEMORY / f"splitbrain-{outer_uid()}"


@dataclass(frozen=True, slots=True)
class RunState:
    """The directory of one run: private, in memory, removed with the run."""

    path: Path
    _lock: OwnerLock
    _watcher: subprocess.Popen[bytes]

    @classmethod
    def create(cls) -> RunState:
        """Create a directory that this process owns.

        Raises: SetupError when the parent is not private to this user, or there is no room.
        """
        with errors_as(SetupError, f"the run's state cannot be stored in {parent()}"):
            folder = _own_parent()
            name = f"{os.getpid()}-{secrets.token_hex(4)}-ns{identify_pid_namespace()}"
            fresh = folder / f"{_NEW}{name}"
            fresh.mkdir(mode=0o700)
            lock = OwnerLock(fresh)
            fresh.rename(folder / name)
        return cls(folder / name, lock, start_watcher(folder / name))

    def note_host(self, node: str, pid: int) -> None:
        if (process := ProcessId.of(pid)) is not None:
            (self.path / f"{node}.pid").write_text(process.to_json(), encoding="utf-8")

    def remove(self) -> None:
        """Remove everything; idempotent. Raises: SetupError when something cannot be removed."""
        _remove(self.path, _SWEEP_LIMIT_S)
        self._watcher.kill()
        self._watcher.wait()
        self._lock.release()


def sweep(limit_s: float = _SWEEP_LIMIT_S) -> list[str]:
    """Remove what dead controllers of this user left; return one line for each.

    It reads only directories under the user's own parent folder, and kills only processes that they
    name.

    limit_s: time limit for each directory, whose hosts may just be ending.

    Raises: SetupError when one cannot be removed.
    """
    folder = parent()
    if not _is_ours(folder):
        return []
    lines = []
    for path in sorted(folder.iterdir()):
        if path.name.startswith(_NEW):
            with contextlib.suppress(FileNotFoundError):  # it has just been renamed
                if time.time() - path.stat().st_mtime > _NEW_GRACE_S:
                    _remove(path, limit_s)
            continue
        name = _LOCKED_NAME.fullmatch(path.name)
        if name and has_lost_owner(path):
            # The process ids of another namespace mean nothing here.
            is_foreign = int(name[1]) != identify_pid_namespace()
            killed = 0 if is_foreign else _kill_hosts(path)
            _remove(path, limit_s)
            hosts = f", {killed} host(s) ended" if killed else ""
            lines.append(f"removed the state of the dead run {path.name}{hosts}")
    return lines


def _own_parent() -> Path:
    folder = parent()
    with contextlib.suppress(FileExistsError):
        folder.mkdir(mode=0o700)
    if not _is_ours(folder):
        message = f"{folder} is not a private directory of this user"
        raise SetupError(message, advice=f"look at it, and remove it: rm -r {folder}")
    return folder


def _is_ours(folder: Path) -> bool:
    try:
        folder_stat = folder.lstat()
    except OSError:
        return False
    private = stat.S_IMODE(folder_stat.st_mode) & 0o077 == 0
    return stat.S_ISDIR(folder_stat.st_mode) and folder_stat.st_uid == os.getuid() and private


def _kill_hosts(path: Path) -> int:
    """Kill remaining hosts; the kernel should have ended them with their controller."""
    killed = 0
    for file in path.glob("*.pid"):
        process = ProcessId.read(file)
        killed += process is not None and process.send_signal(signal.SIGKILL)
    return killed


def _remove(path: Path, limit_s: float) -> None:
    """Remove a tree; its hosts may just be ending, so retry until the time limit."""

    def is_removed() -> bool:
        shutil.rmtree(path, ignore_errors=True)
        return not path.exists()

    if not wait_until(is_removed, limit_s, 0.02):
        message = f"cannot remove {path}"
        raise SetupError(message, advice=f"check which process uses it: ls -lR {path}")


# The program of the watcher. It imports `sweep` only once the controller is dead, because importing
# it at the start would slow down the hosts that are booting then.
_WATCH = """
import fcntl, os, sys
fcntl.flock(os.open(sys.argv[1], os.O_RDONLY), fcntl.LOCK_SH)
sys.path[:] = {path!r}
from splitbrain.cluster.embedded.state import sweep
sweep(limit_s=60)
"""


def start_watcher(folder: Path) -> subprocess.Popen[bytes]:
    """Start the process that removes the state of a run once the controller is dead.

    It has no terminal and its own process group, so it survives signals such as Ctrl-C that are
    sent to the controller's group.
    """
    code = _WATCH.format(path=copy_import_path())
    with errors_as(SetupError, "the process that removes the run's state cannot be started"):
        return start_detached((sys.executable, "-IS", "-c", code, str(folder)))
