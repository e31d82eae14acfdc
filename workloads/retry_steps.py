"""Shared implementations of `Workload.retry_steps`.

After the faults are healed, operations are retried to show that they work again. Each function
returns steps that a healthy system is sure to apply. `number` and `number + 1` are values that have
never been written.
"""

from collections.abc import Sequence

from splitbrain.core.generator import Invocation


def retry_on_register(operation: Invocation, number: int) -> Sequence[Invocation]:
    """Return the steps for a register. A cas or delete follows a write, so that it applies."""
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


def retry_with_new_value(operation: Invocation, number: int) -> Sequence[Invocation]:
    """Return the operation with `number` in place of its argument, if it has one."""
    return [Invocation(operation.f, operation.key, None if operation.argument is None else number)]
