"""Small random histories of registers whose operations overlap, with versions, nodes and times."""

from collections.abc import Iterator, Sequence
from itertools import count
from math import inf
from random import Random
from typing import Any

from scaling import scaled

from splitbrain.core.operation import Operation, Outcome

WITH_CAS = ("read", "read", "write", "cas")
PLAIN = ("read", "write")


def histories(
    examples: int,
    size: int = 12,
    functions: Sequence[str] = WITH_CAS,
    keys: int = 3,
    **options: Any,
) -> Iterator[list[Operation]]:
    """Yield histories of up to `size` operations. The options are those of `_generate`."""
    for seed in range(scaled(examples)):
        rng = Random(seed)
        spans = _draw_spans(rng, rng.randint(size // 2, size))
        rows = _generate(rng, spans, functions, rng.randint(1, keys), **options)
        yield sorted(rows, key=begin)


def _draw_spans(rng: Random, size: int) -> list[tuple[int, int, int]]:
    """Return (session, start, end) in an order that agrees with real time. No index is unused."""
    sessions = rng.randint(1, 4)
    running: dict[int, int] = {}
    spans = []
    for index in count(rng.choice([0, 0, 301])):
        if len(spans) == size:
            break
        may_begin = len(spans) + len(running) < size
        session = rng.choice(range(sessions) if may_begin else [*running])
        if session in running:
            spans.append((session, running.pop(session), index))
        else:
            running[session] = index
    return sorted(spans, key=lambda span: rng.uniform(*span[1:]))


def _generate(
    rng: Random,
    spans: Sequence[tuple[int, int, int]],
    functions: Sequence[str],
    keys: int,
    *,
    is_unique: bool = True,
    stale: Sequence[float] = (0, 0.2, 0.5),
    wild: Sequence[float] = (0, 0, 0.2),
) -> Iterator[Operation]:
    """Run a store. stale, wild: how often it may find an old value, or any value at all."""
    stale_share, wild_share = rng.choice(stale), rng.choice(wild)
    outcomes = [Outcome.OK] * 9 + [Outcome.INFO] * rng.choice([0, 2, 4]) + [Outcome.FAIL]
    nodes = rng.choice([[None], ["n1", "n2"], ["n1", "n2", "n3", None]])
    stored: list[list[Any]] = [[None] for _ in range(keys)]
    version = 0
    for number, (session, start, end) in enumerate(spans):
        key, f, outcome = rng.randrange(keys), rng.choice(functions), rng.choice(outcomes)
        found = rng.choice(stored[key]) if rng.random() < stale_share else stored[key][-1]
        if rng.random() < wild_share:
            found = rng.randrange(len(spans))
        new = number if is_unique else rng.randrange(3)
        applied = outcome is not Outcome.OK or rng.random() < (0.75 if f == "cas" else 0.95)
        expected = found if applied else rng.choice(stored[key])
        if f != "read" and applied and outcome is not Outcome.FAIL:
            stored[key].append(new)
            version += 1
        yield Operation(
            process=number,
            session=session,
            f=f,
            key=key,
            outcome=outcome,
            invoke_index=start,
            complete_index=end,
            argument={"read": None, "write": new, "cas": [expected, new]}[f],
            result=found if f == "read" and outcome is Outcome.OK else None,
            applied=applied,
            version=version if outcome is Outcome.OK else None,
            node=rng.choice(nodes),
            start_ns=1_000_000 * (start + 1),
            end_ns=1_000_000 * (end + 1),
        )


def begin(operation: Operation) -> int:
    return operation.invoke_index


def end(operation: Operation) -> float:
    """Return when an operation ended. One of unknown outcome never does."""
    return inf if operation.outcome is Outcome.INFO else operation.complete_index or 0


def seen(operation: Operation) -> Any:
    """Return the value that a read returned or a compare-and-set expected."""
    return operation.result if operation.f == "read" else operation.argument[0]


def written(operation: Operation) -> Any:
    return operation.argument if operation.f == "write" else operation.argument[1]


def is_setter(operation: Operation) -> bool:
    """Return whether an operation may have written a value."""
    return operation.f != "read" and operation.may_take_effect


def of_key(operations: Sequence[Operation], key: Any) -> list[Operation]:
    return [operation for operation in operations if operation.key == key]


def one_by_one(*steps: tuple[str, Any], key: Any = None, first: int = 0) -> list[Operation]:
    """Return successful operations without overlap, each from its name and its value."""
    return [
        Operation(
            process=number,
            session=number,
            f=f,
            key=key,
            outcome=Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
            argument=None if f == "read" else value,
            result=value if f == "read" else None,
        )
        for number, (f, value) in enumerate(steps, first)
    ]


def on_many_keys(keys: int, *steps: tuple[str, Any]) -> list[Operation]:
    """Return the same operations on one key after another."""
    return [it for key in range(keys) for it in one_by_one(*steps, key=key, first=key * len(steps))]
