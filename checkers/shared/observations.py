"""What single operations on a register did and saw."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from math import inf

from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical


def split_cas_argument(argument: Value) -> tuple[Value, Value]:
    """Return (old, new) of a compare-and-set's argument.

    Raises: ValueError if it is not a list of two.
    """
    if not isinstance(argument, list) or len(argument) != 2:
        raise ValueError(f"the argument of a cas is [old, new], not {canonical(argument)[:80]}")
    return argument[0], argument[1]


def get_written_value(operation: Operation) -> Value:
    """Return the value that a write or a compare-and-set leaves."""
    return split_cas_argument(operation.argument)[1] if operation.f == "cas" else operation.argument


def get_observed_value(operation: Operation) -> Value:
    """Return the value that a read returned, or that a compare-and-set expected."""
    return split_cas_argument(operation.argument)[0] if operation.f == "cas" else operation.result


def is_match(operation: Operation) -> bool:
    """Return False only for an operation that completed without being applied.

    Such a compare-and-set shows that the register did not hold the expected value. Any other read
    or compare-and-set, if it took effect, shows that the register did hold that value.
    """
    return operation.applied or operation.outcome is not Outcome.OK


def is_well_formed(operation: Operation) -> bool:
    """Return whether the argument is valid. That of a failed compare-and-set may not be."""
    argument = operation.argument
    return operation.f != "cas" or (isinstance(argument, list) and len(argument) == 2)


def get_end_index(operation: Operation) -> float:
    """Return the index at which an operation completed, or infinity."""
    return inf if operation.complete_index is None else operation.complete_index


def precedes(first: Operation, second: Operation) -> bool:
    """Return whether the first operation had completed when the second one began."""
    return get_end_index(first) < second.invoke_index


def drop_end_if_unknown(operation: Operation) -> Operation:
    """Remove the end of an operation of unknown outcome, which may still take effect."""
    if operation.outcome is not Outcome.INFO:
        return operation
    return replace(operation, complete_index=None, end_ns=None, applied=True)


def sort_unique_operations(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """Return operations once each, sorted by invocation."""
    unique = {item.invoke_index: item for item in operations}
    return tuple(unique[index] for index in sorted(unique))


def select_nearby_operations(
    culprit: Operation, operations: Iterable[Operation], limit: int
) -> tuple[Operation, ...]:
    """Return `culprit` and up to `limit` operations near it, sorted by invocation.

    Of the operations that began before the culprit ended, those that ended last are chosen. So
    operations that overlap the culprit are preferred to earlier ones.
    """
    before: Sequence[Operation] = [
        item
        for item in operations
        if item.invoke_index < get_end_index(culprit) and item.invoke_index != culprit.invoke_index
    ]
    return sort_unique_operations([*sorted(before, key=get_end_index)[-limit:], culprit])
