"""Slows the final phase to the rate of the load, once its haste has been refused.

The problem: the final phase sends its requests as fast as they are answered, to save time. A system
with a rate limit is right to refuse that, and must not be blamed.

The method: a refusal from a node that has just answered engages the brake, for the rest of the run.
If the refusals go on all the same, haste is not their cause. That round then hurries again, so that
a dead shard with thousands of keys does not take minutes.
"""

from msgspec import structs

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import Outcome
from splitbrain.generators.base import Step

FUTILE_NS = 1_500_000_000
"""Refusals that go on for so long at the load's rate do not come from a limit for each second."""


class Brake:
    """Wraps the generator of each round in turn. Unlike other generators, it changes in place.

    interval_ns: the time between two operations of the load; 0 if the brake is never to engage.
    """

    def __init__(self, interval_ns: int, node_count: int) -> None:
        self._interval_ns = interval_ns
        self._node_count = node_count
        self.is_engaged = False

    def apply(self, generator: Generator) -> Generator:
        """Return the generator of a new round, whose clock begins at 0."""
        self._generator = generator
        self._answering_nodes: set[int] = set()
        self._refusals_ns: list[int] = []
        self._next_ns = 0
        return self if self._interval_ns else generator

    def step(self, context: Context) -> Step:
        step, self._generator = self._generator.step(context)
        is_futile = self._refusals_ns and self._refusals_ns[-1] > self._refusals_ns[0] + FUTILE_NS
        if isinstance(step, Invocation) and self.is_engaged and not is_futile:
            step = structs.replace(step, at_ns=max(step.at_ns, context.time_ns, self._next_ns))
            self._next_ns = max(context.time_ns, self._next_ns) + self._interval_ns
        return step, self

    def update(self, context: Context, event: Event) -> Generator:
        self._generator = self._generator.update(context, event)
        node = event.worker % self._node_count
        if event.outcome is Outcome.OK:
            self._answering_nodes.add(node)
        elif event.outcome is Outcome.FAIL:
            self._refusals_ns.append(context.time_ns)
            self.is_engaged |= node in self._answering_nodes
        return self
