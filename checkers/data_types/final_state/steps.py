"""Splits the operations of each data type into reads and changes of single keys."""

from collections.abc import Iterator
from typing import NamedTuple

from splitbrain.checkers.shared.checker import UnsupportedHistoryError
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value


class Step(NamedTuple):
    """A read of a key with its result, or a change with its element, value or amount."""

    key: Value
    value: Value
    is_read: bool = False


def split_operation(operation: Operation) -> Iterator[Step]:
    """Yield the steps of an operation. Raises: UnsupportedHistoryError for one of another kind."""
    key = operation.key
    match operation.f, operation.argument:
        case "read", _:
            yield Step(key, operation.result, is_read=True)
        case "add" | "broadcast" | "remove", element:
            yield Step(key, element)
        case "increment", amount:
            yield Step(key, 1 if amount is None else amount)
        case "decrement", int() | float() | None as amount:
            yield Step(key, -1 if amount is None else -amount)
        case "transfer", [payee, int() | float() as amount]:
            # The result False means that the transfer was declined and moved no money.
            if operation.result is not False:
                yield Step(key, -amount)
                yield Step(payee, amount)
        case "txn", list():
            yield from _split_transaction(operation)
        case _:
            raise _refuse(operation)


def _split_transaction(operation: Operation) -> Iterator[Step]:
    has_result = operation.took_effect and isinstance(operation.result, list)
    for micro_operation in operation.result if has_result else operation.argument:
        match micro_operation:
            case ["r" | "read", key, value]:
                if has_result:
                    yield Step(key, value, is_read=True)
            case ["append" | "w" | "write", key, value]:
                yield Step(key, value)
            case _:
                raise _refuse(operation)


def _refuse(operation: Operation) -> UnsupportedHistoryError:
    return UnsupportedHistoryError(f"the effect of {Phrases().name(operation)} is not known")
