"""Asks a run for sockets of the nodes' network. `sockets.py` is the other side.

It uses only the standard library, since the relay's process needs it and must start quickly.
"""

import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

SOCKETS = "nodes"
"""The name of the Unix socket in the folder that a test shares with its run."""
_ANSWER_LIMIT_S = 30.0


@contextmanager
def asking_run(folder: Path, request: bytes) -> Iterator[socket.socket]:
    """Send the run a request, and yield the socket on which it answers. Raises: OSError."""
    with socket.socket(socket.AF_UNIX) as run:
        run.settimeout(_ANSWER_LIMIT_S)
        run.connect(str(folder / SOCKETS))
        run.sendall(request)
        run.shutdown(socket.SHUT_WR)
        yield run


def borrow_socket(
    folder: Path, family: int = socket.AF_INET, kind: int = socket.SOCK_STREAM
) -> socket.socket:
    """Return a new socket of the nodes' network. Raises: OSError."""
    request = json.dumps({"type": "Borrow", "family": family, "kind": kind})
    with asking_run(folder, request.encode()) as run:
        _, descriptors, _, _ = socket.recv_fds(run, 1, 1)
    if not descriptors:
        raise OSError("the run has lent no socket")
    borrowed = socket.socket(fileno=descriptors[0])
    borrowed.set_inheritable(False)
    return borrowed
