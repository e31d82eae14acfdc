"""Generators that end early: after a number of operations, a time, or a success."""

from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.operation import Outcome
from splitbrain.generators.base import DONE, Step, Wrapper


class Limit(Wrapper, frozen=True):
    """The first `count` operations of a generator."""

    count: int

    def step(self, context: Context) -> Step:
        if self.count <= 0:
            return None, DONE
        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        count = self.count - 1 if type(step) is Invocation else self.count
        return step, Limit(generator, count)


class TimeLimit(Wrapper, frozen=True):
    """The operations of a generator within a time limit that starts with its first step."""

    limit_ns: int
    ends_ns: int | None = None

    def step(self, context: Context) -> Step:
        ends_ns = self.ends_ns
        if ends_ns is None:
            ends_ns = context.time_ns + self.limit_ns
        if context.time_ns >= ends_ns:
            return None, DONE
        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        after = TimeLimit(generator, self.limit_ns, ends_ns)
        if type(step) is Invocation:
            return (None, DONE) if step.at_ns >= ends_ns else (step, after)
        assert isinstance(step, Pending)
        until = ends_ns if step.until_ns is None else min(ends_ns, step.until_ns)
        return Pending(until, step.is_fixed), after


class UntilOk(Wrapper, frozen=True):
    """The operations of a generator until one of them is OK."""

    holders: frozenset[int] = frozenset()
    """The workers that are running one of its operations."""

    def step(self, context: Context) -> Step:
        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        holders = self.holders
        if type(step) is Invocation:
            holders |= {context.worker}
        return step, UntilOk(generator, holders)

    def update(self, context: Context, event: Event) -> Generator:
        holders = self.holders
        if event.worker in holders:
            if event.outcome is Outcome.OK:
                return DONE
            holders -= {event.worker}
        return UntilOk(self.generator.update(context, event), holders)


def limit(generator: Generator, count: int) -> Generator:
    """Return a generator of the first `count` operations of another."""
    return Limit(generator, count)


def time_limit(generator: Generator, seconds: float) -> Generator:
    """Return a generator that ends this many seconds after its first step."""
    return TimeLimit(generator, int(seconds * 1e9))


def until_ok(generator: Generator) -> Generator:
    """Return a generator that ends once one of its operations has succeeded.

    Until then every free worker gets an operation: use `rate` to have one at a time.
    """
    return UntilOk(generator)
