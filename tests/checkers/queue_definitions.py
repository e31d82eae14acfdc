"""Definition of queues by brute force: every order of a few operations is tried."""

from collections.abc import Sequence
from random import Random
from typing import Any

from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import same

Step = tuple[int, int, str, Any]
"""Begin, end (a large number if there is none), the operation, and its result."""

NEVER = 10**9

VALUES = [1, 1.0, True, [1], "1", 2**70, 0.5, {"a": None}, [], "", 7, 8]
"""Distinct values to enqueue."""


def steps_of(operation: Operation) -> list[tuple[bool, list[Step]]]:
    """Return the steps of an operation, and whether they certainly took effect."""
    begin = operation.invoke_index
    known = operation.outcome is Outcome.OK
    end = operation.complete_index if known else NEVER
    assert end is not None
    if operation.outcome is Outcome.FAIL or (operation.f == "enqueue" and not operation.applied):
        return []
    if operation.f == "enqueue":
        return [(known, [(begin, end, "put", operation.argument)])]
    if not known:
        return [(False, [(begin, end, "take", ...)])] * (3 if operation.f == "drain" else 1)
    if operation.f == "dequeue":
        return [(True, [(begin, end, "take", operation.result if operation.applied else None)])]
    taken = [(begin, end, "take", item) for item in operation.result]
    return [(True, [*taken, (begin, end, "take", None)])]


def is_fifo(operations: Sequence[Operation]) -> bool:
    """Return whether some order explains operations on one queue."""
    threads = [thread for item in operations for thread in steps_of(item)]
    return _explained([sure for sure, _ in threads], [steps for _, steps in threads], [])


def _explained(sure: list[bool], threads: list[list[Step]], queue: list[Any]) -> bool:
    """Try each step that may come first, followed by all others."""
    due = [steps[0] for must, steps in zip(sure, threads, strict=True) if must and steps]
    if not due:
        return True
    soonest = min(end for _, end, _, _ in due)
    for index, steps in enumerate(threads):
        if not steps or steps[0][0] > soonest:
            continue
        _, _, what, value = steps[0]
        if what == "put":
            after = [*queue, value]
        elif value is ...:
            after = queue[1:]
        elif bool(queue) is (value is None) or (queue and not same(queue[0], value)):
            continue
        else:
            after = queue[1:]
        if _explained(sure, [*threads[:index], steps[1:], *threads[index + 1 :]], after):
            return True
    return False


def histories(
    rng: Random, keys: int, *, drains: bool = True, repeated: bool = False
) -> list[list[Operation]]:
    """Return histories of several queues, one per key. repeated: values may be enqueued twice."""
    return [_history(rng, key, drains=drains, repeated=repeated) for key in range(keys)]


def _history(rng: Random, key: int, *, drains: bool, repeated: bool) -> list[Operation]:
    """Return a few random, overlapping operations on a mostly correct queue."""
    values = VALUES[:2] * 4 if repeated else rng.sample(VALUES, len(VALUES))
    count = rng.randint(1, 7)
    positions = rng.sample(range(2 * count), 2 * count)
    spans = [sorted(positions[2 * i : 2 * i + 2]) for i in range(count)]
    lies = rng.random() < 0.5
    queue: list[Any] = []
    rows = []
    for number, (begin, end) in enumerate(sorted(spans, key=sum)):
        f = rng.choice(["enqueue"] * 4 + ["dequeue"] * 4 + ["drain"] * drains)
        outcome = rng.choice([Outcome.OK] * 6 + [Outcome.INFO, Outcome.FAIL])
        is_odd = lies and rng.random() < 0.4
        happens = outcome is Outcome.OK or (outcome is Outcome.INFO and rng.random() < 0.6)
        argument: Any = None
        result: Any = None
        applied = True
        if f == "enqueue":
            argument = values[number]
            applied = outcome is not Outcome.OK or rng.random() < 0.9
            if applied and happens and not (is_odd and rng.random() < 0.5):
                queue.insert(0 if is_odd else len(queue), argument)
        elif f == "dequeue":
            if happens and queue:
                result = queue.pop(rng.randrange(len(queue)) if is_odd else 0)
            if is_odd and rng.random() < 0.3:
                result = rng.choice([None, *values[:3]])
            applied = outcome is not Outcome.OK or result is not None
        else:
            result = list(queue)
            if happens:
                queue.clear()
            if is_odd:
                result = rng.sample(result, rng.randint(0, len(result)))
        rows.append(
            Operation(
                process=100 * key + number,
                session=100 * key + number,
                key=key,
                f=f,
                outcome=outcome,
                invoke_index=100 * key + begin,
                complete_index=None if outcome is Outcome.INFO else 100 * key + end,
                argument=argument,
                result=result if outcome is Outcome.OK else None,
                applied=applied,
            )
        )
    return rows
