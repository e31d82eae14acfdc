"""Shrink the operations of a key that has no linearization (is *illegal*), by delta debugging.

Shrinking must be sound: if the remainder is illegal, the whole history must be too. An *observer*
is an operation that saw a value, and a *setter* one that changed it. An operation that only
observes can always be removed. A setter is removed together with every observer that can have seen
its effect. An observer is also removed once no setter of its value is left, since it would
otherwise seem to have read a value that nobody wrote.

A read or an applied compare-and-set is a *match* (`is_match`): it shows exactly which value was
there. A compare-and-set that was not applied is a *mismatch*: it only rules out its expected value.

For example, these operations run one after another, and the last read is stale:

    write(1), write(2), read 2, write(3), read 1

Removing only write(2) would leave a read of 2 that is wrong for a reason that the real history does
not have. So both go, and write(1), write(3), read 1 is still illegal. Removing write(1) next takes
the read of 1 with it. The remainder is legal, so that step is rejected.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from math import inf

from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.models import KeyedStore, Model, State
from splitbrain.checkers.shared.observations import (
    get_end_index,
    get_observed_value,
    get_written_value,
    is_match,
)
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.util.delta_debugging import reduced

_APPENDS_LIMIT = 300
"""Longer histories with appends are not shrunk, since every read depends on every append."""


def shrink(
    operations: Sequence[Operation], model: Model, initial: Value, budget: Budget
) -> tuple[Operation, ...] | None:
    """Return a small subset of the operations that has no linearization.

    Returns None if even the whole set cannot be refuted within the limits. No single operation can
    be removed from the result, unless the budget ran out.
    """

    def is_illegal(rest: Sequence[Operation]) -> bool:
        return bool(rest) and linearizable(rest, model, initial, budget) is False

    def try_removing(kept: tuple[Operation, ...], dropped: range) -> tuple[Operation, ...] | None:
        removed = dependencies.include_dependents(kept, dropped)
        rest = tuple(operation for number, operation in enumerate(kept) if number not in removed)
        return rest if is_illegal(rest) else None

    kept = tuple(sorted(operations, key=lambda operation: operation.invoke_index))
    has_appends = any(operation.f == "append" for operation in kept)
    if (has_appends and len(kept) > _APPENDS_LIMIT) or not is_illegal(kept):
        return None

    dependencies = _Dependencies(model, has_appends)

    # A mismatch may have seen many writes, which hinders shrinking. Remove all mismatches at once
    # if the violation does not need them. Writes stay, since `is_match` is true for them too.
    without_mismatches = tuple(operation for operation in kept if is_match(operation))
    if len(without_mismatches) < len(kept) and is_illegal(without_mismatches):
        kept = without_mismatches
    return reduced(kept, try_removing, lambda: budget.left > 0)


@dataclass(frozen=True, slots=True)
class _Observers:
    """The observers among some operations, as indexes."""

    by_value: dict[State, list[int]]
    """The matches, by the value that they saw."""
    inexact: list[int]
    """Those that can have seen setters of many values: mismatches, or all if there are appends."""


@dataclass(frozen=True, slots=True)
class _Dependencies:
    """Determines which operations can have seen the effect of others."""

    model: Model
    has_appends: bool

    def include_dependents(self, kept: Sequence[Operation], dropped: Iterable[int]) -> set[int]:
        """Return the indexes of the operations that must be removed together with these.

        `dropped` has indexes in `kept`, and the result includes them. A compare-and-set is both an
        observer and a setter, so removing it can affect others. The loop runs until no more follow.
        """
        removed = set(dropped)
        observers = self._group_observers(kept)
        while True:
            dependents = self._find_orphaned_observers(kept, removed)
            dependents |= self._find_observers_of_removed(kept, removed, observers)
            if not dependents:
                return removed
            removed |= dependents

    def _group_observers(self, kept: Sequence[Operation]) -> _Observers:
        observers = _Observers(by_value=defaultdict(list), inexact=[])
        for index, operation in enumerate(kept):
            if operation.f not in ("read", "cas"):
                continue
            if is_match(operation) and not self.has_appends:
                observers.by_value[self.model.state_of(get_observed_value(operation))].append(index)
            else:
                observers.inexact.append(index)
        return observers

    def _find_observers_of_removed(
        self, kept: Sequence[Operation], removed: set[int], observers: _Observers
    ) -> set[int]:
        """Return the remaining observers that can have seen the effect of a removed setter."""
        find_overwrite_time = _index_overwrites(kept, removed)
        dependents = set()
        for setter_index in removed:
            setter = kept[setter_index]
            if setter.f == "read" or not setter.applied:
                continue

            candidates = observers.inexact
            if not self.has_appends:
                candidates = (
                    observers.by_value[self.model.state_of(get_written_value(setter))] + candidates
                )

            overwritten_at = find_overwrite_time(setter)
            for observer_index in candidates:
                if observer_index in removed:
                    continue
                observer = kept[observer_index]
                ran_while_present = (
                    get_end_index(observer) > setter.invoke_index
                    and observer.invoke_index < overwritten_at
                )
                if ran_while_present and self._may_have_seen(setter, observer):
                    dependents.add(observer_index)
        return dependents

    def _find_orphaned_observers(self, kept: Sequence[Operation], removed: set[int]) -> set[int]:
        """Return the remaining observers of a value whose earlier writers would all be removed."""
        if self.has_appends:
            return set()
        writers: dict[State, list[int]] = defaultdict(list)
        for number, operation in enumerate(kept):
            if operation.f in ("write", "cas") and operation.applied:
                writers[self.model.state_of(get_written_value(operation))].append(number)

        orphans = set()
        for number, operation in enumerate(kept):
            if number not in removed and operation.f != "write" and is_match(operation):
                value_writers = writers[self.model.state_of(get_observed_value(operation))]
                earlier = [
                    index
                    for index in value_writers
                    if kept[index].invoke_index < get_end_index(operation)
                ]
                if earlier and removed.issuperset(earlier):
                    orphans.add(number)
        return orphans

    def _may_have_seen(self, setter: Operation, observer: Operation) -> bool:
        """Return whether the observer's outcome fits the state that the setter left."""
        if not self.has_appends:
            state = self.model.state_of(get_written_value(setter))
            is_same_value = state == self.model.state_of(get_observed_value(observer))
            return is_same_value if is_match(observer) else not is_same_value

        # With appends, assume that the observer saw the setter, unless it is a read that lacks the
        # appended element.
        if setter.f != "append" or observer.f != "read":
            return True
        assert isinstance(self.model, KeyedStore)
        return self.model.may_contain(observer.result, setter.argument)


def _index_overwrites(kept: Sequence[Operation], removed: set[int]) -> Callable[[Operation], float]:
    """Return a function that says when a setter's effect was certainly overwritten by the rest.

    That is the earliest end among the remaining acknowledged setters that began after the setter
    had ended, or infinity if there is none.
    """
    remaining = [
        operation
        for number, operation in enumerate(kept)
        if number not in removed
        and operation.f in ("write", "cas")
        and operation.applied
        and operation.outcome is Outcome.OK
        and operation.complete_index is not None
    ]

    # earliest_end[n] is the earliest end among the last n remaining setters.
    invoked = [operation.invoke_index for operation in remaining]
    earliest_end = [inf]
    for operation in reversed(remaining):
        earliest_end.append(min(earliest_end[-1], get_end_index(operation)))

    def find_overwrite_time(setter: Operation) -> float:
        later_setters = len(invoked) - bisect_right(invoked, get_end_index(setter))
        return earliest_end[later_setters]

    return find_overwrite_time
