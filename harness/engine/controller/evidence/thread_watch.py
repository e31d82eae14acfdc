"""Keeps what `thread-pause` did in a run: its pauses, and which of the system's code ran.

That nemesis stops single threads at *places* in the system's code. The store counts the pauses at
each place over the runs of a hunt, so that later runs prefer the places that have had the fewest.
"""

import time
from collections.abc import Iterable, Sequence
from concurrent.futures import Future
from functools import partial

import msgspec

from splitbrain.core.cluster import Cluster
from splitbrain.core.effects import Effect, declared_effects
from splitbrain.core.evidence import DISTURBED_FACT
from splitbrain.core.facets import Threads
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.places import THREAD_PAUSES_FACT
from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.store.places_files import add_counts, read_counts, write_coverage
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory

_COLLECT_EVERY_S = 1.0
"""How often the nodes' records are fetched. They are fetched throughout the run, because a power
cut destroys those that a node has not yet reported."""
_MOST_PAUSES = 100_000
"""The most pauses that are stored for one run. A run that lasts for hours exceeds this."""


class ThreadWatch:
    """Follows the pauses of one run. It does nothing on a cluster that cannot pause threads."""

    def __init__(self, plan: Plan, cluster: Cluster, run: RunDirectory | MemoryRun) -> None:
        self._plan = plan
        self._cluster = cluster
        self._run = run
        self._threads: Threads | None = None
        self._requests: dict[str, Future[None]] = {}
        self._collected_s = 0.0

    def begin(self, nemeses: Iterable[Nemesis], code_packages: Sequence[str]) -> None:
        """Start watching, if one of the nemeses pauses threads and the run is stored on disk.

        The cluster is told in which packages to pause threads, and how often earlier runs have
        paused at each place.
        """
        pauses_threads = any(
            Effect.PAUSES_THREADS in declared_effects(nemesis) for nemesis in nemeses
        )
        if self._threads is not None:  # already watching; a test calls again to add a nemesis
            return
        if pauses_threads and isinstance(self._run, RunDirectory):
            self._threads = self._cluster.threads
        if self._threads is not None:
            self._threads.packages = code_packages
            self._threads.counts.update(read_counts(self._run.path, self._plan))

    def poll(self) -> None:
        """Fetch what the nodes have recorded, in the background, if that is due."""
        if self._threads is None or time.monotonic() < self._collected_s + _COLLECT_EVERY_S:
            return
        self._collected_s = time.monotonic()
        for node in self._cluster.topology.nodes:
            if node not in self._requests or self._requests[node].done():
                self._requests[node] = in_background(
                    partial(self._threads.collect, node), "threads"
                )

    def end(self, events: Sequence[FaultEvent]) -> dict[str, Value]:
        """Store the coverage and the counts once all faults are healed; return facts of the run."""
        threads = self._threads
        self._threads = None
        if threads is None:
            return {}

        # Coverage tells the code that ran before the first fault from the code that ran only after
        # it. Thread pauses do not count as faults for this purpose.
        faults = fault_lives(enumerate(events))
        other_faults = [fault for fault in faults if not fault.hit(Effect.PAUSES_THREADS)]
        first_other_fault_ns = min(
            (fault.begun_ns for fault in other_faults if fault.begun_ns is not None), default=None
        )
        if (coverage := threads.coverage(first_other_fault_ns)) is not None:
            write_coverage(self._run.path, coverage)

        pauses = threads.pauses()
        # Only runs that play a hunt's scenarios add to the counts; a replayed schedule does not.
        if pauses and self._plan.plays_scenarios:
            add_counts(self._run.path, self._plan, [pause.place for pause in pauses])

        # The fact `DISTURBED_FACT` warns that splitbrain itself may have harmed the daemons.
        facts: dict[str, Value] = {DISTURBED_FACT: threads.failure} if threads.failure else {}
        if pauses:
            facts[THREAD_PAUSES_FACT] = msgspec.json.decode(
                msgspec.json.encode(pauses[:_MOST_PAUSES])
            )
        return facts
