"""The generator interface: a value that returns the next operation.

An idle worker asks the generator for an operation and receives it with the next generator. Nothing
is changed in place, so a generator can be simulated, stored and replayed.
"""

from typing import Protocol

import msgspec

from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value


class Invocation(msgspec.Struct, frozen=True, gc=False):
    """An operation to perform.

    A worker that receives an invocation for a later time keeps it and waits.

    key, argument: as in `Operation`.
    """

    f: str
    """The name of the function."""
    key: Value = None
    argument: Value = None
    at_ns: int = 0
    """Earliest start on the context's clock; 0 means at once."""


class Pending(msgspec.Struct, frozen=True, gc=False):
    """No operation for this worker now: ask again after an event, or at until_ns if that is set."""

    until_ns: int | None = None
    """When to ask again, on the context's clock."""
    is_fixed: bool = False
    """Whether no event can make an operation available before `until_ns`. An event may still end
    the generator, so the worker asks again, but need not do so at once."""


PENDING = Pending()


class Context(msgspec.Struct, frozen=True, gc=False):
    """What a generator knows when it is asked for an operation."""

    time_ns: int
    """The time since the phase began."""
    worker: int
    """The worker that asks, 0 to workers - 1."""
    process: int
    """The worker's current logical process."""
    workers: int
    in_flight: int
    """Number of other workers whose operation has not completed."""


class Event(msgspec.Struct, frozen=True, gc=False):
    """A completed operation.

    f, key, argument, outcome, result, applied: as in `Operation`.
    """

    worker: int
    """The worker that performed it."""
    process: int
    """The worker's process at that time."""
    f: str
    key: Value
    argument: Value
    outcome: Outcome
    result: Value = None
    applied: bool = True


class Generator(Protocol):
    """A value that yields operations; its methods return new values and change nothing.

    Randomness comes from `core.randomness`, keyed by seed, path in the generator and number.
    """

    def step(self, context: Context) -> tuple[Invocation | Pending | None, Generator]:
        """Return the next operation for the worker that asks, and the next generator.

        Pending: no operation for it now. None: no more operations for any worker; an exhausted
        generator stays exhausted.
        """

    def update(self, context: Context, event: Event) -> Generator:
        """Return the next generator after an operation has completed.

        There is no event for an operation's start: the generator itself returned it, and `Context`
        says how many are in flight.
        """
