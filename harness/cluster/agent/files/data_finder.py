"""Guesses where daemons keep their data, by tracing their calls for a few seconds.

It runs only on hosts that were made for the run; for others see `ownership`.

The result is a list of *places* for each daemon: folders, or patterns for files that share their
folder with other things. A write to /var/lib/kv/wal/7.dat gives /var/lib/kv if all files there are
new. A write to /root/kv.db gives /root/kv*. The agent reads the result from `paths.FOUND_DATA`.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path

from .. import daemon_records, paths
from ..log_copy import is_log
from ..ptrace.file_calls import FileCalls
from ..ptrace.tracer import Tracer
from .data_names import alike, is_data
from .open_files import open_for_writing

_LIMIT_S = 6
_FURTHER_TRACING_S = 2.0
_BRIEF_FURTHER_TRACING_S = 0.3
"""How long tracing goes on once each daemon has a place. The longer time also finds files that a
timer writes. Both are short, since tracing costs more processor time than the daemon itself."""
_SYSTEM_FOLDERS = re.compile(
    r"/(etc|home(/[^/]+)?|media|mnt|opt|root|srv|tmp|usr(/local)?(/[^/]+)?"
    r"|var(/(cache|lib|lib/splitbrain|local|opt|spool|tmp))?)?"
)
"""Folders that are never a place as a whole, even if all their files are new."""
_EXAMINATIONS = 2
"""How often a file is examined for each kind of change. Once is too little: a call is seen before
it happens, so at its first write a file is still empty, and looks like any text log."""


def find(names: Collection[str], logs: Collection[str], *, is_brief: bool) -> None:
    """Trace these daemons until SIGTERM or the time limit, and save each place once it is found.

    logs: the log files, which must not be taken for data.

    is_brief: whether tracing may end early, because another node traces for longer.
    """
    further_s = _BRIEF_FURTHER_TRACING_S if is_brief else _FURTHER_TRACING_S
    places: dict[str, list[str]] = {}

    # This source file is part of the agent, so its ctime is when the run installed the agent.
    installed_s = Path(__file__).stat().st_ctime
    started_s = paths.FIRST_START.stat().st_ctime

    def record_if_data(name: str, file: str, *, is_synced: bool = False) -> None:
        if not is_log(file, logs) and is_data(Path(file), is_synced=is_synced):
            place = place_of(Path(file), installed_s, started_s)
            places[name] = sorted({*places.get(name, ()), place})
            paths.write_whole(paths.FOUND_DATA, json.dumps(places))

    def save_and_exit(*_: object) -> None:
        all_places = {name: places.get(name, []) for name in names}
        paths.write_whole(paths.FOUND_DATA, json.dumps(all_places))
        # The tracer takes SIGTERM between two calls, where it can exit without harm to a daemon.
        os.kill(os.getpid(), signal.SIGTERM)

    for name, file in _list_files_open_for_writing(names):
        record_if_data(name, file)

    # The loop below has no end of its own, and blocks while the daemons are idle.
    signal.signal(signal.SIGALRM, save_and_exit)
    signal.alarm(_LIMIT_S)
    for name, file, is_synced in _trace_changed_files(names):
        record_if_data(name, file, is_synced=is_synced)
        if len(places) == len(names):  # every daemon has a place
            _bring_alarm_forward(further_s)


def _trace_changed_files(names: Collection[str]) -> Iterator[tuple[str, str, bool]]:
    """Yield a daemon, a file that it is about to change, and whether the change is a sync."""
    calls = FileCalls([])  # not limited to any folders
    times_seen = Counter[object]()
    tracer = Tracer(lambda: {pid: name for name in names for pid in daemon_records.pids(name)})
    for stop in tracer.calls():
        # A change is a tuple such as ("fdatasync", "sync", "/root/kv.db").
        changes = calls.changes(stop.thread, stop.number, [*stop.arguments])

        # One call may change several files; take the change that was seen least often.
        change = min(changes, key=times_seen.__getitem__, default=None)
        if change is None:
            continue
        _call_name, action, path = change
        if action in ("delete", "label") or times_seen[change] >= _EXAMINATIONS:
            continue
        times_seen[change] += 1
        yield stop.daemon, os.path.realpath(path), action == "sync"


def _bring_alarm_forward(latest_s: float) -> None:
    """Make the pending SIGALRM come within this many seconds."""
    remaining_s, _interval_s = signal.getitimer(signal.ITIMER_REAL)
    if remaining_s > latest_s:
        signal.setitimer(signal.ITIMER_REAL, latest_s)


def place_of(file: Path, installed_s: float, started_s: float) -> str:
    """Return the highest folder above a file that holds only data, or else a pattern for the file.

    The file's own folder qualifies if all its files were written after `installed_s`, when the
    agent was installed. That allows for configuration files which the run has put beside the data.
    A higher folder qualifies only if all its files were written after `started_s`, when the first
    daemon started.
    """
    place = _choose_pattern(file, installed_s)
    for folder in file.parents:
        since_s = installed_s if folder == file.parent else started_s
        if _SYSTEM_FOLDERS.fullmatch(str(folder)) or not _has_only_new_files(folder, since_s):
            break
        place = folder
    return str(place)


def _choose_pattern(file: Path, since_s: float) -> Path:
    """Return a pattern for similarly named files, or a narrower one if some of those are old."""
    pattern = alike(file)
    if all(_is_new(path, since_s) for path in file.parent.glob(pattern.name)):
        return pattern
    return file.with_name(f"{file.name}*")


def _has_only_new_files(folder: Path, since_s: float) -> bool:
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return all(_is_new(file, since_s) for file in files)


def _is_new(path: Path, since_s: float) -> bool:
    """Return whether a file was written since then, and is no program."""
    with contextlib.suppress(OSError):
        if path.stat().st_ctime <= since_s:
            return False
        if path.is_file():
            with path.open("rb") as file:
                # The signatures of a script, an ELF binary and a zip file such as a jar.
                return not file.read(4).startswith((b"#!", b"\x7fELF", b"PK\3\4"))
    return True


def _list_files_open_for_writing(names: Collection[str]) -> Iterator[tuple[str, str]]:
    processes = [(name, pid) for name in names for pid in daemon_records.pids(name)]
    for name, pid in processes:
        for file in open_for_writing(pid).values():
            yield name, file
