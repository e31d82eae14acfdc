"""Randomness keyed by identity: a seed, a path and a number, never a shared stream.

Removing one fault or one operation leaves the draws of all others as they were, which is what lets
schedules and histories shrink. The mixer is SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).

A `Keyed` has no changing state, so the same call always returns the same value. For independent
values, pass different labels as `number`: `rng.integer(6, 1)` and `rng.integer(6, 2)` are two
separate rolls of a die.
"""

import hashlib
import math
from collections.abc import Sequence
from functools import cache

import msgspec

_MASK = (1 << 64) - 1
_GOLDEN = 0x9E3779B97F4A7C15
"""The step of SplitMix64: 2**64 divided by the golden ratio."""


def mix(state: int, number: int = 0) -> int:
    """Return the number'th output of the generator with this initial state: 64 well-mixed bits."""
    z = (state + (number + 1) * _GOLDEN) & _MASK
    z = ((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
    z = ((z ^ (z >> 27)) * 0x94D049BB133111EB) & _MASK
    return z ^ (z >> 31)


@cache
def _hash_label(text: str) -> int:
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest(), "big")


class Keyed(msgspec.Struct, frozen=True, gc=False):
    """A node in the tree of random numbers; equal nodes return equal numbers."""

    state: int

    @classmethod
    def of(cls, seed: int, *path: str | int) -> Keyed:
        """Return the node for this seed and path."""
        return cls(mix(seed & _MASK)).child(*path)

    def child(self, *path: str | int) -> Keyed:
        """Return a descendant of this node."""
        state = self.state
        for part in path:
            state = mix(state ^ (_hash_label(part) if isinstance(part, str) else mix(part & _MASK)))
        return Keyed(state)

    def bits(self, number: int = 0) -> int:
        """Return 64 random bits; each number gives other bits."""
        return mix(self.state, number)

    def uniform(self, low: float, high: float, number: int = 0) -> float:
        """Return a random number in [low, high)."""
        # The top 53 bits, which is what a float holds exactly, become a fraction in [0, 1).
        return low + (high - low) * (self.bits(number) >> 11) / (1 << 53)

    def log_uniform(self, low: float, high: float, number: int = 0) -> float:
        """Return a random number in [low, high), uniform on a logarithmic scale."""
        return math.exp(self.uniform(math.log(low), math.log(high), number))

    def integer(self, below: int, number: int = 0) -> int:
        """Return a random integer in [0, below)."""
        # Treat the 64 bits as a fraction in [0, 1), multiply it by `below`, and round down.
        return (mix(self.state, number) * below) >> 64

    def choice[T](self, items: Sequence[T], number: int = 0) -> T:
        """Return one of the items."""
        return items[self.integer(len(items), number)]

    def shuffled[T](self, items: Sequence[T]) -> list[T]:
        """Return the items in random order."""
        permutation = list(items)
        for i in range(len(permutation) - 1, 0, -1):
            # This is the Fisher-Yates shuffle. The second argument labels the draw.
            j = self.integer(i + 1, i)
            permutation[i], permutation[j] = permutation[j], permutation[i]
        return permutation

    def sample[T](self, items: Sequence[T], count: int) -> list[T]:
        """Return `count` different items, in random order."""
        return self.shuffled(items)[:count]
