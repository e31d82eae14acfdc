"""Decides which keys a load uses again after it has moved on from them, and when.

The problem: a key is in use for a fraction of a second, which keeps its history cheap to check.
But stores treat old data differently: they move it to other files, levels and caches. Many bugs
show only when such data is read, overwritten or deleted.

The method: time is counted in turns. A turn is one series of operations on one key. Afterwards,
most keys rest for 2, 4, 8 or more turns, up to about the age of the load, and then get a new turn.
Each length of rest has a short queue, so memory grows with the logarithm of the run's length. Some
keys never return: final reads can tell a lost write from a stale read only if nothing replaced it.
"""

from collections.abc import Callable
from functools import lru_cache

import msgspec

from splitbrain.core.randomness import Keyed

FIRST_RETURN_SHARE = 0.7
NEXT_RETURN_SHARE = 0.8
"""The chances that a key returns after its first turn, and after a later one."""
QUEUE_LENGTH = 64
SHORT_TURN_PARTS = 12
"""A new key gets a full turn, and an old key a short one: the full turn divided by this number."""
SHORTEST_TURN = 3
"""The minimum number of operations in a short turn."""
OLD_SET_SHARE = 0.25
"""The share of turns in which `KeySets` chooses an old set of keys."""


def short_turn(operations: int) -> int:
    """Return the number of operations in an old key's turn, given the number in a full turn."""
    return min(operations, max(SHORTEST_TURN, operations // SHORT_TURN_PARTS))


class _Resting[T](msgspec.Struct, frozen=True):
    """A key that returns once `due_turn` turns have ended."""

    due_turn: int
    key: T


class OldKeys[T](msgspec.Struct, frozen=True):
    """The keys that rest, each with whatever the load must remember of it."""

    rng: Keyed
    turns: int = 0
    """How many turns have ended."""
    queues: tuple[tuple[_Resting[T], ...], ...] = ()
    """The keys in queue 0 rest for 2 turns, those in queue 1 for 4 turns, and so on."""

    def after_turn(self, key: T, *, was_first: bool) -> OldKeys[T]:
        """Count a key's turn, and keep the key if it is to return."""
        turns = self.turns + 1

        # Add a queue, for rests twice as long, whenever the number of turns has doubled.
        queues = [*self.queues]
        while len(queues) <= turns.bit_length():
            queues.append(())

        index = self.rng.integer(len(queues), turns)
        share = FIRST_RETURN_SHARE if was_first else NEXT_RETURN_SHARE

        # `Keyed` derives each random number from its last argument. Passing `-turns` here makes
        # this number independent of `index`, which was derived from `turns`.
        will_return = self.rng.uniform(0, 1, -turns) < share
        if will_return and len(queues[index]) < QUEUE_LENGTH:
            due_turn = turns + 2 ** (index + 1)
            queues[index] = (*queues[index], _Resting(due_turn, key))
        return OldKeys(self.rng, turns, (*queues,))

    def take(self) -> tuple[T | None, OldKeys[T]]:
        """Return a key whose rest is over (or None), and a copy of this object without that key."""
        for index, queue in enumerate(self.queues):
            if queue and queue[0].due_turn <= self.turns:
                queues = (*self.queues[:index], queue[1:], *self.queues[index + 1 :])
                return queue[0].key, OldKeys(self.rng, self.turns, queues)
        return None, self

    def map_keys(self, change: Callable[[T], T]) -> OldKeys[T]:
        """Return a copy in which a function was applied to each waiting key."""
        queues = (
            tuple(_Resting(resting.due_turn, change(resting.key)) for resting in queue)
            for queue in self.queues
        )
        return OldKeys(self.rng, self.turns, (*queues,))


class KeySets(msgspec.Struct, frozen=True):
    """Chooses old keys for loads whose workers all share one set of keys after another.

    Such loads keep no state for a key, so an old set is simply drawn by its number. Only sets with
    even numbers return, which leaves the others untouched for the final reads.
    """

    operations_per_set: int
    rng: Keyed

    def of(self, operation: int) -> int:
        """Return the number of an operation's set. Both count from 0."""
        newest = operation // self.operations_per_set
        if not newest:
            return newest
        return _set_of_turn(self.rng, operation // short_turn(self.operations_per_set), newest)


@lru_cache(maxsize=1)  # the operations of a turn follow one another
def _set_of_turn(rng: Keyed, turn: int, newest: int) -> int:
    """Return the set that a short turn uses: mostly the newest, and otherwise an older one."""
    if rng.uniform(0, 1, turn) >= OLD_SET_SHARE:
        return newest
    age = min(newest, int(rng.log_uniform(1, newest + 1, -turn)))
    return (newest - age) // 2 * 2  # rounded down to an even number
