"""Linearizability by its definition: some order explains all operations.

As slow as it comes, and shares no code with what it tests.
"""

from collections.abc import Callable, Hashable, Sequence

from splitbrain.core.operation import Operation, Outcome

type Step[S] = Callable[[S, Operation], S | None]
"""Returns the state after an operation, None if the operation cannot have returned its result.

The result of an operation with an unknown outcome must not be used.
"""


def has_order[S: Hashable](operations: Sequence[Operation], state: S, step: Step[S]) -> bool:
    """Return whether some order of the operations of one key explains them.

    Failed and refused operations have no effect; unknown ones may have taken effect or not.
    """
    alive = [o for o in operations if o.may_take_effect]
    tried: set[tuple[frozenset[int], S]] = set()

    def goes_on(left: frozenset[int], now: S) -> bool:
        if all(alive[at].outcome is Outcome.INFO for at in left):
            return True
        if (left, now) in tried:
            return False
        tried.add((left, now))
        first_end = min(
            alive[at].complete_index or 0 for at in left if alive[at].outcome is Outcome.OK
        )
        for at in left:
            if alive[at].invoke_index < first_end:
                after = step(now, alive[at])
                if after is not None and goes_on(left - {at}, after):
                    return True
        return False

    return goes_on(frozenset(range(len(alive))), state)
