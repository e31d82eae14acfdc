"""Generators that choose among others: at random, or whichever is due first.

Generators are immutable. `step` returns an answer together with the generator's next state. The
answer is an `Invocation` to perform, `Pending` if there is none yet, or None if the generator is
exhausted.
"""

from collections.abc import Sequence

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.randomness import Keyed
from splitbrain.generators.base import DONE, Step, sooner


class Several(msgspec.Struct, frozen=True):
    """A generator made of others, which all get its events; subclasses define `step`."""

    generators: tuple[Generator, ...]

    def step(self, context: Context) -> Step:
        raise NotImplementedError

    def update(self, context: Context, event: Event) -> Generator:
        generators = tuple(item.update(context, event) for item in self.generators)
        if all(new is old for new, old in zip(generators, self.generators, strict=True)):
            return self
        return msgspec.structs.replace(self, generators=generators)


class Mix(Several, frozen=True):
    """Operations of several generators, drawn at random by weight.

    A generator that is pending is skipped for the next in order; an exhausted one is removed.
    """

    weights: tuple[int, ...]
    rng: Keyed
    number: int = 0
    """How many operations were returned so far, which selects the next random draw."""

    def step(self, context: Context) -> Step:
        generators = self.generators
        weights = self.weights
        waiting: Pending | None = None
        index = self._draw_index(weights)
        pending_count = 0
        while generators and pending_count < len(generators):
            index %= len(generators)
            step, next_state = generators[index].step(context)
            if step is None:
                # Remove the exhausted generator, and start over with the others.
                generators = (*generators[:index], *generators[index + 1 :])
                weights = (*weights[:index], *weights[index + 1 :])
                if not any(weights):
                    break
                index = self._draw_index(weights)
                pending_count = 0
                waiting = None
                continue
            generators = (*generators[:index], next_state, *generators[index + 1 :])
            if type(step) is Invocation:
                return step, Mix(generators, weights, self.rng, self.number + 1)
            assert isinstance(step, Pending)
            waiting = sooner(waiting, step)
            index = index + 1
            pending_count = pending_count + 1
        if waiting is None:
            return None, DONE
        return waiting, Mix(generators, weights, self.rng, self.number)

    def _draw_index(self, weights: tuple[int, ...]) -> int:
        """Return the index of a generator, with a chance in proportion to its weight."""
        draw = self.rng.integer(sum(weights), self.number)
        for index, weight in enumerate(weights):
            draw -= weight
            if draw < 0:
                return index
        return 0


class Soonest(Several, frozen=True):
    """Operations of several generators, always the one that is due first."""

    def step(self, context: Context) -> Step:
        kept: list[Generator] = []
        waiting: Pending | None = None
        best: tuple[int, Invocation, Generator] | None = None  # index, operation, next state
        for generator in self.generators:
            step, next_state = generator.step(context)
            if step is None:
                continue

            # A generator whose operation is not chosen keeps its old state, and offers it again.
            kept.append(generator)
            if isinstance(step, Pending):
                kept[-1] = next_state
                waiting = sooner(waiting, step)
            elif best is None or step.at_ns < best[1].at_ns:
                best = (len(kept) - 1, step, next_state)
        if best is not None:
            index, step, next_state = best
            kept[index] = next_state
            return step, Soonest(tuple(kept))
        return (None, DONE) if waiting is None else (waiting, Soonest(tuple(kept)))


def mix(*generators: Generator, rng: Keyed, weights: Sequence[int] | None = None) -> Generator:
    """Return a generator that draws among several at random, by weight (equal by default).

    Raises: UsageError unless each has a weight of at least 0, and one weight is positive.
    """
    all_weights = tuple(weights) if weights is not None else (1,) * len(generators)
    if (
        len(all_weights) != len(generators)
        or min(all_weights, default=0) < 0
        or not any(all_weights)
    ):
        message = (
            f"{len(generators)} generators cannot be mixed with the weights {list(all_weights)}"
        )
        raise UsageError(message)
    kept = [index for index, weight in enumerate(all_weights) if weight]
    return Mix(tuple(generators[at] for at in kept), tuple(all_weights[at] for at in kept), rng)


def soonest(*generators: Generator) -> Generator:
    """Return a generator that takes the operation that is due first among several generators."""
    return Soonest(generators)
