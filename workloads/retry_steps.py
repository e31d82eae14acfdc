"""How the built-in workloads retry an operation on a key of the final phase's choice."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.core.generator import Invocation


def of_register(operation: Invocation, number: int) -> Sequence[Invocation]:
    """Return a read as it is. Anything else begins with a write, so that its condition holds."""
    write = Invocation("write", operation.key, number)
    match operation.f:
        case "write":
            return [write]
        case "cas":
            return [write, Invocation("cas", operation.key, [number, number + 1])]
        case "delete":
            return [write, operation]
        case _:
            return [operation]


def with_new_value(operation: Invocation, number: int) -> Sequence[Invocation]:
    """Return an operation whose argument, if it has one, is a value that is written only once."""
    return [Invocation(operation.f, operation.key, None if operation.argument is None else number)]
