"""Executes calls on a worker of a Dask cluster, in a separate process.

So a run is alone in its process, its limits of time and memory apply, and the worker can still
answer its scheduler. Cancelled calls are terminated.

Each call comes with its origin: the pickled versions and plug-in files of the sender (`origin.py`).
A process is reused for as long as the calls have the same origin.
"""

import threading
from dataclasses import dataclass, field
from multiprocessing import current_process
from tempfile import TemporaryDirectory

from distributed import Worker, get_worker

from splitbrain.parallel.calls.job import Job, pack_call
from splitbrain.parallel.calls.local_executor import LocalExecutor
from splitbrain.parallel.calls.origin import execute_in

POLL_S = 0.5
"""Interval at which a worker checks whether a call was cancelled."""
PLUGIN = "splitbrain"


@dataclass(frozen=True, slots=True)
class _ChildProcess:
    """A process that works for one origin."""

    origin: bytes
    folder: TemporaryDirectory[str]
    """The working directory of the process, which is deleted when it ends."""
    executor: LocalExecutor = field(default_factory=lambda: LocalExecutor(1))
    """An executor with a single worker, which is the process itself."""

    def end(self) -> None:
        self.executor.dismiss()
        self.folder.cleanup()


class _ChildProcesses:
    """The processes of a worker, one for each of its threads; they end with the worker."""

    def __init__(self) -> None:
        self._by_thread: dict[int, _ChildProcess] = {}

    def of_this_thread(self, origin: bytes, folder: str) -> _ChildProcess:
        """Return this thread's process for an origin; a process for another origin is terminated.

        Otherwise it might have imported different modules under the same names.
        """
        child = self._by_thread.get(threading.get_ident())
        if child is None or child.origin != origin:
            self.end_that_of_this_thread()
            child = _ChildProcess(origin, TemporaryDirectory(prefix="splitbrain-", dir=folder))
            self._by_thread[threading.get_ident()] = child
        return child

    def end_that_of_this_thread(self) -> None:
        child = self._by_thread.pop(threading.get_ident(), None)
        if child is not None:
            child.end()

    def teardown(self, worker: Worker) -> None:
        for child in self._by_thread.values():
            child.end()


def execute_on_worker(origin: bytes, call: bytes) -> bytes:
    """Execute a packed call on a worker with `execute_in`, and return its packed outcome."""
    worker = get_worker()
    current_process().daemon = False  # daemonic processes may not have children
    # As a plug-in of the worker, the object outlives this call, and Dask calls its `teardown`.
    children = worker.plugins.setdefault(PLUGIN, _ChildProcesses())
    child = children.of_this_thread(origin, worker.local_directory)
    job: Job[object] = Job((), pack_call(execute_in, (origin, child.folder.name, call)))
    child.executor.take(job)
    key = worker.get_current_task()
    while not child.executor.done(POLL_S):
        task = worker.state.tasks.get(key)
        if task is None or task.state == "cancelled":
            children.end_that_of_this_thread()
            return b""  # nobody reads the outcome of a cancelled task
    assert job.outcome is not None
    return job.outcome
