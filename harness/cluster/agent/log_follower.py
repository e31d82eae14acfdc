"""The background process that copies the daemons' log files on a node while they are written.

Reading them at the end of the run would miss what was emptied or rotated away. So the controller
sends `begin` with glob patterns for the files, and `finish` to learn where the copies are. In
between, the follower polls one `LogCopy` for each pattern; each poll is a *look*.

Its state is on disk, so that it survives a reboot: the patterns, a numbered folder with the copy
for each, and notes on what was lost.
"""

from __future__ import annotations

import contextlib
import json
import os
import resource
import shutil
import signal
import time
from collections.abc import Sequence
from typing import Any

from . import background, paths
from .log_copy import LogCopy

RECORD = paths.VOLATILE / "log-follower.json"
"""Identifies the follower process, so that a later request can stop it."""
_FOLDER = paths.LOGS / "followed"
_PATTERNS = _FOLDER / "patterns.json"
_LOSSES = _FOLDER / "losses.jsonl"
_POLL_S = 0.02
_LONGEST_POLL_S = 0.5
_IDLE_FACTOR = 20
"""The follower sleeps for this multiple of the processor time that its last look took."""


def begin(request: dict[str, Any]) -> dict[str, Any]:
    """Follow the log files that match the "patterns", from their present sizes on."""
    background.stop(RECORD)
    shutil.rmtree(_FOLDER, ignore_errors=True)
    for number in range(len(request["patterns"])):
        (_FOLDER / str(number)).mkdir(mode=0o700, parents=True)
    paths.write_whole(_PATTERNS, json.dumps(request["patterns"]))
    for copy in _copies():
        with contextlib.closing(copy):
            copy.skip_existing()
    # Sync the follower's state to disk, so that it survives a power cut.
    for path in (*_FOLDER.rglob("*"), _FOLDER, _FOLDER.parent):
        descriptor = os.open(path, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)
    catch_up()
    return {}


def catch_up() -> None:
    """Copy all that the logs have now, and go on following them, if a run has asked for that.

    Call it after a boot, and before a daemon starts, which may empty its log at once.
    """
    if _PATTERNS.exists():
        _stop_and_copy_rest()
        previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])  # see `_follow`
        background.start(RECORD, _follow)
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


def finish(_request: dict[str, Any]) -> dict[str, Any]:
    """Stop following; return for each pattern its "parts", and what was "lost" of it.

    A part is a copy of one log file from some offset on. It is returned as its path on this node,
    with the offset in it at which the run's bytes begin.
    """
    copies = _stop_and_copy_rest()

    # The slice drops what follows the last newline: nothing, or an incomplete line.
    losses = [*map(json.loads, paths.read_text(_LOSSES).split("\n")[:-1])]
    # A part holds the log's bytes from `start` to `end`. The first `old` of them are from before
    # the run or also in another part, so a part with no further bytes is left out.
    logs_by_pattern = {
        copy.pattern: {
            "has_files": bool(copy.parts),
            "parts": [
                [str(part.path), part.old]
                for part in copy.parts
                if part.end > part.start + part.old
            ],
            "lost": [text for pattern, text in losses if pattern == copy.pattern] + copy.errors,
        }
        for copy in copies
    }
    _PATTERNS.unlink(missing_ok=True)
    return logs_by_pattern


def _copies() -> Sequence[LogCopy]:
    patterns = paths.read_json(_PATTERNS) or ()
    return [LogCopy(pattern, _FOLDER / str(number)) for number, pattern in enumerate(patterns)]


def _stop_and_copy_rest() -> Sequence[LogCopy]:
    """Stop the follower process, and copy what the logs have gained since its last look."""
    has_died = RECORD.exists() and background.running(RECORD) is None
    background.stop(RECORD)
    copies = _copies()
    for copy in copies:
        if has_died:
            copy.losses.append("the process that copied it was killed")
        with contextlib.closing(copy):
            _look(copy, is_last=True)
    return copies


def _follow() -> None:
    """Poll the logs until SIGTERM arrives, and then once more.

    The caller has blocked SIGTERM, so the signal cannot end the process in the middle of a look.
    `sigtimedwait` receives it between two looks.
    """
    # Each followed file stays open, so that it can be read to its end even after it is deleted.
    _, max_open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_open_files, max_open_files))
    copies = _copies()
    is_last = False
    while _PATTERNS.exists():
        began_s = time.process_time()
        for copy in copies:
            _look(copy, is_last=is_last)
        if is_last:
            return
        pause_s = min(_LONGEST_POLL_S, max(_POLL_S, _IDLE_FACTOR * (time.process_time() - began_s)))
        is_last = signal.sigtimedwait([signal.SIGTERM], pause_s) is not None


def _look(copy: LogCopy, *, is_last: bool) -> None:
    copy.look(is_last=is_last)
    if copy.losses:
        with contextlib.suppress(OSError):  # on a full disk it is tried again
            with _LOSSES.open("a", encoding="ascii") as file:
                file.writelines(f"{json.dumps([copy.pattern, text])}\n" for text in copy.losses)
            copy.losses.clear()
