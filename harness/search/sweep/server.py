"""The side of a process that runs the test for a sweep. `processes.py` has the other side.

It is a pytest session that has collected the test and has run nothing, and makes processes as a
fork server (`parallel/forking.py`). Each performs jobs until one does not keep its cluster. It ends
by killing its own process group, so that nothing that the test has started stays.
"""

import os
import pickle
import signal
import socket
import sys
import threading
import traceback
from contextlib import closing, suppress
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NoReturn, Protocol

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


class Performer(Protocol):
    """Runs the test."""

    def perform(self, job: Job | None, folder: Path) -> Testimony:
        """Perform a job. None asks for the end of the kept cluster, and the verdict of its run."""

    def stop(self) -> None:
        """End all that jobs have left."""


def serve(calls: socket.socket, performer: Performer, *, forks: bool) -> NoReturn:
    """Answer the calls that come on a socket: each in a fork, or else only one in this process."""
    if forks:
        if threading.active_count() > 1:
            print("importing the test has started threads, which a fork would lack", flush=True)
            os._exit(1)
        preload(_PRELOADED)
    _flush()
    with calls:
        _, line, (jobs,) = fork_keepers(calls) if forks else receive_call(calls)
    if forks:
        if (status := fork_child(line)) is not None:
            end_keeper(line, status)
        os.setsid()
    try:
        with closing(Connection(jobs)) as connection:
            _take_jobs(connection, line, performer, is_fork=forks)
    except BaseException:  # noqa: BLE001 - this process must not go on as a pytest session
        traceback.print_exc()
    finally:
        _flush()
        os.killpg(0, signal.SIGKILL)
        os._exit(1)


def _take_jobs(connection: Connection, line: int, performer: Performer, *, is_fork: bool) -> None:
    """Perform the job of each folder whose path comes, as long as they keep their cluster."""
    for descriptor in (line, connection.fileno()):
        os.set_inheritable(descriptor, False)
    folder = _begin_output(connection)
    if is_fork:
        enter_as_root()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    note_interruptions()
    interrupt_at_hangup(line)
    try:
        while True:
            with closing(OwnFolder(folder)) as files:
                testimony = performer.perform(pickle.loads(files.read(JOB)), folder)
                files.write(TESTIMONY, pickle.dumps(testimony))
            if not testimony.is_kept:
                return
            _flush()
            connection.send_bytes(b"kept")
            folder = _begin_output(connection)
    finally:
        performer.stop()


def _begin_output(connection: Connection) -> Path:
    """Wait for the folder of the next job, and send all output there."""
    folder = Path(os.fsdecode(connection.recv_bytes()))
    with (folder / OUTPUT).open("ab") as output:
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
    return folder


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError, ValueError):
            stream.flush()
