"""Base classes of generators.

Generators are msgspec structs: values like frozen dataclasses, but created in a tenth of a
microsecond. The interpreter creates several for each operation, while it holds a lock.

A generator never changes. `step` returns what a free worker should do, and the generator to use
from then on. The former is an `Invocation`, a `Pending` (wait, and ask again), or None (exhausted).
`update` likewise returns the generator to use after an event, which is a completed operation.
"""

from collections.abc import Callable
from typing import Self

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending

Step = tuple[Invocation | Pending | None, Generator]
"""The return type of `Generator.step`."""


class Steady(msgspec.Struct, frozen=True):
    """A generator that no event changes; subclasses define the fields and `step`."""

    def update(self, context: Context, event: Event) -> Self:
        return self


class Numbered(Steady, frozen=True):
    """Operations that a function returns for each number from 1 on."""

    operation: Callable[[int], Invocation]
    number: int = 1

    def step(self, context: Context) -> Step:
        return self.operation(self.number), Numbered(self.operation, self.number + 1)


class Wrapper(msgspec.Struct, frozen=True):
    """A generator around another, which gets its events; subclasses define `step`."""

    generator: Generator

    def step(self, context: Context) -> Step:
        raise NotImplementedError

    def update(self, context: Context, event: Event) -> Generator:
        generator = self.generator.update(context, event)
        if generator is self.generator:
            return self
        return msgspec.structs.replace(self, generator=generator)


class Done(Steady, frozen=True):
    """A generator without operations."""

    def step(self, context: Context) -> Step:
        return None, self


DONE = Done()


def sooner(left: Pending | None, right: Pending) -> Pending:
    """Return the pending step that is over as soon as either is."""
    if left is None:
        return right
    moments = [item.until_ns for item in (left, right) if item.until_ns is not None]
    return Pending(min(moments, default=None), left.is_fixed and right.is_fixed)
