"""Items that must vanish with their leases, like etcd's keys or ZooKeeper's ephemeral nodes.

The operation `lease` creates an item, and either revokes its lease or lets it expire. The operation
`leased` lists the items that still exist.
"""

from collections.abc import Sequence

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import LEASES, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators import each_worker, reserve, time_limit
from splitbrain.generators.base import DONE, Numbered, Step
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate

KEY = "leased"
WORKER_RATE_HZ = 10.0
_PAUSE_NS = 500_000_000


class UntilEmpty(msgspec.Struct, frozen=True):
    """Reads the items again and again, until there are none."""

    def step(self, context: Context) -> Step:
        return Invocation("leased", KEY, at_ns=context.time_ns + _PAUSE_NS), self

    def update(self, context: Context, event: Event) -> Generator:
        return DONE if event.outcome is Outcome.OK and not event.result else self


class LeasesParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the leases workload."""

    expiry_s: Positive = 30
    """Within how many seconds after the system has settled all leases must have expired."""


class Leases(KeyedWorkload[LeasesParameters]):
    """Items whose leases are revoked or expire, and reads; at the end no node may have any."""

    name = "leases"
    can_resume = False  # the final reads would wait again for all leases to expire
    vocabulary = LEASES
    parameters = LeasesParameters
    checker = "splitbrain.checkers.data_types.leases:Leases"
    checker_parameters = ("expiry_s",)
    facts = {}

    def operations(self, load: Load, parameters: LeasesParameters, rng: Keyed) -> Generator:
        def make_operation(number: int) -> Invocation:
            # Half of the operations create an item, and half of those revoke its lease. `number`
            # labels the draw; it is not a bound.
            draw = rng.integer(4, number)
            if draw < 2:
                is_revoked = draw == 1
                return Invocation("lease", KEY, [number, is_revoked])
            return Invocation("leased", KEY)

        return at_rate(Numbered(make_operation), load, rng, WORKER_RATE_HZ)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Read at each node until it has no items, or all leases should have expired."""
        readers = min(load.concurrency, len(load.nodes))  # the first workers, one for each node
        reads = reserve((readers, each_worker(UntilEmpty())), rest=DONE)
        return time_limit(reads, self.read_parameters(load).expiry_s + 5)
