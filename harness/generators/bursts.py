"""Bursts: workers that start their operations at the same moment, although the rate is limited.

A rate limit gives each operation a moment of its own. If the system answers before the next
moment, no two operations ever overlap, and a race cannot show. So a worker that is about to claim
a moment often joins one that another worker on its key is waiting for. Its own moment stays unused,
which keeps the rate.

A moment is a start time that `timing.Spaced` hands out. A worker claims one, and waits for it.
For example, three workers would start at 10, 20 and 30 ms. If the second joins the first, they
start at 10, 10 and 30 ms.
"""

import msgspec

from splitbrain.core.generator import Context
from splitbrain.core.randomness import Keyed

OPENING_WORKERS = 6
"""How many workers begin the load together. That is more than the keys from which any built-in
workload draws by default, so even the shortest load has two operations that overlap on a key."""
LONGEST_SILENCE_NS = 200_000_000
"""The unused moments of a burst leave a silence, in which a short fault would meet no operation."""

NO_CLAIM = -1
"""Stands for the moment of a worker that has claimed none. It is earlier than any moment."""

_ALONE, _AT_OWN_NODE, _AT_ANY_NODE = range(3)
"""Equally likely choices: join nobody, a worker that uses the same node, or a worker of any
node."""


class Bursts(msgspec.Struct, frozen=True):
    """Decides which workers start together. Worker w uses node w mod `nodes`."""

    rng: Keyed
    nodes: int
    group_size: int | None = None
    """How many neighbouring workers share a key, as in `independent_keys`; None: all of them."""

    def opens_load(self, worker: int, moments_assigned: int) -> bool:
        """Return whether a worker is in the burst with which the load begins."""
        # At the start, worker 0 asks for the first moment, worker 1 for the second, and so on.
        is_first_round = worker == moments_assigned
        is_first_to_share_node = worker == self.nodes
        return is_first_round and (worker < OPENING_WORKERS or is_first_to_share_node)

    def moment_to_join(
        self, context: Context, claims: tuple[int, ...], moments_assigned: int
    ) -> int | None:
        """Return the moment of another worker at which this one starts too, or None.

        claims: the moment that each worker waits for, or `NO_CLAIM`.
        """
        choice = self.rng.integer(3, moments_assigned)
        if choice == _ALONE:
            return None
        first, end = self._group(context)
        if choice == _AT_OWN_NODE:
            # The workers of one node are `nodes` apart. Start at the first of them in the group.
            first_at_node = first + (context.worker - first) % self.nodes
            others = claims[first_at_node : end : self.nodes]
        else:
            others = claims[first:end]
        latest = max(others, default=NO_CLAIM)
        return latest if latest > context.time_ns else None

    def _group(self, context: Context) -> tuple[int, int]:
        """Return the range of workers that share this worker's key; the last group has the rest."""
        size = self.group_size or context.workers
        last = max(0, context.workers // size - 1)
        index = min(context.worker // size, last)
        return index * size, context.workers if index == last else (index + 1) * size
