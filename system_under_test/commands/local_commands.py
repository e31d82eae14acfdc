"""Runs commands on this machine; neither their processes nor their files outlive the controller.

Each command runs under a *keeper* process (see `keeper`). All keepers have one end of a socket pair
as their standard input, and the controller holds the other. When the controller closes its end or
dies, they see the end of their input, and kill their commands.
"""

import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from splitbrain.system_under_test.commands import keeper
from splitbrain.system_under_test.commands.assertions import (
    FILE,
    Assertion,
    assertions_in,
    unreadable,
    variables,
)

_CLEANER = 'read -r line; sleep 1; rm -rf "$0"'
"""Removes the folder if the controller dies, once the keepers have killed the commands."""


class LocalCommands:
    """The commands of one run."""

    def __init__(self) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="splitbrain-", ignore_cleanup_errors=True)
        self._controller_end, self._children_end = socket.socketpair()
        self._keepers: set[subprocess.Popen[bytes]] = set()
        self._cleaner = self._start("/bin/sh", "-c", _CLEANER, self._folder.name)

    def run(
        self,
        path: str,
        environment: Mapping[str, str],
        limit_s: float,
        record: Callable[[Iterator[Assertion]], None],
    ) -> tuple[int | None, bytes]:
        """Return a command's exit status or None if it was killed, and the end of its output.

        record: gets the assertions that the command reported through an SDK of Antithesis. Such an
        SDK writes them as JSON lines to a file, which it finds through the environment `variables`.

        All commands of a run share one TMPDIR, but each has its own folder for assertions.

        Raises: OSError if it cannot be started.
        """
        shared = Path(self._folder.name, "tmp")
        shared.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=shared.parent, ignore_cleanup_errors=True) as scratch:
            file = Path(scratch, "output", FILE)
            file.parent.mkdir()
            file.touch()
            command_environment = {
                **environment,
                **variables(str(file.parent)),
                "TMPDIR": str(shared),
            }
            argv = (sys.executable, "-IS", keeper.__file__, path, str(limit_s), scratch)

            process = self._start(*argv, **command_environment)
            self._keepers.add(process)
            answer = process.communicate()[0]
            self._keepers.discard(process)
            if process.returncode == keeper.CANNOT_START:
                raise OSError(answer.decode(errors="replace"))
            # The keeper leaves a numbered file for each program that opened the file of assertions.
            record(_read_assertions(*sorted(Path(scratch).glob("[0-9]*")), file))
        # The keeper prints the exit status on the first line, or nothing there after a kill.
        status, _, output = answer.partition(b"\n")
        has_keeper_failed = bool(process.returncode)
        if has_keeper_failed or not status:
            return None, output
        return int(status), output

    def close(self) -> None:
        """Make the keepers kill their commands, wait for them, and remove the folder."""
        # Leaving this block closes both sockets, and waits for the cleaner.
        with self._cleaner, self._controller_end, self._children_end:
            self._cleaner.kill()
            self._controller_end.shutdown(socket.SHUT_WR)
        for process in [*self._keepers]:
            process.wait()
        self._folder.cleanup()

    def _start(self, *argv: str, **environment: str) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            argv,
            stdin=self._children_end.fileno(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, **environment},
            start_new_session=True,
        )


def _read_assertions(*files: Path) -> Iterator[Assertion]:
    for file in files:
        try:
            with file.open("rb") as lines:
                for line in lines:
                    yield from assertions_in(line)
        except OSError as error:
            yield unreadable(f"{FILE}: {error.strerror}")
