"""Resumes the load, to test recovery with the operations that the workload itself sends.

The problem: we cannot invent a user's operation. Sending an old one again could break a unique
constraint, and a `release` makes sense only after an `acquire`.

The method: the load's own generator goes on where it was cut off, as if all clients had been slow.
It first gets the outcomes that it has missed. Its clock has run on. In a hurry its rate is raised,
so that a slow load proves as much as a fast one in the same time.

The final phase does this in short *rounds*, for its samples and its retries.
"""

from msgspec import structs

from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.engine.controller.clients.event_interpreter import UnfinishedPhase
from splitbrain.generators.base import DONE, Step, Wrapper
from splitbrain.generators.limits import TimeLimit
from splitbrain.generators.timing import Spaced

HURRIED_NS = 500_000
"""The longest interval between two operations in a hurry."""


class ResumedLoad:
    """A generator for many rounds, each between `begin` and `end`. It changes in place."""

    def __init__(self, load: UnfinishedPhase) -> None:
        generator = load.generator
        self._generator = generator.generator if isinstance(generator, TimeLimit) else generator
        self._began_ns = load.began_ns
        self._missed_events = [*load.events]
        self._unsent = {**load.unsent}
        """By worker, the operation that was generated but not yet sent."""
        self._offset_ns = 0
        """How far the load's clock is ahead of the round's, which starts at 0."""
        self._operations_left = 0
        self._own_interval_ns = _find_interval_ns(self._generator)
        self.is_exhausted = False
        """Whether the load's generator has run out of operations."""

    def begin(self, operations: int, now_ns: int, *, is_hurried: bool) -> None:
        """Prepare a round of so many operations, at the load's own rate or in a hurry."""
        self._operations_left = operations
        self._offset_ns = now_ns - self._began_ns
        interval_ns = (
            min(self._own_interval_ns, HURRIED_NS) if is_hurried else self._own_interval_ns
        )
        self._generator = _set_interval(self._generator, interval_ns)

    def end(self, unfinished: UnfinishedPhase) -> None:
        """Save the round's late outcomes and unsent operations for the next round."""
        self._missed_events += [
            (self._shift_to_load_time(context), event) for context, event in unfinished.events
        ]
        for worker, operation in unfinished.unsent.items():
            self._unsent[worker] = structs.replace(
                operation, at_ns=operation.at_ns + self._offset_ns
            )

    def step(self, context: Context) -> Step:
        while self._missed_events:
            self._generator = self._generator.update(*self._missed_events.pop(0))
        if not self._operations_left:
            return None, DONE

        step: Invocation | Pending | None = self._unsent.pop(context.worker, None)
        if step is None:
            step, self._generator = self._generator.step(self._shift_to_load_time(context))

        # Convert the step's time from the load's clock to the round's.
        if isinstance(step, Invocation):
            self._operations_left -= 1
            return structs.replace(step, at_ns=max(0, step.at_ns - self._offset_ns)), self
        if isinstance(step, Pending) and step.until_ns is not None:
            return structs.replace(step, until_ns=step.until_ns - self._offset_ns), self
        self.is_exhausted = step is None
        return step, self

    def update(self, context: Context, event: Event) -> Generator:
        """Pass an outcome on to the load."""
        self._generator = self._generator.update(self._shift_to_load_time(context), event)
        return self

    def _shift_to_load_time(self, context: Context) -> Context:
        return structs.replace(context, time_ns=context.time_ns + self._offset_ns)


def _find_interval_ns(generator: Generator) -> int:
    while isinstance(generator, Wrapper) and not isinstance(generator, Spaced):
        generator = generator.generator
    return generator.interval_ns if isinstance(generator, Spaced) else 0


def _set_interval(generator: Generator, interval_ns: int) -> Generator:
    """Return the generator with a new interval in its rate limiter.

    The rate limiter is a `Spaced`, possibly inside wrappers. The start times that it has already
    assigned (`next_ns`, `claims`) are reset. A generator without one keeps its rate.
    """
    if isinstance(generator, Spaced):
        return structs.replace(generator, interval_ns=interval_ns, next_ns=0, claims=())
    if isinstance(generator, Wrapper):
        return structs.replace(generator, generator=_set_interval(generator.generator, interval_ns))
    return generator
