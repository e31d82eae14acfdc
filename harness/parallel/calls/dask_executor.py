"""An executor on a Dask cluster, whose scheduler selects workers and retries after their death.

`take` submits each job as a task, together with the origin: our versions and the user's plug-in
files. When a task ends, a thread of Dask stores its outcome and puts the job into `_ended`, from
which `done` takes it. `_futures` has the jobs that were neither returned nor dismissed yet.
"""

import pickle
import time
from collections.abc import Iterable, Sequence
from queue import Empty, SimpleQueue
from typing import Any
from uuid import uuid4

from distributed import Future
from distributed.scheduler import KilledWorker

from splitbrain.core.errors import UsageError
from splitbrain.parallel.calls.dask_scheduler import Scheduler
from splitbrain.parallel.calls.dask_worker import execute_on_worker
from splitbrain.parallel.calls.job import (
    Executor,
    ExecutorLostError,
    Job,
    WorkerDiedError,
    pack_error,
)
from splitbrain.parallel.calls.origin import Installed, difference, installed, origin_of
from splitbrain.user_code.tracebacks import error_text

WORKERS_S = 60.0
"""Time limit for the first worker, and for another one once all are gone."""


class DaskExecutor(Executor):
    """An executor on all current workers of a Dask cluster."""

    def __init__(self, address: str, names: Iterable[str] = ()) -> None:
        """Connect to a scheduler.

        names: the plug-ins that the jobs use. For a name such as `file.py:Name`, the file is sent
        to the workers with each job.

        Raises: UsageError if there is no scheduler or no worker, or if they have another version
        installed.
        """
        self._address = address
        self._origin = pickle.dumps(origin_of(names))
        self._scheduler = Scheduler(address)
        self._client = self._scheduler.client
        self._futures: dict[Job[Any], Future] = {}
        self._ended: SimpleQueue[Job[Any]] = SimpleQueue()
        self._width = 1
        self._had_worker_s = time.monotonic()
        try:
            self._require_workers()
        except BaseException:
            self.close()
            raise

    @property
    def width(self) -> int:
        """The number of the workers' threads."""
        self._width = sum(self._scheduler.count_threads().values())
        if self._width:
            self._had_worker_s = time.monotonic()
        return self._width

    @property
    def lost_workers(self) -> str | None:
        text = f"all workers are gone; start one: dask worker {self._address}"
        return None if self.width else text

    @property
    def under_way(self) -> int:
        return len(self._futures)

    def take(self, job: Job[Any]) -> None:
        key = f"splitbrain-{uuid4().hex}"
        future = self._client.submit(execute_on_worker, self._origin, job.call, key=key, pure=False)
        self._futures[job] = future
        future.add_done_callback(lambda future: self._fetch(job, future))

    def done(self, timeout_s: float | None) -> Sequence[Job[Any]]:
        """Wait for a job to end, and return all that have.

        Raises: ExecutorLostError if there has been no worker for `WORKERS_S`.
        """
        ended = self._take_ended(timeout_s)
        if ended or self._width:
            return ended

        # The last count found no worker. `lost_workers` counts again if that count is old.
        message = self.lost_workers
        if message and time.monotonic() > self._had_worker_s + WORKERS_S:
            raise ExecutorLostError(message)
        return []

    def _take_ended(self, timeout_s: float | None) -> list[Job[Any]]:
        """Empty the queue of ended jobs, waiting only for the first one."""
        ended: list[Job[Any]] = []
        while True:
            try:
                job = self._ended.get(timeout=0.0 if ended else timeout_s)
            except Empty:
                return ended
            was_dismissed = self._futures.pop(job, None) is None
            if not was_dismissed:
                ended.append(job)

    def dismiss(self) -> None:
        futures = list(self._futures.values())
        self._futures.clear()
        self._client.cancel(futures, force=True)

    def close(self) -> None:
        """Disconnect from the cluster; calls that are still running are cancelled."""
        if self._futures:
            self.dismiss()
        self._scheduler.close()

    def _fetch(self, job: Job[Any], future: Future) -> None:
        """Store the outcome of a call; runs in a thread of Dask."""
        try:
            job.outcome = future.result()
        except KilledWorker as error:
            times = error.allowed_failures + 1
            message = f"the worker died {times} times: is there enough memory?"
            job.outcome = pack_error(WorkerDiedError(message))
        except BaseException as error:  # noqa: BLE001 - the caller gets it
            job.outcome = pack_error(self._scheduler.explain_loss(error))
        self._ended.put(job)

    def _require_workers(self) -> None:
        """Wait for a worker, and check that all workers and the scheduler have our versions."""
        try:
            self._client.wait_for_workers(1, timeout=WORKERS_S)
        except TimeoutError as error:
            message = f"the Dask scheduler at {self._address} has no workers"
            advice = f"start one: dask worker {self._address}"
            raise UsageError(message, advice=advice) from error
        versions_by_worker = self._client.run(installed, on_error="return")
        for worker, remote in versions_by_worker.items():
            _require_same(f"the worker {worker}", remote)
        try:
            scheduler = self._client.run_on_scheduler(installed)
        except Exception as error:  # noqa: BLE001 - it may lack any module
            scheduler = error
        _require_same(f"the scheduler {self._address}", scheduler)


def _require_same(subject: str, remote: Installed | BaseException) -> None:
    if isinstance(remote, BaseException):
        message = f"{subject} cannot run {installed()}: {error_text(remote)}"
        raise UsageError(message, advice="install the same version there")
    reason = difference(subject, remote)
    if reason is not None:
        raise UsageError(reason)
