"""Records in order what the daemons do to their data files: a job of the tracer.

The problem: crash images are computed from the record, so one change that is missing or out of
order can make a correct system look broken. The method has three parts:

- One change happens at a time. Other threads wait before theirs, and run freely otherwise. Syncs
  are slow and do not make others wait; a sync is recorded when it returns, with its start.
- A file that is mapped for writing changes without calls. So before each point all threads are
  halted, and the file is compared with what the record has.
- Now and then, and at the end, all files are compared. A difference is a *gap*: the record is exact
  only up to the comparison before. So is a call whose effects cannot be seen, as with io_uring.

`core/file_operations.py` describes the record. It stays in memory until the job ends.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import random
import re
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from .. import daemon_records, paths
from ..files import known_files
from ..files.known_files import KnownFiles, TooMuchDataError, is_within
from ..log_copy import is_log
from ..ptrace import tracing
from ..ptrace.file_calls import UNREADABLE, FileCalls, Points
from ..ptrace.file_changes import OTHER_PROCESS, OUTSIDE, Change, Changes, UnseenError
from ..ptrace.mapped_files import MappedFiles
from ..ptrace.tracer import CALL, RETURN, Stop, Tracer
from ..tool import RefusedError

INTENT = "file-record"
SAVED = paths.LASTING / "file-record"
"""The finished record: a line of JSON, and then all data, for which that line has the lengths."""
_KIND = "file_record"
_LEAST_CHECK_GAP_S = 0.02
_CHECK_SHARE = 0.05
"""The part of the time that comparisons of all files may take."""
_MOST_MAPPED_PAGES = 8192
"""With more data than this in writable mappings, comparing it at each point takes too long."""
_DEATH_POLL_S = 0.002
_FIRST_CALLS = 2
_FIRST_DELAY_S = 0.01
_SYNC_DELAY_S = 0.002
"""The first writes and syncs of each group, and all later syncs, are delayed. A reply that does not
wait for the call then comes before it in the record, as it would with a slow disk."""
_FREE_DELAY_S = 1.0
_DELAY_SHARE = 0.2
"""Beyond the free time, delays take only this part of the time. Some starts write 1,000 files."""
_STALL_S = 0.03
_STALL_EVERY_S = 0.2
_STALL_CHANCE = 2 / 3
"""Syncs also stall at fixed times of the wall clock, on each node by chance. A reply can overtake
the disks of a majority only if they stall together, while that of the leader does not."""
_NO_STATE = re.compile(r"/run/|/var/log/|/tmp/hsperfdata_|.*\.(pid|lock|sock)$")
_FORBIDDEN = "calls that the tracer may not inspect"
_ABSENCE = "calls while another fault was tracing the daemons"


def begin(request: dict[str, Any]) -> dict[str, Any]:
    """Begin to record. request: "places", by daemon the data folders of those that declare none."""
    heal(None)
    paths.intend(INTENT)
    report = tracing.begin(_KIND, {"layer": _KIND, **request})
    if report["failure"]:
        heal(None)
        raise RefusedError(report["failure"])
    return {}


def end(_request: dict[str, Any]) -> dict[str, Any]:
    """End the recording, and return the "path" and "size" of the record. `heal` removes it."""
    reports, _ = tracing.end(_KIND, None)
    if not reports:
        why = f"the tracer has ended: {tracing.failure()}"
        raise RefusedError(f"the record of file operations is lost, as after a reboot; {why}")
    if reports[0]["failure"]:
        raise RefusedError(reports[0]["failure"])
    return {"path": str(SAVED), "size": SAVED.stat().st_size}


COMMANDS = {
    "file-record": begin,
    "file-record-end": end,
    "file-record-time": lambda _: {"now_ns": time.monotonic_ns()},
}


def heal(_layer: str | None) -> list[str]:
    """End the recording, and remove the record."""
    if INTENT not in paths.intents():
        return []
    reports, _ = tracing.end(_KIND, None)
    SAVED.unlink(missing_ok=True)
    paths.forget(INTENT)
    return [INTENT for _ in reports]


class _Pending(NamedTuple):
    """A call that has begun."""

    change: Change
    daemon: str
    call: str
    named: tuple[str, str] | None
    """The sort and the file by which its point is named; None if it is no point."""
    at_ns: int


class Recorder(tracing.Job):
    """The `Job` that records. The threads that it holds are those that wait for their turn."""

    has_breakpoints = False

    def __init__(self, request: dict[str, Any], tracer: Tracer) -> None:
        self.daemons: set[str] = {*daemon_records.known()}
        self.held = set()
        self.stops_at_calls = True
        self._tracer = tracer
        self._given_places: dict[str, list[str]] = request["places"]
        self._folders_by_daemon: dict[str, list[str]] = {}
        self._logs_of_undeclared: dict[str, list[str]] = {}
        """The logs of each daemon whose data folders are only inferred."""
        self._all_calls = FileCalls([])
        self._files = KnownFiles()
        self._calls = FileCalls([])
        self._mapped = MappedFiles(self._files)
        self._changes = Changes(self._files, self._calls, self._mapped)
        self._points = Points()

        self._pending: dict[int, _Pending] = {}
        """By thread."""
        self._changing: int | None = None
        """The thread whose change is under way, for which the others wait."""
        self._waiting: deque[Stop] = deque()
        self._delayed: list[tuple[float, Stop]] = []
        """Calls that have not begun, each with the time at which it may."""
        self._delayed_s = 0.0
        self._syncs_began_ns: dict[int, int] = {}
        """By thread, when it has called the sync that is under way."""
        self._stall_period = self._stall_s = 0.0

        self._initial: list[dict[str, Any]] = []
        self._operations: list[dict[str, Any]] = []
        self._unseen: dict[tuple[str, bool], dict[str, Any]] = {}
        self._has_gap = False
        self._failure = ""
        self._began_ns = time.monotonic_ns()
        self._checked = (0, self._began_ns)
        """The number of operations, and the time, when all files were last found as expected."""
        self._next_check_s = 0.0

    def begin(self) -> None:
        if self._tracer.refusal:
            self._give_up(f"the daemons cannot be traced: {self._tracer.refusal}")
            return
        self._tracer.halt()  # this lets the calls finish that began before the tracer came
        with self._within_limit():
            for daemon in sorted(self.daemons):
                self._add_daemon(daemon, daemon_records.record(daemon))
        self._mapped.refresh(self._tracer.list_processes())

    def expect_start(self, daemon: str, files: dict[str, Any]) -> None:
        if self._failure:
            return
        with self._within_limit():
            self._drop_dead_threads()
            self._compare_mapped()
            self._add_daemon(daemon, files)
            self._catch_up(self._folders_by_daemon[daemon])
            if not self._tracer.list_processes():
                self._mapped.refresh(())
                self._checked = (len(self._operations), time.monotonic_ns())

    def expect_absence(self) -> None:
        self._note_gap(_ABSENCE, "")
        for thread in [*self._pending]:
            self._take_pending(thread)

    def handle_stop(self, stop: Stop, now_s: float) -> None:
        is_new_call = stop.kind == CALL and stop.number in self._calls.calls
        is_end_of_call = stop.kind == RETURN and stop.thread in self._pending
        if (is_new_call or is_end_of_call) and self._files.folders and not self._failure:
            if is_new_call:
                self._note_call_of_sync(stop)
            if is_new_call and (delay_s := self._choose_delay_s(stop)):
                self._delayed_s += delay_s
                self._delayed.append((now_s + delay_s, stop))
                self.held.add(stop.thread)
                return
            with self._within_limit():
                self._handle(stop)

    def advance(self, now_s: float) -> float:
        if not (self._pending or self._waiting or self._delayed):
            return math.inf
        self._waiting += [stop for due_s, stop in self._delayed if due_s <= now_s]
        self._delayed = [(due_s, stop) for due_s, stop in self._delayed if due_s > now_s]
        with self._within_limit():
            self._drop_dead_threads()
            while self._waiting and self._changing is None:
                stop = self._waiting.popleft()
                self.held.discard(stop.thread)
                if self._tracer.is_traced(stop.thread):
                    self._handle(stop)
        return min([now_s + _DEATH_POLL_S, *(due_s for due_s, _ in self._delayed)])

    def report(self, now_s: float) -> dict[str, Any]:
        return {"failure": self._failure}

    def end(self) -> None:
        """Compare all files once more, and save the record."""
        with self._within_limit():
            self._await_change()
            if not self._failure:
                self._compare_mapped()
                ended_ns = time.monotonic_ns()
                self._check(is_quick=False)
                self._catch_up(self._files.folders)
                self._save(max(ended_ns, self._operations[-1]["at_ns"] if self._operations else 0))
        self.expect_absence()

    def _note_call_of_sync(self, stop: Stop) -> None:
        """Note the time until which a sync covers changes, if those in memory are all known."""
        name, sort, _ = self._calls.calls[stop.number]
        self._syncs_began_ns.pop(stop.thread, None)
        is_known = self._changing is None or not self._mapped.writable
        if is_known and (sort == "sync" or name in ("sync", "syncfs")):
            with self._within_limit():
                self._compare_mapped()
            self._syncs_began_ns[stop.thread] = time.monotonic_ns()

    def _choose_delay_s(self, stop: Stop) -> float:
        called = self._calls.calls[stop.number][1]
        if called not in ("write", "sync"):
            return 0.0
        stall_s = self._choose_stall_s() if called == "sync" else 0.0
        passed_s = (time.monotonic_ns() - self._began_ns) / 1e9
        if self._delayed_s > _FREE_DELAY_S + _DELAY_SHARE * passed_s:
            return stall_s
        for _, sort, file in self._calls.changes(stop.thread, stop.number, [*stop.arguments]):
            *_, earlier = self._points.count(stop.daemon, sort, file, 0)
            if earlier < _FIRST_CALLS:
                return max(stall_s, _FIRST_DELAY_S)
            return max(stall_s, _SYNC_DELAY_S) if sort == "sync" else 0.0
        return 0.0

    def _choose_stall_s(self) -> float:
        """Return for how much longer this node's syncs stall."""
        period, passed_s = divmod(time.time(), _STALL_EVERY_S)
        if period != self._stall_period:
            self._stall_period = period
            self._stall_s = _STALL_S if random.SystemRandom().random() < _STALL_CHANCE else 0.0
        return max(0.0, self._stall_s - passed_s)

    def _handle(self, stop: Stop) -> None:
        """Handle a stop before a call, or after one that is pending."""
        if stop.kind == CALL and stop.thread in self._pending:  # an exec has replaced the thread
            self._make_up_for(stop.thread)
        if self._changing not in (None, stop.thread):
            if stop.kind == RETURN or self._may_concern_data(stop):
                self._waiting.append(stop)
                self.held.add(stop.thread)
        elif stop.kind == CALL:
            self._begin_call(stop)
        elif stop.thread in self._pending:
            self._end_call(stop)

    def _may_concern_data(self, stop: Stop) -> bool:
        """Return whether a call must wait for a change. A reply to a client need not."""
        _, sort, form = self._calls.calls[stop.number]
        if (sort, form) != ("write", "descriptor"):
            return True
        return os.path.isfile(f"/proc/{stop.thread}/fd/{stop.arguments[0]}")  # noqa: PTH113

    def _begin_call(self, stop: Stop) -> None:
        try:
            change = self._changes.expect(stop)
        except UnseenError as unseen:
            way, path = unseen.args
            if way == OUTSIDE:
                self._note_outside(path)
            else:
                self._note_gap(way, path, since_check=way == OTHER_PROCESS)
            change = Change(lambda _: None, is_alone=False)  # so that its point is counted
        except PermissionError as error:  # the daemon may be allowed what the tracer is not
            self._note_gap(_FORBIDDEN, error.filename or "")
            return
        except UNREADABLE:
            return
        if change is None:
            if stop.daemon in self._logs_of_undeclared and not self._has_gap:
                self._look_for_other_data(stop)
            return

        changes = self._calls.changes(stop.thread, stop.number, [*stop.arguments])
        named = changes[0][1:] if changes else None
        if change.is_alone:
            self._changing = stop.thread
            self._prepare_point()
        name = self._calls.calls[stop.number][0]
        self._pending[stop.thread] = _Pending(change, stop.daemon, name, named, time.monotonic_ns())

    def _look_for_other_data(self, stop: Stop) -> None:
        """Note a gap if a daemon changes a file outside its inferred folders."""
        for _, _, named in self._all_calls.changes(stop.thread, stop.number, [*stop.arguments]):
            path = os.path.realpath(named)
            is_known = self._files.covers(path) or self._files.is_above(path)
            is_no_state = _NO_STATE.match(path) or is_within(path, str(paths.LOGS))
            if not (is_known or is_no_state or is_log(path, self._logs_of_undeclared[stop.daemon])):
                self._note_gap(OUTSIDE, path)

    def _end_call(self, stop: Stop) -> None:
        change, daemon, name, named, at_ns = self._pending[stop.thread]
        if stop.result >= 0:
            if not change.is_alone:
                self._prepare_point(may_check=name != "splice")
                at_ns = time.monotonic_ns()
            try:
                change.finish(stop.result)
            except OSError as error:
                self._note_gap(OTHER_PROCESS, error.filename or "", since_check=True)
            point = named and self._points.count(daemon, *named)
            self._commit(at_ns, daemon, name, point, self._syncs_began_ns.get(stop.thread))
        self._take_pending(stop.thread)

    def _take_pending(self, thread: int) -> _Pending:
        pending = self._pending.pop(thread)
        if pending.change.reader is not None:
            os.close(pending.change.reader)
        if self._changing == thread:
            self._changing = None
        return pending

    def _prepare_point(self, *, may_check: bool = True) -> None:
        self._compare_mapped()
        if may_check and time.monotonic() >= self._next_check_s:
            self._check(is_quick=True)

    def _commit(
        self,
        at_ns: int,
        daemon: str = "",
        call: str = "",
        point: object = None,
        began_ns: int | None = None,
    ) -> None:
        """Append the operations that were noted. Only the first of them gets the point."""
        if self._operations:
            at_ns = max(at_ns, self._operations[-1]["at_ns"])
        for operation in self._files.take_operations():
            origin = {"at_ns": at_ns, "daemon": daemon, "call": call, "point": point}
            if began_ns is not None:
                origin["began_ns"] = began_ns
            self._operations.append({**operation, **origin})
            point = None

    def _drop_dead_threads(self) -> None:
        for thread in [it for it in self._pending if not self._tracer.is_traced(it)]:
            self._make_up_for(thread)

    def _await_change(self) -> None:
        """Let the change that is under way finish, since a comparison would take it for a gap."""
        deadline_s = time.monotonic() + 1
        while self._changing is not None and time.monotonic() < deadline_s:
            if self._changing in self._tracer.stopped:  # it has not begun, or a trap holds it
                break
            if (stop := self._tracer.next_stop(time.monotonic() + _DEATH_POLL_S)) is not None:
                self.handle_stop(stop, 0.0)
            self._drop_dead_threads()
        if self._changing is not None:
            self._make_up_for(self._changing)

    def _make_up_for(self, thread: int) -> None:
        """Record the changes of a call whose end was not seen, as after a kill."""
        pending = self._take_pending(thread)
        if pending.change.is_alone:
            self._compare(self._folders_by_daemon.get(pending.daemon, []), is_quick=False)
            self._commit(pending.at_ns, pending.daemon, pending.call)

    def _add_daemon(self, daemon: str, files: dict[str, Any]) -> None:
        self.daemons.add(daemon)
        places = files.get("data_dirs")
        if not places:
            places = self._given_places.get(daemon) or daemon_records.list_inferred_places(daemon)
            self._logs_of_undeclared[daemon] = files.get("logs", [])
        folders = [os.path.realpath(place) for place in places if "*" not in place]
        for place in places:
            if "*" in place:  # such files share their folder with others
                self._note_gap(OUTSIDE, place)
        self._folders_by_daemon[daemon] = folders
        self._calls.add_folders(folders)
        for folder in folders:
            if not self._files.covers(folder):
                self._initial += self._files.add_folder(folder)

    def _list_used_folders(self) -> list[str]:
        running = {*self._tracer.list_processes().values()}
        return sorted({it for name in running for it in self._folders_by_daemon.get(name, ())})

    def _compare(self, folders: Sequence[str], *, is_quick: bool) -> str | None:
        """Note how the files differ, as durable; return a path at which they do."""
        spared = self._mapped.writable if self._tracer.list_processes() else ()
        differing = [self._files.compare(it, spared, is_quick=is_quick) for it in folders]
        if path := min(filter(None, differing), default=None):
            self._files.note("sync-all")
        return path

    def _catch_up(self, folders: Sequence[str]) -> None:
        """Record what others have done to those of the folders that no running daemon uses."""
        used = self._list_used_folders()
        idle = [it for it in folders if not any(is_within(it, u) or is_within(u, it) for u in used)]
        self._compare(idle, is_quick=False)
        self._commit(time.monotonic_ns())

    def _check(self, *, is_quick: bool) -> None:
        """Compare the files of the running daemons with the record; a difference is a gap."""
        began_s = time.monotonic()
        if path := self._compare(self._list_used_folders(), is_quick=is_quick):
            self._note_gap(OTHER_PROCESS, path, since_check=True)
        self._commit(time.monotonic_ns())
        self._checked = (len(self._operations), time.monotonic_ns())
        if self._mapped.writable and not self._has_gap:
            self._mapped.refresh(self._tracer.list_processes())
        cost_s = time.monotonic() - began_s
        self._next_check_s = began_s + max(_LEAST_CHECK_GAP_S, cost_s / _CHECK_SHARE)

    def _compare_mapped(self) -> None:
        """Record what has changed in mapped files. The threads stay halted until the next stop."""
        files = [file for file in self._mapped.writable if file.names]
        if not files or self._has_gap or self._changing in self._pending:
            return
        if sum(len(file.pages) for file in files) > _MOST_MAPPED_PAGES or not self._tracer.halt():
            self._note_gap("mmap", files[0].path)
            return
        for file in sorted(files, key=lambda file: file.number):
            with contextlib.suppress(FileNotFoundError):  # `_check` will notice that
                if self._files.compare_content(file):
                    self._note_unseen("mmap", file.path, self._get_now(), is_made_up_for=True)
        self._commit(time.monotonic_ns(), call="mmap")

    def _get_now(self) -> tuple[int, int]:
        return len(self._operations), time.monotonic_ns()

    def _note_outside(self, path: str) -> None:
        """Keep the first and the last sync of other files. The data files are still all known."""
        self._note_unseen(OUTSIDE, path, self._get_now(), is_made_up_for=True)
        first = self._unseen[OUTSIDE, True]
        self._unseen["last", True] = {**first, "path": path, "at_ns": time.monotonic_ns()}

    def _note_gap(self, way: str, path: str, *, since_check: bool = False) -> None:
        # A known gap explains the differences that follow it.
        if way == OTHER_PROCESS and self._has_gap:
            return
        position, at_ns = self._checked if since_check else self._get_now()
        if self._mapped.writable and position:  # later changes in memory will not be found either
            at_ns = min(at_ns, self._operations[position - 1]["at_ns"])
        self._note_unseen(way, path, (position, at_ns), is_made_up_for=False)
        self._has_gap = True

    def _note_unseen(
        self, way: str, path: str, since: tuple[int, int], *, is_made_up_for: bool
    ) -> None:
        fields = {"way": way, "path": path, "position": since[0], "at_ns": since[1]}
        self._unseen.setdefault((way, is_made_up_for), {**fields, "is_made_up_for": is_made_up_for})

    @contextlib.contextmanager
    def _within_limit(self) -> Iterator[None]:
        try:
            yield
        except TooMuchDataError:
            most = f"{known_files.MOST_BYTES >> 20} MiB"
            self._give_up(f"the data files and what is written to them exceed {most}: use less")

    def _give_up(self, failure: str) -> None:
        """Let the daemons run at their full speed; the controller learns why at the end."""
        self._failure = failure
        self.expect_absence()
        self.stops_at_calls = False
        self.held.clear()
        self._waiting.clear()
        self._delayed.clear()
        self._operations.clear()

    def _save(self, ended_ns: int) -> None:
        data: list[bytes] = []

        def set_aside(part: bytes) -> dict[str, int]:
            data.append(part)
            return {"bytes": len(part)}

        record = {
            "folders": self._files.folders,
            "initial": sorted(self._initial, key=lambda file: file["path"]),
            "operations": self._operations,
            "unseen": [*self._unseen.values()],
            "began_ns": self._began_ns,
            "ended_ns": ended_ns,
        }
        try:
            with os.fdopen(
                os.open(SAVED, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb"
            ) as file:
                file.write(json.dumps(record, default=set_aside).encode() + b"\n")
                file.writelines(data)
        except OSError as error:
            self._failure = f"the record of file operations cannot be saved: {error}"


JOB = Recorder
