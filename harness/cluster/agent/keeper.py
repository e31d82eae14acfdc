"""The keeper: parent of a daemon, and subreaper of the processes that the daemon leaves behind.

So a process is recognised as the daemon's even if its own parent has ended and it has changed
session and environment. The keeper ends with the last of them, or restarts the daemon if that is
requested; then it first ends what the daemon's main process has left behind. If the keeper is
killed, the daemon's processes continue without it.

The keeper and the agent's commands communicate through files, named at the end of this module: the
keeper's process id, the daemon's exit status, a flag that forbids restarts because the daemon is
ended on purpose, and a flag that asks for one restart.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from . import background, output_times, paths, processes
from .main_process import MainProcess
from .tool import start_detached, wait_until

PR_SET_CHILD_SUBREAPER = 36
_RESTART_S = 1.0
"""The delay before a restart, and the grace period of processes that the daemon left behind."""
_POLL_S = 0.1
_KILL_LIMIT_S = 10.0
_NO_FAILURES = (0, -9, -15, 128 + 9, 128 + 15)
"""Exit statuses that are not logged as failures: success, and death by SIGKILL (9) or SIGTERM (15),
which faults send. Python reports signal N as -N, and a shell around the daemon as 128 + N."""


def start(
    name: str,
    argv: Sequence[str],
    environment: Mapping[str, str],
    log: Path,
    *,
    restarts: bool,
    restarted: Callable[[dict[str, int]], None],
    prepare: Callable[[], None] | None = None,
    port: int | None = None,
) -> dict[str, int]:
    """Start a daemon under a keeper of its own; return its "pid" and "start_ticks".

    log: the file to which its output is appended.
    restarts: whether it is restarted whenever it ends by itself.
    restarted: called after each restart.
    prepare: called in the keeper before the daemon starts, to set up state that it inherits.
    port: where its main process listens.
    """
    background.stop(_record_file(name))
    _status_file(name).unlink(missing_ok=True)
    _stay_down_flag(name).unlink(missing_ok=True)
    _restart_once_flag(name).unlink(missing_ok=True)
    read_end, write_end = os.pipe()

    def run_keeper() -> None:
        """Be the keeper: start the daemon, report that through the pipe, and restart it if due."""
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        output_times.follow(log)  # before `prepare`, so that its thread is not traced
        with os.fdopen(write_end, "w", encoding="ascii") as pipe:
            try:
                if prepare is not None:
                    prepare()
                child = _begin(argv, environment, log)
            except OSError as error:
                json.dump({"error": error.errno}, pipe)
                return
            json.dump(_process_id(child), pipe)
        _await_children(child, name, log, MainProcess(child.pid, port) if restarts else None)
        while restarts or _restart_once_flag(name).exists():
            _restart_once_flag(name).unlink(missing_ok=True)
            wait_until(_stay_down_flag(name).exists, _RESTART_S, 0.05)
            with _restart_lock(name):
                if _stay_down_flag(name).exists():
                    return
                child = _begin(argv, environment, log)
            _status_file(name).unlink(missing_ok=True)
            restarted(_process_id(child))
            _await_children(child, name, log, MainProcess(child.pid, port) if restarts else None)

    background.start(_record_file(name), run_keeper, keep=(write_end,))
    os.close(write_end)
    with os.fdopen(read_end, encoding="ascii") as pipe:
        started: dict[str, int] = json.load(pipe)
    if "error" in started:
        raise OSError(started["error"], os.strerror(started["error"]))
    return started


def running(name: str) -> int | None:
    """Return the process id of a daemon's keeper, or None when there is none."""
    return background.running(_record_file(name))


def status(name: str) -> int | None:
    """Return the exit status of the daemon's first process; None while it runs; -N for signal N."""
    with contextlib.suppress(OSError, ValueError):
        return int(_status_file(name).read_text(encoding="ascii"))
    return None


def restart_once(name: str) -> None:
    """Have the daemon restarted if its current process ends by itself."""
    _restart_once_flag(name).touch()


def let_end(name: str) -> None:
    """Announce that a daemon is about to be ended on purpose, so that it is not restarted.

    The lock rules out a race with a restart. When this returns, either the new process exists
    already, so that the caller can end it, or the keeper will not start one.
    """
    with _restart_lock(name):
        paths.write_whole(_stay_down_flag(name), "")


def is_let_end(name: str) -> bool:
    """Return whether `let_end` was called since the daemon's start."""
    return _stay_down_flag(name).exists()


def keep(name: str) -> None:
    """Undo `let_end` for a daemon that has gone on running."""
    _stay_down_flag(name).unlink(missing_ok=True)


def end(name: str) -> None:
    """Stop the keeper of a daemon that has ended."""
    background.stop(_record_file(name))


def _begin(
    argv: Sequence[str], environment: Mapping[str, str], log: Path
) -> subprocess.Popen[bytes]:
    with log.open("ab") as output:
        return start_detached(argv, stdout=output, stderr=output, environment=environment)


def _process_id(child: subprocess.Popen[bytes]) -> dict[str, int]:
    return (processes.ProcessId.of(child.pid) or processes.ProcessId(child.pid, 0))._asdict()


@contextlib.contextmanager
def _restart_lock(name: str) -> Iterator[None]:
    """Hold a lock, so that only one process decides whether a daemon is restarted."""
    with (paths.VOLATILE / f"deciding-{name}").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _await_children(
    first: subprocess.Popen[bytes], name: str, log: Path, main: MainProcess | None
) -> None:
    """Reap children until the daemon has no process left, and record the status of the first.

    first: the process that the keeper started, which may be only a launcher.
    main: tracks the process that does the daemon's work. If given, the remaining processes are
        ended when that one ends by itself.
    """
    with contextlib.suppress(ChildProcessError):
        while True:
            # Poll while the main process is unknown: it must be identified before it exits.
            must_poll = main is not None and not main.is_known()
            pid, wait_status = os.waitpid(-1, os.WNOHANG if must_poll else 0)
            if pid == 0:
                time.sleep(_POLL_S)
                continue
            code = os.waitstatus_to_exitcode(wait_status)
            ended_by_itself = not _stay_down_flag(name).exists()
            if pid == first.pid:
                if code not in _NO_FAILURES and ended_by_itself:
                    _log_failure(log, code)
                paths.write_whole(_status_file(name), str(code))
            if main is not None and ended_by_itself and main.ends_with(pid, code):
                main = None
                _end_remaining_processes(name)


def _log_failure(log: Path, code: int) -> None:
    with contextlib.suppress(OSError), log.open("a", encoding="ascii") as output:
        how_and_when = f"with status {code} at Unix time {time.time():.3f}"
        output.write(f"splitbrain: it ended by itself {how_and_when}\n")


def _end_remaining_processes(name: str) -> None:
    """End this keeper's descendants. The caller goes on waiting for any that do not die."""
    descendants = processes.Daemon(name, keeper=os.getpid())
    with contextlib.suppress(TimeoutError):
        processes.end_all(descendants, _RESTART_S, _KILL_LIMIT_S)


def _record_file(name: str) -> Path:
    return paths.VOLATILE / f"keeper-{name}.json"


def _stay_down_flag(name: str) -> Path:
    return paths.VOLATILE / f"stays-down-{name}"


def _restart_once_flag(name: str) -> Path:
    return paths.VOLATILE / f"restarts-once-{name}"


def _status_file(name: str) -> Path:
    return paths.VOLATILE / f"ended-{name}"
