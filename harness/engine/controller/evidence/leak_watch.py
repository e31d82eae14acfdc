"""Warns about daemons whose descriptors or threads grow with every fault.

A leak in the handling of errors does no harm in a short run, but exhausts a server after months.
The counts are sampled when the load begins, after healings, and at the end of the run. Correct
servers grow too, and each of these conditions rules out one way in which they do:

- Requests pile up during a fault. So only growth that is never given back counts.
- Pools and runtimes warm up. So the count must double after the first third of the faults.
- A pool reaches its limit, or a node becomes leader. So each third of the faults must add a share.
- Clients move to one node. So the growth must be more than their connections explain.

A restart frees everything, so only the faults since a daemon's last start count.
"""

import contextlib
import math
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, wait
from functools import partial
from itertools import pairwise

from splitbrain.core.cluster import Cluster, daemons_facet
from splitbrain.core.errors import HarnessError
from splitbrain.core.facets import ResourceUsage
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.rules import AppliedRule, Rule
from splitbrain.engine.controller.background import in_background

MIN_INTERVAL_S = 1.0
_PARTS = 3
_MIN_SHARE_OF_PART = 0.1


def is_leaking(counts: Sequence[int], clients: int) -> bool:
    """Return whether successive counts of one resource of a daemon show a leak.

    At least one fault was healed between any two counts. clients: the number of clients.
    """
    steps = len(counts) - 1
    if steps < _PARTS:
        return False

    # At the boundaries of the thirds: the level below which the count never fell again.
    retained = [min(counts[steps * part // _PARTS :]) for part in range(_PARTS + 1)]
    at_start, when_warm, *_, at_end = retained
    allowance = Rule.RESOURCE_LEAK["growth"] + Rule.RESOURCE_LEAK["per_client"] * clients
    # After the warm-up, the count must at least double, and grow by at least the allowance.
    if at_end - when_warm < max(allowance, when_warm):
        return False

    min_rise = _MIN_SHARE_OF_PART * (at_end - at_start)
    return all(after - before >= min_rise for before, after in pairwise(retained))


class LeakWatch:
    """Samples the daemons of one run. A node that does not answer is left out."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._samples: dict[tuple[str, str], dict[int, ResourceUsage]] = {}
        """By node and daemon, then by the number of faults that had been healed."""
        self._requests: dict[str, Future[None]] = {}
        self._events_seen = 0
        self._healings = 0
        self._sampled_healings: int | None = None
        self._sampled_s = -math.inf

    def poll(self, events: Sequence[FaultEvent]) -> None:
        """Begin the first sample, or another if a fault was healed since the last one."""
        if self._cluster.cluster_kind.is_simulated:
            return
        self._count_healings(events)
        has_interval_passed = time.monotonic() >= self._sampled_s + MIN_INTERVAL_S
        if has_interval_passed and self._healings != self._sampled_healings:
            self._begin_sample()

    def finish(self, events: Sequence[FaultEvent], clients: int) -> list[AppliedRule]:
        """Take the last sample, once the system has recovered, and return the warnings."""
        self._count_healings(events)
        wait(self._requests.values())
        # `is_leaking` needs `_PARTS` + 1 samples. Skip the last one if no daemon would have enough.
        if all(len(samples) < _PARTS for samples in self._samples.values()):
            return []

        self._begin_sample()
        wait(self._requests.values())
        return list(self._find_leaks(clients))

    def _count_healings(self, events: Sequence[FaultEvent]) -> None:
        new_events = events[self._events_seen :]
        self._events_seen += len(new_events)
        self._healings += sum(event.state == FaultState.HEALED for event in new_events)

    def _begin_sample(self) -> None:
        self._sampled_s = time.monotonic()
        self._sampled_healings = self._healings
        for node in self._cluster.topology.nodes:
            if node not in self._requests or self._requests[node].done():
                sample = partial(self._sample_node, node, self._healings)
                self._requests[node] = in_background(sample, "resources")

    def _sample_node(self, node: str, healings: int) -> None:
        with contextlib.suppress(HarnessError):
            for daemon, usage in daemons_facet(self._cluster).count_resources(node).items():
                samples = self._samples.setdefault((node, daemon), {})
                earliest = next(iter(samples.values()), usage)
                if earliest.incarnation != usage.incarnation:  # the daemon was restarted
                    samples.clear()
                samples[healings] = usage

    def _find_leaks(self, clients: int) -> Iterator[AppliedRule]:
        for (node, daemon), samples in sorted(self._samples.items()):
            # Skip a daemon with no sample after the last healing: it may have freed its resources.
            if self._healings not in samples:
                continue
            counts_by_resource = {
                "descriptors": [usage.descriptors for usage in samples.values()],
                "threads": [usage.threads for usage in samples.values()],
            }
            for resource, counts in counts_by_resource.items():
                if is_leaking(counts, clients):
                    text = (
                        f"the daemon {daemon} on {node} may leak {resource}: they grew from "
                        f"{counts[0]} to {counts[-1]} over {self._healings - min(samples)} faults"
                    )
                    yield Rule.RESOURCE_LEAK.record(text, node=node, daemon=daemon)
