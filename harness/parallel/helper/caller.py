"""The caller's side: starts the helper, hands it a call, and waits for the answer."""

import atexit
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.parallel.forking import Child, ForkServer
from splitbrain.parallel.helper import messages
from splitbrain.runs.deadline import is_interrupted
from splitbrain.util.import_path import copy_import_path
from splitbrain.util.linux import describe_inherited_state
from splitbrain.util.own_folder import is_own
from splitbrain.util.signals import collected_interrupts

_READ_AT_START = ("PYTHON", "LD_", "LANG", "LC_", "COVERAGE_")
"""How the names of environment variables begin that take effect only when an interpreter starts."""


def call_in_child[T](function: Callable[[], T], preloads: Sequence[str] = ()) -> T:
    """Call a function in a new process with a private network, and return its result.

    If this process is interrupted or dies, the child stops as after Ctrl-C, and still answers.

    preloads: modules for the helper to import. They must not start threads that a call relies on.
    Raises: HarnessError if the function does, or if the child ends without an answer.
    """
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as name:
        folder = Path(name)
        if not is_own(folder.stat()):  # the child would refuse it
            message = f"the file system of {folder.parent} cannot keep a folder private"
            raise UsageError(message, advice="set TMPDIR to a folder on another, such as /tmp")
        surroundings = messages.Surroundings(dict(os.environ), str(Path.cwd()), copy_import_path())
        (folder / messages.SURROUNDINGS).write_bytes(pickle.dumps(surroundings))
        (folder / messages.CALL).write_bytes(pickle.dumps(function))

        with collected_interrupts() as pressed:
            child = _HELPER.send_call(folder, preloads)
            try:
                child.wait(until=lambda: bool(pressed) or is_interrupted())
            finally:
                child.stop(is_urgent=lambda: len(pressed) > 2)  # the third Ctrl-C kills it

        if not (folder / messages.ANSWER).exists():
            if pressed:
                raise KeyboardInterrupt
            raise HarnessError(f"the run ended with status {child.status}; see its standard error")
        answer: T | HarnessError = pickle.loads((folder / messages.ANSWER).read_bytes())
    if isinstance(answer, HarnessError):
        raise answer
    return answer


class _Helper:
    """This process's helper. It is replaced if it has died, or if its forks would be out of date.

    `_started_with` has all that a fork of the helper cannot take on from its caller.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._server: ForkServer | None = None
        self._started_with: object = None

    def send_call(self, folder: Path, preloads: Sequence[str]) -> Child:
        """Hand the call in a folder to the helper. Any thread may do so."""
        variables = {item for item in os.environ.items() if item[0].startswith(_READ_AT_START)}
        state = (variables, describe_inherited_state(), preloads)
        with self._lock:
            if state != self._started_with:
                self.stop()
            self._started_with = state
            for _ in range(2):
                self._server = self._server or ForkServer(partial(_start_helper, preloads))
                if (child := self._server.send(folder, streams=(0, 1, 2))) is not None:
                    return child
                self.stop()
        raise HarnessError("the process for the run did not start; see standard error")

    def stop(self) -> None:
        """End the helper. Calls that have begun go on without it."""
        if self._server is not None:
            self._server.close()
            self._server = None

    def forget(self) -> None:
        """Leave the helper to our parent. Call this in a fork of the caller."""
        self._lock = threading.Lock()
        if self._server is not None:
            self._server.calls.close()
            self._server.process.poll()  # finds no such child, and so will not warn that it runs
            self._server = None


def _start_helper(preloads: Sequence[str], calls: int) -> subprocess.Popen[bytes]:
    # The user's folders come last, and `-P` leaves out the working directory, so that a file there
    # cannot replace a library.
    path = copy_import_path()
    code = f"import sys; sys.path += {path!r}; from {__package__}.server import main; main()"
    command = (sys.executable, "-P", "-c", code, *preloads)
    former_mask = signal.pthread_sigmask(signal.SIG_BLOCK, messages.INTERRUPTS)
    try:
        return subprocess.Popen(command, stdin=calls, stdout=subprocess.DEVNULL)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former_mask)


_HELPER = _Helper()
atexit.register(_HELPER.stop)
os.register_at_fork(after_in_child=_HELPER.forget)
