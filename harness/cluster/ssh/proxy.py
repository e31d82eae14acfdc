"""Connections through a ProxyCommand.

paramiko's own class for them spins when the command ends, and loses what it printed.
"""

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
    """A socket to the standard input and output of a command. Closing it ends the command."""

    def __init__(self, command: str) -> None:
        our_end, command_end = socket.socketpair()
        super().__init__(fileno=our_end.detach())
        self.last_error = ""
        """After `close`, the last line of the command's standard error."""
        self._close_lock = threading.Lock()
        self._stderr_file = tempfile.TemporaryFile()  # noqa: SIM115 - lives as long as the socket
        with command_end:
            # A separate session lets the command survive Ctrl-C: we still need it to heal faults.
            self._process = subprocess.Popen(
                (os.environ.get("SHELL") or "/bin/sh", "-c", command),
                stdin=command_end.fileno(),
                stdout=command_end.fileno(),
                stderr=self._stderr_file,
                start_new_session=True,
            )

    def close(self) -> None:
        with self._close_lock:
            super().close()
            if self._stderr_file.closed:
                return
            with contextlib.suppress(OSError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()

            with self._stderr_file:
                self._stderr_file.seek(0)
                error_output = self._stderr_file.read().decode(errors="replace")
            self.last_error = error_output.strip().rpartition("\n")[2]
