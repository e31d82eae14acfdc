"""An eventually consistent store behind a load balancer, in which one replica falls behind."""

import itertools
import random
from functools import partial

from analysis.recovery.defective_store import SERVERS, DefectiveStore
from analysis.recovery.deployed_store import RoutedClient

from splitbrain import System

POLICIES = ("random", "round-robin", "weighted", "bursts")


def route_requests(policy: str, rng: random.Random):
    """Yield the server of each request."""
    for server in itertools.cycle(SERVERS):
        if policy == "random":
            yield rng.choice(SERVERS)
        elif policy == "weighted":
            yield from rng.choices(SERVERS, weights=(1, 4, 1))
        elif policy == "bursts":
            yield from [server] * 5
        else:
            yield server


class DivergingStore(DefectiveStore, System):
    """While its defect lasts, the defect's node returns the first value of the first written key.

    Only one key differs, so that the reads of other keys cannot reveal the replica by luck.
    """

    consistency_levels = {"register": "eventual"}  # noqa: RUF012 - as systems declare it

    def __init__(self, *, defect, policy, seed):
        super().__init__(defect=defect, aliases={}, has_idle_role=False)
        self._servers = route_requests(policy, random.Random(seed))
        self._old_values = {}

    def _perform(self, now_ns, node, session, f, key, argument):
        if f == "write" and not self._old_values:
            self._old_values[key] = argument

        is_behind = node == self._defect.node and self._is_defective(now_ns)
        if f == "read" and is_behind and key in self._old_values:
            return {"value": self._old_values[key], "applied": True}
        return self._apply(now_ns, session, f, key, argument)

    def client_core(self, vocabulary, topology):
        return partial(RoutedClient, partial(next, self._servers))
