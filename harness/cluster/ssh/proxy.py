"""Connections through a ProxyCommand.

paramiko's own class for them spins when the command ends, and loses what it printed.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import tempfile
import threading


class ProxyError(OSError):
    """A ProxyCommand gave no connection."""


class ProxySocket(socket.socket):
    """A socket to the standard input and output of a command, which ends when it is closed."""

    def __init__(self, command: str) -> None:
        ours, theirs = socket.socketpair()
        super().__init__(fileno=ours.detach())
        self.complaint = ""
        """After `close`, the last line of the command's standard error."""
        self._closing = threading.Lock()
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 - lives as long as the socket
        with theirs:
            # In a session of its own it survives Ctrl-C, after which faults are healed through it.
            self._process = subprocess.Popen(
                (os.environ.get("SHELL") or "/bin/sh", "-c", command),
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=self._errors,
                start_new_session=True,
            )

    def close(self) -> None:
        with self._closing:
            super().close()
            if self._errors.closed:
                return
            with contextlib.suppress(OSError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            with self._errors:
                self._errors.seek(0)
                printed = self._errors.read().decode(errors="replace")
            self.complaint = printed.strip().rpartition("\n")[2]
