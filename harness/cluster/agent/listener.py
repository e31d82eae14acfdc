"""Finds the process that listens on a port."""

from __future__ import annotations

import contextlib
from pathlib import Path

from . import processes
from .paths import read_text

_LISTENING = "0A"
_IPV6_LOOPBACK = "00000000000000000000000001000000"


def find(port: int) -> int | None:
    """Return the process that listens on a port: the first of those that share the socket."""
    sockets = {f"socket:[{row[9]}]" for row in _rows(port)}
    holders = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit() and sockets and _holds(entry, sockets):
            process = processes.look(int(entry.name))
            if process is not None:
                holders[process.pid] = process
    first = [item for item in holders.values() if item.parent not in holders]
    return min(first, key=lambda item: item.start_ticks).pid if first else None


def ports(pids: list[int]) -> list[int]:
    """Return the ports on which any of these processes listens."""
    folders = [Path(f"/proc/{pid}") for pid in pids]
    own = (row for row in _rows(None) if any(_holds(f, {f"socket:[{row[9]}]"}) for f in folders))
    return sorted({*map(_port, own)})


def is_local(port: int) -> bool:
    """Return whether only programs of this node can connect to a port: by 127.0.0.1 or ::1."""
    rows = _rows(port)
    return bool(rows) and all(map(_is_loopback, rows))


def is_listening(tables: Path) -> bool:
    """Return whether a program listens on a TCP port that other hosts can reach.

    Docker's name server does not. tables: the folder /proc/PID/net of a process in the network.
    """
    return not all(map(_is_loopback, _rows(None, tables)))


def _is_loopback(row: list[str]) -> bool:
    return row[1].partition(":")[0].endswith(("7F", _IPV6_LOOPBACK))


def _rows(port: int | None, tables: Path = Path("/proc/net")) -> list[list[str]]:
    """Return the rows of /proc/net about sockets that listen on a port, or on any."""
    rows: list[list[str]] = []
    for table in ("tcp", "tcp6"):
        rows += map(str.split, read_text(tables / table).splitlines()[1:])
    return [row for row in rows if row[3] == _LISTENING and port in (None, _port(row))]


def _port(row: list[str]) -> int:
    return int(row[1].rpartition(":")[2], 16)


def _holds(process: Path, sockets: set[str]) -> bool:
    with contextlib.suppress(OSError):
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(OSError):
                if str(descriptor.readlink()) in sockets:
                    return True
    return False
