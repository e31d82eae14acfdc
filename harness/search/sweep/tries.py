"""Runs the recordings and the tries of a sweep side by side, until its time is over."""

import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep.clusters import Cluster, Clusters
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.kind import Bench, Probe
from splitbrain.search.sweep.lanes import Lanes
from splitbrain.search.sweep.omissions import CHECKED
from splitbrain.search.sweep.processes import Processes

RECORDINGS = "recordings"
_LEAST_GRACE_S = 10.0
_GRACE_IN_RECORDINGS = 3
"""After the budget, a try may still reach the age of this many recordings plus _LEAST_GRACE_S."""
_WEIGHT_OF_LATEST = 0.2
"""Trials with kills take much longer than the recordings, so the estimates follow the tries."""


@dataclass(frozen=True, slots=True)
class _Bench:
    folder: Path
    is_stopped: Callable[[], bool]
    clusters: Clusters
    used: Cluster | None
    job: Job
    make_folder: Callable[[], Path]
    make_command: Callable[[str], str]

    def open_another(self) -> _Bench:
        return replace(self, folder=self.make_folder())

    def run_test(self, probe: Probe) -> Try:
        job = replace(self.job, probe=probe)
        return self.clusters.run(job, self.folder, self.is_stopped, self.used).result


class Tries:
    """All that runs in one kind of isolation. The sweep's own thread calls it, and `close` last.

    until_s: the end of the budget. job_count: as for `Lanes`.
    """

    def __init__(
        self,
        processes: Processes,
        folder: Path,
        until_s: float,
        job_count: int | None,
        is_interrupted: Callable[[], bool],
    ) -> None:
        self.clusters = Clusters(processes, self._is_abandoned)
        self._folder = folder
        self._until_s = until_s
        self._job_count = 1 if self.clusters.takes_turns else job_count
        self._is_interrupted = is_interrupted
        self._numbers = itertools.count(1)
        self._has_failed = threading.Event()
        self.on_new_s = self.on_used_s = 0.0
        """What the latest runs of the test have taken, on a new and on a used cluster."""
        self._recording_s = 0.0
        """How long the longest recording has taken."""
        self._last_begin_s = -math.inf

    def is_stopped(self) -> bool:
        """Return whether the tries that are running must end."""
        grace_s = _LEAST_GRACE_S + _GRACE_IN_RECORDINGS * self._recording_s
        is_overdue = time.monotonic() > max(self._until_s, self._last_begin_s + grace_s)
        return is_overdue or self._is_abandoned()

    def may_begin(self) -> bool:
        return time.monotonic() <= self._until_s and not self._is_abandoned()

    def _is_abandoned(self) -> bool:
        return self._is_interrupted() or self._has_failed.is_set()

    @contextmanager
    def opening_lanes(self) -> Iterator[Lanes[Any]]:
        """Yield lanes, whose tries have ended when the context does."""
        lanes = Lanes[Any](self._job_count)
        try:
            yield lanes
        except BaseException:
            self._has_failed.set()
            raise
        finally:
            lanes.drain()

    def record(self, jobs: Sequence[Job], show: Callable[[], None]) -> list[Testimony]:
        """Perform jobs on new clusters, and return their results in order."""

        def run(index: int) -> tuple[int, Testimony]:
            testimony, took_s = self._record(jobs[index], None)
            self.on_new_s = self._recording_s = max(self._recording_s, took_s)
            return index, testimony

        waiting = deque(range(len(jobs)))
        results: dict[int, Testimony] = {}
        with self.opening_lanes() as lanes:
            while len(results) < len(jobs):
                while waiting and lanes.has_room():
                    lanes.start(partial(run, waiting.popleft()))
                results.update(result for result, _ in lanes.collect())
                show()
        return [results[index] for index in range(len(jobs))]

    def record_on_used(self, job: Job) -> Testimony | None:
        """Perform a job on a kept cluster, if there is one."""
        if (used := self.clusters.take_idle()) is None:
            return None
        testimony, self.on_used_s = self._record(job, used)
        return testimony

    def _record(self, job: Job, used: Cluster | None) -> tuple[Testimony, float]:
        began_s = time.monotonic()
        testimony = self.clusters.run(job, self._make_folder(RECORDINGS), self.is_stopped, used)
        return testimony, time.monotonic() - began_s

    def discard_recordings(self) -> None:
        for folder in self._folder.glob(f"{RECORDINGS}/*"):
            self.clusters.discard(folder)

    def is_start_worthwhile(self, running_count: int, waiting_count: int) -> bool:
        """Return whether trials should start another cluster, and not wait for a kept one."""
        left_s = waiting_count * self.on_used_s / running_count if running_count else math.inf
        return max(left_s, time.monotonic() - self._last_begin_s) > self.on_new_s

    def prepare(
        self,
        perform: Callable[[Bench], Try | None],
        job: Job,
        used: Cluster | None,
        make_command: Callable[[str], str],
    ) -> Callable[[], tuple[Try | None, Path]]:
        """Return a try that must begin now. It returns its result and its folder."""
        began_s = self._last_begin_s = time.monotonic()
        make_folder = partial(self._make_folder, "tries")
        bench = _Bench(
            make_folder(), self.is_stopped, self.clusters, used, job, make_folder, make_command
        )

        def run() -> tuple[Try | None, Path]:
            result = perform(bench)
            if self._is_abandoned():
                result = Try(outcome=Outcome.NOT_TRIED)
            elif self.is_stopped():
                text = "it was hanging when the time was over; raise --splitbrain-sweep-for"
                output = result.output if result else None
                result = Try(outcome=Outcome.UNKNOWN, text=text, output=output)
            elif used is not None and result is not None and result.outcome not in CHECKED:
                result = Try(outcome=Outcome.NOT_TRIED)  # a new cluster decides
            took_s = time.monotonic() - began_s
            if used is None:
                self.on_new_s += _WEIGHT_OF_LATEST * (took_s - self.on_new_s)
            else:
                self.on_used_s += _WEIGHT_OF_LATEST * (took_s - self.on_used_s)
            return result and structs.replace(result, duration_s=took_s), bench.folder

        return run

    def _make_folder(self, parent: str) -> Path:
        folder = self._folder / parent / str(next(self._numbers))
        folder.parent.mkdir(mode=0o700, exist_ok=True)
        folder.mkdir(mode=0o700)
        return folder

    def close(self) -> None:
        self.clusters.close()
