"""Shared by the tests of checkers: no crashes, and linearizability by brute force."""

import sys
from collections.abc import Callable, Sequence
from itertools import combinations, permutations
from pathlib import Path
from typing import Any

import pytest

from splitbrain.checkers.shared import compose
from splitbrain.core.operation import Operation, Outcome
from splitbrain.user_code.tracebacks import located_error, own_frames

sys.path.insert(0, str(Path(__file__).parent))  # for the modules in this directory


@pytest.fixture(autouse=True)
def _crashes_fail(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fail the test in which a built-in checker crashes.

    Users get an unknown verdict then, which a comparison with a brute force would accept.
    """

    def located(error: BaseException) -> str:
        if not any(Path(__file__).parent in Path(at.filename).parents for at in own_frames(error)):
            pytest.fail(f"a built-in checker crashed: {located_error(error)}")
        return located_error(error)

    monkeypatch.setattr(compose, "located_error", located)


@pytest.fixture(scope="session")
def explained() -> Callable[[Sequence[Operation], Any], bool]:
    """Return whether some order explains operations from an initial value, by brute force."""
    return _explained


# A history is linearizable if, for some choice of which operations with an unknown outcome took
# effect, there is an order of all that did in which each operation returns what a sequential object
# returns, and no operation precedes one that had ended before it began. This shares no code with
# the checkers.


def _explained(operations: Sequence[Operation], initial: Any) -> bool:
    """Try every choice and every order."""
    known = [o for o in operations if o.outcome is Outcome.OK]
    unknown = [o for o in operations if o.outcome is Outcome.INFO]
    return any(
        _keeps_real_time(order) and _replays(order, initial)
        for count in range(len(unknown) + 1)
        for chosen in combinations(unknown, count)
        for order in permutations([*known, *chosen])
    )


def _keeps_real_time(order: Sequence[Operation]) -> bool:
    return not any(
        later.outcome is Outcome.OK
        and later.complete_index is not None
        and later.complete_index < earlier.invoke_index
        for index, earlier in enumerate(order)
        for later in order[index + 1 :]
    )


def _replays(order: Sequence[Operation], initial: Any) -> bool:
    now = initial
    for o in order:
        if not o.applied and o.outcome is Outcome.OK and o.f != "cas":
            continue  # refused: it has no effect
        if o.f == "read":
            if o.outcome is Outcome.OK and o.result != now:
                return False
        elif o.f == "write":
            now = o.argument
        elif o.f == "append":
            now = _longer(now, o.argument)
        else:
            old, new = o.argument
            if o.applied != (old == now):
                return False
            now = new if o.applied else now
    return True


def _longer(now: Any, item: Any) -> Any:
    """Append a string to a string, or an element to a list."""
    return (now or "") + item if isinstance(item, str) else [*(now or []), item]
