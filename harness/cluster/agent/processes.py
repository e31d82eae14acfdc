"""Finds and signals the processes of a daemon, and never any other.

Each daemon is started by a *keeper*: a parent process that also adopts the daemon's orphaned
descendants (see `keeper`). The daemon leads a Unix session, and has a *mark*: an environment
variable with the run's token and the daemon's name. A process belongs to the daemon if it is in
that session, has the mark, or descends from such a process or from the keeper.

A container is a daemon as well: its processes are those of its control group.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from . import pidfd
from .paths import ROOT, read_bytes, read_text
from .tool import scale_by_pace, wait_until

MARK = "SPLITBRAIN_DAEMON"
_GONE = ("Z", "X", "x")
"""The states in /proc of a zombie and of a dead thread. T and t mean stopped, R running."""


class Process(NamedTuple):
    """A process; start_ticks distinguishes it from a later one with the same id."""

    pid: int
    start_ticks: int
    state: str
    session: int
    parent: int

    def send_signal(self, number: int) -> None:
        ProcessId(self.pid, self.start_ticks).send_signal(number)


class Daemon(NamedTuple):
    """What identifies the processes of a daemon."""

    name: str
    leader: int | None = None
    """Id of its session's leader, dead or alive."""
    keeper: int | None = None
    """Id of its keeper, if that is alive."""
    mark: str | None = None
    """Value of the variable `MARK` in its environment; None for a daemon that the harness did not
    start."""
    container: str | None = None
    """Id of the container whose processes are the daemon's."""
    servers: tuple[int, ...] = ()
    """Ids of the processes that serve its port, for a daemon that the harness did not start."""


COMMANDS = Daemon("the commands of the test", mark=f"command{ROOT}")
"""Those that a fault at a message can kill, with all that they have started. An agent beside a
container sees the commands of other nodes too, but none is marked with its `ROOT`."""


class ProcessId(NamedTuple):
    """A unique process: its id, and its start time in clock ticks since the machine booted."""

    pid: int
    start_ticks: int

    @classmethod
    def of(cls, pid: int) -> ProcessId | None:
        """Return the identity of a running process; None when there is none, or only a zombie."""
        process = look(pid)
        return None if process is None else cls(process.pid, process.start_ticks)

    @classmethod
    def read(cls, record: Path) -> ProcessId | None:
        """Return the process that a file names, dead or alive; None for an unreadable file."""
        try:
            item = json.loads(record.read_text(encoding="utf-8"))
            return cls(int(item["pid"]), int(item["start_ticks"]))
        except (OSError, ValueError, KeyError, TypeError):
            return None

    def to_json(self) -> str:
        return json.dumps(self._asdict())

    def is_alive(self) -> bool:
        return ProcessId.of(self.pid) == self

    def send_signal(self, number: int) -> bool:
        """Send it a signal if it is alive; return whether it was."""
        with contextlib.suppress(OSError):
            descriptor = pidfd.open_process(self.pid)
            try:
                if self.is_alive():
                    pidfd.send_signal(descriptor, number)
                    return True
            finally:
                os.close(descriptor)
        return False


def look(pid: int) -> Process | None:
    """Return a process; None once all its threads have ended.

    The kernel shows a process as a zombie as soon as its main thread has ended. The others may
    still be freeing its memory, and hold its locks and ports meanwhile.
    """
    # The fields after the program's name: 0 is the state, 1 the parent, 3 the session, 17 the
    # number of threads and 19 the start time.
    fields = read_text(f"/proc/{pid}/stat").rpartition(")")[2].split()
    if not fields:
        return None
    letter = fields[0]
    thread_count = int(fields[17])
    if letter in _GONE and thread_count > 1:
        letter = _find_state_of_live_thread(pid, thread_count) or letter
    if letter in _GONE:
        return None
    return Process(pid, int(fields[19]), letter, int(fields[3]), int(fields[1]))


def _find_state_of_live_thread(pid: int, thread_count: int) -> str | None:
    """Return the state letter of any thread that is still alive; None if all have ended."""
    letters = _thread_states(pid)
    for letter in letters:
        if letter not in _GONE:
            return letter

    # The listing may skip threads while others end. A skipped thread counts as running.
    has_skipped_threads = 0 < len(letters) < thread_count
    return "R" if has_skipped_threads else None


def is_busy(pid: int) -> bool:
    """Return whether a process is in `sleep`, or has a thread that runs or waits for a disk."""
    stats = (read_text(thread / "stat") for thread in Path(f"/proc/{pid}/task").glob("*"))
    states = {stat.rpartition(") ")[2][:1] for stat in stats}
    return not states.isdisjoint("RD") or "nanosleep" in read_text(Path(f"/proc/{pid}/wchan"))


def of_daemon(daemon: Daemon) -> list[Process]:
    """Return the processes of a daemon, without its keeper."""
    mark = None if daemon.mark is None else f"{MARK}={daemon.mark}".encode()
    children: dict[int, list[Process]] = {}
    leaders = (daemon.leader, *daemon.servers)
    roots = []
    for process in running():
        children.setdefault(process.parent, []).append(process)
        is_led = process.session in leaders or process.pid in leaders
        is_marked = mark is not None and has_mark(process.pid, mark)
        if is_led or is_marked or (daemon.container and _is_in(process.pid, daemon.container)):
            roots.append(process)
    if daemon.keeper is not None:
        roots += children.get(daemon.keeper, [])
    return _add_descendants(roots, children)


def _add_descendants(roots: list[Process], children: dict[int, list[Process]]) -> list[Process]:
    """Return the roots and all their descendants, sorted. `children` is keyed by parent id."""
    to_visit = [*roots]
    members: dict[int, Process] = {}
    while to_visit:
        process = to_visit.pop()
        if process.pid not in members:
            members[process.pid] = process
            to_visit += children.get(process.pid, [])
    return sorted(members.values())


def running() -> Iterator[Process]:
    """Yield every process except init and this one."""
    left_out = (1, os.getpid())
    for name in os.listdir("/proc"):  # noqa: PTH208 - a Path for each would double the time
        if name.isdigit() and int(name) not in left_out:
            process = look(int(name))
            if process is not None:
                yield process


def has_mark(pid: int, mark: bytes) -> bool:
    """Return whether the environment of a process has a NAME=VALUE."""
    try:
        return mark in read_bytes(f"/proc/{pid}/environ").split(b"\0")
    except OSError:
        return False


def _is_in(pid: int, container: str) -> bool:
    """Return whether a process is in a container. Podman's monitor, conmon, does not count."""
    groups = read_text(Path(f"/proc/{pid}/cgroup"))
    return any(container in group and "conmon" not in group for group in groups.splitlines())


def kill_all(daemon: Daemon, limit_s: float) -> list[int]:
    """Kill a daemon's processes, and wait until all are gone; return their ids.

    Raises: TimeoutError when some do not die within the limit, counted from the first signal.
    """
    deadline = float("inf")
    killed: dict[int, Process] = {}
    was_empty = False
    while True:
        alive = of_daemon(daemon) or _still_alive(killed.values())
        if not alive and was_empty:
            return sorted(killed)
        # Two scans in a row must be empty: a process may fork and end during one of them.
        was_empty = not alive
        if alive and time.monotonic() > deadline:
            message = f"{daemon.name}: processes {[item.pid for item in alive]} do not die"
            raise TimeoutError(message)
        for process in alive:
            killed[process.pid] = process
            process.send_signal(signal.SIGKILL)
        # Only the first pass changes the deadline, so the limit counts from the first signal.
        deadline = min(deadline, time.monotonic() + scale_by_pace(limit_s))
        time.sleep(0.001)


def _still_alive(candidates: Iterable[Process]) -> list[Process]:
    """Return the live candidates. `of_daemon` may miss a dying process, which loses its mark."""
    return [item for item in candidates if ProcessId(item.pid, item.start_ticks).is_alive()]


def stop_all(daemon: Daemon, limit_s: float) -> list[int]:
    """Stop a daemon's processes, and wait until every thread has stopped; return their ids.

    Raises: TimeoutError when some do not stop within the limit, counted from the first signal.
    """
    deadline = float("inf")
    previous_pids = None
    while True:
        alive = of_daemon(daemon)
        unstopped = [item for item in alive if not is_stopped(item.pid)]
        # Signal even the processes that look stopped. A tracer may have stopped one only for a
        # moment, and it would then continue.
        for process in alive:
            process.send_signal(signal.SIGSTOP)
        pids = [item.pid for item in alive]
        if not unstopped and pids == previous_pids:
            return pids
        # Two scans in a row must agree: a process may fork and stop during one of them.
        previous_pids = None if unstopped else pids
        if unstopped and time.monotonic() > deadline:
            message = f"{daemon.name}: processes {[item.pid for item in unstopped]} do not stop"
            raise TimeoutError(message)
        # Only the first pass changes the deadline, so the limit counts from the first signal.
        deadline = min(deadline, time.monotonic() + scale_by_pace(limit_s))
        time.sleep(0.001)


def continue_all(daemon: Daemon) -> list[int]:
    """Resume a daemon's stopped processes; return their ids."""
    stopped = [item for item in of_daemon(daemon) if item.state in "Tt"]
    for process in stopped:
        process.send_signal(signal.SIGCONT)
    return sorted(item.pid for item in stopped)


def end_all(daemon: Daemon, grace_s: float, limit_s: float) -> list[int]:
    """Terminate a daemon, and kill what has not ended after the grace period.

    Return the ids of the processes that got SIGTERM. Raises: TimeoutError as `kill_all`.
    """
    signalled = ask_to_end(daemon)
    await_end(daemon, signalled, grace_s)
    kill_all(daemon, limit_s)
    return [process.pid for process in signalled]


def ask_to_end(daemon: Daemon, first: int = 0, number: int = signal.SIGTERM) -> list[Process]:
    """Send a daemon the signal `number`, and resume it; return the processes that got the signal.

    first: the id of the only process to signal, as stopping a container signals only its first
        process. With 0, all of the daemon's processes are signalled.
    """
    signalled = [process for process in of_daemon(daemon) if first in (0, process.pid)]
    for process in signalled:
        process.send_signal(number)
    continue_all(daemon)
    return signalled


def await_end(daemon: Daemon, signalled: list[Process], limit_s: float) -> bool:
    """Wait until a daemon has no process left; return whether that happens within the limit."""
    return wait_until(lambda: not (_still_alive(signalled) or of_daemon(daemon)), limit_s, 0.005)


def is_stopped(pid: int) -> bool:
    """Return whether every thread of a process is stopped or has ended."""
    return all(letter in "TtZXx" for letter in _thread_states(pid))


def _thread_states(pid: int) -> list[str]:
    try:
        threads = [path.name for path in Path(f"/proc/{pid}/task").iterdir()]
    except OSError:
        return []
    return [state(pid, thread) for thread in threads]


def state(pid: int, thread: str) -> str:
    """Return the state letter of a thread, X for one that has ended."""
    text = read_text(Path(f"/proc/{pid}/task/{thread}/stat"))
    return text.rpartition(")")[2].split()[0] if text else "X"
