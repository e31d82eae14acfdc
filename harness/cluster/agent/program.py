"""The agent's commands: each is a line of JSON, answered by a line of JSON.

A request is {"command": name, "request": object}, an answer {"answer": object} or {"error": text}.

A fault must not outlast a controller that has died. So each node has a *lease*, a deadline that is
renewed from the controller's side, and a *watchdog*, a process that heals the node when the lease
expires. To know what to heal, each kind of fault leaves a marker on disk, its *intent*.
"""

from __future__ import annotations

import contextlib
import gc
import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

from . import (
    background,
    between_runs,
    builds,
    daemons,
    fault_pod,
    faults,
    log_follower,
    observer,
    own_commands,
    paths,
    pods,
    refused_calls,
    resources,
    small_jobs,
    tunnel,
    uninstall,
    watchdog,
)
from .faults import clock, wall_clock
from .files import creation_watch, file_sizes, ownership, restoring
from .tool import RefusedError

_FAILURES = (RefusedError, TimeoutError, ValueError, OSError)


def prepare(request: dict[str, Any]) -> dict[str, Any]:
    """Prepare the node after its boot: heal leftover faults, start the watchdog, take the lease.

    request: "lease_s"; "outlives_run" and "loses_power", if that is true of the host; "pace", by
        which time limits are multiplied.
    """
    paths.make_folders()
    if "pace" in request:
        paths.write_whole(paths.PACE, json.dumps(request["pace"]))
    if request.get("outlives_run"):
        own_commands.require_nothing_left()
        ownership.begin(loses_power=request["loses_power"])
    healed = watchdog.heal() if paths.intents() else []
    clock.create()  # the file through which faults skew the daemons' clocks
    log_follower.catch_up()
    watchdog.grant(request["lease_s"])
    return {"watchdog": watchdog.ensure(), "healed": healed}


def with_watchdog(act: Callable[[dict[str, Any]], dict[str, Any]]) -> Callable[..., dict[str, Any]]:
    """Wrap a fault's command so that the watchdog runs before the fault is injected."""

    def act_with_watchdog(request: dict[str, Any]) -> dict[str, Any]:
        watchdog.ensure()
        return act(request)

    return act_with_watchdog


def heal(request: dict[str, Any]) -> dict[str, Any]:
    """Undo one "layer" of one "kind" of fault, or every fault if neither is given.

    The answer for a layer also has the fields that `count_met` and `list_outside` return, if its
    kind has those.
    """
    if "kind" not in request:
        return {"undone": watchdog.heal()}
    module = faults.known()[request["kind"]]
    counts: dict[str, Any] = {}
    if request["layer"] is not None and hasattr(module, "count_met"):
        with contextlib.suppress(Exception):  # a lost count must not keep the fault from healing
            counts = module.count_met(request["layer"])
    undone = module.heal(request["layer"])
    if undone and hasattr(module, "list_outside"):
        counts["outside"] = module.list_outside()
    return {**counts, "undone": undone}


_COMMANDS: dict[str, Callable[[dict[str, Any]], dict[str, Any]]] = {
    "prepare": prepare,
    "heal": heal,
    "expired": watchdog.list_expiries,
    "start": daemons.start,
    "await_ready": daemons.await_ready,
    "are-idle": daemons.are_idle,
    "adopt": daemons.adopt,
    "restart": daemons.restart,
    "let-end": daemons.let_end,
    "end": daemons.end,
    "running": daemons.running,
    "resources": resources.count_resources,
    "inspect-build": builds.inspect,
    "digest-files": builds.digest_files,
    "unskewed-time": clock.unskewed_time,
    "follow-logs": log_follower.begin,
    "followed-logs": log_follower.finish,
    "observe": observer.observe,
    "restore-files": restoring.restore,
    "file-sizes": file_sizes.newest,
    "shortened-files": file_sizes.find_shortened,
    "undeclared-data": observer.undeclared_data,
    "leftover": lambda _: {"text": ownership.leftover(), "unwatched": creation_watch.has_failed()},
    "refused-call": refused_calls.find,
    "record_installed": uninstall.record,
    "withdraw": uninstall.withdraw,
    "clear": between_runs.clear,
    "resume-use": between_runs.resume_use,
    "read-file": small_jobs.read_file,
    "sync": small_jobs.sync,
    "begin-command": own_commands.begin,
    "await-command": own_commands.await_exit,
    "put": between_runs.put,
    "fingerprint": lambda request: {"fingerprint": between_runs.fingerprint(request["trees"])},
    "renew": fault_pod.renew,
    "redirect": tunnel.redirect,
    "share": pods.share,
    "pod-processes": pods.count_processes,
    "heal-left": pods.heal_left,
    "resolv-conf": lambda _: {"text": paths.read_text(Path("/etc/resolv.conf"))},
    "wall-clock-now": wall_clock.now,
    # Each module in `faults/` adds its own commands, such as "cut" or "skew".
    **{
        name: with_watchdog(act)
        for fault in faults.known().values()
        for name, act in fault.COMMANDS.items()
    },
}


# `serve` forks a child process for most commands. These frequent ones run without a fork, since
# they leave no process behind, trace no process, and leave this process unchanged.
_QUERIES = frozenset(
    {"running", "resources", "expired", "unskewed-time", "wall-clock-now", "resume-use"}
    | {"await-command", "read-file", "sync", "put", "leftover", "are-idle", "let-end"}
)
# These need no child either, provided that the watchdog already runs.
_SIMPLE_FAULT_COMMANDS = frozenset(
    {"kill", "terminate", "pause", "resume", "cut", "cut-felt", "addresses"}
    | {"cut-watch", "cut-watch-end", "cut-reject-reason", "announce-end", "await-end"}
    | {"disk-reason", "dns-reason", "reset-reason", "shape-reason", "shape-counts"}
    | {"tap", "tap-now"}
)


def serve() -> None:
    """Answer commands, one per line, until there are no more.

    Each runs in a child, so that the node's init process adopts whatever it starts, and no command
    affects the next. Simple commands run in this process instead, since a fork would take longer
    than the command itself.
    """
    for line in sys.stdin.buffer:
        if not _needs_child(line):
            _write_answer(_perform(line))
            continue
        child = os.fork()
        if child == 0:
            _answer_and_exit(line)
        _, status = os.waitpid(child, 0)
        if status != 0:
            _write_answer({"error": f"the command died (status {status})"})


def _needs_child(line: bytes) -> bool:
    """Return whether a command must run in a child, since it may start or trace a process."""
    try:
        command = str(json.loads(line)["command"])
    except (ValueError, LookupError, TypeError):
        return True
    if command in _SIMPLE_FAULT_COMMANDS:
        # A fault command starts the watchdog process unless that is running already.
        return background.running(paths.WATCHDOG) is None
    if command == "observe":
        # This command may start the observer process, unless its file shows that one was started.
        return not paths.OBSERVER.exists()
    if command == "await_ready":
        # During a clock fault, this command traces the new daemon in order to skew its clock.
        return clock.INTENT in paths.intents()
    return command not in _QUERIES


def _answer_and_exit(line: bytes) -> NoReturn:
    """Answer a command in the forked child, which must never return to the loop of `serve`."""
    status = 1
    try:
        _write_answer(_perform(line))
        status = 0
    finally:
        os._exit(status)


def _perform(line: bytes) -> dict[str, Any]:
    item = json.loads(line)
    try:
        return {"answer": _COMMANDS[item["command"]](item["request"])}
    except _FAILURES as error:
        return {"error": _one_line(str(error) or type(error).__name__)}
    except Exception as error:  # noqa: BLE001 - the controller reports any error
        return {"error": _one_line(f"{type(error).__name__}: {error}")}


def _one_line(text: str) -> str:
    return " ".join(text.split())


def _write_answer(answer: dict[str, Any]) -> None:
    sys.stdout.write(json.dumps(answer) + "\n")
    sys.stdout.flush()


def main() -> None:
    """Serve commands; programs that it starts get a complete PATH."""
    os.environ["PATH"] = daemons.PATH
    # Exempt the existing objects from garbage collection. A collection in a forked child would
    # write to them, and so copy the shared memory. `python_arguments` has disabled the collector
    # for the imports.
    gc.freeze()
    gc.enable()
    serve()


def python_arguments(folder: str) -> list[str]:
    """Return the arguments with which Python runs this program from its install folder."""
    prelude = f"import gc, sys; gc.disable(); sys.path.insert(0, {folder!r})"
    return ["-ISc", f"{prelude}; from agent.program import main; main()"]
