"""What the changes of one key allow as its final state, whatever their order was.

Each class is told all changes of a key that may have taken effect, and then judges what was read.
"""

from abc import ABC, abstractmethod
from typing import NamedTuple

from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical


class Mismatch(NamedTuple):
    """Why a value cannot be the final state of a key."""

    anomaly: str
    """The name of the anomaly to report if no node has the right state."""
    text: str
    change: Operation | None = None
    """An acknowledged change that the value lacks."""


class AllowedStates(ABC):
    """The final states of one key. initial: its value before the first change."""

    def __init__(self, initial: Value) -> None:
        self.initial = initial

    @abstractmethod
    def add_change(self, operation: Operation, argument: Value) -> None:
        """Note a change that was acknowledged, or whose outcome is unknown."""

    @abstractmethod
    def find_mismatch(self, value: Value) -> Mismatch | None:
        """Return why a value is not allowed, or None if it is."""

    @abstractmethod
    def are_conflicting(self, first: Value, second: Value) -> bool:
        """Return whether two values cannot both be final, even if each is allowed or excused."""


class CollectionStates(AllowedStates):
    """A list or a set has every acknowledged element that nobody has tried to remove."""

    def __init__(self, initial: Value) -> None:
        super().__init__(initial)
        self._required: dict[str, Operation] = {}
        self._removed: set[str] = set()

    def add_change(self, operation: Operation, argument: Value) -> None:
        if operation.f == "remove":
            self._removed.add(canonical(argument))
        elif operation.took_effect:
            self._required[canonical(argument)] = operation

    def find_mismatch(self, value: Value) -> Mismatch | None:
        missing = self._find_missing(value)
        if not missing:
            return None
        text = f"lacks the acknowledged element {missing[0]}"
        return Mismatch("lost-write", text, self._required[missing[0]])

    def are_conflicting(self, first: Value, second: Value) -> bool:
        return first != second and self._find_missing(first) != self._find_missing(second)

    def _find_missing(self, value: Value) -> list[str]:
        if not isinstance(value, list | None):
            return []  # the workload's checker reports the wrong type

        present = set()
        for item in value or ():
            present.add(canonical(item))
            if isinstance(item, list):  # it may be one of several concurrent versions of a cart
                present.update(map(canonical, item))
        allowed = present | self._removed
        return [element for element in self._required if element not in allowed]


class ListStates(CollectionStates):
    """A list also has its acknowledged elements in the same order at all nodes."""

    def are_conflicting(self, first: Value, second: Value) -> bool:
        if not isinstance(first, list) or not isinstance(second, list) or first == second:
            return super().are_conflicting(first, second)
        return self._select_required(first) != self._select_required(second)

    def _select_required(self, items: list[Value]) -> list[str]:
        return [element for element in map(canonical, items) if element in self._required]


class CounterStates(AllowedStates):
    """A counter has the sum of all acknowledged changes, and of any of the unknown ones."""

    def __init__(self, initial: Value) -> None:
        super().__init__(initial)
        self._lowest = initial if isinstance(initial, int) else 0
        self._highest = self._lowest
        self._has_only_integers = isinstance(initial, int | None)

    def add_change(self, operation: Operation, argument: Value) -> None:
        if not isinstance(argument, int):
            self._has_only_integers = False  # floats round, so their sum depends on the order
            return

        # An acknowledged change moves both bounds. One of unknown outcome only widens the range.
        if operation.took_effect or argument < 0:
            self._lowest += argument
        if operation.took_effect or argument > 0:
            self._highest += argument

    def find_mismatch(self, value: Value) -> Mismatch | None:
        count = self._get_count(value)
        if count is None or self._lowest <= count <= self._highest:
            return None
        text = f"is {shown(value)}, while its changes allow {self._lowest} to {self._highest}"
        return Mismatch("out-of-bounds", text)

    def are_conflicting(self, first: Value, second: Value) -> bool:
        one, other = self._get_count(first), self._get_count(second)
        # Changes of unknown outcome may take effect between the two reads.
        unknown_amount = self._highest - self._lowest
        return one is not None and other is not None and abs(one - other) > unknown_amount

    def _get_count(self, value: Value) -> float | None:
        """Return the number that a value stands for, or None if it cannot be judged."""
        count = (self.initial or 0) if value is None else value
        return count if self._has_only_integers and isinstance(count, int | float) else None


class RegisterStates(AllowedStates):
    """A register may end with the value of any write that may have taken effect.

    All nodes must have the same value, unless one has the value of a write of unknown outcome.
    """

    def __init__(self, initial: Value) -> None:
        super().__init__(initial)
        self._acknowledged: dict[str, Operation] = {}
        self._unknown: set[str] = set()

    def add_change(self, operation: Operation, argument: Value) -> None:
        if operation.took_effect:
            self._acknowledged[canonical(argument)] = operation
        else:
            self._unknown.add(canonical(argument))

    def find_mismatch(self, value: Value) -> Mismatch | None:
        canonical_value = canonical(value)
        if canonical_value in self._acknowledged or canonical_value in self._unknown:
            return None
        if value is not None and canonical_value != canonical(self.initial):
            return Mismatch("thin-air-read", f"is {shown(value)}, which no committed write had")

        # The register still has its initial value, which is right only if no write succeeded.
        if not self._acknowledged:
            return None
        last_write = next(reversed(self._acknowledged.values()))
        return Mismatch("lost-write", "is empty, although a write was acknowledged", last_write)

    def are_conflicting(self, first: Value, second: Value) -> bool:
        # A write of unknown outcome may take effect between the two reads.
        values = {canonical(first), canonical(second)}
        return len(values) > 1 and self._unknown.isdisjoint(values)
