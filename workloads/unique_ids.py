"""Identifiers that all clients request; none may be returned twice.

This workload uses only the public interface, so you can copy it as the start of your own.
"""

from collections.abc import Sequence

import msgspec

from splitbrain import Checker, Floor, Keyed, Load, Process, Value, Workload
from splitbrain.core.operation import IDS
from splitbrain.core.options import options_of
from splitbrain.generators import Generator, Invocation, in_bursts, processes, rate, time_limit
from splitbrain.workloads.final_reads import final_reads

CLIENT_RATE_HZ = 100.0
"""The operations per second of each client, unless the run sets a rate."""


class UniqueIdsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the unique ids workload."""

    timestamps: bool = False
    """Whether each identifier must also be greater than all that were returned before."""


class UniqueIds(Workload):
    """Requests one identifier after another at all nodes, also after restarts."""

    name = "unique-ids"
    vocabulary = IDS
    parameters = UniqueIdsParameters
    # A valid verdict needs ten successes during faults, and one in the final phase.
    floor = Floor(during=10, after=1)
    # A run in which no operations overlap is unknown, since it has not tested for races.
    needs_contention = True

    async def process(self, client: Process) -> None:
        await client.call("generate")

    def checkers(self, load: Load) -> Sequence[Checker]:
        from splitbrain.checkers.data_types import monotonic, unique_ids  # noqa: PLC0415 - slow

        # `options_of` parses the run's parameters. `owner` and `word` are for its error messages.
        owner = f"the workload {self.name}"
        parameters = options_of(self.parameters, load.params, owner=owner, word="parameter")
        if parameters.timestamps:
            return [unique_ids.UniqueIds(), monotonic.Monotonic()]
        return [unique_ids.UniqueIds()]

    def main(self, load: Load) -> Generator:
        """Run `process` at a rate that grows with the clients. Most workloads need no `main`."""
        calls = processes(self.process, load)
        hz = load.rate_hz or CLIENT_RATE_HZ * load.concurrency
        rng = Keyed.of(load.seed, self.name).child("rate")
        # In a burst, several clients start together.
        if load.contended:
            return time_limit(in_bursts(calls, hz, rng, nodes=len(load.nodes)), load.time_limit_s)
        return time_limit(rate(calls, hz, rng), load.time_limit_s)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Request a few more after healing, since there are no keys to read."""
        return final_reads(load, (Invocation("generate") for _ in load.nodes))

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        # These steps show that an operation works again after healing. Repeating it is enough;
        # `number`, an unused value for writes, is not needed.
        return [operation]
