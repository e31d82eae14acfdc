"""The clusters of one machine, each in a process of its own.

A `Pool` calls `Machine.exchange` several times a second, to hand over new runs and to collect the
outcomes. Each process is a `LocalExecutor` with one worker, together with the memory that it shares
with us. It is either busy with a call, which the pool has numbered, or idle and kept for the next
one. The width is the number of clusters that may run at once.
"""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from multiprocessing.sharedctypes import RawValue
from pathlib import Path
from typing import NamedTuple

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.engine.controller.background import in_background
from splitbrain.parallel.calls.job import Job
from splitbrain.parallel.calls.local_executor import LEAVING_S, LocalExecutor
from splitbrain.parallel.clusters.capacity import Capacity
from splitbrain.parallel.clusters.fork_server import choose_start_method
from splitbrain.parallel.clusters.process import Shared, StopRequest, working
from splitbrain.util.linux import free_shared_memory
from splitbrain.util.machine_load import free_memory, sample

SAMPLE_S = 0.5
RESTORING_S = 150.0
"""How long a process may take to exit if its hosts outlive it, since it must restore them first."""


@dataclass(frozen=True, slots=True)
class Report:
    """The state of a machine. ended, lines: outcomes and progress, by the number of the call."""

    width: int = 0
    ended: Mapping[int, bytes | None] = field(default_factory=dict)
    lines: Mapping[int, str] = field(default_factory=dict)
    setup_work: str = ""
    """Slow preparation that one of its runs is busy with, such as "installing etcd", or empty."""


class _Process(NamedTuple):
    """The process of one cluster, and the memory through which we stop it and see its progress."""

    executor: LocalExecutor
    shared: Shared


class Machine:
    """The worker processes of one machine.

    workers: the number of clusters; None measures how many fit. is_private: whether runs need a
    private network. folder: the user's files, if the command runs on another machine.
    """

    def __init__(self, workers: int | None, is_private: bool, folder: Path | None = None) -> None:
        self._workers = workers
        self._working = partial(working, is_private=is_private, folder=folder)
        self._exit_limit_s = LEAVING_S if is_private else RESTORING_S

        # Only Linux can measure free memory, so do that only if the width depends on it.
        self._capacity = Capacity((0.0, 0.0) if workers else _measure_free_memory())
        self._sampled_s = 0.0
        self._idle: list[_Process] = []
        self._busy: dict[int, _Process] = {}

    def exchange(self, calls: Mapping[int, bytes], stopped: Mapping[int, StopRequest]) -> Report:
        """Start new runs, ask some running ones to stop, and return a report without waiting.

        calls: the serialised call that performs each new run, by its number.

        stopped: the numbers of the calls to stop, each with the reason.
        """
        # Start new processes in the machine's own network, not in a private namespace. They return
        # to the network in which they started when they have to download packages.
        with machine_network():
            for number, call in calls.items():
                self._start_call(number, call)
            self._update_width()
            ended = self._poll_busy(stopped)

        # The width may have fallen, so end the idle processes that exceed it.
        while self._idle and len(self._idle) + len(self._busy) > self._capacity.width:
            self._idle.pop().executor.close()
        return self._make_report(ended)

    def _start_call(self, number: int, call: bytes) -> None:
        process = self._idle.pop() if self._idle else self._create_process()
        self._busy[number] = process
        process.shared.stops = False
        process.shared.is_cancelled = False
        process.shared.is_interrupted = False
        process.shared.line = b"starting"
        process.shared.setup_work = b""
        process.executor.take(Job((), call))

    def _poll_busy(self, stopped: Mapping[int, StopRequest]) -> dict[int, bytes | None]:
        """Pass on the requests to stop, and return the outcomes of the calls that have ended."""
        ended = {}
        for number, process in list(self._busy.items()):
            request = stopped.get(number, StopRequest())
            process.shared.stops = number in stopped
            process.shared.is_cancelled = request.is_cancelled
            process.shared.is_interrupted = request.is_interrupted
            for job in process.executor.done(0):
                ended[number] = job.outcome
                self._idle.append(self._busy.pop(number))
        return ended

    def _make_report(self, ended: Mapping[int, bytes | None]) -> Report:
        lines = {}
        setup_work = ""
        for number, process in self._busy.items():
            lines[number] = process.shared.line.decode(errors="ignore")
            setup_work = setup_work or process.shared.setup_work.decode(errors="ignore")
        return Report(self._capacity.width, ended, lines, setup_work)

    def close(self) -> None:
        """End all processes, and their hosts with them."""
        processes = [*self._idle, *self._busy.values()]
        self._idle = []
        self._busy = {}
        for closed in [in_background(process.executor.close, "close") for process in processes]:
            closed.result()

    def _create_process(self) -> _Process:
        shared = RawValue(Shared)
        around = partial(self._working, shared)
        executor = LocalExecutor(1, around, self._exit_limit_s, choose_start_method())
        return _Process(executor, shared)

    def _update_width(self) -> None:
        """Update how many clusters may run at once.

        The width stays 1 until the first run has begun its load, because that run installs what all
        runs need. After that it is `workers`, if that was given. Otherwise it is derived from
        measurements of the machine, which are taken only while no process is idle.
        """
        runs_past_setup = sum(process.shared.had_load for process in self._busy.values())
        if self._workers:
            if runs_past_setup:
                self._capacity.width = self._workers
            return

        is_sample_due = time.monotonic() > self._sampled_s + SAMPLE_S
        if is_sample_due and not self._idle:
            self._sampled_s = time.monotonic()
            self._capacity.measure(sample(), _measure_free_memory(), runs_past_setup)


def _measure_free_memory() -> tuple[float, float]:
    """Return the free memory, and the room for the hosts' disks."""
    return free_memory(), free_shared_memory()
