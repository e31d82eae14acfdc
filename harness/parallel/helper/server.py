"""The helper, and the keeper that it forks for each call."""

import importlib
import io
import os
import pickle
import signal
import socket
import sys
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path

from splitbrain.cluster.embedded import user_namespace
from splitbrain.parallel.clusters.preloaded import preload
from splitbrain.parallel.helper import child
from splitbrain.parallel.helper.messages import REPORT, SURROUNDINGS, Surroundings
from splitbrain.util.linux import IS_LINUX
from splitbrain.util.own_folder import OwnFolder

_LONGEST_PATH = 4096


def main() -> None:
    """Serve calls, which arrive on standard input, until the caller has ended.

    The arguments are the modules to preload. This function also returns in each child, so that it
    ends like any Python program: it waits for its threads, and calls its exit functions.
    """
    # On macOS, a fork is unsafe once some of the system's libraries are loaded. There the child
    # becomes a new interpreter instead.
    if IS_LINUX:
        preload(sys.argv[1:])
    # Errors up to here are the first caller's to see. From now on, keep none of its pipes open.
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # nobody waits for the keepers

    with socket.socket(fileno=os.dup(0)) as calls:
        while True:
            path, descriptors, _, _ = socket.recv_fds(calls, _LONGEST_PATH, 4)
            if not path:
                os._exit(0)
            with suppress(ConnectionError):  # the caller sends the next call only after this
                calls.send(b"+")
            if os.fork() == 0:
                break
            for descriptor in descriptors:
                os.close(descriptor)

    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    folder = Path(os.fsdecode(path))
    line, *streams = descriptors
    _take_streams(streams)
    with closing(OwnFolder(folder)) as files:
        _take_surroundings(pickle.loads(files.read(SURROUNDINGS)))

    # Code that restarts this program, in order to become root, must restart only the child.
    sys.orig_argv = child.build_command(folder, line)
    os.set_inheritable(line, True)
    _fork_child(line)
    if not IS_LINUX:
        os.execv(sys.executable, sys.orig_argv)
    child.answer_call(folder, line)


def _take_streams(streams: list[int]) -> None:
    """Make the caller's standard streams ours. pytest may have replaced them to capture output."""
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    assert isinstance(sys.stdout, io.TextIOWrapper)
    sys.stdout.reconfigure(line_buffering=sys.stdout.isatty())


def _take_surroundings(surroundings: Surroundings) -> None:
    os.environ.clear()
    os.environ.update(surroundings.environment)
    os.chdir(surroundings.directory)
    sys.path[:] = surroundings.import_path

    # Forget what Python has derived from the former ones.
    importlib.invalidate_caches()
    tempfile.tempdir = None
    time.tzset()


def _fork_child(line: int) -> None:
    """Return only in the child. The keeper waits for it, reports its end, and exits.

    A child of an ordinary user may find that it has to be root of a user namespace. By then it has
    threads, with which it cannot enter one. So it exits, and the keeper forks another.
    """
    if (pid := os.fork()) == 0:
        os.environ[user_namespace.FORKED_AGAIN] = str(os.getpid())
        return
    status = _await_child(pid, line)

    if status == user_namespace.WANTS_ROOT and os.geteuid() != 0:
        if (pid := os.fork()) == 0:
            user_namespace.enter_with_environment()
            return
        status = _await_child(pid, line)

    _report(line, has_ended=True, number=status)
    os._exit(0)


def _await_child(pid: int, line: int) -> int:
    _report(line, has_ended=False, number=pid)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def _report(line: int, *, has_ended: bool, number: int) -> None:
    with suppress(ConnectionError):  # the caller has died
        os.write(line, REPORT.pack(has_ended, number))
