"""Search for a linearization of one object, with any specification.

This is the depth-first search of Wing and Gong 1993, with Lowe's cache (2017). It builds an order
by *placing* one operation after another. A *configuration* is the set of operations placed so far,
together with the state of the object, and none is visited twice. Completed operations are tried
before those with an unknown outcome, which are placed only if they change the state.

The search can be interrupted and resumed, so that hard keys do not delay easy ones.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from splitbrain.checkers.registers.models import Model, State
from splitbrain.checkers.shared.observations import get_end_index
from splitbrain.core.errors import CheckerError
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.user_code.tracebacks import located_error

_CONFIGURATION_BYTES = 400
"""Approximate memory of a configuration."""

_STATES_TRIED = 100
"""The most states, and the most operations, that `allows` combines."""

Configuration = tuple[int, int, int, int]
"""A node of the search: (base, beyond, unknown, state). It is a plain tuple for speed.

base: how many completed operations, from the first on, are placed without a gap.
beyond: a bit mask. Bit i is set if completed operation `base + i` is placed.
unknown: a bit mask. Bit i is set if `uncertain[i]`, whose outcome is unknown, is placed.
state: the number of the object's state.

For example, if completed operations 0, 1 and 3 are placed, `base` is 2 and `beyond` is 0b10.
"""

_IMPOSSIBLE = -1
"""Stands for the state after an operation that the specification does not allow."""


Step = Callable[[Any, Operation], Any]
"""Returns the state after an operation, as `Specification.step` does."""


@dataclass(slots=True)
class Budget:
    """Number of configurations that may still be visited, shared by several searches."""

    left: int


def linearizable(
    operations: Sequence[Operation], model: Model, initial: Value, budget: Budget
) -> bool | None:
    """Return whether these operations have a linearization; None if the budget runs out."""
    search = LinearizationSearch(operations, model.step, model.state_of(initial))
    answer = search.run(budget.left)
    budget.left -= search.visited
    return answer


class LinearizationSearch:
    """The search for one object. Failed operations did not happen.

    completed: operations that took effect, by invocation.
    uncertain: operations that may have taken effect.
    step, initial: as in `Specification`.
    checked: the search's best progress. Some legal order contains the `checked` operations that
        completed first.
    blocked: the index in `completed` of the next operation to complete after those. If the search
        fails, this is the operation that it could not place. It is -1 before the search starts.
    visited: number of configurations that were expanded.
    """

    def __init__(self, operations: Sequence[Operation], step: Step, initial: State) -> None:
        ordered = sorted(operations, key=lambda operation: operation.invoke_index)
        self.completed = [operation for operation in ordered if _is_done(operation)]
        self.uncertain = [
            operation
            for operation in ordered
            if operation.outcome is not Outcome.FAIL and not _is_done(operation)
        ]
        self.checked = 0
        self.blocked = -1
        self.visited = 0

        self._step = step
        self._end = [get_end_index(operation) for operation in self.completed]
        self._sorted_ends = sorted(self._end)
        self._blocked_states: set[int] = set()

        # States are numbered, and the result of each operation in each state is cached.
        self._state_numbers: dict[State, int] = {}
        self._states: list[State] = []
        self._step_cache: dict[tuple[int, int], int] = {}
        self._allowed: set[str] = set()
        """The names of the operations that the specification has accepted at least once."""

        start = 0, 0, 0, self._intern_state(initial)
        self._parents: dict[Configuration, Configuration | None] = {start: None}
        """Each configuration that was reached, with its predecessor."""
        self._furthest = start
        self._stack: list[Configuration] = [start]

    @property
    def memory_bytes(self) -> int:
        return (len(self._parents) + len(self._step_cache)) * _CONFIGURATION_BYTES

    @property
    def states(self) -> list[State]:
        """The states in which the blocked operation may have found the object."""
        return [self._states[number] for number in sorted(self._blocked_states)]

    def run(self, configurations: int) -> bool | None:
        """Visit some configurations; return whether a linearization exists, None while unknown.

        Raises: CheckerError if the specification fails.
        """
        for _ in range(configurations):
            if not self._stack:
                return False
            configuration = self._stack.pop()
            base, _, _, _ = configuration
            if base == len(self.completed):
                self.checked = len(self.completed)
                return True
            self.visited += 1
            self._expand(configuration)
        return None if self._stack else False

    def longest_order(self) -> list[Operation]:
        """Return the most operations that can come before the blocked one, in a legal order."""
        order = []
        after = self._furthest
        while (before := self._parents[after]) is not None:
            order.append(self._find_placed_operation(before, after))
            after = before
        return order[::-1]

    def _find_placed_operation(self, before: Configuration, after: Configuration) -> Operation:
        """Return the operation of the one bit in which two consecutive configurations differ."""
        _, _, unknown_before, _ = before
        _, _, unknown_after, _ = after
        if uncertain_bit := unknown_after ^ unknown_before:
            return self.uncertain[uncertain_bit.bit_length() - 1]
        completed_bit = _mask_placed(after) ^ _mask_placed(before)
        return self.completed[completed_bit.bit_length() - 1]

    def forget(self) -> None:
        """Release what only the search needed."""
        self._parents.clear()
        self._step_cache.clear()
        self._stack.clear()

    def _expand(self, configuration: Configuration) -> None:
        """Place each operation that can come next. The one that ends first is tried first."""
        base, beyond, unknown, state = configuration
        candidates, first_to_end = self._find_candidates(base, beyond)
        self._record_progress(first_to_end, configuration)

        # Push the operations with an unknown outcome first, so that they are tried last.
        for number, operation in enumerate(self.uncertain):
            if operation.invoke_index > self._end[first_to_end]:
                break
            is_placed = (unknown >> number) & 1
            if not is_placed:
                after = self._apply(len(self.completed) + number, operation, state)
                if after not in (_IMPOSSIBLE, state):
                    self._push((base, beyond, unknown | (1 << number), after), configuration)

        for number in sorted(candidates, key=self._end.__getitem__, reverse=True):
            after = self._apply(number, self.completed[number], state)
            if after != _IMPOSSIBLE:
                # Set the operation's bit, and move `base` up to the first bit that is not set.
                placed = beyond | (1 << (number - base))
                lowest_unset_bit = ~placed & (placed + 1)
                skipped = lowest_unset_bit.bit_length() - 1
                self._push((base + skipped, placed >> skipped, unknown, after), configuration)

    def _find_candidates(self, base: int, beyond: int) -> tuple[list[int], int]:
        """Return the completed operations that may be placed next, and which of them ends first.

        An operation may come next only if no other unplaced operation ended before it began.
        """
        candidates = []
        first_to_end = base
        number = base
        while (
            number < len(self.completed)
            and self.completed[number].invoke_index < self._end[first_to_end]
        ):
            is_placed = (beyond >> (number - base)) & 1
            if not is_placed:
                candidates.append(number)
                if self._end[number] < self._end[first_to_end]:
                    first_to_end = number
            number += 1
        return candidates, first_to_end

    def _record_progress(self, first_to_end: int, configuration: Configuration) -> None:
        """Remember the configuration that got furthest, for explaining a failed search.

        `first_to_end` is the unplaced operation that ends first. All operations that end before it
        are placed, and their count measures the progress.
        """
        checked = bisect_left(self._sorted_ends, self._end[first_to_end])
        _, _, _, state = configuration
        if checked > self.checked or self.blocked < 0:
            self.checked = checked
            self.blocked = first_to_end
            self._blocked_states = {state}
            self._furthest = configuration
        elif checked == self.checked:
            self._blocked_states.add(state)
            self._furthest = max(self._furthest, configuration, key=_count_placed)

    def _push(self, configuration: Configuration, before: Configuration) -> None:
        if configuration not in self._parents:
            self._parents[configuration] = before
            self._stack.append(configuration)

    def _apply(self, number: int, operation: Operation, state: int) -> int:
        """Return the number of the state after an operation, or `_IMPOSSIBLE`.

        `number` identifies the operation in the cache. Uncertain ones follow the completed ones.
        """
        cache_key = number, state
        if cache_key not in self._step_cache:
            try:
                after = self._step(self._states[state], operation)
            except CheckerError:
                raise
            except Exception as error:
                raise CheckerError(
                    self._describe_failure(operation, state, located_error(error))
                ) from error
            try:
                self._step_cache[cache_key] = (
                    _IMPOSSIBLE if after is None else self._intern_state(after)
                )
            except TypeError as error:
                why = f"it gave {after!r}, which cannot be hashed: make states of tuples, not lists"
                raise CheckerError(self._describe_failure(operation, state, why)) from error
            if after is not None:
                self._allowed.add(operation.f)
        return self._step_cache[cache_key]

    def _describe_failure(self, operation: Operation, state: int, why: str) -> str:
        return (
            f"the model failed at operation {operation.invoke_index} ({operation.f}) in the state "
            f"{self._states[state]!r}: {why}"
        )

    def allows(self, f: str) -> bool:
        """Return whether an operation of this name is possible in some state that was reached.

        This tells an operation that the model does not know from one that had a wrong result. If
        the search never placed such an operation, some are tried again with an unknown outcome, so
        that their results do not matter.
        """
        if f in self._allowed:
            return True
        tried = [
            replace(original, outcome=Outcome.INFO)
            for original in self.completed
            if original.f == f
        ]
        try:
            return any(
                self._step(state, operation) is not None
                for state in self._states[:_STATES_TRIED]
                for operation in tried[:_STATES_TRIED]
            )
        except Exception:  # noqa: BLE001 - a model that raises does not support the operation
            return False

    def _intern_state(self, state: State) -> int:
        if state not in self._state_numbers:
            self._state_numbers[state] = len(self._states)
            self._states.append(state)
        return self._state_numbers[state]


def _mask_placed(configuration: Configuration) -> int:
    """Return a bit for each completed operation that is placed."""
    base, beyond, _, _ = configuration
    bits_below_base = (1 << base) - 1
    return (beyond << base) | bits_below_base


def _count_placed(configuration: Configuration) -> int:
    base, beyond, _, _ = configuration
    return base + beyond.bit_count()


def _is_done(operation: Operation) -> bool:
    return operation.outcome is Outcome.OK and operation.complete_index is not None
