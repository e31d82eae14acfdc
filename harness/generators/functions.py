"""Generators made of functions: of one that returns each operation, or that changes another's.

A generator is an immutable value. Its `step` returns a pair: what the worker should do, and the
generator to ask next time. The former is an `Invocation` to perform, `Pending` to wait, or None at
the end, which comes with the empty generator `DONE`.

The base classes handle *events*, which are completed operations. `Steady` ignores them. `Wrapper`
passes them on to the inner generator, which is its first field, `generator`.
"""

from collections.abc import Callable

from splitbrain.core.errors import ContractError
from splitbrain.core.generator import Context, Generator, Invocation, Pending
from splitbrain.core.randomness import Keyed
from splitbrain.generators.base import DONE, Steady, Step, Wrapper

Function = Callable[[Context, Keyed], Invocation | Pending | None]
"""Chooses the next operation. `Keyed` is a source of seeded random numbers."""


class FromFunction(Steady, frozen=True):
    """Operations returned by a function; each call has its own random numbers."""

    function: Function
    rng: Keyed
    number: int = 0
    """Operations returned so far; the `Keyed` passed to the function is derived from it."""

    def step(self, context: Context) -> Step:
        """Call the function.

        Raises: ContractError when it returns something other than a step.
        """
        step = self.function(context, self.rng.child(self.number))
        if step is None:
            return None, DONE
        if isinstance(step, Pending):
            return step, self
        if not isinstance(step, Invocation):
            message = f"a generator's function gave {step!r}, not an Invocation, Pending or None"
            raise ContractError(message)
        return step, FromFunction(self.function, self.rng, self.number + 1)


def from_function(function: Function, rng: Keyed) -> Generator:
    """Return a generator that calls a function of the context and a `Keyed` for each operation.

    The function must be pure: equal arguments, equal operations.
    """
    return FromFunction(function, rng)


REFUSED_LIMIT = 10_000
"""How many operations in a row a `Filter` may drop before it gives up."""


class Map(Wrapper, frozen=True):
    """The operations of another generator, changed by a pure function.

    The inner generator's events show the changed operations, not those that it returned.
    """

    function: Callable[[Invocation], Invocation]

    def step(self, context: Context) -> Step:
        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        if type(step) is Invocation:
            step = self.function(step)
        return step, Map(generator, self.function)


class Filter(Wrapper, frozen=True):
    """The operations of another generator that a pure predicate accepts."""

    predicate: Callable[[Invocation], bool]

    def step(self, context: Context) -> Step:
        """Return the next accepted operation.

        Raises: ContractError when `REFUSED_LIMIT` in a row are refused: it might never end.
        """
        generator = self.generator
        for _ in range(REFUSED_LIMIT):
            step, generator = generator.step(context)
            if step is None:
                return None, DONE
            if type(step) is not Invocation or self.predicate(step):
                return step, Filter(generator, self.predicate)
        raise ContractError(f"a filter refused {REFUSED_LIMIT} operations in a row")


def changed(function: Callable[[Invocation], Invocation], generator: Generator) -> Generator:
    """Return a generator of another's operations, each changed by a pure function."""
    return Map(generator, function)


def accepted(predicate: Callable[[Invocation], bool], generator: Generator) -> Generator:
    """Return a generator of those operations of another that a pure predicate accepts."""
    return Filter(generator, predicate)
