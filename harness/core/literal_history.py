"""Short histories written by hand, for the unit tests of checkers."""

import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from splitbrain.core.errors import UsageError
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome, tidy_word
from splitbrain.core.value import require_value


@dataclass(frozen=True, slots=True)
class LiteralOperation:
    """What `op` returns: an operation that has no place in a history yet."""

    operation: Operation
    process: int | None
    during: tuple[float, float] | None


def op(
    f: str,
    key: object = None,
    argument: object = None,
    *,
    result: object = None,
    outcome: Literal["ok", "fail", "info"] | Outcome = "ok",
    applied: bool = True,
    version: int | None = None,
    node: str | None = None,
    process: int | None = None,
    during: tuple[float, float] | None = None,
) -> LiteralOperation:
    """Describe an operation for `judge`.

    For example: `judge([op("write", "x", 1), op("read", "x", result=1)], "linearizable")`.
    during: its start and end in seconds. By default it begins when all before it in the list have
    ended, and takes a second. process: by default the first one that is free at that time.
    Raises: UsageError for an unknown outcome, a value that is not JSON, or an end before the start.
    """
    word = tidy_word(str(outcome))
    if word not in [*Outcome]:
        raise UsageError(f"op({f!r}): the outcome is 'ok', 'fail' or 'info', not {outcome!r}")
    if during is not None and not 0 <= during[0] < during[1] < math.inf:
        raise UsageError(f"op({f!r}): `during` is a start and a later end, such as (0, 2)")
    try:
        operation = Operation(
            process=0,
            session=0,
            invoke_index=0,
            f=f,
            key=require_value(key),
            argument=require_value(argument),
            result=require_value(result),
            outcome=Outcome(word),
            applied=applied,
            version=version,
            node=node,
        )
    except ValueError as error:
        raise UsageError(f"op({f!r}): {error}") from error
    return LiteralOperation(operation, process, during)


def literal_history(items: Sequence[object]) -> History:
    """Return the history of a list of `op(...)`, or of a list of `Operation`.

    Raises: UsageError for other items, MalformedHistoryError if one process overlaps itself.
    """
    operations = [item for item in items if isinstance(item, Operation)]
    literals = [item for item in items if isinstance(item, LiteralOperation)]
    are_of_one_type = len(operations) == len(items) or len(literals) == len(items)
    if not are_of_one_type:
        raise UsageError('write each operation of the list like splitbrain.op("write", "x", 1)')
    return History.of(operations or _place_operations(literals))


class _Event(NamedTuple):
    """The start or the end of an operation. At equal times, ends sort before starts."""

    time_s: float
    is_start: bool
    position: int
    """The position of the operation in the user's list."""


def _list_events(literals: Sequence[LiteralOperation]) -> list[_Event]:
    """Return the starts and ends of all operations, in order of time."""
    events = []
    latest_s = 0.0
    for position, literal in enumerate(literals):
        start_s, end_s = literal.during or (latest_s, latest_s + 1)
        events.append(_Event(start_s, is_start=True, position=position))
        events.append(_Event(end_s, is_start=False, position=position))
        latest_s = max(latest_s, end_s)
    return sorted(events)


def _place_operations(literals: Sequence[LiteralOperation]) -> Sequence[Operation]:
    """Return the operations with their times, indexes and processes.

    An operation without a process number borrows the lowest free number, and returns it when it
    ends. After an unknown outcome the number is never reused, since the operation may still be
    running. Numbers that the user has given to any operation are never lent.
    """
    placed = [literal.operation for literal in literals]
    busy_processes = {literal.process for literal in literals}
    for journal_index, (time_s, is_start, position) in enumerate(_list_events(literals)):
        operation = placed[position]
        process = literals[position].process
        time_ns = round(time_s * 1e9)
        if is_start:
            if process is None:
                process = next(free for free in itertools.count() if free not in busy_processes)
                busy_processes.add(process)
            placed[position] = replace(
                operation,
                process=process,
                session=process,
                invoke_index=journal_index,
                start_ns=time_ns,
            )
        else:
            placed[position] = replace(operation, complete_index=journal_index, end_ns=time_ns)
            was_borrowed = process is None
            if was_borrowed and operation.outcome is not Outcome.INFO:
                busy_processes.remove(operation.process)
    return placed
