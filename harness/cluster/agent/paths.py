"""The paths of the agent's files on a node, and helpers that read and write such files.

Files that a reboot must clear are in `VOLATILE`, and those that must survive it in `LASTING`.

An agent that runs beside a container shares the machine's file system with other agents. It
therefore keeps all its files below the directory that $SPLITBRAIN_ROOT names.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
from pathlib import Path
from typing import Any

ROOT = os.environ.get("SPLITBRAIN_ROOT", "")
VOLATILE = Path(f"{ROOT}/run/splitbrain")
LASTING = Path(f"{ROOT}/var/lib/splitbrain")
LOGS = Path(f"{ROOT}/var/log/splitbrain")

LEASE = VOLATILE / "lease"
"""The deadline, which the controller keeps extending, after which the node heals itself."""
PACE = VOLATILE / "pace"
"""The factor by which the agent multiplies its time limits on a slow cluster."""
SKEW = VOLATILE / "skew"
"""The active clock faults. Daemons whose clocks are skewed have this file mapped into memory."""
PIDS = VOLATILE / "daemons"
"""A folder with a record of each daemon that was started, as NAME.json."""

# Each of the next three files has the id and start time of a background process of the agent.
WATCHDOG = VOLATILE / "watchdog.json"
"""The process that heals the node when the lease expires."""
OBSERVER = VOLATILE / "observer.json"
"""The process that counts incoming packets and the operations on data files."""
FINDER = VOLATILE / "data-finder.json"
"""The process that infers where daemons keep their data, if the system does not say."""

GIVEN_DATA = VOLATILE / "given-data.json"
"""The inferred data folders that the controller has sent, by daemon."""
FOUND_DATA = VOLATILE / "found-data.json"
"""The data folders that this node has inferred itself, by daemon."""
FIRST_START = VOLATILE / "first-start"
"""An empty file whose timestamp shows when the first daemon was started."""
INTENT = LASTING / "intent"
"""Holds the *intents*: an empty file for each kind of fault that may be active."""
EXPIRED = LASTING / "expired.jsonl"
"""A log of what the node has healed by itself because the lease expired."""


def make_folders() -> None:
    """Create the agent's folders and the run's token.

    All users may read the folders, since daemons that run as other users must read `SKEW`.
    """
    for folder in (VOLATILE, PIDS, LASTING, INTENT, LOGS):
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o755)
    if run_token() is None:
        _make_run_token()


def run_token() -> str | None:
    """Return the random id of the run that holds this node, None before its first command.

    It tells this run apart from others with containers or embedded hosts on the same machine.
    """
    with contextlib.suppress(FileNotFoundError):
        return (VOLATILE / "run-token").read_text(encoding="ascii")
    return None


def _make_run_token() -> None:
    fresh = VOLATILE / f".run-token.{os.getpid()}"
    fresh.write_text(os.urandom(8).hex(), encoding="ascii")
    # A link makes the whole file appear at once and, unlike a rename, never replaces a token.
    with contextlib.suppress(FileExistsError):  # another command was faster
        os.link(fresh, VOLATILE / "run-token")
    fresh.unlink()


def intend(what: str) -> None:
    """Record on disk, before a fault is injected, that this node will have to be healed of it."""
    INTENT.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(INTENT / what, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o644)
    os.fsync(descriptor)
    os.close(descriptor)


def forget(what: str) -> None:
    """Remove an intent, as its fault is undone."""
    (INTENT / what).unlink(missing_ok=True)


def intents() -> list[str]:
    """Return the faults of which this node may have to be healed."""
    with contextlib.suppress(FileNotFoundError):
        return sorted(path.name for path in INTENT.iterdir())
    return []


def write_whole(path: Path, text: str) -> None:
    """Write a file atomically: a reader sees the old text or the new."""
    folder, name = os.path.split(path)
    fresh = os.path.join(folder, f".{name}.{os.getpid()}")  # noqa: PTH118 - see `read_bytes`
    with open(fresh, "wb") as file:  # noqa: PTH123
        file.write(text.encode())
    os.replace(fresh, path)  # noqa: PTH105


def read_bytes(path: Path | str) -> bytes:
    """Return the content of a file. Raises: OSError.

    The agent polls small files, for which pathlib, buffers and text layers cost most of the time.
    """
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123
        return file.readall()


def read_text(path: Path | str) -> str:
    """Return the content of a text file; empty when it cannot be read."""
    try:
        return read_bytes(path).decode(errors="replace")
    except OSError:
        return ""


def read_json(path: Path) -> Any:  # noqa: ANN401 - any JSON value
    """Return the content of a JSON file; None when there is none, or it is damaged."""
    try:
        return json.loads(read_bytes(path).decode())
    except (OSError, ValueError):
        return None


def append_json(path: Path, item: dict[str, Any]) -> None:
    """Append a line of JSON to a file, and sync it."""
    with path.open("a", encoding="utf-8") as file:
        file.write(json.dumps(item) + "\n")
        file.flush()
        os.fsync(file.fileno())


def module_advice(error: OSError, module: str) -> str:
    """Return how to fix a device that cannot be opened: the permission, or a kernel module."""
    if error.errno in (errno.EACCES, errno.EPERM):
        return f": let this user read and write {error.filename}"
    return f": load the kernel module {module}"
