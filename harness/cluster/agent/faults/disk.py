"""Disk faults on the data folders of this node's daemons.

`arm` enables them. From then on, the data folder of each daemon that starts is *covered*: a FUSE
file system (`fault_fs`) is mounted over it, which stores the files in the folder underneath.

`fail` writes the combined effect of all layers to the file `TABLE`, which that file system reads.
It then proves that the fault took hold, by a test write that fails or is slow. Whether the system
met it too is known only at the end: see `count_met` and `list_outside`.

A fault has these fields:

    full            writes that need space are cut short, or fail with ENOSPC
    read_only       changes fail with EROFS
    error           the share of writes and syncs that fail with EIO
    drops_unsynced  `error` applies only to syncs
    slow_ms         the extra time for each read, write and sync
    hangs           no sync returns until the disk is healed
"""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import time
from pathlib import Path
from typing import Any

from .. import background, daemon_records, keeper, paths
from ..files import fault_fs, fuse_protocol, outside_links
from ..files.call_records import CallRecords
from ..layers import Layers
from ..tool import RefusedError, errors_as, scale_by_pace, wait_until

# The name under which the node records that it must be healed of a disk fault.
INTENT = "disk"
ARMED = paths.VOLATILE / "disks-armed"
TABLE = paths.VOLATILE / "disk-faults.json"
FOLDERS = paths.LASTING / "disks.json"
"""Lists the covered folders. Unlike the files in `VOLATILE`, it survives a reboot."""
_SYNCING_PROCESS = paths.VOLATILE / "syncing-probe.json"
_LONGEST_MEASURED_MS = 200.0
"""Longer delays are not measured, since a test write would suffer several of them. It is proof
enough that the file system has begun to delay a call."""
_EFFECT_LIMIT_S = 5.0


def reason(_request: dict[str, Any]) -> dict[str, Any]:
    """Return why disks cannot fail here, or null: {"reason": ...}."""
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR | os.O_CLOEXEC))
    except OSError as error:
        return {"reason": f"/dev/fuse: {error.strerror}{paths.module_advice(error, 'fuse')}"}
    return {"reason": None}


def arm(_request: dict[str, Any]) -> dict[str, Any]:
    """Put the data folders of daemons that start from now on onto disks that can fail.

    Folders that were covered before the node rebooted are covered again at once.
    """
    ARMED.touch()
    for folder in list_covered():
        make_folder(Path(folder))
    return {}


def make_folder(folder: Path) -> None:
    """Create a data folder, and cover it if the node is armed and it is not covered yet.

    Raises: RefusedError when it cannot be covered, OSError when it cannot be created.
    """
    record = _server_record_file(folder)
    if _has_dead_mount(folder):
        fuse_protocol.unmount(folder)
    folder.mkdir(parents=True, exist_ok=True)
    if not ARMED.exists() or background.running(record) is not None:
        return
    with errors_as(RefusedError, f"the file system for disk faults cannot be mounted on {folder}"):
        # Open the real folder before the mount hides it: the file system stores its files there.
        base = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        device = fuse_protocol.mount(folder)

    # A forked process serves the mount, with its own copies of both descriptors.
    program = fault_fs.DataDisk(device, base, TABLE, get_records(folder))
    background.start(record, program.run, keep=(device, base))
    os.close(device)
    os.close(base)
    paths.write_whole(FOLDERS, json.dumps(sorted({*list_covered(), str(folder)})))


def list_covered() -> list[str]:
    """Return the data folders that are covered, or were before the node rebooted."""
    return paths.read_json(FOLDERS) or []


def fail(request: dict[str, Any]) -> dict[str, Any]:
    """Make the disks fail as a layer asks; return the result of a write to each data folder.

    request: "layer", the layer's name; "fault"; "required": whether there must be a data folder.
    """
    if request["required"] and not list_covered():
        raise RefusedError(
            "no daemon here has a data folder on a disk that can fail: see `data_dirs`"
        )

    # A call that an earlier fault has delayed must not count as proof of this one.
    for folder in list_covered():
        get_records(Path(folder)).delay_mark.unlink(missing_ok=True)
    fault = {**request["fault"], "met_before": _count_calls(request["fault"])}
    faults = _combine_faults(_LAYERS.add(request["layer"], fault))

    # If a test write would take too long, wait only until some call is being delayed.
    is_long = faults["slow_ms"] > _LONGEST_MEASURED_MS
    if (faults["hangs"] or is_long) and not _list_error_names(faults):
        return {"folders": {folder: _await_held_call(Path(folder)) for folder in list_covered()}}
    return {"folders": {folder: _await_effect(Path(folder), faults) for folder in list_covered()}}


COMMANDS = {"disk-reason": reason, "disk-arm": arm, "disk": fail}


def count_met(layer: str) -> dict[str, Any]:
    """Return how many calls of daemons a layer has delayed, shortened or failed."""
    fault = _LAYERS.all()[layer]
    return {"met": _count_calls(fault) - fault["met_before"]}


def list_outside() -> list[str]:
    """Return the links that lead to data on no covered folder."""
    return [] if delays_calls() else outside_links.find(list_covered())


def delays_calls() -> bool:
    """Return whether the disks are slow or hang, so that a search could last until healing."""
    faults = _combine_faults(_LAYERS.all())
    return bool(faults["slow_ms"] or faults["hangs"])


def _count_calls(fault: dict[str, Any]) -> int:
    """Return how many calls have met any fault with the same effects as this one."""
    effects = [effect for effect, value in _combine_faults({"": fault}).items() if value]
    counts = [get_records(Path(folder)).read_met() for folder in list_covered()]
    return sum(count[effect] for count in counts for effect in effects)


def _apply(layers: dict[str, Any]) -> None:
    """Publish the layers' effect. When errors end, allow each daemon one automatic restart."""
    before = paths.read_json(TABLE)
    faults = _combine_faults(layers)
    if layers:
        paths.write_whole(TABLE, json.dumps(faults))
    else:
        TABLE.unlink(missing_ok=True)
    if before and _list_error_names(before) and not _list_error_names(faults):
        for name in daemon_records.list_started():  # one that met an error may take a while to exit
            keeper.restart_once(name)


# `Layers` stores the active faults, and calls `_apply` with all of them after each change.
_LAYERS = Layers(INTENT, _apply)
heal = _LAYERS.heal


def _combine_faults(layers: dict[str, Any]) -> dict[str, Any]:
    """Return the combined effect of all layers.

    Delays add up. Error rates combine as independent chances: 0.5 and 0.5 give 0.75. The errors of
    a layer with "drops_unsynced" hit only syncs, so they are kept apart as "sync_error".
    """
    faults = layers.values()
    sync_error_rates = [fault["error"] for fault in faults if fault.get("drops_unsynced")]
    error_rates = [fault["error"] for fault in faults if not fault.get("drops_unsynced")]
    return {
        "full": any(fault["full"] for fault in faults),
        "read_only": any(fault["read_only"] for fault in faults),
        "slow_ms": sum(fault["slow_ms"] for fault in faults if not fault.get("hangs")),
        "hangs": any(fault.get("hangs") for fault in faults),
        "error": 1.0 - math.prod(1.0 - share for share in error_rates),
        "sync_error": 1.0 - math.prod(1.0 - share for share in sync_error_rates),
    }


def _list_error_names(faults: dict[str, Any]) -> set[str]:
    """Return the names of the errors that writes may end with."""
    errors = {"full": "ENOSPC", "read_only": "EROFS", "error": "EIO", "sync_error": "EIO"}
    return {name for fault, name in errors.items() if faults.get(fault)}


def uncover() -> None:
    """Unmount every file system of the agent; no daemon may be using it."""
    heal(None)
    ARMED.unlink(missing_ok=True)
    for folder in list_covered():
        with contextlib.suppress(OSError):
            fuse_protocol.unmount(Path(folder))
        background.stop(_server_record_file(Path(folder)))
    FOLDERS.unlink(missing_ok=True)


def probe(folder: Path, *, is_full: bool) -> dict[str, Any]:
    """Write and sync a small file as a daemon would; return the error or the time it took."""
    path = folder / fault_fs.PROBE
    began_s = time.monotonic()
    outcome: dict[str, Any]
    try:
        with path.open("wb", buffering=0) as file:
            if is_full:  # a write would take the last free pages, which are meant for the daemon
                os.posix_fallocate(file.fileno(), 0, 1)
            file.write(b"probe")
            os.fsync(file.fileno())
    except OSError as error:
        outcome = {"error": errno.errorcode.get(error.errno or 0, str(error))}
    else:
        outcome = {"ms": round(1000 * (time.monotonic() - began_s), 1)}
    with contextlib.suppress(OSError):
        path.unlink()
    return outcome


def _await_effect(folder: Path, faults: dict[str, Any]) -> dict[str, Any]:
    """Repeat a test write until it fails or is slow as `faults` demand; return its outcome.

    With a low error rate this takes many writes. If no write shows the fault within
    `_EFFECT_LIMIT_S`, the result has the key "unproved" with an explanation.
    """
    expected_errors = _list_error_names(faults)
    deadline = time.monotonic() + scale_by_pace(_EFFECT_LIMIT_S)
    while True:
        outcome = probe(folder, is_full=faults["full"])
        is_slow = not expected_errors and outcome.get("ms", 0) >= faults["slow_ms"]
        if is_slow or outcome.get("error") in expected_errors:
            return outcome
        if time.monotonic() > deadline:
            expected = " or ".join(sorted(expected_errors)) or f"{faults['slow_ms']:g} ms"
            return {**outcome, "unproved": f"no write came to {expected}"}
        if faults["full"]:
            # The daemon has just freed space. Touching the table fills the disk again.
            os.utime(TABLE)


def _await_held_call(folder: Path) -> dict[str, Any]:
    """Wait until the file system begins to delay any call.

    The daemons may be idle, so a background process syncs a file to make sure that there is a call.
    """
    mark = get_records(folder).delay_mark
    background.start(_SYNCING_PROCESS, lambda: _sync_unnamed_file(folder))
    if wait_until(mark.exists, scale_by_pace(_EFFECT_LIMIT_S)):
        return {"holds_calls": True}
    return {"unproved": "the disk delayed no call"}


def _sync_unnamed_file(folder: Path) -> None:
    """Make a single call that a slow disk delays, and leave no file behind meanwhile."""
    path = folder / f"{fault_fs.PROBE}-{os.getpid()}"
    os.mknod(path)  # creating it by `open` would be delayed too
    try:
        descriptor = os.open(path, os.O_RDONLY)
    finally:
        path.unlink()
    os.fsync(descriptor)


def get_records(folder: Path) -> CallRecords:
    """Return what a folder's file system records about calls."""
    server = _server_record_file(folder)
    return CallRecords(
        delay_mark=server.with_suffix(".delayed"),
        met=server.with_suffix(".met"),
        unsupported=paths.LASTING / server.with_suffix(".unsupported").name,
    )


def _server_record_file(folder: Path) -> Path:
    """Return the file that identifies the process which serves a folder's FUSE file system."""
    name = str(folder).strip("/").replace("%", "%25").replace("/", "%2F")
    return paths.VOLATILE / f"disk-{name}.json"


def _has_dead_mount(folder: Path) -> bool:
    """Return whether a file system is mounted over the folder whose server has died."""
    try:
        folder.stat()
    except OSError as error:
        return error.errno == errno.ENOTCONN
    return False
