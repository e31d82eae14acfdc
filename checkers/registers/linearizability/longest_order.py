"""The longest legal order of operations that have no linearization, with its states.

If a violation has no more specific name, such as a stale read, the user has to work out why no
order of the operations is legal. To help with that, the report shows the legal order that gets
furthest, and the state of the object after it. The *blocked* operation is the one that would have
to come next, but is impossible in that state.
"""

from collections.abc import Callable, Iterable, Sequence

from splitbrain.checkers.registers.linearizability.linearization_search import (
    LinearizationSearch,
    Step,
)
from splitbrain.checkers.registers.models import KeyedStore, Model, State
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import LegalOrder, OrderStep

STEPS_KEPT = 10
STATE_LENGTH = 60
_MAX_CONFIGURATIONS = 20_000


def replay_order(
    order: Iterable[Operation],
    blocked: Operation,
    step: Step,
    initial: State,
    format_state: Callable[[State], str] = repr,
) -> LegalOrder | None:
    """Return the last steps of an order with their states; None if `blocked` can follow after all.

    An operation that the model refuses is left out: its outcome is unknown, and it had no effect.
    """
    applied: list[Operation] = []
    states = [initial]
    for operation in order:
        if (after := step(states[-1], operation)) is not None:
            applied.append(operation)
            states.append(after)
    if blocked in applied or step(states[-1], blocked) is not None:
        return None

    omitted_count = max(0, len(applied) - STEPS_KEPT)
    state_before, *states_after = (
        _shorten_state(format_state(state)) for state in states[omitted_count:]
    )
    steps = tuple(map(OrderStep, applied[omitted_count:], states_after, strict=False))
    return LegalOrder(earlier=omitted_count, state=state_before, steps=steps, blocked=blocked)


def replay_on_register(
    order: Iterable[Operation], blocked: Operation, model: Model, initial: Value
) -> LegalOrder | None:
    """Replay an order on a register, and show its states as values."""

    def format_state(state: State) -> str:
        if not isinstance(state, tuple):
            return str(state)
        # A tuple holds either the pieces of a text or the elements of a list.
        is_text = isinstance(model, KeyedStore) and model.text
        return canonical("".join(state)) if is_text else f"[{','.join(state)}]"

    return replay_order(order, blocked, model.step, model.state_of(initial), format_state)


def find_longest_order(
    operations: Sequence[Operation], model: Model, initial: Value
) -> LegalOrder | None:
    """Return the longest legal order of a few operations; None if all of them have an order."""
    search = LinearizationSearch(operations, model.step, model.state_of(initial))
    # `run` returns True if a linearization exists, and None if it reaches the limit undecided.
    if search.run(_MAX_CONFIGURATIONS) is not False:
        return None
    return replay_on_register(
        search.longest_order(), search.completed[search.blocked], model, initial
    )


def _shorten_state(state: str) -> str:
    """Shorten a state at its beginning, since lists and queues change at their end."""
    return state if len(state) <= STATE_LENGTH else f"...{state[-STATE_LENGTH:]}"
