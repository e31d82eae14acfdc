"""Traps that hold a daemon's call to change a file until they are removed: a process for each."""

from __future__ import annotations

import fnmatch
import json
import os
import random
import re
import time
from collections import Counter
from pathlib import Path
from typing import Any

from .. import background, daemon_records, ownership, paths
from ..call_tracer import CallTracer
from ..data_names import pattern_of
from ..file_calls import MACHINES, FileCalls
from ..layers import short_name

INTENT = "file-trap"
_LEAST_KERNEL = [5, 3]
_LEARNING_S = 0.3
"""For so long no call is rare: the first of the frequent ones would seem so."""
_RARE, _EVEN = 2, 10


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


def trap(request: dict[str, Any]) -> dict[str, Any]:
    """Set the trap of a layer unless it is set; return the call that it holds, or why it "waits".

    request: "layer", and the fields of `FileTrap`.
    """
    record = paths.VOLATILE / f"{INTENT}-{short_name(request['layer'])}.json"
    result = record.with_suffix(".result")
    if not record.exists():
        paths.intend(INTENT)
        background.stop(paths.FINDER)  # a process can have only one tracer
        paths.write_whole(result, json.dumps({"waits": "no such call on a data file has come"}))
        background.start(record, lambda: _watch(request, result))
    return dict(paths.read_json(result))


COMMANDS = {"file-trap-reason": reason, "file-trap": trap}


def heal(layer: str | None) -> list[str]:
    """Remove the trap of a layer, or all. A call that is held goes on."""
    records = [*paths.VOLATILE.glob(f"{INTENT}-{'*' if layer is None else short_name(layer)}.json")]
    undone = [INTENT for record in records if background.stop(record)]
    if not any(paths.VOLATILE.glob(f"{INTENT}-*.json")):
        paths.forget(INTENT)
    return undone


class Choice:
    """Decides which call is held; see `FileTrap`."""

    def __init__(self, wanted: dict[str, Any]) -> None:
        self._wanted, self._left = wanted, wanted["nth"]
        self._rng = random.Random(wanted["seed"])
        self._seen: Counter[tuple[str, str]] = Counter()
        self._first_s: float | None = None

    def takes(self, sort: str, file: str, now_s: float) -> bool:
        """Count a call, and return whether it is the one."""
        wanted = self._wanted
        names = (file, file.rpartition("/")[2])
        if wanted["call"] not in ("any", sort) or not fnmatch.filter(names, wanted["files"]):
            return False
        alike = (sort, pattern_of(file))
        self._seen[alike] += 1
        self._first_s = now_s if self._first_s is None else self._first_s
        passed_s = now_s - self._first_s
        if wanted["rare_s"] and passed_s > wanted["rare_s"]:  # each of the usual ones as likely
            return self._rng.random() * self._seen[alike] < _EVEN
        is_rare = self._seen[alike] <= _RARE and (wanted["at_start"] or passed_s > _LEARNING_S)
        self._left -= is_rare or not wanted["rare_s"]
        return not self._left


def _watch(wanted: dict[str, Any], result: Path) -> None:
    names = [name for name in daemon_records.known() if wanted["daemon"] in (None, name)]
    places = map(daemon_records.split_place, daemon_records.data_folders(wanted["daemon"]))
    folders, choice = [top for top, _ in places if Path(top).exists()], Choice(wanted)
    # A crash in the middle of a change can damage the file. The owner of an attached system has
    # allowed that for all that its daemons write.
    is_attached = not daemon_records.started()
    files = (
        FileCalls(folders) if is_attached else FileCalls(folders, ownership.OwnFiles().may_touch)
    )

    def refused(why: str) -> None:
        paths.write_whole(result, json.dumps({"waits": f"its daemons cannot be traced: {why}"}))

    tracer = CallTracer(lambda: [pid for n in names for pid in daemon_records.pids(n)], refused)
    for thread, number, arguments in tracer.calls():
        for name, sort, file in files.changes(thread, number, arguments):
            if not choice.takes(sort, file, time.monotonic()):
                continue
            if wanted["after"]:
                tracer.complete(thread)
            tracer.hold(wanted["hold_ms"] / 1000)
            paths.write_whole(result, json.dumps({"call": name, "file": file}))
            tracer.freeze()  # until the controller's kill, which takes longer than many a hold
