"""Operations and generators in sequence: once, in order, repeated, and with barriers."""

import msgspec

from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation
from splitbrain.core.value import Value
from splitbrain.generators.base import DONE, Steady, Step, Wrapper


class Once(Steady, frozen=True):
    """One operation, returned once."""

    invocation: Invocation

    def step(self, context: Context) -> Step:
        return self.invocation, DONE


class Sequence(msgspec.Struct, frozen=True):
    """Generators in sequence; with a barrier, each waits until all workers are idle."""

    generators: tuple[Generator, ...]
    barrier: bool = False
    waiting: bool = False
    """Whether the first generator is held at the barrier, and so has not begun."""

    def step(self, context: Context) -> Step:
        rest = self.generators
        waiting = self.waiting
        while rest:
            if waiting and context.in_flight:
                return PENDING, Sequence(rest, self.barrier, waiting)
            step, first = rest[0].step(context)
            if step is not None:
                return step, Sequence((first, *rest[1:]), self.barrier)
            rest = rest[1:]
            waiting = self.barrier
        return None, DONE

    def update(self, context: Context, event: Event) -> Generator:
        if not self.generators or self.waiting:
            return self
        first = self.generators[0].update(context, event)
        if first is self.generators[0]:
            return self
        return Sequence((first, *self.generators[1:]), self.barrier)


class Repeat(Wrapper, frozen=True):
    """A generator repeated from its beginning, `times` in all or forever (None)."""

    original: Generator
    times: int | None = None

    def step(self, context: Context) -> Step:
        step, current = self.generator.step(context)
        if step is not None:
            return step, Repeat(current, self.original, self.times)
        times = None if self.times is None else self.times - 1
        if times is not None and times <= 0:
            return None, DONE
        step, current = self.original.step(context)
        if step is None:
            return None, DONE  # it has no operations at all
        return step, Repeat(current, self.original, times)


def once(f: str, key: Value = None, argument: Value = None) -> Generator:
    """Return a generator of one operation."""
    return Once(Invocation(f, key, argument))


def sequence(*generators: Generator) -> Generator:
    """Return a generator of several in sequence, each started when the previous is exhausted."""
    return Sequence(generators)


def phases(*generators: Generator) -> Generator:
    """Return a generator of phases, each started once all earlier operations have completed."""
    return Sequence(generators, barrier=True)


def repeat(generator: Generator, times: int | None = None) -> Generator:
    """Return a generator that starts again when it is exhausted: `times` in all, None: forever."""
    if times is not None and times <= 0:
        return DONE
    return Repeat(generator, generator, times)
