"""The side of a process that runs the test for a sweep. `processes.py` has the other side.

It is a pytest session that has collected the test and has run nothing, and takes jobs as a fork
server (`parallel/forking.py`). The process of a job ends by killing its own process group, so that
nothing that the test has started stays.
"""

import os
import pickle
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from splitbrain.cluster.embedded.user_namespace import enter_as_root
from splitbrain.parallel.clusters.preloaded import MODULES, MODULES_OF_TESTS, preload
from splitbrain.parallel.forking import end_keeper, fork_child, fork_keepers, receive_call
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.util.interruptions import interrupt_at_hangup
from splitbrain.util.own_folder import OwnFolder
from splitbrain.util.signals import note_interruptions

JOB = "job.pickle"
TESTIMONY = "testimony.pickle"
OUTPUT = "output.txt"
_PRELOADED = ("splitbrain.cli.from_python", *MODULES, *MODULES_OF_TESTS)

Perform = Callable[[Job, Path], Testimony]


def serve(calls: socket.socket, perform: Perform, *, forks: bool) -> NoReturn:
    """Perform the jobs that come on a socket: each in a fork, or else only one in this process."""
    if forks:
        if threading.active_count() > 1:
            print("importing the test has started threads, which a fork would lack", flush=True)
            os._exit(1)
        preload(_PRELOADED)
    _flush()
    with calls:
        folder, line, _ = fork_keepers(calls) if forks else receive_call(calls)
    if forks:
        if (status := fork_child(line)) is not None:
            end_keeper(line, status)
        os.setsid()
    _take_job(folder, line, perform, is_fork=forks)


def _take_job(folder: Path, line: int, perform: Perform, *, is_fork: bool) -> NoReturn:
    try:
        os.set_inheritable(line, False)
        with (folder / OUTPUT).open("ab") as output:
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
        if is_fork:
            enter_as_root()
        signal.signal(signal.SIGINT, signal.default_int_handler)
        note_interruptions()
        interrupt_at_hangup(line)

        files = OwnFolder(folder)
        files.write(TESTIMONY, pickle.dumps(perform(pickle.loads(files.read(JOB)), folder)))
    except BaseException:  # noqa: BLE001 - this process must not go on as a pytest session
        traceback.print_exc()
    finally:
        _flush()
        os.killpg(0, signal.SIGKILL)
        os._exit(1)


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()
