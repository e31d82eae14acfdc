"""The agent's commands that start, check and finally stop the daemons of this node.

There are two kinds of daemon:

- A *started* daemon is launched by `start` from a spec, which is a `DaemonSpec` as JSON. Its parent
  is a *keeper*, a process of the agent that notes its exit status and may restart it. The
  controller calls `await_ready` until the daemon is ready, and `end` when it is done with it.
- An *adopted* daemon was running before the harness came. `adopt` registers it, so that faults can
  hit it. It is identified by its port or its container, whoever restarts it. After a fault has
  killed it, `restart` runs its start command. The user supplies that command, or it is derived from
  the daemon's *service manager*, such as systemd or Docker.

Commands run in separate processes, so what is known about a daemon is kept in a JSON file, its
*record*. This module writes records, and `daemon_records` reads them.
"""

from __future__ import annotations

import errno
import ipaddress
import json
import os
import socket
import time
from functools import partial
from pathlib import Path
from typing import Any

from . import keeper, log_follower, paths, processes, service_managers
from .crash_stacks import with_stacks
from .daemon_records import (
    down,
    has_paused_process,
    identity,
    is_alive,
    list_inferred_places,
    mark_of,
    obstacle,
    pids,
    record,
)
from .fatal_lines import READ_BYTES, fatal_lines
from .faults import clock, disk
from .files import creation_watch, ownership
from .files.shared_folders import refuse_shared
from .network import listener, servers
from .ptrace import tracing
from .tool import RefusedError, start_detached, wait_until

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
HELD_DOWN = "held-down"
"""The name of the marker (see `paths.intend`) that exists while a fault keeps a daemon down."""
_POLL_S = 0.01
_READY_WAIT_S = 0.25
"""How long one call of `await_ready` waits."""
KILL_LIMIT_S = 10.0
END_GRACE_S = 3.0
"""The time between SIGTERM and SIGKILL."""
_RESTART_LIMIT_S = 60.0
"""How long an adopted daemon may take to come back."""
_RESTART_POLL_S = 0.05
_MANAGER_RETRY_S = 3.0
"""How long `restart` waits before it repeats a command to a service manager."""
_READY_OUTPUT_BYTES = 1 << 22
"""How much of a daemon's output is searched for its `ready_line`."""


def log_path(name: str) -> Path:
    """Return the path of a daemon's output, which is kept across restarts."""
    return paths.LOGS / f"{name}.log"


def start(request: dict[str, Any]) -> dict[str, Any]:
    """Start the daemons that do not run; return their process ids by name.

    request: "daemons": specs as JSON.

    Raises: RefusedError naming the one that cannot be started.
    """
    paths.make_folders()
    for spec in request["daemons"]:
        log_path(spec["name"]).touch()  # it is collected even if the daemon never starts
    for spec in request["daemons"]:
        for folder in spec["data_dirs"]:
            refuse_shared(folder, spec["name"])  # raises if other programs keep files there
            ownership.declare(folder)  # marks it as the system's, so that faults may touch it
    log_follower.catch_up()  # copy the logs first, since a starting daemon may empty them
    started = {
        spec["name"]: _launch(spec) for spec in request["daemons"] if not is_alive(spec["name"])
    }
    # Apply an active clock skew at once: a daemon logs timestamps even before it is ready.
    clock.follow()
    _clear_held_down_if_all_alive()
    return started


def _clear_held_down_if_all_alive() -> None:
    dead_daemons = down()
    if not dead_daemons:
        paths.forget(HELD_DOWN)


def await_ready(request: dict[str, Any]) -> dict[str, Any]:
    """Wait briefly for started daemons; return why the first of them is not ready yet.

    request: "daemons": as for `start`; "addresses": where their ports may listen; "waited_s": how
        long the controller has waited so far.

    The answer is {"lacks": text}, or {"lacks": null} once all are ready. This command waits only
    for about `_READY_WAIT_S`, because it blocks all other commands on the node. The controller
    repeats it. If a daemon has exited, the answer also has "exit", with the last lines of its log.

    Raises: RefusedError naming the daemon that exceeded its time limit, with those lines too.
    """
    try:
        return _await_ready(request)
    except _ExitError as error:
        return {"lacks": "a daemon has exited", "exit": " ".join(str(error).split())}


class _ExitError(RefusedError):
    """A daemon has exited before it was ready."""


def _await_ready(request: dict[str, Any]) -> dict[str, Any]:
    deadline = time.monotonic() + _READY_WAIT_S
    # A daemon that takes long, such as a JVM, gains more from the processor than from a quick look.
    poll_s = min(max(_POLL_S, request["waited_s"] / 30), 10 * _POLL_S)
    for spec in request["daemons"]:
        log_offset = record(spec["name"]).get("log_offset", 0)
        check_began_s = time.monotonic()
        while unmet_condition := _missing_condition(spec, log_offset, request["addresses"]):
            limit_s = float(spec["ready_timeout_s"])
            if request["waited_s"] > limit_s:
                why = f"was not ready within {limit_s:g} s: {unmet_condition}"
                raise RefusedError(_describe_failure(spec, why, log_offset))
            if time.monotonic() > deadline:
                return {"lacks": f"{spec['name']}: {unmet_condition}"}

            # A start script may have called exec since, which can undo a clock fault.
            clock.follow()
            # Sleep five times as long as the check took, to leave a slow processor to the daemon.
            time.sleep(max(poll_s, 5 * (time.monotonic() - check_began_s)))
            check_began_s = time.monotonic()
    return {"lacks": None}


def are_idle(request: dict[str, Any]) -> dict[str, Any]:
    """Return as "are_idle" whether the "daemons" have nothing to do but wait for requests.

    Many open their port before they read their data, and may exit over that. Such a daemon is still
    busy, or has not accepted the connection with which `await_ready` has tried its port.
    """

    def is_idle(spec: dict[str, Any]) -> bool:
        if spec["ready_port"] is not None and listener.has_backlog(spec["ready_port"]):
            return False
        return not any(map(processes.is_busy, pids(spec["name"])))

    return {"are_idle": all(map(is_idle, request["daemons"]))}


def let_end(request: dict[str, Any]) -> dict[str, Any]:
    """Announce the `end` of daemons: from now on they are not restarted, and no exit is logged."""
    for name in request["names"]:
        keeper.let_end(name)
    return {}


def end(request: dict[str, Any]) -> dict[str, Any]:
    """Stop daemons for good, with SIGTERM first."""
    paths.forget(HELD_DOWN)
    ended = {}
    for name in request["names"]:
        keeper.let_end(name)  # tells the keeper not to restart the daemon
        ended[name] = processes.end_all(identity(name), END_GRACE_S, KILL_LIMIT_S)
        keeper.end(name)  # stops the keeper itself
        creation_watch.stop(name)
    return ended


def running(request: dict[str, Any]) -> dict[str, Any]:
    """Return for each daemon in "names" whether it is alive and not paused.

    A daemon whose first process has failed does not count, even if its children live on.
    """
    runs = {}
    for name in request["names"]:
        states = {process.state for process in processes.of_daemon(identity(name))}

        # An obstacle is a reason why the processes of an adopted daemon cannot be found. In that
        # case `is_alive` checks its port instead.
        is_there = is_alive(name) if obstacle(name) else bool(states)

        # State T is stopped by a signal; t is stopped under a tracer, which need not be a pause.
        is_paused = not states.isdisjoint("Tt") and has_paused_process(name)
        # The exit status is None while the first process runs, and 0 after a clean exit.
        has_failed = bool(keeper.status(name))
        runs[name] = is_there and not is_paused and not has_failed
    return runs


def _launch(spec: dict[str, Any]) -> int:
    """Prepare a daemon's data folders and environment, and start it; return its process id."""
    name = spec["name"]
    if not paths.FIRST_START.exists():
        paths.FIRST_START.touch()

    # On a host that outlives the run, only the run's own files may be damaged or removed. So it may
    # be necessary to watch which files the daemon creates.
    join_creation_watch = None
    if ownership.is_lasting() and creation_watch.is_watched(spec["data_dirs"]):
        join_creation_watch = creation_watch.start(name, spec["logs"])

    for folder in _list_folders_to_create(spec):
        disk.make_folder(Path(folder))
    environment = _build_environment(spec)
    with log_path(name).open("ab") as log:
        log_offset = log.tell()  # where the output of this start begins

    def prepare() -> None:
        """Set up tracing and the watch of files in the keeper, from which the daemon inherits."""
        folders = spec["data_dirs"] and [*spec["data_dirs"], *spec.get("rewritten_dirs", ())]
        tracing.follow(name, {"data_dirs": folders, "logs": spec.get("logs", [])})
        if join_creation_watch is not None:
            join_creation_watch()

    try:
        process = keeper.start(
            name,
            spec["argv"],
            environment,
            log_path(name),
            restarts=spec["restarts"],
            restarted=partial(_note_restart, spec, log_offset),
            prepare=prepare,
            port=next(iter(_ports(spec)), None),
        )
    except OSError as error:
        message = f"the daemon {name} cannot be started: {spec['argv'][0]}: {error.strerror}"
        if error.errno == errno.ENOEXEC:
            message += "; a script begins with a line such as #!/usr/bin/python3"
        raise RefusedError(message) from error
    _record(spec, process, log_offset)
    return process["pid"]


def _list_folders_to_create(spec: dict[str, Any]) -> list[str]:
    """Return the data folders that must exist before a daemon starts.

    Normally these are its `data_dirs`. If it declares none and disk faults are enabled, they are
    the folders that were inferred from its writes: the faulty file system is mounted on those.
    """
    declared: list[str] = spec["data_dirs"]
    if declared or ownership.is_lasting() or not disk.ARMED.exists():
        return declared

    # An entry with "*" is a pattern of files, on which nothing can be mounted.
    return [place for place in list_inferred_places(spec["name"]) if "*" not in place]


def _build_environment(spec: dict[str, Any]) -> dict[str, str]:
    """Return a daemon's environment, with the variable by which its processes are recognised."""
    name = spec["name"]
    defaults = {"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8"}
    environment = {**defaults, **spec["env"], processes.MARK: f"{mark_of(name)}"}
    return with_stacks(environment, log_path(name))  # makes a crash write its stack to the log


def _record(spec: dict[str, Any], process: dict[str, int], log_offset: int) -> None:
    """Write the record of a started daemon, which `record` reads."""
    files = {"data_dirs": spec["data_dirs"], "logs": spec.get("logs", [])}
    stop = {name: spec[name] for name in ("stop_signal", "stop_target") if name in spec}
    text = json.dumps({**process, **files, **stop, "ports": _ports(spec), "log_offset": log_offset})
    paths.write_whole(paths.PIDS / f"{spec['name']}.json", text)


def _ports(spec: dict[str, Any]) -> list[int]:
    """Return the ports of a daemon, first the one that shows that it is ready."""
    return [*dict.fromkeys(filter(None, (spec.get("ready_port"), *spec.get("ports", ()))))]


def _note_restart(spec: dict[str, Any], log_offset: int, process: dict[str, int]) -> None:
    """Record that the keeper has restarted a daemon that ended by itself."""
    _record(spec, process, log_offset)
    with log_path(spec["name"]).open("a", encoding="utf-8") as log:
        log.write("splitbrain: it ended by itself, and was started again\n")
    clock.follow()


def _missing_condition(spec: dict[str, Any], offset: int, addresses: list[str]) -> str | None:
    """Return what a daemon lacks to be ready, or None. Raises: RefusedError when it has ended."""
    status = keeper.status(spec["name"])

    # The daemon has met data from before this run, which the user must hear about.
    if leftover := ownership.leftover():
        raise RefusedError(leftover)

    if spec.get("runs_once"):
        return _missing_success(spec, status, offset)

    # Status 0 is no failure while processes remain: a launcher has forked the server.
    if status is not None and (status or not pids(spec["name"])):
        how = f"status {status}" if status >= 0 else f"signal {-status}"
        raise _ExitError(_describe_failure(spec, f"ended at once ({how})", offset))
    port = spec["ready_port"]
    line = spec["ready_line"]
    if port is not None and (problem := _port_problem(port, addresses)):
        return problem
    if line is not None and line.encode() not in _read_output(spec["name"], offset):
        return f"its output lacks {line!r}"
    return None


def _missing_success(spec: dict[str, Any], status: int | None, offset: int) -> str | None:
    """Like `_missing_condition`, for a daemon that runs once. After its success, forget it.

    Without a record, faults pass it over, and it does not count as down.
    """
    name = spec["name"]
    if status is None:
        return "it has not ended"
    if status or keeper.is_let_end(name):  # after SIGTERM, status 0 proves nothing
        how = f"status {status}" if status >= 0 else f"signal {-status}"
        raise _ExitError(_describe_failure(spec, f"did not succeed ({how})", offset))
    if pids(name):
        return "it has left processes that have not ended"
    keeper.end(name)
    creation_watch.stop(name)
    log_follower.catch_up()
    (paths.PIDS / f"{name}.json").unlink(missing_ok=True)
    return None


def _port_problem(port: int, addresses: list[str]) -> str | None:
    """Return why other nodes could not connect to a port; None if one of the addresses works."""
    for address in addresses:
        try:
            # As bytes, or each command would import the codec for international names.
            host: Any = address.encode() if address.isascii() else address
            with socket.create_connection((host, port), timeout=0.5) as connection:
                local_address = ipaddress.ip_address(connection.getsockname()[0])
        except OSError:
            continue

        # `is_local` lists the kernel's sockets, which is slow, so the cheap test comes first.
        if local_address.is_loopback and listener.is_local(port):
            return (
                f"port {port} is open on 127.0.0.1 only: let it listen on 0.0.0.0 for other nodes"
            )
        return None
    return f"port {port} accepts no connection"


def _read_output(name: str, offset: int) -> bytes:
    with log_path(name).open("rb") as log:
        log.seek(offset)
        return log.read(_READY_OUTPUT_BYTES)


def _describe_failure(spec: dict[str, Any], what: str, offset: int) -> str:
    """Return the message for a failed start, with the telling lines of the log after `offset`."""
    name = spec["name"]
    with log_path(name).open("rb") as log:
        size = os.fstat(log.fileno()).st_size
        log.seek(max(offset, size - READ_BYTES))
        return f"the daemon {name} {what}: {fatal_lines(log.read(READ_BYTES))}"


def adopt(request: dict[str, Any]) -> dict[str, Any]:
    """Register daemons as those of the run; return the command that starts each, or null.

    The request has these keys:

    - "daemons": each has a "name", and either a "port" and "address" or a "container". It may have
      its own "start" command, and a container may have "data_dirs".
    - "start": a command that overrides those of the daemons, or null.
    - "asks_managers": whether to derive a missing command from the service manager.
    - "may_be_down": true after a reboot, when the daemons need not be running.

    Raises: RefusedError for a port on which no process listens.
    """
    paths.make_folders()
    start_commands = {}
    for daemon in request["daemons"]:
        name = daemon["name"]
        daemon_record = {
            "data_dirs": [],
            **daemon,
            "start": request["start"] or daemon.get("start"),
        }
        if "port" in daemon:
            daemon_record.update(_examine(daemon, request))
            # Note the processes that hold the port only to hand it over to the server, as systemd
            # does with socket activation. They must not be mistaken for the daemon.
            daemon_record.update(servers.managers(daemon_record))
        paths.write_whole(paths.PIDS / f"{name}.json", json.dumps(daemon_record))
        start_commands[name] = start_command(name)
    return start_commands


def _examine(adopted: dict[str, Any], request: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of an adopted daemon's record that say how to find and start it.

    They can only be learned while it runs. So they are saved on disk, and reused after a reboot.
    """
    saved_details = paths.LASTING / f"examined-{adopted['name']}.json"
    if request.get("may_be_down"):
        return paths.read_json(saved_details) or {}
    if not servers.is_open(adopted):
        raise RefusedError(f"no process listens on port {adopted['port']} of {adopted['name']}")

    # Find out, for example, whether the port leads into a container or is bound at another address.
    details = servers.examine(adopted, [daemon["port"] for daemon in request["daemons"]])
    if request.get("asks_managers") and not adopted.get("start"):
        daemon_record = {**adopted, **details}
        server_processes = servers.find({**daemon_record, **servers.managers(daemon_record)})
        details.update(start=service_managers.command_for(server_processes), is_managed=True)
    paths.write_whole(saved_details, json.dumps(details))
    return details


def restart(request: dict[str, Any]) -> dict[str, Any]:
    """Run the start commands of the adopted daemons in "names" that are down; return those.

    Raises: RefusedError when one does not listen in time.
    """
    dead = [name for name in request["names"] if not is_alive(name)]
    log_follower.catch_up()

    # Several daemons may share a command, which must run only once.
    commands = dict.fromkeys(filter(None, map(start_command, dead)))
    shell_by_command = {command: start_detached(("sh", "-c", command)) for command in commands}
    deadline_s = time.monotonic() + _RESTART_LIMIT_S
    while still_down := _still_down(dead):
        if time.monotonic() > deadline_s:
            message = (
                f"{', '.join(still_down)} did not come back by {start_command(still_down[0])!r}"
            )
            raise RefusedError(f"{message}; if that is the wrong command, set `start`")

        # A manager ignores the command until it has noticed that the server has ended. So its
        # command is repeated once the previous call has exited. A user's command runs only once.
        manager_commands = {
            record(name)["start"] for name in still_down if record(name).get("is_managed")
        }
        for command in manager_commands & shell_by_command.keys():
            if shell_by_command[command].poll() is not None:
                shell_by_command[command] = start_detached(("sh", "-c", command))
    _clear_held_down_if_all_alive()
    return {"started": dead}


def _still_down(names: list[str]) -> list[str]:
    """Wait a moment for daemons to run; return those that do not."""
    wait_until(lambda: all(map(is_alive, names)), _MANAGER_RETRY_S, _RESTART_POLL_S)
    return [name for name in names if not is_alive(name)]


def start_command(name: str) -> str | None:
    """Return the command that starts an adopted daemon; None if it has none or is not adopted."""
    command = record(name).get("start")
    return None if command is None else str(command)
