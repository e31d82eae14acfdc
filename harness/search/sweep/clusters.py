"""Keeps the cluster of a try that has passed, with its process, for a later try.

The problem: starting a cluster takes much longer than most tests. But a trial must be neither
accused nor excused by what another has left.

The method: a try on a *used* cluster counts only if it passes, and `leftovers.py` says which trials
may have one. `repeats.py` confirms a failure on new clusters. After each try a checkpoint heals the
faults and judges that try's part of the run, as for tests that share a cluster. The whole run is
judged when its cluster ends. It is stored in the folder of its first try, the cluster's *home*.
"""

import shutil
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from msgspec import structs

from splitbrain.engine.controller.background import in_background
from splitbrain.engine.store.sweep_file import PASSED, Outcome, Try
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.processes import Isolation, Process, Processes


@dataclass(frozen=True, slots=True, eq=False)
class Cluster:
    """A process of the test, with its cluster."""

    process: Process
    home: Path


class Clusters:
    """Runs jobs for any thread. `close` it when they have ended.

    is_abandoned: whether the verdicts of kept clusters no longer matter, as after Ctrl-C.
    """

    def __init__(self, processes: Processes, is_abandoned: Callable[[], bool]) -> None:
        self.takes_turns = processes.isolation is Isolation.TURNS
        self._processes = processes
        self._is_abandoned = is_abandoned
        self._kept: set[Cluster] = set()
        self._idle: deque[Cluster] = deque()
        self._homes: set[Path] = set()
        self._endings: list[Future[Try | None]] = []

    def take_idle(self) -> Cluster | None:
        """Return a kept cluster that no try is using. The caller passes it to `run`."""
        return self._idle.popleft() if self._idle else None

    def run(
        self, job: Job, folder: Path, is_stopped: Callable[[], bool], used: Cluster | None = None
    ) -> Testimony:
        """Perform a job in an empty folder, on a new cluster unless one is given."""
        if used is None and self.takes_turns:  # the hosts or the ports exist only once
            self.conclude()
        cluster = used or Cluster(self._processes.start(job), folder)
        self._kept.discard(cluster)
        testimony = cluster.process.perform(job, folder, is_stopped)
        if testimony.is_kept:
            self._homes.add(cluster.home)
            self._kept.add(cluster)
            self._idle.append(cluster)
        elif used is not None and testimony.result.outcome is not Outcome.FAILED:
            shutil.rmtree(used.home, ignore_errors=True)
        result = structs.replace(testimony.result, is_on_used_cluster=used is not None)
        return replace(testimony, result=result)

    def discard(self, folder: Path) -> None:
        """Delete the folder of a try. A home goes when its cluster ends."""
        if folder not in self._homes:
            shutil.rmtree(folder, ignore_errors=True)

    def release_idle(self) -> None:
        """Begin to end the clusters that no try is using."""
        while cluster := self.take_idle():
            self._kept.remove(cluster)
            self._endings.append(in_background(partial(self._end, cluster), "end a cluster"))

    def conclude(self) -> list[Try]:
        """End the idle clusters. Return the results of the released ones that were not valid."""
        self.release_idle()
        return [result for ending in self._endings if (result := ending.result())]

    def close(self) -> None:
        try:
            self._idle = deque(self._kept)
            self.conclude()
        finally:
            self._processes.close()

    def _end(self, cluster: Cluster) -> Try | None:
        result = cluster.process.perform(None, cluster.home, self._is_abandoned).result
        if result.outcome in PASSED or self._is_abandoned():
            shutil.rmtree(cluster.home, ignore_errors=True)
            return None
        return result
