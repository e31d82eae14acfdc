"""The helper, and the keeper that it forks for each call."""

import importlib
import io
import os
import pickle
import socket
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing

from splitbrain.cluster.embedded import user_namespace
from splitbrain.parallel.clusters.preloaded import preload
from splitbrain.parallel.forking import end_keeper, fork_child, fork_keepers
from splitbrain.parallel.helper import child
from splitbrain.parallel.helper.messages import SURROUNDINGS, Surroundings
from splitbrain.util.linux import IS_LINUX
from splitbrain.util.own_folder import OwnFolder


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

    with socket.socket(fileno=os.dup(0)) as calls:
        folder, line, streams = fork_keepers(calls)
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


def _take_streams(streams: Sequence[int]) -> None:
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
    if (status := fork_child(line)) is None:
        os.environ[user_namespace.FORKED_AGAIN] = str(os.getpid())
        return
    wants_root = status == user_namespace.WANTS_ROOT and os.geteuid() != 0
    if wants_root and (status := fork_child(line)) is None:
        user_namespace.enter_with_environment()
        return
    assert status is not None
    end_keeper(line, status)
