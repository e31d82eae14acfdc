"""Search for a linearization of one register, whose values may repeat or be appended to.

To *place* an operation is to append it to the order being built. A *configuration* is the time,
the operations in progress that are not placed, and the register's value. The input is a
*partition*, the operations of one key as lists of integers (see `encoding`).

An *update* is a write, a compare-and-set or an append. An *observer* changes nothing: it is a read,
or a compare-and-set that found another value than it expected. The latter is a `MISMATCHED_CAS`.

The search is depth-first, and visits no configuration twice (Wing & Gong 1993, Lowe 2017). Since it
knows what the operations of a register do, it can skip most orders without missing a legal one:

- An observer is placed as soon as its result agrees with the register's value.
- Of equal updates, only the one that completes first is tried.
- An update of unknown outcome is tried only if an operation in progress can need it.
- A value is not replaced if an operation still needs it, and nothing can bring it back in time.

Operations are numbered in the order of their completions, those of unknown outcome last. These
numbers also serve as the clock: at time n, operation n is the next to complete. For example, if a
write spans two consecutive reads, the reads are operations 0 and 1, and the write is operation 2.
The write and the first read begin at time 0, and the second read begins at time 1.

Each value has an integer *code*. For keys with appends, `tokens` maps each code to the elements of
its value.

A *setter* is a write or a compare-and-set. A *consumer* is a completed read or compare-and-set,
which must find one particular value. To find the setters that can serve a consumer, both are
indexed by the *family* of their value. Without appends, each value is its own family, since only
write(3) or cas(x, 3) can serve a read of 3. With appends, write([1]) can also lead to a read of [1,
2], so all values are put into a single family.
"""

import time
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from math import inf
from typing import NamedTuple

from splitbrain.checkers.registers.porcupine.process import (
    APPEND,
    CAS,
    MISMATCHED_CAS,
    PENDING,
    READ,
    WRITE,
    Partition,
)

_ENTRY_BYTES = 250
_LEVEL_BYTES = 700
_ITEM_BYTES = 8
"""Approximate memory of a configuration, of a level of the stack, and of an item of a tuple."""

Content = tuple[int, ...]
"""The tokens of a value, or just its code if nothing is appended."""


class LimitReachedError(Exception):
    """The search was given up. The message is the `reason` of an `Answer`."""


@dataclass(slots=True, kw_only=True)
class Allowance:
    """What the searches of one key may still use."""

    until_s: float
    """The deadline, as a value of `time.monotonic`."""
    memory_bytes: int
    steps: float = inf

    def spend_step(self, used_bytes: int) -> None:
        """Count a step. Raises: LimitReachedError."""
        self.steps -= 1
        if used_bytes > self.memory_bytes:
            raise LimitReachedError("memory")
        if self.steps < 0 or time.monotonic() > self.until_s:
            raise LimitReachedError("time")


class _Configuration(NamedTuple):
    now: int
    """The current time, which is also the number of the first operation that is not placed."""
    waiting: tuple[int, ...]
    """The operations that have begun and are not placed, in ascending order."""
    state: Content


class RegisterSearch:
    """The search for a linearization of one partition.

    completions: how many completions to explain, by default all. Operations that complete later
    count as having an unknown outcome.
    rows: for each operation's number, its index in the lists of the partition.
    checked: the number of completions in the longest prefix that was found linearizable.
    """

    def __init__(
        self,
        partition: Partition,
        tokens: Sequence[Sequence[int]] | None,
        completions: int | None = None,
    ) -> None:
        self._has_appends = APPEND in partition.kind

        def decode(code: int) -> Content:
            return tuple(tokens[code]) if tokens and self._has_appends else (code,)

        returns = [inf if end == PENDING else end for end in partition.return_]
        self.rows = sorted(range(len(returns)), key=returns.__getitem__)
        ends = sorted(end for end in returns if end != inf)[:completions]
        self.completions = len(ends)
        self.checked = 0

        self._initial = decode(partition.initial)
        self._kind = [partition.kind[row] for row in self.rows]
        self._value = [decode(partition.value[row]) for row in self.rows]
        """What each operation wrote, appended or read. For a mismatch, it is the expected value."""
        self._start_time = [bisect_left(ends, partition.call[row]) for row in self.rows]
        """For each operation, the time at which it began: the number of completions before that."""

        self._needed_value: dict[int, Content] = {}
        """The value that a read or a compare-and-set must find."""
        self._starting_at: dict[int, list[int]] = defaultdict(list)
        """For each time, the operations that begin then."""
        self._setters: dict[Content, list[int]] = defaultdict(list)
        """For each family, its setters, sorted by start."""
        self._consumers: dict[Content, list[int]] = defaultdict(list)
        """For each family, its consumers, sorted by start."""
        for number in sorted(range(len(returns)), key=self._start_time.__getitem__):
            self._index_operation(number, decode(partition.expected[self.rows[number]]))

    def _index_operation(self, number: int, expected: Content) -> None:
        """Index an operation by its start, by the value that it sets and by the value it needs."""
        kind = self._kind[number]
        value = self._value[number]
        is_complete = number < self.completions

        # An observer with an unknown outcome neither changes nor reveals anything.
        if kind in (READ, MISMATCHED_CAS) and not is_complete:
            return
        self._starting_at[self._start_time[number]].append(number)
        if kind in (WRITE, CAS):
            self._setters[self._get_family(value)].append(number)
        if kind in (READ, CAS):
            self._needed_value[number] = value if kind == READ else expected
            if is_complete:
                self._consumers[self._get_family(self._needed_value[number])].append(number)

    def _get_family(self, value: Content) -> Content:
        """Return the key under which a value's setters and consumers are indexed."""
        return () if self._has_appends else value

    def find_order(self, allowance: Allowance) -> list[int] | None:
        """Return the rows of a linearization, None if there is none.

        Raises: LimitReachedError.
        """
        # Each level of the stack holds the operations that it placed, and its untried successors.
        start, placed = self._advance(0, self._starting_at[0], self._initial)
        stack = [(placed, self._generate_successors(start))]
        visited = {start}
        visited_bytes = 0
        self.checked = start.now

        while stack and self.checked < self.completions:
            allowance.spend_step(visited_bytes + len(stack) * _LEVEL_BYTES)
            _, successors = stack[-1]
            for reached, placed in successors:
                if reached not in visited:
                    visited.add(reached)
                    items = len(reached.waiting) + len(reached.state)
                    visited_bytes += _ENTRY_BYTES + items * _ITEM_BYTES
                    self.checked = max(self.checked, reached.now)
                    stack.append((placed, self._generate_successors(reached)))
                    break
            else:
                stack.pop()

        if not stack:
            return None
        return [self.rows[number] for placed, _ in stack for number in placed]

    def _advance(
        self, now: int, begun: Sequence[int], state: Content
    ) -> tuple[_Configuration, list[int]]:
        """Let time pass until an update must be placed, and place the observers that fit meanwhile.

        `begun` holds the unplaced operations that have begun by `now`. Returns the configuration
        that is reached, and the observers that were placed.
        """
        waiting = set()
        placed = []
        while now < self.completions:
            for number in begun:
                # A read fits if the state is its value, a `MISMATCHED_CAS` if it is not.
                fitting_kind = READ if self._value[number] == state else MISMATCHED_CAS
                if self._kind[number] == fitting_kind:
                    placed.append(number)
                else:
                    waiting.add(number)

            # Time cannot pass the completion of an operation that is not placed.
            if now in waiting:
                break
            now += 1
            begun = self._starting_at.get(now, ())
        return _Configuration(now, tuple(sorted(waiting)), state), placed

    def _generate_successors(
        self, configuration: _Configuration
    ) -> Iterator[tuple[_Configuration, list[int]]]:
        """Yield the configuration after each update, with the operations that this places."""
        now, waiting, state = configuration
        dependents = self._find_dependents(configuration)
        for number in self._choose_updates(configuration):
            after = self._value[number]
            if self._kind[number] == APPEND:
                after = state + after

            # Skip an update that destroys a value that another operation still needs.
            if all(
                number == dependent or _leads_to(after, self._needed_value[dependent])
                for dependent in dependents
            ):
                rest = [other for other in waiting if other != number]
                reached, observers = self._advance(now, rest, after)
                yield reached, [number, *observers]

    def _choose_updates(self, configuration: _Configuration) -> list[int]:
        """Return the updates that are worth trying, the most urgent first.

        The waiting operations are examined in the order of their completions. An update that can
        run in the current state is chosen. An operation that needs another value is replaced by its
        *suppliers*, the waiting updates that set this value. For example, if the state is 1 and a
        read needs 3, this leads to cas(2, 3), and from there to write(2), which is chosen.
        """
        suppliers = defaultdict(list)
        for number in configuration.waiting:
            if self._kind[number] in (WRITE, CAS):
                suppliers[self._value[number]].append(number)

        # Updates with an unknown outcome are tried only as suppliers of a needed value. But with
        # appends, or with a `MISMATCHED_CAS` in progress, any of them may be needed.
        may_need_any = self._has_appends or any(
            self._kind[other] == MISMATCHED_CAS for other in configuration.waiting
        )
        # Updates of the same kind and value are interchangeable, so only the first is kept.
        first_of_equals: dict[tuple[int, Content], int] = {}
        for urgent in configuration.waiting:
            has_unknown_outcome = urgent >= self.completions
            if has_unknown_outcome and not may_need_any:
                break

            to_examine = [urgent]
            for number in to_examine:  # the list grows as suppliers are appended
                kind = self._kind[number]

                needed = self._needed_value.get(number)
                if needed is not None and needed != configuration.state:
                    to_examine += suppliers.pop(needed, ())
                elif kind != MISMATCHED_CAS:
                    first_of_equals.setdefault((kind, self._value[number]), number)
        return [*first_of_equals.values()]

    def _find_dependents(self, configuration: _Configuration) -> list[int]:
        """Return consumers that can get their value only from the current state.

        Those are the ones for which no unplaced setter of that value begins before they complete.
        Only the consumers in progress and the next one to begin are examined.
        """
        now, waiting, state = configuration
        family = self._get_family(state)
        start_time = self._start_time.__getitem__

        consumers = self._consumers.get(family, [])
        consumers_begun = bisect_right(consumers, now, key=start_time)
        next_consumer = consumers[consumers_begun : consumers_begun + 1]

        setters = self._setters.get(family, [])
        setters_begun = bisect_right(setters, now, key=start_time)
        waiting_setters = [number for number in waiting if self._kind[number] in (WRITE, CAS)]

        dependents = []
        for number in (*waiting, *next_consumer):
            needed = self._needed_value.get(number)
            has_unknown_outcome = number >= self.completions
            if needed is None or has_unknown_outcome or self._get_family(needed) != family:
                continue

            # The number of an operation is also the time of its completion.
            setters_begun_in_time = bisect_right(setters, number, key=start_time)
            available = chain(setters[setters_begun:setters_begun_in_time], waiting_setters)
            if not any(_leads_to(self._value[setter], needed) for setter in available):
                dependents.append(number)
        return dependents


def _leads_to(value: Content, needed: Content) -> bool:
    """Return whether a value is the needed one, or appends can turn it into that."""
    return needed[: len(value)] == value
