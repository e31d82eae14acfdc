"""The result of an operation in words. The history has a number even for a corrupt text."""

from splitbrain.core.operation import Operation


def result_text(operation: Operation, recorded: str) -> str:
    """Return a result as it was recorded, and say so if that only stands for corrupt bytes."""
    if operation.error is None:
        return recorded
    from splitbrain.core.value_sizes.translation import CORRUPT  # noqa: PLC0415 - rarely needed

    is_corrupt = str(operation.error).startswith(CORRUPT)
    return f"corrupt data (recorded as {recorded})" if is_corrupt else recorded
