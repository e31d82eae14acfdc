"""What the clients of several databases need for the same data type."""

from abc import abstractmethod
from collections.abc import Callable
from typing import Any, cast

from splitbrain.core.client import Reply
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.database_client import DatabaseClient


class CounterClient[C](DatabaseClient[C]):
    """Counters that can add any number."""

    def increment(self, connection: C, key: Value, by: Value) -> Reply:
        return self._add(connection, key, 1 if by is None else cast("int", by))

    def decrement(self, connection: C, key: Value, by: Value) -> Reply:
        return self._add(connection, key, -1 if by is None else -cast("int", by))

    @abstractmethod
    def _add(self, connection: C, key: Value, by: int) -> Reply:
        """Add a number, which may be negative."""


def transfer_of(argument: Value) -> tuple[str, str, int]:
    """Return the accounts that a transfer takes from and gives to, and its amount."""
    request = cast("dict[str, Any]", argument)
    return str(request["from"]), str(request["to"]), int(request["amount"])


def perform_in_memory(
    operations: list[tuple[str, Value, Value]],
    values: dict[str, Value],
    name: Callable[[Value], str],
) -> tuple[list[Value], dict[str, Value]]:
    """Apply the micro-operations of a transaction to values that were read before.

    A micro-operation is `(f, key, value)`, where `f` is "r" (read), "w" (write) or "append". Return
    the micro-operations with the values that the reads saw, and the final value of each changed
    key.

    values: the value of each key, by its name in the database.
    name: returns that name for a key.
    """
    values = dict(values)
    done = list[Value]()
    changes: dict[str, Value] = {}
    for f, key, value in operations:
        key_name = name(key)
        if f == "r":
            done.append([f, key, values[key_name]])
            continue
        before = cast("list[Value]", values[key_name] or [])
        values[key_name] = changes[key_name] = [*before, value] if f == "append" else value
        done.append([f, key, value])
    return done, changes
