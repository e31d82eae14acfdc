"""Traps that hold a daemon's call to change a file until they are removed: jobs of the tracer.

To *hold* a call is to keep its thread stopped just before or after it. The controller polls `trap`
until a call is held, and then crashes the daemon at that exact point. A trap can also let its one
call fail, and hold nothing.

The *tracer* is the node's one ptrace process, and a *job* is what one fault does in it. The tracer
calls a job's `handle_stop` for each stopped thread, and `advance` between stops. It resumes every
thread that is not in the job's set `held`.
"""

from __future__ import annotations

import errno
import fnmatch
import math
import os
import random
import re
from collections import Counter
from pathlib import Path
from typing import Any

from .. import daemon_records, keeper, paths
from ..files import outside_links, ownership
from ..files.data_names import pattern_of
from ..ptrace import tracing
from ..ptrace.failing_calls import FailingCalls
from ..ptrace.file_calls import MACHINES, NAMING_SORTS, FileCalls, Points
from ..ptrace.tracer import CALL, RETURN, Stop, Tracer
from . import disk

INTENT = "file-trap"
"""The name under which the node records that it has a trap to remove."""
_KIND = "file_trap"
"""The name of this module, in which the tracer looks up the class `JOB`."""
_LEAST_KERNEL = [5, 3]
_LEARNING_S = 0.3
"""For this long after the first matching call, no call counts as rare, because even frequent calls
have been seen only a few times. A trap with "at_start" has no such period."""
_MOST_RARE_CALLS = 2
"""Calls are grouped by their sort, such as "write", and the pattern of their file name. Only this
many calls at the beginning of each group count as rare."""
_FALLBACK_WEIGHT = 10
"""If no rare call comes, a call that was seen N times is held with a chance of this over N. So each
group of calls is about equally likely, however frequent it is."""


def reason(_request: dict[str, Any]) -> dict[str, Any]:
    """Return why calls cannot be held here, or null: {"reason": ...}."""
    system = os.uname()
    kernel = [*map(int, re.findall(r"\d+", system.release)[:2])]
    if system.machine not in MACHINES or kernel < _LEAST_KERNEL:
        return {"reason": f"it takes Linux 5.3 or later on {' or '.join(MACHINES)}"}
    is_forbidden = paths.read_text(Path("/proc/sys/kernel/yama/ptrace_scope")).strip() == "3"
    return {
        "reason": "kernel.yama.ptrace_scope is 3, which forbids ptrace" if is_forbidden else None
    }


def error_reason(request: dict[str, Any]) -> dict[str, Any]:
    """Return why calls cannot be made to fail here, or null."""
    return reason(request) if os.uname().machine == "x86_64" else {"reason": "it takes x86-64"}


def trap(request: dict[str, Any]) -> dict[str, Any]:
    """Set the trap of a layer, unless it is already set, and return its state.

    The request has "layer", "seed" and these settings:

        daemon    whose calls are watched; null for all daemons
        call      the sort of call, such as "write" or "sync", or "any"
        files     a pattern for the name of the file
        nth       which of the matching calls is held, counted from 1
        rare_s    for so many seconds only rare calls count; with 0, all do
        at_start  whether the daemon is restarted first, so that calls count from its start
        after     whether the call is held after it has taken effect, rather than before
        hold_ms   how long the other threads go on while the call is held
        point     the parts of a point's name, which then chooses the call; or null
        error     the name of the errno with which the call fails, instead of being held; or null
        drops_data  with "error": whether a failed sync loses the unsynced data of its file

    The answer has "call" and "file" once the daemon is frozen at a call, or that has failed. Until
    then it has "waits", with the reason, and "is_armed" if nothing but the call is missing.
    """
    if INTENT not in paths.intents():
        paths.intend(INTENT)
    return tracing.begin(_KIND, request)


COMMANDS = {"file-trap-reason": reason, "file-error-reason": error_reason, "file-trap": trap}


def heal(layer: str | None) -> list[str]:
    """Remove the trap of a layer, or all. A call that is held goes on."""
    reports, has_more = tracing.end(_KIND, layer)
    # A daemon may exit over an error only after the healing, which would not start it again.
    for daemon in {report["daemon"] for report in reports if "error" in report}:
        keeper.restart_once(daemon)
    if not has_more:
        paths.forget(INTENT)
    return [INTENT for _ in reports]


def list_outside() -> list[str]:
    """Return the links that lead to data on which no call is held."""
    return [] if disk.delays_calls() else outside_links.find(daemon_records.data_folders(None))


class Choice:
    """Decides which call is held. wanted: the request that `trap` describes."""

    def __init__(self, wanted: dict[str, Any]) -> None:
        self._settings = wanted
        self._calls_until_hold: int = wanted["nth"]
        self._rng = random.Random(wanted["seed"])
        self._seen: Counter[tuple[str, str]] = Counter()
        self._first_call_s: float | None = None

    def takes(self, sort: str, file: str, now_s: float) -> bool:
        """Count a call, and return whether to hold it. sort: such as "write" or "sync".

        Without "rare_s", the "nth" matching call is held. With it, only rare calls count towards
        "nth", and after "rare_s" seconds any matching call is held by chance.
        """
        if not self._matches(sort, file):
            return False

        group = (sort, pattern_of(file))
        self._seen[group] += 1
        times_seen = self._seen[group]
        if self._first_call_s is None:
            self._first_call_s = now_s
        passed_s = now_s - self._first_call_s

        prefers_rare = bool(self._settings["rare_s"])
        if prefers_rare and passed_s > self._settings["rare_s"]:
            return self._rng.random() * times_seen < _FALLBACK_WEIGHT
        if not prefers_rare or self._is_rare(times_seen, passed_s):
            self._calls_until_hold -= 1
        return self._calls_until_hold == 0

    def _matches(self, sort: str, file: str) -> bool:
        if self._settings["call"] not in ("any", sort):
            return False
        base_name = file.rpartition("/")[2]
        return bool(fnmatch.filter((file, base_name), self._settings["files"]))

    def _is_rare(self, times_seen: int, passed_s: float) -> bool:
        is_learning = passed_s <= _LEARNING_S and not self._settings["at_start"]
        return times_seen <= _MOST_RARE_CALLS and not is_learning


class Trap(tracing.Job):
    """The `Job` of one trap, which goes through three phases.

    - Waiting: it inspects each system call until `Choice` picks one.
    - Holding: that thread stays stopped for "hold_ms", while the others run at full speed.
    - Frozen: every thread is held at its next call, and the report names the chosen call. So the
      files stay as they are until the controller's kill arrives.

    A trap with an "error" has only the first phase.
    """

    has_breakpoints = False

    def __init__(self, request: dict[str, Any], tracer: Tracer) -> None:
        self._settings = request
        self._tracer = tracer
        self._choice = Choice(request)
        self.daemons = [n for n in daemon_records.known() if request["daemon"] in (None, n)]
        self.held: set[int] = set()
        self.stops_at_calls = True

        folders = _list_folders(daemon_records.data_folders(request["daemon"]))
        self._own_files = ownership.OwnFiles()
        # A crash in the middle of a change can damage the file, so the trap is limited to files
        # that `ownership` lets faults touch. An attached system, which the harness has not started,
        # needs no such limit: its owner has allowed damage to any file that its daemons write.
        is_attached = daemon_records.known() and not daemon_records.list_started()
        if is_attached:
            self._files = FileCalls([folder for folder in folders if Path(folder).exists()])
        else:
            self._files = FileCalls(folders, self._may_touch)

        self._failing: FailingCalls | None = None
        if request["error"]:
            error, drops_data = getattr(errno, request["error"]), request["drops_data"]
            self._failing = FailingCalls(tracer, self._files, error, drops_data=drops_data)
        self._points = Points()
        self._counted_by_thread: dict[int, tuple[str, str, str]] = {}
        """The call under way in each thread, which must not count towards a point if it fails."""
        self._chosen_call: dict[str, str] | None = None
        self._chosen_thread = 0
        self._freeze_at_s = math.inf

    def expect_start(self, daemon: str, files: dict[str, Any]) -> None:
        if self._settings["daemon"] in (None, daemon):
            self.daemons = {*self.daemons, daemon}
            self._own_files = ownership.OwnFiles()  # it has just declared its folders
            places = files["data_dirs"] or daemon_records.list_inferred_places(daemon)
            self._files.add_folders(_list_folders(places))

    def handle_stop(self, stop: Stop, now_s: float) -> None:
        """Hold a thread that has stopped, if it is at the chosen call or the trap is frozen."""
        if stop.daemon not in self.daemons:
            return
        is_chosen = False
        if self._chosen_call is None and stop.kind == CALL:
            self._consider_call(stop, now_s)
            is_chosen = self._chosen_call is not None
        elif (counted := self._counted_by_thread.pop(stop.thread, None)) and stop.result < 0:
            self._points.count(*counted, step=-1)
        if self._failing is not None:
            (self._failing.fail if is_chosen else self._failing.follow)(stop)
            return

        # A thread stops twice for each call: on entering it (`CALL`), and on leaving (`RETURN`).
        is_holding_point = stop.kind == (RETURN if self._settings["after"] else CALL)
        if stop.thread == self._chosen_thread and is_holding_point and not self.held:
            self._freeze_at_s = now_s + self._settings["hold_ms"] / 1000
            self.held.add(stop.thread)
        elif now_s >= self._freeze_at_s:
            self.held.add(stop.thread)

    def advance(self, now_s: float) -> float:
        """Tell the tracer whether to stop at calls, and return when to be called again."""
        if self._failing is not None:
            self.stops_at_calls = self._chosen_call is None or self._failing.has_consequences
            return math.inf
        is_frozen = now_s >= self._freeze_at_s
        # Threads must stop at system calls in the phases Waiting (nothing is held yet) and Frozen.
        self.stops_at_calls = is_frozen or not self.held
        return math.inf if is_frozen else self._freeze_at_s

    def end(self) -> None:
        if self._failing is not None:
            self._failing.end()

    def report(self, now_s: float) -> dict[str, Any]:
        if self._chosen_call is not None and (
            self._settings["error"] or now_s >= self._freeze_at_s
        ):
            return self._chosen_call
        if self._tracer.refusal:
            return {"waits": f"its daemons cannot be traced: {self._tracer.refusal}"}
        return {"waits": "no such call on a data file has come", "is_armed": True}

    def _consider_call(self, stop: Stop, now_s: float) -> None:
        needs_changes = self._settings["point"] or self._settings["call"] in NAMING_SORTS
        list_calls = self._files.changes if needs_changes else self._files.attempts
        for name, sort, file in list_calls(stop.thread, stop.number, [*stop.arguments]):
            if self._takes(stop, sort, file, now_s):
                self._chosen_call = {"call": name, "file": file}
                self._chosen_thread = stop.thread
                if error := self._settings["error"]:
                    self._chosen_call |= {"daemon": stop.daemon, "error": error}
                return

    def _takes(self, stop: Stop, sort: str, file: str, now_s: float) -> bool:
        if self._settings["point"] is None:
            return self._choice.takes(sort, file, now_s)
        self._counted_by_thread[stop.thread] = (stop.daemon, sort, file)
        return bool([*self._points.count(stop.daemon, sort, file)] == self._settings["point"])

    def _may_touch(self, path: str) -> bool:
        return self._own_files.may_touch(path)


def _list_folders(places: list[str]) -> list[str]:
    """Return the folders of some places. A place may be a pattern, such as /data/*.log."""
    return [daemon_records.split_place(place)[0] for place in places]


JOB = Trap
