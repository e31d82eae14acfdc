"""The exceptions of a test's own code, such as its driver: their classes, and their texts."""

from splitbrain.core.errors import UsageError

__tracebackhide__ = True

type Errors = type[Exception] | tuple[type[Exception], ...]
"""One class of exceptions or several, as after `except`."""


def list_error_classes(errors: object, argument: str) -> tuple[type[Exception], ...]:
    """Return the classes that the argument of this name has. Raises: UsageError for others."""
    classes = tuple(errors) if isinstance(errors, tuple | list) else (errors,)
    for item in classes:
        if not (isinstance(item, type) and issubclass(item, Exception)):
            message = f"{argument}= takes classes of exceptions, not {item!r:.60}"
            raise UsageError(message, advice=f"write {argument}=(OSError, YourDriversError)")
    return classes


def describe_error(error: BaseException) -> str:
    """Return the class and the first line of an exception."""
    first_line = str(error).partition("\n")[0].encode(errors="replace").decode()
    return f"{type(error).__name__}: {first_line}"
