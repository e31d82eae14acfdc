"""Replays planned operations: each worker performs its own, at their times."""

from collections.abc import Iterable

from splitbrain.core.generator import PENDING, Context, Generator, Invocation
from splitbrain.core.run import PlannedOperation
from splitbrain.generators.base import DONE, Steady, Step

Queue = tuple[int, tuple[Invocation, ...]]
"""A worker, and its remaining operations. An empty queue is removed."""


class Replay(Steady, frozen=True):
    """The remaining operations of each worker."""

    queues: tuple[Queue, ...]
    lasting: bool
    """Wait at the end instead of ending."""

    def step(self, context: Context) -> Step:
        for index, (worker, remaining) in enumerate(self.queues):
            if worker == context.worker:
                shortened: tuple[Queue, ...] = ((worker, remaining[1:]),) if remaining[1:] else ()
                queues = (*self.queues[:index], *shortened, *self.queues[index + 1 :])
                return remaining[0], Replay(queues, self.lasting)
        if self.queues or self.lasting:
            return PENDING, self
        return None, DONE


def replay(operations: Iterable[PlannedOperation], *, lasting: bool = False) -> Generator:
    """Return a generator of these operations, those of each worker in the order of their times."""
    queues: dict[int, list[Invocation]] = {}
    for item in sorted(operations, key=lambda item: item.at_ns):
        invocation = Invocation(item.f, item.key, item.argument, item.at_ns)
        queues.setdefault(item.worker, []).append(invocation)
    return Replay(tuple((worker, tuple(ahead)) for worker, ahead in queues.items()), lasting)
