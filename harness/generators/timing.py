"""Generators that spread operations over time.

A free worker calls a generator's `step`, and gets an operation (`Invocation`), a request to wait
(`Pending`), or None at the end. A generator never changes, so `step` also returns its next state.
"""

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Context, Generator, Invocation, Pending
from splitbrain.core.randomness import Keyed
from splitbrain.generators.base import DONE, Steady, Step, Wrapper
from splitbrain.generators.bursts import LONGEST_SILENCE_NS, NO_CLAIM, Bursts

UNLIMITED_HZ = 1e6
"""A rate of at least this many operations per second is treated as unlimited."""


class Spaced(Wrapper, frozen=True):
    """A generator's operations, one every `interval_ns` over all workers together.

    With `rng` the intervals are random, with this mean and at most twice it. A worker that is free
    early claims the next moment (start time) and asks again then, so that its operation is chosen
    only when it is sent. When all workers are late, all later moments are shifted: nobody catches
    up on a stall.

    For example, with an interval of 10 ms and three workers that all ask at the time 0:

        worker 0   sends at once           the next unclaimed moment becomes 10 ms
        worker 1   claims 10 ms, waits     it becomes 20 ms
        worker 2   claims 20 ms, waits     it becomes 30 ms

    In a *burst*, worker 2 would claim 10 ms too, and so contend with worker 1. The moment at 20 ms
    would stay unused, which keeps the average rate.
    """

    interval_ns: int
    rng: Keyed | None = None
    next_ns: int = 0
    """The next unclaimed moment."""
    number: int = 0
    """How many moments were assigned. It labels the random draw of the next interval."""
    claims: tuple[int, ...] = ()
    """The moment claimed by each worker, or `NO_CLAIM`. The tuple grows as workers claim."""
    bursts: Bursts | None = None
    """Lets a worker start at the same moment as others, instead of at the next unclaimed one."""

    def step(self, context: Context) -> Step:
        now = context.time_ns
        worker = context.worker

        # The worker may start at the moment that it has claimed, or else at the next free one.
        start_ns = self.claims[worker] if worker < len(self.claims) else NO_CLAIM
        has_claim = start_ns > NO_CLAIM
        if not has_claim:
            start_ns = self.next_ns
            if start_ns > now and self.bursts is not None:
                start_ns = self._choose_start_ns(self.bursts, context)

        step, generator = self.generator.step(context)
        if step is None:
            return None, DONE
        if start_ns > now:
            # Too early. The inner generator was asked only to see that it is not exhausted, so its
            # answer and its new state are discarded.
            after = self if has_claim else self._claim_moment(start_ns, worker)
            # `is_fixed` says that no event can make an operation available any earlier.
            return Pending(start_ns, is_fixed=True), after

        if has_claim:
            # The worker's moment has come, so it releases its claim.
            claims = (*self.claims[:worker], NO_CLAIM, *self.claims[worker + 1 :])
            return step, self._with_state(generator, self.next_ns, self.number, claims)

        # The worker may start at once. Only an operation uses up a moment; waiting does not.
        if type(step) is not Invocation:
            return step, msgspec.structs.replace(self, generator=generator)
        next_ns = now + self._draw_interval_ns()
        return step, self._with_state(generator, next_ns, self.number + 1, self.claims)

    def _choose_start_ns(self, bursts: Bursts, context: Context) -> int:
        """Return when a worker that is early starts: with others, or at the next moment."""
        # The load begins with a burst, whose workers all start at once.
        if bursts.opens_load(context.worker, self.number):
            return context.time_ns
        joined = bursts.moment_to_join(context, self.claims, self.number)

        # Each worker that joins a burst leaves its own moment unused. Stop joining once the gap
        # between the last claimed moment and the next free one is too long.
        longest_ns = max(LONGEST_SILENCE_NS, 2 * self.interval_ns)
        if joined is None or self.next_ns - max(self.claims) > longest_ns:
            return self.next_ns
        return joined

    def _claim_moment(self, moment: int, worker: int) -> Spaced:
        """Return the generator after a worker has claimed a moment, which uses up the next one."""
        claims = self.claims + (NO_CLAIM,) * (worker + 1 - len(self.claims))
        claims = (*claims[:worker], moment, *claims[worker + 1 :])
        next_ns = self.next_ns + self._draw_interval_ns()
        return self._with_state(self.generator, next_ns, self.number + 1, claims)

    def _draw_interval_ns(self) -> int:
        if self.rng is None:
            return self.interval_ns
        return self.rng.integer(2 * self.interval_ns + 1, self.number)

    def _with_state(
        self, generator: Generator, next_ns: int, number: int, claims: tuple[int, ...]
    ) -> Spaced:
        return Spaced(generator, self.interval_ns, self.rng, next_ns, number, claims, self.bursts)


class Sleep(Steady, frozen=True):
    """No operations for a time that starts with its first step."""

    length_ns: int
    ends_ns: int | None = None

    def step(self, context: Context) -> Step:
        ends_ns = self.ends_ns
        if ends_ns is None:
            ends_ns = context.time_ns + self.length_ns
        if context.time_ns >= ends_ns:
            return None, DONE
        return Pending(ends_ns, is_fixed=True), Sleep(self.length_ns, ends_ns)


def delay(generator: Generator, seconds: float) -> Generator:
    """Return a generator whose operations start at least this many seconds apart."""
    return Spaced(generator, int(seconds * 1e9))


def stagger(generator: Generator, mean_s: float, rng: Keyed) -> Generator:
    """Return a generator whose operations start at random intervals with this mean, in seconds."""
    return Spaced(generator, int(mean_s * 1e9), rng)


def rate(generator: Generator, hz: float, rng: Keyed) -> Generator:
    """Return a generator of about `hz` operations per second, at random intervals.

    From `UNLIMITED_HZ` on they follow one another as fast as workers are free.
    Raises: UsageError unless hz is more than 0.
    """
    if not hz > 0:
        raise UsageError(f"a rate must be more than 0 operations a second, not {hz:g}")
    if hz >= UNLIMITED_HZ:
        return generator
    return stagger(generator, 1 / hz, rng)


def in_bursts(
    generator: Generator, hz: float, rng: Keyed, *, nodes: int = 1, group_size: int | None = None
) -> Generator:
    """Return a generator like `rate` whose workers often start together, so that they contend.

    nodes: the number of nodes. Some bursts consist of the workers that use the same node.
    group_size: how many workers share a key, as in `independent_keys`; None if all do.
    Raises: UsageError unless hz, nodes and group_size are more than 0.
    """
    if nodes < 1 or (group_size is not None and group_size < 1):
        raise UsageError("the number of nodes and the size of a group must be at least 1")
    paced = rate(generator, hz, rng)
    if paced is generator:  # without a limit, all workers are busy all the time
        return generator
    assert isinstance(paced, Spaced)
    return msgspec.structs.replace(paced, bursts=Bursts(rng.child("bursts"), nodes, group_size))


def sleep(seconds: float) -> Generator:
    """Return a generator that has no operations for this many seconds, and then ends."""
    return Sleep(int(seconds * 1e9))
