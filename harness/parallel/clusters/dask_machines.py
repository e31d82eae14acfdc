"""A `Machine` on each worker of a Dask cluster.

Runs are not submitted as Dask tasks. Dask would start one for each thread, whereas we measure how
many fit, show their progress, and ask them to stop. But Dask retires workers and closes schedulers
that have no tasks, so each worker in use gets one task that only waits.

`DaskMachines` and `RemoteMachine` run in the command's process. The functions below them run on the
worker. There a machine is leased: each exchange renews the lease, and when it expires the machine
is closed. So a command that dies leaves no hosts behind.
"""

import asyncio
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from multiprocessing import current_process
from pathlib import Path
from typing import Any
from uuid import uuid4

from distributed import Client, Worker, secede

from splitbrain.core.errors import HarnessError
from splitbrain.engine.controller.background import in_background
from splitbrain.parallel.calls.dask_scheduler import LEAVE_S, Scheduler
from splitbrain.parallel.calls.job import ExecutorLostError
from splitbrain.parallel.calls.origin import difference, installed
from splitbrain.parallel.clusters.machine import Machine, Report
from splitbrain.parallel.clusters.process import StopRequest
from splitbrain.parallel.clusters.received_files import receive
from splitbrain.user_code.tracebacks import error_text

POLL_S = 0.25
LEASE_S = 60.0
"""A worker ends its runs if it has not heard from the command for this many seconds."""

Opening = tuple[int | None, bool, bytes, str]
"""What a worker needs to open a machine: `workers` and `is_private` for `Machine`, and then
`archive` and `working_directory` for `receive`."""


@dataclass(slots=True)
class _Lease:
    """A machine on a worker, and the monotonic time at which it is closed unless it is renewed."""

    machine: Machine
    ends_s: float


_leases: dict[str, _Lease] = {}
"""On a worker: its leases, by the random key that each `RemoteMachine` has chosen."""


class DaskMachines:
    """Follows the workers of a scheduler. Raises: UsageError if there is no scheduler."""

    def __init__(self, address: str, opening: Opening) -> None:
        self._opening = opening
        self._scheduler = Scheduler(address)
        self._machines: dict[str, RemoteMachine] = {}
        self._first_task = self._scheduler.client.submit(int, pure=False)
        """A dummy task, `int()`. It makes an adaptive cluster start a worker if it has none."""

    def joined(self) -> Iterator[tuple[str, RemoteMachine]]:
        """Yield the workers that are new, by address. Raises: ExecutorLostError."""
        present = self._scheduler.count_threads().keys()
        for name in self._machines.keys() - present:
            self._machines.pop(name).close()
        for name in present - self._machines.keys():
            self._machines[name] = RemoteMachine(self._scheduler.client, name, self._opening)
            yield name, self._machines[name]

    def close(self) -> None:
        end_s = time.monotonic() + LEAVE_S
        for machine in self._machines.values():
            machine.thread.join(max(0, end_s - time.monotonic()))
        self._scheduler.close()


class RemoteMachine:
    """Stands for a worker's `Machine`; a thread talks to it, so that a slow one delays no other.

    `exchange` never waits for the worker. It leaves new calls in `_calls`, and takes the outcomes
    that the thread has collected in `_report`. Setting `_error` ends the thread.
    """

    def __init__(self, client: Client, name: str, opening: Opening) -> None:
        self._client = client
        self._name = name
        self._lock = threading.Lock()
        self._calls: dict[int, bytes] = {}
        self._stopped: Mapping[int, StopRequest] = {}
        self._report = Report()
        self._error: str | None = None
        self.thread = threading.Thread(target=self._talk, args=(opening,), daemon=True)
        self.thread.start()

    def exchange(self, calls: Mapping[int, bytes], stopped: Mapping[int, StopRequest]) -> Report:
        """Hand over new calls and requests to stop, and return the worker's latest report.

        calls: pickled runs, by number. stopped: for each run to stop, the reason.
        Raises: ExecutorLostError if the worker cannot be used, once all its outcomes are taken.
        """
        with self._lock:
            self._calls = {**self._calls, **calls}
            self._stopped = stopped
            report = self._report
            self._report = replace(report, ended={})
        if self._error is not None and not report.ended:
            raise ExecutorLostError(self._error)
        return report

    def close(self) -> None:
        self._error = self._error or "it has left"

    def _talk(self, opening: Opening) -> None:
        """Open a machine on the worker, and exchange calls and reports until `_error` is set."""
        key = uuid4().hex
        waiting_task = None
        try:
            # The worker must have the same version and sources installed as this process. "it" is
            # how the error message refers to the worker.
            if (mismatch := difference("it", self._call_on_worker(installed))) is not None:
                self._error = mismatch
                return
            self._call_on_worker(_open, key, opening)
            waiting_task = self._client.submit(
                _keep_worker_alive, key, key=f"splitbrain-{key}", workers=[self._name]
            )
            while self._error is None:
                self._exchange_with_worker(key)
                time.sleep(POLL_S)
            self._call_on_worker(_close, key)
        except Exception as error:  # noqa: BLE001 - whatever the worker raised
            self._error = error_text(error)
        if waiting_task is not None:
            waiting_task.release()

    def _exchange_with_worker(self, key: str) -> None:
        """Send the new calls, and store the report without losing outcomes that nobody took yet."""
        with self._lock:
            calls = self._calls
            self._calls = {}
        report = self._call_on_worker(_exchange, key, calls, self._stopped)
        with self._lock:
            self._report = replace(report, ended={**self._report.ended, **report.ended})

    def _call_on_worker(self, act: Callable[..., object], *given: object) -> Any:  # noqa: ANN401
        return self._client.run(act, *given, workers=[self._name])[self._name]


async def _open(key: str, opening: Opening, dask_worker: Worker) -> None:
    """Unpack the user's files, and lease a new machine. Dask supplies `dask_worker`."""
    current_process().daemon = False  # daemonic processes may not have children
    folder = Path(dask_worker.local_directory, f"splitbrain-{key}").resolve()
    workers, is_private, archive, working_directory = opening
    await asyncio.to_thread(receive, archive, working_directory, folder)
    _leases[key] = _Lease(Machine(workers, is_private, folder), time.monotonic() + LEASE_S)

    def expire() -> None:
        # Also close the machine when the worker exits, or Python would wait for its processes.
        while time.monotonic() < _leases[key].ends_s and threading.main_thread().is_alive():
            time.sleep(POLL_S)
        _leases.pop(key).machine.close()
        shutil.rmtree(folder, ignore_errors=True)

    in_background(expire, "lease")


def _keep_worker_alive(key: str) -> None:
    """Wait as a Dask task until the lease ends, so that Dask does not retire the worker.

    `secede` takes the task out of the worker's thread pool, so that it blocks no other task.
    """
    secede()
    while key in _leases:
        time.sleep(POLL_S)


async def _exchange(
    key: str, calls: Mapping[int, bytes], stopped: Mapping[int, StopRequest]
) -> Report:
    if key not in _leases:
        raise HarnessError(f"it heard nothing of this command for {LEASE_S:g} s")
    _leases[key].ends_s = time.monotonic() + LEASE_S
    return await asyncio.to_thread(_leases[key].machine.exchange, calls, stopped)


async def _close(key: str) -> None:
    """Close a machine, and let its lease expire at once, which removes its files."""
    await asyncio.to_thread(_leases[key].machine.close)
    _leases[key].ends_s = 0.0
